"""Promises that apply to any configuration. Their limits do not depend on its settings."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
from experiments.baseline import declared_resources
from experiments.baseline.balancer_failover import each_balancer_has_its_turn
from experiments.baseline.entry_ports import take_down_each_broker
from experiments.baseline.healthy_stack import CONNECTIONS, nobody_does_any_harm
from experiments.baseline.idle_connections import IdleClients
from experiments.baseline.length_limits import fill_bounded_queues
from experiments.baseline.proxy_killed import each_proxy_is_killed
from experiments.baseline.queue_leader_killed import (
    CROWD,
    CROWD_WITHIN,
    SERVED_WITHIN,
    the_home_of_queues_like_theirs_is_killed,
)
from experiments.baseline.routes import publish_on_every_route
from limits import Count, blame, check, check_time, mark_time_limit
from oracle import build_checkers, build_safety_checkers, require, require_testable
from queue_checks import QueueChecks, list_overflow_risks
from route_checks import check_certificates, check_exchange_types, check_ports, check_routes, list_certificate_notes

from pytest_rmqha.checkers.notes import ASSUMPTION, Note, format_count, format_list
from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.objectives import BALANCER_FAILOVER, BROKER_KILL, SILENT_CLIENT
from pytest_rmqha.session.agreement import get_objectives
from pytest_rmqha.session.stash import AGREEMENT
from pytest_rmqha.waiting import seconds, with_grace
from pytest_rmqha.workload.load import Load

pytestmark = pytest.mark.rmq_requires("two_nodes")

SURVIVED = seconds(90)
BUSIEST_SHARE = 67


@pytest.fixture(scope="session")
def idle_clients(request: pytest.FixtureRequest, rmq_stack: Any) -> Iterator[IdleClients]:
    """Provide idle and silent clients, which connect during the first scenario and are checked in the last."""
    clients = IdleClients(rmq_stack, silent_for=seconds(get_objectives(request.config)(SILENT_CLIENT, "noticed")))
    clients.begin()
    yield clients
    with suppress(HarnessError, KeyError):
        clients.end()


@pytest.fixture
def queues(rmq_stack: Any) -> QueueChecks:
    return QueueChecks(rmq_stack)


@pytest.fixture
def resources(request: pytest.FixtureRequest, rmq_stack: Any, note: Any) -> declared_resources.DeclaredResources:
    require(not rmq_stack.worn, "an earlier scenario left the stack unhealthy; see its result")
    seen = declared_resources.inspect_resources(rmq_stack, request.config.stash[AGREEMENT].lossy_queues)
    if not seen.declares_users and not seen.permitted_users:
        note(Note(ASSUMPTION, "the configuration declares no application user; one is assumed to be added later"))
    return seen


@pytest.mark.rmq_scenario("G10")
@experiment(seconds=1)
def test_everything_that_the_files_declare_is_on_every_node(resources, idle_clients, blamed):
    judge_resources(resources, blamed)


@pytest.mark.rmq_scenario("G3")
def test_each_durable_queue_has_its_replicas_and_all_are_in_sync(observe, queues, note):
    seen = observe(nobody_does_any_harm)

    note(*seen.notes)
    require_testable(seen.queues, "lossy_queues in the agreement matches every queue")
    judge(queues.check_replicas(seen.queues, seen.brokers))


@pytest.mark.rmq_scenario("G6")
@pytest.mark.rmq_requires("proxy_amqp")
def test_connections_through_the_vip_are_served_and_spread_over_the_brokers(observe, blamed):
    seen = observe(nobody_does_any_harm)

    require(seen.direct, "a broker could not be reached directly, so the entry point cannot be judged")
    is_served = seen.served == CONNECTIONS
    reason = f"{seen.served} of {CONNECTIONS} connections through the entry point were opened; all are required"
    diagnosis = None if is_served else blamed(Symptom.CONNECTIONS_SERVED, seen.holders)
    count = Count(seen.served, "connections", CONNECTIONS, is_minimum=True)
    judge(check("connections_through_the_vip", is_served, reason, diagnosis, count, timed=True))
    if seen.waiting:  # G5 checks that backups take over, by killing the active broker
        rule = f"backup brokers ({', '.join(seen.waiting)}) must be UP on every balancer"
        reason = f"{rule}: {'; '.join(seen.not_ready) or 'all are UP'}"
        judge(check("the_others_stand_ready", not seen.not_ready, reason, blamed(Symptom.MARKED_DOWN), timed=True))
    imbalance = seen.describe_imbalance(BUSIEST_SHARE)
    shares = f"connections by broker: {format_names(seen.by_broker)}"
    reason = "; ".join((*(imbalance or ["every active broker received a share"]), shares))
    diagnosis = blamed(Symptom.CONNECTIONS_SPREAD, seen.holders) if imbalance else None
    judge(check("connections_are_spread", not imbalance, reason, diagnosis, timed=True))


@pytest.mark.rmq_scenario("G9")
def test_no_default_login_and_no_open_page_through_the_vip(observe, blamed):
    seen = observe(nobody_does_any_harm)

    require(seen.endpoints_answered, "no endpoint responded")
    require(seen.guest_by_amqp != "unknown", "the broker's response did not show whether guest can log in over AMQP")
    exposed = seen.open_endpoints
    reason = f"{format_count(seen.endpoints_answered, 'endpoint')} probed; "
    reason += f"all must require a valid login, but {'; '.join(exposed)}" if exposed else "all require a valid login"
    diagnosis = blamed(Symptom.OPEN_ENDPOINTS) if exposed else None
    judge(check("no_open_doors", not exposed, reason, diagnosis, Count(len(exposed), "endpoints")))
    unread = "; ".join(seen.unread)
    require_testable(not unread, f"not probed, because the port could not be determined: {unread}")


@pytest.mark.rmq_scenario("G15")
def test_every_route_works_through_every_broker(observe, rmq_stack, note):
    seen = observe(publish_on_every_route)

    note(*seen.notes)
    judge(check_exchange_types(seen, rmq_stack), check_routes(seen))


@pytest.mark.rmq_scenario("G17")
def test_certificates_are_within_their_validity_period(observe, note):
    ports, now = observe(nobody_does_any_harm).tls_ports, datetime.now(UTC)

    note(*list_certificate_notes(ports, now))
    judge(check_certificates(ports, now))


@pytest.mark.rmq_scenario("G18")
def test_full_queue_behaves_as_defined(request, observe, budget, queues, note):
    load, failover = request.config.stash[AGREEMENT].load, budget.objectives(BROKER_KILL, "delivery")
    seen = observe(fill_bounded_queues)

    note(*seen.notes, *list_overflow_risks(seen.bounded, load or Load()))
    judge(
        queues.check_full_queues(seen.filled),
        queues.check_overflow_settings(seen.bounded, seen.warnings),
        queues.check_headroom(seen.bounded, load, failover),
    )


@pytest.mark.rmq_scenario("G16")
def test_every_amqp_port_serves_clients_while_each_broker_is_down(observe, note):
    seen = observe(take_down_each_broker)

    note(*seen.notes)
    judge(check_ports(seen))


@pytest.mark.rmq_scenario("G4")
def test_each_durable_queue_outlives_its_home_node(observe, budget, blamed, queues, note):
    seen = observe(the_home_of_queues_like_theirs_is_killed)

    note(*seen.notes)
    for kill in seen.rounds:
        judge(
            queues.check_leaders(kill),
            queues.check_synchronised(kill, blamed(Symptom.SYNCHRONISED)),
            queues.check_live_messages(kill),
        )
        verify(kill.history, *build_checkers_except_loss(budget, blamed))
    require_every_kind(seen)


@pytest.mark.rmq_scenario("G12")
def test_confirmed_messages_wait_for_their_consumers_as_long_as_a_fail_over_may_take(observe, budget, queues, note):
    seen = observe(the_home_of_queues_like_theirs_is_killed)

    note(*seen.notes)
    judge(queues.check_backlog(seen.rounds), queues.check_timers(seen.plan.targets, *budget.objectives.longest_absence))
    require_every_kind(seen)


@pytest.mark.rmq_scenario("G5")
def test_the_remaining_brokers_carry_everybody(observe, budget, blamed, queues):
    seen = observe(the_home_of_queues_like_theirs_is_killed)

    for kill in seen.rounds:
        crowd = f"{kill.crowd} of {CROWD} new clients were served while {kill.victim} was down; all are required"
        served = f"publishers were {'' if kill.served_again else 'not '}served within {with_grace(SERVED_WITHIN)}"
        # No balancer can serve the publishers of a queue without a leader.
        cause = queues.diagnose_replication(kill.leaderless) if kill.leaderless else blamed(Symptom.SESSIONS)
        clients = check("the_others_carry_new_clients", kill.crowd == CROWD, crowd, blamed(Symptom.CONNECTIONS_SERVED))
        load = check("the_others_carry_the_load", kill.served_again, f"{served} while {kill.victim} was down", cause)
        judge(
            mark_time_limit(clients, CROWD_WITHIN),
            mark_time_limit(load, SERVED_WITHIN),
            queues.check_live_messages(kill),
        )
        verify(kill.history, *build_checkers_except_loss(budget, blamed))


def build_checkers_except_loss(budget, blamed):
    """Omit the check for loss: ``QueueChecks`` makes it, and can name the queue's own lines."""
    _loss, *others = build_checkers(budget, BROKER_KILL, blamed, prober=False)
    return others


