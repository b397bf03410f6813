"""A message to an exchange without bindings, and a look into a queue that nobody declared, as an old how-to prints them.

``rabbitmqadmin publish`` and ``rabbitmqadmin get`` ask the management API, and so is it asked here.

Three unsafe habits of clients beside a careful one, under the same broker: it freezes for a moment and is then killed.

No confirms, automatic acknowledgement and transient messages each lose something of their own. The queues are not mirrored,
so that nobody else's care hides the habit. All but the transient one are led elsewhere: they outlive the broker, and what is
lost was on its way through it.
"""

from __future__ import annotations

import dataclasses
import re
from dataclasses import dataclass

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import frozen, killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History, Stream
from pytest_rmqha.workload.workload import Workload

UNBOUND, UNDECLARED = "my-new-exchange", "my-new-queue"
MESSAGE = {"properties": {}, "routing_key": "test", "payload": "hello, world", "payload_encoding": "string"}
ONE = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}


@dataclass(frozen=True)
class Nowhere:
    """``published``: what the broker answered to the message. ``got``: to who wanted one from the queue."""

    published: dict[str, object]
    got: str


def publish_and_get(cluster: Cluster) -> Nowhere:
    api, vhost = cluster.any_answering().api, cluster.vhost
    api.put_exchange(vhost, UNBOUND)
    published = api.ask("POST", f"exchanges/{vhost}/{UNBOUND}/publish", MESSAGE, timeout=15)
    try:
        got = str(api.ask("POST", f"queues/{vhost}/{UNDECLARED}/get", ONE, timeout=15))
    except KeyError as missing:
        got = f"NOT_FOUND: {' '.join(getattr(missing, '__notes__', ()))}"
    except ToolFailed as refused:
        got = str(refused)
    return Nowhere(dict(published), got)


def is_not_found(answer: str) -> bool:
    return re.search(r"not.found", answer, re.IGNORECASE) is not None


CAREFUL, UNCONFIRMED, AUTO_ACKED, TRANSIENT = "careful", "unconfirmed", "auto-acked", "transient"
PERSISTENT, BESIDE = "persistent, beside the transient ones", 50
BACKLOG, BODY = 12_000, 4_000
TRANSIENT_MESSAGES = 300
SENT_INTO_THE_VOID = 200


@dataclass(frozen=True)
class Habits:
    """``sent_while_frozen``: by the publisher without confirms; ``never_arrived``: of all its messages.

    ``taken_before_freeze``: messages of the backlog that the automatically acknowledging consumer had by then. ``beside``:
    persistent messages in the queue of the transient ones; ``left``: messages that still wait in any queue at the end.
    """

    careful: History
    unconfirmed: Stream
    sent_while_frozen: int
    never_arrived: int
    auto_acked: Stream
    backlog: int
    taken_before_freeze: int
    transient: Stream
    beside: Stream
    left: int
    nowhere: Nowhere


@experiment(seconds=22)
def unsafe_clients_share_a_broker_that_dies(stage: Stage) -> Habits:
    keeper, victim, *_ = stage.cluster.nodes
    nowhere = publish_and_get(stage.cluster)
    workload = _prepared(stage, keeper, victim)
    _begin(workload, victim)
    workload.consume(AUTO_ACKED, host=victim.address, ack=False)
    _await(workload, AUTO_ACKED, "delivered", 1)

    with stage.chaos.inject(frozen(stage.cluster, victim)):
        taken = _count(workload, AUTO_ACKED, "delivered")
        already = _count(workload, UNCONFIRMED, "attempted")
        _await(workload, UNCONFIRMED, "attempted", already + SENT_INTO_THE_VOID)
        with stage.chaos.inject(killed(stage.cluster, victim)):
            sent = _count(workload, UNCONFIRMED, "attempted") - already
    for queue in (UNCONFIRMED, TRANSIENT):
        workload.consume(queue)
    _await_new_confirms(workload)
    history = workload.collect()
    streams = {stream.name: stream for stream in history.streams}
    unconfirmed = streams[UNCONFIRMED]
    return Habits(
        dataclasses.replace(history, streams=(streams[CAREFUL],)),
        unconfirmed,
        sent,
        (Bitmap.first(unconfirmed.attempted) - unconfirmed.delivered).count(),
        streams[AUTO_ACKED],
        BACKLOG,
        taken,
        streams[TRANSIENT],
        streams[PERSISTENT],
        sum(stage.cluster.settled_messages(queue, keeper) for queue in workload.queues),
        nowhere,
    )


def _prepared(stage: Stage, keeper: Node, victim: Node) -> Workload:
    """Queues, the transient messages and a backlog that takes a consumer longer to read than the broker has to live."""
    cluster = stage.cluster
    for queue in (CAREFUL, UNCONFIRMED, AUTO_ACKED):
        cluster.declare(queue, home=keeper)
    cluster.declare(TRANSIENT, home=victim)
    workload = stage.workload(CAREFUL, UNCONFIRMED, AUTO_ACKED, TRANSIENT)
    workload.prepare()
    workload.publish_some(TRANSIENT, TRANSIENT_MESSAGES, stream=TRANSIENT, persistent=False)
    workload.publish_some(TRANSIENT, BESIDE, stream=PERSISTENT)
    workload.publish_some(AUTO_ACKED, BACKLOG, stream=AUTO_ACKED, body=BODY, within=seconds(60))
    return workload


def _begin(workload: Workload, victim: Node) -> None:
    """The careful client and the one without confirms, both connected to the broker that is about to die."""
    at = victim.address
    workload.consume(CAREFUL, host=at)
    workload.publish(CAREFUL, stream=CAREFUL, host=at, rate=100, window=500)
    workload.publish(UNCONFIRMED, stream=UNCONFIRMED, host=at, rate=500, confirms=False, reconnect=False)
    _await(workload, CAREFUL, "delivered", 1)
    _await(workload, UNCONFIRMED, "attempted", 100)


def _count(workload: Workload, stream: str, what: str) -> int:
    return int(workload.status()["streams"].get(stream, {}).get(what, 0))


def _await(workload: Workload, stream: str, what: str, least: int) -> None:
    await_match(
        lambda: _count(workload, stream, what),
        lambda n: n >= least,
        what=f"{least} messages {what} of {stream}",
        within=seconds(15),
        every=0.02,
    )


def _await_new_confirms(workload: Workload) -> None:
    """The careful client goes on by itself once its broker is back."""
    _await(workload, CAREFUL, "confirmed", _count(workload, CAREFUL, "confirmed") + 1)
