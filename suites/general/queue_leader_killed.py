"""Kills the leader of one user queue of each kind under load, then leaves the queues without consumers.

A *target* is a queue and the route by which the load reaches it. Targets of one *kind* are defined alike, so one stands
for all.

Quorum queue leaders are first moved to one broker. Classic queues and streams are not moved, so each other broker that
leads one is killed in a separate round. The broker returns to a backlog, which exposes mirrors that do not synchronise.
The brokers that run shovels are killed last, in rounds of their own.

The experiment ``kill_leader_node`` may share one of the kills.
"""

from __future__ import annotations

from pytest_rmqha.probes.definitions.shovels import fail_over_shovels
from pytest_rmqha.probes.queues.leader_kills import LeaderKills, await_next_kill, plan_kills
from pytest_rmqha.probes.queues.leader_loss import choose_victim
from pytest_rmqha.probes.queues.round_load import start_round
from pytest_rmqha.testing import Stage, Symptom, experiment, killed

from ..node_failure.leader_killed import LEADER_KILL, get_victim


@experiment(
    seconds=28,
    faults=[killed],
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.SESSIONS, Symptom.SYNCHRONISED],
    under_load=True,
    companion=LEADER_KILL,
)
def kill_leaders_of_user_queues(stage: Stage) -> LeaderKills:
    """Kill one broker after another, until each kind of queue has lost its leader or the stack has not recovered."""
    with plan_kills(stage) as kills:
        _kill_leaders(stage, kills)
        if kills.shovels.working:
            fail_over_shovels(stage, kills.shovels, may_kill=await_next_kill(stage, kills.rounds[-1]))
    return kills


def _kill_leaders(stage: Stage, kills: LeaderKills) -> None:
    """Kill one broker per round. There is at least one round, even if no queue of the user can be loaded."""
    serving = stage.find_serving_brokers()
    # The other brokers are put to the test only if one with clients is killed.
    first_victim = None if serving == stage.cluster.nodes else serving[0]
    max_rounds = len(stage.cluster.nodes) + 1
    for number in range(max_rounds):
        required_victim = first_victim if number == 0 else None
        victim, targets = choose_victim(stage, kills.pending, required_victim, preferred=get_victim(stage.cluster))

        with stage.sharing.offer(), start_round(stage, victim, targets) as load:
            kill = killed(stage.cluster, victim)
            if load.may_share_kill:
                stage.sharing.before_fault(kill)
            load.require_leader()
            with stage.chaos.inject(kill):
                outage = load.observe_outage()
            observed = load.read_back(outage)

        kills.record(observed, targets)
        if not kills.pending or not await_next_kill(stage, observed):
            break
