"""Collects the notes of a test: those that it adds, and the known risks of the stack that it ran on."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, date, datetime

import pytest

from pytest_rmqha.agreement.losses import confirm_losses
from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.certificate_chains import list_certificate_risks
from pytest_rmqha.deployment.origin import list_untested_files
from pytest_rmqha.importers.common.manual_setup import describe_skipped_setup
from pytest_rmqha.model.findings.difference import DifferenceKind, Effect, list_texts
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.findings.notes import ASSUMPTION, CONDITION, KNOWN_RISK, NOT_TESTED, REPEATED, Note, merge_notes
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.releases.support import (
    describe_asked_patch,
    describe_assumed_expectations,
    describe_assumed_series,
    describe_assumed_store,
    describe_assumed_upgrade,
    describe_ended_support,
)
from pytest_rmqha.plan.empty_disk import gate_tests_empty_disk, list_empty_disk_risks
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.plugin.stash import INPUTS, RUN, SETTINGS, list_scenario_tests
from pytest_rmqha.results.model import CampaignResult
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.upgrade_findings import UpgradeStepReport
from pytest_rmqha.rules.changes.losses import mask_loss
from pytest_rmqha.scenarios.catalogue import Trait, find_ids
from pytest_rmqha.settings.settings import Settings

_NOTES: pytest.StashKey[list[Note]] = pytest.StashKey()
"""On a test, the notes that it has added. On the config, those of the whole run."""
_STACK_NOTES: pytest.StashKey[list[Note]] = pytest.StashKey()
"""The notes that are known only once the stack runs."""
_FOLLOWED_NOTES: pytest.StashKey[list[Note]] = pytest.StashKey()
"""The stack's own list, which grows during the run."""
RUNBOOK: pytest.StashKey[tuple[RunbookStep, ...]] = pytest.StashKey()
LOSSES: pytest.StashKey[tuple[Loss, ...]] = pytest.StashKey()
UPGRADE_STEP: pytest.StashKey[UpgradeStepReport] = pytest.StashKey()
CAMPAIGN: pytest.StashKey[CampaignResult] = pytest.StashKey()


def add_notes(item: pytest.Item, *notes: Note) -> None:
    item.stash.setdefault(_NOTES, []).extend(notes)


def list_own_risks(item: pytest.Item) -> list[Note]:
    """Return the conditions and known risks that this test has met, without those of the whole run."""
    return [note for note in item.stash.get(_NOTES, []) if note.kind in (CONDITION, KNOWN_RISK)]


def add_run_notes(config: pytest.Config, *notes: Note) -> None:
    """Add notes to every test that ends from now on, for a fixture or a test that has no record of its own."""
    config.stash.setdefault(_STACK_NOTES, []).extend(notes)


def follow_stack_notes(config: pytest.Config, notes: list[Note]) -> None:
    """Give every test that ends from now on the notes that the stack has added to this list by then."""
    config.stash[_FOLLOWED_NOTES] = notes


def note_untested_power_cuts(config: pytest.Config, obstacle: str) -> None:
    add_run_notes(config, Note(NOT_TESTED, f"power cuts, because {obstacle}"))


def describe_repetition(name: str, error: BaseException) -> Note:
    """Return the note that the experiment ``name`` is a second attempt, with the error that ended the first."""
    cause, _, _ = clean(format_error(error)).partition("\n")
    return Note(REPEATED, f"run a second time, because pytest-rmqha failed before the first fault ({cause})", (name,))


def add_runbook(item: pytest.Item, *steps: RunbookStep) -> None:
    item.stash[RUNBOOK] = steps


def add_losses(item: pytest.Item, losses: Sequence[Loss]) -> None:
    """Record what only this test shows that the change takes from today's clients."""
    inputs = item.config.stash[INPUTS]
    item.stash[LOSSES] = confirm_losses(map(mask_loss, losses), inputs.agreement, inputs.day)


def collect_notes(item: pytest.Item) -> tuple[Note, ...]:
    """Return the test's notes. They include those of the whole run, so that no selection, shard or merge drops them."""
    stash = item.config.stash
    if _NOTES not in stash and INPUTS in stash:
        stash[_NOTES] = _list_run_notes(item.config, stash[INPUTS])
    run_notes = [*stash.get(_NOTES, []), *stash.get(_STACK_NOTES, []), *stash.get(_FOLLOWED_NOTES, [])]
    notes = [*run_notes, *item.stash.get(_NOTES, [])]
    return tuple(merge_notes([*notes, *_list_patch_notes(item.config)]))


