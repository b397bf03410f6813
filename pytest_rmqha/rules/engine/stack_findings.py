"""Lists everything that a stack's files show before a run: defects, risks and warnings. No verdict depends on it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.variable_gaps import map_hidden_settings
from pytest_rmqha.formats.definitions.dead_letter_routes import (
    DeadLetterRoute,
    list_bound_names,
    list_dead_letter_routes,
)
from pytest_rmqha.formats.definitions.declared_queues import get_name
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.model.findings.finding import ERROR, Finding, FindingKind, sort_worst_first
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.definitions.routes import LOST_ROUTE, UNBOUND_ROUTE
from pytest_rmqha.rules.definitions.unapplied_policies import VOIDED_POLICY
from pytest_rmqha.rules.engine.rule import Match, Rule
from pytest_rmqha.rules.engine.stack_check import (
    check_configuration,
    list_searched_members,
    make_warning,
    match_configuration,
)
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.engine.subjects import anchor, name_entry


def list_findings(
    files: Configuration,
    series: Series,
    *,
    predicting: Iterable[Rule] = ALL_RULES,
    lossy: Sequence[LossyQueues] = (),
    further: Iterable[Finding] = (),
    formerly_bound: Collection[str] = (),
) -> list[Finding]:
    """Return all findings of a stack, worst first.

    Only the rules in ``predicting`` name the promise that will fail. ``further`` has the findings that the caller has
    from elsewhere. ``list_stated_matches`` explains ``lossy`` and ``formerly_bound``.
    """
    predicting_ids = {rule.id for rule in predicting}
    # Of equal findings the first is kept, so those that have a kind precede the plain warnings.
    matches = list_stated_matches(files, series, lossy=lossy, formerly_bound=formerly_bound)
    hidden = map_hidden_settings(files)
    findings = [_allow_for_variable(each, hidden) for each in _state_defects_and_risks(matches, predicting_ids, lossy)]
    findings += check_configuration(files, series.name)
    findings += further
    excused = _name_lossy_queues(files, lossy)
    return sort_worst_first(finding for finding in findings if not _is_intended(finding.harm, finding.subject, excused))


def list_stated_matches(
    files: Configuration, series: Series, *, lossy: Sequence[LossyQueues] = (), formerly_bound: Collection[str] = ()
) -> Iterator[tuple[Match, FindingKind | None]]:
    """Yield each match of the rules that a plan can state, with its kind. One that is only suspect has none.

    As in a run, the ``lossy`` queues may lose messages. ``formerly_bound`` names the dead-letter routes that are known
    to have led to a queue, and the queues that used them, so that a change must have cut them.
    """
    rules = [rule for rule in ALL_RULES if rule.is_stated]
    excused = _name_lossy_queues(files, lossy)
    routes: dict[str, DeadLetterRoute] = {}
    lost_routes = []
    voided_subjects = set()
    for match in match_configuration(rules, files, series):
        if match.rule.id == LOST_ROUTE and match.subject not in formerly_bound:
            continue
        if _is_intended(match.rule.harm, match.subject, excused):
            yield match, None  # it stays suspect, because its line has not been repaired
            continue
        if match.rule.id == LOST_ROUTE:
            lost_routes.append(match)
            continue
        if match.rule.id == VOIDED_POLICY and match.subject in formerly_bound:
            voided_subjects.add(match.subject)
            yield replace(match, depends_on=""), FindingKind.DEFECT
            continue
        if match.rule.id == UNBOUND_ROUTE:
            routes = routes or _name_unbound_routes(match.context.stack)
            route = routes[match.subject]
            if excused.issuperset(map(str, route.queues)):
                continue
            if any(name in formerly_bound for name in route.names):
                yield replace(match, depends_on=""), FindingKind.DEFECT
                continue
        # One warning may cover several subjects, but a known failure of one must not cover the others.
        yield match, None if match.is_duplicate and not match.subject else match.kind
    unexplained = [match for match in lost_routes if match.subject not in voided_subjects]
    for match in _describe_lost_routes(unexplained):
        yield match, FindingKind.DEFECT


def _describe_lost_routes(matches: Sequence[Match]) -> Iterator[Match]:
    """Give the queues that lose their routes through one line the same sentence, so that it is printed once."""
    queues_by_line: dict[tuple[int, str], dict[str, None]] = {}
    for match in matches:
        queues_by_line.setdefault((match.number, match.detail), {})[match.subject] = None
    names_by_line = {line: format_list(list(queues)) for line, queues in queues_by_line.items()}
    for match in matches:
        names = names_by_line[match.number, match.detail]
        yield replace(match, detail=f"{match.detail}, so the broker drops the dead letters of {names}", depends_on="")


def list_bound_routes(files: Configuration, series: Series) -> list[str]:
    """Return the names of the dead-letter routes that lead to a queue, for the ``formerly_bound`` of a later change."""
    stack = StackContext(list_searched_members(files), series)
    return list_bound_names(stack.definitions)


def _name_unbound_routes(stack: StackContext) -> dict[str, DeadLetterRoute]:
    return {str(route): route for route in list_dead_letter_routes(stack.definitions) if route.is_unbound}


def _name_lossy_queues(files: Configuration, lossy: Sequence[LossyQueues]) -> set[str]:
    subjects_by_vhost: dict[str, dict[str, str]] = {}
    for file in files.definitions if lossy else ():
        for queue in read_definitions(file).get("queues", ()):
            vhost, name = get_name(queue)
            subjects_by_vhost.setdefault(vhost, {})[name] = name_entry("queue", queue)

    subjects: set[str] = set()
    for vhost, subjects_by_name in subjects_by_vhost.items():
        for queues in lossy:
            subjects.update(subjects_by_name[name] for name in queues.select(vhost, subjects_by_name))
    return subjects


def _is_intended(harm: Severity, subject: str, lossy_queues: Collection[str]) -> bool:
    return harm is Severity.LOSS and subject in lossy_queues


def _state_defects_and_risks(
    matches: Iterable[tuple[Match, FindingKind | None]], predicting_ids: Collection[str], lossy: Sequence[LossyQueues]
) -> Iterator[Finding]:
    for match, kind in matches:
        if kind is None:
            continue
        may_predict = match.rule.id in predicting_ids and match.context.is_tested and not _may_be_lossy(match, lossy)
        promise = _expect_failure(match) if may_predict else ""
        finding = make_warning(anchor(match))
        depends_on = (match.depends_on or match.rule.depends_on) if kind is FindingKind.RISK else ""
        yield replace(finding, kind=kind, promise=promise, depends_on=depends_on)


def _allow_for_variable(finding: Finding, variables_by_place: Mapping[str, str]) -> Finding:
    """Return a defect as a risk if an unset variable may hold what is missing."""
    if finding.kind is not FindingKind.DEFECT or finding.severity == ERROR or finding.place not in variables_by_place:
        return finding
    depends_on = f"the variable {variables_by_place[finding.place]}, which the folder does not set"
    return replace(finding, kind=FindingKind.RISK, promise="", depends_on=depends_on)


def _may_be_lossy(match: Match, lossy: Sequence[LossyQueues]) -> bool:
    """Return whether the match is of a policy, for example, which may concern only queues that a run does not judge."""
    if not lossy or match.rule.program != "definitions":
        return False
    return match.subject not in match.context.stack.queues_by_subject


def _expect_failure(match: Match) -> str:
    """Return the promise that the match breaks in every run, or an empty string."""
    prediction = match.rule.predicts
    if prediction is None or prediction.is_race or not match.is_predicted:
        return ""
    return prediction.promise
