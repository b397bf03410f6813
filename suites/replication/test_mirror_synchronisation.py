"""Mirror synchronisation. Scenarios that do not depend on mirroring also cover quorum queues."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import pytest

from pytest_rmqha.probes.queues.failover import await_replicas
from pytest_rmqha.probes.queues.published_bugs import advise_upgrade
from pytest_rmqha.probes.queues.stalled_leader import explaining_stalled_leader
from pytest_rmqha.probes.queues.unreplicated_queues import MISMATCHED_POLICY, MISNAMED, NAMED
from pytest_rmqha.probes.waits import await_connected, count_delivered
from pytest_rmqha.testing import (
    BROKER_KILL,
    BudgetSpent,
    ClientEventKind,
    EventKind,
    History,
    Node,
    Replicas,
    Stage,
    Stream,
    Verdict,
    Workload,
    app_stopped,
    check,
    drained_and_stopped,
    experiment,
    find_clients,
    format_groups,
    format_names,
    judge,
    loss_is_seen,
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    poll_until,
    require,
    scenario,
    seconds,
    stopped,
    verify,
    watch_for,
)

from ..node_failure import unacknowledged_messages as unsettled
from ..node_failure.leader_killed import kill_leader_node

pytestmark = pytest.mark.rmq_requires("majority")

FILLED = 500  # messages that are published before the first restart
DRAINED_QUEUES = 8  # the bug of S15 spares about every second queue
WAITING_CONSUMERS = ("waiting.1", "waiting.2")
REFRESHED_WITHIN = 6  # seconds
ADDED = 200  # messages that are published while the first node is down
ALWAYS_PROMOTE: dict[str, Any] = {"ha_promote_on_shutdown": "always", "ha_promote_on_failure": "always"}
UNSAFE = {"ha_mode": "nodes", "ha_sync_mode": "manual", **ALWAYS_PROMOTE}


@dataclass(frozen=True)
class ManualSyncRestarts:
    """Message counts of the queues "synced" and "unsynced"."""

    confirmed: dict[str, int]
    left: dict[str, int]  # while the second node was stopped
    unsynced: Stream | None  # None if that queue was not declared
    unsynced_replicas_before_second: int  # mirrors that were still empty after the first restart
    history_of_synced: History


@experiment(seconds=29, faults=[stopped])
def two_restarts_with_and_without_a_sync_between(stage: Stage) -> ManualSyncRestarts:
    """Restart the only two nodes of a queue in turn, under manual synchronisation and unconditional promotion.

    The queue loses its messages unless it is synchronised between the restarts. Only demonstrations show that loss.
    """
    _, first, second, *_ = stage.cluster.nodes  # spare node 1: G1's idle clients need 90 s without a fault
    cluster = stage.cluster
    queues = ("unsynced", "synced") if stage.demonstrates else ("synced",)
    for queue in queues:
        stage.mirrored(queue, home=first, copies=2, ha_params=[first.name, second.name], **UNSAFE)
    workload = stage.workload(*queues)
    stage.expect_loss(workload.stream_of("unsynced"), reason="an unsynchronised mirror is promoted")
    workload.prepare()
    for queue in workload.queues:
        workload.publish_some(queue, FILLED)

    with stage.chaos.inject(stopped(cluster, first)):
        for queue in workload.queues:
            cluster.await_leader(queue, other_than=first, within=seconds(15))
    for queue in workload.queues:
        cluster.await_members(queue, first)

    # The restarted node now has empty mirrors. Synchronise only one queue before the other node stops.
    before_sync = cluster.replicas(queues[0])
    cluster.any_answering().api.queue_action(cluster.vhost, "synced", "sync")
    cluster.await_synced("synced", copies=2)
    with stage.chaos.inject(stopped(cluster, second)):
        left = {queue: _count_after_failover(stage, queue, second) for queue in workload.queues}

    for queue in workload.queues:
        workload.consume(queue)
    history = workload.collect()
    streams = {stream.queue: stream for stream in history.streams}
    return ManualSyncRestarts(
        confirmed={queue: stream.confirmed.count() for queue, stream in streams.items()},
        left=left,
        unsynced=streams.get("unsynced"),
        unsynced_replicas_before_second=len(before_sync.members - before_sync.in_sync),
        history_of_synced=replace(history, streams=(streams["synced"],)),
    )


def _count_after_failover(stage: Stage, queue: str, down: Node) -> int:
    """Return the queue's message count once it has a new leader and fresh statistics."""
    stage.cluster.await_leader(queue, other_than=down, within=seconds(15))
    return stage.cluster.settled_messages(queue, stage.cluster.any_answering(excluded=(down,)))


