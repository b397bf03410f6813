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

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.testing import (
    COLD_START,
    Budgets,
    Cluster,
    Diagnoser,
    Fault,
    Node,
    Stage,
    Verdict,
    app_stopped,
    build_checkers,
    format_names,
    judge,
    killed,
    require,
    restarted,
    stopped,
    verify,
)

pytestmark = pytest.mark.rmq_requires("single", "quorum")


@pytest.mark.rmq_scenario("B13")
def test_a_stopped_single_broker_keeps_durable_objects_and_persistent_messages_only(
    rmq_stage, rmq_budget, rmq_diagnose
):
    """The node gets SIGTERM under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, stopped, rmq_budget, rmq_diagnose)


@pytest.mark.rmq_scenario("B13")
def test_a_killed_single_broker_keeps_durable_objects_and_persistent_messages_only(rmq_stage, rmq_budget, rmq_diagnose):
    """The node gets SIGKILL under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, killed, rmq_budget, rmq_diagnose, sudden=True)


@pytest.mark.rmq_scenario("B13")
def test_a_stop_app_of_the_single_broker_keeps_durable_objects_and_persistent_messages_only(
    rmq_stage, rmq_budget, rmq_diagnose
):
    """``start_app`` follows, under load. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, app_stopped, rmq_budget, rmq_diagnose)


@pytest.mark.rmq_scenario("B13")
def test_a_restarted_single_broker_keeps_durable_objects_and_persistent_messages_only(
    rmq_stage, rmq_budget, rmq_diagnose
):
    """A start follows SIGTERM at once. A quorum queue must keep transient messages too, and Khepri every exchange."""
    run_restart(rmq_stage, restarted, rmq_budget, rmq_diagnose)


def run_restart(
    stage: Stage,
    make_fault: Callable[[Cluster, Node], Fault],
    budget: Budgets,
    diagnose: Diagnoser,
    *,
    sudden: bool = False,
) -> None:
    """Inject and heal the fault under load, while durable and non-durable queues hold persistent and transient messages."""
    only = stage.cluster.nodes[0]
    allowed = only.line.allows_transient_queues  # 4.3.0 denies transient_nonexcl_queues by default (release notes)
    workload = stage.workload(stage.cluster.declare("loaded"))

    restart = restart_with_both_kinds(
        stage, workload, lambda cluster: make_fault(cluster, only), non_durable_queue=allowed, sudden=sudden
    )

    judge(*check_durability(restart, kept_by(stage.line)))
    verify(restart.history, *build_checkers(budget, COLD_START, diagnose))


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
