"""Checks on each member's log after a scenario, for lines that the scenario's faults do not explain.

A program that crashed and was restarted looks healthy afterwards; only its log shows the crash. The idea comes from the
audits of Pacemaker's CTS and the log allow-list of Redpanda's ducktape tests.

If a broker exits for a known cause, the exit line is annotated with that cause and with the number of such exits so far:
``(boot failed: incompatible_feature_flags, time 1)``. An ``AllowedLog`` pattern can match both.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.checkers.notes import format_list

SHOWN, LONGEST = 3, 240
ENDED = re.compile(r"(?:start-broker|systemd): the broker ended with \d+ by itself")
DUMPED = re.compile(r"[Cc]rash dump is being written")
_WHY = re.compile(r"(?:Error during startup: |\s(?:exit|error|throw):)([{a-z].*)")
JUST_AFTER = 5
"""Lines after an exit within which a crash dump still belongs to it."""
_IN_THE_CHECK = "rabbit_mnesia:with_running_or_clean_mnesia/1"
CAUSES: Mapping[str, str] = {"incompatible_feature_flags": "{incompatible_feature_flags", "mnesia_check": _IN_THE_CHECK}
"""Boot failures that can occur by chance while peers boot too, each with the text that identifies it in the log."""

UNEXPECTED: Mapping[str, tuple[re.Pattern[str], ...]] = {
    "broker": (
        ENDED,
        # A SIGKILL may reach Erlang's helper process first. The dump that this begins is cut off by the next boot's log.
        re.compile(DUMPED.pattern + r"(?! to: \S+?\.\.\.\d{4}-)"),
        re.compile(r"eheap_alloc: Cannot allocate"),
        re.compile(r"Segmentation fault|core dumped"),
    ),
    "balancer": (
        # keepalived's parent reports its children (report_child_status, log_child_died in lib/). HAProxy's master
        # reports its workers, for which 130 and 143 are a normal stop (src/mworker.c).
        re.compile(r"Keepalived\w* exited (with|due to)|child process\(\d+\) died: Respawning"),
        re.compile(r"exit-on-failure: killing every process|worker .*exited with code (?!0 |130 |143 )\d+"),
        re.compile(r"[Ss]egmentation fault|core dumped"),
    ),
}

STOPPED = re.compile(r"SIGTERM received - shutting down(?s:.*?)(?=Starting RabbitMQ|\Z)")
_DECLINED = r"declining vote for %s for term \d+,\s+candidate last log index term was: %s"
_DECLINED_AGAIN = _DECLINED % (r"\1", r"\2")

DEFECTS: tuple[tuple[re.Pattern[str], str], ...] = (
    (
        re.compile(r"Global hang workaround: global state on \S+ seems broken"),
        "the boot hangs in Erlang's global module (rabbitmq-server issue 6034, fixed in 3.10.9)",
    ),
    (
        # The error name alone proves nothing: brokers whose flags really differ exit with it too.
        re.compile(r"\{incompatible_feature_flags(?s:.{0,1500}?)\{badmap,\s*undefined\}(?s:.{0,600}?)depends_on"),
        "the boot failed because a peer booting at the same time had no feature flags yet (code removed in 3.12)",
    ),
    (
        # The reason must match, because a wrong Mnesia setting fails the boot at the same place.
        re.compile(r"mnesia exited with reason: \{normal,\{mnesia_app,start(?s:.{0,2500}?)" + _IN_THE_CHECK),
        "the boot failed because the temporary Mnesia instance for checking a peer did not start (Mnesia was removed in 4.3)",
    ),
    (
        re.compile(r"rabbit_amqqueue_sup\}(?s:.{0,400}?)shutdown_error(?s:.{0,200}?)reason: killed"),
        "pausing the node waited classic_queue_shutdown_timeout for a hung mirrored queue (mirrored queues were removed in 4.0)",
    ),
    (
        # The last node of a cluster logs this too when it is stopped on purpose, or pauses just before that.
        re.compile(
            r"Stopping all nodes on master shutdown since no synchronised mirror"
            r"(?!(?:(?!Starting RabbitMQ)(?s:.))*(?:Halting Erlang VM|\(stopped on purpose\)))"
        ),
        "a mirrored queue was stopped on every node because its leader shut down without a synchronised mirror (mirrored queues were removed in 4.0)",
    ),
    (
        re.compile(r"case_clause,(?s:.{0,300}?)<<0,0,0,0(?s:.{0,600}?)osiris_log,recover_tracking"),
        "a stream cannot start, because a power cut has left zeros at the end of its segment (seen on 3.10.8)",
    ),
    (
        re.compile(_DECLINED % (r"(\S+)", r"(\{\d+,\d+\})") + rf"(?:(?s:.)*?{_DECLINED_AGAIN}){{4}}"),
        "a quorum queue elects no leader: a member declined the same candidate at least five times (Ra issue 439, fixed in 3.13)",
    ),
)
"""RabbitMQ bugs that a broker's log proves, with the release that fixes each. They explain a failure but never excuse it."""
KNOWN = "A defect of this RabbitMQ version, not of the files"
"""The start of a failure message for which a broker's log shows one of ``DEFECTS``."""


