"""A single broker that is stopped, killed, restarted, or has its application stopped.

For B12, durable and non-durable resources and messages exist alongside the load.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from experiments.probes.stored_state import await_written
from experiments.restart.cold_starts import await_queue_states
from experiments.restart.durability import Objects, declare_both_kinds, objects_of
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.expectations.line import Line, find_series
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import app_stopped, killed, restarted, stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.workload.history import History

PERSISTENT, TRANSIENT = 100, 40
MAY_BE_LOST = ("transient.durable", "persistent.nondurable")


@dataclass(frozen=True)
class SingleNodeRestart:
    """Observations of a restart of the only broker."""

    history: History
    arrived: dict[str, tuple[int, int]]  # stream -> (confirmed before, delivered after)
    objects_before: Objects
    objects_after: Objects
    non_durable_queue: bool  # whether non-durable, non-exclusive queues are allowed
    durable: frozenset[str]  # the queues that must survive
    states: dict[str, str]  # queue -> state after the restart, or "" if it reported none


def the_only_broker_is_stopped(stage: Stage) -> SingleNodeRestart:
    return _run_restart(stage, stopped)


def the_only_broker_is_killed(stage: Stage) -> SingleNodeRestart:
    return _run_restart(stage, killed)


def the_only_brokers_application_is_stopped(stage: Stage) -> SingleNodeRestart:
    return _run_restart(stage, app_stopped)


def the_only_broker_is_restarted(stage: Stage) -> SingleNodeRestart:
    return _run_restart(stage, restarted)


def _run_restart(stage: Stage, make_fault: Callable[[Cluster, Node], Fault]) -> SingleNodeRestart:
    only, vhost = stage.cluster.nodes[0], stage.cluster.vhost
    allows_non_durable = allows_non_durable_queues(only)
    workload = stage.workload(stage.cluster.declare("loaded"))
    declare_both_kinds(stage.cluster, non_durable_queue=allows_non_durable)
    parked = stage.quorum("quorum.parked")
    workload.prepare()
    stage.expect_loss(*MAY_BE_LOST, reason="they or their queue are transient")
    workload.publish_some("durable.queue", PERSISTENT, stream="persistent.durable")
    workload.publish_some("durable.queue", TRANSIENT, stream="transient.durable", persistent=False)
    if allows_non_durable:
        workload.publish_some("nondurable.queue", PERSISTENT, stream="persistent.nondurable")
    workload.publish_some(parked, PERSISTENT, stream="persistent.quorum")
    workload.publish_some(parked, TRANSIENT, stream="transient.quorum", persistent=False)
    before = objects_of(only, vhost)
    if make_fault is killed:  # a graceful stop flushes Ra's file
        await_written(stage.cluster, parked)

    with workload.running():
        with stage.chaos.inject(make_fault(stage.cluster, only)):
            pass
        states = await_queue_states(stage.cluster)
        after = objects_of(only, vhost)
        for queue in ("durable.queue", parked):
            workload.consume(queue)
    arrived = {s.name: (s.confirmed.count(), s.delivered.count()) for s in workload.history.streams}
    workload.leave_out(lambda stream: stream in MAY_BE_LOST)
    durable = frozenset({*workload.queues, "durable.queue", parked})
    return SingleNodeRestart(workload.history, arrived, before, after, allows_non_durable, durable, states)


def allows_non_durable_queues(node: Node) -> bool:
    """Return False from 4.3.0 on, which denies ``transient_nonexcl_queues`` by default (see its release notes)."""
    version = str(node.api.get("overview")["rabbitmq_version"])
    return Line(find_series(version) or version).allows_transient_queues
