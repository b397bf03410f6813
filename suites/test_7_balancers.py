"""Chapter 7, balancers and VIP: the VIP fails over once, to one holder, and health checks follow the brokers' state."""

import pytest
from experiments.balancers.failover import (
    BLACK_HOLE,
    MOVED_WITHIN,
    a_broker_is_frozen,
    haproxy_freezes_behind_a_check_of_the_process_table,
    haproxy_freezes_on_the_holder,
    haproxy_is_killed_on_the_holder,
    keepalived_alone_is_killed,
    keepalived_is_stopped_on_the_holder,
    the_balancers_no_longer_hear_each_other,
    the_holders_host_is_killed,
)
from experiments.balancers.preemption import (
    the_failed_master_returns_and_takes_over,
    the_failed_master_returns_and_waits_its_turn,
)
from experiments.node_failure.leader_killed import the_leaders_node_is_killed
from formatting import format_groups, format_seconds
from limits import Count, attach_diagnosis, blame, check, check_time
from oracle import build_checkers, build_safety_checkers, require

from pytest_rmqha.checkers.availability import new_connections_are_served_within
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.checkers.vip import TRANSITION, one_holder_outside_transitions
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BALANCER_FAILOVER, BALANCER_HANDOVER, BROKER_FREEZE, BROKER_KILL
from pytest_rmqha.waiting import with_grace

pytestmark = pytest.mark.rmq_requires("quorum")
REQUIRES_KEEPALIVED = pytest.mark.rmq_requires("vip", "two_balancers")
PREEMPT_DELAY = 10.0  # compose/variants/preempt-delay


def find_fault_targets(seen):
    """Return the targets of the last fault."""
    return next(e.data["targets"] for e in reversed(seen.events) if e.kind == "fault.injected")


def find_late_hosts(seconds_by_host, limit):
    return [host for host, took in seconds_by_host.items() if took >= limit.seconds]


def judge_failover(seen, budget, blamed, moves_within=None):
    limit = moves_within or budget.of(BALANCER_FAILOVER, "failover")
    moves = f"the VIP had {format_count(seen.interruptions, 'interruption')}; expected exactly 1 failover"
    # The time without a holder is a service level. The reference configuration must finish within one transition.
    unheld = None if budget.objectives.is_reference else with_grace(limit)
    take_over = blamed(Symptom.TAKE_OVER, host=seen.slow_host if seen.moved_after >= limit.seconds else None)
    cause = blamed(Symptom.RETURN, host=find_fault_targets(seen)) if seen.interruptions > 1 else take_over
    judge(
        check("the_vip_moves_once", seen.interruptions == 1, moves, cause, timed=True),
        check_time("the_vip_is_taken_over", seen.moved_after, limit, "the VIP", "fail over", take_over),
        blame(
            one_holder_outside_transitions(seen.events, TRANSITION, window=seen.window, unheld=unheld),
            take_over if seen.moved_after >= limit.seconds else blamed(Symptom.ONE_HOLDER),
        ),
    )
    served = new_connections_are_served_within(budget.of(BALANCER_FAILOVER, "connecting"))
    served = attach_diagnosis(served, blamed, Symptom.CONNECTIONS_SERVED)
    verify(seen.history, *build_checkers(budget, BALANCER_FAILOVER, blamed), served)


@pytest.mark.rmq_scenario("V1")
@REQUIRES_KEEPALIVED
def test_stopping_keepalived_moves_the_vip_within_a_second(observe, budget, blamed):
    limit = budget.of(BALANCER_HANDOVER, "failover")
    judge_failover(observe(keepalived_is_stopped_on_the_holder), budget, blamed, limit)


@pytest.mark.rmq_scenario("V2")
@REQUIRES_KEEPALIVED
def test_killing_the_holders_host_moves_the_vip_once(observe, budget, blamed):
    judge_failover(observe(the_holders_host_is_killed), budget, blamed)


@pytest.mark.rmq_scenario("V4")
@REQUIRES_KEEPALIVED
def test_killing_haproxy_on_the_holder_moves_the_vip(observe, budget, blamed):
    judge_failover(observe(haproxy_is_killed_on_the_holder), budget, blamed)


