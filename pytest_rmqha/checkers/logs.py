"""Log lines that no scenario's fault explains: looked for in every member's log after each scenario.

A program that died by itself and was started again is up when anybody looks; its log is the only witness. Idea: the
audits of Pacemaker's CTS and the log allow-list of Redpanda's ducktape tests.

What a broker says as it ends by itself carries the cause that its own log gives, where that is a known one, and how often the
scenario has seen any of them of this broker: `` (boot failed: incompatible_feature_flags, time 1)``. An excuse can ask for both.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

SHOWN, LONGEST = 3, 240
ENDED = re.compile(r"start-broker: the broker ended with \d+ by itself")
DUMPED = re.compile(r"[Cc]rash dump is being written")
_WHY = re.compile(r"(?:Error during startup: |\s(?:exit|error|throw):)([{a-z].*)")
JUST_AFTER = 5
"""Lines after an end in which its crash dump is still told."""
_IN_THE_CHECK = "rabbit_mnesia:with_running_or_clean_mnesia/1"
CAUSES: Mapping[str, str] = {"incompatible_feature_flags": "{incompatible_feature_flags", "mnesia_check": _IN_THE_CHECK}
"""Where a boot can fail by chance as it compares itself with peers that boot, too: the cause's name -> what the error has then."""

UNEXPECTED: Mapping[str, tuple[re.Pattern[str], ...]] = {
    "broker": (
        ENDED,
        DUMPED,
        re.compile(r"eheap_alloc: Cannot allocate"),
        re.compile(r"Segmentation fault|core dumped"),
    ),
    "balancer": (
        # keepalived's parent reports its children (report_child_status, log_child_died in lib/); haproxy's master its
        # workers, for whom 130 and 143 are an ordinary stop (src/mworker.c).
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
        "its boot hangs in Erlang's global (rabbitmq-server 6034, mended in 3.10.9)",
    ),
    (
        # The error's name alone proves nothing: brokers whose flags really differ end with it, too.
        re.compile(r"\{incompatible_feature_flags(?s:.{0,1500}?)\{badmap,\s*undefined\}(?s:.{0,600}?)depends_on"),
        "its boot ended because a peer that booted at the same moment had no feature flags yet (that code is gone in 3.12)",
    ),
    (
        # Only with this reason: a wrong setting of Mnesia ends a boot at the same place.
        re.compile(r"mnesia exited with reason: \{normal,\{mnesia_app,start(?s:.{0,2500}?)" + _IN_THE_CHECK),
        "its boot ended because the empty Mnesia with which it checks a peer did not start (gone with Mnesia, 4.3)",
    ),
    (
        re.compile(r"rabbit_amqqueue_sup\}(?s:.{0,400}?)shutdown_error(?s:.{0,200}?)reason: killed"),
        "its pause waited for a mirrored queue that hangs, for classic_queue_shutdown_timeout (gone with mirrored queues, 4.0)",
    ),
    (
        # The last broker of a whole cluster says it as well: when it is stopped on purpose, or pauses just before that.
        re.compile(
            r"Stopping all nodes on master shutdown since no synchronised mirror"
            r"(?!(?:(?!Starting RabbitMQ)(?s:.))*(?:Halting Erlang VM|\(stopped on purpose\)))"
        ),
        "a mirrored queue was stopped on every node, because its leader shut down without a mirror in sync (gone with mirrored queues, 4.0)",
    ),
    (
        re.compile(_DECLINED % (r"(\S+)", r"(\{\d+,\d+\})") + rf"(?:(?s:.)*?{_DECLINED_AGAIN}){{4}}"),
        "a quorum queue elects no leader: it declined one candidate five times and more (Ra 439, mended in 3.13)",
    ),
)
"""Defects of broker versions that a broker's own log proves, and where each is mended. They explain a red, and excuse none."""
KNOWN = "A defect of this RabbitMQ version, not of the files"
"""The first words of a red for which a broker's log has one."""


@dataclass(frozen=True)
class AllowedLog:
    """A log line that a scenario causes on purpose, and why it does. The pattern sees what is added of an end's cause, too."""

    pattern: re.Pattern[str]
    reason: str


def unexpected(role: str, text: str, allowed: Iterable[AllowedLog] = ()) -> tuple[str, ...]:
    """Lines of a member's log that are in nobody's plan; ``role`` is "broker" or "balancer", others have none."""
    excused = [one.pattern for one in allowed]
    return tuple(
        line.strip()[:LONGEST]
        for line in _with_causes(text.splitlines())
        if any(pattern.search(line) for pattern in UNEXPECTED.get(role, ()))
        and not any(pattern.search(line) for pattern in excused)
    )


def failed_boots(text: str) -> tuple[str, ...]:
    """Why the broker ended, each time that it did so by itself, but for the first of a known cause: in its own words, where it had some."""
    found, why = [], ""
    for line in _with_causes(text.splitlines()):
        if said := _WHY.search(line):
            why = why or said[1].strip()
        elif ended := ENDED.search(line):
            found += [] if line.endswith(", time 1)") else [(why or ended[0])[:LONGEST]]
            why = ""
    return tuple(found)


def diagnoses(text: str) -> tuple[str, ...]:
    """The known defects that a broker's log proves, each once. What it says while it is stopped in good order proves nothing."""
    alive = STOPPED.sub("(stopped on purpose)\n", text)
    return tuple(meaning for pattern, meaning in DEFECTS if pattern.search(alive))


def blamed_on_the_version(known: Iterable[str], error: object) -> str:
    """A red's text that begins with the defects that logs have proved."""
    return f"{KNOWN}: {'; '.join(known)}. Seen: {error}"


def _with_causes(lines: Iterable[str]) -> Iterator[str]:
    """The same lines; each end by itself, and its crash dump, with its cause: said since the end before it.

    The dump is told on another stream than the end, and comes before it or just after it.
    """
    times = 0
    life: list[str] = []
    owed = ""
    for line in lines:
        if owed and len(life) < JUST_AFTER and DUMPED.search(line):
            yield from (*life, line + owed)
            life, owed = [], ""
            continue
        life.append(line)
        if ENDED.search(line):
            cause = next((name for name, sign in CAUSES.items() if any(sign in said for said in life)), None)
            owed = ""
            if cause is not None:
                times += 1
                note = f" (boot failed: {cause}, time {times})"
                owed = "" if any(DUMPED.search(said) for said in life) else note
                life = [said + note if ENDED.search(said) or DUMPED.search(said) else said for said in life]
            yield from life
            life = []
    yield from life


def told(member: str, lines: Sequence[str]) -> str:
    """One sentence about a member's unexpected lines; bounded."""
    more = f" and {len(lines) - SHOWN} more" if len(lines) > SHOWN else ""
    return f"{member}'s log: {' | '.join(lines[:SHOWN])}{more}"
