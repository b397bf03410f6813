"""Degraded links between brokers: a momentary disconnection, a one-way cut, and 200 ms of added latency."""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass

from experiments.partitions.cuts import detection_budget, paused_brokers, served_again_after, watch_paused
from experiments.probes.logs import lines_since
from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import isolated, one_way_cut, slowed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import Budget, await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

WATCH_AFTER_PAUSE = seconds(6)
"""After the first pause, the other broker of the pair follows within 5 s. A third must not."""
LATENCY = 200
BASELINE_CONFIRMS = 400  # 2.7 s at the load's rate
TICK_TIME_FACTOR = 1.5  # a silent peer is detected after 0.75 to 1.25 times the tick time
TERM = (
    'lists:max([T || Member <- rabbit_quorum_queue:status(<<"{vhost}">>, <<"{queue}">>), '
    '{{<<"Term">>, T}} <- Member, is_integer(T)]).'
)


@experiment(seconds=45)
def a_brokers_connections_to_its_peers_end(stage: Stage) -> History:
    keeper, victim, *_ = stage.cluster.nodes
    workload = stage.workload(stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=keeper))

    with workload.running():
        with stage.chaos.inject(_drop_peer_connections(stage)):
            pass
        workload.await_progress(within=seconds(30))
    return workload.history


def _drop_peer_connections(stage: Stage) -> Fault:
    """Close all connections between a broker and its peers, and allow new ones at once.

    The fault is too short to probe, so the peers' logs confirm it. The cluster must recover by itself.
    """
    _, victim, *_ = stage.cluster.nodes
    around = stage.links.around(victim)
    down = re.compile(rf"node '?{re.escape(victim.name)}'? down")
    began = clock.now()

    def inject() -> None:
        stage.links.close_at_once(around)
        stage.links.open_again(around)

    def is_logged() -> bool:
        peers = stage.cluster.others(victim)
        return all(any(map(down.search, lines_since(peer.containers, peer.service, began))) for peer in peers)

    cut = isolated(stage.cluster, stage.links, victim)
    return dataclasses.replace(
        cut, title=f"a momentary disconnection between {victim} and its peers", inject=inject, in_effect=is_logged
    )


@dataclass(frozen=True)
class OneWayCut:
    """Observations of a link that drops traffic in one direction."""

    history: History
    sender: str
    receiver: str
    third: str
    toxics: Mapping[str, tuple[str, ...]]  # link -> the toxics on its proxies
    noticed_after: float  # seconds from the cut until a broker paused, or infinity
    paused: frozenset[str]  # brokers that refused clients at any poll before the heal
    served_again_after: float  # seconds after the heal


@experiment(seconds=25, symptoms=[Symptom.PARTITION])
def what_one_broker_says_to_another_is_swallowed(stage: Stage) -> OneWayCut:
    sender, receiver, third, *_ = stage.cluster.nodes
    workload = load_led_by(stage, third)
    in_time = detection_budget(stage.cluster.tick_time())

    with workload.running():
        with stage.chaos.inject(one_way_cut(stage.cluster, stage.links, sender, receiver)):
            cut_at = next(e.at for e in stage.events if e.kind == "fault.injected")
            toxics = {
                str(link): tuple(toxic for proxy in link.proxies for toxic in link.server.toxics(proxy))
                for link in stage.links.between(sender, receiver)
            }
            noticed_after = _await_any_pause(stage, cut_at, in_time)
            paused = watch_paused(stage, WATCH_AFTER_PAUSE) if math.isfinite(noticed_after) else frozenset()
        healed = max(e.at for e in stage.events if e.kind == "fault.healed")
        workload.await_progress(within=seconds(30))
    served = served_again_after(workload.history, healed)
    names = (str(sender), str(receiver), str(third))
    return OneWayCut(workload.history, *names, toxics, noticed_after, paused, served)


