"""Extends the harness's own waits while a broker's boot makes progress on a starved machine.

A boot makes progress if it has logged something new lately. Retries, warnings and errors do not count. The limits of
promises stay as they are, and waits on servers are never extended.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from pytest_rmqha.backends import cpu, machine
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import EXTENSION_STEP, ExtensionRequest
from pytest_rmqha.checkers.audit.logs import ENDED
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.node import Node

MAX_FAILED_BOOTS = 1
"""One boot can fail by chance while its peers boot too."""
BOOTING = re.compile(r"Logging: (?:switching to|configured log)|Starting RabbitMQ \d|Running boot step")
"""Matches ``Running boot step database defined by app rabbit``. A broker that is up logs none of these."""
BOOTED = re.compile(r"Server startup complete|completed with \d+ plugins")
"""Matches ``Starting broker... completed with 3 plugins.``"""
NO_PROGRESS = re.compile(
    r"\bretr(?:y|ies)|\bwaiting\b|try(?:ing)? again|timeout|pre_vote"
    r"|\bconnection (?:[<(\d]|attempt)|\[(?:warn|erro|crit)",
    re.IGNORECASE,
)
"""Matches ``Waiting for Mnesia tables for 30000 ms, 8 retries left``, elections, clients' connections and errors."""
NUMBER = re.compile(r"\d+")  # in times, process ids and counters, which differ when a message is repeated


class _LogLine(NamedTuple):
    at: datetime
    text: str


@dataclass(frozen=True)
class BootExtender:
    """The ``extend=`` of a wait for brokers in containers. It reads nothing until the wait asks for more time."""

    nodes: Sequence[Node]
    timeline: Timeline

    def __call__(self, request: ExtensionRequest) -> bool:
        try:
            brokers = self._list_progressing_brokers(request.began)
        except HarnessError:  # an unreadable log must not hide the time-out
            return False
        if not brokers:
            return False
        starvation = cpu.describe_current_starvation()
        if not starvation:
            return False

        reason = f"the boot of {', '.join(brokers)} makes progress on a starved machine ({starvation})"
        text = f"wait extended by {request.seconds:g} s: {reason}"
        self.timeline.add(EventKind.NOTE, request.what, text, extended_by=request.seconds, brokers=brokers)
        return True

    def _list_progressing_brokers(self, began: float) -> list[str]:
        """Return the brokers whose boot has advanced lately, or none if any broker keeps failing to boot."""
        engine_clock = machine.get_clock()
        lately = engine_clock.to_utc(now() - EXTENSION_STEP)
        brokers = []
        for node in self.nodes:
            log = node.service_control.logs(node.service, since=engine_clock.to_utc(began))
            if len(ENDED.findall(log)) > MAX_FAILED_BOOTS:
                return []
            progressed_at = find_last_progress(log)
            has_progressed = progressed_at is not None and progressed_at >= lately
            if has_progressed or _is_loading(node, log):
                brokers.append(node.service)
        return brokers


def _is_loading(node: Node, log: str) -> bool:
    """Return whether the broker has been started and has yet to log its first line, which takes much of a boot."""
    return not log.strip() and node.state() == ServiceState.RUNNING and not node.answers()


def find_last_progress(log: str) -> datetime | None:
    """Return when the latest boot last logged something new, or None if the log has no boot or that one has failed."""
    progressed_at = None
    is_booting = False
    messages: set[str] = set()
    for line in _parse_lines(log):
        if "BOOT FAILED" in line.text or ENDED.search(line.text):
            is_booting = False
            progressed_at = None
        elif not is_booting and BOOTING.search(line.text):
            is_booting = True
            messages.clear()
        if not is_booting:
            continue

        message = NUMBER.sub("0", line.text)
        if message not in messages and not NO_PROGRESS.search(message):
            messages.add(message)
            progressed_at = line.at
        if BOOTED.search(line.text):
            is_booting = False
    return progressed_at


def _parse_lines(log: str) -> Iterator[_LogLine]:
    """Yield the lines that begin with the engine's time stamp, such as ``2026-01-31T12:00:00.123456789Z``."""
    for line in log.splitlines():
        stamp, _, text = line.partition(" ")
        try:
            at = datetime.fromisoformat(stamp)
        except ValueError:
            continue
        if at.tzinfo is not None:
            yield _LogLine(at, text)
