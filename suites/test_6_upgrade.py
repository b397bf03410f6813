"""Chapter 6, planned maintenance: the rehearsal of an upgrade (``rmqha upgrade``, ``--rmq-upgrade-to``).

One experiment takes all steps. One test reports each step, and another the upgrade as a whole.
See https://www.rabbitmq.com/docs/rolling-upgrade and docs/upgrading.md.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace

import pytest
from experiments.maintenance.step_checks import (
    PROBLEMS_SHOWN,
    add_client_costs,
    check_backlogs,
    check_service,
    find_worst,
    leave_undecided,
    measure_outage,
)
from experiments.upgrade.record import Rehearsal, StepRecord, summarise
from experiments.upgrade.rehearsal import UNREPLICATED, rehearse_upgrade

from pytest_rmqha.errors import DiagnosedError
from pytest_rmqha.procedures.upgrade.findings import CHECK_NAMES, STEP_RAN, UpgradeImpact, UpgradeStepReport
from pytest_rmqha.procedures.upgrade.steps import StepKind
from pytest_rmqha.results.model import RunbookStep
from pytest_rmqha.session.notes import add_runbook, add_upgrade_step
from pytest_rmqha.session.observations import OBSERVED
from pytest_rmqha.session.stash import TOPOLOGY
from pytest_rmqha.session.upgrade import add_checklist, list_step_names
from pytest_rmqha.session.upgrade_script import save_script
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    INTEGRITY_CHECKERS,
    NOT_TESTED,
    Budgets,
    Diagnosis,
    HarnessError,
    History,
    Note,
    Outcome,
    Verdict,
    check,
    format_list,
    judge,
    nothing_confirmed_is_lost,
    observes,
)

pytestmark = [
    pytest.mark.rmq_safety_checks,
    pytest.mark.rmq_requires("upgrade", "majority", "quorum", "all_disc"),
    pytest.mark.rmq_fresh_cluster,
]


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "step_index" in metafunc.fixturenames:
        names = list_step_names(metafunc.config)
        metafunc.parametrize("step_index", range(len(names)), ids=names)


@pytest.mark.rmq_scenario(
    "R9",
    title="a rolling upgrade under load upgrades every broker without message loss",
    situation="brokers upgraded one by one",
    traits=["rehearsal"],
)
@observes(rehearse_upgrade)
def test_upgrade_step_breaks_nothing(step_index, rmq_observe, rmq_budget, rmq_note, request):
    """One step is taken under load: the preparation, a rolling upgrade with a killed leader, or the move to Khepri.
    Clients must be served in time, and the brokers must accept the user's files, declarations and application."""
    rehearsal = observe_rehearsal(rmq_observe, request)
    record = rehearsal.records[step_index]

    report = report_step(rehearsal, step_index)
    if step_index == 0:
        completed = [other.step for other in rehearsal.records if other.is_complete]
        report = add_checklist(request.config, report, [other.step for other in rehearsal.records], completed)
    add_upgrade_step(request.node, report)
    if orchestrator := request.config.stash[TOPOLOGY].orchestrator:
        rmq_note(Note(NOT_TESTED, f"the way in which {orchestrator} replaces the brokers, so there is no upgrade.sh"))
    else:
        save_script(request.config, rehearsal.script, rehearsal.script_output)
        add_runbook(request.node, *write_runbook(rehearsal, record))
    rmq_note(*rehearsal.notes)

    # A failure after the last step belongs to the upgrade as a whole.
    harness_error = rehearsal.error if isinstance(rehearsal.error, HarnessError) else None
    judge_unless_aborted(check_step(rehearsal, record, rmq_budget), harness_error)


@pytest.mark.rmq_scenario("R9")
@observes(rehearse_upgrade)
def test_rolling_upgrade_reaches_the_new_version_without_loss(rmq_observe, rmq_budget, rmq_note, request):
    """Every step of the upgrade must pass. One queue of each kind keeps a backlog from the first to the last."""
    rehearsal = observe_rehearsal(rmq_observe, request)
    rmq_note(*rehearsal.notes)

    verdicts = []
    for record in rehearsal.records:
        verdicts += check_step(rehearsal, record, rmq_budget)
    judge_unless_aborted([*keep_worst(verdicts), *check_messages(rehearsal)], rehearsal.error)


def observe_rehearsal(observe: Callable[..., Rehearsal], request: pytest.FixtureRequest) -> Rehearsal:
    """Return the observations even if the lease has failed at its end, as it does after a step that failed."""
    try:
        return observe(rehearse_upgrade)
    except DiagnosedError as error:
        rehearsal: Rehearsal | None = request.node.stash[OBSERVED].result
        if rehearsal is None:
            raise
        return replace(rehearsal, error=rehearsal.error or error)


