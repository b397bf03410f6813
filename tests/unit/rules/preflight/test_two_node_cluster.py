"""The behaviour of a two-node cluster that loses a broker is reported before the run."""

from __future__ import annotations

import pytest

from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.preflight.peers import describe_two_node_cluster
from tests.support.rewritten import file

CUT = "cluster_partition_handling"


@pytest.mark.parametrize(
    ("text", "series", "message"),
    [
        (
            "heartbeat = 20",
            "3.10",
            f"with {CUT} = ignore, the default, the other keeps serving, except for quorum queues. In a partition",
        ),
        (
            f"\n{CUT} = pause_minority",
            "3.10",
            f"with {CUT} = pause_minority (/mine/rabbitmq.conf:2), the other also stops serving",
        ),
        (f"{CUT} = autoheal", "4.1", "one then discards the messages it confirmed meanwhile"),
        (
            f"{CUT} = pause_minority",
            "4.3",
            "on 4.3 (khepri), quorum queues and declarations are unavailable on the other",
        ),
    ],
)
def test_two_node_cluster_is_warned_that_one_broker_is_no_majority(text: str, series: str, message: str) -> None:
    files = [file("rabbitmq.conf", text, "/etc/rabbitmq/rabbitmq.conf")]

    (description,) = describe_two_node_cluster({"rmq1": files, "rmq2": files}, Series(series))
    assert description.startswith("two-node cluster: one broker alone has no majority. If one is down, ")
    assert message in description
    assert describe_two_node_cluster({"rmq1": files, "rmq2": files, "rmq3": files}, Series(series)) == []


def test_misspelt_strategy_is_left_to_the_brokers_own_check() -> None:
    files = [file("rabbitmq.conf", f"{CUT} = pause", "/etc/rabbitmq/rabbitmq.conf")]
    assert describe_two_node_cluster({"rmq1": files, "rmq2": files}, Series("3.10")) == []
