"""Lists everything that a stack's files show before a run: defects, risks and warnings. No verdict depends on it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.config.diagnosis.certainty import list_client_backends, list_tested_instances
from pytest_rmqha.config.diagnosis.rule import WHOLE_FILE, Match, Rule
from pytest_rmqha.config.diagnosis.rules import ALL_RULES
from pytest_rmqha.config.diagnosis.stack_check import check_stack, make_warning, match_configuration
from pytest_rmqha.config.diagnosis.whole_deployment import BROKERS, locate_brokers
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.findings import Finding, FindingKind, sort_worst_first
from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.model.queues.queue import LossyQueues


def list_findings(
    files: Configuration,
    series: Series,
    *,
    predicting: Iterable[Rule] = ALL_RULES,
    lossy: Sequence[LossyQueues] = (),
    further: Iterable[Finding] = (),
) -> list[Finding]:
    """Return all findings of a stack, worst first.

    Only the rules in ``predicting`` name the promise that will fail, and not for ``lossy`` queues.
    Neither argument hides a defect.
    ``further`` has the findings that the caller has from elsewhere.
    """
    predicting_ids = {rule.id for rule in predicting}
    # Of equal findings the first is kept, so those that have a kind precede the plain warnings.
    findings = list(_state_defects_and_risks(files, series, predicting_ids, lossy))
    findings += check_stack(files.topology, files.members, series.name, files.imported)
    findings += further
    return sort_worst_first(findings)


def list_stated_matches(files: Configuration, series: Series) -> Iterator[tuple[Match, FindingKind | None]]:
    """Yield each match of the rules that a plan can state, with its kind. One that is only suspect has none."""
    rules = [rule for rule in ALL_RULES if rule.is_stated]
    for match in match_configuration(rules, files, series):
        # One warning may cover several subjects, but a known failure of one must not cover the others.
        yield match, None if match.is_duplicate and not match.subject else match.kind


def _state_defects_and_risks(
    files: Configuration, series: Series, predicting_ids: Collection[str], lossy: Sequence[LossyQueues]
) -> Iterator[Finding]:
    for match, kind in list_stated_matches(files, series):
        if kind is None:
            continue
        may_predict = match.rule.id in predicting_ids and match.context.is_tested and not _may_be_lossy(match, lossy)
        promise = _expect_failure(match) if may_predict else ""
        finding = make_warning(anchor(match))
        depends_on = (match.depends_on or match.rule.depends_on) if kind is FindingKind.RISK else ""
        yield replace(finding, kind=kind, promise=promise, depends_on=depends_on)


def _may_be_lossy(match: Match, lossy: Sequence[LossyQueues]) -> bool:
    """Return whether the match may concern only queues that a run does not judge."""
    if not lossy or match.rule.program != "definitions":
        return False
    queue = match.context.stack.queues_by_subject.get(match.subject)
    return queue is None or any(queues.matches(queue.vhost, queue.name) for queues in lossy)


def _expect_failure(match: Match) -> str:
    """Return the promise that the match breaks in every run, or an empty string."""
    prediction = match.rule.predicts
    if prediction is None or prediction.is_race or not match.is_predicted:
        return ""
    return prediction.promise


def anchor(match: Match) -> Match:
    """Give a missing setting the heading of the section, instance or service in which it belongs."""
    if match.rule.warns:  # it must equal the warning of ``check_stack``
        return match
    files = match.context.stack.configuration
    has_no_file = match.file is None or match.file.is_generated
    if has_no_file and match.context.member.is_broker and files and files.deployment.containers:
        service = locate_brokers(files)
        return replace(match, file=service.file, number=service.number, subject=match.subject or BROKERS)
    if match.number != WHOLE_FILE or match.related_line != WHOLE_FILE:
        return match
    if match.rule.program == "haproxy" and (backends := list_client_backends(match.context)):
        return replace(match, related_line=backends[0].lines[0].number)
    if match.rule.program == "keepalived" and (instances := list_tested_instances(match.context)):
        return replace(match, file=instances[0].line.file, related_line=instances[0].line.number)
    return match
