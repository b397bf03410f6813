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
def test_deleted_queue_counts_as_inspected_and_an_unreachable_one_does_not(error, unread):
    def ask(*_, **__):
        raise ToolFailed(error)

    assert sweep(SimpleNamespace(ask=ask), ["q"], lambda: "a").undrained == unread
