"""What precedes the first broker's upgrade: each version checks the files, and the corrections are applied."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from experiments.maintenance.rolling_upgrade import await_healthy
from experiments.maintenance.rollout import put_standby_first, run_step
from experiments.maintenance.step_checks import to_runbook
from experiments.upgrade.record import StepRecord
from experiments.workloads.queue_load import QueueLoad
from pytest_rmqha.backends.protocol import UpgradeControl
from pytest_rmqha.base.location import Location
from pytest_rmqha.config.source.findings import Finding
from pytest_rmqha.model.expectations.series import KHEPRI, KHEPRI_FLAG
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.procedures.rollout.steps import DEFINITIONS, PROXIES, RolloutPhase, RolloutStep, plan_steps
from pytest_rmqha.procedures.upgrade.commands import format_on_broker
from pytest_rmqha.procedures.upgrade.corrections import find_outdated, plan_deletion
from pytest_rmqha.procedures.upgrade.findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.procedures.upgrade.sources import Sources
from pytest_rmqha.results.model import RunbookStep
from pytest_rmqha.stack.features import read_enabled
from pytest_rmqha.testing import ASSUMPTION, KNOWN_RISK, NOT_TESTED, InvariantNotUpheld, Note, Stage, require_testable

REMOVE_SETTING = "Remove or replace the setting before this step, and rehearse the result with --new-config."
BUILD_SECOND_CLUSTER = "Build a second cluster of the new version, and move the definitions and messages to it."
ADD_LATER = "Leave the setting out at this step, as the rehearsal did, and add it with the next version."
IMPORTED_FIRST = "The new definitions are imported before the upgrade, so leave out what only the target accepts"
DRAIN_FIRST = "# first stop the queue's publishers and let it run empty: deleting it discards its messages"
EMPTY_WHEN_DELETED = (
    "was empty when the rehearsal deleted it. Move its clients and messages first (docs/from-mirrored-to-quorum.md)"
)


def list_assumptions(control: UpgradeControl) -> Iterator[Note]:
    """Yield what is assumed about the state from which the upgrade starts."""
    deployment = control.deployed.configuration.deployment
    start = control.steps[0].before
    if not deployment.feature_flags:
        text = "all stable feature flags are enabled at first. Use rmqha collect, or feature_flags in rmqha.yaml"
        yield Note(ASSUMPTION, text)
    is_store_stated = deployment.store == start.store
    if len(start.stores) > 1 and not is_store_stated:
        text = f"the upgrade starts on {start.store.capitalize()}. Use rmqha collect, or store in rmqha.yaml"
        yield Note(ASSUMPTION, text)


def check_files(control: UpgradeControl, record: StepRecord, reported: set[str]) -> None:
    """Let the step's version check the files. ``reported`` collects the rejected lines, so each is reported once."""
    result = control.check_files(record.step)
    record.is_impassable = not result.can_continue
    for error in sorted(result.rejected, key=lambda error: (error.file, error.line)):
        if error.place not in reported or record.is_impassable:
            text = f"RabbitMQ {record.step.after.version} does not start with this setting"
            record.findings.append(UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, _locate(error, REMOVE_SETTING)))
    reported.update(error.place for error in result.rejected)
    for error in result.premature:
        text = f"RabbitMQ {record.step.after.version} does not know this new setting yet"
        record.findings.append(UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, _locate(error, ADD_LATER)))


def check_store(stage: Stage, control: UpgradeControl, record: StepRecord) -> None:
    """Rule out the step from 3.13 on Khepri: 4.2.5 found no metadata in that store, and never rejoined."""
    if KHEPRI_FLAG in read_enabled(stage.cluster.nodes[0]):
        location = Sources(control.deployed.configuration).locate_cluster_state(KHEPRI, BUILD_SECOND_CLUSTER)
        text = "RabbitMQ 4 cannot read the experimental Khepri store of 3.13"
        record.findings.append(UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location))
        record.is_impassable = True


def _locate(error: Finding, fix: str) -> Location:
    short_path = "/".join(Path(error.file).parts[-2:])
    return Location(short_path, error.line or None, error.text, fix=fix)


def correct_definitions(stage: Stage, control: UpgradeControl, record: StepRecord) -> list[Note]:
    """Take the cluster to the new definitions. This precedes the load, so that the new queues get the backlogs."""
    imports = _plan_phase(control, DEFINITIONS)
    if not imports:
        return []
    files = control.deployed.configuration
    node = stage.cluster.nodes[0]
    notes = _delete_outdated(stage, control, record)

    entry = to_runbook(imports[0])
    commands = tuple(format_on_broker(files, node.service, command) for command in entry.commands)
    with record.acting(replace(entry, host=node.hostname, commands=commands)):
        rejection = control.import_definitions(control.tested)
        reason = f"RabbitMQ {node.version} rejects {rejection}. {IMPORTED_FIRST}"
        require_testable(not rejection, reason)
        await_healthy(stage)
    return notes


def _delete_outdated(stage: Stage, control: UpgradeControl, record: StepRecord) -> list[Note]:
    """Delete what the import cannot change, and return notes on what that leaves untested."""
    files = control.deployed.configuration
    node = stage.cluster.nodes[0]
    queues = [Queue.from_api(entry) for entry in node.api.queues()]
    queue_types = {str(queue): queue.type for queue in queues}

    notes = []
    for description, entry in find_outdated(Sources(files), Sources(control.tested.configuration), queue_types).items():
        is_queue = entry["section"] == "queues"
        has_expired = is_queue and description not in queue_types
        command = plan_deletion(entry, queue_types.get(description))
        if command is None or has_expired:
            notes.append(Note(NOT_TESTED, "its removal or change, which an import cannot make", (description,)))
            continue

        lines = [format_on_broker(files, node.service, shlex.join(command))]
        if is_queue:
            lines.insert(0, DRAIN_FIRST)
            notes.append(Note(KNOWN_RISK, EMPTY_WHEN_DELETED, (description,)))
        with record.acting(RunbookStep(f"delete {description}", host=node.hostname, commands=tuple(lines))):
            node.run(*command)
    return notes


def correct_proxies(stage: Stage, control: UpgradeControl, record: StepRecord, load: QueueLoad) -> None:
    """Roll out the proxies' new files. They come first, because their health checks must suit both versions."""
    for step in put_standby_first(stage, _plan_phase(control, PROXIES)):
        host = stage.stack.topology.member(step.member).hostname
        with record.acting(replace(to_runbook(step), host=host)):
            result = run_step(stage, load, step, control.tested)
            if result.problem:
                error = InvariantNotUpheld(result.problem)
                error.locations = step.locations
                raise error


def _plan_phase(control: UpgradeControl, phase: RolloutPhase) -> list[RolloutStep]:
    steps = plan_steps(control.deployed.configuration, control.tested.configuration)
    return [step for step in steps if step.phase == phase]
