"""Picks from a suspect member's log and state what a healthy one does not show, for a diagnosis to quote."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from pytest_rmqha.base.masking.known import clean_log
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.checkers.audit.exit_reasons import MAX_REASON, read_exit_reason
from pytest_rmqha.checkers.audit.logs import ENDED, find_failed_boots
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.readiness import SCRIPT_RESULT

MAX_BROKER_LINES = 2
MAX_MESSAGE = 220

# A leading "2026-01-31T23:59:59.1Z ", or a colour code.
_DECORATION = re.compile(r"^\d{4}-\S+Z |\x1b\[[\d;]*m", re.MULTILINE)
_NUMBER = re.compile(r"\d+")
# "Sat Jan 31 23:59:59 2026: (VI_1) Entering BACKUP STATE"
_KEEPALIVED = re.compile(r"^\w{3} \w{3} [ \d]\d [\d:.]+ \d{4}: (.+)", re.MULTILINE)
_VRRP_STATE = re.compile(r"entering \w+ state", re.IGNORECASE)
# "Unknown keyword 'prority'"
_COMPLAINT = re.compile(
    r"invalid|unknown|mismatch|unable|cannot|can't|error|disabling|ignoring|unsafe|expect|exist"
    r"|not (used|found|present)",
    re.IGNORECASE,
)
# "[ALERT] (1) : cannot bind socket". It omits the alerts that explain no exit, such as that of an orderly stop.
_ALERT = re.compile(
    r"^\[ALERT\].*? : "
    r"(?!.*no server available|.*exited with code 143)"  # 143 follows SIGTERM
    r"(.+(?:\n +\| .*)*)",  # the message, whose further lines begin with a bar
    re.MULTILINE,
)
_CLOSING_ALERT = re.compile(r"rrors?(\(s\))? found in configuration|Some protocols failed|exit-on-failure")
# "2026/01/31 23:59:59 [emerg] 1#1: host not found in upstream", or "nginx: [emerg] ..." with the same text
_NGINX_ERROR = re.compile(r"\[emerg\] (?!.*still could not bind)(?:\d+#\d+: )?(.+)")
# "(/etc/keepalived/keepalived.conf: Line 9) WARNING - interface eth1 for vrrp_instance VI_1 doesn't exist"
_FATAL_FOR_KEEPALIVED = re.compile(
    r"(does not|doesn't) exist$|Non-existent|Unknown interface|permanent error|must be set|exiting"
    r"|(unable to|cannot|can't|failed to) (open|read|bind|create)|no configuration to run|not a regular",
    re.IGNORECASE,
)
# "[error] <0.231.0> Partial partition detected"
_BROKER = re.compile(
    r"\[(erro|crit|warn)\w*\] +"  # the level, which some versions cut to four letters
    r"(?:<[\d.]+> )?"  # the Erlang process
    r"(?!BOOT FAILED)"  # only a heading; find_failed_boots reads the reason
    r"([A-Za-z*].+)"  # the message, unless it is a rule or an indented continuation
)
# Healthy brokers log these too, while the cluster forms and the balancers check them.
_ROUTINE = re.compile(
    r"closing AMQP connection|client unexpectedly closed|ra_leave|exited with shutdown|rebuilding indices"
    r"|balancer-check|[Dd]eprecated|th(is|e) feature"
)
# "2026-01-31 23:59:59.100+00:00 [info] <0.231.0> "
_BROKER_PREFIX = re.compile(r"^\d{4}-\d\d-\d\d \S+ \[\w+\] +<[\d.]+> ?")
# "=PROGRESS REPORT==== 4-Jan-2027::09:34:28 ===" with its indented lines. The CLI tool of a health check causes these.
_PROGRESS_REPORT = re.compile(r"^=PROGRESS REPORT=.*(?:\n +.*)*", re.MULTILINE)
# "%eth0" in "10.0.0.5%eth0:5672"
_INTERFACE = re.compile(r"%[^:]+")

_CHECK_RESULTS = {
    "L4OK": "port is open",
    "L4CON": "connection failed",
    "L4TOUT": "connection timed out",
    "L6RSP": "TLS handshake failed",
    "L7TOUT": "no response in time",
    "L7RSP": "unexpected response",
    "L7STS": "error status",
}
"""The meaning of each check result on HAProxy's statistics page.

