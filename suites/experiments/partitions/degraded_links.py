"""A blink of the network: all connections between one broker and its peers end at the same moment, and may be made anew at once.

One direction of one pair of brokers swallowed: what the one says the other does not hear, while it is still heard itself.

Links that are slow but not cut: 200 ms of latency on each direction of every link, for longer than any tick time.
"""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass

from experiments.partitions.cuts import all_that_pause, refusing, served_again_after, until_noticed
from experiments.probes.logs import lines_since
from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import isolated, one_way_cut, slowed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import Budget, await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload


@experiment(seconds=45)
def a_brokers_connections_to_its_peers_end(stage: Stage) -> History:
    keeper, victim, *_ = stage.cluster.nodes
    workload = stage.workload(stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=keeper))

    with workload.running():
        with stage.chaos.inject(_blink(stage)):
            pass
        workload.await_progress(within=seconds(30))
    return workload.history


def _blink(stage: Stage) -> Fault:
    """Over before anybody can look, so it is seen in the logs of the peers. Whole again the cluster has to be by itself."""
    _, victim, *_ = stage.cluster.nodes
    around = stage.links.around(victim)
    down = re.compile(rf"node '?{re.escape(victim.name)}'? down")
    began = clock.now()

    def strike() -> None:
        stage.links.close_at_once(around)
        stage.links.open_again(around)

    def is_told() -> bool:
        peers = stage.cluster.others(victim)
        return all(any(map(down.search, lines_since(peer.containers, peer.service, began))) for peer in peers)

    cut = isolated(stage.cluster, stage.links, victim)
    return dataclasses.replace(cut, title=f"a blink between {victim} and its peers", inject=strike, in_effect=is_told)


LOOKED_ON = seconds(6)
"""After the first pause: the other one of the pair follows within 5 s, and a third would be one too many."""


@dataclass(frozen=True)
class OneWay:
    """``swallowed``: link -> what stands on each of its proxies. Times in seconds after the cut, ``served_again_after`` after healing.

    ``noticed_after`` is infinite where nobody paused. ``paused``: who refused clients at any look until the cut was mended.
    """

    history: History
    speaker: str
    listener: str
    third: str
    swallowed: Mapping[str, tuple[str, ...]]
    noticed_after: float
    paused: frozenset[str]
    served_again_after: float


@experiment(seconds=25)
def what_one_broker_says_to_another_is_swallowed(stage: Stage) -> OneWay:
    speaker, listener, third, *_ = stage.cluster.nodes
    workload = stage.workload(stage.replicated("ha.load", home=third), stage.quorum("quorum.load", home=third))
    in_time = until_noticed(stage.cluster.tick_time())

    with workload.running():
        with stage.chaos.inject(one_way_cut(stage.cluster, stage.links, speaker, listener)):
            cut_at = next(e.at for e in stage.events if e.kind == "fault.injected")
            swallowed = {
                str(link): tuple(toxic for proxy in link.proxies for toxic in link.server.toxics(proxy))
                for link in stage.links.between(speaker, listener)
            }
            noticed_after = _await_noticed(stage, cut_at, in_time)
            paused = all_that_pause(stage, LOOKED_ON) if math.isfinite(noticed_after) else frozenset()
        healed = max(e.at for e in stage.events if e.kind == "fault.healed")
        workload.await_progress(within=seconds(30))
    served = served_again_after(workload.history, healed)
    names = (str(speaker), str(listener), str(third))
    return OneWay(workload.history, *names, swallowed, noticed_after, paused, served)


def _await_noticed(stage: Stage, cut_at: float, within: Budget) -> float:
    """Seconds from the cut until a broker refuses clients: pause_minority closes every listener. Infinite if none does."""
    try:
        await_match(lambda: refusing(stage), bool, what="a broker paused", within=within)
    except BudgetSpent:
        return math.inf
    return clock.now() - cut_at


LATENCY = 200
ENOUGH = 400  # 2.7 s at the load's rate
LONGER_THAN_ANY_TICK = 1.5  # silence is a partition after three quarters to five quarters of the tick time
TERM = (
    'lists:max([T || Member <- rabbit_quorum_queue:status(<<"{vhost}">>, <<"{queue}">>), '
    '{{<<"Term">>, T}} <- Member, is_integer(T)]).'
)


