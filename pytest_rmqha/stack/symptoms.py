"""Reads what a host reports at run time, and selects the part to quote in a failure message."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.logs import find_failed_boots
from pytest_rmqha.errors import HarnessError

Quote = tuple[str, str]
"""A description such as "keepalived logged", and the log line that follows it, if any."""

_DECORATION = re.compile(r"^\d{4}-\S+Z |\x1b\[[\d;]*m", re.MULTILINE)
_KEEPALIVED = re.compile(r"^\w{3} \w{3} [ \d]\d [\d:.]+ \d{4}: (.+)", re.MULTILINE)
_SCRIPT_RESULT = re.compile(r"VRRP_Script\((.+?)\) (succeeded|failed|timed_out)")
_COMPLAINT = re.compile(
    r"invalid|unknown|mismatch|unable|cannot|can't|error|disabling|ignoring|unsafe|expect|exist|not (used|found|present)",
    re.IGNORECASE,
)
_ALERT = re.compile(r"^\[ALERT\].*? : (?!.*no server available)(.+)", re.MULTILINE)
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
