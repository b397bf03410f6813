"""Groups the findings of a plan, or the problems of a run, by their cause: one thing to change.

A finding belongs to the cause of its rule. Causes that break the same promise are one step, and are listed together,
because one change alone may not repair it.

A problem belongs to each cause that its diagnosis names at its broken link, but a failed start has only one. An outage
without a diagnosis joins the cause that explains the same fault at the same link.
Other such problems share an item if they share their experiment or their first lead, and otherwise get one of their
own, so none is dropped. If a check has failed for the queues of several causes, each cause has its share.

A problem that a proven defect or a program's own complaint explains is no evidence against the other suspect lines.

Causes only order the reports: no verdict depends on them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum, auto
from itertools import zip_longest
from typing import NamedTuple

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.finding import START, Finding, FindingKind, sort_worst_first
from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN
from pytest_rmqha.model.findings.leads import MAX_LEADS, Lead
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode, Link
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.known.entries import find_cause
from pytest_rmqha.results.model import FAILED, WAIT_CHECKS, Manifest, RunProblem, ScenarioRecord
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.rule import Certainty
from pytest_rmqha.rules.leads.rule_links import can_break, needs_down_mark
from pytest_rmqha.scenarios.catalogue import PROMISE, place


class CauseKind(StrEnum):
    """The locales have a title for each kind but the first, under ``cause_VALUE``."""

    RULE = auto()
    FAILURE = auto()  # no rule explains it
    BROKER_BUG = auto()
    REFUSAL = auto()
    NO_START = auto()
    UNDECIDED = auto()
    DEMONSTRATION = auto()


@dataclass(frozen=True, kw_only=True)
class Effect:
    """The problems that a cause has led to under one fault, the most serious first."""

    problems: tuple[RunProblem, ...]
    lost: int
    unrecovered_faults: tuple[str, ...]
    """The faults from which the clients of these problems did not recover until the repair."""
    shares: Mapping[RunProblem, tuple[str, ...]] = field(default_factory=dict, hash=False)
    """This cause's subjects in each problem whose message and figures also cover those of another cause."""

    @property
    def ids(self) -> list[str]:
        return list_ids(self.problems)

    @property
    def unfinished_wait(self) -> RunProblem | None:
        waits = [problem for problem in self.problems if problem.name in WAIT_CHECKS]
        return next((problem for problem in waits if problem.waited is None), None)

    @property
    def longest_wait(self) -> RunProblem | None:
        waits = [problem for problem in self.problems if problem.waited is not None]
        return max(waits, key=lambda problem: (problem.needed_repair, problem.waited or 0.0), default=None)


