"""Checks on each member's log after a scenario, for lines that the scenario's faults do not explain.

A program that crashed and was restarted looks healthy afterwards; only its log shows the crash. The idea comes from the
audits of Pacemaker's CTS and the log allow-list of Redpanda's ducktape tests.

If a broker exits for a known cause, the exit line is annotated with that cause and with the number of such exits so
far: ``(boot failed: incompatible_feature_flags, time 1)``. An ``AllowedLog`` pattern can match both.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice

from pytest_rmqha.checkers.audit.exit_reasons import read_exit_reason
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.notes import format_list

LINES_SHOWN = 3
MAX_LINE_LENGTH = 240

# start-broker: the broker ended with 1 by itself
ENDED = re.compile(r"(?:start-broker|systemd): the broker ended with \d+ by itself")
# Crash dump is being written to: erl_crash.dump...done
_CRASH_DUMP = re.compile(r"[Cc]rash dump is being written")
MAX_LINES_TO_DUMP = 5
"""Lines after an exit within which a crash dump still belongs to it."""
_MNESIA_CHECK = "rabbit_mnesia:with_running_or_clean_mnesia/1"
CAUSES: Mapping[str, str] = {"incompatible_feature_flags": "{incompatible_feature_flags", "mnesia_check": _MNESIA_CHECK}
"""Boot failures that can occur by chance while peers boot too, each with the text that identifies it in the log."""

# A SIGKILL may reach Erlang's helper process first. The dump that this begins is cut off by the next boot's log, as in
# "Crash dump is being written to: erl_crash.dump...2026-01-31 12:00:00", and does not count.
_DUMP_AFTER_CRASH = re.compile(_CRASH_DUMP.pattern + r"(?! to: \S+?\.\.\.\d{4}-)")
_OUT_OF_MEMORY = re.compile(r"eheap_alloc: Cannot allocate")
_BROKER_SEGFAULT = re.compile(r"Segmentation fault|core dumped")
# Mnesia(rabbit@mq3): ** ERROR ** (core dumped to file: "MnesiaCore.rabbit@mq3_1798")
#  ** FATAL ** mnesia_monitor crashed: {badarg, ... [mnesia_decision,rabbit@mq2],
# A peer has connected to a broker whose Mnesia was stopping anyway, and had already deleted that table.
_DUMP_OF_STOPPING_MNESIA = re.compile(
    r"core dumped(?= to file.*\n.*\*\* FATAL \*\* mnesia_monitor crashed: \{badarg,(?s:.{0,600}?)\[mnesia_decision,)"
)
_BALANCER_SEGFAULT = re.compile(r"[Ss]egmentation fault|core dumped")
# "VRRP child process(9) died: Respawning" (report_child_status and log_child_died in keepalived's lib/)
_KEEPALIVED_CHILD_DIED = re.compile(r"Keepalived\w* exited (with|due to)|child process\(\d+\) died: Respawning")
# "Current worker (8) exited with code 139". The codes 130 and 143 are a normal stop (HAProxy's src/mworker.c).
_HAPROXY_WORKER_DIED = re.compile(
    r"exit-on-failure: killing every process|worker .*exited with code (?!0 |130 |143 )\d+"
)
# [NOTICE]   (10) : haproxy version is 2.6.12-1+deb12u3
# [WARNING]  (10) : Former worker (18) exited with code 139 (Segmentation fault)
# In 2.6.10 to 2.6.13, the worker that a reload has replaced can crash on its way out, when its last session has already
# ended (HAProxy issue 2114). Debian 12 ships 2.6.12. The master logs its version before its first warning.
_VERSION_THAT_CRASHES_ON_EXIT = re.compile(r"\((?P<master>\d+)\) : haproxy version is 2\.6\.1[0-3]\b")
_FORMER_WORKER_SEGFAULT = re.compile(r"\((?P<master>\d+)\) : Former worker \(\d+\) exited with code 139 ")

UNEXPECTED: Mapping[str, tuple[re.Pattern[str], ...]] = {
    "broker": (ENDED, _DUMP_AFTER_CRASH, _OUT_OF_MEMORY, _BROKER_SEGFAULT),
    "balancer": (_KEEPALIVED_CHILD_DIED, _HAPROXY_WORKER_DIED, _BALANCER_SEGFAULT),
}
"""The lines that indicate a crash, by the member's role."""
_KINDS_OF_CRASH = {
    "a crash dump of Erlang": _CRASH_DUMP,
    "a keepalived that has crashed": _KEEPALIVED_CHILD_DIED,
    "an HAProxy that has crashed": _HAPROXY_WORKER_DIED,
}

