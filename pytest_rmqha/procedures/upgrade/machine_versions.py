"""Asks whether the quorum queues have moved to the state machine of the running RabbitMQ version.

A queue moves only some seconds after its last member was upgraded. A feature flag that is enabled before then makes
the channels send commands which the old state machine confirms and discards (rabbitmq-server 17504).
``rabbitmq-queues quorum_status`` does not help: it shows the version that a broker supports, not the one in effect.
"""

from __future__ import annotations

from pytest_rmqha.stack.node import Node

_REQUIRE_CURRENT = (
    "IsCurrent = fun(Q) -> case ra:member_overview(amqqueue:get_pid(Q)) of "
    "{ok, #{effective_machine_version := V}, _} -> V =:= rabbit_fifo:version(); _ -> false end end, "
    "[] = [amqqueue:get_name(Q) || Q <- rabbit_amqqueue:list_by_type(quorum), not IsCurrent(Q)], ok."
)
CHECK_MACHINE_VERSIONS = ("rabbitmqctl", "eval", _REQUIRE_CURRENT)
"""Fails, naming the queues, if the leader of any quorum queue runs an older state machine or does not answer."""


def describe_outdated_queues(node: Node) -> str:
    """Return the output of a failed check, or "" if every quorum queue runs the current state machine."""
    result = node.try_run(*CHECK_MACHINE_VERSIONS)
    if result.code == 0:
        return ""
    output = " ".join((result.err or result.out).split())
    return f"exit code {result.code}: {output}"
