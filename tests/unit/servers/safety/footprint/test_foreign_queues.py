"""How a fault could harm a queue that is not the run's."""

import pytest

from pytest_rmqha.servers.safety.footprint.foreign_queues import explain_danger
from tests.support.doubles.fake_servers import NODES
from tests.support.doubles.fake_site import make_queue

POLICY = "effective_policy_definition"
MANUAL = {"slave_nodes": ["rabbit@mq2"], "synchronised_slave_nodes": ["rabbit@mq2"]}
MIRRORED = MANUAL | {POLICY: {"ha-sync-mode": "automatic"}}
QUORUM = {"type": "quorum", "members": NODES, "online": NODES, "messages_unacknowledged": 0}


@pytest.mark.parametrize(
    ("changes", "nodes", "danger"),
    [
        ({"durable": False}, "1", "is transient"),
        ({"durable": False}, "2", ""),
        ({"durable": False, "messages": 0}, "1", ""),
        (QUORUM, "123", ""),
        ({"auto_delete": True}, "2", "is deleted when its clients disconnect"),
        ({"messages_persistent": 5}, "1", ""),
        ({"messages_persistent": 4}, "1", "has transient messages"),
        (MIRRORED, "1", ""),
        (MIRRORED, "12", "depends on its mirrors"),
        (MIRRORED | {"synchronised_slave_nodes": []}, "1", "depends on its mirrors"),
        (MANUAL, "2", "has mirrors that do not synchronise by themselves"),
        (MANUAL, "3", ""),
    ],
)
def test_danger_to_a_queue_with_messages_is_detected(changes, nodes, danger):
    assert explain_danger(make_queue(messages=5) | changes, [f"rabbit@mq{number}" for number in nodes]) == danger


@pytest.mark.parametrize(
    ("changes", "danger"),
    [
        ({}, "may get transient messages"),
        (MANUAL, "has mirrors that do not synchronise by themselves"),
        (QUORUM, ""),
        (QUORUM | {"arguments": {"x-expires": 10_000}}, "expires while its consumers are away"),
        (QUORUM | {POLICY: {"expires": 10_000}}, "expires while its consumers are away"),
        (QUORUM | {"arguments": {"x-expires": 86_400_000, "x-message-ttl": 86_400_000}}, ""),
        (QUORUM | {POLICY: {"message-ttl": 5000}}, "has a message TTL of 5 s"),
        (QUORUM | {"arguments": {"x-max-length": 1000}}, "has a length limit"),
        (QUORUM | {POLICY: {"max-length-bytes": 10**9}}, "has a length limit"),
        (QUORUM | {POLICY: {"delivery-limit": 3}}, "has a delivery limit"),
        (QUORUM | {"messages_unacknowledged": 1}, "has unacknowledged messages and the default delivery limit"),
        (QUORUM | {"messages_unacknowledged": 1, "arguments": {"x-delivery-limit": -1}}, ""),
        (QUORUM | {"members": NODES[:2], "online": NODES[:2]}, "would have no majority"),
        (QUORUM | {"online": NODES[:2]}, "would have no majority"),
    ],
)
def test_some_dangers_apply_only_while_clients_use_the_queue(changes, danger):
    queue = make_queue(**changes)
    assert explain_danger(queue, ["rabbit@mq1"], is_in_use=True, limits_deliveries=True) == danger
    assert explain_danger(queue, ["rabbit@mq1"], limits_deliveries=True) == ""
