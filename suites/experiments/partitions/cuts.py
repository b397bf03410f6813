"""Partitions under load: one broker cut off cleanly, one silently with a publisher pinned to it, one pair cut."""

from __future__ import annotations

import contextlib
import math
import socket
from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.checkers.availability import gaps_under_load
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.expectations import PartitionOutcome, expect_partial_partition
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.network import isolated, pair_cut
from pytest_rmqha.lease import Stage
from pytest_rmqha.node import partition_strategy
from pytest_rmqha.objectives import LATEST
from pytest_rmqha.waiting import Budget, await_match, seconds, with_grace
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

NOTICED_AT_ONCE = seconds(30)
"""For how long a pause is waited for that nothing has to be missed for."""
MARGIN = 20.0
"""Seconds beyond the latest moment at which a silent peer is missed: a broker that pauses closes its listeners after that."""
LOOKED_ON = seconds(3)
"""After both of a cut pair have paused: a broker looks once a second whether it is in a minority, and a third would be one too many."""

HELD = seconds(8)
"""Where nobody is to pause: a balancer whose check asks the metadata store drains one of the pair after 6 s."""


@dataclass(frozen=True)
class Isolation:
    """Times in seconds after the cut; ``attempted_while_cut`` counts the pinned publisher's messages before the pause.

    ``tick_time``: the longest that a running broker told, where the cut was silent.
    """

    history: History
    paused_after: float
    others_answered: bool
    attempted_while_cut: int = 0
    confirmed_while_cut: int = 0
    tick_time: float = 0.0

    @property
    def through_the_vip(self) -> History:
        """Without the waits of the publisher whose one address is the isolated broker's, and its consumer."""
        return self.history.without_waits_of("pinned", "c.pinned")


@dataclass(frozen=True)
class PartialPartition:
    """``strategy``: how the brokers are to handle partitions, as one of them tells it."""

    history: History
    strategy: str
    cut: tuple[str, str]
    paused: frozenset[str]
    served_again_after: float


@experiment(seconds=14)
def a_broker_is_cut_off_cleanly(stage: Stage) -> Isolation:
    *others, victim = stage.cluster.nodes  # the first one is spared: the idle clients of G1 need 90 s in peace
    workload = _load_led_by(victim, stage)

    with workload.running(), stage.chaos.inject(isolated(stage.cluster, stage.links, victim)):
        paused_after = await_pause(stage, victim)
        workload.await_progress(within=seconds(15))
        answered = all(n.answers() for n in others)
    return Isolation(workload.history, paused_after, answered)


@experiment(seconds=24)
def a_broker_is_cut_off_silently(stage: Stage) -> Isolation:
    """The load waits for its confirms until the cut is noticed, 1.25 tick times after it: no channel is opened on the isolated broker.

    What new channels on it are told is a trap of its own (``experiments.partitions.new_channels``), and would be met here by chance only: when
    the balancers deal a publisher that gave up to the isolated broker, and its mirror is promoted in its last tenth of a second.
    """
    keeper, victim, *others = stage.cluster.nodes
    tick_time = stage.cluster.tick_time()
    workload = _load_led_by(keeper, stage, patience=patience(tick_time))
    pinned_queue = stage.replicated("ha.pinned", home=victim)

    with workload.running():
        pin_a_publisher(workload, "pinned", pinned_queue, victim)
        with stage.chaos.inject(isolated(stage.cluster, stage.links, victim, silently=True)):
            before = pinned_so_far(workload)
            paused_after = await_pause(stage, victim, until_noticed(tick_time))
            attempted, confirmed = (now - then for now, then in zip(pinned_so_far(workload), before, strict=True))
            if math.isfinite(paused_after):
                _await_drained(stage, victim)
            workload.await_progress(within=until_served(tick_time))
            answered = all(n.answers() for n in (keeper, *others))
        workload.stop(stream="pinned", within=22)
        workload.consume(pinned_queue, role="c.pinned")
    return Isolation(workload.history, paused_after, answered, attempted, confirmed, tick_time)


@experiment(seconds=15)
def the_link_of_a_pair_is_cut(stage: Stage) -> PartialPartition:
    """Load a quorum queue only: on RabbitMQ 3.x this cut loses messages of mirrored queues by chance, whatever the files say."""
    stage.judges_classic_queues = not stage.line.has_mirrors  # the same race can stop an idle, empty mirrored queue
    return _cut_a_pair(stage, stage.workload(stage.quorum("quorum.load", home=stage.cluster.nodes[0])))


@experiment(seconds=15)
def the_link_between_two_mirrors_is_cut(stage: Stage) -> PartialPartition:
    return _cut_a_pair(stage, _load_led_by(stage.cluster.nodes[0], stage))