@dataclass(frozen=True)
class AllowedLog:
    """A log line that a scenario causes on purpose. The pattern is matched against the line including its annotation."""

    pattern: re.Pattern[str]
    reason: str


def find_unexpected_lines(role: str, text: str, allowed: Iterable[AllowedLog] = ()) -> tuple[str, ...]:
    """Return the log lines that indicate a crash and are not allowed. ``role`` is "broker" or "balancer"."""
    patterns = [one.pattern for one in allowed]
    return tuple(
        line.strip()[:LONGEST]
        for line in _annotate_exits(text.splitlines())
        if any(pattern.search(line) for pattern in UNEXPECTED.get(role, ()))
        and not any(pattern.search(line) for pattern in patterns)
    )


def find_failed_boots(text: str) -> tuple[str, ...]:
    """Return the logged error for each unrequested exit of the broker, except the first one with a known cause."""
    found, why = [], ""
    for line in _annotate_exits(text.splitlines()):
        if logged := _WHY.search(line):
            why = why or logged[1].strip()
        elif ended := ENDED.search(line):
            found += [] if line.endswith(", time 1)") else [(why or ended[0])[:LONGEST]]
            why = ""
    return tuple(found)


def find_known_bugs(text: str) -> tuple[str, ...]:
    """Return the known RabbitMQ bugs that a broker's log proves. Lines logged during an orderly shutdown are ignored."""
    alive = STOPPED.sub("(stopped on purpose)\n", text)
    return tuple(meaning for pattern, meaning in DEFECTS if pattern.search(alive))


def blamed_on_the_version(known: Iterable[str], error: object) -> str:
    """Prefix a failure message with the RabbitMQ bugs that the logs prove."""
    return f"{KNOWN}: {'; '.join(known)}. Seen: {error}"


def _annotate_exits(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines, annotating each unrequested exit and its crash dump with the cause logged since the previous exit.

    The dump is reported on a different stream, so it can come before the exit line or just after it.
    """
    times = 0
    boot: list[str] = []
    pending = ""
    for line in lines:
        if pending and len(boot) < JUST_AFTER and DUMPED.search(line):
            yield from (*boot, line + pending)
            boot, pending = [], ""
            continue
        boot.append(line)
        if ENDED.search(line):
            cause = next((name for name, sign in CAUSES.items() if any(sign in logged for logged in boot)), None)
            pending = ""
            if cause is not None:
                times += 1
                note = f" (boot failed: {cause}, time {times})"
                pending = "" if any(DUMPED.search(logged) for logged in boot) else note
                boot = [logged + note if ENDED.search(logged) or DUMPED.search(logged) else logged for logged in boot]
            yield from boot
            boot = []
    yield from boot


def format_log_lines(member: str, lines: Sequence[str]) -> str:
    """Format the first few unexpected lines of a member's log."""
    return f"{member}'s log: {format_list(lines, SHOWN, ' | ')}"
