"""Log checks distinguish crashes from the lines that a scenario's faults cause."""

from __future__ import annotations

import importlib
import re

import pytest

from pytest_rmqha.checkers.audit.logs import find_failed_boots, find_known_bugs, find_unexpected_lines, format_log_lines
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.plugin.markers import rmq_allows_log
from tests.support.inputs.diverged_queue import FORMER_LEADER_LOG, NEW_LEADER_LOG

ENDED = (
    "2026-01-01T00:00:00Z start-broker: the broker ended with 1 by itself; it is started again in 10 s "
    "(Restart=on-failure, RestartSec=10)"
)


@pytest.mark.parametrize(
    ("role", "line"),
    [
        ("broker", ENDED),
        ("broker", "Crash dump is being written to: erl_crash.dump...done"),
        ("broker", "eheap_alloc: Cannot allocate 1234 bytes of memory"),
        ("broker", "Aborted (core dumped)"),
        ("balancer", "Keepalived_vrrp exited due to signal 9"),
        ("balancer", "Keepalived_vrrp exited due to segmentation fault (SIGSEGV)."),
        ("balancer", "pid 12 exited: VRRP child process(12) died: Respawning"),
        ("balancer", "[WARNING]  (12) : Current worker (14) exited with code 1 (Exit)"),
        ("balancer", "Keepalived_vrrp exited with permanent error CONFIG. Terminating"),
        ("balancer", "[ALERT]    (12) : Current worker (14) exited with code 139 (Segmentation fault)"),
    ],
)
def test_crash_of_a_program_is_found(role: str, line: str) -> None:
    assert find_unexpected_lines(role, f"all is well\n{line}\nall is well again\n") == (line,)


@pytest.mark.parametrize(
    ("role", "line"),
    [
        ("broker", "[error] <0.1.0> closing AMQP connection <0.2.0> (198.18.40.43:5000 -> 198.18.40.40:5672)"),
        ("balancer", "[WARNING]  (14) : Server amqp_brokers/rmq1 is DOWN"),
        ("balancer", "(rabbitmq) Entering BACKUP STATE"),
        ("balancer", "[ALERT]    (12) : Current worker (14) exited with code 143 (Terminated)"),
        ("balancer", "[NOTICE]   (12) : Former worker (14) exited with code 0 (Exit)"),
        ("balancer", "Script chk_haproxy child process(31) died: Exiting"),
        ("balancer", "VRRP_Script(chk_haproxy) failed (exited with status 1)"),
        ("client", ENDED),
    ],
)
def test_log_lines_caused_by_faults_are_not_crashes(role: str, line: str) -> None:
    assert find_unexpected_lines(role, line) == ()


FORMER_WORKER_SEGFAULT = "[WARNING]  (10) : Former worker (18) exited with code 139 (Segmentation fault)"


def write_log_of_haproxy(version, last_line):
    return (
        f"2026-12-31T08:07:55.021127328Z [NOTICE]   (10) : haproxy version is {version}\n"
        "2026-12-31T08:07:55.021770886Z [NOTICE]   (10) : path to executable is /usr/sbin/haproxy\n"
        f"{last_line}\n"
    )


@pytest.mark.parametrize("version", ["2.6.10", "2.6.12-1+deb12u3", "2.6.13-234aa6d"])
def test_known_crash_of_a_replaced_haproxy_worker_on_exit_is_not_reported(version):
    assert find_unexpected_lines("balancer", write_log_of_haproxy(version, FORMER_WORKER_SEGFAULT)) == ()


