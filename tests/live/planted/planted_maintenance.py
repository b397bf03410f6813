"""A pytest plugin that plants one defect in each of several shipped scenarios. test_planted_maintenance.py loads it."""

from __future__ import annotations

import threading
from urllib.parse import quote

import pytest

from pytest_rmqha.base.waiting import watch_for
from pytest_rmqha.faults import maintenance
from pytest_rmqha.faults.resource import memory_alarm
from pytest_rmqha.rollout import applying
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload


def ask_queue(cluster, method, queue, action, body=None):
    return cluster.nodes[0].api.ask(method, f"queues/{quote(cluster.vhost, safe='')}/{queue}/{action}", body)


def purge_the_backlog(patch):
    from suites.maintenance import test_routine_operations as routine

    await_healthy = routine.await_healthy

    def await_and_purge(stage):
        await_healthy(stage)
        ask_queue(stage.cluster, "DELETE", routine.BACKLOG, "contents")

    patch.setattr(routine, "await_healthy", await_and_purge)


def reopen_the_listeners(patch):
    evaluate, reopen = Node.evaluate, ":drain(), rabbit_maintenance:resume_all_client_listeners()"
    patch.setattr(Node, "evaluate", lambda node, expression: evaluate(node, expression.replace(":drain()", reopen)))


def skip_the_rebalance(patch):
    patch.setattr(maintenance, "rebalance", lambda _cluster: None)


def leave_a_majority(patch):
    from suites.node_failure import test_long_failures as scenarios

    kill = scenarios.killed_at_once
    patch.setattr(scenarios, "killed_at_once", lambda cluster, nodes: kill(cluster, nodes[-1:]))


def clear_the_alarm_early(patch):
    from suites.resources import test_resource_alarms as disk_alarm

    find = disk_alarm.find_unblocked

    def clear_and_find(stage, workload, name):
        if name == "after":
            stage.cluster.nodes[-1].evaluate("rabbit_disk_monitor:set_disk_free_limit(1000000).")
        return find(stage, workload, name)

    patch.setattr(disk_alarm, "find_unblocked", clear_and_find)


def take_messages_before_they_expire(patch):
    from suites.clients import test_dead_lettering as dead_lettering

    isolated = dead_lettering.isolated

    def take_and_isolate(cluster, links, node):
        body = {"count": 20, "ackmode": "ack_requeue_false", "encoding": "auto"}
        assert ask_queue(cluster, "POST", dead_lettering.SOURCE, "get", body), "the defect never struck"
        return isolated(cluster, links, node)

    patch.setattr(dead_lettering, "isolated", take_and_isolate)


def skip_the_first_offsets(patch):
    patch.setattr("suites.node_failure.test_streams.START", {"x-stream-offset": "next"})
    consume = Workload.consume

    def publish_and_consume(workload, queue, **options):
        workload.publish_some(queue, 10, stream=f"skipped.{queue}")
        consume(workload, queue, **options)

    patch.setattr(Workload, "consume", publish_and_consume)


def cut_off_the_resumed_broker(patch):
    from suites.node_failure import test_long_failures as scenarios

    time_rejoin = scenarios.time_rejoin

    def cut_and_time(stage, since, within):
        stage.links.close_at_once(stage.links.around(stage.cluster.nodes[-1]))
        threading.Timer(12, stage.links.restore).start()
        return time_rejoin(stage, since, within)

    patch.setattr(scenarios, "time_rejoin", cut_and_time)


def cut_the_returning_proxy_off_from_the_brokers(patch):
    from suites.balancers import test_reload_and_outage as outage

    start = Balancer.start

    def start_and_cut(proxy):
        start(proxy)
        proxy.filter.drop([("output", "tcp dport 5672")])
        threading.Timer(20, proxy.filter.lift).start()

    def time_return(stage, workload, proxy, original=outage.start_and_time_confirm):
        with patch.context() as temporary_patch:
            temporary_patch.setattr(Balancer, "start", start_and_cut)
            return original(stage, workload, proxy)

    patch.setattr(outage, "start_and_time_confirm", time_return)


def grow_the_replicas_late(patch):
    from suites.membership import test_replacement as replacement

    grow = replacement.grow_replicas
    patch.setattr(replacement, "grow_replicas", lambda *nodes: threading.Timer(32, grow, nodes).start())


def raise_an_alarm_during_the_rollback(patch):
    apply = applying._apply

    def apply_and_block(stage, step, release):
        apply(stage, step, release)
        if release is stage.rollout.deployed:
            with stage.chaos.inject(memory_alarm(stage.cluster, stage.cluster.nodes[0])):
                watch_for(16, "the publishers to exceed their limit")

    patch.setattr(applying, "_apply", apply_and_block)


DEFECTS = {
    "R1": purge_the_backlog,
    "R4": reopen_the_listeners,
    "R6": skip_the_rebalance,
    "N13": leave_a_majority,
    "L2": clear_the_alarm_early,
    "K7": take_messages_before_they_expire,
    "N19": skip_the_first_offsets,
    "N11": cut_off_the_resumed_broker,
    "V17": cut_the_returning_proxy_off_from_the_brokers,
    "C5": grow_the_replicas_late,
    "R7": raise_an_alarm_during_the_rollback,  # R7 runs the experiment that R11 shares; see test_rollouts.py
}


@pytest.fixture(autouse=True)
def _plant(request, monkeypatch):
    """Plant the test's defect. The experiments are imported late, so that pytest collects them first."""
    # On a starved machine a planted delay would be undecided.
    monkeypatch.setattr("pytest_rmqha.execution.overload.CpuMonitor.describe_overload", lambda _monitor: "")
    if plant := DEFECTS.get(request.node.get_closest_marker("rmq_scenario").args[0]):
        plant(monkeypatch)