@scenario(
    "S1",
    kind="demonstration",
    title="restarts without synchronisation lose messages if unsynchronised mirrors may be promoted",
    situation="rolling restart, mirrors unsynchronised",
    expects="unsynced_restart",
    profile="nightly",
    requires=["mirroring_policy"],
    observes=[two_restarts_with_and_without_a_sync_between],
)
def test_two_restarts_without_sync_lose_all_messages(rmq_observe):
    """A queue on two nodes has ``ha-sync-mode: manual``, and ``always`` promotes on both shutdown and failure.
    Each node in turn, the leader's first, gets SIGTERM and restarts. All 500 confirmed messages must be lost."""
    restarts = rmq_observe(two_restarts_with_and_without_a_sync_between)

    require(
        restarts.confirmed["unsynced"] == FILLED,
        f"{restarts.confirmed['unsynced']} of {FILLED} messages were confirmed",
    )
    require(restarts.unsynced_replicas_before_second, "the mirror was synchronised before the second restart")

    left = restarts.left["unsynced"]
    judge(check("unsynchronised_queue_is_empty", left == 0, f"{left} of {FILLED} messages remained; expected 0"))
    judge(loss_is_seen(restarts.unsynced, at_least=FILLED))


@scenario(
    "S2",
    title="restarts keep all messages if the queue is synchronised manually in between",
    situation="rolling restart, manual synchronisation",
    expects="synced_restart",
    profile="nightly",
    requires=["mirroring_policy"],
    observes=[two_restarts_with_and_without_a_sync_between],
)
def test_two_restarts_with_manual_sync_keep_all_messages(rmq_observe):
    """A queue on two nodes has ``ha-sync-mode: manual``, and ``always`` promotes on both shutdown and failure.
    Each node in turn gets SIGTERM and restarts, with an explicit sync between. All 500 messages must remain."""
    restarts = rmq_observe(two_restarts_with_and_without_a_sync_between)

    require(
        restarts.confirmed["synced"] == FILLED, f"{restarts.confirmed['synced']} of {FILLED} messages were confirmed"
    )
    left = restarts.left["synced"]
    judge(check("all_messages_remain", left == FILLED, f"{left} of {FILLED} messages remained; all are required"))
    verify(restarts.history_of_synced, nothing_confirmed_is_lost, nothing_comes_from_nowhere)


@scenario(
    "S10",
    title="a queue with ha-mode: exactly 2 gets a new, unsynchronised mirror when its mirror is killed",
    situation="only mirror of a queue killed",
    traits=["dead_broker", "kills_broker"],
    requires=["mirroring_policy", "quorum"],
    observes=[kill_leader_node],
)
def test_killed_mirror_is_replaced_under_ha_mode_exactly(rmq_observe):
    """A non-empty queue has ``ha-mode: exactly``, ``ha-params: 2`` and manual sync. Its mirror's node gets SIGKILL."""
    kill = rmq_observe(kill_leader_node)

    victim = kill.victim
    before = kill.two_replicas_before.members
    after = kill.two_replicas_during.members
    new = after - before
    in_sync = kill.two_replicas_during.in_sync
    has_left = victim in before and victim not in after
    is_replaced = has_left and len(before) == len(after) == 2
    replica_reason = (
        f"replicas: {format_names(before)}, then {format_names(after)}; "
        f"expected 2, first with and then without {victim}"
    )
    mirror_reason = (
        f"expected a new, unsynchronised mirror; new: {format_names(new)}; synchronised: {format_names(in_sync)}"
    )
    judge(
        check("killed_mirror_is_replaced", is_replaced, replica_reason),
        check("new_mirror_is_unsynchronised", new and new.isdisjoint(in_sync), mirror_reason),
    )
    rmq_observe.verify_safety(kill.history)
    require(not kill.may_be_replaced_late, "the new mirror was too close to its limit for a shared kill; run S10 alone")


