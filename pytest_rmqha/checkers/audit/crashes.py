"""Finds in a broker's log the error with which it crashed."""

from __future__ import annotations

import re

from pytest_rmqha.base.masking.known import clean_log
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.checkers.audit.logs import ENDED, MAX_LINE_LENGTH

_COLOUR = re.compile(r"\x1b\[[\d;]*m")
# "2026-01-31T23:59:59.1Z 2026-01-31 23:59:59.100+00:00 [error] <0.231.0> ", of which either half can be absent
_PREFIX = re.compile(r"^(?:\d{4}-\S+Z ?)?(?:\d{4}-\d\d-\d\d \S+ \[\w+\] +<[\d.]+> ?)?", re.MULTILINE)
_BOOT = re.compile(r"Starting RabbitMQ \d")
_REASONS = (
    # Error during startup: {error,timeout_waiting_for_tables}
    re.compile(r"(Error during startup: .+)"),
    # error:{erpc,noconnection}, below the heading "Exception during startup:"
    re.compile(r"^((?:exit|error|throw):[{a-z].+)", re.MULTILINE),
    # The first lines of prose below "BOOT FAILED" and its rule. Both streams have them, so the heading can repeat.
    re.compile(r"^=====+\n((?:(?!BOOT FAILED|=====).+\n){1,3})", re.MULTILINE),
    # Application rabbit exited with reason: shutdown. An application that is stopped on purpose gives "stopped".
    re.compile(r"(Application rabbit exited with reason: (?!stopped).+)"),
    # Kernel pid terminated (application_controller) ("{application_terminated,rabbit,shutdown}")
    re.compile(r"((?:Runtime terminating during boot|init terminating in do_boot|Kernel pid terminated) \(.+)"),
    re.compile(r"(\w+_alloc: Cannot (?:re)?allocate .+)"),
)
"""The lines in which a broker says why it ends, the most informative first."""


def find_crash_reason(log: str) -> str:
    """Return the broker's own error before its last unrequested exit, or "" if it gave none, as after a SIGKILL."""
    plain_log = _PREFIX.sub("", _COLOUR.sub("", log))
    *ended_lives, _ = ENDED.split(plain_log)
    if not ended_lives:
        return ""
    last_life = _BOOT.split(ended_lives[-1])[-1]
    for pattern in _REASONS:
        if reasons := pattern.findall(last_life):
            reason = " ".join(reasons[-1].split())
            return truncate(clean_log(reason), MAX_LINE_LENGTH)
    return ""
