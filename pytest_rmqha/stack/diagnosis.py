"""Explains a failure: which host misbehaved, what it reported, and where its files differ from a healthy partner's.

A diagnosis never changes a verdict. Evidence that cannot be read is left out.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.config.diagnosis.differences import Difference, compare, find_outlier
from pytest_rmqha.config.diagnosis.fallback import locate_files
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.diagnosis.suspects import find_suspects
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.stack.symptoms import BalancerState, Quote, quote_broker, quote_haproxy, quote_keepalived
from pytest_rmqha.waiting import truncate

MAX_QUOTE = 220
_ADDRESS = re.compile(r"\b(?!127\.|0\.)\d+(?:\.\d+){3}\b")


def diagnose(
    stack: Parts, symptoms: Iterable[str], hosts: Iterable[str], mask: Callable[[str], str], since: float = 0.0
) -> Diagnosis:
    """Diagnose the ``symptoms``. ``hosts`` are the services that were seen to misbehave, if any are known.

    Brokers' logs are read from ``since`` (monotonic seconds) on.
    """
    case = _Case(stack, tuple(symptoms), set(hosts), since)
    hosts_by_text: dict[str, list[str]] = {}
    for host in case.suspects:
        if text := ", ".join(_format_quote(mask(label), mask(line)) for label, line in case.quote(host)):
            hosts_by_text.setdefault(text, []).append(host)
    findings = tuple(f"on {' and '.join(names)}, {text}" for text, names in hosts_by_text.items())
    paths = [(host, str(file.origin)) for host, files in stack.config_files.items() for file in files]
    cleared = {path for _, path in paths} - {path for host, path in paths if host not in case.healthy}
    return Diagnosis(case.find_locations(), findings[:3], frozenset(cleared))


def _format_quote(label: str, line: str) -> str:
    line = " ".join(line.split())
    return f"{label} “{truncate(line, MAX_QUOTE)}”" if line else label


class _Case:
    """The hosts of one failure. A host counts as healthy only if another host with its role is suspected."""

    def __init__(self, stack: Parts, symptoms: Sequence[str], named: set[str], since: float) -> None:
        self.stack, self.symptoms, self.since = stack, symptoms, since
        self.programs = {_program_of(rule.file) for symptom in symptoms for rule in RULES[symptom]}
        self.brokers = [node.service for node in stack.nodes]
        self.balancers = {b.service: BalancerState.read(b, self._read_log(b.service, 0)) for b in stack.balancers}
        self.suspects = [host for host in self.brokers if host in named] + self._choose_balancers(named)
        self.healthy = [peer for host in self.suspects for peer in self._peers(host) if peer not in self.suspects]

    def _choose_balancers(self, named: set[str]) -> list[str]:
        """Prefer a balancer that is visibly broken: it can make its partner look wrong, for example keep the VIP there."""
        hosts = [host for host in self.balancers if host in named]
        if not hosts and (named or self.symptoms):
            return []
        broken = [host for host, state in self.balancers.items() if state.check_never_passed or self._closed_port(host)]
        if len(hosts) == 1 and Symptom.RETURN in self.symptoms:  # it takes the VIP if its partner advertises elsewhere
            misdirected = [host for host in self.balancers if self._has_unknown_address(host)]
            return misdirected if len(misdirected) == 1 else hosts
        if len(hosts) == 1:
            failing = [host for host in broken if self.balancers[host].check_never_passed]
            return failing if len(failing) == 1 and Symptom.TAKE_OVER in self.symptoms else hosts
        if self.programs - {"keepalived"}:
            return hosts
        return broken or [host for host in hosts if self._has_unknown_address(host)] or hosts

    def _closed_port(self, host: str) -> str:
        vip, services = self.stack.topology.vip, self.stack.services
        ports = [way.port for way in (services.amqp_at_vip, services.management_at_vip) if way]
        return next((f"{vip}:{port}" for port in ports if vip and self.balancers[host].refuses(vip, port)), "")

    def _has_unknown_address(self, host: str) -> bool:
        """Whether keepalived's files differ from the partner's by an address that the topology does not have."""
        known = {self.stack.topology.vip, *(member.address for member in self.stack.topology.members)}
        return any(
            set(_ADDRESS.findall(difference.location.text)) - known
            for peer in self._peers(host)
            for difference in compare(self.stack.config_files, host, peer)
            if _program_of(difference.target) == "keepalived" and not difference.is_missing
        )

    def _peers(self, host: str) -> list[str]:
        return [peer for peer in (self.brokers if host in self.brokers else self.balancers) if peer != host]

    def _partner(self, host: str) -> str | None:
        return next((peer for peer in self._peers(host) if peer in self.healthy), None)

    def _read_log(self, host: str, since: float) -> str:
        try:
            return self.stack.engine.logs(host, since=self.stack.engine.clock.to_utc(since))
        except HarnessError:
            return ""

    def quote(self, host: str) -> Iterator[Quote]:
        partner = self._partner(host)
        if host in self.brokers:
            healthy_log = self._read_log(partner, self.since) if partner else ""
            yield from quote_broker(self._read_log(host, self.since), healthy_log)
            return
        own, healthy = self.balancers[host], self.balancers[partner] if partner else BalancerState()
        quotes: list[Quote] = []
        if own.servers is not None and (closed := self._closed_port(host)):
            quotes.append((f"nothing listens on {closed}", ""))
        if own.servers is None or (self.programs != {"keepalived"} and own.keepalived_runs):
            quotes += quote_haproxy(own, healthy)
        if not quotes and (not self.programs or "keepalived" in self.programs or not own.keepalived_runs):
            quotes += quote_keepalived(own, healthy)
        yield from quotes

    def find_locations(self) -> tuple[Location, ...]:
        """Return the suspect lines. What sets a suspect apart from its partner comes first."""
        files, imported, line = self.stack.config_files, self.stack.imported, self.stack.line
        healthy = [own for host, own in files.items() if host in self.healthy]
        others = [own for host, own in files.items() if host not in self.healthy] + ([[imported]] if imported else [])
        by_rule = find_suspects(self.symptoms, others, line, beside=healthy)
        shared = {(one.text, one.why) for one in find_suspects(self.symptoms, healthy, line, beside=others)}
        taken = {one.position for one in by_rule}
        differences = [one for one in self._compare(by_rule) if one.location.position not in taken]
        ordered = (
            *self._locate_failing_checks(),
            *(one for one in by_rule if (one.text, one.why) not in shared),
            *(one.location for one in differences if _program_of(one.target) in self.programs),
            *by_rule,
            *(one.location for one in differences),
        )
        return tuple(dict.fromkeys(ordered))

    def _locate_failing_checks(self) -> list[Location]:
        """Return the check scripts if they pass on no balancer. If they pass on one, the differences explain more."""
        if Symptom.TAKE_OVER not in self.symptoms or not all(one.check_never_passed for one in self.balancers.values()):
            return []
        scripts = locate_files([CHECK_SCRIPTS], list(self.stack.config_files.values()))
        return [replace(one, text="the check has never passed on any balancer") for one in scripts]

    def _compare(self, by_rule: Sequence[Location]) -> Iterator[Difference]:
        files = self.stack.config_files
        for host in self.suspects:
            if partner := self._partner(host):
                yield from compare(files, host, partner)
            elif host in self.balancers and not by_rule and not self.healthy:  # either one may be wrong
                yield from (one for peer in self._peers(host)[:1] for one in compare(files, host, peer))
        if not by_rule and not self.healthy and "rabbitmq" in self.programs:
            yield from find_outlier(files)


def _program_of(path: str) -> str:
    if "keepalived" in path or path.endswith(".sh"):
        return "keepalived"
    return "haproxy" if "haproxy" in path else "rabbitmq"