@scenario(
    "S3",
    title="restarts keep all messages with ha-sync-mode: automatic",
    situation="rolling restart, automatic synchronisation",
    profile="nightly",
    requires=["mirroring_policy", "quorum"],
    seconds=38,
    faults=[stopped],
)
def test_two_restarts_with_automatic_sync_keep_all_messages(rmq_stage):
    """A queue on two nodes has ``ha-sync-mode: automatic``, and ``always`` promotes on both shutdown and failure.
    Each node in turn gets SIGTERM and restarts. The first must catch up by itself, then deliver everything."""
    cluster = rmq_stage.cluster
    first, second, third, *_ = cluster.nodes
    workload = rmq_stage.workload_led_by(third)
    pair = [first.name, second.name]
    queue = rmq_stage.mirrored("automatic", home=first, copies=2, ha_mode="nodes", ha_params=pair, **ALWAYS_PROMOTE)
    workload.prepare()
    workload.publish_some(queue, FILLED, stream="filled")

    with workload.running():
        with rmq_stage.chaos.inject(stopped(cluster, first)):
            interim_leader = cluster.await_leader(queue, other_than=first, within=seconds(15))
            in_sync = cluster.replicas(queue, interim_leader).in_sync
            workload.publish_some(queue, ADDED, stream="more")
            workload.await_progress(within=seconds(15))
        what = f"{queue} to synchronise automatically on {first}, {second}"
        await_replicas(cluster, queue, lambda replicas: replicas.in_sync >= set(pair), what, limit=30)
        with rmq_stage.chaos.inject(stopped(cluster, second)):
            leader = cluster.await_leader(queue, other_than=second, within=seconds(15)).name
            kept = consume_backlog(workload, queue)
            workload.await_progress(within=seconds(15))

    confirmed = sum(stream.confirmed.count() for stream in workload.history.streams if stream.queue == queue)
    require(confirmed == FILLED + ADDED, f"{confirmed} of {FILLED + ADDED} messages were confirmed")
    require(in_sync == {second.name}, f"{second.name} was not the only synchronised replica")
    require(interim_leader.name == second.name, f"{second.name} did not lead while {first.name} was stopped")
    judge(
        check("restarted_node_leads", leader == first.name, f"{leader} led at the second stop; expected {first.name}"),
        check("all_messages_remain", kept == confirmed, f"{kept} of {confirmed} messages remained on {first.name}"),
    )
    rmq_stage.verify_service(workload.history)


def consume_backlog(workload: Workload, queue: str) -> int:
    """Consume both streams and return the number of messages delivered. A shortfall is not an error here."""
    workload.consume(queue)
    return poll_until(
        lambda: count_delivered(workload, "filled") + count_delivered(workload, "more"),
        lambda count: count == FILLED + ADDED,
        what=f"all {FILLED + ADDED} messages of {queue} to be delivered by its remaining node",
        within=seconds(15),
    )


POLICY = "replicas"
OLDER_QUEUE = "mirrored.later"  # declared before any policy
NEWER_QUEUE = "mirrored.from-birth"  # declared under the first policy
FRESH_QUEUE = "mirrored.born-under"  # the prefix of the queues that are declared after each change of the policy