@dataclass(frozen=True)
class Slow:
    """``confirm_*``: median wait for a confirm in seconds. ``looks``: answered views; ``missed``: what they had amiss.

    ``elections``: Raft terms that passed on the loaded quorum queue. Leaders by queue, Erlang names.
    """

    history: History
    tick_time: float
    held_for: float
    confirm_before: float
    confirm_during: float
    looks: int
    unanswered: int
    missed: tuple[str, ...]
    leaders_before: Mapping[str, str | None]
    leaders_after: Mapping[str, str | None]
    elections: int


@experiment(seconds=23)
def every_link_gets_200_ms_of_latency(stage: Stage) -> Slow:
    home, *_ = stage.cluster.nodes
    queues = (stage.replicated("ha.load", home=home), stage.quorum("quorum.load", home=home))
    workload = stage.workload(*queues)
    before = {queue: stage.cluster.replicas(queue).leader for queue in queues}
    term, tick_time = _term(stage, home, "quorum.load"), home.tick_time()
    longer = tick_time * LONGER_THAN_ANY_TICK
    missed: list[str] = []
    answers = {"looks": 0, "unanswered": 0}

    with workload.running():
        _await_confirms(workload, ENOUGH)
        fast_until = clock.now()
        with stage.chaos.inject(slowed(stage.cluster, stage.links.all, milliseconds=LATENCY)):
            slow_from = clock.now()
            with stage.timeline.waiting("slow for longer than any tick time"):
                await_match(
                    lambda: _look(stage, answers, missed),
                    lambda at: at >= slow_from + longer,
                    what="more than a tick time of latency",
                    within=seconds(longer + 30),
                    every=0.5,
                )
            workload.await_progress(within=seconds(15))
            slow_until = clock.now()
        after = {queue: stage.cluster.replicas(queue).leader for queue in queues}
        elections = _term(stage, home, "quorum.load") - term
    history = workload.history
    return Slow(
        history,
        tick_time,
        slow_until - slow_from,
        _median_confirm(history, history.window[0], fast_until),
        _median_confirm(history, slow_from + 1, slow_until),
        answers["looks"],
        answers["unanswered"],
        tuple(missed),
        before,
        after,
        elections,
    )


def _await_confirms(workload: Workload, count: int) -> None:
    """More confirms on every queue, at the load's own rate: the time before the fault, to compare with."""
    wanted = {stream: confirmed + count for stream, (confirmed, _) in workload.progress().items()}
    await_match(
        workload.progress,
        lambda counters: all(counters[stream][0] >= least for stream, least in wanted.items()),
        what=f"{count} more confirms on every queue",
        within=seconds(20),
    )


def _look(stage: Stage, answers: dict[str, int], missed: list[str]) -> float:
    """Each broker's view of all; what is not as it should be is written down. Answers with the time."""
    for node in stage.cluster.nodes:
        try:
            view = node.api.get("nodes", timeout=8)
        except HarnessError:
            answers["unanswered"] += 1
            continue
        answers["looks"] += 1
        missed += [f"{node}: {n['name']} not running" for n in view if not n.get("running")]
        missed += [f"{node}: {n['name']} partitioned from {n['partitions']}" for n in view if n.get("partitions")]
    return clock.now()


def _term(stage: Stage, node: Node, queue: str) -> int:
    """The newest Raft term that a quorum queue's members know, asked on ``node``. Each election is at least one more."""
    ask = TERM.format(vhost=stage.cluster.vhost, queue=queue)
    return await_match(
        lambda: int(node.evaluate(ask)),
        lambda term: term > 0,
        what=f"a Raft term of {queue} on {node}",
        within=seconds(15),
        every=0.5,
        ignore=(HarnessError, ValueError),
    )


def _median_confirm(history: History, start: float, end: float) -> float:
    """Of the waits that ended in a second that lies wholly within the stretch; 0 if there was none."""
    steps = sorted(
        step
        for second, found in history.latencies.get("publish", ())
        if start <= second and second + 1 <= end
        for step in found
    )
    half = sum(count for _, count in steps) / 2
    for micros, count in steps:
        half -= count
        if half <= 0:
            return micros / 1e6
    return 0.0
