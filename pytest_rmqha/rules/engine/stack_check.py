"""Checks a whole stack before it starts: reports the defects that the files prove, and what cannot be checked.

These checks need no container, so the plan can show their findings. ``check_stack`` is the entry point.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import astuple, replace
from typing import Any

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.origin import Files, find_imported_definitions
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, get_member
from pytest_rmqha.formats.findings import make_finding
from pytest_rmqha.model.findings.finding import ERROR, WARNING, Finding, FindingKind
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.releases import MNESIA
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import HAPROXY, Topology
from pytest_rmqha.rules.catalogue import RULES_BY_ID, WARNING_RULES
from pytest_rmqha.rules.definitions.import_problems import list_import_problems
from pytest_rmqha.rules.engine.rule import Certainty, Match, Rule
from pytest_rmqha.rules.engine.stack_context import TopologyFacts
from pytest_rmqha.rules.engine.subjects import DEFINITIONS, name_entries, name_subject
from pytest_rmqha.rules.engine.suspects import RulePass, find_matches, locate_match
from pytest_rmqha.rules.preflight.consistency import list_unchecked, list_unchecked_patterns


def check_stack(
    topology: Topology, files: Mapping[str, Files], series: str, imported: ConfigFile | None
) -> list[Finding]:
    """Run all static checks on a stack, and return the distinct findings.

    ``files`` is keyed by service, and ``series`` is the RabbitMQ release series, such as "4.3".
    """
    facts = TopologyFacts.of_topology(topology)
    brokers = {broker.service: files[broker.service] for broker in topology.brokers}
    haproxies = {proxy.service: files[proxy.service] for proxy in topology.balancers if proxy.program == HAPROXY}
    hosts = {proxy.service: proxy.hostname for proxy in topology.balancers}
    return check_member_files(brokers, haproxies, facts, series, hosts=hosts, imported=imported)


@derived_once
def check_configuration(files: Configuration, series: str) -> Sequence[Finding]:
    """Return the findings of ``check_stack`` for a whole configuration."""
    return check_stack(files.topology, files.members, series, files.imported)


def match_configuration(rules: Iterable[Rule], files: Configuration, series: Series) -> list[Match]:
    """Return the matches of these rules in a whole stack, for each member that has the defect.

    All questions about one configuration and series share one pass of the rules.
    """
    return _start_pass(files, astuple(series)).find_matches(rules)


@derived_once
def _start_pass(files: Configuration, series_fields: tuple[Any, ...]) -> RulePass:
    """Return the pass for the series with these fields. Equal series may differ in the release, which rules read."""
    facts = TopologyFacts.of_topology(files.topology, files)
    return RulePass(list_searched_members(files), Series(*series_fields), facts=facts)


def list_searched_members(files: Configuration) -> list[Files]:
    """Return the files of each member. The definitions that are imported after clustering count as a further one."""
    members: list[Files] = [*files.brokers.values(), *files.balancers.values()]
    if files.imported is not None:
        members.append([files.imported])
    return members


def locate_defect(rule_id: str, files: Configuration, series: Series) -> tuple[Location, ...]:
    """Return the lines at which the plan reports a rule, for a check that has observed its defect."""
    matches = match_configuration([RULES_BY_ID[rule_id]], files, series)
    return tuple(dict.fromkeys(locate_match(match) for match in matches))


def check_member_files(
    brokers: Mapping[str, Files],
    balancers: Mapping[str, Files],
    facts: TopologyFacts,
    series: str,
    *,
    hosts: Mapping[str, str],
    imported: ConfigFile | None,
) -> list[Finding]:
    """Check these members. ``hosts`` has the balancers' host names, and ``imported`` is imported after clustering."""
    brokers = _describe_brokers(brokers)
    balancers = _describe_balancers(balancers, facts, hosts)
    findings = list_unchecked(brokers, balancers, facts.vip)

    searched = [*brokers.values(), *balancers.values()]
    if imported is not None:
        searched.append([imported])
    for match in find_matches(WARNING_RULES, searched, _assume_mnesia(series), facts=facts):
        if match.supports(Certainty.WARNING) and not match.is_duplicate:
            findings.append(make_warning(match))

    definitions = [imported] if imported else []
    for files in brokers.values():
        definitions += find_imported_definitions(files)
    findings += list_unchecked_patterns(brokers, list(dict.fromkeys(definitions)))
    return list(dict.fromkeys(findings))


def check_importable(file: ConfigFile, series: str = "") -> list[Finding]:
    """Report what prevents this release series from importing definitions that belong to no broker."""
    rules = {rule.id: rule for rule in WARNING_RULES}
    findings = []
    for problem in list_import_problems(file, series):
        rule = rules[problem.defect.value]
        severity = ERROR if problem.is_fatal else WARNING
        finding = make_finding(file, problem.line, problem.text, rule.source, severity)
        findings.append(_attribute(finding, rule, DEFINITIONS))
    return findings


def make_warning(match: Match) -> Finding:
    """Return a match as ``rmqha config check`` reports it: as a warning, or as an error if it is fatal."""
    rule = match.rule
    entries = "" if match.detail else name_entries(match)
    quote = f"{entries}: {match.text}" if entries else match.text
    text = match.detail or f"{quote}: {rule.message}"
    severity = ERROR if match.supports(Certainty.FATAL) else WARNING
    if match.file is None:
        finding = Finding(file=rule.file, line=0, severity=severity, text=text, source=rule.source)
    else:
        finding = make_finding(match.file, match.number or match.related_line, text, rule.source, severity)
    finding = _attribute(finding, rule, name_subject(match))
    return replace(finding, depends_on=match.depends_on, fix=match.fix, harm=match.harm or finding.harm)


def _attribute(finding: Finding, rule: Rule, subject: str) -> Finding:
    """Add the rule, its fix, its harm and the subject. A file that a program refuses is always a defect."""
    finding = replace(finding, rule=rule.id, fix=rule.fix, harm=rule.harm, subject=subject)
    if finding.severity == ERROR:
        return replace(finding, kind=FindingKind.DEFECT, harm=Severity.NO_START)
    return finding


def _assume_mnesia(name: str) -> Series:
    """Return the series with Mnesia if it supports that store, because an upgraded cluster may still use it."""
    series = Series(name)
    return Series(name, MNESIA) if MNESIA in series.stores else series


def _describe_brokers(brokers: Mapping[str, Files]) -> dict[str, Files]:
    """Mark each broker's files as those of a broker, so that one without a settings file still counts."""
    described: dict[str, Files] = {}
    for service, files in brokers.items():
        member = get_member(files)
        if not member.is_broker:  # otherwise it is kept, with what has been parsed
            member = MemberFiles(
                files,
                host=member.host,
                address=member.address,
                environment=member.environment,
                is_broker=True,
                unread_settings=member.unread_settings,
            )
        described[service] = member
    return described


def _describe_balancers(
    balancers: Mapping[str, Files], facts: TopologyFacts, hosts: Mapping[str, str]
) -> dict[str, Files]:
    """Attach each balancer's address and short host name to its files. The host name defaults to the service."""
    described: dict[str, Files] = {}
    for service, files in balancers.items():
        member = get_member(files)
        host = hosts.get(service, service).partition(".")[0]
        address = facts.balancer_addresses.get(service, "")
        if member.host != host or member.address != address:
            member = MemberFiles(files, host=host, address=address, environment=member.environment)
        described[service] = member
    return described
