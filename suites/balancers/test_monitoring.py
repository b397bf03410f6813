"""Monitoring: logins, statistics pages and logs while a broker and then HAProxy are killed and return.

All tests judge one experiment, which takes a snapshot in each phase. Among them are BEFORE any fault, while the broker
is DEAD, when it is BACK, and when the VIP has MOVED away from the killed HAProxy.
"""

from collections.abc import Mapping, Sequence

import pytest

from pytest_rmqha.probes.balancers.balancer_logs import Notice, SessionLogCheck
from pytest_rmqha.probes.balancers.snapshots import expected_page
from pytest_rmqha.probes.balancers.spread import LONGEST_RAMP, MINIMUM_SHARE, NEW_CONNECTIONS, describe_imbalance
from pytest_rmqha.probes.ports.logins import IN_A_ROW, KEPT_OUT, LOGIN_NOT_TESTED, Login
from pytest_rmqha.probes.ports.port_gaps import require_no_gap
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    NOT_TESTED,
    Count,
    Diagnosis,
    Node,
    Note,
    Symptom,
    Verdict,
    check,
    check_time,
    clock,
    format_count,
    format_groups,
    format_list,
    format_names,
    format_seconds,
    judge,
    require,
    require_testable,
    scenario,
    seconds,
)
from pytest_rmqha.testing.run import deselect

from .monitoring import BACK, BEFORE, DEAD, MOVED, kill_broker_then_haproxy

pytestmark = [
    pytest.mark.rmq_requires("majority", "haproxy", "quorum"),
    pytest.mark.rmq_profile("nightly"),
]

WRITTEN_WITHIN = seconds(2)
ENOUGH_SESSIONS = 6  # on each balancer, for its log to be judged
SERVERS_PER_BROKER = 2  # in HAProxy: one for AMQP, and one for the management API

StatesByServer = Mapping[str, Sequence[str]]  # "backend/server" -> the states that it went through


@scenario(
    "V18",
    title="new connections are spread across all brokers before and after a broker failure",
    situation="broker killed and restarted",
    traits=["kills_broker"],
    requires=["proxy_amqp"],
    observes=[kill_broker_then_haproxy],
)
def test_connections_are_spread_before_and_after_a_broker_restart(request, rmq_observe):
    """Of 24 connections that are opened before one node gets SIGKILL, each node must get at least 4.
    Of 24 more after its restart, it must get at least 4 and every other node some, which allows for ``leastconn``."""
    monitoring = rmq_observe(kill_broker_then_haproxy)

    slowstart_reason = f"slowstart takes {monitoring.slowstart:g} s, but the scenario waits at most {LONGEST_RAMP:g} s"
    require_testable(monitoring.slowstart <= LONGEST_RAMP, slowstart_reason)

    shares_before = monitoring.shares[BEFORE]
    shares_after = monitoring.shares[BACK]
    underused = [node for node, count in shares_before.items() if count < MINIMUM_SHARE]
    victim = monitoring.victim.name
    if not underused:
        imbalance = describe_imbalance(shares_after, monitoring.lasting, victim)
    elif rmq_observe.budget.objectives.is_reference:
        imbalance = f"{', '.join(underused)} received fewer than {MINIMUM_SHARE} before the fault"
    elif all(shares_before.values()) and victim not in underused:  # weights, or chance
        imbalance = "" if shares_after[victim] else f"the restarted node {victim} received none of the new connections"
    else:
        reason = f"they were uneven even before it ({format_names(shares_before)})"
        note = Note(NOT_TESTED, f"the spread of connections after a broker's restart, because {reason}")
        deselect(request.node, "requires clients that are spread over the brokers", [note])

    reason = (
        f"{NEW_CONNECTIONS} new connections must be spread over all brokers: "
        f"{format_names(shares_before)} before the fault; "
        f"{format_names(shares_after)} after it (existing: {format_names(monitoring.lasting)})"
    )
    if imbalance:
        reason += f"; {imbalance}"
    judge(
        check("connections_spread", not imbalance, reason, rmq_observe.diagnose(Symptom.CONNECTIONS_SPREAD), timed=True)
    )
    rmq_observe.verify_service(monitoring.history, situation=BROKER_KILL)