@dataclass(frozen=True, kw_only=True)
class Cause:
    """One thing to change, with its lines and its remedy. A plan knows its findings, and a run its effects."""

    kind: CauseKind
    rule: str
    """The id of the rule that has its title, or ""."""
    fix: str
    """The remedy, or "" if none is known."""
    locations: tuple[Location, ...]
    findings: tuple[Finding, ...] = ()
    """What the files show, worst first."""
    problems: tuple[RunProblem, ...] = ()
    effects: tuple[Effect, ...] = ()
    observed: tuple[str, ...] = ()
    """Unless a rule fully explains it: the state of the stack at the failure, and what the hosts reported."""
    leads: tuple[Lead, ...] = ()
    """If no remedy for a line is known: the lines that govern its links. They are not blamed."""
    partners: tuple[str, ...] = ()
    """The rules of the other causes in its ``step``."""
    explained_otherwise: tuple[RunProblem, ...] = ()
    """Those of its problems for which it is only a suspect, while another cause is certain."""

    @property
    def ids(self) -> list[str]:
        return list_ids(self.problems)

    @property
    def positions(self) -> list[str]:
        return list(dict.fromkeys(location.position for location in self.locations))

    @property
    def broken_links(self) -> list[BrokenLink]:
        """The best observation of each link that has failed, or else the statement that the run cannot tell."""
        observed = [problem.broken_link for problem in self.problems if problem.broken_link]
        by_link: dict[Link, BrokenLink] = {}
        for broken in observed:
            if broken.link and (broken.link not in by_link or _adds_details(broken, by_link[broken.link])):
                by_link[broken.link] = broken
        return list(by_link.values()) or observed[:1]

    @property
    def own_evidence(self) -> list[RunProblem]:
        """The problems that can show this defect. Sessions cannot outlast a DOWN mark that was never set."""
        problems = [problem for problem in self.problems if problem not in self.explained_otherwise]
        if not needs_down_mark(self.rule):
            return problems
        return [problem for problem in problems if _get_mode(problem) is not FailureMode.PROXY_KEPT_BROKER]

    @property
    def is_only_suspect(self) -> bool:
        return bool(self.problems) and self.explained_otherwise == self.problems

    @property
    def claim(self) -> FindingKind | None:
        """The strongest claim among its findings, or None if they are only warnings."""
        kinds = {finding.kind for finding in self.findings}
        return next((kind for kind in FindingKind if kind in kinds), None)

    @property
    def predicted_harm(self) -> Severity:
        """The harm of its worst finding, if that is a defect or a risk."""
        if self.findings and self.findings[0].kind:
            return self.findings[0].harm
        return Severity.OTHER

    @property
    def step(self) -> str:
        """The promise whose causes are to be changed together with this one, or "".

        That is the one which its rule predicts. A change to the definitions repairs its own queues, and needs no other.
        """
        rule = RULES_BY_ID.get(self.rule)
        if rule is None or rule.predicts is None or rule.program == "definitions":
            return ""
        promise = rule.predicts.promise
        is_broken = promise in self.ids or any(finding.promise == promise for finding in self.findings)
        return promise if is_broken and promise != START else ""

    @property
    def clearest_effect(self) -> Effect:
        """The worst effect with a problem that has no other cause, or else that of its step, or else the worst."""
        own_lines = set(self.locations)
        for effect in self.effects:
            if any(own_lines.issuperset(problem.locations) for problem in effect.problems):
                return effect
        return next((effect for effect in self.effects if self.step in effect.ids), self.effects[0])

    @property
    def breaks_promise(self) -> bool:
        return self.kind not in (CauseKind.UNDECIDED, CauseKind.DEMONSTRATION)


def _adds_details(broken: BrokenLink, earlier: BrokenLink) -> bool:
    return earlier.seconds is None and broken.seconds is not None


def _get_mode(problem: RunProblem) -> FailureMode:
    return problem.broken_link.mode if problem.broken_link else FailureMode.UNKNOWN


class _Identity(NamedTuple):
    """Problems that agree in these fields have the same cause. ``detail`` separates those without a remedy."""

    kind: CauseKind
    rule: str = ""
    fix: str = ""
    detail: str = ""


_Attribution = dict[_Identity, list[Location]]
"""The causes of a problem, each with its lines."""


def group_by_cause(findings: Iterable[Finding]) -> list[Cause]:
    """Return the causes of a plan's findings, worst first. A finding without a rule belongs to none."""
    findings_by_rule: dict[str, list[Finding]] = {}
    for finding in sort_worst_first(findings):
        if finding.rule:
            findings_by_rule.setdefault(RULES_BY_ID[finding.rule].cause, []).append(finding)

    causes = []
    for rule, own_findings in findings_by_rule.items():
        cause = Cause(
            kind=CauseKind.RULE,
            rule=rule,
            fix=RULES_BY_ID[rule].choose_fix(finding.fix for finding in own_findings),
            locations=tuple(dict.fromkeys(finding.location for finding in own_findings)),
            findings=tuple(own_findings),
        )
        causes.append(cause)
    return _join_steps(causes)


