"""Explains a failure: which host misbehaved, what it reported, and where its files differ from a healthy partner's.

A diagnosis never changes a verdict. Evidence that cannot be read is left out, and so is a file that nothing implicates.

1. The *suspects* are chosen. The other hosts with a suspect's role count as *healthy*; the first is its *partner*.
2. Each suspect's log and state are quoted, without what its partner shows too.
3. Configuration lines are ranked: those that a failed boot names, those that a symptom's rule blames, and those that
   differ from the partner's. A healthy host's line is listed only if it has the same defect as a suspect's.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple, Protocol

from pytest_rmqha.backends.common.failed_checks import (
    FAILED_ON_STANDBY,
    PASSED_WITHOUT_HAPROXY,
    FaultPeriod,
    cut_after_last_failure,
    list_fault_periods,
    locate_checks,
    name_failing_checks,
    name_passing_checks,
    select_requesting_checks,
)
from pytest_rmqha.backends.common.quotes import BalancerState, Quote, quote_broker, quote_haproxy, quote_keepalived
from pytest_rmqha.backends.common.reported_lines import locate_in_broker
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.checkers.audit.exit_reasons import MAX_REASON
from pytest_rmqha.checkers.audit.logs import find_failed_boots
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, get_member
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.protocols import ServiceControl
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Services, Topology
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.rules.engine.rule import CHECK_SCRIPTS, WHOLE_FILE
from pytest_rmqha.rules.engine.searched_lines import find_searched_files
from pytest_rmqha.rules.engine.stack_context import TopologyFacts
from pytest_rmqha.rules.engine.suspects import find_suspects
from pytest_rmqha.rules.text.differences import FileDifference, compare
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.node import Node

MAX_QUOTE = MAX_REASON
MAX_FINDINGS = 3
NEVER_PASSED = "the check has never passed on any balancer"
CHECK_DECIDES = "keepalived moves the VIP from a failed HAProxy only if the result of this check changes"
FIX_CHECK = "Make sure that the check exits with 0 while HAProxy answers, and with another status when it does not."
_ADDRESS = re.compile(r"\b(?!127\.|0\.)\d+(?:\.\d+){3}\b")  # "10.0.0.11", but not "127.0.0.1" or "0.0.0.0"


class _SuspectProgram(StrEnum):
    RABBITMQ = "rabbitmq"
    HAPROXY = "haproxy"
    KEEPALIVED = "keepalived"


class _BlamedLines(NamedTuple):
    """The lines that the symptoms' rules blame."""

    lines: list[Location]
    only_on_suspects: list[Location]  # those of them that no healthy host has too
    also_on_healthy: list[Location]  # the lines of healthy hosts that have the same defects


class _DifferingLines(NamedTuple):
    """The lines that differ between hosts, and that no rule blames."""

    lines: list[Location]
    in_suspect_programs: list[Location]  # those of them in the files of a program that can cause the symptoms


class Diagnosed(Protocol):
    """The part of a stack that a diagnosis reads."""

    topology: Topology
    configuration: Configuration
    config_files: Mapping[str, Sequence[ConfigFile]]
    imported: ConfigFile | None
    series: Series
    engine: ServiceControl
    timeline: Timeline
    nodes: tuple[Node, ...]
    balancers: tuple[Balancer, ...]

    @property
    def services(self) -> Services: ...


def diagnose(
    stack: Diagnosed, symptoms: Iterable[str], hosts: Iterable[str], mask: Callable[[str], str], since: float = 0.0
) -> Diagnosis:
    """Diagnose the ``symptoms``. ``hosts`` are the services that were seen to misbehave, if any are known.

    Brokers' logs are read from ``since`` (monotonic seconds) on.
    """
    case = _Case(stack, tuple(symptoms), set(hosts), since)
    hosts_by_text: dict[str, list[str]] = {}
    for host in case.suspects:
        quotes = [_format_quote(mask(label), mask(line)) for label, line in case.quote(host)]
        if quotes:
            hosts_by_text.setdefault(", ".join(quotes), []).append(host)
    findings = tuple(f"on {' and '.join(names)}, {text}" for text, names in hosts_by_text.items())
    return Diagnosis(case.find_locations(), findings[:MAX_FINDINGS], case.find_cleared_files())


