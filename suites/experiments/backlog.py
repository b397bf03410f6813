"""Take a large backlog through the kill of its queue's leader and a restart of the whole cluster."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass

from experiments.probes.polling import matches_in_time
from experiments.probes.stored_state import await_written
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import stopped_at_once
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds, with_grace
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

QUEUE, MESSAGES = "quorum.backlog", 100_000
MISSED = 2000  # messages that the killed broker has to catch up on
WINDOW = 2000
LIVE = "live"  # a publisher that runs throughout
LOG_INDEX = re.compile(r'Log Index">>,\s*(\d+)')


@dataclass(frozen=True)
class Backlog:
    """Observations of a backlog. A time is infinite if the wait for it ended first."""

    history: History
    depth: int  # as the queue reported it before the first fault
    synced_after: float  # seconds from the start of the killed broker until every replica had the whole log
    booted_after: float  # seconds from the start of all brokers until the queue confirmed a message


@experiment(seconds=85)
def a_backlog_meets_a_leader_kill_and_a_restart(stage: Stage) -> Backlog:
    """Use a quorum queue on every release series: filling a mirrored one takes twice as long."""
    stage.judges_classic_queues = not stage.line.has_mirrors
    cluster, leader = stage.cluster, stage.cluster.nodes[-1]
    workload = stage.workload(stage.quorum(QUEUE, home=leader), window=WINDOW)
    workload.prepare()
    workload.publish_some(QUEUE, MESSAGES, stream="backlog", host=leader.address, within=seconds(120), patience=60)
    await_written(cluster, QUEUE)
    _require_confirmed(workload, "backlog", MESSAGES)
    if (depth := cluster.settled_messages(QUEUE, leader)) < MESSAGES:
        raise NoVerdict(f"{QUEUE} held {depth} of {MESSAGES} messages before the fault")
    if cluster.leader_of(QUEUE) != leader:
        raise NoVerdict(f"{leader} was not killed, because it no longer leads {QUEUE}")
    workload.publish(QUEUE, stream=LIVE, rate=20)
    workload.await_progress(within=seconds(20), deliveries=False, streams=[LIVE])

    with stage.chaos.inject(killed(cluster, leader)):
        successor = cluster.await_leader(QUEUE, other_than=leader, within=seconds(30))
        workload.publish_some(QUEUE, MISSED, stream="missed", host=successor.address, patience=60)
        _require_confirmed(workload, "missed", MISSED)
        if len(indexes := read_log_indexes(cluster)) != len(cluster.nodes) - 1:
            raise NoVerdict(f"the log index of {QUEUE} could not be read on every running broker")
        started_at = clock.now()
    synced_after = _await_log(stage, max(indexes)) - started_at

    with stage.chaos.inject(stopped_at_once(cluster)):
        confirmed, started_at = workload.progress()[LIVE][0], clock.now()
    booted_after = _await_confirm(stage, workload, confirmed) - started_at
    workload.consume(QUEUE, prefetch=WINDOW, timed=False)
    history = workload.collect(settle=seconds(120))
    return Backlog(history, depth, synced_after, booted_after)


def read_log_indexes(cluster: Cluster) -> list[int]:
    """Return the last log index of each running replica. The management API calls a replica online before it has caught up."""
    status = cluster.any_answering().evaluate(f'rabbit_quorum_queue:status(<<"{cluster.vhost}">>, <<"{QUEUE}">>).')
    return [int(index) for index in LOG_INDEX.findall(status)]


def _require_confirmed(workload: Workload, stream: str, sent: int) -> None:
    """``publish_some`` also accepts rejections as answers, and a rejected message can be neither lost nor caught up on."""
    if (confirmed := workload.progress()[stream][0]) < sent:
        raise NoVerdict(f"{QUEUE} confirmed {confirmed} of the {sent} messages of stream {stream}; expected all")


def _await_log(stage: Stage, last: int) -> float:
    what = f"every replica of {QUEUE} to catch up"
    with stage.timeline.waiting(what):
        is_synced = matches_in_time(
            lambda: sum(index >= last for index in read_log_indexes(stage.cluster)),
            lambda replicas: replicas == len(stage.cluster.nodes),
            what=what,
            within=with_grace(seconds(60)),
            ignore=(HarnessError,),
        )
    return clock.now() if is_synced else math.inf


def _await_confirm(stage: Stage, workload: Workload, before: int) -> float:
    what = f"a confirm from {QUEUE}"
    with stage.timeline.waiting(what):
        is_served = matches_in_time(
            lambda: workload.progress()[LIVE][0], lambda n: n > before, what=what, within=with_grace(seconds(120))
        )
    return clock.now() if is_served else math.inf
