"""Network partitions under load: a broker isolated cleanly or silently, and a cut between one pair of brokers."""

from __future__ import annotations

import contextlib
import math
from dataclasses import dataclass

from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock, dialling
from pytest_rmqha.checkers.availability import gaps_under_load
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.expectations import PartitionOutcome, expect_partial_partition
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.network import isolated, pair_cut
from pytest_rmqha.lease import Stage
from pytest_rmqha.node import read_partition_strategy
from pytest_rmqha.objectives import LATEST
from pytest_rmqha.waiting import Budget, await_match, seconds, with_grace
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

PAUSED_WITHIN = seconds(30)  # the time allowed for a pause after a clean cut, which needs no timeout to be detected
MARGIN = 20.0
"""Seconds allowed for a broker to close its listeners after the latest possible detection of a silent peer."""
WATCH_AFTER_PAUSE = seconds(3)
"""Long enough to detect a third broker pausing: each checks once a second whether it is in a minority."""

WATCH_WITHOUT_PAUSE = seconds(8)
"""Used if no broker should pause. A health check on the metadata store drains one of the pair after 6 s."""


@dataclass(frozen=True)
class Isolation:
    """Observations of an isolated broker."""

    history: History
    paused_after: float  # seconds after the cut
    others_answered: bool
    attempted_while_cut: int = 0  # by the pinned publisher, before the pause
    confirmed_while_cut: int = 0
    tick_time: float = 0.0  # the longest that a running broker reported; silent cuts only

    @property
    def through_the_vip(self) -> History:
        """Return the history without the outages of the pinned publisher and its consumer."""
        return self.history.without_waits_of("pinned", "c.pinned")


@dataclass(frozen=True)
class PartialPartition:
    """Observations of a cut between two brokers."""

    history: History
    strategy: str  # cluster_partition_handling, as a broker reports it
    cut: tuple[str, str]
    paused: frozenset[str]
    served_again_after: float


@experiment(seconds=14, under_load=True)
def a_broker_is_cut_off_cleanly(stage: Stage) -> Isolation:
    *others, victim = stage.cluster.nodes  # spare the first node: G1's idle clients need 90 s without a fault
    workload = load_led_by(stage, victim)

    with workload.running(), stage.chaos.inject(isolated(stage.cluster, stage.links, victim)):
        paused_after = await_pause(stage, victim)
        workload.await_progress(within=seconds(15))
        answered = all(n.answers() for n in others)
    return Isolation(workload.history, paused_after, answered)


@experiment(seconds=24, under_load=True)
def a_broker_is_cut_off_silently(stage: Stage) -> Isolation:
    """Isolate a broker silently. Publishers wait for their confirms until the cut is detected (1.25 tick times).

    They must not reconnect, or one could open a channel on the isolated broker and by chance meet the separate problem
    that ``experiments.partitions.new_channels`` covers.
    """
    keeper, victim, *others = stage.cluster.nodes
    tick_time = stage.cluster.tick_time()
    workload = load_led_by(stage, keeper, patience=confirm_timeout(tick_time))
    pinned_queue = stage.replicated("ha.pinned", home=victim)

    with workload.running():
        pin_a_publisher(workload, "pinned", pinned_queue, victim)
        with stage.chaos.inject(isolated(stage.cluster, stage.links, victim, silently=True)):
            before = pinned_counts(workload)
            paused_after = await_pause(stage, victim, detection_budget(tick_time))
            attempted, confirmed = (now - then for now, then in zip(pinned_counts(workload), before, strict=True))
            if math.isfinite(paused_after):
                _await_drained(stage, victim)
            workload.await_progress(within=recovery_budget(tick_time))
            answered = all(n.answers() for n in (keeper, *others))
        workload.stop(stream="pinned", within=22)
        workload.consume(pinned_queue, role="c.pinned")
    return Isolation(workload.history, paused_after, answered, attempted, confirmed, tick_time)


@experiment(seconds=15, symptoms=[Symptom.PARTITION], under_load=True)
def the_link_of_a_pair_is_cut(stage: Stage) -> PartialPartition:
    """Load only a quorum queue: on RabbitMQ 3.x this cut can lose mirrored messages under any configuration."""
    stage.judges_classic_queues = not stage.line.has_mirrors  # the same race can stop an idle, empty mirrored queue
    return _cut_a_pair(stage, stage.workload(stage.quorum("quorum.load", home=stage.cluster.nodes[0])))


@experiment(seconds=15, symptoms=[Symptom.PARTITION])
def the_link_between_two_mirrors_is_cut(stage: Stage) -> PartialPartition:
    return _cut_a_pair(stage, load_led_by(stage, stage.cluster.nodes[0]))


