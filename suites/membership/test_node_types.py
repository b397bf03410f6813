"""Clusters with RAM nodes (``3node-ram``, ``2disc1ram``): the roles and limits of disc and RAM nodes.

RAM nodes keep definitions only in memory, so the cluster restarts from what a disc node last wrote, and a RAM node
cannot boot alone. A change of type resets the node.
"""

from collections.abc import Mapping

import pytest

from pytest_rmqha.probes.brokers.exports import NamesByKind, declare_everything, find_missing_names, read_exports
from pytest_rmqha.probes.brokers.members import DISC, RAM, list_nodes_of_type, read_node_types
from pytest_rmqha.testing import (
    BROKER_KILL,
    CommandResult,
    Node,
    ToolFailed,
    UnsupportedSetting,
    Verdict,
    app_stopped,
    check,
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
    scenario,
    seconds,
    stopped,
)

from .node_types import (
    EARLY_QUEUE,
    LATE_QUEUE,
    MESSAGES,
    REPLICATED,
    UNREPLICATED,
    RestartAfterDiscLoss,
    change_ram_node_to_disc_and_back,
    kill_disc_node_then_restart_cluster,
)

pytestmark = [
    pytest.mark.rmq_safety_checks,
    pytest.mark.rmq_requires("three_nodes", "quorum", "ram", "disposable"),
    pytest.mark.rmq_profile("weekly"),
]


# The numbers of messages in the durable queue of a RAM node that is restarted.
PERSISTENT = 100
TRANSIENT = 40

ONLY_DISC_NODE = "only disc node"
"""Appears in the refusal as prose, or in the name of an error (``resetting_only_disc_node``)."""

ALLOW_FAILED_START = pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="a RAM node cannot boot without a peer; the service manager restarts it",
)


# The parameter only carries the markers: the same test is another scenario on each topology.
@pytest.mark.parametrize(
    "_disc_nodes",
    [
        pytest.param(
            "one_disc", marks=[pytest.mark.rmq_scenario("C2", kind="promise"), pytest.mark.rmq_requires("one_disc")]
        ),
        pytest.param("two_discs", marks=[pytest.mark.rmq_scenario("C3"), pytest.mark.rmq_requires("two_discs")]),
    ],
)
@experiment(seconds=35, faults=[killed])
def test_cluster_accepts_declarations_while_a_disc_node_is_down(rmq_stage, _disc_nodes):
    """A disc node is killed, and a RAM node receives declarations. Once it is back, every node must export them."""
    cluster = rmq_stage.cluster
    victim = list_nodes_of_type(cluster, DISC)[0]
    keeper = list_nodes_of_type(cluster, RAM)[0]
    workload = rmq_stage.workload_led_by(victim)
    declared = {}
    refusal = None

    with workload.running():
        cluster.await_written("quorum.load")
        with rmq_stage.chaos.inject(killed(cluster, victim)):
            workload.await_progress(within=seconds(15))
            try:
                declared = declare_everything(cluster, keeper, user=f"during.{rmq_stage.started:.0f}")
            except ToolFailed as error:
                refusal = str(error)
    exports = read_exports(cluster)

    judge(check_declarations(victim, declared, exports, refusal))
    rmq_stage.verify_service(workload.history)


def check_declarations(
    victim: Node, declared: NamesByKind, exports: Mapping[str, NamesByKind], refusal: str | None
) -> Verdict:
    """Check that every node exports what was declared. After a ``refusal``, nothing counts as declared."""
    missing = find_missing_names(declared, exports)
    if refusal:
        outcome = f"a declaration was refused ({refusal})"
    else:
        count = sum(len(names) for names in declared.values())
        outcome = f"a RAM node accepted {format_count(count, 'declaration')}"
    reason = f"{outcome} while {victim} was down; every node must have them; missing: {format_groups(missing)}"
    is_complete = bool(declared) and not any(missing.values())
    return check("declarations_succeed_without_disc_node", is_complete, reason)


