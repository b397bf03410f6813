"""Counts the messages of a queue without the delay of the management API, to see when a shovel has emptied it."""

from __future__ import annotations

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.node import format_erlang_bytes

COUNT_MESSAGES = (
    "{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<{vhost}>>, queue, <<{queue}>>)), "
    "proplists:get_value(messages, rabbit_amqqueue:info(Q, [messages]))."
)
"""Erlang that counts ready and unacknowledged messages. The management API reports them several seconds late."""


def await_empty(cluster: Cluster, queue: str) -> int:
    """Wait until the queue has no ready or unacknowledged messages, and return its count."""
    return await_match(
        lambda: count_messages(cluster, queue),
        lambda count: count == 0,
        what=f"the shovel to empty {queue}",
        within=seconds(60),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def count_messages(cluster: Cluster, queue: str) -> int:
    """Return the message count from the queue process itself (0.2 s). Raise ToolFailed if it reports none."""
    expression = COUNT_MESSAGES.format(vhost=format_erlang_bytes(cluster.vhost), queue=format_erlang_bytes(queue))
    output = cluster.any_answering().evaluate(expression).strip()
    if not output.isdecimal():
        raise ToolFailed(f"could not read the message count of {queue}: {output[:100]!r}")
    return int(output)