@scenario(
    "S12",
    title="replicas follow a mirroring policy that is set, changed and removed under load",
    situation="mirroring policy changed under load",
    profile="nightly",
    requires=["mirroring_policy"],
    seconds=16,
    faults=[],
)
def test_replicas_follow_a_policy_that_is_set_changed_and_removed_under_load(rmq_stage):
    """No fault is injected, because removing replicas, including the leader's, is the risk under test."""
    cluster = rmq_stage.cluster
    home = cluster.nodes[0]
    nodes_without_policy = cluster.replicas(cluster.declare(OLDER_QUEUE, home=home)).members
    cluster.policy(POLICY, f"^{NEWER_QUEUE}$", ha_mode="exactly", ha_params=2, ha_sync_mode="automatic")
    cluster.declare(NEWER_QUEUE, home=home)
    initial_replicas = await_policy(rmq_stage, "policy of exactly 2 before the queue", NEWER_QUEUE, has_two_members)
    workload = rmq_stage.workload(OLDER_QUEUE, NEWER_QUEUE)
    placements = {}  # the title of a change -> queue -> the nodes of its replicas
    changes = list_policy_changes(cluster.nodes)

    with workload.running():
        rmq_stage.begin_disturbance()
        for number, change in enumerate(changes):
            placements[change.title] = change_policy(rmq_stage, workload, change, number)
            workload.await_progress(within=seconds(15))

    require(nodes_without_policy == {home.name}, f"without a policy the queue was not on {home.name} alone")

    reason = f"a new queue is on {format_names(initial_replicas.members)}; expected 2 nodes"
    judge(check("new_queue_follows_the_policy", len(initial_replicas.members) == 2, reason))

    for queue in (OLDER_QUEUE, NEWER_QUEUE, FRESH_QUEUE):
        nodes_by_policy = {title: nodes_by_queue[queue] for title, nodes_by_queue in placements.items()}
        judge(check_placements(cluster.nodes, queue, nodes_by_policy))
    rmq_stage.verify_service(workload.history, situation=BROKER_KILL)


def check_placements(nodes: Sequence[Node], queue: str, nodes_by_policy: Mapping[str, frozenset[str]]) -> Verdict:
    """Check that the queue had the replicas that each policy prescribes, and a single one without a policy."""
    home, second, third, *_ = nodes
    follows_policies = (
        nodes_by_policy["all"] == {node.name for node in nodes}
        and len(nodes_by_policy["exactly 2"]) == 2
        and nodes_by_policy["nodes with the leader"] == {home.name, third.name}
        and nodes_by_policy["nodes without the leader"] == {second.name, third.name}
    )

    final_nodes = nodes_by_policy["removed"]
    # Removing the policy moves no existing queue, but one that is declared afterwards may be anywhere.
    is_in_place = queue == FRESH_QUEUE or final_nodes < {second.name, third.name}
    follows_removal = len(final_nodes) == 1 and is_in_place

    reason = f"replicas of {queue}, by policy: {format_groups(nodes_by_policy)}"
    return check("replicas_follow_the_policy", follows_policies and follows_removal, reason)


@dataclass(frozen=True)
class PolicyChange:
    """A policy change and the replicas that must result from it."""

    title: str
    definition: Mapping[str, object] | None  # None removes the policy
    wanted: Callable[[Replicas], bool]


def has_two_members(replicas: Replicas) -> bool:
    return len(replicas.members) == 2


def place_on(title: str, *names: str) -> PolicyChange:
    definition = {"ha_mode": "nodes", "ha_params": list(names)}
    return PolicyChange(title, definition, lambda replicas: replicas.members == set(names))


def list_policy_changes(nodes: Sequence[Node]) -> tuple[PolicyChange, ...]:
    """Return the changes in the order in which they are applied to queues that the first node leads."""
    home, second, third, *_ = nodes
    return (
        PolicyChange("all", {"ha_mode": "all"}, lambda replicas: len(replicas.members) == len(nodes)),
        PolicyChange("exactly 2", {"ha_mode": "exactly", "ha_params": 2}, has_two_members),
        place_on("nodes with the leader", home.name, third.name),
        # A change that both adds a mirror and removes the leader often stalls the queue (docs/known-behaviour.md).
        place_on("nodes with one more", home.name, second.name, third.name),
        place_on("nodes without the leader", second.name, third.name),
        PolicyChange("removed", None, lambda replicas: replicas.members == {replicas.leader}),
    )


