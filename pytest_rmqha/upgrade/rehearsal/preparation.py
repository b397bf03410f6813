"""What precedes the first broker's upgrade: each version checks the files, and the script is planned."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note
from pytest_rmqha.model.releases import KHEPRI
from pytest_rmqha.model.releases.series import KHEPRI_FLAG
from pytest_rmqha.model.releases.upgrade_steps import select_broker_steps
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.rollout.applying import put_standby_first, run_step
from pytest_rmqha.rollout.steps import PROXIES, plan_steps
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.stack.features import read_enabled, read_flags
from pytest_rmqha.upgrade.blockers import BUILD_SECOND_CLUSTER
from pytest_rmqha.upgrade.control import UpgradeControl
from pytest_rmqha.upgrade.corrections import plan_corrections
from pytest_rmqha.upgrade.rehearsal.inspection import read_user_queues
from pytest_rmqha.upgrade.rehearsal.mirroring import list_mirroring
from pytest_rmqha.upgrade.rehearsal.record import StepRecord
from pytest_rmqha.upgrade.script.plan import Installation, ScriptPlan
from pytest_rmqha.upgrade.sources import Sources

REMOVE_SETTING = "Remove or replace the setting before this step, and rehearse the result with --new-config."
ADD_LATER = "Leave the setting out at this step, as the rehearsal did, and add it with the next version."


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
    return replace(error, file=short_path, fix=fix).location


def plan_script(stage: Stage, control: UpgradeControl) -> ScriptPlan:
    """Read the state from which the script may start, and what it is to install."""
    node = stage.cluster.nodes[0]
    queues = read_user_queues(stage)
    queue_types = {str(queue): queue.type for queue in queues}
    deployed = control.deployed.configuration
    tested = control.tested.configuration

    installations = {}
    for step in select_broker_steps(control.steps):
        rabbitmq, erlang = control.read_versions(step)
        installations[step] = Installation(rabbitmq, erlang, control.get_files(step))
    return ScriptPlan(
        steps=control.steps,
        installations=installations,
        deployed=deployed,
        tested=tested,
        corrections=plan_corrections(Sources(deployed), Sources(tested), queue_types),
        original_version=node.version,
        flags=read_flags(node),
        mirroring=list_mirroring(node.api, queues),
    )


def correct_proxies(stage: Stage, control: UpgradeControl, load: QueueLoad) -> None:
    """Roll out the proxies' new files. They come first, because their health checks must suit both versions."""
    steps = plan_steps(control.deployed.configuration, control.tested.configuration)
    for step in put_standby_first(stage, [step for step in steps if step.phase == PROXIES]):
        result = run_step(stage, load, step, control.tested)
        if result.problem:
            error = InvariantNotUpheld(result.problem)
            error.locations = step.locations
            raise error
