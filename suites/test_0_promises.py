"""Promises on any configuration: what the catalogue's faults do not ask, judged by budgets that no setting changes."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import limits
import pytest
from experiments.baseline import declared_resources
from experiments.baseline.balancer_failover import each_balancer_has_its_turn
from experiments.baseline.healthy_stack import CONNECTIONS, nobody_does_any_harm
from experiments.baseline.idle_connections import IdleClients
from experiments.baseline.queue_leader_killed import (
    CROWD,
    CROWD_WITHIN,
    SERVED_WITHIN,
    the_home_of_queues_like_theirs_is_killed,
)
from limits import blame, kept, timed, within
from oracle import tried, universal
from queue_checks import QueueChecks

from pytest_rmqha.checkers.notes import ASSUMPTION, Note, format_count, format_list
from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.patience import idle_client_survives, silent_client_is_noticed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.objectives import BALANCER_FAILOVER, BROKER_KILL, SILENT_CLIENT
from pytest_rmqha.session.agreement import objectives_of
from pytest_rmqha.session.stash import AGREEMENT
from pytest_rmqha.waiting import seconds, with_grace

pytestmark = pytest.mark.rmq_requires("two_nodes", "vip", "two_balancers")

blamed = limits.blamed
SURVIVED = seconds(90)
BUSIEST_SHARE = 67


@pytest.fixture(scope="session")
def patience(request: pytest.FixtureRequest, rmq_stack: Any) -> Iterator[IdleClients]:
    """Idle and silent clients, opened with the first promise and looked at with the last."""
    clients = IdleClients(rmq_stack, silent_for=seconds(objectives_of(request.config)(SILENT_CLIENT, "noticed")))
    clients.begin()
    yield clients
    with suppress(HarnessError, KeyError):
        clients.end()


@pytest.fixture
def queues(rmq_stack: Any) -> QueueChecks:
    return QueueChecks(rmq_stack)


@pytest.fixture
def whole(request: pytest.FixtureRequest, rmq_stack: Any, note: Any) -> declared_resources.DeclaredResources:
    tried(not rmq_stack.worn, "the stack was left not whole by an earlier scenario, whose verdict that is")
    seen = declared_resources.inspect_resources(rmq_stack, request.config.stash[AGREEMENT].lossy_queues)
    if not seen.declares_users and not seen.permitted_users:
        note(
            Note(ASSUMPTION, "the configuration declares no user for applications, so one is assumed to be added later")
        )
    return seen


@pytest.mark.rmq_scenario("G10")
@experiment(seconds=1)
def test_everything_that_the_files_declare_is_on_every_node(whole, patience, blamed):
    everything_is_whole(whole, blamed)


@pytest.mark.rmq_scenario("G3")
def test_each_durable_queue_has_its_replicas_and_all_are_in_sync(observe, queues, note):
    seen = observe(nobody_does_any_harm)

    note(*seen.notes)
    tried(seen.queues, "lossy_queues in the agreement matches every queue")
    judge(queues.replicas(seen.queues, seen.brokers))


@pytest.mark.rmq_scenario("G6")
@pytest.mark.rmq_requires("vip_amqp")
def test_connections_through_the_vip_are_served_and_spread_over_the_brokers(observe, blamed):
    seen = observe(nobody_does_any_harm)

    tried(seen.direct, "a broker could not be reached past the balancers either")
    is_served = seen.served == CONNECTIONS
    said = f"{seen.served} of {CONNECTIONS} connections were opened, all are needed"
    judge(
        kept(
            "connections_through_the_vip",
            is_served,
            said,
            None if is_served else blamed(Symptom.CONNECTIONS_SERVED, seen.holders),
        )
    )
    if seen.waiting:  # backups: whether they take over is asked by G5, which kills the one that serves
        ready = f"{', '.join(seen.waiting)} wait as backups, each has to be UP on every balancer"
        judge(
            kept(
                "the_others_stand_ready",
                not seen.not_ready,
                "; ".join((ready, *seen.not_ready)),
                blamed(Symptom.MARKED_DOWN),
            )
        )
    unfair = seen.describe_imbalance(BUSIEST_SHARE)
    dealt = f"{seen.served} connections were dealt out as {format_names(seen.by_broker)}"
    said = (
        "; ".join((*unfair, dealt)) if unfair else f"{dealt}, each of {seen.brokers - len(seen.waiting)} brokers serves"
    )
    judge(
        kept(
            "connections_are_spread",
            not unfair,
            said,
            blamed(Symptom.CONNECTIONS_SPREAD, seen.holders) if unfair else None,
        )
    )


@pytest.mark.rmq_scenario("G9")
def test_no_default_login_and_no_open_page_through_the_vip(observe, blamed):
    seen = observe(nobody_does_any_harm)

    tried(seen.endpoints_answered, "no door gave an answer")
    tried(seen.guest_by_amqp != "unknown", "the broker did not say whether guest may log in by AMQP")
    open_doors = seen.open_endpoints
    said = "; ".join(open_doors) if open_doors else f"{seen.endpoints_answered} doors answered, none is open"
    judge(
        kept(
            "no_open_doors",
            not open_doors,
            f"{len(open_doors)} open doors, budget 0: {said}",
            blamed(Symptom.OPEN_ENDPOINTS) if open_doors else None,
        )
    )
    tried(not seen.unread, f"nobody knocked where no port can be told: {'; '.join(seen.unread)}")


@pytest.mark.rmq_scenario("G4")
def test_each_durable_queue_outlives_its_home_node(observe, budget, blamed, queues, note):
    seen = observe(the_home_of_queues_like_theirs_is_killed)

    note(*seen.notes)
    for kill in seen.rounds:
        judge(queues.leaders(kill), queues.synchronised(kill, blamed(Symptom.SYNCHRONISED)), queues.live_messages(kill))
        verify(kill.history, *all_but_loss(budget, blamed))
    require_every_kind(seen)


@pytest.mark.rmq_scenario("G12")
def test_confirmed_messages_wait_for_their_consumers_as_long_as_a_fail_over_may_take(observe, budget, queues, note):
    seen = observe(the_home_of_queues_like_theirs_is_killed)

    note(*seen.notes)
    judge(queues.backlog(seen.rounds), queues.timers(seen.plan.targets, *budget.objectives.longest_absence))
    require_every_kind(seen)


@pytest.mark.rmq_scenario("G5")
def test_the_remaining_brokers_carry_everybody(observe, budget, blamed, queues):
    seen = observe(the_home_of_queues_like_theirs_is_killed)

    for kill in seen.rounds:
        crowd = f"{kill.crowd} of {CROWD} new clients were served while {kill.victim} was dead, all are needed"
        served = f"publishers were {'' if kill.served_again else 'not '}served within {with_grace(SERVED_WITHIN)}"
        # No balancer can serve the publishers of a queue without a leader.
        cause = queues.replication_lines(kill.leaderless) if kill.leaderless else blamed(Symptom.SESSIONS)
        judge(
            timed(
                kept("the_others_carry_new_clients", kill.crowd == CROWD, crowd, blamed(Symptom.CONNECTIONS_SERVED)),
                CROWD_WITHIN,
            ),
            timed(
                kept("the_others_carry_the_load", kill.served_again, f"{served} while {kill.victim} was dead", cause),
                SERVED_WITHIN,
            ),
            queues.live_messages(kill),
        )
        verify(kill.history, *all_but_loss(budget, blamed))


def all_but_loss(budget, blamed):
    """``QueueChecks`` judges loss, because it can name the queue's own lines."""
    _loss, *others = universal(budget, BROKER_KILL, blamed, prober=False)
    return others