def judge_unless_aborted(verdicts: Sequence[Verdict], error: DiagnosedError | None) -> None:
    """Judge the verdicts. After an error, only their failures count, and otherwise the error is raised."""
    if error is None:
        judge(*verdicts)
        return
    failures = [verdict for verdict in verdicts if verdict.outcome is Outcome.BROKEN]
    if failures:
        judge(*failures, leave_undecided("the_rehearsal_ended_normally", summarise(error)))
    raise error


def check_step(rehearsal: Rehearsal, record: StepRecord, budget: Budgets) -> list[Verdict]:
    verdicts = [*check_findings(record), *keep_worst(record.verdicts)]
    if record.is_complete and record.window and (histories := rehearsal.list_histories(record.window)):
        situation = BALANCER_FAILOVER if record.step.kind is StepKind.PREPARE else BROKER_KILL
        service = []
        for history in histories:
            service += check_service(history, rehearsal.events, record.window, budget, situation)
        verdicts += keep_worst(service)
    else:
        verdicts.append(leave_undecided(STEP_RAN, "the upgrade ended before this step was complete"))
    return [replace(verdict, reason=f"at “{record.step.title}”, {verdict.reason}") for verdict in verdicts]


def check_findings(record: StepRecord) -> list[Verdict]:
    """Return a failure for each kind of blocking finding. Their absence counts only after a whole search."""
    verdicts = []
    for impact, name in CHECK_NAMES.items():
        findings = [finding for finding in record.findings if finding.impact is impact]
        if findings:
            texts = list(dict.fromkeys(finding.text for finding in findings))
            diagnosis = Diagnosis(tuple(finding.location for finding in findings))
            verdicts.append(check(name, False, format_list(texts, PROBLEMS_SHOWN, "; "), diagnosis))
        elif record.is_complete and looks_for(record.step.kind, impact):
            verdicts.append(check(name, True, f"no such finding ({record.coverage})"))
    return verdicts


def looks_for(kind: StepKind, impact: UpgradeImpact) -> bool:
    """The preparation only records what the brokers accept, so that the later steps can be compared with it."""
    return kind is not StepKind.PREPARE or impact is UpgradeImpact.STOPS_UPGRADE


def check_messages(rehearsal: Rehearsal) -> list[Verdict]:
    if rehearsal.history is None or not rehearsal.standard_streams:
        return [leave_undecided("each_queue_held_a_backlog", "the upgrade ended before the backlogs were read")]
    standard_history = rehearsal.history.only(lambda name: name in rehearsal.standard_streams)
    integrity = [checker(standard_history) for checker in INTEGRITY_CHECKERS]
    loss = nothing_confirmed_is_lost(rehearsal.history)
    return [loss, *integrity, check_backlogs(rehearsal.backlogs), check_data_folder(rehearsal.history)]


def check_data_folder(history: History) -> Verdict:
    """Check that the broker kept its own data. Replicated queues would recover theirs from its peers."""
    names = {stream.name for stream in history.streams if stream.queue == UNREPLICATED}
    verdict = nothing_confirmed_is_lost(history.only(lambda name: name in names))
    return Verdict(verdict.outcome, "unreplicated_queue_keeps_its_messages", verdict.reason)


def keep_worst(verdicts: Sequence[Verdict]) -> list[Verdict]:
    """Return the worst verdict of each check."""
    by_check = defaultdict(list)
    for verdict in verdicts:
        by_check[verdict.checker].append(verdict)
    return [find_worst(same_check) for same_check in by_check.values()]


def report_step(rehearsal: Rehearsal, index: int) -> UpgradeStepReport:
    record = rehearsal.records[index]
    report = UpgradeStepReport(
        number=index + 1,
        step_count=len(rehearsal.records),
        title=record.step.title,
        origin=rehearsal.records[0].step.before.version,
        target=rehearsal.records[-1].step.after.version,
        is_complete=record.is_complete,
        replaced_functions=rehearsal.replaced_functions,
        client_pause=rehearsal.client_pause if index == 0 else None,
        findings=tuple(record.findings),
    )
    if record.window is None or not (histories := rehearsal.list_histories(record.window)):
        return report
    began, ended = record.window
    outage = max(measure_outage(history, record.window) for history in histories)
    return replace(report, seconds=ended - began, outage=outage)


def write_runbook(rehearsal: Rehearsal, record: StepRecord) -> list[RunbookStep]:
    entries = []
    for action in record.actions:
        histories = rehearsal.list_histories(action.window)
        entries.append(add_client_costs(action.entry, histories[0], action.window) if histories else action.entry)
    return entries
