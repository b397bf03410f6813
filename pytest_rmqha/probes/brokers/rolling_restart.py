"""The steps that a rolling upgrade, restart or rollout takes between brokers."""

from __future__ import annotations

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node

MAX_OUTPUT_LENGTH = 300


def await_quorum_without(stage: Stage, node: Node) -> None:
    """Wait until stopping ``node`` would cost no quorum queue its majority, if the image has ``rabbitmq-upgrade``."""
    if node.try_run("sh", "-c", "command -v rabbitmq-upgrade").code != 0:
        stage.timeline.add(
            EventKind.NOTE, str(node), "rabbitmq-upgrade is not on the image's PATH; only the queues were checked"
        )
        return
    result = node.try_run("rabbitmq-upgrade", "await_online_quorum_plus_one")
    if result.code != 0:
        output = (result.err or result.out).strip()
        raise InvariantNotUpheld(
            f"stopping {node} would leave a queue without a majority: {output[-MAX_OUTPUT_LENGTH:]}"
        )


def await_healthy(stage: Stage) -> None:
    """Wait until every broker is a member, all replicas are synchronised and the balancers have all brokers UP."""
    what = "all brokers and queues to be healthy before the next step"
    with stage.timeline.waiting(what):
        stage.stack.steady.wait(within=seconds(120), error=InvariantNotUpheld, what=what, metadata=False)