def require_every_kind(seen):
    require(not seen.skipped, f"{format_list(seen.skipped)} could not be loaded; the summary has the reasons")
    require_testable(seen.plan.kinds, "none of the queues can be loaded; the summary lists them with the reasons")


@pytest.mark.rmq_scenario("G7")
@pytest.mark.rmq_requires("vip", "two_balancers")
def test_each_balancer_carries_the_load_when_it_is_its_turn(observe, budget, blamed):
    seen = observe(each_balancer_has_its_turn)

    for turn in seen.turns:
        took = math.inf if turn.taken_after is None else turn.taken_after
        limit, cause = budget.of(BALANCER_FAILOVER, "failover"), f"fault on {turn.failed}: {turn.how}"
        diagnosis = blamed(Symptom.TAKE_OVER, turn.slow_host) if took >= limit.seconds else None
        judge(check_time("the_vip_is_taken_over", took, limit, turn.successor, "take over the VIP", diagnosis, cause))
        for address, after in turn.others.items():
            took = math.inf if after is None else after
            diagnosis = blamed(Symptom.TAKE_OVER, turn.successor) if took >= limit.seconds else None
            action = f"take over {address}"
            judge(check_time("each_vip_is_taken_over", took, limit, turn.successor, action, diagnosis, cause))
        outcome = f"{'served' if turn.served else 'not served'} within {with_grace(seconds(10))}"
        reason = f"clients were {outcome} of the failover to {turn.successor}"
        diagnosis = None if turn.served else blamed(Symptom.CONNECTIONS_SERVED, turn.successor)
        judge(check("its_clients_are_served", turn.served, reason, diagnosis, timed=True))
    verify(seen.history, *build_checkers(budget, BALANCER_FAILOVER, blamed))


