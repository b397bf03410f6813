"""The user's application (``--rmq-app``) under faults that are aimed at it.

Each scenario starts a fresh instance, and proves that the fault hit it.

A1 to A3 strike up to three brokers in turn, until each working connection or queue has been hit. With Khepri, the
victim of A1 is first made the leader of the metadata store, which is the harder case.

Every run collects this module, so a function imports the feature only when it runs.
"""

from __future__ import annotations

from functools import partial

import pytest

from pytest_rmqha.probes.brokers.metadata_leader import give_metadata_leadership
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    COLD_START,
    ISOLATED_BROKER,
    KHEPRI,
    MEMORY_ALARM,
    SILENT_PARTITION,
    Budgets,
    EventKind,
    Fault,
    Node,
    ToolFailed,
    balancer_host_killed,
    isolated,
    judge,
    killed,
    memory_alarm,
    poll_until,
    require,
    scenario,
    seconds,
    stopped_at_once,
)

pytestmark = pytest.mark.rmq_requires("app")


@scenario(
    "A1",
    title="the application recovers when the broker that it is connected to is killed",
    situation="application's broker killed",
    runs_with="clients",
    traits=["kills_broker"],
    requires=["majority"],
    seconds=40,
    faults=[killed],
)
def test_application_recovers_when_its_broker_is_killed(rmq_stage, rmq_note):
    """Each broker to which the user's application has a working connection gets SIGKILL in turn (three at most).
    The application must publish and consume again in time, leak no connection and lose nothing it logged as sent."""
    from pytest_rmqha.application import aimed_faults, starting

    application = starting.start_application(rmq_stage)

    def kill(node: Node) -> Fault:
        # The harder case: the exclusive queues of a killed metadata leader are not deleted until it returns (4.3.6).
        if rmq_stage.series.store == KHEPRI:
            give_metadata_leadership(node, rmq_stage.cluster)
        return killed(rmq_stage.cluster, node)

    locate = partial(aimed_faults.locate_connections, application.profile)
    verdicts, missed = aimed_faults.hit_each(rmq_stage, application, locate, kill, BROKER_KILL)

    rmq_note(*application.list_notes(), *missed)
    judge(*verdicts)


@scenario(
    "A2",
    title="the application recovers when the leader of its queue is killed",
    situation="application's queue leader killed",
    runs_with="clients",
    traits=["kills_broker"],
    requires=["majority"],
    seconds=30,
    faults=[killed],
)
def test_application_recovers_when_its_queue_leader_is_killed(request, rmq_stage, rmq_note):
    """Each node that leads a queue of the user's application gets SIGKILL in turn (three at most).
    The application must publish and consume again in time, leak no connection and lose nothing it logged as sent."""
    from pytest_rmqha.application import aimed_faults, starting

    application = starting.start_application(rmq_stage)
    aimed_faults.require_queues(request.node, application)

    locate = partial(aimed_faults.locate_leaders, rmq_stage, application)
    kill = partial(killed, rmq_stage.cluster)
    verdicts, missed = aimed_faults.hit_each(rmq_stage, application, locate, kill, BROKER_KILL)

    rmq_note(*application.list_notes(), *missed)
    judge(*verdicts)


@scenario(
    "A3",
    title="the application recovers when its broker is silently isolated",
    situation="application's broker silently isolated",
    runs_with="clients",
    traits=["cuts_network"],
    requires=["majority", "links"],
    seconds=50,
    faults=[isolated],
)
def test_application_recovers_when_its_broker_is_silently_isolated(rmq_stage, rmq_note):
    """Each broker that the user's application works through loses all peer traffic in turn, without a TCP reset.
    The application must publish and consume again in time, leak no connection and lose nothing it logged as sent."""
    from pytest_rmqha.application import aimed_faults, starting

    application = starting.start_application(rmq_stage)
    situation = ISOLATED_BROKER if rmq_stage.series.store == KHEPRI else SILENT_PARTITION
    locate = partial(aimed_faults.locate_connections, application.profile)

    isolate = partial(isolated, rmq_stage.cluster, rmq_stage.links, silently=True)
    verdicts, missed = aimed_faults.hit_each(rmq_stage, application, locate, isolate, situation)

    rmq_note(*application.list_notes(), *missed)
    judge(*verdicts)


