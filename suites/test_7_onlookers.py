"""Chapter 7, monitoring: logins, statistics pages and logs while a broker is killed and returns, and HAProxy is killed."""

from collections.abc import Mapping, Sequence

import pytest
from experiments.balancers.balancer_logs import SessionLogCheck
from experiments.balancers.monitoring import (
    BACK,
    BEFORE,
    DEAD,
    LONGEST_RAMP,
    MINIMUM_SHARE,
    MOVED,
    NEW_CONNECTIONS,
    describe_imbalance,
    expected_page,
    kill_broker_then_haproxy,
)
from experiments.probes.logins import IN_A_ROW, Login

from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    Count,
    Diagnosis,
    Symptom,
    Verdict,
    build_checkers,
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
    seconds,
    verify,
)

pytestmark = [pytest.mark.rmq_requires("majority", "haproxy", "quorum"), pytest.mark.rmq_profile("nightly")]
WRITTEN_WITHIN = seconds(2)


@pytest.mark.rmq_scenario("V18")
@pytest.mark.rmq_requires("proxy_amqp")
def test_new_connections_spread_over_all_brokers_before_a_broker_dies_and_after_it_is_back(
    rmq_observe, rmq_budget, rmq_diagnose
):
    """Of 24 connections that are opened before one node gets SIGKILL, each node must get at least 4.
    Of 24 more after its restart, it must get at least 4 and every other node some, which allows for ``leastconn``."""
    seen = rmq_observe(kill_broker_then_haproxy)

    ramp = f"slowstart takes {seen.slowstart:g} s, but the scenario waits at most {LONGEST_RAMP:g} s"
    require(seen.slowstart <= LONGEST_RAMP, ramp)
    require(not seen.has_backups, "some brokers are backups, so connections are not spread; G5 and G6 cover backups")
    before, back = seen.shares[BEFORE], seen.shares[BACK]
    few = [node for node, count in before.items() if count < MINIMUM_SHARE]
    wrong = (
        f"{', '.join(few)} received fewer than {MINIMUM_SHARE} before the fault"
        if few
        else describe_imbalance(back, seen.lasting, seen.victim.name)
    )
    shares = f"{format_names(before)} before the fault; {format_names(back)} after it (existing: {format_names(seen.lasting)})"
    reason = f"{NEW_CONNECTIONS} new connections must be spread over all brokers: {shares}"
    reason += f"; {wrong}" if wrong else ""
    judge(check("connections_spread", not wrong, reason, rmq_diagnose(Symptom.CONNECTIONS_SPREAD), timed=True))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("V19")
@pytest.mark.rmq_requires("vip_management", "two_balancers")
def test_the_management_api_behind_the_vip_lets_one_log_in_before_during_and_after_each_failover(
    rmq_observe, rmq_budget, rmq_diagnose
):
    """A broker gets SIGKILL and returns, and then so does HAProxy on the VIP's holder. In each phase, four logins in
    a row must succeed and reach this cluster, and the management UI must be served."""
    seen = rmq_observe(kill_broker_then_haproxy)

    logins = {when: snapshot.login for when, snapshot in seen.snapshots.items()}
    diagnosis = rmq_diagnose(Symptom.CONNECTIONS_SERVED)
    times = {when: login.after for when, login in logins.items()}
    killed, moved = rmq_budget.of(BROKER_KILL, "connecting"), rmq_budget.of(BALANCER_FAILOVER, "connecting")
    api, action = "the management API", f"accept {IN_A_ROW} consecutive logins after the kill of"
    judge(
        *check_management(logins, seen.cluster_names, diagnosis),
        check_time("login_after_broker_kill", times[DEAD], killed, api, f"{action} a broker", diagnosis),
        check_time("login_after_haproxy_kill", times[MOVED], moved, api, f"{action} HAProxy", diagnosis),
    )
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


def check_management(
    logins: Mapping[str, Login], cluster_names: frozenset[str], diagnosis: Diagnosis | None
) -> tuple[Verdict, ...]:
    took = format_seconds({when: login.after for when, login in logins.items() if login.worked})
    refused = [f"{when}: {login.why}" for when, login in logins.items() if not login.worked]
    others = [
        f"{when}: {', '.join(sorted(wrong))}"
        for when, login in logins.items()
        if (wrong := login.names - cluster_names)
    ]
    without = [when for when, login in logins.items() if login.worked and not login.page]
    reason = f"{IN_A_ROW} consecutive logins must succeed in every phase; "
    reason += f"failed: {'; '.join(refused)}" if refused else f"they began after: {took}"
    page = f"the VIP must serve the management UI at / in every phase; missing: {format_names(without)}"
    names = f"the VIP must lead to the cluster {format_names(cluster_names)}; other names: {format_names(others)}"
    refusals, missing = Count(len(refused), "phases"), Count(len(without), "phases")
    return (
        check("the_management_api_follows_the_vip", not refused, reason, diagnosis, refusals, timed=True),
        check("the_management_page_follows_the_vip", not without, page, diagnosis, missing, timed=True),
        check("the_vip_leads_to_this_cluster", not others, names),
    )