# Everything from "SIGTERM received - shutting down" to the next boot.
_SHUTDOWN = re.compile(r"SIGTERM received - shutting down(?s:.*?)(?=Starting RabbitMQ|\Z)")

# In the patterns below, (?s:.{0,N}?) skips up to N characters, across lines. The examples show it as "...".

# Global hang workaround: global state on rabbit@rmq1 seems broken
_GLOBAL_HANG = re.compile(r"Global hang workaround: global state on \S+ seems broken")

# {incompatible_feature_flags ... {badmap,undefined} ... depends_on
# The error name alone proves nothing: brokers whose flags really differ exit with it too.
_PEER_WITHOUT_FLAGS = re.compile(
    r"\{incompatible_feature_flags(?s:.{0,1500}?)\{badmap,\s*undefined\}(?s:.{0,600}?)depends_on"
)

# mnesia exited with reason: {normal,{mnesia_app,start ... rabbit_mnesia:with_running_or_clean_mnesia/1
# The reason must match, because a wrong Mnesia setting fails the boot at the same place.
_MNESIA_CHECK_FAILED = re.compile(
    r"mnesia exited with reason: \{normal,\{mnesia_app,start(?s:.{0,2500}?)" + _MNESIA_CHECK
)

# rabbit_amqqueue_sup} ... shutdown_error ... reason: killed
_HUNG_QUEUE_KILLED = re.compile(r"rabbit_amqqueue_sup\}(?s:.{0,400}?)shutdown_error(?s:.{0,200}?)reason: killed")

# The last node of a cluster logs this too when it is stopped on purpose, or pauses just before that. The lookahead
# therefore rejects the line if an orderly stop follows before the next boot.
_MIRRORS_STOPPED = re.compile(
    r"Stopping all nodes on master shutdown since no synchronised mirror"
    r"(?!"
    r"(?:(?!Starting RabbitMQ)(?s:.))*"  # any text before the next boot
    r"(?:Halting Erlang VM|\(stopped on purpose\))"  # find_known_bugs puts the latter in place of _SHUTDOWN
    r")"
)

# case_clause, ... <<0,0,0,0 ... osiris_log,recover_tracking
_ZEROED_SEGMENT = re.compile(r"case_clause,(?s:.{0,300}?)<<0,0,0,0(?s:.{0,600}?)osiris_log,recover_tracking")

# "declining vote for {q,rabbit@rmq2} for term 7, candidate last log index term was: {12,3}", and then four more such
# lines with the same candidate and index.
_VOTE_DECLINED_REPEATEDLY = re.compile(
    r"declining vote for (\S+) for term \d+,\s+candidate last log index term was: (\{\d+,\d+\})"
    r"(?:(?s:.)*?declining vote for \1 for term \d+,\s+candidate last log index term was: \2){4}"
)

# {failed_to_start_child,rabbit_mgmt_external_stats, ... {rabbit_net,dist_info,4,
_TWO_SOCKETS_TO_PEER = re.compile(
    r"\{failed_to_start_child,\s*rabbit_mgmt_external_stats,(?s:.{0,600}?)\{rabbit_net,\s*dist_info"
)

# The former leader has applied entries that were never committed. Its state then points to one that is no message:
# error:function_clause ... {rabbit_fifo,get_msg, [{register_enqueuer,<14922.4951.0>}],
_ENTRY_IS_NO_MESSAGE = r"function_clause(?s:.{0,800}?)\{rabbit_fifo,\s*get_msg,"
# It has also acknowledged them, so the new leader looks for an entry beyond the end of its own log:
# {{case_clause,undefined}, [{ra_server,make_rpc_effect,5,
_ENTRY_IS_MISSING = r"\{case_clause,\s*undefined\},(?s:.{0,200}?)\{ra_server,\s*make_rpc_effect,"


@dataclass(frozen=True)
class KnownBug:
    """A RabbitMQ bug, and the pattern that proves it in a broker's log."""

    pattern: re.Pattern[str]
    description: str
    unrelated_rules: tuple[str, ...] = ()
    """The ids of diagnosis rules whose lines are no suspects for this bug, because it also occurs without them."""