def check_remaining_messages(restart: RestartAfterDiscLoss, *, keeps_late_queue: bool) -> tuple[Verdict, ...]:
    """Check both queues after a cluster restart. The early one must always keep its messages."""
    require_confirmed(restart.confirmed, MESSAGES)

    remaining = restart.remaining
    expected = {EARLY_QUEUE: MESSAGES, LATE_QUEUE: MESSAGES if keeps_late_queue else None}
    reason = f"messages: {format_remaining(remaining)}; expected {format_remaining(expected)}"
    early_is_kept = check("queue_known_to_disc_node_is_kept", remaining[EARLY_QUEUE] == MESSAGES, reason)
    if keeps_late_queue:
        return early_is_kept, check("later_queue_is_kept", remaining[LATE_QUEUE] == MESSAGES, reason)
    return early_is_kept, check("later_queue_is_lost", remaining[LATE_QUEUE] is None, reason)


@scenario(
    "C2",
    kind="demonstration",
    title="RAM nodes keep serving without the only disc node, but new declarations are not persisted",
    situation="only disc node killed",
    traits=["kills_broker"],
    requires=["one_disc"],
    observes=[kill_disc_node_then_restart_cluster],
)
@ALLOW_FAILED_START
def test_restart_loses_queues_declared_while_the_only_disc_node_is_down(rmq_observe):
    """The disc node gets SIGKILL, a durable queue is filled on a RAM node, the RAM nodes get SIGTERM, and all restart.
    That queue must be gone, while one that was declared before the kill must keep its 100 messages."""
    restart = rmq_observe(kill_disc_node_then_restart_cluster)

    judge(*check_remaining_messages(restart, keeps_late_queue=False))


@scenario(
    "C3",
    title="with one of two disc nodes down, the cluster serves clients and persists declarations",
    situation="one of two disc nodes killed",
    traits=["kills_broker"],
    requires=["two_discs"],
    observes=[kill_disc_node_then_restart_cluster],
)
@ALLOW_FAILED_START
def test_restart_keeps_queues_declared_while_one_of_two_disc_nodes_is_down(rmq_observe):
    """One disc node gets SIGKILL, a durable queue is filled on the RAM node, the rest get SIGTERM, and all restart.
    The disc node that stopped last boots before the other. That queue and an older one must keep their messages."""
    restart = rmq_observe(kill_disc_node_then_restart_cluster)

    judge(*check_remaining_messages(restart, keeps_late_queue=True))


@scenario(
    "B11",
    kind="demonstration",
    title="a RAM node cannot boot first, and logs the reason",
    situation="RAM node started first",
    chapter=4,
    observes=[kill_disc_node_then_restart_cluster],
)
@ALLOW_FAILED_START
def test_a_ram_node_that_starts_first_can_not_boot_and_says_so(rmq_observe):
    """With every node down, a RAM node is started alone. It must log ``failed_to_cluster_with`` and serve no client."""
    restart = rmq_observe(kill_disc_node_then_restart_cluster)

    alone = restart.ram_alone
    reason = f"a RAM node that starts alone must fail and log why: {alone}"
    judge(check("ram_node_cannot_boot_alone", alone.logged_failure and not alone.served, reason))


@scenario(
    "C8",
    kind="promise",
    title="changing a node's type keeps replicated data and loses data held only on that node",
    situation="node type changed between RAM and disc",
    observes=[change_ram_node_to_disc_and_back],
)
def test_node_type_change_keeps_replicated_messages(rmq_observe):
    """``change_cluster_node_type`` runs twice under load. A replicated queue that the node led must lose nothing."""
    change = rmq_observe(change_ram_node_to_disc_and_back)

    before = change.types_before
    after = change.types_after
    reported = (before[change.changed], change.types_during[change.changed], after[change.changed])
    change_reason = f"{change.changed} was {', then '.join(reported)}; expected {RAM}, then {DISC}, then {RAM}"
    restore_reason = f"node types: {format_names(after)}; expected {format_names(before)}"
    kept = change.remaining[REPLICATED] or 0
    message_reason = f"{kept} of {MESSAGES} messages remain in the replicated queue; all are required"
    judge(
        check("node_type_changes", reported == (RAM, DISC, RAM), change_reason),
        check("node_types_are_restored", after == before, restore_reason),
        check("replicated_messages_are_kept", kept == MESSAGES, message_reason),
    )
    rmq_observe.verify_service(change.history, situation=BROKER_KILL)


