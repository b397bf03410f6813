"""A message counts as lost only when its queue was seen without it."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.workload.outstanding import sweep


@pytest.mark.parametrize(
    ("error", "unread"),
    [
        ("ChannelClosedByBroker: (404, \"NOT_FOUND - no queue 'q' in vhost 'v'\")", set()),
        ("ChannelClosedByBroker: (404, \"NOT_FOUND - home node 'rabbit@a' of durable queue 'q' is down\")", {"q"}),
        ("AMQPConnectionError: connection refused", {"q"}),
    ],
)
def test_a_queue_that_is_out_of_reach_was_not_seen_and_one_that_is_gone_was(error, unread):
    def ask(*_, **__):
        raise ToolFailed(error)

    assert sweep(SimpleNamespace(ask=ask), ["q"], lambda: "a") == unread
