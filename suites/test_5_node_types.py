"""Chapter 5 on clusters with RAM nodes (``3node-ram``, ``2disc1ram``): the roles and limits of disc and RAM nodes.

RAM nodes keep definitions only in memory, so the cluster restarts from what a disc node last wrote, and a RAM node
cannot boot alone. A change of type resets the node.
"""

from dataclasses import dataclass, replace

import pytest
from experiments.node_failure.leader_killed import declare_everything, exported_names
from experiments.restart.start_alone import FailedBoot, start_stopped_nodes, start_timed, watch_failing_boot

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.testing import (
    BROKER_KILL,
    Cluster,
    History,
    Node,
    NoVerdict,
    ServiceState,
    Stage,
    ToolFailed,
    Verdict,
    app_stopped,
    build_checkers,
    experiment,
    format_count,
    format_groups,
    format_names,
    format_remaining,
    grow_replicas,
    join_by_hand,
    judge,
    killed,
    left_by_reset,
    require,
    require_confirmed,
    seconds,
    start_in_order,
    stopped,
    stopped_whole,
    type_changed,
    verify,
)

pytestmark = [pytest.mark.rmq_requires("three_nodes", "quorum", "ram", "disposable"), pytest.mark.rmq_profile("weekly")]

DISC, RAM = "disc", "ram"
ALONE, REPLICATED = "on.one.broker", "on.every.broker"
EARLY, LATE = "before.its.death", "after.its.death"
MESSAGES = 100
NO_PEER_ERROR = "failed_to_cluster_with"
"""The boot error of a RAM node without peers (``change_extra_db_nodes`` in rabbit_mnesia.erl, v3.10.8)."""
PERSISTENT, TRANSIENT = 100, 40
ONLY_DISC_NODE = "only disc node"
"""Appears in the refusal as prose, or in the name of an error (``resetting_only_disc_node``)."""

ALLOW_FAILED_START = pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="a RAM node cannot boot without a peer; the service manager restarts it",
)


