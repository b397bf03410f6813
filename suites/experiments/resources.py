"""A memory alarm on one broker, which blocks publishers on every broker but not consumers."""

from __future__ import annotations

from dataclasses import dataclass

from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.resource import memory_alarm
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

BACKLOG = 500
QUIET_PERIOD = 1.5
QUEUE = "ha.backlog"


@dataclass(frozen=True)
class Alarm:
    """Observations of a memory alarm."""

    history: History
    alarmed: str
    publishers: frozenset[str]
    on_each: dict[str, str]  # stream -> the broker that its publisher is pinned to
    blocked: frozenset[str]
    confirmed_while_blocked: int  # for all publishers, while the backlog was consumed
    backlog: int
    consumed_while_blocked: int
    unblocked: frozenset[str]
    unblocked_after: float  # seconds from the end of the alarm until the last publisher was notified


@experiment(seconds=11)
def one_broker_has_a_memory_alarm(stage: Stage) -> Alarm:
    keeper, *_, short_of_memory = stage.cluster.nodes
    workload = load_led_by(stage, keeper)
    stage.replicated(QUEUE, home=keeper)
    workload.prepare()
    workload.publish_some(QUEUE, BACKLOG, stream="backlog")

    with workload.running():
        on_each = _publish_on_each_broker(stage, workload)
        publishers = frozenset({*on_each, *(workload.stream_of(q) for q in workload.queues)})
        with stage.chaos.inject(memory_alarm(stage.cluster, short_of_memory)):
            raised = next(e.at for e in stage.events if e.kind == "fault.injected")
            blocked = _await_notified(stage, "blocked", publishers, raised)
            before = _await_no_more_confirms(workload)
            consumed = _consume_the_backlog(workload)
            confirmed = _confirmed(workload) - before
        cleared = next(e.at for e in stage.events if e.kind == "fault.healed")
        unblocked = _await_notified(stage, "unblocked", publishers, cleared)
        workload.await_progress(within=seconds(15), streams=sorted(publishers), deliveries=False)
    return Alarm(
        workload.history,
        str(short_of_memory),
        publishers,
        on_each,
        frozenset(blocked),
        confirmed,
        BACKLOG,
        consumed,
        frozenset(unblocked),
        max(unblocked.values()) - cleared,
    )


def _publish_on_each_broker(stage: Stage, workload: Workload) -> dict[str, str]:
    """Connect a publisher directly to each broker, because one broker's alarm must block them all."""
    found = {}
    for node in stage.cluster.nodes:
        stream = f"on.{node}"
        workload.publish("ha.load", stream=stream, host=node.address, rate=20, window=100)
        found[stream] = str(node)
    workload.await_progress(within=seconds(10), streams=list(found))
    return found


def _await_notified(stage: Stage, what: str, publishers: frozenset[str], since: float) -> dict[str, float]:
    """Return when each publisher received ``connection.blocked`` or ``connection.unblocked``."""

    def ask() -> dict[str, float]:
        events = (e for e in stage.events if e.kind == "client" and e.text == what and e.at > since)
        return {event.subject: event.at for event in events if event.subject in publishers}

    return await_match(
        ask,
        lambda notified: set(notified) >= publishers,
        what=f"every publisher to be {what}",
        within=seconds(15),
        error=InvariantNotUpheld,
    )


def _confirmed(workload: Workload) -> int:
    return sum(confirmed for confirmed, _ in workload.progress().values())


def _await_no_more_confirms(workload: Workload) -> int:
    """Return the confirm count once it has been stable for 1.5 s, so that messages in flight are included."""
    since = [(clock.now(), _confirmed(workload))]

    def ask() -> float:
        count = _confirmed(workload)
        if count != since[-1][1]:
            since.append((clock.now(), count))
        return clock.now() - since[-1][0]

    await_match(
        ask,
        lambda quiet: quiet >= QUIET_PERIOD,
        what=f"{QUIET_PERIOD:g} s without a new confirm",
        within=seconds(15),
        error=InvariantNotUpheld,
    )
    return since[-1][1]


def _consume_the_backlog(workload: Workload) -> int:
    workload.consume(QUEUE)
    return await_match(
        lambda: workload.progress()["backlog"][1],
        lambda n: n >= BACKLOG,
        what=f"{BACKLOG} messages to be consumed while publishers are blocked",
        within=seconds(15),
        error=InvariantNotUpheld,
    )