@pytest.mark.parametrize(
    ("version", "line"),
    [
        ("2.6.9", FORMER_WORKER_SEGFAULT),
        ("2.6.14", FORMER_WORKER_SEGFAULT),
        ("2.6.1-1~bpo10+1", FORMER_WORKER_SEGFAULT),
        ("3.2.6", FORMER_WORKER_SEGFAULT),
        ("2.6.12", "[WARNING]  (77) : Former worker (18) exited with code 139 (Segmentation fault)"),
        ("2.6.12", "[WARNING]  (10) : Former worker (18) exited with code 134 (Aborted)"),
        ("2.6.12", "[ALERT]    (10) : Current worker (18) exited with code 139 (Segmentation fault)"),
    ],
)
def test_other_crashes_of_haproxy_workers_are_reported(version, line):
    assert find_unexpected_lines("balancer", write_log_of_haproxy(version, line)) == (line,)


def test_crash_of_a_replaced_haproxy_worker_is_reported_if_the_log_has_no_version():
    assert find_unexpected_lines("balancer", FORMER_WORKER_SEGFAULT) == (FORMER_WORKER_SEGFAULT,)


@pytest.mark.parametrize(
    ("reason", "is_crash"),
    [
        ("mnesia_monitor crashed: {badarg,\n[error] [{ets,lookup,\n[error] [mnesia_decision,rabbit@mq2],", False),
        ("mnesia_monitor crashed: {badarg,\n[error] [{ets,lookup,\n[error] [mnesia_gvar,schema],", True),
        ("Failed to merge schema: Bad cookie in table definition", True),
    ],
)
def test_mnesia_dump_is_a_crash_unless_mnesia_was_stopping(reason: str, is_crash: bool) -> None:
    dump = '[error] Mnesia(rabbit@mq3): ** ERROR ** (core dumped to file: "MnesiaCore.rabbit@mq3_1798")'

    unexpected = find_unexpected_lines("broker", f"{dump}\n[error]  ** FATAL ** {reason}\n")

    assert unexpected == ((dump,) if is_crash else ())


def test_only_the_lines_that_a_scenario_causes_are_excused() -> None:
    allowed = (AllowedLog(re.compile("the broker ended with 1 by itself"), "it gives up, as documented"),)

    assert find_unexpected_lines("broker", ENDED, allowed) == ()
    assert len(find_unexpected_lines("broker", ENDED.replace("with 1", "with 137"), allowed)) == 1


DUMP = "2026-01-01T00:00:00Z Crash dump is being written to: /var/log/rabbitmq/erl_crash.dump...done"
FLAGS = "2026-01-01T00:00:00Z                        {incompatible_feature_flags,"
ALLOW_FAILED_BOOT = AllowedLog(
    re.compile(
        r"(the broker ended with 1 by itself|Crash dump is being written).*"
        r"\(boot failed: (incompatible_feature_flags|mnesia_check), time 1\)"
    ),
    "the suite's own excuse",
)
BOOT_FAILED = ["BOOT FAILED", "Error during startup: {error,", FLAGS, "{badrpc,", DUMP, ENDED]
CHECK_FAILED = [
    "[notice] Application mnesia exited with reason: {normal,{mnesia_app,start,[normal,[]]}}",
    "[error] error:{case_clause,{error,{node_not_running,rabbit@rmq2}}}",
    "[error]     rabbit_mnesia:with_running_or_clean_mnesia/1, line 989",
    DUMP,
    ENDED,
]


def find_unexcused_lines(*lines: str) -> tuple[str, ...]:
    return find_unexpected_lines("broker", "\n".join(lines), (ALLOW_FAILED_BOOT,))


def test_a_failed_boot_carries_its_cause_and_is_excused_by_it() -> None:
    matches = find_unexpected_lines("broker", "\n".join(BOOT_FAILED))

    assert matches == tuple(f"{line} (boot failed: incompatible_feature_flags, time 1)" for line in (DUMP, ENDED))
    assert find_unexcused_lines("Starting RabbitMQ", *BOOT_FAILED, "Starting RabbitMQ") == ()