@scenario(
    "V19",
    title="the management API accepts logins through the VIP across failovers",
    situation="VIP moved, management API in use",
    traits=["drops_vip"],
    requires=["vip_management", "two_balancers"],
    observes=[kill_broker_then_haproxy],
)
def test_management_api_accepts_logins_across_failovers(request, rmq_observe):
    """A broker gets SIGKILL and returns, and then so does HAProxy on the VIP's holder. In each phase, four logins in
    a row must succeed and reach this cluster, and the management UI must be served."""
    monitoring = rmq_observe(kill_broker_then_haproxy)

    logins = {phase: snapshot.login for phase, snapshot in monitoring.snapshots.items()}
    require_no_gap(logins[DEAD].gaps)
    if logins[DEAD].is_kept_out:
        deselect(request.node, KEPT_OUT, [LOGIN_NOT_TESTED])
    diagnosis = rmq_observe.diagnose(Symptom.CONNECTIONS_SERVED)
    times = {phase: login.after for phase, login in logins.items()}
    broker_limit = rmq_observe.budget.of(BROKER_KILL, "connecting")
    haproxy_limit = rmq_observe.budget.of(BALANCER_FAILOVER, "connecting")
    api = "the management API"
    action = f"accept {IN_A_ROW} consecutive logins after the kill of"
    judge(
        *check_management(logins, monitoring.cluster_names, diagnosis),
        check_time(
            "login_after_broker_kill", times[DEAD], broker_limit, api, f"{action} a broker", diagnosis=diagnosis
        ),
        check_time(
            "login_after_haproxy_kill", times[MOVED], haproxy_limit, api, f"{action} HAProxy", diagnosis=diagnosis
        ),
    )
    rmq_observe.verify_service(monitoring.history, situation=BROKER_KILL)


def check_management(
    logins: Mapping[str, Login], cluster_names: frozenset[str], diagnosis: Diagnosis | None
) -> tuple[Verdict, ...]:
    """Check the logins of every phase: they must succeed, be served the management UI, and reach this cluster."""
    return check_logins(logins, diagnosis), check_page(logins, diagnosis), check_cluster(logins, cluster_names)


def check_logins(logins: Mapping[str, Login], diagnosis: Diagnosis | None) -> Verdict:
    refusals = [f"{phase}: {login.why}" for phase, login in logins.items() if not login.worked]
    if refusals:
        outcome = f"failed: {'; '.join(refusals)}"
    else:
        times = {phase: login.after for phase, login in logins.items()}
        outcome = f"they began after: {format_seconds(times)}"
    reason = f"{IN_A_ROW} consecutive logins must succeed in every phase; {outcome}"
    count = Count(len(refusals), "phases")
    return check("the_management_api_follows_the_vip", not refusals, reason, diagnosis, count, timed=True)


def check_page(logins: Mapping[str, Login], diagnosis: Diagnosis | None) -> Verdict:
    missing = [phase for phase, login in logins.items() if login.worked and not login.page]
    reason = f"the VIP must serve the management UI at / in every phase; missing: {format_names(missing)}"
    count = Count(len(missing), "phases")
    return check("the_management_page_follows_the_vip", not missing, reason, diagnosis, count, timed=True)


def check_cluster(logins: Mapping[str, Login], cluster_names: frozenset[str]) -> Verdict:
    others = []
    for phase, login in logins.items():
        wrong_names = sorted(login.names - cluster_names)
        if wrong_names:
            others.append(f"{phase}: {', '.join(wrong_names)}")
    reason = f"the VIP must lead to the cluster {format_names(cluster_names)}; other names: {format_names(others)}"
    return check("the_vip_leads_to_this_cluster", not others, reason)


@scenario(
    "V20",
    title="HAProxy's statistics page shows the actual state of each broker",
    situation="broker killed, statistics page watched",
    traits=["kills_broker"],
    observes=[kill_broker_then_haproxy],
)
def test_haproxy_statistics_match_the_state_of_each_broker(rmq_observe):
    """A broker gets SIGKILL and returns, and then so does HAProxy on the VIP's holder, if there is one. In each phase,
    every running HAProxy must show a broker as UP if its AMQP and management ports are open, and otherwise as DOWN."""
    monitoring = rmq_observe(kill_broker_then_haproxy)

    victim = str(monitoring.victim)
    require(not monitoring.snapshots[DEAD].serving[victim], f"{victim} still served clients after the kill")

    mismatches = []
    wrong_balancers = set()
    for phase, snapshot in monitoring.snapshots.items():
        expected = expected_page(snapshot.serving)
        for balancer, page in snapshot.pages.items():
            if page != expected:
                wrong_balancers.add(balancer)
                mismatches.append(
                    f"{phase}: {balancer} shows {format_groups(page)} instead of {format_groups(expected)}"
                )

    page_count = sum(len(snapshot.pages) for snapshot in monitoring.snapshots.values())
    pages = format_count(page_count, "statistics page")
    reason = f"{pages} must match the brokers; mismatches: {format_findings(mismatches)}"
    diagnosis = rmq_observe.diagnose(Symptom.DEAD_BROKER, host=wrong_balancers)
    count = Count(len(mismatches), "pages")
    judge(check("statistics_match_state", not mismatches, reason, diagnosis, count, timed=True))
    rmq_observe.verify_service(monitoring.history, situation=BROKER_KILL)


