"""Chapter 7, monitoring: logins, statistics pages and logs while a broker is killed and returns, and HAProxy is killed."""

import pytest
from experiments.balancers.monitoring import (
    BACK,
    BEFORE,
    DEAD,
    MINIMUM_SHARE,
    MOVED,
    NEW_CONNECTIONS,
    a_broker_and_then_haproxy_die_while_everybody_looks_on,
    describe_imbalance,
    expected_page,
)
from experiments.probes.logins import IN_A_ROW
from formatting import format_groups, format_seconds
from limits import Count, check, check_time
from oracle import build_checkers, require

from pytest_rmqha import clock
from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BALANCER_FAILOVER, BROKER_KILL
from pytest_rmqha.waiting import seconds

pytestmark = pytest.mark.rmq_requires("majority", "haproxy", "quorum")
WRITTEN_WITHIN = seconds(2)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V18")
@pytest.mark.rmq_requires("proxy_amqp")
def test_new_connections_spread_over_all_brokers_before_a_broker_dies_and_after_it_is_back(observe, budget, blamed):
    seen = observe(a_broker_and_then_haproxy_die_while_everybody_looks_on)

    require(not seen.ramp_is_longer, seen.ramp_is_longer)
    require(not seen.waiting, "some brokers are backups, so connections are not spread; G5 and G6 cover backups")
    before, back = seen.shares[BEFORE], seen.shares[BACK]
    few = [node for node, count in before.items() if count < MINIMUM_SHARE]
    wrong = (
        f"{', '.join(few)} received fewer than {MINIMUM_SHARE} before the fault"
        if few
        else describe_imbalance(back, seen.lasting, seen.victims_node)
    )
    shares = f"{format_names(before)} before the fault; {format_names(back)} after it (existing: {format_names(seen.lasting)})"
    reason = f"{NEW_CONNECTIONS} new connections must be spread over all brokers: {shares}"
    reason += f"; {wrong}" if wrong else ""
    judge(check("connections_spread", not wrong, reason, blamed(Symptom.CONNECTIONS_SPREAD), timed=True))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V19")