def test_crash_dump_logged_just_after_an_exit_belongs_to_that_exit() -> None:
    """The script writes to one stream and the VM to another; the engine merges them as they arrive."""
    boot = [line for line in BOOT_FAILED if line != DUMP]

    assert find_unexcused_lines(*boot, DUMP, "Starting RabbitMQ") == ()
    assert find_unexcused_lines(*boot, "", DUMP) == ()
    assert find_unexcused_lines(*BOOT_FAILED, DUMP) == (DUMP,), "this end has had its dump"
    assert find_unexcused_lines(*boot, *["Starting RabbitMQ"] * 5, DUMP) == (DUMP,), "another boot's"


def test_exit_that_the_log_does_not_explain_is_not_excused() -> None:
    assert find_unexcused_lines(DUMP, ENDED) == (DUMP, ENDED)
    assert find_unexcused_lines("incompatible_feature_flags is a word that somebody wrote", ENDED) == (ENDED,)
    assert find_unexcused_lines(*BOOT_FAILED, "Starting RabbitMQ", ENDED) == (ENDED,), (
        "the cause of the one before is not its own"
    )
    assert len(find_unexcused_lines(FLAGS, ENDED.replace("with 1", "with 137"))) == 1


def test_a_second_failed_boot_of_one_broker_is_not_excused() -> None:
    matches = find_unexcused_lines(*BOOT_FAILED, "Starting RabbitMQ", *BOOT_FAILED)

    assert [line.partition(" (boot failed")[2] for line in matches] == [": incompatible_feature_flags, time 2)"] * 2


def test_only_one_failed_boot_is_excused_across_all_races() -> None:
    assert find_unexcused_lines(*CHECK_FAILED) == ()
    assert find_unexcused_lines(*BOOT_FAILED, *CHECK_FAILED)[-1] == f"{ENDED} (boot failed: mnesia_check, time 2)"


def test_repeated_boot_failure_is_not_excused_as_a_race() -> None:
    assert find_failed_boots("\n".join(CHECK_FAILED)) == ()
    reason = "error:{case_clause,{error,{node_not_running,rabbit@rmq2}}}"
    assert find_failed_boots("\n".join(CHECK_FAILED * 3)) == (reason, reason)


def test_suites_use_the_log_excuse_that_is_tested_here() -> None:
    mark = importlib.import_module("pytest_rmqha.testing").ALLOW_FAILED_BOOT.mark

    assert rmq_allows_log(*mark.args, **mark.kwargs).pattern.pattern == ALLOW_FAILED_BOOT.pattern.pattern


def test_many_log_lines_give_one_bounded_message() -> None:
    assert format_log_lines("rmq1", ("a", "b", "c", "d", "e")) == "rmq1's log: a | b | c and 2 more"
    assert len(find_unexpected_lines("broker", ENDED + "x" * 500)[0]) == 240


def format_declined_votes(candidate: str, index: int, term: int) -> str:
    """Return the log of declined votes, as a quorum queue member writes it on 3.10.8."""
    return (
        f"2026-11-26 19:31:27.720517+00:00 [info] <0.2552.0> queue 'q' in vhost 'v': declining vote for "
        f"{{'v_q',rabbit@{candidate}}} for term {term}, candidate last log index term was: {{{index},1}}\n"
        "2026-11-26 19:31:27.720517+00:00 [info] <0.2552.0>  last log entry idxterm seen was: {{146,1}}\n"
    )


def test_repeatedly_rejected_candidate_is_a_known_broker_defect() -> None:
    log = "".join(format_declined_votes("rmq2", 141, term) for term in range(5, 10))

    [bug] = find_known_bugs(log)
    assert "Ra issue 439" in bug.description


AT = "2026-12-18T15:11:06.929Z 2026-12-18 15:11:06.929593+00:00 [error] <0.3539.0>"
HUNG = f"""{AT}     supervisor: {{<0.3539.0>,rabbit_amqqueue_sup}}
{AT}     errorContext: shutdown_error
{AT}     reason: killed
{AT}     offender: [{{pid,<0.3540.0>}},
"""


