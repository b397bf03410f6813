"""Recognises the bug of RabbitMQ 3.x in which a mirrored queue stalls while a policy moves its leader."""

import contextlib
import re
from collections.abc import Iterator

from pytest_rmqha.checkers.audit.logs import blame_version
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node

# Mirrored queue 'orders' in vhost '/': Dropping queue mirror on node rabbit@rmq1
# Erlang quotes a node name that has a hyphen or a dot.
DROPPED_REPLICA = re.compile(r"queue '([^']+)' in vhost '([^']+)': Dropping queue mirror on node '?([\w@.-]+)")
BUG = "a mirrored queue stalled while a policy moved its leader (seen on 3.10.8; mirrored queues were removed in 4.0)"


@contextlib.contextmanager
def explaining_stalled_leader(stage: Stage, queue: str) -> Iterator[None]:
    """Attribute a failure in the block to the bug, if the queue shows it."""
    try:
        yield
    except InvariantNotUpheld as error:
        if leader := _find_stalled_leader(stage, queue):
            raise blame_version(error, (f"{leader}: {BUG}",)) from error
        raise


def _find_stalled_leader(stage: Stage, queue: str) -> Node | None:
    """Return the node that still leads the queue, although it has logged that it drops its own replica.

    The log alone does not prove the stall, because a successful hand-over begins with the same line.
    """
    try:
        leader = stage.cluster.leader_of(queue)
        lines = leader.read_log(stage.started)
    except (HarnessError, KeyError):  # the scenario fails in any case
        return None
    dropped_replicas = DROPPED_REPLICA.findall("\n".join(lines))
    return leader if (queue, stage.cluster.vhost, leader.name) in dropped_replicas else None
