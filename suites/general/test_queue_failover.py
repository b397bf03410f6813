"""Promises about the user's own queues when the broker that leads them is killed.

Queues of one *kind* are defined alike, and one of them stands for all.
"""

from __future__ import annotations

import pytest

from pytest_rmqha.probes.queues.leader_kills import LeaderKills
from pytest_rmqha.probes.queues.leader_loss import Round
from pytest_rmqha.probes.queues.queue_checks import QueueChecks, require_judged
from pytest_rmqha.probes.queues.round_load import CROWD, CROWD_WITHIN, SERVED_WITHIN
from pytest_rmqha.testing import (
    BROKER_KILL,
    STALL_SYMPTOMS,
    Diagnoser,
    Oracle,
    Symptom,
    build_checkers,
    check,
    diagnose_all,
    format_list,
    judge,
    mark_time_limit,
    require,
    require_testable,
    scenario,
    verify,
    with_grace,
)

from .queue_leader_killed import kill_leaders_of_user_queues

pytestmark = pytest.mark.rmq_requires("two_nodes")


@scenario(
    "G4",
    title="each durable queue survives the loss of its home node",
    situation="queue's home node killed",
    traits=["dead_broker", "kills_broker"],
    on_servers=True,
    observes=[kill_leaders_of_user_queues],
)
def test_each_durable_queue_outlives_its_home_node(rmq_observe, queues, rmq_note):
    """The node that leads one of each kind of the user's queues gets SIGKILL under load, and is started again.
    Each queue must get a new leader, resynchronise its replicas and lose no confirmed message."""
    kills = rmq_observe(kill_leaders_of_user_queues)

    rmq_note(*kills.list_notes())
    for kill in kills.rounds:
        judge(
            queues.check_leaders(kill),
            queues.check_synchronised(kill, rmq_observe.diagnose(Symptom.SYNCHRONISED)),
            queues.check_live_messages(kill),
        )
        verify_service_except_loss(rmq_observe, kill, queues)
    require_every_kind(kills)


@scenario(
    "G12",
    title="confirmed messages are kept for as long as a failover may take",
    situation="consumers absent during a failover",
    traits=["dead_broker", "kills_broker"],
    on_servers=True,
    observes=[kill_leaders_of_user_queues],
)
def test_backlog_is_kept_while_consumers_fail_over(rmq_observe, queues, rmq_note):
    """The node that leads the user's queues gets SIGKILL, and their consumers then stay away from a backlog for 20 s.
    No TTL, expiry or length limit may drop it, and no timer may do so within the longest outage that is allowed.
    A shovel within the cluster must lose no confirmed message when the node that runs it gets SIGKILL."""
    kills = rmq_observe(kill_leaders_of_user_queues)

    rmq_note(*kills.list_notes())
    judge(
        queues.check_backlog(kills.rounds),
        queues.check_timers(kills.plan.targets, *rmq_observe.budget.objectives.longest_absence),
        *kills.shovels.verdicts,
    )
    require_every_kind(kills)


@scenario(
    "G5",
    title="the remaining brokers can serve all clients when one is down",
    situation="one broker down",
    traits=["dead_broker", "kills_broker"],
    on_servers=True,
    observes=[kill_leaders_of_user_queues],
)
def test_remaining_brokers_serve_all_clients(rmq_observe, queues):
    """The leader of the user's queues gets SIGKILL, and stays down until the health checks have finished reacting.
    Publishers must then get confirms, and 24 new clients connect. A queue without a leader is left to G4."""
    kills = rmq_observe(kill_leaders_of_user_queues)

    for kill in kills.rounds:
        outcome = "served" if kill.served_again else "not served"
        reason = f"publishers were {outcome} within {with_grace(SERVED_WITHIN)} while {kill.victim} was down"
        diagnosis = diagnose_all(choose_diagnoser(kill, queues, rmq_observe.diagnose), STALL_SYMPTOMS[BROKER_KILL])
        publishers = check("survivors_serve_publishers", kill.served_again, reason, diagnosis)

        reason = f"{kill.crowd} of {CROWD} new clients were served while {kill.victim} was down; all are required"
        diagnosis = rmq_observe.diagnose(Symptom.CONNECTIONS_SERVED)
        clients = check("survivors_accept_clients", kill.crowd == CROWD, reason, diagnosis)

        judge(
            mark_time_limit(clients, CROWD_WITHIN),
            mark_time_limit(publishers, SERVED_WITHIN),
            queues.check_live_messages(kill),
        )
        verify_service_except_loss(rmq_observe, kill, queues)
    reason = (
        "the health checks were still reacting when the broker had to return. "
        "Shorten their intervals in every backend of the brokers, including that of the management port"
    )
    require_testable(all(kill.has_settled for kill in kills.rounds), reason)


def choose_diagnoser(kill: Round, queues: QueueChecks, diagnose: Diagnoser) -> Diagnoser:
    """Return the diagnoser of the clients' waits. If no queue had a leader, no balancer could have served them."""
    if len(kill.leaderless) < len(kill.led_after):
        return diagnose
    diagnosis = queues.diagnose_leaderless(kill)
    return lambda _symptom, host=None: diagnosis


def verify_service_except_loss(oracle: Oracle, kill: Round, queues: QueueChecks) -> None:
    """Make the standard checks, except that for loss: ``QueueChecks`` makes it, and can name the queue's own lines."""
    diagnose = choose_diagnoser(kill, queues, oracle.diagnose)
    _loss, *others = build_checkers(oracle.budget, BROKER_KILL, diagnose, prober=False)
    verify(kill.history, *others)


def require_every_kind(kills: LeaderKills) -> None:
    require_judged(kills.plan.unjudged)
    reason = f"{format_list(kills.skipped)} could not be loaded; the summary has the reasons"
    require_testable(not kills.plan.excess, reason)
    require(not kills.skipped, reason)
    require_testable(kills.plan.kinds, "none of the queues can be loaded; the summary lists them with the reasons")