def collect_causes(manifest: Manifest, problems: Sequence[RunProblem]) -> list[Cause]:
    """Return the causes of these problems, worst first."""
    records = {record.nodeid: record for record in manifest.scenarios}

    problems_by_cause: dict[_Identity, list[RunProblem]] = {}
    locations_by_cause: dict[_Identity, list[Location]] = {}
    shares_by_cause: dict[_Identity, dict[RunProblem, tuple[str, ...]]] = {}
    explained_by_cause: dict[_Identity, list[RunProblem]] = {}
    proven = _list_proven_causes(manifest)
    attributions = [(problem, _omit_cleared(_attribute(problem, records), proven)) for problem in problems]
    attributions = list(_omit_defects_with_effects(attributions))
    attributions = list(_join_consequences(attributions, records, manifest))
    for problem, attribution in _join_by_first_lead(attributions, records):
        for identity, locations in attribution.items():
            problems_by_cause.setdefault(identity, []).append(problem)
            locations_by_cause.setdefault(identity, []).extend(locations)
        for identity, subjects in _share_subjects(problem, attribution, manifest):
            shares_by_cause.setdefault(identity, {})[problem] = subjects
        for identity in _list_mere_suspects(attribution, proven):
            explained_by_cause.setdefault(identity, []).append(problem)

    causes = []
    for identity, own_problems in problems_by_cause.items():
        unexplained = own_problems
        if identity.rule and not manifest.cluster:  # servers can have defects that their files do not show
            unexplained = [problem for problem in own_problems if _needs_observations(problem, records)]
        is_advice_without_line = identity.kind is CauseKind.FAILURE and not locations_by_cause[identity]
        cause = Cause(
            kind=identity.kind,
            rule=identity.rule,
            fix=_choose_fix(identity, own_problems, locations_by_cause[identity]),
            locations=tuple(dict.fromkeys(locations_by_cause[identity])),
            problems=tuple(own_problems),
            effects=tuple(_list_effects(own_problems, shares_by_cause.get(identity, {}), records, manifest)),
            observed=_list_observations(unexplained, records),
            leads=_merge_leads(own_problems, records) if _takes_leads(identity) or is_advice_without_line else (),
            explained_otherwise=tuple(explained_by_cause.get(identity, ())),
        )
        causes.append(cause)
    return _join_steps(sorted(causes, key=_rank))


def _list_proven_causes(manifest: Manifest) -> set[str]:
    """Return the causes that the files prove, whether or not the agreement accepts them."""
    defects = manifest.baseline.defects if manifest.baseline else ()
    rules = {defect.rule for defect in defects if defect.is_proven}
    for record in manifest.scenarios:
        for check in record.checks:
            if check.name == NO_DEFECT_IS_PROVEN:
                rules.update(location.rule for location in check.locations)
    return {find_cause(rule) for rule in rules if rule}


def _list_mere_suspects(attribution: _Attribution, proven: Collection[str]) -> list[_Identity]:
    """Return the causes of a problem that are not certain, if another is.

    The definitions count for neither, because each of their lines concerns only its own queues. A line that has a
    remedy without a rule was seen to fail.
    """
    suspects = []
    is_explained = False
    for identity, locations in attribution.items():
        if identity.rule and RULES_BY_ID[identity.rule].program == "definitions":
            continue
        if identity.rule in proven or any(location.is_reported for location in locations):
            is_explained = True
        elif identity.rule or not identity.fix:
            suspects.append(identity)
    return suspects if is_explained else []


def _omit_cleared(attribution: _Attribution, proven: Collection[str]) -> _Attribution:
    """Leave out the mere suspects that no rule blames, or whose rule can judge the files and has found no harm."""
    remaining = dict(attribution)
    for identity in _list_mere_suspects(attribution, proven):
        rule = RULES_BY_ID.get(identity.rule)
        if rule is None or (rule.can_claim(Certainty.DEFECT) and not rule.can_claim(Certainty.RISK)):
            del remaining[identity]
    return remaining


def _join_steps(causes: Sequence[Cause]) -> list[Cause]:
    """Move each cause up to the first one of its step, and name its partners. In a plan, it stays under its harm."""
    groups: dict[int | tuple[str, Severity], list[Cause]] = {}
    for number, cause in enumerate(causes):
        key = (cause.step, cause.predicted_harm) if cause.step else number
        groups.setdefault(key, []).append(cause)
    ordered = [cause for group in groups.values() for cause in group]
    return [replace(cause, partners=_list_partners(cause, ordered)) for cause in ordered]