@pytest.mark.rmq_scenario("G8")
@pytest.mark.rmq_requires("vip", "two_balancers")
def test_a_balancers_return_costs_no_outage_of_its_own(observe, blamed):
    seen = observe(each_balancer_has_its_turn)

    require(not seen.unseen, seen.unseen)
    count = seen.interrupted_by_return
    cost = format_count(count, "interruption")
    reason = f"the return of {seen.turns[0].failed} caused {cost} in {seen.watched:g} s (limit 0)"
    diagnosis = blamed(Symptom.RETURN, seen.turns[0].failed) if count else None
    judge(
        check("the_return_interrupts_nobody", not count, reason, diagnosis, Count(count, "interruptions"), timed=True)
    )


@pytest.mark.rmq_scenario("G13")
@pytest.mark.rmq_requires("proxy_amqp", "no_vip_pair")
def test_the_entry_point_has_no_single_point_of_failure(observe, blamed):
    seen = observe(each_proxy_is_killed)

    judge(*(check_proxy_kill(kill, is_alone=len(seen.kills) == 1) for kill in seen.kills))
    verify(seen.history, *build_safety_checkers(blamed))


def check_proxy_kill(kill, *, is_alone):
    """Check that clients were served. A failure carries the observed outage, so that an agreement can accept it."""
    name, down = "clients_are_served_without_the_proxy", f"while the host of {kill.proxy} ({kill.address}) was down"
    if kill.is_served:
        return check(name, True, f"running and new clients were served {down}")
    remedy = (
        "Add a second proxy, and share a VIP between the two or give clients both addresses"
        if is_alone
        else "Check that the other proxies reach the brokers, and that a majority of brokers runs on other hosts"
    )
    reason = f"{kill.proxy} is a single point of failure: clients were not served in {kill.within} {down}"
    deviation = f"scenario: G13, measure: failover, seconds: {kill.within.stated:g}"
    fix = f"{remedy}. To accept the risk, add a deviation to the agreement ({deviation})."
    verdict = check(name, False, reason, timed=not is_alone)
    return replace(verdict, measured=kill.within.seconds, budget=0, measure="failover", unit="s", fix=fix)