def _format_quote(label: str, line: str) -> str:
    line = " ".join(line.split())
    return f"{label} “{truncate(line, MAX_QUOTE)}”" if line else label


class _Case:
    """The hosts of one failure. A host counts as healthy only if another host with its role is suspected."""

    def __init__(self, stack: Diagnosed, symptoms: Sequence[str], misbehaving_hosts: set[str], since: float) -> None:
        self.stack = stack
        self.symptoms = symptoms
        self.since = since
        self.programs: set[_SuspectProgram] = set()  # those whose settings can cause the symptoms
        for symptom in symptoms:
            self.programs.update(_identify_program(rule.file) for rule in RULES[symptom])

        self.brokers = [node.service for node in stack.nodes]
        self.periods = self._list_periods()
        self.failed_checks: dict[str, set[str]] = {}
        quoted_period: FaultPeriod | None = None  # the first in which a check failed, or else the last
        for period in self.periods:
            quoted_period = period
            self.failed_checks = self._find_failed_checks(period)
            if self.failed_checks:
                break
        self.balancers: dict[str, BalancerState] = {}
        for balancer in stack.balancers:
            host = balancer.service
            if quoted_period and (Symptom.TAKE_OVER in symptoms or host in self.failed_checks):
                log = self._read_until_failure(host, 0, quoted_period)
            else:
                log = self._read_log(host, 0)
            self.balancers[host] = BalancerState.read(balancer, log)

        self.suspects = [host for host in self.brokers if host in misbehaving_hosts]
        self.suspects += list(self.failed_checks) or self._choose_balancers(misbehaving_hosts)
        self.healthy: set[str] = set()
        for host in self.suspects:
            self.healthy.update(peer for peer in self._list_peers(host) if peer not in self.suspects)

    def _list_periods(self) -> list[FaultPeriod]:
        """Return the faults during which a failed check of keepalived can explain the symptoms."""
        if Symptom.TAKE_OVER in self.symptoms or Symptom.RETURN in self.symptoms:
            return list_fault_periods(self.stack.timeline.events)
        if Symptom.CONNECTIONS_SERVED not in self.symptoms:
            return []
        # The standby may have taken the VIP, and given it up at once.
        balancers = {balancer.service for balancer in self.stack.balancers}
        return [period for period in list_fault_periods(self.stack.timeline.events) if period.targets & balancers]

    def _find_failed_checks(self, period: FaultPeriod) -> dict[str, set[str]]:
        """Return the checks that began to fail during a fault, by each balancer that the fault has spared."""
        failed_checks = {}
        for balancer in self.stack.balancers:
            host = balancer.service
            is_spared = bool(period.targets) and host not in period.targets
            if is_spared and (names := name_failing_checks(self._read_until_failure(host, period.start, period))):
                failed_checks[host] = names
        return failed_checks

    def _read_until_failure(self, host: str, since: float, period: FaultPeriod) -> str:
        """Return a balancer's log without what keepalived logged after the repair, which would only mislead.

        A takeover fails during the fault. The new holder can also lose the VIP later, while its partner boots.
        """
        if Symptom.TAKE_OVER in self.symptoms or Symptom.RETURN not in self.symptoms:
            return self._read_log(host, since, period.end)
        return cut_after_last_failure(self._read_log(host, since, period.recovered))

    def _choose_balancers(self, misbehaving_hosts: set[str]) -> list[str]:
        """Return the suspect balancers, which need not be the ones that were seen to misbehave."""
        hosts = [host for host in self.balancers if host in misbehaving_hosts]
        is_anything_known = bool(misbehaving_hosts or self.symptoms)
        if is_anything_known and not hosts:  # none of it points at a balancer
            return []
        if len(hosts) == 1:
            return [self._choose_culprit(hosts[0])]
        if self.programs <= {_SuspectProgram.KEEPALIVED}:
            return self._choose_vip_culprits(hosts)
        return hosts

    def _choose_vip_culprits(self, hosts: list[str]) -> list[str]:
        """Prefer the balancers with a visible defect to ``hosts``. If two hold the VIP, only one may be wrong."""
        broken = [host for host in self.balancers if self._is_visibly_broken(host)]
        if broken:
            return broken
        misdirected = [host for host in hosts if self._has_unknown_address(host)]
        return misdirected or hosts

    def _is_visibly_broken(self, balancer: str) -> bool:
        return self.balancers[balancer].check_never_passed or self._find_closed_port(balancer) is not None

    def _choose_culprit(self, misbehaving: str) -> str:
        """Return the one balancer whose defect explains what ``misbehaving`` did, or else that balancer itself."""
        culprits = []
        if Symptom.RETURN in self.symptoms:  # it takes the VIP if its partner advertises elsewhere
            culprits = [host for host in self.balancers if self._has_unknown_address(host)]
        elif Symptom.TAKE_OVER in self.symptoms and len(self.balancers) == 2:
            # It keeps the VIP if its only partner's check fails.
            culprits = [host for host, state in self.balancers.items() if state.check_never_passed]
        return culprits[0] if len(culprits) == 1 else misbehaving

    def _find_closed_port(self, host: str) -> str | None:
        """Return the first ``VIP:port`` on which the balancer should listen but does not, if any."""
        vip = self.stack.topology.vip
        for endpoint in (self.stack.services.amqp_at_vip, self.stack.services.management_at_vip):
            if vip and endpoint and self.balancers[host].refuses(vip, endpoint.port):
                return f"{vip}:{endpoint.port}"
        return None

    def _has_unknown_address(self, host: str) -> bool:
        """Return whether keepalived's files differ from a partner's by an address that the topology does not have."""
        known = {self.stack.topology.vip, *(member.address for member in self.stack.topology.members)}
        for peer in self._list_peers(host):
            for difference in compare(self.stack.config_files, host, peer):
                is_keepalived_file = _identify_program(difference.target) is _SuspectProgram.KEEPALIVED
                if not is_keepalived_file or difference.is_missing:
                    continue
                addresses = _ADDRESS.findall(difference.location.text)
                if any(address not in known for address in addresses):
                    return True
        return False

    def _list_peers(self, host: str) -> list[str]:
        same_role = self.brokers if host in self.brokers else self.balancers
        return [peer for peer in same_role if peer != host]

    def _find_healthy_partner(self, host: str) -> str | None:
        """Return the first healthy host with the same role."""
        for peer in self._list_peers(host):
            if peer in self.healthy:
                return peer
        return None

    def _read_log(self, host: str, since: float, until: float = math.inf) -> str:
        engine = self.stack.engine
        try:
            if math.isinf(until):
                return engine.logs(host, since=engine.clock.to_utc(since))
            return engine.logs(host, since=engine.clock.to_utc(since), until=engine.clock.to_utc(until))
        except HarnessError:
            return ""

    def quote(self, host: str) -> Sequence[Quote]:
        """Return what a suspect has reported, and its healthy partner has not."""
        partner = self._find_healthy_partner(host)
        if host in self.brokers:
            healthy_log = self._read_log(partner, self.since) if partner else ""
            return quote_broker(self._read_log(host, self.since), healthy_log)
        return self._quote_balancer(host, self.balancers[partner] if partner else BalancerState())

    def _quote_balancer(self, host: str, healthy: BalancerState) -> list[Quote]:
        """Quote HAProxy first, and keepalived only if that shows nothing: keepalived reacts to a broken HAProxy."""
        own = self.balancers[host]
        if host in self.failed_checks:
            return list(quote_keepalived(own, healthy))
        haproxy_answers = own.servers is not None
        only_keepalived_is_suspect = self.programs == {_SuspectProgram.KEEPALIVED} or not own.keepalived_runs
        may_be_haproxy = not haproxy_answers or not only_keepalived_is_suspect
        symptoms_fit_keepalived = not self.programs or _SuspectProgram.KEEPALIVED in self.programs
        may_be_keepalived = symptoms_fit_keepalived or not own.keepalived_runs

        quotes: list[Quote] = []
        closed_port = self._find_closed_port(host)
        if haproxy_answers and closed_port:
            quotes.append(Quote(f"nothing listens on {closed_port}"))
        if may_be_haproxy:
            quotes += quote_haproxy(own, healthy)
        if may_be_keepalived and not quotes:
            quotes += quote_keepalived(own, healthy)
        return quotes

    def find_cleared_files(self) -> frozenset[str]:
        """Return the paths of the files that only healthy hosts use."""
        of_healthy: set[str] = set()
        of_others: set[str] = set()
        for host, files in self.stack.config_files.items():
            paths = of_healthy if host in self.healthy else of_others
            paths.update(str(file.origin) for file in files)
        return frozenset(of_healthy - of_others)

    def find_locations(self) -> tuple[Location, ...]:
        """Return the suspect lines. What sets a suspect apart from its partner comes first."""
        blamed = self._apply_rules()
        if self.failed_checks:  # what was seen to fail needs no guess from the differences between the hosts
            return tuple(dict.fromkeys([*self._locate_failed_checks(), *blamed.lines]))
        differing = self._locate_differences(blamed)
        most_likely_first = [
            *self._locate_boot_errors(),
            *self._locate_failing_checks(),
            *self._locate_checks_that_withhold_vip(),
            *blamed.only_on_suspects,
            *differing.in_suspect_programs,
            *blamed.lines,
            *blamed.also_on_healthy,
            *differing.lines,
        ]
        locations = most_likely_first or self._locate_blind_checks()
        return tuple(dict.fromkeys(locations))  # a line that is in two groups keeps its first place

    def _locate_boot_errors(self) -> Iterator[Location]:
        for host in self.suspects:
            if host in self.brokers and (errors := find_failed_boots(self._read_log(host, self.since))):
                yield from locate_in_broker(errors[-1], self.stack.config_files[host])

    def _locate_failed_checks(self) -> Iterator[Location]:
        for host, names in self.failed_checks.items():
            yield from locate_checks(self.stack.config_files[host], names, FAILED_ON_STANDBY)

    def _locate_blind_checks(self) -> Iterator[Location]:
        """Yield the checks of each suspect that still passed at the end of a fault of its own HAProxy."""
        if Symptom.TAKE_OVER not in self.symptoms:
            return
        for period in self.periods:
            for host in self.suspects:
                if period.strikes_haproxy and host in period.targets and host in self.balancers:
                    files = self.stack.config_files[host]
                    passing = name_passing_checks(self._read_log(host, 0, period.end))
                    yield from locate_checks(files, select_requesting_checks(files, passing), PASSED_WITHOUT_HAPROXY)

    def _apply_rules(self) -> _BlamedLines:
        stack = self.stack
        healthy_files = [files for host, files in stack.config_files.items() if host in self.healthy]
        other_files = [files for host, files in stack.config_files.items() if host not in self.healthy]
        if stack.imported:
            other_files.append([stack.imported])

        blamed = self._find_suspects(other_files, beside=healthy_files)
        blamed_on_healthy = self._find_suspects(healthy_files, beside=other_files)
        shared = {(location.text, location.why) for location in blamed_on_healthy}
        only_on_suspects = [location for location in blamed if (location.text, location.why) not in shared]
        also_on_healthy = self._select_same_defects(blamed, blamed_on_healthy)
        return _BlamedLines(blamed, only_on_suspects, also_on_healthy)

    def _select_same_defects(self, blamed: Sequence[Location], on_healthy: Sequence[Location]) -> list[Location]:
        """Return the healthy hosts' lines that are wrong in the same way as a blamed line.

        A rule that compares partners reports both sides of a mismatch. The healthy side is not a defect: the rule
        would not report it if each suspect had its partner's files.
        """
        blamed_rules = {location.rule for location in blamed}
        candidates = [location for location in on_healthy if location.rule in blamed_rules]
        if not candidates:
            return []
        wrong_by_themselves = self._apply_rules_without_differences()
        # Only with all hosts in view does a rule prefer the lines that the plan has.
        as_planned = self._find_suspects(self.stack.config_files.values(), beside=())
        return [location for location in candidates if location in wrong_by_themselves and location in as_planned]

    def _apply_rules_without_differences(self) -> list[Location]:
        """Return the healthy hosts' lines that the rules would blame if each suspect had its partner's files."""
        files_by_host = self.stack.config_files
        healthy_files = []
        other_files: list[Sequence[ConfigFile]] = []
        for host, files in files_by_host.items():
            partner = self._find_healthy_partner(host)
            if host in self.healthy:
                healthy_files.append(files)
            elif host in self.suspects and partner:
                other_files.append(_replace_files(get_member(files), files_by_host[partner]))
            else:
                other_files.append(files)
        return self._find_suspects(healthy_files, beside=other_files)

    def _find_suspects(self, members: Iterable[Files], beside: Iterable[Files]) -> list[Location]:
        facts = TopologyFacts.of_topology(self.stack.topology, self.stack.configuration)
        return find_suspects(self.symptoms, members, self.stack.series, beside, facts)

    def _locate_differences(self, blamed: _BlamedLines) -> _DifferingLines:
        """Return the lines that differ from a partner's, except in a file whose own defect a rule has found."""
        explained_files = {location.file for location in blamed.only_on_suspects}
        blamed_positions = {location.position for location in blamed.lines}
        differing = []
        in_suspect_programs = []
        for difference in self._compare_files(blamed.lines):
            if difference.location.file in explained_files or difference.location.position in blamed_positions:
                continue
            differing.append(difference.location)
            if _identify_program(difference.target) in self.programs:
                in_suspect_programs.append(difference.location)
        return _DifferingLines(differing, in_suspect_programs)

    def _locate_failing_checks(self) -> list[Location]:
        """Return the check scripts if they pass on no balancer. If they pass on one, the differences explain more."""
        if Symptom.TAKE_OVER not in self.symptoms:
            return []
        if not all(state.check_never_passed for state in self.balancers.values()):
            return []
        scripts = find_searched_files(CHECK_SCRIPTS, list(self.stack.config_files.values()))
        return [locate(script, WHOLE_FILE, NEVER_PASSED, CHECK_DECIDES, FIX_CHECK) for script in scripts]

    def _locate_checks_that_withhold_vip(self) -> Iterator[Location]:
        """Yield the checks that have never passed on any balancer, if none holds the VIP, but a server is UP."""
        states = self.balancers.values()
        is_haproxy_healthy = all(any(each.state == "UP" for each in (state.servers or {}).values()) for state in states)
        has_no_passing_check = all(state.check_never_passed for state in states)
        if not (Symptom.NO_HOLDER in self.symptoms and is_haproxy_healthy and has_no_passing_check):
            return
        stack = self.stack
        facts = TopologyFacts.of_topology(stack.topology, stack.configuration)
        if by_rule := find_suspects([Symptom.FAILING_CHECK], stack.config_files.values(), stack.series, (), facts):
            yield from by_rule
            return
        for host, state in self.balancers.items():
            yield from locate_checks(stack.config_files[host], name_failing_checks(state.log), NEVER_PASSED)

    def _compare_files(self, by_rule: Sequence[Location]) -> Iterator[FileDifference]:
        """Yield how the suspects' files differ from a healthy partner's.

        Balancers that all claim the VIP have no healthy partner, but they evidently disagree, and either may be wrong.
        """
        files = self.stack.config_files
        is_vip_disputed = Symptom.HELD_ONCE in self.symptoms or Symptom.ONE_HOLDER in self.symptoms
        for host in self.suspects:
            peers = self._list_peers(host)
            if partner := self._find_healthy_partner(host):
                yield from compare(files, host, partner)
            elif is_vip_disputed and not by_rule and host in self.balancers and peers:
                for difference in compare(files, host, peers[0]):
                    if _identify_program(difference.target) is _SuspectProgram.KEEPALIVED:
                        yield difference


def _replace_files(member: MemberFiles, files: Iterable[ConfigFile]) -> MemberFiles:
    """Return a member with the same name, address and environment, but with these files."""
    return MemberFiles(
        files, host=member.host, address=member.address, environment=member.environment, is_broker=member.is_broker
    )


def _identify_program(path: str) -> _SuspectProgram:
    if "keepalived" in path or path.endswith(".sh"):  # a script is taken for one of its checks
        return _SuspectProgram.KEEPALIVED
    return _SuspectProgram.HAPROXY if "haproxy" in path else _SuspectProgram.RABBITMQ