def _omit_defects_with_effects(
    attributions: Sequence[tuple[RunProblem, _Attribution]],
) -> Iterator[tuple[RunProblem, _Attribution]]:
    """Leave out a defect of the files if another failure is traced to it, because that is the better evidence."""
    shown: set[_Identity] = set()
    for problem, attribution in attributions:
        if problem.name != NO_DEFECT_IS_PROVEN:
            shown.update(attribution)
    for problem, attribution in attributions:
        if problem.name != NO_DEFECT_IS_PROVEN or shown.isdisjoint(attribution):
            yield problem, attribution


def _list_partners(cause: Cause, causes: Sequence[Cause]) -> tuple[str, ...]:
    if not cause.step:
        return ()
    return tuple(other.rule for other in causes if other.step == cause.step and other.rule != cause.rule)


def _share_subjects(
    problem: RunProblem, attribution: _Attribution, manifest: Manifest
) -> Iterator[tuple[_Identity, tuple[str, ...]]]:
    """Yield each cause that explains only some of the problem's subjects, with those.

    A cause whose lines name none of them, such as a policy, has those that no other cause names.
    """
    if len(attribution) < 2:
        return
    named: dict[_Identity, set[str]] = {}
    for identity, locations in attribution.items():
        named[identity] = _name_subjects(identity, locations, manifest).intersection(problem.subjects)
    unnamed = set(problem.subjects).difference(*named.values())

    for identity, subjects in named.items():
        share = tuple(subject for subject in problem.subjects if subject in (subjects or unnamed))
        if 0 < len(share) < len(problem.subjects):
            yield identity, share


def _name_subjects(identity: _Identity, locations: Sequence[Location], manifest: Manifest) -> set[str]:
    """Return what a cause's lines are about. If they do not say so themselves, the files' defects do."""
    subjects = {location.subject for location in locations if location.subject}
    if subjects or manifest.baseline is None:
        return subjects
    return {defect.subject for defect in manifest.baseline.defects if find_cause(defect.rule) == identity.rule}


def _join_consequences(
    attributions: Sequence[tuple[RunProblem, _Attribution]], records: Mapping[str, ScenarioRecord], manifest: Manifest
) -> Iterator[tuple[RunProblem, _Attribution]]:
    """Give an outage that has no remedy to the worst cause that has one under the same fault, at the same link.

    A proxy that lets no client through does so under any fault.
    """
    explanations: dict[tuple[str, Link | None], _Identity] = {}
    by_closed_proxy: dict[str, _Identity] = {}
    for problem, attribution in attributions:
        experiment = _name_experiment(problem, records)
        for identity in attribution:
            is_explanation = identity.kind in (CauseKind.RULE, CauseKind.FAILURE) and bool(identity.fix)
            if is_explanation and manifest.outages.get(experiment):
                explanations.setdefault((experiment, _get_mode(problem).link), identity)
                explanations.setdefault((experiment, None), identity)
            if is_explanation and (proxy := _name_closed_proxy(problem)):
                by_closed_proxy.setdefault(proxy, identity)

    for problem, attribution in attributions:
        explanation = explanations.get((_name_experiment(problem, records), _get_mode(problem).link))
        explanation = explanation or by_closed_proxy.get(_name_closed_proxy(problem))
        is_unexplained = all(identity.kind is CauseKind.FAILURE and not identity.fix for identity in attribution)
        if explanation and is_unexplained and problem.severity is Severity.OUTAGE:
            yield problem, {explanation: []}
        else:
            yield problem, attribution


def _name_closed_proxy(problem: RunProblem) -> str:
    broken = problem.broken_link
    return broken.hosts[0] if broken and broken.hosts and broken.mode is FailureMode.PROXY_NOT_PASSING else ""


def _takes_leads(identity: _Identity) -> bool:
    return identity.kind in (CauseKind.FAILURE, CauseKind.NO_START) and not identity.fix


def _join_by_first_lead(
    attributions: Sequence[tuple[RunProblem, _Attribution]], records: Mapping[str, ScenarioRecord]
) -> Iterator[tuple[RunProblem, _Attribution]]:
    """Join the unexplained failures of the experiments whose worst such failures have the same first lead."""
    first_by_lead: dict[tuple[CauseKind, Lead], _Identity] = {}
    joined: dict[_Identity, _Identity] = {}
    for problem, attribution in attributions:
        leads = _get_leads(problem, records)
        for identity in attribution:
            if leads and _takes_leads(identity) and identity not in joined:
                joined[identity] = first_by_lead.setdefault((identity.kind, leads[0]), identity)

    for problem, attribution in attributions:
        yield problem, {joined.get(identity, identity): lines for identity, lines in attribution.items()}