def change_policy(stage: Stage, workload: Workload, change: PolicyChange, number: int) -> dict[str, frozenset[str]]:
    """Apply the change. Return the nodes of each loaded queue, and as ``FRESH_QUEUE`` those of a new queue."""
    cluster = stage.cluster
    if change.definition is None:
        cluster.any_answering().api.ask("DELETE", f"policies/{cluster.vhost}/{POLICY}", timeout=15)
    else:
        cluster.policy(POLICY, r"^mirrored\.", ha_sync_mode="automatic", **change.definition)
    stage.timeline.add(EventKind.NOTE, f"policy: {change.title}")
    nodes = {queue: await_policy(stage, change.title, queue, change.wanted).members for queue in workload.queues}
    fresh = cluster.declare(f"{FRESH_QUEUE}-{number}")
    nodes[FRESH_QUEUE] = await_policy(stage, change.title, fresh, change.wanted).members
    # Delete it before the next change: a policy that moves five leaders at once can stall one of the queues.
    cluster.any_answering().api.ask("DELETE", f"queues/{cluster.vhost}/{fresh}", timeout=15)
    return nodes


def await_policy(stage: Stage, title: str, queue: str, wanted: Callable[[Replicas], bool]) -> Replicas:
    def is_applied(replicas: Replicas) -> bool:
        return wanted(replicas) and replicas.leader in replicas.members and replicas.in_sync >= replicas.members

    what = f"synchronised replicas of {queue} that match the policy ({title})"
    with stage.timeline.waiting("the replicas to match the policy"), explaining_stalled_leader(stage, queue):
        return await_replicas(stage.cluster, queue, is_applied, what, limit=20)


@scenario(
    "S13",
    kind="demonstration",
    title="a policy whose pattern does not match a queue leaves it unmirrored",
    situation="policy pattern not matching the queue",
    profile="nightly",
    requires=["mirroring_policy", "quorum"],
    observes=[unsettled.kill_leader_with_unsettled_messages],
)
def test_a_policy_whose_pattern_matches_nothing_mirrors_nothing(rmq_observe):
    """A policy with ``ha-mode: all`` and the pattern ``^ha-`` matches ``ha-payments``, but misses ``payments.ha``.
    Their node gets SIGKILL. The missed queue must have no mirror, and be reported as down or inaccessible."""
    kill = rmq_observe(unsettled.kill_leader_with_unsettled_messages)
    pair = kill.misnamed  # NAMED matches the pattern and serves as the control; MISNAMED does not

    require(MISMATCHED_POLICY in pair.policies_in_vhost, f"the vhost has no policy {MISMATCHED_POLICY}")
    require(pair.policy_in_force[NAMED] == MISMATCHED_POLICY, f"{MISMATCHED_POLICY} does not apply to {NAMED}")
    require(
        len(pair.copies[NAMED]) == 3 and pair.matched_queue_leader != kill.victim,
        f"{NAMED} is on {format_names(pair.copies[NAMED])}; it needs 3 replicas and a leader other than {kill.victim}",
    )

    policy = pair.policy_in_force[MISNAMED]
    nodes = pair.copies[MISNAMED]
    response = pair.passive_response
    is_unmirrored = not policy and nodes == {kill.victim}
    is_unavailable = "down or inaccessible" in response
    reason = f"{MISNAMED} must be unmirrored, and unavailable while {kill.victim} is down; policy: {policy or 'none'}; "
    reason += f"replicas: {format_names(nodes)}; response: {response}"
    judge(check("a_policy_that_matches_nothing_mirrors_nothing", is_unmirrored and is_unavailable, reason))
    rmq_observe.verify_service(kill.history)


@scenario(
    "S14",
    title="acknowledged and purged messages do not reappear after a failover",
    situation="leader killed after acks and a purge",
    traits=["kills_broker"],
    profile="nightly",
    requires=["quorum"],
    observes=[unsettled.kill_leader_with_unsettled_messages],
)
def test_acknowledged_and_purged_messages_stay_gone_after_failover(rmq_observe):
    """Half of one replicated queue is acknowledged and another is purged, and then their leader's node gets SIGKILL.
    The new leaders must deliver only the other half, and the messages that are published after the purge."""
    kill = rmq_observe(unsettled.kill_leader_with_unsettled_messages)

    require(kill.acked == unsettled.HALF, f"{kill.acked} of {unsettled.HALF} messages were acknowledged")

    delivered = kill.remaining_delivered
    expected = (unsettled.HALF, unsettled.SENT_AFTER_PURGE)
    remaining_reason = (
        f"deliveries of unacknowledged messages and of those sent after the purge: {delivered}; expected {expected}"
    )
    settled_reason = f"deliveries of acknowledged or purged messages: {format_names(kill.came_back)} (limit 0)"
    judge(
        check("remaining_messages_are_delivered", delivered == expected, remaining_reason),
        check(
            "settled_messages_do_not_return",
            kill.came_back == dict.fromkeys(unsettled.SETTLED_STREAMS, 0),
            settled_reason,
        ),
    )
    rmq_observe.verify_service(kill.history)