def _await_any_pause(stage: Stage, cut_at: float, within: Budget) -> float:
    """Return the seconds from the cut until a broker refuses clients, or infinity."""
    try:
        await_match(lambda: paused_brokers(stage), bool, what="a broker to pause", within=within)
    except BudgetSpent:
        return math.inf
    return clock.now() - cut_at


@dataclass(frozen=True)
class SlowLinks:
    """Observations under added latency. Leaders are node names by queue."""

    history: History
    tick_time: float
    held_for: float
    confirm_before: float  # median confirm latency in seconds
    confirm_during: float
    polls: int  # answered polls of the brokers' cluster views
    unanswered: int
    missed: tuple[str, ...]  # problems that those views showed
    leaders_before: Mapping[str, str | None]
    leaders_after: Mapping[str, str | None]
    elections: int  # Raft terms that passed on the loaded quorum queue


@experiment(seconds=23, symptoms=[Symptom.PARTITION])
def every_link_gets_200_ms_of_latency(stage: Stage) -> SlowLinks:
    home, *_ = stage.cluster.nodes
    queues = (stage.replicated("ha.load", home=home), stage.quorum("quorum.load", home=home))
    workload = stage.workload(*queues)
    before = {queue: stage.cluster.replicas(queue).leader for queue in queues}
    term, tick_time = _read_raft_term(stage, home, "quorum.load"), home.tick_time()
    longer = tick_time * TICK_TIME_FACTOR
    problems: list[str] = []
    answers = {"answered": 0, "unanswered": 0}

    with workload.running():
        _await_confirms(workload, BASELINE_CONFIRMS)
        fast_until = clock.now()
        with stage.chaos.inject(slowed(stage.cluster, stage.links.all, milliseconds=LATENCY)):
            slow_from = clock.now()
            with stage.timeline.waiting("the latency to outlast the tick time"):
                await_match(
                    lambda: _poll_views(stage, answers, problems),
                    lambda at: at >= slow_from + longer,
                    what="the latency to outlast the tick time",
                    within=seconds(longer + 30),
                    every=0.5,
                )
            workload.await_progress(within=seconds(15))
            slow_until = clock.now()
        after = {queue: stage.cluster.replicas(queue).leader for queue in queues}
        elections = _read_raft_term(stage, home, "quorum.load") - term
    history = workload.history
    return SlowLinks(
        history,
        tick_time,
        slow_until - slow_from,
        _median_confirm(history, history.window[0], fast_until),
        _median_confirm(history, slow_from + 1, slow_until),
        answers["answered"],
        answers["unanswered"],
        tuple(problems),
        before,
        after,
        elections,
    )


def _await_confirms(workload: Workload, count: int) -> None:
    """Wait for ``count`` more confirms on every queue, as a baseline for the latency."""
    wanted = {stream: confirmed + count for stream, (confirmed, _) in workload.progress().items()}
    await_match(
        workload.progress,
        lambda counters: all(counters[stream][0] >= least for stream, least in wanted.items()),
        what=f"{count} more confirms on every queue",
        within=seconds(20),
    )


def _poll_views(stage: Stage, answers: dict[str, int], problems: list[str]) -> float:
    """Poll each broker's view of the cluster, add anything abnormal to ``problems``, and return the time."""
    for node in stage.cluster.nodes:
        try:
            view = node.api.get("nodes", timeout=8)
        except HarnessError:
            answers["unanswered"] += 1
            continue
        answers["answered"] += 1
        problems += [f"{node}: {n['name']} not running" for n in view if not n.get("running")]
        problems += [
            f"{node}: {n['name']} partitioned from {', '.join(n['partitions'])}" for n in view if n.get("partitions")
        ]
    return clock.now()


def _read_raft_term(stage: Stage, node: Node, queue: str) -> int:
    """Return the highest Raft term among the queue's members. Each election increases it."""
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
    """Return the median confirm latency over the full seconds between ``start`` and ``end``, or 0."""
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