def _get_leads(problem: RunProblem, records: Mapping[str, ScenarioRecord]) -> tuple[Lead, ...]:
    record = records.get(problem.nodeid)
    leads = record.leads if record else ()
    return tuple(lead for lead in leads if lead.link is _get_mode(problem).link)


def _merge_leads(problems: Sequence[RunProblem], records: Mapping[str, ScenarioRecord]) -> tuple[Lead, ...]:
    """Return the first lead of each test, then the second of each, and so on."""
    leads_of_tests = [_get_leads(problem, records) for problem in problems]
    leads: list[Lead] = []
    for same_rank in zip_longest(*leads_of_tests):
        leads += [lead for lead in same_rank if lead]
    return tuple(dict.fromkeys(leads))[:MAX_LEADS]


def _attribute(problem: RunProblem, records: Mapping[str, ScenarioRecord]) -> _Attribution:
    """Return at least one cause of the problem, each with its lines."""
    kind = _classify(problem, records.get(problem.nodeid))
    if kind is CauseKind.BROKER_BUG:  # the configuration is not to blame
        return {_Identity(kind): []}
    if kind is CauseKind.DEMONSTRATION:  # its settings are unsafe on purpose, so there is nothing to change
        return {_Identity(kind, detail=problem.message): list(problem.locations)}
    if kind is CauseKind.UNDECIDED:
        fixes = dict.fromkeys(location.fix for location in problem.locations if location.fix)
        record = records.get(problem.nodeid)
        is_starved = record is not None and all(other.blames_machine for other in record.problems)
        reason = _name_experiment(problem, records) if is_starved else _find_first_error(problem, record)
        return {_Identity(kind, fix=problem.fix or " ".join(fixes), detail=reason): list(problem.locations)}

    own_item = _Identity(kind, fix=problem.fix, detail="" if problem.fix else _name_experiment(problem, records))
    link = _get_mode(problem).link if kind is CauseKind.FAILURE else None
    causes: _Attribution = {}
    for location in problem.locations:
        rule = RULES_BY_ID.get(location.rule)
        if link and _is_of_other_link(location, link):
            continue
        if rule and kind is not CauseKind.REFUSAL:
            identity = _Identity(CauseKind.RULE, rule=rule.cause, fix=rule.fix)
        elif location.is_reported and kind is CauseKind.FAILURE:
            identity = _Identity(kind, fix=location.fix, detail=location.text)
        elif location.fix and not problem.fix:
            identity = _Identity(kind, fix=location.fix)
        else:
            identity = own_item
        causes.setdefault(identity, []).append(location)
    if kind is CauseKind.NO_START and len(causes) > 1:  # one failure, with several suspects
        return {_Identity(kind, fix=next(iter(causes)).fix): list(problem.locations)}
    return causes or {own_item: []}


def _is_of_other_link(location: Location, link: Link) -> bool:
    if location.is_reported:
        return False
    if rule := RULES_BY_ID.get(location.rule):
        return not can_break(rule, link)
    is_in_definitions = bool(location.subject)
    return is_in_definitions and link not in (Link.LEADER, Link.DISK)


def _find_first_error(problem: RunProblem, record: ScenarioRecord | None) -> str:
    """Return the problem's message, or that of the error after which it arose, as a failed heal does."""
    if record and record.exception and problem.message in record.exception.further_errors:
        return record.exception.message
    return problem.message


def _choose_fix(identity: _Identity, problems: Sequence[RunProblem], locations: Sequence[Location]) -> str:
    if not identity.rule:
        return identity.fix
    rule = RULES_BY_ID[identity.rule]
    if rule.prefers_fix_of_check:
        return next((problem.fix for problem in problems if problem.fix), identity.fix)
    return rule.choose_fix(location.fix for location in locations)


