"""Manual recovery: what an operator can do if the cluster does not restart, and at what cost."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.probes.brokers.boot_stages import BootStage, Ports, await_boot_stage, is_reachable
from pytest_rmqha.probes.brokers.cold_start import check_healthy, measure_recovery, stop_brokers_in_turn
from pytest_rmqha.probes.brokers.start_alone import (
    SoloStart,
    client_ports,
    extend_by_watch_time,
    listening_ports,
    reports_waiting,
    start_stopped_nodes,
    start_timed,
    watch_failing_boot,
    watch_solo_start,
    watch_waiting,
)
from pytest_rmqha.probes.events import seconds_since_heal
from pytest_rmqha.probes.queues.parked_messages import add_parked_messages, check_messages_kept
from pytest_rmqha.probes.waits import note_held, read_counter
from pytest_rmqha.testing import (
    REJOIN,
    Cluster,
    Fault,
    Node,
    ServiceState,
    Symptom,
    build_safety_checkers,
    check,
    check_time,
    clock,
    format_groups,
    format_names,
    format_remaining,
    judge,
    killed,
    require,
    require_confirmed,
    scenario,
    seconds,
    start_in_order,
    stopped,
    stopped_whole,
    verify,
)

from .lost_disk import MESSAGES, MIRRORED, PLAIN, lose_disk_of_last_stopped_node

pytestmark = [
    pytest.mark.rmq_requires("majority", "quorum", "all_disc"),
    pytest.mark.rmq_profile("weekly"),
]


TRIES = 2  # the retry limit that compose/variants/short-wait configures
# The queues that are declared before and after the first broker stops.
EARLY = "before.the.stop"
LATE = "after.the.stop"
MAX_ATTEMPTS = 3
"""A boot is repeated if polling missed the stage. The last stage lasts only 0.7 s."""


@scenario(
    "B2",
    kind="demonstration",
    title="the first broker stopped cannot boot alone, and logs the reason",
    situation="first-stopped broker started alone",
    variant="short-wait",
    requires=["three_nodes", "mnesia"],
    seconds=120,
    faults=[stopped_whole],
)
@pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="the scenario waits for a boot that fails; the unit starts the broker again",
)
def test_the_first_stopped_broker_started_alone_gives_up_and_says_why(rmq_stage):
    """All nodes get SIGTERM in turn. Only the last has the latest state, so the first, started alone, waits for it.
    Its boot must fail after 2 tries of 5 s (by default, ten of 30 s). No persistent message may be lost."""
    first, second, third = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(first)
    parked = add_parked_messages(rmq_stage, workload)
    title = "cluster stopped in the order 1, 2, 3; node 1 started alone until its boot fails, then 3 and 2"

    with workload.running(), stop_brokers_in_turn(rmq_stage, (first, second, third), title) as stopped_cluster:
        boot = watch_failing_boot(first, start_timed(first))
        stopped_cluster.start_in_reverse((second, third))
        start_stopped_nodes((first,), third)

    gave_up = boot.tries >= TRIES and boot.logged_failure and not boot.served
    judge(check("boot_fails_without_peers", gave_up, f"a broker that starts alone must give up and log why: {boot}"))
    judge(check_messages_kept(parked, name="failed_boot_loses_no_messages"))
    verify(workload.history, *build_safety_checkers())


@scenario(
    "B4",
    title="brokers started in stop order serve no clients until the last one is up",
    situation="cluster restarted in stop order",
    traits=["restarts_in_wrong_order"],
    requires=["three_nodes", "mnesia"],
    seconds=145,
    faults=[stopped_whole],
    symptoms=[Symptom.CLUSTER_FORMATION],
)
def test_brokers_started_in_stop_order_wait_for_the_last_one(rmq_stage):
    """Only the last broker to stop has the latest state, so the first two must serve no client before it starts."""
    first, second, third = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(first)
    parked = add_parked_messages(rmq_stage, workload)
    title = "cluster stopped in the order 1, 2, 3 and started one node at a time in the same order"

    with workload.running(), stop_brokers_in_turn(rmq_stage, (first, second, third), title):
        first_wait = watch_waiting(first, start_timed(first), rmq_stage.series)
        second_wait = watch_waiting(second, start_timed(second), rmq_stage.series)
        ports_of_first = client_ports(listening_ports(first), first)
        if first_wait.waited and second_wait.waited:
            note_held(rmq_stage, first_wait.lasted + second_wait.lasted)
        start_in_order((first, second, third))

    reason = f"two brokers must wait for the third: the first {first_wait}; the second {second_wait}"
    waited = first_wait.waited and second_wait.waited and not ports_of_first
    has_stopped_waiting = bool(ports_of_first) or first_wait.has_stopped_waiting or second_wait.has_stopped_waiting
    diagnosis = rmq_stage.diagnose(Symptom.CLUSTER_FORMATION)
    # A slow machine can explain a wait that was not observed, but not a broker that served clients or gave up.
    judge(check("each_waits_for_the_last_one", waited, reason, diagnosis, timed=not has_stopped_waiting))
    judge(check_healthy(rmq_stage, measure_recovery(rmq_stage.events)))
    judge(check_messages_kept(parked, rmq_stage.diagnose))

    stall = extend_by_watch_time(rmq_stage.limit("publishing"), first_wait, second_wait)
    rmq_stage.verify_service(workload.history, stall=stall)


@scenario(
    "B8",
    kind="demonstration",
    title="force_boot discards everything that happened after that broker stopped",
    situation="first-stopped broker forced to boot",
    requires=["three_nodes", "mnesia", "disposable"],
    seconds=75,
    faults=[stopped, stopped_whole],
)
def test_force_boot_loses_changes_made_after_the_node_stopped(rmq_stage):
    """``force_boot`` starts the broker that stopped first, and loses what was declared and confirmed after its stop."""
    cluster = rmq_stage.cluster
    first, second, third = cluster.nodes
    workload = rmq_stage.workload(cluster.declare(EARLY, home=first), quiet_clients=False)
    rmq_stage.expect_loss(LATE, reason="the broker that is forced to boot does not know the queue")
    workload.prepare()
    rmq_stage.fill_queues(workload, [EARLY], MESSAGES)
    starts = []

    def force_the_first() -> None:
        try:
            if first.state() != ServiceState.RUNNING:
                first.offline("rabbitmqctl", "force_boot")
                starts.append(watch_solo_start(first, start_timed(first)))
        finally:
            start_in_order((third, second, first))

    with rmq_stage.chaos.inject(stopped(cluster, first)):
        cluster.declare(LATE, home=third)
        rmq_stage.fill_queues(workload, [LATE], MESSAGES)
        informed = {str(node) for node in (second, third) if cluster.count_remaining(LATE, node) is not None}
        confirmed = {queue: read_counter(workload, queue, "confirmed") for queue in (EARLY, LATE)}
        stop_others = stopped_whole(cluster, stop=(second, third), start=(second, third))
        title = f"{second} and {third} stopped as well, {first} forced to boot before they start"
        with rmq_stage.chaos.inject(replace(stop_others, title=title, heal=force_the_first)):
            pass  # the heal forces the boot
    remaining = {queue: cluster.count_remaining(queue, first) for queue in (EARLY, LATE)}
    workload.read_back(remaining)

    require_confirmed(confirmed, MESSAGES)
    require(len(informed) == 2, f"the later queue was known only to {format_names(informed)}")

    boot = starts[0]
    late_messages = remaining[LATE] or 0  # the count is None if the queue is gone
    early_messages = remaining[EARLY] or 0
    loss_reason = f"{late_messages} of {MESSAGES} messages confirmed after its stop remain; expected 0"
    survival_reason = f"{early_messages} of {MESSAGES} messages confirmed before its stop remain; all are required"
    judge(
        check("forced_node_boots_alone", boot.after is not None, describe_boot("the forced broker", boot)),
        check("later_queue_is_lost", late_messages == 0, loss_reason),
        check("earlier_queue_is_kept", early_messages == MESSAGES, survival_reason),
    )


def describe_boot(broker: str, start: SoloStart) -> str:
    outcome = "did not boot" if start.after is None else f"took {start.after:.0f} s to boot"
    return f"{broker} {outcome} without its peers"


def interrupt_boot(
    cluster: Cluster, node: Node, boot_stages: Sequence[BootStage], ports_at_kills: list[Ports]
) -> Fault:
    """Kill a broker, then start it and kill it again at each of the given stages of its boot.

    The client ports that were open at each kill are added to ``ports_at_kills``.
    """

    def inject() -> None:
        node.kill()
        for has_reached in boot_stages:
            ports_at_kills.append(_start_and_kill(node, has_reached))

    title = f"{node} killed, and {len(boot_stages)} times again while it boots"
    return replace(killed(cluster, node), title=title, inject=inject)


@scenario(
    "B10",
    title="a broker killed while booting joins the cluster on its next start",
    situation="broker killed while booting",
    traits=["kills_broker"],
    seconds=55,
    faults=[interrupt_boot, killed],
)
def test_a_broker_killed_while_it_boots_joins_when_it_is_started_again(rmq_stage):
    """A broker is killed, and twice more while it boots, as a service manager with a short start timeout would do."""
    keeper, victim, *_ = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(keeper)
    second_stage = is_reachable if rmq_stage.series.metadata_needs_majority else reports_waiting
    boot_stages = (is_reachable, second_stage)
    ports_at_kills: list[Ports] = []  # client ports open at each kill; none if it was still booting

    with workload.running():
        rmq_stage.cluster.await_written("quorum.load")
        with rmq_stage.chaos.inject(interrupt_boot(rmq_stage.cluster, victim, boot_stages, ports_at_kills)):
            workload.await_progress(within=seconds(15))
        healthy_after = seconds_since_heal(rmq_stage.events)

    open_ports = set().union(*ports_at_kills)
    require(not open_ports, f"{victim} already listened on {format_names(open_ports)}")

    recovery = rmq_stage.budget.of(REJOIN, "recovery")
    judge(check_time("joined_again", healthy_after, recovery, str(victim), "rejoin the cluster"))
    rmq_stage.verify_service(workload.history)


def _start_and_kill(node: Node, has_reached: BootStage) -> Ports:
    """Start the broker and kill it at a boot stage. Return its open client ports: none unless every kill was late."""
    open_ports: Ports = frozenset()
    for _ in range(MAX_ATTEMPTS):
        started = clock.now()
        node.start()
        open_ports = await_boot_stage(node, started, has_reached)
        node.kill()
        if not open_ports:
            break
    return open_ports


@scenario(
    "B9",
    title="the cluster boots after forgetting a lost broker, and a blank node replaces it",
    situation="last running broker lost permanently",
    requires=["three_nodes", "mirrors", "reference", "disposable"],
    observes=[lose_disk_of_last_stopped_node],
)
def test_cluster_boots_after_a_lost_node_is_forgotten_offline(rmq_observe):
    """All nodes get SIGKILL in turn, and the last loses its disk. After ``forget_cluster_node --offline``, the second
    must boot alone. Both survivors must forget the lost node, and its unreplicated queue must be gone."""
    recovery = rmq_observe(lose_disk_of_last_stopped_node)

    require(recovery.confirmed[PLAIN] == MESSAGES, f"{recovery.confirmed[PLAIN]} of {MESSAGES} messages were confirmed")

    survivors_only = recovery.survivor_state
    member_lists = survivors_only.members.values()
    is_forgotten = bool(member_lists) and all(names == recovery.survivors for names in member_lists)
    deletion_reason = (
        f"{PLAIN} existed only on {recovery.lost} and must be gone; messages: {format_remaining(recovery.left_after)}"
    )
    member_reason = (
        f"the survivors must forget {recovery.lost}; members by node: {format_groups(survivors_only.members)}"
    )
    alone = survivors_only.alone
    judge(
        check("a_survivor_boots", alone.after is not None, describe_boot("a survivor", alone), timed=True),
        check("lost_node_is_forgotten", is_forgotten, member_reason),
        check("queue_of_lost_node_is_deleted", recovery.left_after[PLAIN] is None, deletion_reason),
    )


@scenario(
    "S11",
    title="a stopped mirror takes over with all messages after forget_cluster_node --offline",
    situation="leader lost while its mirrors are stopped",
    chapter=2,
    requires=["three_nodes", "mirrors", "reference", "disposable"],
    observes=[lose_disk_of_last_stopped_node],
)
def test_offline_forget_promotes_a_stopped_mirror_with_all_messages(rmq_observe):
    """All nodes get SIGKILL in turn, and the last, which leads a queue with ``ha-mode: all``, loses its disk.
    ``rabbitmqctl forget_cluster_node --offline`` on a survivor must promote a mirror with all 100 messages."""
    recovery = rmq_observe(lose_disk_of_last_stopped_node)

    require(recovery.led_before == recovery.lost, f"{MIRRORED} was not led by the lost {recovery.lost}")
    require(
        recovery.confirmed[MIRRORED] == MESSAGES,
        f"{recovery.confirmed[MIRRORED]} of {MESSAGES} messages were confirmed",
    )

    leader = recovery.survivor_state.led_by
    left_at_first = recovery.survivor_state.left[MIRRORED]
    left_at_end = recovery.left_after[MIRRORED]
    reason = (
        f"{leader or 'no node'} leads {MIRRORED} with {left_at_first or 0} messages, "
        f"and {left_at_end or 0} after a blank broker joined; a survivor must lead it with all {MESSAGES}"
    )
    is_promoted = leader in recovery.survivors and left_at_first == left_at_end == MESSAGES
    judge(check("a_stopped_mirror_is_promoted", is_promoted, reason))