def require_every_kind(seen):
    tried(seen.plan.kinds, "none of the queues can be loaded; the summary lists them with the reasons")
    tried(not seen.skipped, f"{format_list(seen.skipped)} could not be loaded; the summary has the reasons")


@pytest.mark.rmq_scenario("G7")
def test_each_balancer_carries_the_load_when_it_is_its_turn(observe, budget, blamed):
    seen = observe(each_balancer_has_its_turn)

    for turn in seen.turns:
        took = math.inf if turn.taken_after is None else turn.taken_after
        who, limit = (
            f"{turn.successor} took the VIP ({turn.how} on {turn.failed})",
            budget.of(BALANCER_FAILOVER, "failover"),
        )
        lines = blamed(Symptom.TAKE_OVER, turn.slow_host) if took >= limit.seconds else None
        judge(within("the_vip_is_taken_over", took, limit, who, lines))
        for address, after in turn.others.items():
            who = f"{turn.successor} took {address} ({turn.how} on {turn.failed})"
            took = math.inf if after is None else after
            lines = blamed(Symptom.TAKE_OVER, turn.successor) if took >= limit.seconds else None
            judge(within("each_vip_is_taken_over", took, limit, who, lines))
        said = f"clients of {turn.successor} were {'' if turn.served else 'not '}served within {with_grace(seconds(10))} of its turn"
        judge(
            kept(
                "its_clients_are_served",
                turn.served,
                said,
                None if turn.served else blamed(Symptom.CONNECTIONS_SERVED, turn.successor),
            )
        )
    verify(seen.history, *universal(budget, BALANCER_FAILOVER, blamed))


