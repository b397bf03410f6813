"""Reads the whole reason that a broker has logged before it exited."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from pytest_rmqha.base.masking.known import clean_log
from pytest_rmqha.base.waiting import truncate

MAX_REASON = 700

_DECORATION = re.compile(r"^\d{4}-\S+Z ?|\x1b\[[\d;]*m")
"""Matches the engine's "2026-01-31T23:59:59.1Z ", or a colour code."""
_LOGGER_PREFIX = re.compile(r"(?:\d{4}-\d\d-\d\d )?(?:\d\d:\S+ )?\[[a-z]+\](?: +<[\d.]+>)? ?")
"""Matches "2026-01-31 23:59:59.100+00:00 [error] <0.231.0> ", and 3.8's early "23:59:59.100 [error] "."""
_BOOT = re.compile(r"Starting RabbitMQ \d")
_INDENTED_LINES = r"(?:\n[ \t]+\S.*)*"
_REASONS = (
    # Error during startup: {error,
    #                        {could_not_start_listener,"::",5672, ...
    re.compile(rf"Error during startup: (.+{_INDENTED_LINES})"),
    # error:{erpc,noconnection}, below the heading "Exception during startup:". Its stack trace is indented too.
    re.compile(r"^ ?((?:exit|error|throw):[{a-z].*(?:(?<=,)\n[ \t]+\S.*)*)", re.MULTILINE),
    # The first paragraph of prose below "BOOT FAILED" and its rule.
    re.compile(r"^BOOT FAILED\n=====+\n((?:.*\S.*\n)+)", re.MULTILINE),
    # Application rabbit exited with reason: shutdown. An application that is stopped on purpose gives "stopped".
    re.compile(rf"(Application rabbit exited with reason: (?!stopped).+{_INDENTED_LINES})"),
    # Kernel pid terminated (application_controller) ("{application_terminated,rabbit,shutdown}")
    re.compile(r"((?:Runtime terminating during boot|init terminating in do_boot|Kernel pid terminated) \(.+)"),
    re.compile(r"(\w+_alloc: Cannot (?:re)?allocate .+)"),
)
"""The passages in which a broker says why it ends, the most informative first."""
_BREAK_IN_TERM = re.compile(r"(?<=,)\n[ \t]+")
_CHILD_SPECIFICATION = re.compile(r"\{child,undefined,.*", re.DOTALL)
"""Follows the error of a listener, and repeats all of its options, among them the password of a private key."""


def read_exit_reason(lines: Iterable[str]) -> str:
    """Return the reason on one masked line, or "" if there is none. ``lines`` end with the broker's exit."""
    streams = list(_separate_streams(lines))
    for pattern in _REASONS:
        if reasons := [found[-1] for stream in streams if (found := pattern.findall(stream))]:
            return _format_reason(max(reasons, key=len))  # the exit may have cut one stream short
    return ""


def _separate_streams(lines: Iterable[str]) -> Iterator[str]:
    """Yield what the logger wrote since the last boot, and then the rest. Their reports of a failed boot mingle."""
    logged: list[str] = []
    printed: list[str] = []
    for line in lines:
        text = _DECORATION.sub("", line)
        if _BOOT.search(text):
            logged.clear()
            printed.clear()
        elif prefix := _LOGGER_PREFIX.match(text):
            logged.append(text[prefix.end() :])
        else:
            printed.append(text)
    for stream in (logged, printed):
        yield "".join(f"{text}\n" for text in stream)


def _format_reason(passage: str) -> str:
    """Mask it both as it was logged and on one line, because a secret may follow its keyword on the next line."""
    masked = clean_log(_CHILD_SPECIFICATION.sub("...", passage))
    one_line = " ".join(_BREAK_IN_TERM.sub("", masked).split())
    return truncate(clean_log(one_line), MAX_REASON)
