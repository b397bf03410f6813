"""Reads the states of the queues after a restart."""

from __future__ import annotations

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.probes.waits import poll_for_last_answer
from pytest_rmqha.stack.cluster import Cluster

# The states of a queue. The management API reports none for a quorum queue without a leader (docs/known-behaviour.md).
RUNNING = "running"
NO_STATE = ""


def await_queue_states(cluster: Cluster) -> dict[str, str]:
    """Return the state of each queue once all are running, or after 30 s. The result is empty if no broker answered."""
    return poll_for_last_answer(
        lambda: _read_queue_states(cluster),
        lambda states: set(states.values()) == {RUNNING},
        default={},
        what="every queue to be running",
        within=seconds(30),
        ignore=(ToolFailed, KeyError),
    )


def _read_queue_states(cluster: Cluster) -> dict[str, str]:
    """Return the state of each queue. The API may lag, so a queue without a state is asked directly."""
    api = cluster.any_answering().api
    states = {}
    for queue in api.queues(cluster.vhost):
        name = str(queue["name"])
        if queue.get("state"):
            states[name] = str(queue["state"])
        else:
            states[name] = _probe_state(api, cluster.vhost, name)
    return states


def _probe_state(api: BrokerApi, vhost: str, queue: str) -> str:
    """Return ``RUNNING`` if the queue answers a client, and ``NO_STATE`` otherwise."""
    try:
        api.counts(vhost, queue)
    except (ToolFailed, KeyError):
        return NO_STATE
    return RUNNING