@pytest.mark.rmq_scenario("G8")
def test_a_balancers_return_costs_no_outage_of_its_own(observe, blamed):
    seen = observe(each_balancer_has_its_turn)

    tried(not seen.unseen, seen.unseen)
    count = seen.interrupted_by_return
    cost = f"{count} interruption{'s' if count != 1 else ''}, budget 0"
    said = f"the return of {seen.turns[0].failed} cost {cost}; it was watched for {seen.watched:g} s"
    judge(
        kept(
            "the_return_interrupts_nobody",
            not count,
            said,
            blamed(Symptom.RETURN, seen.turns[0].failed) if count else None,
        )
    )


@pytest.mark.rmq_scenario("G1")
@experiment(seconds=1, symptoms=[Symptom.IDLE_CLIENT])
def test_an_idle_client_survives_ninety_seconds(patience, blamed):
    judge(blame(patience.await_verdict(idle_client_survives, SURVIVED), blamed(Symptom.IDLE_CLIENT)))


@pytest.mark.rmq_scenario("G2")
@experiment(seconds=1, symptoms=[Symptom.SILENT_CLIENT])
def test_a_client_that_falls_silent_is_noticed(patience, budget, blamed):
    judge(
        blame(
            patience.await_verdict(silent_client_is_noticed, budget.of(SILENT_CLIENT, "noticed")),
            blamed(Symptom.SILENT_CLIENT),
        )
    )


@pytest.mark.rmq_scenario("G11")
@experiment(seconds=1)
def test_everything_that_the_files_declare_is_still_on_every_node_at_the_end(whole, rmq_stack, blamed):
    tried(
        faults_since_it_was_built(rmq_stack.timeline.events),
        "no fault of this session has struck this stack: run it behind scenarios that do, in one session",
    )
    everything_is_whole(whole, blamed)


def faults_since_it_was_built(events):
    built = max((e.at for e in events if e.kind == "note" and e.subject == "stack"), default=0.0)
    return [e for e in events if e.kind == "fault.gone" and e.at > built]


def everything_is_whole(seen, blamed):
    everybody = max(seen.members.values(), key=len)
    alone = [node for node, peers in seen.members.items() if peers != everybody or len(peers) < len(seen.members)]
    missing = seen.missing
    more = f" and {len(missing) - 3} more" if len(missing) > 3 else ""
    gone = f"{len(missing)} are not there, budget 0: {'; '.join(missing[:3])}{more}"
    judge(
        observed(
            "members_are_whole",
            not alone,
            f"members as each node sees them: {format_names({n: len(p) for n, p in seen.members.items()})}, each has to see all",
        ),
    )
    if seen.declared:
        found = gone if missing else f"all {seen.declared} of them, on each node"
        judge(kept("declared_things_are_there", not missing, found, blamed(Symptom.DECLARED_THINGS)))
    if seen.declares_users:
        found = f"{format_count(len(seen.permitted_users), 'user')} of the configuration with permissions in a vhost, 1 is needed"
        judge(kept("somebody_can_log_in", seen.permitted_users, found, blamed(Symptom.LOGINS)))
