"""Judges each step of a rehearsal, and the messages that it had to keep."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise

from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.checkers.messages.delivery import nothing_confirmed_is_lost
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import DiagnosedError
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import BALANCER_FAILOVER, BROKER_KILL
from pytest_rmqha.model.releases.upgrade_steps import StepKind
from pytest_rmqha.results.upgrade_findings import CHECK_NAMES, STEP_RAN, UpgradeImpact
from pytest_rmqha.rollout.step_checks import PROBLEMS_SHOWN, check_backlogs, check_service, find_worst, leave_undecided
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.scenarios.oracle import INTEGRITY_CHECKERS
from pytest_rmqha.upgrade.rehearsal.engine import UNREPLICATED
from pytest_rmqha.upgrade.rehearsal.record import Rehearsal, StepRecord, summarise
from pytest_rmqha.workload.history import History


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
        began, ended = record.window
        service = []
        for history, next_history in pairwise(histories):  # each load answers for the time until the next one starts
            until_next_load = (began, min(ended, next_history.window[0]))
            service += check_service(history, rehearsal.events, until_next_load, budget, situation)
        service += check_service(histories[-1], rehearsal.events, record.window, budget, situation)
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
