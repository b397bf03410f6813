"""The ``1node`` topology: what a single broker retains across a stop, a kill, stop_app and a restart."""

from collections.abc import Callable

import pytest

from pytest_rmqha.probes.events import require_graceful_stops
from pytest_rmqha.probes.queues.parked_messages import PERSISTENT, TRANSIENT
from pytest_rmqha.testing import (
    COLD_START,
    Cluster,
    Fault,
    Node,
    Stage,
    Verdict,
    app_stopped,
    check,
    format_names,
    judge,
    killed,
    require,
    restarted,
    scenario,
    stopped,
)

from .durability import KEPT, Durability, Objects, kept_by, restart_with_both_kinds

pytestmark = pytest.mark.rmq_requires("single", "quorum")


@scenario(
    "B13",
    title="a single broker keeps only durable objects and persistent messages across a restart",
    situation="single broker restarted",
    traits=["single_broker"],
    faults=[stopped],
)
def test_single_broker_keeps_only_durable_data_after_stop(rmq_stage):
    """The node gets SIGTERM under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, stopped)


@scenario("B13", faults=[killed])
def test_single_broker_keeps_only_durable_data_after_kill(rmq_stage):
    """The node gets SIGKILL under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, killed, sudden=True)


@scenario("B13", faults=[app_stopped])
def test_single_broker_keeps_only_durable_data_after_app_stop(rmq_stage):
    """``start_app`` follows, under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, app_stopped)


@scenario("B13", faults=[restarted])
def test_single_broker_keeps_only_durable_data_after_restart(rmq_stage):
    """A start follows SIGTERM at once. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, restarted)


def run_restart(stage: Stage, make_fault: Callable[[Cluster, Node], Fault], *, sudden: bool = False) -> None:
    """Inject and heal the fault under load, while each kind of queue holds persistent and transient messages."""
    broker = stage.cluster.nodes[0]
    # 4.3.0 denies transient_nonexcl_queues by default (release notes).
    has_transient_queues = broker.series.allows_transient_queues
    workload = stage.workload(stage.cluster.declare("loaded"))

    restart = restart_with_both_kinds(
        stage,
        workload,
        lambda cluster: make_fault(cluster, broker),
        non_durable_queue=has_transient_queues,
        sudden=sudden,
    )

    judge(*check_durability(restart, kept_by(stage.series)))
    stage.verify_service(restart.history, situation=COLD_START)
    require_graceful_stops(stage.events)


def check_durability(restart: Durability, durable: Objects = KEPT) -> tuple[Verdict, ...]:
    """Check objects, messages and queue states as B12 does. Raise NoVerdict if any was missing before the fault."""
    restart.require_objects()
    published = {
        "persistent.durable": PERSISTENT,
        "persistent.quorum": PERSISTENT,
        "transient.durable": TRANSIENT,
        "transient.quorum": TRANSIENT,
    }
    if restart.non_durable_queue:
        published["persistent.nondurable"] = PERSISTENT
    for stream, count in published.items():
        confirmed = restart.confirmed[stream]
        require(confirmed == count, f"{confirmed} of {count} {stream} messages were confirmed")

    (after,) = restart.objects_after.values()
    reason = f"objects after the restart: {format_names(after)}; expected {format_names(durable)}"
    return (
        check("objects_kept", after == durable, reason),
        restart.check_messages("messages_kept"),
        restart.check_queues_run("every_queue_runs"),
    )