@pytest.mark.rmq_scenario("V20")
def test_haproxy_statistics_match_the_state_of_each_broker(rmq_observe, rmq_budget, rmq_diagnose):
    """A broker gets SIGKILL and returns, and then so does HAProxy on the VIP's holder, if there is one. In each phase,
    every running HAProxy must show a broker as UP if its AMQP and management ports are open, and otherwise as DOWN."""
    seen = rmq_observe(kill_broker_then_haproxy)

    require(not seen.snapshots[DEAD].serving[str(seen.victim)], f"{seen.victim} still served clients after the kill")
    wrong = [
        (balancer, f"{when}: {balancer} shows {format_groups(page)} instead of {format_groups(expected)}")
        for when, snapshot in seen.snapshots.items()
        for balancer, page in snapshot.pages.items()
        if page != (expected := expected_page(snapshot.serving))
    ]
    mismatches = format_findings([finding for _, finding in wrong])
    pages = sum(len(snapshot.pages) for snapshot in seen.snapshots.values())
    reason = f"{format_count(pages, 'statistics page')} must match the brokers; mismatches: {mismatches}"
    diagnosis = rmq_diagnose(Symptom.MARKED_DOWN, host={balancer for balancer, _ in wrong})
    judge(check("statistics_match_state", not wrong, reason, diagnosis, Count(len(wrong), "pages"), timed=True))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("V21")
@pytest.mark.rmq_requires("reference", "vip", "two_balancers")
def test_the_notify_script_writes_each_transition_of_both_balancers_completely_and_in_order(
    rmq_observe, rmq_budget, rmq_diagnose
):
    """HAProxy gets SIGKILL on the VIP's holder and restarts. keepalived's ``notify`` script must log FAULT there,
    then MASTER on the peer within 2 s of the VIP's move, and then BACKUP on the former holder."""
    seen = rmq_observe(kill_broker_then_haproxy)

    old, new = seen.logs.old_holder_notices, seen.logs.new_holder_notices
    states = [notice.state for notice in old], [notice.state for notice in new]
    written = " and ".join(format_findings([notice.line for notice in notices]) for notices in (old, new))
    rule = "the notify script must write FAULT and BACKUP on the old holder, and between them MASTER on the new one"
    is_ordered = states == (["FAULT", "BACKUP"], ["MASTER"]) and old[0].at <= new[0].at <= old[1].at
    judge(check("transitions_are_notified_in_order", is_ordered, f"{rule}; it wrote: {written}"))
    late = abs((new[0].at - clock.utc(seen.logs.taken_at)).total_seconds())
    reason = f"MASTER was logged {late:.1f} s from the VIP's move (limit {WRITTEN_WITHIN})"
    judge(check("notify_writes_each_transition", late < WRITTEN_WITHIN.seconds, reason, timed=True))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("V23")
@pytest.mark.rmq_requires("reference", "vip", "two_balancers")
def test_haproxys_log_has_each_transition_of_a_broker_and_each_session_of_a_client(
    rmq_observe, rmq_budget, rmq_diagnose
):
    """A broker gets SIGKILL and returns, and then so does HAProxy on the VIP's holder. Each HAProxy must log only that
    broker going DOWN and UP, and must log in order the client sessions that ended while it served the VIP."""
    seen = rmq_observe(kill_broker_then_haproxy)

    for balancer, transitions in seen.logs.transitions_seen.items():
        down_and_up = [server for server, states in transitions.items() if states == ("DOWN", "UP")]
        shown = f"{balancer} showed {format_transitions(transitions)}"
        require(len(down_and_up) == 2, f"{shown}; expected both servers of {seen.victim} to go DOWN and UP")
        only_victim = all(server.endswith(f"/{seen.victim}") for server in transitions)
        judge(check("no_other_is_marked_down", only_victim, f"{shown}; expected only {seen.victim}", timed=True))
        written = seen.logs.transitions_logged[balancer]
        reason = f"{shown}; its log must agree, and has {format_transitions(written)}"
        judge(check("each_transition_is_logged", written == transitions, reason))
    for balancer, logged in seen.logs.sessions.items():
        require(logged.made > 5, f"only {format_count(logged.made, 'session')} went through {balancer}")
    judge(*check_session_log(seen.logs.sessions))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


def check_session_log(sessions: Mapping[str, SessionLogCheck]) -> tuple[Verdict, ...]:
    made = ", ".join(f"{balancer}: {logged.made}" for balancer, logged in sessions.items())
    missing = [f"{balancer}: {session}" for balancer, logged in sessions.items() for session in logged.missing]
    disordered = [f"{balancer}: {line}" for balancer, logged in sessions.items() for line in logged.disordered]
    lost = f"every session must be logged ({made}); missing: {format_findings(missing)}"
    order = f"sessions must be logged in order; out of order: {format_findings(disordered)}"
    return (
        check("each_session_is_logged", not missing, lost, count=Count(len(missing), "sessions")),
        check("sessions_are_logged_in_order", not disordered, order, count=Count(len(disordered), "lines")),
    )


def format_findings(found: Sequence[str]) -> str:
    return format_list(found, 5, "; ") or "none"


def format_transitions(transitions: Mapping[str, Sequence[str]]) -> str:
    return format_names({server: " then ".join(states) for server, states in transitions.items()})