@pytest.mark.rmq_requires("vip_management", "two_balancers")
def test_the_management_api_behind_the_vip_lets_one_log_in_before_during_and_after_each_failover(
    observe, budget, blamed
):
    seen = observe(a_broker_and_then_haproxy_die_while_everybody_looks_on)

    logins = {when: snapshot.login for when, snapshot in seen.snapshots.items()}
    diagnosis = blamed(Symptom.CONNECTIONS_SERVED)
    times = {when: login.after for when, login in logins.items()}
    killed, moved = budget.of(BROKER_KILL, "connecting"), budget.of(BALANCER_FAILOVER, "connecting")
    api, action = "the management API", f"accept {IN_A_ROW} consecutive logins after the kill of"
    judge(
        *check_management(logins, seen.cluster_names, diagnosis),
        check_time("login_after_a_brokers_death", times[DEAD], killed, api, f"{action} a broker", diagnosis),
        check_time("login_after_haproxys_death", times[MOVED], moved, api, f"{action} HAProxy", diagnosis),
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_management(logins, cluster_names, diagnosis):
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
    return (
        check(
            "the_management_api_follows_the_vip",
            not refused,
            reason,
            diagnosis,
            Count(len(refused), "phases"),
            timed=True,
        ),
        check(
            "the_management_page_follows_the_vip",
            not without,
            page,
            diagnosis,
            Count(len(without), "phases"),
            timed=True,
        ),
        check("the_vip_leads_to_this_cluster", not others, names),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V20")
def test_each_statistics_page_says_of_each_broker_what_it_does(observe, budget, blamed):
    seen = observe(a_broker_and_then_haproxy_die_while_everybody_looks_on)

    require(not seen.snapshots[DEAD].serving[seen.victim], f"{seen.victim} still served clients after the kill")
    wrong = [
        f"{when}: {balancer} shows {format_groups(page)} instead of {format_groups(expected_page(snapshot.serving))}"
        for when, snapshot in seen.snapshots.items()
        for balancer, page in snapshot.pages.items()
        if page != expected_page(snapshot.serving)
    ]
    pages = sum(len(snapshot.pages) for snapshot in seen.snapshots.values())
    reason = f"{format_count(pages, 'statistics page')} must match the brokers; mismatches: {format_findings(wrong)}"
    hosts = {
        host
        for snapshot in seen.snapshots.values()
        for host, page in snapshot.pages.items()
        if page != expected_page(snapshot.serving)
    }
    diagnosis = blamed(Symptom.MARKED_DOWN, host=hosts)
    judge(check("pages_tell_the_truth", not wrong, reason, diagnosis, Count(len(wrong), "pages"), timed=True))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V21")
@pytest.mark.rmq_requires("reference", "vip", "two_balancers")
def test_the_notify_script_writes_each_transition_of_both_balancers_completely_and_in_order(observe, budget, blamed):
    seen = observe(a_broker_and_then_haproxy_die_while_everybody_looks_on)

    old, new = seen.notified[seen.old_holder], seen.notified[seen.new_holder]
    assert [notice.state for notice in old] == ["FAULT", "BACKUP"], describe_notices("FAULT, BACKUP", old)
    assert [notice.state for notice in new] == ["MASTER"], describe_notices("MASTER", new)
    (fault, backup), (master,) = old, new
    assert fault.at <= master.at <= backup.at, describe_notices("ascending times", (fault, master, backup))
    late = abs((master.at - clock.utc(seen.taken_at)).total_seconds())
    reason = f"MASTER was logged {late:.1f} s from the VIP's move (limit {WRITTEN_WITHIN})"
    judge(check("notify_writes_each_transition", late < WRITTEN_WITHIN.seconds, reason, timed=True))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V23")
@pytest.mark.rmq_requires("reference", "vip", "two_balancers")
def test_haproxys_log_has_each_transition_of_a_broker_and_each_session_of_a_client(observe, budget, blamed):
    seen = observe(a_broker_and_then_haproxy_die_while_everybody_looks_on)

    for balancer, transitions in seen.transitions_seen.items():
        down_and_up = [server for server, states in transitions.items() if states == ("DOWN", "UP")]
        shown = f"{balancer} showed {format_transitions(transitions)}"
        require(len(down_and_up) == 2, f"{shown}; expected both servers of {seen.victim} to go DOWN and UP")
        only_victim = all(server.endswith(f"/{seen.victim}") for server in transitions)
        judge(check("no_other_is_marked_down", only_victim, f"{shown}; expected only {seen.victim}", timed=True))
        assert seen.transitions_logged[balancer] == transitions, (
            f"{shown}, but logged {format_transitions(seen.transitions_logged[balancer])}"
        )
    for balancer, logged in seen.sessions.items():
        require(logged.made > 5, f"only {format_count(logged.made, 'session')} went through {balancer}")
    judge(*check_session_log(seen.sessions))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_session_log(sessions):
    made = ", ".join(f"{balancer}: {logged.made}" for balancer, logged in sessions.items())
    missing = [f"{balancer}: {session}" for balancer, logged in sessions.items() for session in logged.missing]
    disordered = [f"{balancer}: {line}" for balancer, logged in sessions.items() for line in logged.disordered]
    lost = f"every session must be logged ({made}); missing: {format_findings(missing)}"
    order = f"sessions must be logged in order; out of order: {format_findings(disordered)}"
    return (
        check("each_session_is_logged", not missing, lost, count=Count(len(missing), "sessions")),
        check("sessions_are_logged_in_order", not disordered, order, count=Count(len(disordered), "lines")),
    )


def format_findings(found):
    return format_list(found, 5, "; ") or "none"


def format_transitions(transitions):
    return format_names({server: " then ".join(states) for server, states in transitions.items()})


def describe_notices(expected, notices):
    return f"the notify script must write {expected}; it wrote: {format_findings([one.line for one in notices])}"