@scenario(
    "A4",
    title="the application recovers when the VIP holder is killed",
    situation="VIP holder killed under the application",
    runs_with="balancers",
    traits=["drops_vip"],
    requires=["vip_amqp", "two_balancers"],
    seconds=20,
    faults=[balancer_host_killed],
)
def test_application_recovers_when_the_vip_holder_is_killed(rmq_stage, rmq_note):
    """The user's application must resume in time, leak no connection and lose nothing it logged as sent."""
    from pytest_rmqha.application import aimed_faults, recovery, starting

    application = starting.start_application(rmq_stage)
    holder = rmq_stage.vip.holder()
    activity = application.read()
    holder_addresses = (holder.address, rmq_stage.vip.address)
    severed = {connection.id for connection in activity.connections if connection.peer in holder_addresses}
    is_hit = any(connection.id in severed for connection in activity.working)
    require(is_hit, f"no working connection of the application came through {holder}; it must connect to $AMQP_URL")

    with rmq_stage.chaos.inject(balancer_host_killed(holder, rmq_stage.vip)):
        when = f"after {holder} was killed"
        verdicts = recovery.check_recovery(rmq_stage, application, BALANCER_FAILOVER, when, severed=severed)
    verdicts = aimed_faults.finish_checks(rmq_stage, application, verdicts, heal_situation=BALANCER_FAILOVER)

    rmq_note(*application.list_notes())
    judge(*verdicts)


@scenario(
    "A5",
    title="the application recovers from a restart of the whole cluster",
    situation="cluster restarted under the application",
    runs_with="clients",
    requires=["all_disc"],
    seconds=35,
    faults=[stopped_at_once],
)
def test_application_recovers_when_the_cluster_is_restarted(rmq_stage, rmq_note):
    """All brokers get SIGTERM at once under the user's application, and are started together 3 s after they exit.
    The application must publish and consume again in time, leak no connection and lose nothing it logged as sent."""
    from pytest_rmqha.application import aimed_faults, recovery, starting

    application = starting.start_application(rmq_stage)
    require(application.read().connections, "the application was not connected")

    with rmq_stage.chaos.inject(stopped_at_once(rmq_stage.cluster)):
        aimed_faults.hold_fault(rmq_stage)
    verdicts = recovery.check_recovery(rmq_stage, application, COLD_START, "after the cluster was restarted")
    verdicts = aimed_faults.finish_checks(rmq_stage, application, verdicts)

    rmq_note(*application.list_notes())
    judge(*verdicts)


@scenario(
    "A6",
    title="the application recovers from a memory alarm",
    situation="application blocked by a memory alarm",
    runs_with="clients",
    seconds=25,
    faults=[memory_alarm],
)
def test_application_recovers_from_a_memory_alarm(request, rmq_stage, rmq_note):
    """One broker's memory high watermark is lowered to 10 MB until the user's application has been blocked for 3 s.
    The application must then resume in time, leak no connection and lose nothing it logged as sent."""
    from pytest_rmqha.application import aimed_faults, recovery, starting

    application = starting.start_application(rmq_stage)
    publishers = aimed_faults.require_publishers(request.node, application)
    blocked: set[str] = set()

    def find_blocked() -> set[str]:
        for connection in application.read(with_state=True).connections:
            if connection.is_blocked:
                blocked.add(connection.service)
        return blocked

    with rmq_stage.chaos.inject(memory_alarm(rmq_stage.cluster, application.broker)):
        what = "the application's publishers to be blocked"
        poll_until(find_blocked, publishers.issubset, what=what, within=seconds(15), every=0.5, ignore=(ToolFailed,))
        aimed_faults.hold_fault(rmq_stage)

    limit = Budgets(objectives=rmq_stage.objectives).of(MEMORY_ALARM, "recovery")
    cleared_at = recovery.find_last_time(rmq_stage, EventKind.FAULT_HEALED)
    verdicts = application.check_recovery(cleared_at, limit, limit, when="after the alarm cleared")
    has_recovered = recovery.shows_recovery(verdicts)
    # This precedes the precondition, so that the lease sees a loss even if the scenario is undecided.
    verdicts = aimed_faults.finish_checks(rmq_stage, application, verdicts)

    if has_recovered:
        require(blocked & publishers, "the alarm did not block any of its publishers")
    missed = aimed_faults.list_missed("was not blocked by the memory alarm", publishers - blocked)
    rmq_note(*application.list_notes(), *missed)
    judge(*verdicts)


@scenario(
    "A7",
    title="an application that starts while the brokers are down works once they are up",
    situation="application started before the brokers",
    runs_with="clients",
    requires=["all_disc"],
    seconds=45,
    faults=[stopped_at_once],
)
def test_application_can_start_while_the_brokers_are_down(rmq_stage, rmq_note):
    """A first instance shows what the application does. A second starts while all brokers are stopped (SIGTERM).
    Once they are back, it must publish and consume in time, leak no connection and lose nothing it logged as sent."""
    from pytest_rmqha.application import aimed_faults, recovery, starting

    profile = starting.start_application(rmq_stage).profile
    application = starting.create_application(rmq_stage)
    application.profile = profile

    with rmq_stage.chaos.inject(stopped_at_once(rmq_stage.cluster)):
        tried = aimed_faults.start_and_await_attempt(application)
        aimed_faults.hold_fault(rmq_stage)

    aimed_faults.require_attempt(tried)

    when = "after it had started before the brokers"
    verdicts = recovery.check_recovery(rmq_stage, application, COLD_START, when)
    verdicts = aimed_faults.finish_checks(rmq_stage, application, verdicts)

    rmq_note(*application.list_notes())
    judge(*verdicts)