def judge_split_brain_recovery(seen, budget, blamed):
    """Judge the recovery from a split brain, whatever caused it. ``recovery`` begins when the fault is healed."""
    require(len(seen.during) == 2, f"the VIP was never on two hosts at once (holders: {format_names(seen.during)})")
    one = one_holder_outside_transitions(seen.events, TRANSITION, window=seen.recovery)
    holders = format_names(seen.after)
    cache = f"the client's ARP cache {'points' if seen.neighbour_is_holder else 'does not point'} to the VIP's holder ({holders})"
    diagnosis = blamed(Symptom.ONE_HOLDER)
    stale = blamed(Symptom.ONE_HOLDER, host=None if seen.neighbour_is_holder else seen.after)
    took, limit = seen.served_again_after, budget.of(BALANCER_FAILOVER, "recovery")
    judge(
        blame(one, diagnosis),
        check(
            "one_holder_is_left",
            len(seen.after) == 1,
            f"VIP holders: {holders}; expected exactly 1",
            diagnosis,
            timed=True,
        ),
        check("clients_know_the_holder", seen.neighbour_is_holder, cache, stale, timed=True),
        check_time(
            "clients_are_served_again",
            took,
            limit,
            "publishers",
            "resume after the split",
            diagnosis,
            history=seen.history,
        ),
    )
    served = new_connections_are_served_within(budget.of(BROKER_KILL, "connecting"))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed), served)


@pytest.mark.rmq_scenario("V6")
@REQUIRES_KEEPALIVED
@pytest.mark.rmq_requires("vip_amqp")
def test_balancers_deaf_to_each_other_both_hold_the_vip(observe, budget, blamed):
    seen = observe(the_balancers_no_longer_hear_each_other)

    holders = f"holders of the VIP while VRRP was dropped: {format_names(seen.during)}; expected 2"
    judge(check("two_holders_are_seen", len(seen.during) == 2, holders, timed=True))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("V6", kind="promise")
@REQUIRES_KEEPALIVED
@pytest.mark.rmq_requires("vip_amqp")
def test_balancers_that_hear_each_other_again_leave_the_vip_to_one_and_its_clients_find_it(observe, budget, blamed):
    judge_split_brain_recovery(observe(the_balancers_no_longer_hear_each_other), budget, blamed)


@pytest.mark.rmq_scenario("V11")
@pytest.mark.rmq_requires("majority", "haproxy", "proxy_amqp")
def test_a_killed_broker_is_marked_down_and_only_its_own_sessions_break(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed)

    times, limit = seen.backend_down_after, budget.of(BROKER_KILL, "noticed")
    last, action = max(times.values()), "mark the killed broker DOWN in every backend"
    diagnosis = blamed(Symptom.MARKED_DOWN, host=find_late_hosts(times, limit))
    others = f"{'no' if seen.others_stayed_up else 'a'} healthy broker was marked DOWN; all must stay UP"
    judge(
        check_time("a_killed_broker_is_marked_down", last, limit, "HAProxy", action, diagnosis, format_seconds(times)),
        check("no_other_is_marked_down", seen.others_stayed_up, others, blamed(Symptom.MARKED_DOWN), timed=True),
    )
    require(seen.clients_elsewhere, "every client was on the killed broker")
    cut = f"clients of other brokers must stay connected; disconnected: {format_names(seen.broken_elsewhere)}"
    count = Count(len(seen.broken_elsewhere), "clients")
    judge(
        check(
            "only_its_own_sessions_break", not seen.broken_elsewhere, cut, blamed(Symptom.SESSIONS), count, timed=True
        )
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("V12")
@pytest.mark.rmq_requires("majority", "haproxy", "proxy_amqp")
def test_a_frozen_broker_is_marked_down_and_its_clients_move(observe, budget, blamed):
    seen = observe(a_broker_is_frozen)

    require(seen.clients_on_victim, "no client was connected to the frozen broker")
    stayed = sorted(set(seen.clients_on_victim) - set(seen.moved))
    last, limit = max(seen.down_after.values()), budget.of(BROKER_FREEZE, "noticed")
    action = f"mark the AMQP port of the frozen {seen.victim} DOWN on every balancer"
    detail = f"{format_seconds(seen.down_after)}; its other ports: {format_groups(seen.elsewhere)}"
    clients = f"clients of the frozen {seen.victim} must move within {MOVED_WITHIN}; not moved: {format_names(stayed)}"
    others = f"healthy brokers must stay UP; marked DOWN: {format_names(seen.drained)}"
    late = blamed(Symptom.MARKED_DOWN, host=find_late_hosts(seen.down_after, limit))
    sessions = blamed(Symptom.SESSIONS, host=seen.serving if stayed else None)
    drained = blamed(Symptom.MARKED_DOWN, host={server.partition("/")[0] for server in seen.drained})
    judge(
        check_time("a_frozen_broker_is_marked_down", last, limit, "HAProxy", action, late, detail),
        check("its_clients_move", not stayed, clients, sessions, Count(len(stayed), "clients"), timed=True),
        check(
            "no_other_is_marked_down",
            not seen.drained,
            others,
            drained,
            Count(len(seen.drained), "servers"),
            timed=True,
        ),
    )
    served = new_connections_are_served_within(budget.of(BROKER_KILL, "connecting"))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed), served)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V3")