@pytest.mark.parametrize(
    "_disc_nodes",
    [
        pytest.param(
            "one_disc", marks=[pytest.mark.rmq_scenario("C2", kind="promise"), pytest.mark.rmq_requires("one_disc")]
        ),
        pytest.param("two_discs", marks=[pytest.mark.rmq_scenario("C3"), pytest.mark.rmq_requires("two_discs")]),
    ],
)
@experiment(seconds=35)
def test_cluster_accepts_declarations_while_a_disc_node_is_down(rmq_stage, rmq_budget, rmq_diagnose, _disc_nodes):
    """A disc node is killed, and a RAM node receives declarations. Once it is back, every node must export them."""
    cluster = rmq_stage.cluster
    victim, keeper = nodes_of_type(cluster, DISC)[0], nodes_of_type(cluster, RAM)[0]
    workload = rmq_stage.workload_led_by(victim)
    declared, refused = {}, ""

    with workload.running():
        cluster.await_written("quorum.load")
        with rmq_stage.chaos.inject(killed(cluster, victim)):
            workload.await_progress(within=seconds(15))
            try:
                declared = declare_everything(cluster, keeper, f"during.{rmq_stage.started:.0f}")
            except ToolFailed as error:
                refused = str(error)
    exports = {str(node): exported_names(node, cluster.vhost) for node in cluster.nodes}

    missing = {node: [name for kind in declared for name in declared[kind] - exports[node][kind]] for node in exports}
    accepted = f"a RAM node accepted {format_count(sum(map(len, declared.values())), 'declaration')}"
    outcome = f"a declaration was refused ({refused})" if refused else accepted
    reason = f"{outcome} while {victim} was down; every node must have them; missing: {format_groups(missing)}"
    judge(observed("declarations_succeed_without_disc_node", bool(declared) and not any(missing.values()), reason))
    verify(workload.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@dataclass(frozen=True, kw_only=True)
class RestartAfterDiscLoss:
    """Persistent messages in two durable queues on a RAM node, one declared after a disc node was killed."""

    ram_alone: FailedBoot  # the RAM node that was started first
    confirmed: dict[str, int]
    left: dict[str, int | None]  # None if the queue no longer exists


@experiment(seconds=90)
def kill_disc_node_then_restart_cluster(stage: Stage) -> RestartAfterDiscLoss:
    cluster = stage.cluster
    (first_disc, *discs), rams = nodes_of_type(cluster, DISC), nodes_of_type(cluster, RAM)
    home = rams[0]
    workload = stage.workload(cluster.declare(EARLY, home=home), quiet_clients=False)
    if not discs:
        stage.expect_loss(LATE, reason="only RAM nodes know the queue")
    workload.prepare()
    stage.fill_queues(workload, [EARLY], MESSAGES)
    seen: list[FailedBoot] = []
    needed = discs[-1] if discs else first_disc

    def start_a_ram_node_first() -> None:
        try:
            if home.state() != ServiceState.RUNNING:
                seen.append(watch_failing_boot(home, start_timed(home), failed=NO_PEER_ERROR, remedy=""))
        finally:
            start_in_order((needed, first_disc))
            start_stopped_nodes((home, *rams), needed)

    first_disc.flush_metadata()
    with stage.chaos.inject(killed(cluster, first_disc)):
        cluster.declare(LATE, home=home)
        stage.fill_queues(workload, [LATE], MESSAGES)
        confirmed = {queue: workload.progress()[queue][0] for queue in (EARLY, LATE)}
        others = stopped_whole(cluster, stop=(*rams, *discs), start=(home,))
        title = f"the remaining brokers stopped, and the RAM node {home} started first"
        with stage.chaos.inject(replace(others, title=title, heal=start_a_ram_node_first)):
            pass
    left = {queue: cluster.count_remaining(queue, home) for queue in (EARLY, LATE)}
    workload.read_back(left)
    return RestartAfterDiscLoss(ram_alone=seen[0], confirmed=confirmed, left=left)


@ALLOW_FAILED_START
@pytest.mark.rmq_scenario("C2")
@pytest.mark.rmq_requires("one_disc")
def test_restart_loses_queues_declared_while_the_only_disc_node_is_down(rmq_observe):
    """The disc node gets SIGKILL, a durable queue is filled on a RAM node, the RAM nodes get SIGTERM, and all restart.
    That queue must be gone, while one that was declared before the kill must keep its 100 messages."""
    seen = rmq_observe(kill_disc_node_then_restart_cluster)

    judge(*check_remaining_messages(seen, late=None))


@ALLOW_FAILED_START
@pytest.mark.rmq_scenario("C3")
@pytest.mark.rmq_requires("two_discs")
def test_restart_keeps_queues_declared_while_one_of_two_disc_nodes_is_down(rmq_observe):
    """One disc node gets SIGKILL, a durable queue is filled on the RAM node, the rest get SIGTERM, and all restart.
    The disc node that stopped last boots before the other. That queue and an older one must keep their messages."""
    seen = rmq_observe(kill_disc_node_then_restart_cluster)

    judge(*check_remaining_messages(seen, late=MESSAGES))


@ALLOW_FAILED_START
@pytest.mark.rmq_scenario("B11")
def test_a_ram_node_that_starts_first_can_not_boot_and_says_so(rmq_observe):
    """With every node down, a RAM node is started alone. It must log ``failed_to_cluster_with`` and serve no client."""
    seen = rmq_observe(kill_disc_node_then_restart_cluster)

    alone = seen.ram_alone
    reason = f"a RAM node that starts alone must fail and log why: {alone}"
    judge(observed("ram_node_cannot_boot_alone", alone.logged_failure and not alone.served, reason))


@dataclass(frozen=True, kw_only=True)
class TypeChange:
    """The effect of the change on node types and persistent messages."""

    history: History
    changed: str
    types: tuple[dict[str, str], ...]  # by node: before, during and after the change
    confirmed: dict[str, int]  # by queue, before the first change
    left: dict[str, int | None]  # by queue, after it; None if the queue no longer exists


@experiment(seconds=60)
def change_ram_node_to_disc_and_back(stage: Stage) -> TypeChange:
    cluster = stage.cluster
    node, keeper = nodes_of_type(cluster, RAM)[0], nodes_of_type(cluster, DISC)[0]
    before = read_node_types(cluster)
    parked = cluster.declare(ALONE, home=node), stage.replicated(REPLICATED, home=node)
    workload = stage.workload_led_by(keeper)
    workload.prepare()
    stage.expect_loss(ALONE, reason="their only replica is on the node that changes its type")
    confirmed = stage.fill_queues(workload, parked, MESSAGES)

    with workload.running():
        with stage.chaos.inject(type_changed(cluster, node, DISC, through=keeper)):
            during = read_node_types(cluster)
            left = {queue: cluster.count_remaining(queue, keeper) for queue in parked}
            workload.await_progress(within=seconds(15))
        workload.consume(REPLICATED)
    workload.leave_out(lambda stream: stream == ALONE)
    types = before, during, read_node_types(cluster)
    return TypeChange(history=workload.history, changed=str(node), types=types, confirmed=confirmed, left=left)


@pytest.mark.rmq_scenario("C8", kind="promise")
def test_a_ram_node_becomes_a_disc_node_and_back_and_what_others_have_is_kept(rmq_observe, rmq_budget, rmq_diagnose):
    """``change_cluster_node_type`` runs twice under load. A replicated queue that the node led must keep its messages."""
    seen = rmq_observe(change_ram_node_to_disc_and_back)

    before, _, after = seen.types
    reported = tuple(types[seen.changed] for types in seen.types)
    types = f"{seen.changed} was {', then '.join(reported)}; expected {RAM}, then {DISC}, then {RAM}"
    others = f"node types: {format_names(after)}; expected {format_names(before)}"
    left = f"{seen.left[REPLICATED] or 0} of {MESSAGES} messages remain in the replicated queue; all are required"
    judge(
        observed("node_type_changes", reported == (RAM, DISC, RAM), types),
        observed("node_types_are_restored", after == before, others),
        observed("replicated_messages_are_kept", seen.left[REPLICATED] == MESSAGES, left),
    )
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("C8", kind="demonstration")
def test_node_type_change_deletes_its_unreplicated_queues(rmq_observe):
    """``change_cluster_node_type disc`` resets a RAM node, so a durable classic queue that only it hosts must be gone."""
    seen = rmq_observe(change_ram_node_to_disc_and_back)

    require(seen.confirmed[ALONE] == MESSAGES, f"{seen.confirmed[ALONE]} of {MESSAGES} messages were confirmed")
    reason = f"{ALONE} existed only on {seen.changed} and must be gone; messages: {format_remaining(seen.left)}"
    judge(observed("unreplicated_queue_is_deleted", seen.left[ALONE] is None, reason))


@pytest.mark.rmq_scenario("C12")
@pytest.mark.rmq_requires("two_rams")
@experiment(seconds=35)
def test_a_durable_queue_on_a_ram_node_keeps_persistent_messages_and_ram_nodes_serve_clients(
    rmq_stage, rmq_budget, rmq_diagnose
):
    """One RAM node serves the load, while another, which hosts an unreplicated durable queue, is restarted."""
    cluster = rmq_stage.cluster
    rams = nodes_of_type(cluster, RAM)
    if len(rams) < 2:
        raise NoVerdict(f"{rams[0]} is the only RAM node; the scenario needs a second one to serve clients")
    home, front = rams[:2]
    queue = cluster.declare("durable.on.ram", home=home)
    workload = rmq_stage.workload_led_by(front, host=front.address)
    workload.prepare()
    rmq_stage.expect_loss("transient", reason="they are not written to disk")
    workload.publish_some(queue, PERSISTENT, stream="persistent")
    workload.publish_some(queue, TRANSIENT, stream="transient", persistent=False)
    cluster.await_messages(queue, PERSISTENT + TRANSIENT)

    with workload.running():
        publishers = {workload.stream_of(loaded) for loaded in workload.queues}
        served_by = {node for client, node in cluster.clients().items() if client in publishers}
        with rmq_stage.chaos.inject(stopped(cluster, home)):
            workload.await_progress(within=seconds(15))
        left = cluster.settled_messages(queue, front)
        workload.consume(queue)
    workload.leave_out(lambda stream: stream == "transient")

    require(served_by == {front.name}, f"{format_names(served_by)} served the load, not {front.name} alone")
    reason = f"{left} of {PERSISTENT + TRANSIENT} messages remain; expected the {PERSISTENT} persistent ones"
    judge(observed("a_ram_node_keeps_persistent_messages", left == PERSISTENT, reason))
    verify(workload.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("C13")
@pytest.mark.rmq_requires("links", "one_disc", "two_rams")
@experiment(seconds=60)
def test_the_last_disc_node_can_not_go_and_a_ram_node_joins_through_another(rmq_stage):
    """The last disc node can neither be reset nor become a RAM node. A reset node can join through a RAM node."""
    cluster = rmq_stage.cluster
    disc, (through, joins) = nodes_of_type(cluster, DISC)[0], nodes_of_type(cluster, RAM)[:2]
    before = read_node_types(cluster)

    with rmq_stage.chaos.inject(app_stopped(cluster, disc)):
        commands = "reset", f"change_cluster_node_type {RAM}"
        results = {command: disc.try_run("rabbitmqctl", *command.split()) for command in commands}
    cluster.await_rejoined(disc, within=seconds(60))
    with rmq_stage.chaos.inject(left_by_reset(cluster, rmq_stage.links, joins, through=disc, node_type=RAM)):
        join_by_hand(rmq_stage.links, joins, through=through, node_type=RAM)
        cluster.await_rejoined(joins, within=seconds(60))
        grow_replicas(joins, disc)
        after, members = read_node_types(cluster), {str(node): node.running_peers() for node in cluster.nodes}

    output = {command: f"{result.out} {result.err}" for command, result in results.items()}
    refused = all(results[c].code != 0 and ONLY_DISC_NODE in output[c].lower().replace("_", " ") for c in commands)
    answers = "; ".join(f"{c} exited with {results[c].code}: {' '.join(output[c].split())}" for c in commands)
    together = len(members) == len(before) and all(len(peers) == len(before) for peers in members.values())
    types = f"node types after joining through {through}: {format_names(after)}; expected {format_names(before)}"
    judge(
        observed("the_last_disc_node_stays", refused, f"{disc} must remain the disc node; {answers}"),
        observed("join_through_ram_node_succeeds", together and after == before, f"{types} in one cluster"),
    )


def check_remaining_messages(seen: RestartAfterDiscLoss, late: int | None) -> tuple[Verdict, ...]:
    """Check both queues after a cluster restart. ``late`` is the expected count of the one declared during the outage."""
    require_confirmed(seen.confirmed, MESSAGES)
    reason = f"messages: {format_remaining(seen.left)}; expected {format_remaining({EARLY: MESSAGES, LATE: late})}"
    return (
        observed("queue_known_to_disc_node_is_kept", seen.left[EARLY] == MESSAGES, reason),
        observed("later_queue_is_lost" if late is None else "later_queue_is_kept", seen.left[LATE] == late, reason),
    )


def read_node_types(cluster: Cluster) -> dict[str, str]:
    """Return the type of each broker, as reported by one of them."""
    view = cluster.any_answering().view()
    return {str(node): str(view[node.name].get("type", "")) for node in cluster.nodes}


def nodes_of_type(cluster: Cluster, kind: str) -> tuple[Node, ...]:
    """Return the nodes of this type. Raise NoVerdict if there is none."""
    node_types = read_node_types(cluster)
    found = tuple(node for node in cluster.nodes if node_types[str(node)] == kind)
    if not found:
        raise NoVerdict(f"the scenario needs a {kind} node, but the cluster has none")
    return found
