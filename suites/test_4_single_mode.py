"""Chapter 4 on the ``1node`` topology: what a single broker retains across a stop, a kill, stop_app and a restart."""

from collections.abc import Callable

import pytest
from experiments.restart.whole_cluster import (
    KEPT,
    PERSISTENT,
    TRANSIENT,
    Durability,
    Objects,
    kept_by,
    restart_with_both_kinds,
)
from oracle import build_checkers, require

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.expectations.line import Line, find_series
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import app_stopped, killed, restarted, stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.objectives import COLD_START

pytestmark = pytest.mark.rmq_requires("single", "quorum")


@pytest.mark.rmq_scenario("B13")
def test_a_stopped_single_broker_keeps_durable_objects_and_persistent_messages_only(stage, budget, blamed):
    """The node gets SIGTERM under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    restart = restart_single_broker(stage, stopped)

    judge(*check_durability(restart, kept_by(stage.line)))
    verify(restart.history, *build_checkers(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_killed_single_broker_keeps_durable_objects_and_persistent_messages_only(stage, budget, blamed):
    """The node gets SIGKILL under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    restart = restart_single_broker(stage, killed, sudden=True)

    judge(*check_durability(restart, kept_by(stage.line)))
    verify(restart.history, *build_checkers(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_stop_app_of_the_single_broker_keeps_durable_objects_and_persistent_messages_only(stage, budget, blamed):
    """``start_app`` follows, under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    restart = restart_single_broker(stage, app_stopped)

    judge(*check_durability(restart, kept_by(stage.line)))
    verify(restart.history, *build_checkers(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_restarted_single_broker_keeps_durable_objects_and_persistent_messages_only(stage, budget, blamed):
    """A start follows SIGTERM at once. A quorum queue must keep transient messages too, and Khepri every exchange."""
    restart = restart_single_broker(stage, restarted)

    judge(*check_durability(restart, kept_by(stage.line)))
    verify(restart.history, *build_checkers(budget, COLD_START, blamed))


def restart_single_broker(
    stage: Stage, make_fault: Callable[[Cluster, Node], Fault], *, sudden: bool = False
) -> Durability:
    """Inject and heal the fault under load, while durable and non-durable queues hold persistent and transient messages."""
    only = stage.cluster.nodes[0]
    allowed = allows_non_durable_queues(only)
    workload = stage.workload(stage.cluster.declare("loaded"))
    return restart_with_both_kinds(
        stage, workload, lambda cluster: make_fault(cluster, only), non_durable_queue=allowed, sudden=sudden
    )


def allows_non_durable_queues(node: Node) -> bool:
    """Return False from 4.3.0 on, which denies ``transient_nonexcl_queues`` by default (see its release notes)."""
    version = str(node.api.get("overview")["rabbitmq_version"])
    return Line(find_series(version) or version).allows_transient_queues


def check_durability(seen: Durability, durable: Objects = KEPT) -> tuple[Verdict, ...]:
    """Check objects, messages and queue states as B12 does. Raise NoVerdict if anything was missing before the fault."""
    seen.require_objects()
    published = dict.fromkeys(("persistent.durable", "persistent.quorum"), PERSISTENT)
    published |= dict.fromkeys(("transient.durable", "transient.quorum"), TRANSIENT)
    if seen.non_durable_queue:
        published["persistent.nondurable"] = PERSISTENT
    for stream, count in published.items():
        require(
            seen.confirmed[stream] == count, f"{seen.confirmed[stream]} of {count} {stream} messages were confirmed"
        )
    (after,) = seen.objects_after.values()
    found = f"objects after the restart: {format_names(after)}; expected {format_names(durable)}"
    return (
        observed("objects_kept", after == durable, found),
        seen.check_messages("messages_kept"),
        seen.check_queues_run("every_queue_runs"),
    )