@dataclass(frozen=True)
class BrokerBugs:
    """The known bugs that one broker's log proves. ``str()`` describes them."""

    broker: str
    bugs: tuple[KnownBug, ...]

    def __str__(self) -> str:
        descriptions = "; ".join(bug.description for bug in self.bugs)
        return f"{self.broker}: {descriptions}"


NOT_RESUMED = KnownBug(
    _TWO_SOCKETS_TO_PEER,
    "a paused broker did not resume, because its management agent crashed on a stale socket "
    "(seen on 3.10.8; fixed by 3.13.7)",
    unrelated_rules=("rabbitmq.default-ticktime", "rabbitmq.long-ticktime"),  # it occurs with a tick time of 10 s too
)
DIVERGED_QUEUE = KnownBug(
    re.compile(f"{_ENTRY_IS_NO_MESSAGE}|{_ENTRY_IS_MISSING}"),
    "the members of a quorum queue diverged when its former leader returned, which can lose and repeat messages "
    "(rabbitmq-server pull request 13326, fixed in 4.0.7)",
)
KNOWN_BUGS = (
    KnownBug(_GLOBAL_HANG, "the boot hangs in Erlang's global module (rabbitmq-server issue 6034, fixed in 3.10.9)"),
    KnownBug(
        _PEER_WITHOUT_FLAGS,
        "the boot failed because a peer booting at the same time had no feature flags yet (code removed in 3.12)",
    ),
    KnownBug(
        _MNESIA_CHECK_FAILED,
        "the boot failed because the temporary Mnesia instance for checking a peer did not start "
        "(Mnesia was removed in 4.3)",
    ),
    KnownBug(
        _HUNG_QUEUE_KILLED,
        "pausing the node waited classic_queue_shutdown_timeout for a hung mirrored queue "
        "(mirrored queues were removed in 4.0)",
    ),
    KnownBug(
        _MIRRORS_STOPPED,
        "a mirrored queue was stopped on every node because its leader shut down without a synchronised mirror "
        "(mirrored queues were removed in 4.0)",
    ),
    KnownBug(
        _ZEROED_SEGMENT,
        "a stream cannot start, because a power cut has left zeros at the end of its segment (seen on 3.10.8)",
    ),
    NOT_RESUMED,
    KnownBug(
        _VOTE_DECLINED_REPEATEDLY,
        "a quorum queue elects no leader: a member declined the same candidate at least five times "
        "(Ra issue 439, fixed in 3.13)",
    ),
    DIVERGED_QUEUE,
)
"""RabbitMQ bugs that a broker's log proves. They explain a failure but never excuse it."""
KNOWN = "A defect of this RabbitMQ version, not of the files"
"""The start of a failure message for which a broker's log shows one of ``KNOWN_BUGS``."""


@dataclass(frozen=True)
class _KnownExit:
    """An unrequested exit of the broker for one of ``CAUSES``."""

    cause: str
    number: int
    """Its position among the log's exits with a known cause, starting at 1."""


@dataclass(frozen=True)
class _AnnotatedLine:
    """A log line and, if it reports a known exit or its crash dump, that exit."""

    original: str
    known_exit: _KnownExit | None = None

    @property
    def text(self) -> str:
        if self.known_exit is None:
            return self.original
        return f"{self.original} (boot failed: {self.known_exit.cause}, time {self.known_exit.number})"

    @property
    def is_first_known_exit(self) -> bool:
        return self.known_exit is not None and self.known_exit.number == 1


def find_unexpected_lines(role: str, text: str, allowed: Iterable[AllowedLog] = ()) -> tuple[str, ...]:
    """Return the log lines that indicate a crash and are not allowed. ``role`` is "broker" or "balancer"."""
    allowed_patterns = [allowance.pattern for allowance in allowed]
    unexpected = []
    for line in _annotate_exits(_omit_harmless_crashes(text)):
        is_crash = any(pattern.search(line.text) for pattern in UNEXPECTED.get(role, ()))
        if is_crash and not any(pattern.search(line.text) for pattern in allowed_patterns):
            unexpected.append(line.text.strip()[:MAX_LINE_LENGTH])
    return tuple(unexpected)


def name_crashes(messages: Iterable[str]) -> tuple[str, ...]:
    """Return what has crashed, without hosts or times. Each message has the unexpected lines of one member."""
    kinds = []
    for message in messages:
        if ENDED.search(message):  # a dump or a segmentation fault is then a part of that crash
            kinds.append("a broker that has crashed")
        else:
            named = [kind for kind, pattern in _KINDS_OF_CRASH.items() if pattern.search(message)]
            kinds += named or ["another program that has crashed"]
    return tuple(sorted(set(kinds)))


