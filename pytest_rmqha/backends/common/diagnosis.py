"""Explains a failure: which host misbehaved, what it reported, and where its files differ from a healthy partner's.

A diagnosis never changes a verdict. Evidence that cannot be read is left out.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Protocol

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.logs import find_failed_boots
from pytest_rmqha.config.diagnosis.differences import FileDifference, compare, find_outlier
from pytest_rmqha.config.diagnosis.fallback import locate_files
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.diagnosis.suspects import find_suspects
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.node import Node
from pytest_rmqha.outside import ServiceControl
from pytest_rmqha.topology import Services, Topology
from pytest_rmqha.waiting import truncate

MAX_QUOTE = 220
_ADDRESS = re.compile(r"\b(?!127\.|0\.)\d+(?:\.\d+){3}\b")
Quote = tuple[str, str]
"""A description such as "keepalived logged", and the log line that follows it, if any."""


class Diagnosed(Protocol):
    """The part of a stack that a diagnosis reads."""

    topology: Topology
    config_files: Mapping[str, list[ConfigFile]]
    imported: ConfigFile | None
    line: Line
    engine: ServiceControl
    nodes: tuple[Node, ...]
    balancers: tuple[Balancer, ...]

    @property
    def services(self) -> Services: ...


_DECORATION = re.compile(r"^\d{4}-\S+Z |\x1b\[[\d;]*m", re.MULTILINE)
_KEEPALIVED = re.compile(r"^\w{3} \w{3} [ \d]\d [\d:.]+ \d{4}: (.+)", re.MULTILINE)
_SCRIPT_RESULT = re.compile(r"VRRP_Script\((.+?)\) (succeeded|failed|timed_out)")
_COMPLAINT = re.compile(
    r"invalid|unknown|mismatch|unable|cannot|can't|error|disabling|ignoring|unsafe|expect|exist|not (used|found|present)",
    re.IGNORECASE,
)
_ALERT = re.compile(r"^\[ALERT\].*? : (?!.*no server available|.*exited with code 143)(.+)", re.MULTILINE)
"""An alert that can explain an exit. HAProxy also reports an orderly stop as one."""
_BROKER = re.compile(r"\[(erro|crit|warn)\w*\] +(?:<[\d.]+> )?(?!BOOT FAILED)([A-Za-z*].+)")
_ROUTINE = re.compile(
    r"closing AMQP connection|client unexpectedly closed|ra_leave|exited with shutdown|rebuilding indices|balancer-check"
    r"|[Dd]eprecated|th(is|e) feature"
)
"""Healthy brokers log these too, while the cluster forms and the balancers check them."""
_CHECK_RESULTS = {
    "L4OK": "port is open",
    "L4CON": "connection failed",
    "L4TOUT": "connection timed out",
    "L6RSP": "TLS handshake failed",
    "L7TOUT": "no response in time",
    "L7RSP": "unexpected response",
    "L7STS": "error status",
}
"""HAProxy's log is no substitute: it has the reason for the first failure only, when the broker was still booting."""
_DOCKER_DNS = "127.0.0.11:"