@scenario("C8", kind="demonstration", observes=[change_ram_node_to_disc_and_back])
def test_node_type_change_deletes_its_unreplicated_queues(rmq_observe):
    """``change_cluster_node_type disc`` resets a RAM node, which must delete a durable queue that only it hosts."""
    change = rmq_observe(change_ram_node_to_disc_and_back)

    require(
        change.confirmed[UNREPLICATED] == MESSAGES,
        f"{change.confirmed[UNREPLICATED]} of {MESSAGES} messages were confirmed",
    )

    counts = format_remaining(change.remaining)
    reason = f"{UNREPLICATED} existed only on {change.changed} and must be gone; messages: {counts}"
    judge(check("unreplicated_queue_is_deleted", change.remaining[UNREPLICATED] is None, reason))


@scenario(
    "C12",
    title="RAM nodes serve clients and keep persistent messages across a restart",
    situation="queue's RAM node restarted",
    requires=["two_rams"],
    seconds=35,
    faults=[stopped],
)
def test_ram_nodes_serve_clients_and_keep_persistent_messages(rmq_stage):
    """One RAM node serves the load, while another, which hosts an unreplicated durable queue, is restarted."""
    cluster = rmq_stage.cluster
    rams = list_nodes_of_type(cluster, RAM)
    if len(rams) < 2:
        raise UnsupportedSetting(f"{rams[0]} is the only RAM node; the scenario needs a second one to serve clients")
    home, serving_node = rams[:2]
    queue = cluster.declare("durable.on.ram", home=home)
    workload = rmq_stage.workload_led_by(serving_node, host=serving_node.address)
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
        remaining = cluster.settled_messages(queue, serving_node)
        workload.consume(queue)
    workload.leave_out(lambda stream: stream == "transient")

    require(
        served_by == {serving_node.name}, f"{format_names(served_by)} served the load, not {serving_node.name} alone"
    )

    reason = f"{remaining} of {PERSISTENT + TRANSIENT} messages remain; expected the {PERSISTENT} persistent ones"
    judge(check("a_ram_node_keeps_persistent_messages", remaining == PERSISTENT, reason))
    rmq_stage.verify_service(workload.history)


@scenario(
    "C13",
    title="the last disc node cannot leave, and a RAM node can join through another RAM node",
    situation="last disc node asked to leave",
    requires=["links", "one_disc", "two_rams"],
    seconds=60,
    faults=[app_stopped, left_by_reset],
)
def test_last_disc_node_cannot_leave_and_ram_node_accepts_a_join(rmq_stage):
    """The last disc node can neither be reset nor become a RAM node. A reset node can join through a RAM node."""
    cluster = rmq_stage.cluster
    disc = list_nodes_of_type(cluster, DISC)[0]
    ram_node, joiner = list_nodes_of_type(cluster, RAM)[:2]
    before = read_node_types(cluster)

    with rmq_stage.chaos.inject(app_stopped(cluster, disc)):
        commands = "reset", f"change_cluster_node_type {RAM}"
        results = {command: disc.try_run("rabbitmqctl", *command.split()) for command in commands}
    cluster.await_rejoined(disc, within=seconds(60))
    with rmq_stage.chaos.inject(left_by_reset(cluster, rmq_stage.links, joiner, through=disc, node_type=RAM)):
        join_by_hand(rmq_stage.links, joiner, through=ram_node, node_type=RAM)
        cluster.await_rejoined(joiner, within=seconds(60))
        grow_replicas(joiner, disc)
        after = read_node_types(cluster)
        peers_by_node = {str(node): node.running_peers() for node in cluster.nodes}

    is_one_cluster = all(len(peers) == len(cluster.nodes) for peers in peers_by_node.values())
    types = f"node types after joining through {ram_node}: {format_names(after)}; expected {format_names(before)}"
    judge(
        check_commands_refused(disc, results),
        check("join_through_ram_node_succeeds", is_one_cluster and after == before, f"{types} in one cluster"),
    )


def check_commands_refused(disc: Node, results: Mapping[str, CommandResult]) -> Verdict:
    """Check that each command failed, and said that this is the only disc node."""
    all_refused = True
    answers = []
    for command, result in results.items():
        output = f"{result.out} {result.err}"
        names_the_cause = ONLY_DISC_NODE in output.lower().replace("_", " ")
        if result.code == 0 or not names_the_cause:
            all_refused = False
        one_line = " ".join(output.split())
        answers.append(f"{command} exited with {result.code}: {one_line}")

    reason = f"{disc} must remain the disc node; {'; '.join(answers)}"
    return check("the_last_disc_node_stays", all_refused, reason)