def find_failed_boots(text: str) -> tuple[str, ...]:
    """Return the logged error for each unrequested exit of the broker, except the first one with a known cause."""
    errors = []
    life: list[str] = []
    for line in _annotate_exits(text.splitlines()):
        if ended := ENDED.search(line.text):
            if not line.is_first_known_exit:
                errors.append(read_exit_reason(life) or ended[0])
            life = []
        else:
            life.append(line.original)
    return tuple(errors)


def find_known_bugs(text: str) -> tuple[KnownBug, ...]:
    """Return the known RabbitMQ bugs that a broker's log proves, ignoring lines logged during an orderly shutdown."""
    without_shutdowns = _SHUTDOWN.sub("(stopped on purpose)\n", text)
    return tuple(bug for bug in KNOWN_BUGS if bug.pattern.search(without_shutdowns))


def blamed_on_the_version(known: Iterable[str], error: object) -> str:
    """Prefix a failure message with the RabbitMQ bugs that the logs prove."""
    return f"{KNOWN}: {'; '.join(known)}. Seen: {error}"


def _omit_harmless_crashes(text: str) -> Iterator[str]:
    """Yield the log's lines, without the known crashes of programs that were stopping anyway."""
    affected_masters = set(_VERSION_THAT_CRASHES_ON_EXIT.findall(text))
    for line in _DUMP_OF_STOPPING_MNESIA.sub("state saved", text).splitlines():
        segfault = _FORMER_WORKER_SEGFAULT.search(line)
        if segfault is None or segfault["master"] not in affected_masters:
            yield line


def _annotate_exits(lines: Iterable[str]) -> Iterator[_AnnotatedLine]:
    """Yield the lines, annotating each unrequested exit and its crash dump with the cause logged during that boot.

    The dump is reported on a different stream, so it can come before the exit line or just after it.
    """
    remaining = deque(lines)
    known_exit_count = 0
    while remaining:
        boot = _take_boot(remaining)
        cause = _find_exit_cause(boot)
        if cause is None:
            yield from (_AnnotatedLine(line) for line in boot)
            continue

        if not any(_CRASH_DUMP.search(line) for line in boot):
            boot += _take_late_dump(remaining)
        known_exit_count += 1
        known_exit = _KnownExit(cause, known_exit_count)
        yield from (_annotate_if_exit(line, known_exit) for line in boot)


def _take_boot(remaining: deque[str]) -> list[str]:
    """Remove and return the lines up to and including the next unrequested exit, or else all of them."""
    boot = []
    while remaining:
        line = remaining.popleft()
        boot.append(line)
        if ENDED.search(line):
            break
    return boot


def _take_late_dump(remaining: deque[str]) -> list[str]:
    """Remove and return the lines up to and including a crash dump, if one follows soon and before another exit."""
    upcoming = list(islice(remaining, MAX_LINES_TO_DUMP))
    for count, line in enumerate(upcoming, 1):
        if _CRASH_DUMP.search(line):
            return [remaining.popleft() for _ in range(count)]
        if ENDED.search(line):
            break
    return []


def _find_exit_cause(boot: Sequence[str]) -> str | None:
    """Return the first of ``CAUSES`` that was logged, if this boot ended with an unrequested exit."""
    if not ENDED.search(boot[-1]):
        return None
    for cause, text in CAUSES.items():
        if any(text in line for line in boot):
            return cause
    return None


def _annotate_if_exit(line: str, known_exit: _KnownExit) -> _AnnotatedLine:
    if ENDED.search(line) or _CRASH_DUMP.search(line):
        return _AnnotatedLine(line, known_exit)
    return _AnnotatedLine(line)


def format_log_lines(member: str, lines: Sequence[str]) -> str:
    """Format the first few unexpected lines of a member's log."""
    return f"{member}'s log: {format_list(lines, LINES_SHOWN, ' | ')}"


def blame_version(error: InvariantNotUpheld, defects: tuple[str, ...]) -> InvariantNotUpheld:
    """Return the same failure, attributed to known RabbitMQ bugs."""
    failure = InvariantNotUpheld(blamed_on_the_version(defects, error.args[0] if error.args else ""))
    vars(failure).update(vars(error))  # its verdicts, diagnosis and notes
    failure.__traceback__ = error.__traceback__  # a known failure names the statement that has raised it
    failure.known_defects = defects
    return failure