@pytest.mark.rmq_scenario("G1")
@experiment(seconds=1, symptoms=[Symptom.IDLE_CLIENT])
def test_an_idle_client_survives_ninety_seconds(idle_clients, blamed):
    judge(blame(idle_clients.measure_survival(SURVIVED), blamed(Symptom.IDLE_CLIENT)))


@pytest.mark.rmq_scenario("G2")
@experiment(seconds=4, symptoms=[Symptom.SILENT_CLIENT])
def test_a_client_that_falls_silent_is_noticed(idle_clients, budget, blamed):
    verdict = idle_clients.measure_detection(budget.of(SILENT_CLIENT, "noticed"))
    judge(blame(verdict, blamed(Symptom.SILENT_CLIENT)))


@pytest.mark.rmq_scenario("G11")
@experiment(seconds=1)
def test_everything_that_the_files_declare_is_still_on_every_node_at_the_end(resources, rmq_stack, blamed):
    faults = find_faults_since_build(rmq_stack.timeline.events)
    require(faults, "no fault has been injected into this stack; run this test after scenarios that inject one")
    judge_resources(resources, blamed)


def find_faults_since_build(events):
    built = max((e.at for e in events if e.kind == "note" and e.subject == "stack"), default=0.0)
    return [e for e in events if e.kind == "fault.gone" and e.at > built]


def judge_resources(seen, blamed):
    largest = max(seen.members.values(), key=len)
    isolated = [node for node, peers in seen.members.items() if peers != largest or len(peers) < len(seen.members)]
    missing = seen.missing
    sizes = format_names({node: len(peers) for node, peers in seen.members.items()})
    judge(observed("members_are_whole", not isolated, f"cluster members seen by each node: {sizes}; each must see all"))
    if seen.declared:
        found = f"missing: {format_list(missing, 3, '; ')}" if missing else "none is missing"
        reason = f"the definitions declare {format_count(seen.declared, 'object')}, required on every node; {found}"
        count = Count(len(missing), "objects")
        judge(check("declared_things_are_there", not missing, reason, blamed(Symptom.DECLARED_THINGS), count))
    if seen.declares_users:
        found = f"{format_count(len(seen.permitted_users), 'configured user')} with permissions in a vhost; at least 1 is required"
        judge(check("somebody_can_log_in", seen.permitted_users, found, blamed(Symptom.LOGINS)))