Its log is no substitute: it has the reason for the first failure only, when the broker was still booting.
"""
_DOCKER_DNS = "127.0.0.11:"
_LOCAL_ADDRESS_COLUMN = 3  # in the output of ss


class Quote(NamedTuple):
    """A description such as "keepalived logged", and the log line that follows it, if any."""

    label: str
    line: str = ""


class _LogEntry(NamedTuple):
    level: str  # its first four letters, such as "warn"
    text: str


class CheckedServer(NamedTuple):
    """A server as HAProxy reports it. ``check`` is the result of its last health check, such as L4OK."""

    address: str
    state: str
    check: str

    def describe_state(self) -> str:
        if self.check in _CHECK_RESULTS:
            return f"{self.state} ({self.check}: {_CHECK_RESULTS[self.check]})"
        if self.check:
            return f"{self.state} ({self.check})"
        return "unchecked" if self.state == "no" else self.state  # the first word of HAProxy's "no check"


@dataclass
class BalancerState:
    """What a balancer shows at the time of a diagnosis. None means that the host did not answer."""

    log: str = ""
    servers: dict[str, CheckedServer] | None = None
    """The servers by "backend/server"."""
    listeners: set[str] | None = None
    keepalived_runs: bool = True

    def __post_init__(self) -> None:
        self.log = _DECORATION.sub("", self.log)

    @cached_property
    def keepalived_messages(self) -> list[str]:
        """Return what keepalived has logged since its last start."""
        _, _, since_last_start = self.log.rpartition("Starting Keepalived")
        return _KEEPALIVED.findall(since_last_start)

    @classmethod
    def read(cls, balancer: Balancer, log: str) -> BalancerState:
        state = cls(log)
        with contextlib.suppress(HarnessError):
            addresses = balancer.page.addresses()
            checks = balancer.page.checks()
            state.servers = {
                name: CheckedServer(addresses.get(name, ""), status, checks.get(name, ""))
                for name, status in balancer.in_service().items()
            }
        with contextlib.suppress(HarnessError):
            state.keepalived_runs = balancer.runs("keepalived")
            state.listeners = _read_listeners(balancer) or None
        return state

    @property
    def check_never_passed(self) -> bool:
        """Return whether a tracked script has never passed here. A correct one may fail just after each start."""
        results = SCRIPT_RESULT.findall(self.log)
        tracked = {script for script, _ in results}
        passed = {script for script, result in results if result == "succeeded"}
        return passed != tracked

    def refuses(self, address: str, port: int) -> bool:
        """Return whether the host is known to have no listener for that address and port."""
        if self.listeners is None:
            return False
        accepted = {f"{host}:{port}" for host in (address, "0.0.0.0", "*", "[::]")}  # noqa: S104
        return accepted.isdisjoint(_INTERFACE.sub("", listener) for listener in self.listeners)


def _read_listeners(balancer: Balancer) -> set[str]:
    """Return the ``address:port`` of each listening TCP socket."""
    listeners = set()
    for line in balancer.run("ss", "-Hltn").splitlines():
        columns = line.split()
        if len(columns) > _LOCAL_ADDRESS_COLUMN and _DOCKER_DNS not in columns[_LOCAL_ADDRESS_COLUMN]:
            listeners.add(columns[_LOCAL_ADDRESS_COLUMN])
    return listeners


def quote_haproxy(own: BalancerState, healthy: BalancerState) -> Iterator[Quote]:
    """Yield why HAProxy exited, or the first server that is down or is checked differently on the healthy balancer."""
    if own.servers is None:
        own_lines = [line for line in own.log.splitlines() if not _is_alert_in(line, healthy.log)]
        if error := find_start_error("\n".join(own_lines)):
            yield Quote("HAProxy logged", error)
        return

    names = [name for name, server in own.servers.items() if server.state != "UP"]
    if not names and healthy.servers:
        names = [name for name, server in own.servers.items() if server not in healthy.servers.values()]
    if names:
        server = own.servers[names[0]]
        where = f" at {server.address}" if server.address else ""
        yield Quote(f"HAProxy reports {names[0]}{where} as {server.describe_state()}")


def _is_alert_in(line: str, log: str) -> bool:
    alert = _ALERT.match(line)
    return alert is not None and alert[1] in log


def quote_keepalived(own: BalancerState, healthy: BalancerState) -> Iterator[Quote]:
    """Yield the first complaint that the healthy balancer does not share, a script's result and the last state."""
    shared = {_strip_numbers(line) for line in healthy.keepalived_messages}
    messages = own.keepalived_messages
    complaints = [line for line in messages if _COMPLAINT.search(line) and _strip_numbers(line) not in shared]
    result = _pick_script_result(messages)
    states = [line for line in messages if _VRRP_STATE.search(line)]

    lines = []
    if complaints:
        lines.append(complaints[0])
    if result:
        lines.append(result)
    if states:
        lines.append(states[-1])

    if lines:
        yield Quote("keepalived logged", " | ".join(dict.fromkeys(lines)))
    if states and not result:
        yield Quote("keepalived logged no script result")