def diagnose(
    stack: Diagnosed, symptoms: Iterable[str], hosts: Iterable[str], mask: Callable[[str], str], since: float = 0.0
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

    def __init__(self, stack: Diagnosed, symptoms: Sequence[str], named: set[str], since: float) -> None:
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

    def _compare(self, by_rule: Sequence[Location]) -> Iterator[FileDifference]:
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


@dataclass
class BalancerState:
    """``servers`` maps "backend/server" to its address, state and check result. None means that the host did not answer."""

    log: str = ""
    servers: dict[str, tuple[str, str, str]] | None = None
    listeners: set[str] | None = None
    keepalived_runs: bool = True
    keepalived: list[str] = field(init=False)

    def __post_init__(self) -> None:
        self.log = _DECORATION.sub("", self.log)
        self.keepalived = _KEEPALIVED.findall(self.log.rpartition("Starting Keepalived")[2])

    @classmethod
    def read(cls, balancer: Balancer, log: str) -> BalancerState:
        state = cls(log)
        with contextlib.suppress(HarnessError):
            addresses, checks = balancer.page.addresses(), balancer.page.checks()
            state.servers = {
                name: (addresses.get(name, ""), status, checks.get(name, ""))
                for name, status in balancer.in_service().items()
            }
        with contextlib.suppress(HarnessError):
            state.keepalived_runs = balancer.runs("keepalived")
            rows = map(str.split, balancer.containers.must(balancer.service, "ss", "-Hltn").splitlines())
            state.listeners = {row[3] for row in rows if len(row) > 3 and _DOCKER_DNS not in row[3]} or None
        return state

    @property
    def check_never_passed(self) -> bool:
        """Whether a tracked script has never passed in this container. A correct one may fail just after each start."""
        results = _SCRIPT_RESULT.findall(self.log)
        return any((script, "succeeded") not in results for script, _ in results)

    def refuses(self, address: str, port: int) -> bool:
        """Whether the host is known to have no listener for that address and port."""
        accepted = {f"{host}:{port}" for host in (address, "0.0.0.0", "*", "[::]")}  # noqa: S104
        return self.listeners is not None and accepted.isdisjoint(re.sub(r"%[^:]+", "", one) for one in self.listeners)


def quote_haproxy(own: BalancerState, healthy: BalancerState) -> Iterator[Quote]:
    """Yield why HAProxy exited, or the first server that is down or is checked differently on the healthy balancer."""
    if own.servers is None:
        yield from [("HAProxy logged", alert) for alert in _ALERT.findall(own.log) if alert not in healthy.log][:1]
        return
    down = [name for name, (_, state, _) in own.servers.items() if state != "UP"]
    unusual = [name for name, row in own.servers.items() if healthy.servers and row not in healthy.servers.values()]
    for name in (down or unusual)[:1]:
        address, state, check = own.servers[name]
        check = f"{check}: {_CHECK_RESULTS[check]}" if check in _CHECK_RESULTS else check
        result = f"{state} ({check})" if check else "unchecked" if state == "no" else state
        where = f" at {address}" if address else ""
        yield f"HAProxy reports {name}{where} as {result}", ""


def quote_keepalived(own: BalancerState, healthy: BalancerState) -> Iterator[Quote]:
    """Yield keepalived's first complaint that the healthy balancer does not share, its script result and its last state."""
    shared = {re.sub(r"\d+", "", line) for line in healthy.keepalived}
    complaints = [line for line in own.keepalived if _COMPLAINT.search(line) and re.sub(r"\d+", "", line) not in shared]
    results = [line for line in own.keepalived if _SCRIPT_RESULT.match(line)]
    states = [line for line in own.keepalived if re.search(r"entering \w+ state", line, re.IGNORECASE)]
    if lines := [*complaints[:1], *results[-1:], *states[-1:]]:
        yield "keepalived logged", " | ".join(dict.fromkeys(lines))
    if states and not results:
        yield "keepalived logged no script result", ""


def quote_broker(log: str, healthy_log: str) -> Sequence[Quote]:
    """Return the first errors, or else warnings, that a healthy broker did not log too, and why the last boot failed."""
    log = _DECORATION.sub("", log)
    shared = {re.sub(r"\d+", "", text) for _, text in _BROKER.findall(_DECORATION.sub("", healthy_log))}
    entries = {re.sub(r"\d+", "", text): (level, text) for level, text in _BROKER.findall(log)}
    found = [
        entry
        for key, entry in entries.items()
        if (key not in shared or "alarm set" in key) and not _ROUTINE.search(key)
    ]
    lines = ([text for level, text in found if level != "warn"] or [text for _, text in found])[:2]
    lines += [reason for reason in find_failed_boots(log)[-1:] if not any(reason in line for line in lines)]
    return [("RabbitMQ logged", " | ".join(lines))] if lines else []