@REQUIRES_KEEPALIVED
@pytest.mark.rmq_requires("vip_amqp")
def test_keepalived_killed_alone_leaves_the_vip_on_two_hosts(observe, budget, blamed):
    seen = observe(keepalived_alone_is_killed)

    holders = f"holders of the VIP after keepalived was killed: {format_names(seen.during)}; expected {seen.before} and its peer"
    judge(check("two_holders_are_seen", len(seen.during) == 2 and seen.before in seen.during, holders, timed=True))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V3", kind="promise")
@REQUIRES_KEEPALIVED
@pytest.mark.rmq_requires("vip_amqp")
def test_keepalived_that_is_started_again_leaves_the_vip_to_one_and_its_clients_find_it(observe, budget, blamed):
    judge_split_brain_recovery(observe(keepalived_alone_is_killed), budget, blamed)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V5", kind="promise")
@REQUIRES_KEEPALIVED
def test_a_frozen_haproxy_loses_the_vip_because_the_check_asks_it_for_an_answer(observe, budget, blamed):
    judge_failover(observe(haproxy_freezes_on_the_holder), budget, blamed)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_variant("killall-check")
@pytest.mark.rmq_scenario("V5", kind="demonstration")
@REQUIRES_KEEPALIVED
def test_a_frozen_haproxy_keeps_the_vip_and_serves_nobody_when_the_check_asks_the_process_table(observe, blamed):
    seen = observe(haproxy_freezes_behind_a_check_of_the_process_table)

    require(seen.process_was_there, "the HAProxy process had exited instead of being frozen")
    assert seen.holders == {seen.frozen}, f"the VIP must stay on {seen.frozen}; holders: {format_names(seen.holders)}"
    reason = f"a publisher waited {seen.longest_wait:.1f} s for a confirm (expected at least {BLACK_HOLE:g} s)"
    judge(observed("an_outage_is_seen", seen.longest_wait >= BLACK_HOLE, reason))
    verify(seen.history, *build_safety_checkers(blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V8")
@REQUIRES_KEEPALIVED
@pytest.mark.rmq_requires("reference")
def test_a_failed_master_that_returns_under_nopreempt_interrupts_nobody_a_second_time(observe, budget, blamed):
    seen = observe(the_failed_master_returns_and_waits_its_turn)

    require(seen.settings == {"nopreempt"}, f"the master's preemption settings: {format_names(seen.settings)}")
    is_back = seen.holder_at_the_end == seen.master or seen.returned_after is not None
    back = f"{seen.master} {'took' if is_back else 'did not take'} the VIP back; under nopreempt it must not"
    moves = f"{format_count(seen.interruptions, 'interruption')}; expected only the failover"
    judge(
        check("the_master_waits_its_turn", not is_back, back, timed=True),
        check("the_vip_moves_once", seen.interruptions == 1, moves, timed=True),
    )
    judge_return(seen, budget, blamed)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_variant("preempt")
@pytest.mark.rmq_scenario("V8", kind="demonstration")
@REQUIRES_KEEPALIVED
def test_a_failed_master_that_returns_and_preempts_interrupts_clients_a_second_time(observe, budget, blamed):
    seen = observe(the_failed_master_returns_and_takes_over)

    require(not seen.settings, f"the master's preemption settings: {format_names(seen.settings)}")
    assert seen.holder_at_the_end == seen.master, f"{seen.master} did not take the VIP back"
    judge(check_second_interruption(seen))
    assert seen.returned_after < PREEMPT_DELAY, f"preemption took {seen.returned_after:.1f} s, despite no delay"
    judge_return(seen, budget, blamed)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_variant("preempt-delay")
@pytest.mark.rmq_scenario("V8", kind="demonstration")
@REQUIRES_KEEPALIVED
def test_a_failed_master_that_returns_with_a_delay_interrupts_clients_a_second_time_and_later(observe, budget, blamed):
    seen = observe(the_failed_master_returns_and_takes_over)

    require(
        seen.settings == {f"preempt_delay {PREEMPT_DELAY:g}"},
        f"the master's preemption settings: {format_names(seen.settings)}",
    )
    assert seen.holder_at_the_end == seen.master, f"{seen.master} did not take the VIP back"
    judge(check_second_interruption(seen))
    assert seen.returned_after >= PREEMPT_DELAY, f"preemption after {seen.returned_after:.1f} s ignored the delay"
    judge_return(seen, budget, blamed)


def check_second_interruption(seen):
    reason = f"{format_count(seen.interruptions, 'interruption')}; expected 2: the failover and the return"
    return observed("a_second_interruption_is_seen", seen.interruptions == 2, reason)


def judge_return(seen, budget, blamed):
    judge(one_holder_outside_transitions(seen.events, TRANSITION, window=seen.window))
    served = new_connections_are_served_within(budget.of(BALANCER_FAILOVER, "connecting"))
    verify(seen.history, *build_checkers(budget, BALANCER_FAILOVER, blamed), served)
