"""Starts the mirrors that RabbitMQ 3.12 and 3.13 omit when brokers boot together.

A queue's leader puts mirrors only on brokers that have finished booting, and a booting broker adds its own only to the
queues that have been recovered by then (``rabbit_mirror_queue_misc``). Neither is tried again. No setting prevents
this, so the run does what an operator must do, and reports that as a condition of the verdict.
"""

from __future__ import annotations

import base64
import json

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.model.findings.known_risks import MISSED_MIRRORS, START_MIRRORS
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.steady import VHOST_PREFIX

OWN_QUEUES = "the queues of the tests"
END_OF_BOOT = seconds(30)
"""A broker's management API answers a few seconds before its peers count it as running."""
COUNT_BOOTED = "length(rabbit_nodes:list_running())."
# Prints JSON in base64: the vhost and name of each running queue that has fewer mirrors than its policy calls for.
QUERY = (
    "Lacking = [amqqueue:get_name(Q) || Q <- rabbit_amqqueue:list(), "
    "amqqueue:get_type(Q) =:= rabbit_classic_queue, amqqueue:get_state(Q) =:= live, "
    "length(element(2, rabbit_mirror_queue_misc:suggested_queue_nodes(Q))) > length(amqqueue:get_slave_pids(Q))], "
    "base64:encode(iolist_to_binary(rabbit_json:encode([[VHost, Name] || {resource, VHost, queue, Name} <- Lacking])))."
)


def start_missed_mirrors(cluster: Cluster) -> None:
    """Start them, and record the queues that lacked any."""
    node = cluster.any_answering()
    await_match(
        lambda: node.evaluate(COUNT_BOOTED).strip(),
        lambda count: count == str(len(cluster.nodes)),
        what="every broker to finish booting",
        within=END_OF_BOOT,
        every=1,
    )
    output = node.evaluate(QUERY)
    queues = json.loads(base64.b64decode(output.strip().strip('<">'), validate=True))
    if not queues:
        return
    for vhost, name in queues:
        subject = OWN_QUEUES if vhost.startswith(VHOST_PREFIX) else describe("queue", vhost, name)
        cluster.timeline.add(
            EventKind.NOTE, subject, "it lacks mirrors, which are started now", condition=MISSED_MIRRORS
        )
    for broker in cluster.nodes:
        broker.evaluate(START_MIRRORS)
