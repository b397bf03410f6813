"""Prepares a stack's files for their comparison with an agreement's known failures."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import date
from itertools import product
from typing import NamedTuple

from pytest_rmqha.agreement.former_masking import restore_entries
from pytest_rmqha.agreement.stack_size import count_stack, follow_moved_ports
from pytest_rmqha.agreement.terms import AgreementTerms, Deviation
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.haproxy.checks.timers import read_check_timers
from pytest_rmqha.model.findings.finding import ERROR, START, Finding, FindingKind
from pytest_rmqha.model.findings.known_failures import (
    BALANCER,
    BROKER,
    Baseline,
    DefectRecord,
    Extent,
    FailureKey,
    KnownFailure,
    MemberNames,
)
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.parts import list_parts, list_tested_sections, list_untested_parts, name_parts
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.engine.stack_check import make_warning
from pytest_rmqha.rules.engine.stack_context import StackContext, TopologyFacts
from pytest_rmqha.rules.engine.stack_findings import list_bound_routes, list_stated_matches
from pytest_rmqha.rules.engine.subjects import anchor
from pytest_rmqha.rules.engine.values import read_values


class _Occurrence(NamedTuple):
    """A defect in the files of one member. ``service`` is "" if it concerns the whole stack."""

    defect: DefectRecord
    service: str


def build_baseline(
    files: Configuration,
    series: Series,
    findings: Sequence[Finding],
    terms: AgreementTerms,
    day: date,
    formerly_bound: Collection[str] = (),
    deployed: Configuration | None = None,
) -> Baseline:
    """Return all that a comparison needs from the files and the agreement. ``findings`` are those of the plan."""
    balancers = _read_balancers(files, series)
    occurrences = []
    routes = []
    matches = []
    if files.own:
        matches = list(list_stated_matches(files, series, lossy=terms.lossy_queues, formerly_bound=formerly_bound))
        occurrences = list(dict.fromkeys(_list_occurrences(files, matches, findings)))
        routes = list_bound_routes(files, series)
    has_open_entries = bool(terms.deviations) or not all(entry.cause for entry in terms.known_failures)
    parts = list_parts(files, balancers)
    subjects = {*parts, *(name for defect, _ in occurrences for name in (defect.part, defect.subject))}
    entries = restore_entries(terms.known_failures, subjects, [match for match, _kind in matches])
    return Baseline(
        day=day.isoformat(),
        entries=tuple(entries),
        made_for=follow_moved_ports(terms.made_for, files),
        deviations=tuple(map(_to_entry, terms.deviations)),
        defects=tuple(dict.fromkeys(_count_hosts(occurrences, files))),
        size=count_stack(files, balancers),
        unlisted_routes=tuple(name for name in routes if name not in terms.bound_routes),
        has_confirmations=bool(terms.confirmations or terms.confirmed_losses),
        parts=tuple(sorted(parts)),
        members=tuple(_name_members(files)),
        longest_timer=_find_longest_timer(balancers),
        deployed_timer=_find_longest_timer(_read_balancers(deployed, series)) if deployed else None,
        deployed_defects=tuple(_list_measured_defects(deployed, series)) if deployed and has_open_entries else (),
        untested_parts=tuple(sorted(list_untested_parts(balancers))),
    )


def _read_balancers(files: Configuration, series: Series) -> list[Context]:
    facts = TopologyFacts.of_topology(files.topology, files)
    stack = StackContext(list(files.members.values()), series, facts)
    return [Context(stack, member) for member in files.balancers.values()]


def _list_measured_defects(files: Configuration, series: Series) -> Iterator[DefectRecord]:
    for match, _kind in list_stated_matches(files, series):
        for part, extent in product(name_parts(match, files), read_values(match)):
            if extent.at_most is not None:
                yield DefectRecord(rule=match.rule.id, subject=part, extent=extent)


def _to_entry(deviation: Deviation) -> KnownFailure:
    return KnownFailure(
        key=FailureKey(scenario=deviation.scenario, check=deviation.measure),
        owner=deviation.owner,
        reason=deviation.reason,
        expires=deviation.expires.isoformat(),
        extent=Extent(at_most=deviation.seconds),
    )


def _list_occurrences(
    files: Configuration, stated: Iterable[tuple[Match, FindingKind | None]], findings: Sequence[Finding]
) -> Iterator[_Occurrence]:
    """Yield the findings for each member, part and value, and then the lines that are only suspect."""
    matches: dict[Finding, list[tuple[Match, FindingKind | None]]] = defaultdict(list)
    for match, kind in stated:
        anchored = anchor(match)
        matches[make_warning(anchored)].append((anchored, kind))

    for finding in dict.fromkeys([*findings, *matches]):
        if not finding.rule:
            continue
        defect = _to_defect(finding, files)
        if finding not in matches:
            yield _Occurrence(defect, service="")
        for match, kind in matches.get(finding, ()):
            is_proven = (kind is FindingKind.DEFECT and not finding.is_accepted) or finding.severity == ERROR
            for part, extent in product(name_parts(match, files), read_values(match)):
                own_defect = replace(defect, part=part, extent=extent, is_proven=is_proven)
                yield _Occurrence(own_defect, _find_service(match, files))


def _to_defect(finding: Finding, files: Configuration) -> DefectRecord:
    rule = RULES_BY_ID[finding.rule]
    return DefectRecord(
        rule=finding.rule,
        subject=finding.subject,
        message=finding.text,
        file=finding.file,
        shown_path=shorten_paths(finding.file, files.own),
        line=finding.line,
        is_proven=finding.kind is FindingKind.DEFECT and (finding.severity == ERROR or not finding.is_accepted),
        prevents_start=finding.severity == ERROR or finding.promise == START,
        races=rule.races,
        fix_variant="" if finding.fix == rule.fix else finding.fix,
    )


def _find_service(match: Match, files: Configuration) -> str:
    if match.subject in files.members:
        return match.subject
    if match.rule.program in ("definitions", "deployment"):
        return ""
    return next((service for service, member in files.members.items() if member is match.context.files), "")


def _count_hosts(occurrences: Sequence[_Occurrence], files: Configuration) -> Iterator[DefectRecord]:
    """Yield each defect with the number of hosts on which it is at least as bad, unless that is all of its role."""
    by_part: dict[tuple[str, str], list[_Occurrence]] = defaultdict(list)
    for occurrence in occurrences:
        defect = occurrence.defect
        if defect.is_proven:
            by_part[RULES_BY_ID[defect.rule].cause, defect.part].append(occurrence)

    for defect, service in occurrences:
        others = by_part[RULES_BY_ID[defect.rule].cause, defect.part]
        services = {other.service for other in others if other.defect.extent.covers(defect.extent)}
        role = files.topology.brokers if service in files.brokers else files.topology.balancers
        if service and len(services) < len(role):
            yield replace(defect, extent=replace(defect.extent, hosts=len(services)))
        else:
            yield defect


def _name_members(files: Configuration) -> Iterator[MemberNames]:
    for member in files.topology.members:
        role = BROKER if member.service in files.brokers else BALANCER
        names = (member.service, member.hostname, member.hostname.partition(".")[0], member.address)
        yield MemberNames(role, tuple(dict.fromkeys(names)))


def _find_longest_timer(balancers: Sequence[Context]) -> float:
    """Return the seconds by which the moment of a fault can change how soon a health check notices it."""
    seconds = [0.0]
    for context in balancers:
        seconds += [timers.interval for timers in read_check_timers(list_tested_sections(context)).values()]
        seconds += [check.seconds for check in context.detection_times]
    return max(seconds)