def _classify(problem: RunProblem, record: ScenarioRecord | None) -> CauseKind:
    if problem.source == "refusal":
        return CauseKind.REFUSAL
    if problem.kind != PROMISE and problem.result == FAILED:
        return CauseKind.DEMONSTRATION
    if problem.severity is Severity.UNDECIDED:
        return CauseKind.UNDECIDED
    # A bug in the logs may not explain a loss, so a line that can explain it is still named.
    is_explained_loss = problem.severity is Severity.LOSS and bool(problem.locations)
    if record and record.exception and record.exception.known_defects and not is_explained_loss:
        return CauseKind.BROKER_BUG
    return CauseKind.NO_START if problem.severity is Severity.NO_START else CauseKind.FAILURE


def _name_experiment(problem: RunProblem, records: Mapping[str, ScenarioRecord]) -> str:
    """Return what the tests of one fault share. All tests of a stack that did not start share that."""
    if problem.severity is Severity.NO_START:
        return ""
    record = records.get(problem.nodeid)
    return record.measured.experiment if record and record.measured.experiment else problem.nodeid


def _list_effects(
    problems: Sequence[RunProblem],
    shares: Mapping[RunProblem, tuple[str, ...]],
    records: Mapping[str, ScenarioRecord],
    manifest: Manifest,
) -> Iterator[Effect]:
    """Yield an effect for each experiment. The variants of one scenario, such as two kinds of cut, share one."""
    by_experiment: dict[str, list[RunProblem]] = {}
    for problem in problems:
        by_experiment.setdefault(_name_experiment(problem, records), []).append(problem)
    variants: dict[tuple[str, ...], list[str]] = {}
    for experiment, shared in by_experiment.items():
        variants.setdefault(tuple(list_ids(shared)[:1]), []).append(experiment)

    for experiments in variants.values():
        combined: list[RunProblem] = []
        unrecovered: list[str] = []
        for experiment in experiments:
            combined += by_experiment[experiment]
            if any(problem.needed_repair for problem in by_experiment[experiment]):
                unrecovered += [fault.fault for fault in manifest.outages.get(experiment, ()) if fault.needed_repair]
        lost = sum(_count_lost(by_experiment[experiment]) for experiment in experiments)
        yield Effect(problems=tuple(combined), lost=lost, unrecovered_faults=tuple(unrecovered), shares=shares)


def _count_lost(problems: Sequence[RunProblem]) -> int:
    """Return the loss in one experiment. Its tests, and different checks of a test, count the same messages."""
    lost_by_check: Counter[tuple[str, str]] = Counter()
    for problem in problems:
        lost_by_check[problem.nodeid, problem.name] += problem.lost
    return max(lost_by_check.values())


def _needs_observations(problem: RunProblem, records: Mapping[str, ScenarioRecord]) -> bool:
    """Return whether a rule is not enough: the findings say why a start failed, and name a campaign's known bugs."""
    record = records.get(problem.nodeid)
    return problem.severity is Severity.NO_START or bool(record and record.campaign)


def _list_observations(problems: Sequence[RunProblem], records: Mapping[str, ScenarioRecord]) -> tuple[str, ...]:
    texts: list[str] = []
    for problem in problems:
        if record := records.get(problem.nodeid):
            texts += record.observed
            texts += record.exception.known_defects if record.exception else ()
        texts += problem.findings
    return tuple(dict.fromkeys(texts))


def _rank(cause: Cause) -> tuple[object, ...]:
    """Order by harm. Measured figures vary between runs, so causes of equal harm keep the order of the catalogue."""
    severity = min((problem.severity for problem in cause.problems), key=lambda severity: severity.rank)
    risks_loss = any(problem.risks_loss for problem in cause.problems)
    if cause.rule:
        risks_loss = RULES_BY_ID[cause.rule].harm is Severity.LOSS
    is_urgent = severity in (Severity.LOSS, Severity.NO_START) or risks_loss
    never_recovers = any(problem.needed_repair for problem in cause.problems)
    first_scenario = [place(name) for name in cause.ids[:1]]
    harm = (not is_urgent, severity.rank, not never_recovers)
    return not cause.breaks_promise, cause.is_only_suspect, harm, first_scenario