def _cut_a_pair(stage: Stage, workload: Workload) -> PartialPartition:
    c, a, b, *_ = stage.cluster.nodes
    strategy = read_partition_strategy(c.evaluate)
    keeps_serving = expect_partial_partition(stage.line, strategy).outcome == PartitionOutcome.SERVES

    with workload.running():
        with stage.chaos.inject(pair_cut(stage.cluster, stage.links, a, b)):
            paused = watch_paused(stage, WATCH_WITHOUT_PAUSE) if keeps_serving else _await_pair_paused(stage)
        healed = max(e.at for e in stage.events if e.kind == "fault.healed")
        workload.await_progress(within=seconds(30))
    served = served_again_after(workload.history, healed)
    return PartialPartition(workload.history, strategy, (str(a), str(b)), paused, served)


def _await_pair_paused(stage: Stage) -> frozenset[str]:
    """Return the paused brokers, after waiting up to 15 s for two to pause and then watching for a third."""
    with contextlib.suppress(BudgetSpent):
        await_match(
            lambda: paused_brokers(stage),
            lambda nodes: len(nodes) >= 2,
            what="two brokers to pause",
            within=seconds(15),
        )
    return watch_paused(stage, WATCH_AFTER_PAUSE)


def watch_paused(stage: Stage, within: Budget) -> frozenset[str]:
    """Return every broker that refuses clients at any poll during ``within``."""
    paused: set[str] = set()
    until = clock.now() + within.seconds

    def poll() -> float:
        began = clock.now()
        paused.update(paused_brokers(stage))
        return began

    await_match(poll, lambda at: at >= until, what="the effects of the partition", within=seconds(within.seconds + 30))
    return frozenset(paused)


def paused_brokers(stage: Stage) -> frozenset[str]:
    """Return the brokers whose AMQP port is closed, as under ``pause_minority``. A slow broker's port stays open."""
    return frozenset(str(node) for node in stage.cluster.nodes if not _listens(node))


def served_again_after(history: History, healed: float) -> float:
    """Return the longest publisher or consumer stall after ``healed``, in seconds, or 0.

    It may begin after the heal, because a returning broker can interrupt clients that were being served.
    """
    gaps = gaps_under_load(history, "publish") + gaps_under_load(history, "deliver")
    return max((gap.end - max(gap.start, healed) for gap in gaps if gap.end > healed), default=0.0)


def detection_budget(tick_time: float) -> Budget:
    """Return how long to hold a silent cut: the configuration's detection time plus a margin."""
    return seconds(LATEST * tick_time + MARGIN)


def recovery_budget(tick_time: float) -> Budget:
    """Return how long to wait for progress. The last broker detects a cut up to half a tick time after the first."""
    return seconds(tick_time / 2 + 25)


def confirm_timeout(tick_time: float) -> float:
    """Return a confirm timeout, in seconds, that outlasts the detection of a silent peer."""
    return LATEST * tick_time + 2


def await_pause(stage: Stage, node: Node, within: Budget = PAUSED_WITHIN) -> float:
    """Return the seconds from the cut until the node closed its listeners, or infinity if it kept serving."""
    cut_at = next(e.at for e in stage.events if e.kind == "fault.injected")
    with stage.timeline.waiting(f"{node} to pause"):
        try:
            await_match(
                lambda: _listens(node),
                lambda open_: not open_,
                what=f"{node} to pause",
                within=with_grace(within),
                every=0.1,
            )
        except BudgetSpent:
            return math.inf
    return clock.now() - cut_at


def _await_drained(stage: Stage, node: Node) -> None:
    """Wait until every HAProxy that lists the node, if any, has marked it DOWN."""
    await_match(
        lambda: [b for b in stage.balancers if b.servers_of(node) and b.sees(node) != {"DOWN"}],
        lambda still: not still,
        what=f"{node} to be marked DOWN on every balancer",
        within=with_grace(seconds(15)),
        ignore=(HarnessError,),
    )


def _listens(node: Node) -> bool:
    return dialling.probe(node.address, node.services.amqp.port) == "open"


def pin_a_publisher(workload: Workload, stream: str, queue: str, node: Node) -> None:
    """Start a publisher that connects directly to ``node``, so that no balancer can move it."""
    workload.publish(queue, stream=stream, host=node.address, rate=100, window=5000, reconnect=False)
    await_match(
        lambda: workload.progress().get(stream, (0, 0))[0],
        lambda n: n > 0,
        what=f"the first confirm of {stream}",
        within=seconds(10),
        ignore=(HarnessError,),
    )


def pinned_counts(workload: Workload) -> tuple[int, int]:
    """Return the pinned publisher's attempted and confirmed message counts."""
    counters = workload.status()["streams"]["pinned"]
    return int(counters["attempted"]), int(counters["confirmed"])