NO_MIRROR = f"{AT} Mirrored queue 'q' in vhost 'v': Stopping all nodes on master shutdown since no synchronised mirror"
NO_FLAGS_YET = (FLAGS, "{badrpc,", "{'EXIT',", "{{badmap,undefined},", "[{maps,get,", "[depends_on,undefined,[]],")


@pytest.mark.parametrize(
    ("log", "known"),
    [
        (NO_MIRROR, "a mirrored queue was stopped on every node"),
        (f"{NO_MIRROR}\n{AT} Halting Erlang VM with the following applications:", ""),
        (f"{AT} SIGTERM received - shutting down\n{NO_MIRROR}\n{AT}  Starting RabbitMQ 3.10.8", ""),
        (f"{NO_MIRROR}\n{AT} SIGTERM received - shutting down\n{AT}  Starting RabbitMQ 3.10.8", ""),
        (
            f"{NO_MIRROR}\n{AT}  Starting RabbitMQ 3.10.8\n{AT} SIGTERM received - shutting down",
            "stopped on every node",
        ),
        (
            f"{AT} SIGTERM received - shutting down\n{AT}  Starting RabbitMQ 3.10.8\n{NO_MIRROR}",
            "stopped on every node",
        ),
        (HUNG, "for a hung mirrored queue"),
        ("".join(NO_FLAGS_YET), "removed in 3.12"),
        (f"\n{AT:<140}".join(NO_FLAGS_YET), "removed in 3.12"),
        (f"{FLAGS}unsupported}}}}", ""),
        ("\n".join(CHECK_FAILED), "Mnesia was removed in 4.3"),
        ("\n".join(CHECK_FAILED).replace("{normal,", "{{shutdown,bad_config},"), ""),
        (HUNG.replace("killed", "noproc"), ""),
        (FORMER_LEADER_LOG, "fixed in 4.0.7"),
        (FORMER_LEADER_LOG.replace("get_msg", "apply"), ""),
        (NEW_LEADER_LOG, "fixed in 4.0.7"),
        (NEW_LEADER_LOG.replace("make_rpc_effect", "handle_leader"), ""),
        (f"{AT} mnesia_event got {{inconsistent_database, starting_partitioned_network, rabbit@rmq1}}", ""),
        (f"{AT} mnesia_event got {{inconsistent_database, running_partitioned_network, rabbit@rmq1}}", ""),
    ],
)
def test_known_bug_is_recognised_only_by_its_own_log_lines(log: str, known: str) -> None:
    matches = find_known_bugs(f"Starting RabbitMQ\n{log}\nall is well again\n")

    assert len(matches) == bool(known)
    assert known in "".join(bug.description for bug in matches)


@pytest.mark.parametrize(
    "lines",
    [
        [format_declined_votes("rmq2", 141, term) for term in range(5, 9)],
        [format_declined_votes("rmq2", 141 + term, term) for term in range(5, 10)],
        [format_declined_votes(f"rmq{1 + term % 2}", 141, term) for term in range(5, 13)],
    ],
    ids=["four times", "with a log that grows", "two candidates, four times each"],
)
def test_ordinary_election_is_not_a_known_defect(lines: list[str]) -> None:
    assert find_known_bugs("".join(lines)) == ()


def test_a_crash_dump_that_a_kill_cut_off_is_expected():
    dump = "2026-01-01T10:00:03Z Crash dump is being written to: erl_crash.dump..."

    assert find_unexpected_lines("broker", f"{dump}done")
    assert not find_unexpected_lines("broker", f"{dump}2026-01-01T10:00:09Z Starting RabbitMQ")


def test_broker_that_does_not_resume_because_of_a_stale_socket_is_a_known_bug():
    crash = "{{case_clause,[#Port<0.711>,#Port<0.1803>]},\n [{rabbit_net,dist_info,4,"
    [bug] = find_known_bugs(f"{{failed_to_start_child,rabbit_mgmt_external_stats,\n {crash}")
    assert "did not resume" in bug.description
    assert find_known_bugs(crash) == ()