@scenario(
    "V21",
    title="the keepalived notify script records every transition in order",
    situation="VIP moved, notify script watched",
    traits=["drops_vip"],
    requires=["reference", "vip", "two_balancers"],
    observes=[kill_broker_then_haproxy],
)
def test_notify_script_logs_each_vrrp_transition_in_order(rmq_observe):
    """HAProxy gets SIGKILL on the VIP's holder and restarts. keepalived's ``notify`` script must log FAULT there,
    then MASTER on the peer within 2 s of the VIP's move, and then BACKUP on the former holder."""
    monitoring = rmq_observe(kill_broker_then_haproxy)

    old_holder_notices = monitoring.logs.old_holder_notices
    new_holder_notices = monitoring.logs.new_holder_notices
    judge(check_notice_order(old_holder_notices, new_holder_notices))

    master_notice = new_holder_notices[0]
    offset = master_notice.at - clock.utc(monitoring.logs.taken_at)
    seconds_apart = abs(offset.total_seconds())
    reason = f"MASTER was logged {seconds_apart:.1f} s from the VIP's move (limit {WRITTEN_WITHIN})"
    judge(check("notify_writes_each_transition", seconds_apart < WRITTEN_WITHIN.seconds, reason, timed=True))
    rmq_observe.verify_service(monitoring.history, situation=BROKER_KILL)


def check_notice_order(old: Sequence[Notice], new: Sequence[Notice]) -> Verdict:
    """Check what the notify script wrote on the ``old`` and the ``new`` holder of the VIP."""
    old_states = [notice.state for notice in old]
    new_states = [notice.state for notice in new]
    is_complete = old_states == ["FAULT", "BACKUP"] and new_states == ["MASTER"]
    is_ordered = False
    if is_complete:
        fault, backup = old
        (master,) = new
        is_ordered = fault.at <= master.at <= backup.at

    old_lines = format_findings([notice.line for notice in old])
    new_lines = format_findings([notice.line for notice in new])
    rule = "the notify script must write FAULT and BACKUP on the old holder, and between them MASTER on the new one"
    return check("transitions_are_notified_in_order", is_ordered, f"{rule}; it wrote: {old_lines} and {new_lines}")


@scenario(
    "V23",
    title="HAProxy logs every broker state change and every client session",
    situation="broker killed, HAProxy log watched",
    traits=["kills_broker"],
    requires=["reference", "vip", "two_balancers"],
    observes=[kill_broker_then_haproxy],
)
def test_haproxy_logs_broker_transitions_and_client_sessions(rmq_observe):
    """A broker gets SIGKILL and returns, and then so does HAProxy on the VIP's holder. Each HAProxy must log only that
    broker going DOWN and UP, and must log in order the client sessions that ended while it served the VIP."""
    monitoring = rmq_observe(kill_broker_then_haproxy)

    for balancer, transitions in monitoring.logs.transitions_seen.items():
        judge_transitions(balancer, monitoring.victim, transitions, monitoring.logs.transitions_logged[balancer])
    for balancer, logged in monitoring.logs.sessions.items():
        require(logged.made >= ENOUGH_SESSIONS, f"only {format_count(logged.made, 'session')} went through {balancer}")
    judge(*check_session_log(monitoring.logs.sessions))
    rmq_observe.verify_service(monitoring.history, situation=BROKER_KILL)


def judge_transitions(balancer: str, victim: Node, transitions: StatesByServer, written: StatesByServer) -> None:
    """Check that the balancer showed ``transitions`` of the victim only, and that they are ``written`` in its log."""
    down_and_up = [server for server, states in transitions.items() if states == ("DOWN", "UP")]
    observation = f"{balancer} showed {format_transitions(transitions)}"
    require(
        len(down_and_up) == SERVERS_PER_BROKER, f"{observation}; expected both servers of {victim} to go DOWN and UP"
    )

    only_victim = all(server.endswith(f"/{victim}") for server in transitions)
    judge(check("no_other_is_marked_down", only_victim, f"{observation}; expected only {victim}", timed=True))

    reason = f"{observation}; its log must agree, and has {format_transitions(written)}"
    judge(check("each_transition_is_logged", written == transitions, reason))


def check_session_log(sessions: Mapping[str, SessionLogCheck]) -> tuple[Verdict, ...]:
    session_counts = ", ".join(f"{balancer}: {logged.made}" for balancer, logged in sessions.items())
    missing = []
    disordered = []
    for balancer, logged in sessions.items():
        missing += [f"{balancer}: {session}" for session in logged.missing]
        disordered += [f"{balancer}: {line}" for line in logged.disordered]

    missing_reason = f"every session must be logged ({session_counts}); missing: {format_findings(missing)}"
    order_reason = f"sessions must be logged in order; out of order: {format_findings(disordered)}"
    return (
        check("each_session_is_logged", not missing, missing_reason, count=Count(len(missing), "sessions")),
        check("sessions_are_logged_in_order", not disordered, order_reason, count=Count(len(disordered), "lines")),
    )


def format_findings(findings: Sequence[str]) -> str:
    return format_list(findings, 5, "; ") or "none"


def format_transitions(transitions: StatesByServer) -> str:
    return format_names({server: " then ".join(states) for server, states in transitions.items()})