def _list_patch_notes(config: pytest.Config) -> list[Note]:
    """Return a note for each patch release that was asked for, unless the brokers were seen to run it."""
    settings = config.stash[SETTINGS]
    texts = [describe_asked_patch(patch) for patch in settings.asked_upgrade_patches]
    if settings.asked_patch:
        running = config.stash[RUN].facts.get("stack", {}).get("rabbitmq")
        if running and running != settings.asked_patch:
            texts.append(describe_asked_patch(settings.asked_patch, running))
    return [Note(ASSUMPTION, text) for text in texts]


def _list_run_notes(config: pytest.Config, inputs: Inputs) -> list[Note]:
    settings = inputs.settings
    configuration = inputs.files
    chosen = [test.marks for test in list_scenario_tests(config)]
    gate_files = inputs.gate.files
    gate_series = inputs.gate.settings.series
    return [
        *(list_certificate_risks(gate_files) if is_disposable(settings) else ()),
        *(() if gate_tests_empty_disk(configuration, settings) else list_empty_disk_risks(gate_files, gate_series)),
        *known_risks(gate_files),
        *list_series_notes(settings, datetime.now(UTC).date()),
        *list_image_notes(settings, configuration),
        *inputs.rollout.notes,
        *list_untested_parts(configuration, greets_ports=greets_ports(config, chosen)),
        *_list_parts_not_copied(inputs),
        inputs.gate.client_limit_note,
    ]


def greets_ports(config: pytest.Config, selected: Sequence[Marks]) -> bool:
    """Return whether the run greets the ports of the brokers' plugins: here, in another shard, or before it resumed."""
    ids: set[str] = set()
    for marks in selected:
        ids.update(marks.ids)
    for test in config.stash[RUN].deselected:
        if test.code == "shard" or test.is_settled:
            ids.update(test.ids)
    return bool(ids & find_ids(Trait.PLUGIN_PORTS))


def list_untested_parts(configuration: Configuration, *, greets_ports: bool = False) -> list[Note]:
    """Return the ports and files of the user's stack that no scenario uses. The header of a run names them too."""
    topology = configuration.topology
    if configuration.own is None:
        return []

    notes = []
    other_ports = configuration.find_services(greets_ports=greets_ports).others
    if topology.balancers and other_ports:
        entry = "the VIP" if topology.vip else "the proxy"
        notes.append(Note(NOT_TESTED, f"behind {entry}, but no scenario connects to it", other_ports))
    if configuration.deployment.uses_reference_files and (files := list_untested_files(configuration.own, topology)):
        notes.append(Note(NOT_TESTED, f"the topology {topology.name} has no balancer", tuple(files)))
    return notes


def _list_parts_not_copied(inputs: Inputs) -> list[Note]:
    if not is_disposable(inputs.settings) or not inputs.files.deployment.is_inferred:
        return []
    as_run = inputs.deployment_as_run
    untested = [difference for difference in as_run.differences if difference.effect is Effect.UNTESTED]
    texts = (*list_texts(untested, DifferenceKind.GUESS), *list_texts(untested, DifferenceKind.SUBSTITUTION))
    return [Note(NOT_TESTED, text) for text in texts]


def list_series_notes(settings: Settings, today: date) -> list[Note]:
    """Return what is assumed about the release series, and the end of its support if the stack is the user's."""
    notes = [Note(ASSUMPTION, text) for text in describe_series_assumptions(settings)]
    if settings.is_reference or settings.is_series_unknown:
        return notes
    if ended := describe_ended_support(settings.version, today):
        notes.append(Note(KNOWN_RISK, ended))
    return notes


def list_image_notes(settings: Settings, configuration: Configuration) -> list[Note]:
    """Return the choice of the broker image, unless the deployment's description lists it as a substitution."""
    if settings.is_reference or configuration.deployment.is_inferred:
        return []
    sentences = get_backend(settings).describe_brokers(settings, configuration.topology)
    return [Note(ASSUMPTION, sentence.removesuffix(".")) for sentence in sentences]


def describe_series_assumptions(settings: Settings) -> list[str]:
    texts = []
    if settings.is_series_unknown:
        texts.append(describe_assumed_expectations(settings.series))
    if settings.is_series_assumed:
        texts.append(describe_assumed_series(settings.version))
    if settings.is_store_assumed and settings.servers is None:
        texts.append(describe_assumed_store(settings.series.store))
    for step in settings.upgrade_steps:
        if step.before.name != step.after.name and step.after.name not in SERIES:
            texts.append(describe_assumed_upgrade(step.before.name, step.after))
    return texts


def known_risks(configuration: Configuration) -> list[Note]:
    """Return what no scenario of the gate covers. A rule's risk of a loss is the business of a promise."""
    risks = []
    if configuration.deployment.skipped_setup:
        consequence = describe_skipped_setup(configuration.deployment)
        risks.append(Note(CONDITION, consequence, configuration.deployment.skipped_setup))
    if configuration.deployment.orchestration:
        risks += [note for note in configuration.deployment.orchestration.risks if note.kind == KNOWN_RISK]
    return risks