@scenario(
    "S15",
    title="queues with two mirrored copies keep their backlog when their leader is drained and restarted",
    situation="leader of queues with one mirror drained",
    profile="nightly",
    requires=["mirroring_policy", "majority"],
    seconds=25,
    faults=[drained_and_stopped],
)
def test_queues_with_two_copies_keep_their_backlog_when_the_leader_is_drained(rmq_stage):
    """The leader of eight queues under ``ha-mode: exactly``, ``ha-params: 2`` is drained, and then gets SIGTERM.
    Before 3.8.12, a drain could hand a queue to the broker without a copy (rabbitmq-server 2749)."""
    victim = rmq_stage.cluster.nodes[1]
    names = [f"ha.two.{number}" for number in range(DRAINED_QUEUES)]
    queues = [rmq_stage.mirrored(name, home=victim, ha_mode="exactly", ha_params=2) for name in names]
    workload = rmq_stage.workload()
    workload.prepare()
    workload.require_messages_at_risk()
    rmq_stage.fill_queues(workload, queues, FILLED)

    with rmq_stage.chaos.inject(drained_and_stopped(rmq_stage.cluster, victim)):
        for queue in queues:
            rmq_stage.cluster.await_leader(queue, other_than=victim, within=seconds(15))
    for queue in queues:
        workload.consume(queue, timed=False)

    loss = nothing_confirmed_is_lost(workload.collect())
    judge(advise_upgrade(loss, victim.version, fixed_in="3.8.12", issue=2749))


@scenario(
    "S16",
    title="a mirrored queue with a single active consumer keeps running when another broker restarts",
    situation="mirror restarted, single active consumer",
    profile="nightly",
    requires=["mirroring_policy", "majority"],
    seconds=20,
    faults=[app_stopped],
)
def test_queue_with_single_active_consumer_keeps_running_when_a_mirror_restarts(rmq_stage):
    """A mirrored queue has one active consumer and two that wait. A mirror's broker gets ``stop_app`` and returns.
    Before 3.8.17, its return crashed the queue's leader (rabbitmq-server 3072)."""
    cluster = rmq_stage.cluster
    leader, victim, *_ = cluster.nodes
    cluster.policy("single", "^ha[.]single$", ha_mode="all", ha_sync_mode="automatic")
    queue = cluster.declare("ha.single", home=leader, x_single_active_consumer=True)
    cluster.await_synced(queue, copies=len(cluster.nodes))
    workload = rmq_stage.workload(queue, host=leader.address, rate=20, quiet_clients=False)

    with workload.running():
        for role in WAITING_CONSUMERS:
            workload.consume(queue, role=role, timed=False)
            await_connected(workload, role)
        with rmq_stage.chaos.inject(app_stopped(cluster, victim)):
            workload.await_progress(within=seconds(15))
        try:
            cluster.await_synced(queue, copies=len(cluster.nodes))
        except BudgetSpent:
            last_leader = cluster.replicas(queue).leader
            if last_leader == leader.name:  # otherwise it has crashed, which is judged below
                raise
        else:
            watch_for(REFRESHED_WITHIN, "the returning broker to ask the queues for their consumers")
            last_leader = cluster.replicas(queue).leader

    cancelled = find_clients(rmq_stage.events, ClientEventKind.CANCELLED)
    reason = f"the queue was led by {leader.name}, then by {last_leader}; cancelled: {format_names(cancelled)}"
    keeps_running = check("queue_keeps_running", last_leader == leader.name and not cancelled, reason)
    judge(advise_upgrade(keeps_running, leader.version, fixed_in="3.8.17", issue=3072))
    rmq_stage.verify_safety(workload.history)