def _cut_a_pair(stage: Stage, workload: Workload) -> PartialPartition:
    c, a, b, *_ = stage.cluster.nodes
    strategy = partition_strategy(c.evaluate)
    goes_on = expect_partial_partition(stage.line, strategy).outcome == PartitionOutcome.SERVES

    with workload.running():
        with stage.chaos.inject(pair_cut(stage.cluster, stage.links, a, b)):
            paused = all_that_pause(stage, HELD) if goes_on else _all_of_a_pair(stage)
        healed = max(e.at for e in stage.events if e.kind == "fault.healed")
        workload.await_progress(within=seconds(30))
    served = served_again_after(workload.history, healed)
    return PartialPartition(workload.history, strategy, (str(a), str(b)), paused, served)


def _all_of_a_pair(stage: Stage) -> frozenset[str]:
    """Who refuses clients, once two do, or after 15 s, and a little longer; whether they are the right ones is the scenario's verdict."""
    with contextlib.suppress(BudgetSpent):
        await_match(
            lambda: refusing(stage), lambda nodes: len(nodes) >= 2, what="two brokers paused", within=seconds(15)
        )
    return all_that_pause(stage, LOOKED_ON)


def all_that_pause(stage: Stage, within: Budget) -> frozenset[str]:
    """Whoever refuses clients at any look in that time, the last one just before the cut is mended."""
    paused: set[str] = set()
    until = clock.now() + within.seconds

    def look() -> float:
        began = clock.now()
        paused.update(refusing(stage))
        return began

    await_match(look, lambda at: at >= until, what="what the cut leads to", within=seconds(within.seconds + 30))
    return frozenset(paused)


def refusing(stage: Stage) -> frozenset[str]:
    """Brokers that take no clients: pause_minority closes every listener, and the kernel answers for one that is slow."""
    return frozenset(str(node) for node in stage.cluster.nodes if not _listens(node))


def served_again_after(history: History, healed: float) -> float:
    """The longest that a publisher or consumer stood still after the heal, counted from there on; seconds, 0 if none did.

    It may begin later than the heal: a broker that comes back can interrupt those that were served meanwhile.
    """
    gaps = gaps_under_load(history, "publish") + gaps_under_load(history, "deliver")
    return max((gap.end - max(gap.start, healed) for gap in gaps if gap.end > healed), default=0.0)


def _load_led_by(home: Node, stage: Stage, **options: float) -> Workload:
    return stage.workload(stage.replicated("ha.load", home=home), stage.quorum("quorum.load", home=home), **options)


def until_noticed(tick_time: float) -> Budget:
    """How long a silent cut is held: as long as these files need to notice it, and a margin."""
    return seconds(LATEST * tick_time + MARGIN)


def until_served(tick_time: float) -> Budget:
    """How long the load is waited for once one broker has noticed: the last one does up to half a tick time after the first."""
    return seconds(tick_time / 2 + 25)


def patience(tick_time: float) -> float:
    """Seconds that a publisher waits for a confirm where a peer may be missed for 1.25 tick times unnoticed."""
    return LATEST * tick_time + 2


def await_pause(stage: Stage, node: Node, within: Budget = NOTICED_AT_ONCE) -> float:
    """Seconds from the cut until the node's listeners are closed. Infinite: it went on alone, and what that costs is seen."""
    cut_at = next(e.at for e in stage.events if e.kind == "fault.injected")
    with stage.timeline.waiting(f"{node} to pause"):
        try:
            await_match(
                lambda: _listens(node),
                lambda open_: not open_,
                what=f"{node} paused",
                within=with_grace(within),
                every=0.1,
            )
        except BudgetSpent:
            return math.inf
    return clock.now() - cut_at


def _await_drained(stage: Stage, node: Node) -> None:
    """Every balancer that has the node in service has it DOWN: what follows is the cluster without it."""
    await_match(
        lambda: [b for b in stage.balancers if b.servers_of(node) and b.sees(node) != {"DOWN"}],
        lambda still: not still,
        what=f"{node} DOWN on every balancer",
        within=with_grace(seconds(15)),
        ignore=(HarnessError,),
    )


def _listens(node: Node) -> bool:
    try:
        socket.create_connection((node.address, node.services.amqp.port), timeout=1).close()
    except OSError:
        return False
    return True


def pin_a_publisher(workload: Workload, stream: str, queue: str, node: Node) -> None:
    """A publisher on one broker's own address: it stays where the balancer would have taken it away, until its broker closes."""
    workload.publish(queue, stream=stream, host=node.address, rate=100, window=5000, reconnect=False)
    await_match(
        lambda: workload.progress().get(stream, (0, 0))[0],
        lambda n: n > 0,
        what=f"the first confirm of {stream}",
        within=seconds(10),
        ignore=(HarnessError,),
    )


def pinned_so_far(workload: Workload) -> tuple[int, int]:
    """Of the pinned publisher's messages: (attempted, confirmed)."""
    counters = workload.status()["streams"]["pinned"]
    return int(counters["attempted"]), int(counters["confirmed"])