def _pick_script_result(messages: Sequence[str]) -> str:
    """Return the result of a script that still fails, or else the last result, if there is any."""
    last_result = ""
    failures: dict[str, str] = {}
    for message in messages:
        if result := SCRIPT_RESULT.match(message):
            last_result = message
            script, outcome = result.groups()
            failures.pop(script, None)
            if outcome != "succeeded":
                failures[script] = message
    return next(reversed(failures.values()), last_result)


def find_start_error(log: str, program: str = "") -> str:
    """Return all that a proxy or keepalived has logged about its last failed start, or "". The default is a proxy."""
    log = _DECORATION.sub("", log)
    if program == "keepalived":
        messages = BalancerState(log).keepalived_messages
        errors = [message for message in messages if _FATAL_FOR_KEEPALIVED.search(message)]
    else:
        alerts = _ALERT.findall(log)
        errors = [alert for alert in alerts if not _CLOSING_ALERT.search(alert)] or alerts or _NGINX_ERROR.findall(log)
    return format_message(" | ".join(dict.fromkeys(errors)), MAX_REASON)


def pick_last_message(log: str) -> str:
    """Return why a broker or a proxy has failed to start, or else the last line with a message."""
    log = _DECORATION.sub("", log)
    boot_errors = [error for error in find_failed_boots(log) if not ENDED.search(error)]
    if boot_errors:
        return boot_errors[-1]
    if reason := read_exit_reason(log.splitlines()) or find_start_error(log):
        return reason

    for line in reversed(_PROGRESS_REPORT.sub("", log).splitlines()):
        message = _BROKER_PREFIX.sub("", line).strip()
        if message and not ENDED.search(message) and not _ROUTINE.search(message):
            return format_message(message)
    return ""


def format_message(text: str, most: int = MAX_MESSAGE) -> str:
    """Return a program's output on one short line. It is masked first, because a part of a secret would be missed."""
    return truncate(" ".join(clean_log(text).split()), most)


def quote_broker(log: str, healthy_log: str) -> Sequence[Quote]:
    """Return why the last boot failed, and the first errors, or else warnings, that a healthy broker did not log."""
    log = _DECORATION.sub("", log)
    lines = _list_own_problems(log, _DECORATION.sub("", healthy_log))[:MAX_BROKER_LINES]
    if failed_boots := find_failed_boots(log):
        reason = failed_boots[-1]
        others = [line for line in lines if line.removeprefix("Error during startup: ") not in reason]
        lines = [*others, reason] if ENDED.search(reason) else [reason, *others]
    return [Quote("RabbitMQ logged", " | ".join(lines))] if lines else []


def _list_own_problems(log: str, healthy_log: str) -> list[str]:
    """Return the errors that are neither routine nor in ``healthy_log``. If there are none, return such warnings."""
    shared = _read_broker_entries(healthy_log)
    errors = []
    warnings = []
    for wording, entry in _read_broker_entries(log).items():
        is_shared = wording in shared and "alarm set" not in wording  # every broker logs the alarm of one
        if is_shared or _ROUTINE.search(wording):
            continue
        if entry.level == "warn":
            warnings.append(entry.text)
        else:
            errors.append(entry.text)
    return errors or warnings


def _read_broker_entries(log: str) -> dict[str, _LogEntry]:
    """Return the last warning or error of each wording, which is its text without numbers."""
    return {_strip_numbers(text): _LogEntry(level, text) for level, text in _BROKER.findall(log)}


def _strip_numbers(line: str) -> str:
    """Make lines comparable that differ only in process ids, addresses or times."""
    return _NUMBER.sub("", line)
