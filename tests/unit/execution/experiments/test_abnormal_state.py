"""An experiment reports what was abnormal beyond the victims of its own faults."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.clients.haproxy import StatisticsPage
from pytest_rmqha.backends.clients.polled_page import PolledPage, Response
from pytest_rmqha.backends.common.watchers import Watchers
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.execution.experiments.abnormal_state import describe_abnormal_state, find_single_copies
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.scenarios.lease_state import LeaseState
from pytest_rmqha.stack.balancers import Balancer

HEADER = "# pxname,svname,status,last_chk,check_desc,addr\n"


def make_node(number):
    node = Mock(service=f"mq{number}", hostname=f"mq{number}", address=f"198.18.2.{number}")
    node.name = f"rabbit@mq{number}"
    node.evaluate.return_value = '["/var/lib/rabbitmq",\n "/dev/shm/logs"]'
    node.try_run.return_value.out = "ext2/ext3 /var/lib/rabbitmq\ntmpfs /dev/shm/logs\n"
    return node


def make_balancer(name, address):
    page = StatisticsPage(address, "stats", "secret")
    return Balancer(name, name, address, Mock(), page, Mock(), elsewhere=frozenset({"web/mq1"}))


@pytest.fixture
def stage():
    cluster = SimpleNamespace(nodes=[make_node(number) for number in (1, 2, 3)])
    balancers = [make_balancer("edge1", "198.18.2.9"), make_balancer("edge2", "198.18.2.3")]
    stack = Mock(cluster=cluster, balancers=balancers)
    return Mock(stack=stack, cluster=cluster, timeline=Timeline(), started=0.0, lease=LeaseState(), histories=[])


def describe(stage):
    return describe_abnormal_state(stage, stage.timeline.events)


def inject(stage, *targets, **data):
    for kind in ("fault.injected", "fault.seen"):
        stage.timeline.add(kind, "a fault", targets=targets, **data)


def mark_down(stage, subject):
    stage.timeline.add("backend", subject, "DOWN", state="DOWN")


def watch(stage, monkeypatch, page, events):
    monkeypatch.setattr(PolledPage, "read", lambda _page: Response(200, page, is_last=False))
    watchers = Watchers(stage.timeline, stage.stack.balancers, None)
    expected = len(stage.timeline.events) + events
    watchers.start()
    try:
        await_match(lambda: len(stage.timeline.events) >= expected, bool, what="the states", within=seconds(60))
    finally:
        watchers.stop()


def test_statistics_say_why_running_brokers_are_down(stage, monkeypatch):
    row = "amqp,s{0},DOWN,TCPCHK did not match content 'hunter2' at step 6,Layer7 invalid response,198.18.2.{0}:5672\n"
    inject(stage, "mq2")
    watch(stage, monkeypatch, HEADER + "".join(map(row.format, (1, 2, 3))), events=6)

    [sentence] = describe(stage)
    assert sentence == (
        "HAProxy on edge1 and edge2 marked the running brokers mq1 and mq3 DOWN: Layer7 invalid response, "
        "at step 6 of its check"
    )
    assert "hunter2" not in str(stage.timeline.events)


def test_broker_is_not_called_running_without_an_answer(stage, monkeypatch):
    inject(stage, "mq2")
    watch(stage, monkeypatch, "# pxname,svname,status\namqp,mq1,DOWN\n", events=2)

    assert describe(stage) == ("HAProxy on edge1 and edge2 marked mq1 DOWN, which the fault had not targeted",)


@pytest.mark.parametrize(
    ("targets", "subject"),
    [
        pytest.param(["mq1"], "edge1/amqp/mq1", id="victim"),
        pytest.param(["mq2→mq1"], "edge1/amqp/mq1", id="link"),
        pytest.param(["edge1"], "edge1/amqp/mq1", id="balancer"),
        pytest.param(["edge2"], "edge1/amqp/mq3", id="shared host"),
        pytest.param([], "edge1/amqp/mq1", id="unknown victim"),
        pytest.param(["mq2"], "edge1/web/mq1", id="other service"),
    ],
)
def test_expected_marks_are_left_out(stage, targets, subject):
    inject(stage, *targets)
    mark_down(stage, subject)

    assert describe(stage) == ()


def test_marks_outside_the_experiments_faults_are_left_out(stage):
    inject(stage, "mq2")
    mark_down(stage, "edge1/amqp/mq1")
    stage.started = stage.timeline.add("scenario.begin", "next").at
    inject(stage, "mq2")
    stage.timeline.add("fault.healed", "a fault")
    mark_down(stage, "edge1/amqp/mq3")

    assert describe(stage) == ()


def make_queue(name, **fields):
    return {"vhost": "orders", "name": name, "node": "rabbit@mq2", "messages": 0, **fields}


def begin(stage, *queues):
    stage.stack.steady.last_queues = queues
    stage.timeline.add("scenario.begin", "test", single_copies=find_single_copies(stage.stack))


def test_only_the_users_single_copies_on_the_victim_are_named(stage):
    begin(
        stage,
        make_queue("scans"),
        make_queue("spared", node="rabbit@mq1"),
        make_queue("mirrored", slave_nodes=["rabbit@mq1"]),
        make_queue("no statistics", type="quorum"),
        make_queue("reply", exclusive=True),
        make_queue("load", vhost="rmqha.test"),
    )
    inject(stage, "mq2")

    assert describe(stage) == ("The queue “scans” in vhost orders had its only copy on mq2, which the fault targeted",)


def test_many_queues_are_counted(stage):
    begin(stage, *(make_queue(f"q{number}") for number in range(1000)))
    inject(stage, "mq2")

    [sentence] = describe(stage)
    assert sentence.endswith(": “q0” in vhost orders, “q1” in vhost orders and 998 more")


def lose_messages(stage):
    stage.histories = [Mock(streams=[Mock()])]
    stage.lease.safety = (Verdict(Outcome.BROKEN, "no_loss", "messages were lost"),)


def test_loss_names_the_folders_in_memory_of_brokers_that_answer(stage):
    lose_messages(stage)
    stage.cluster.nodes[1].evaluate.side_effect = ToolFailed("not running")

    assert describe(stage) == ("RabbitMQ on mq1 and mq3 keeps data in memory, not on a disk: /dev/shm/logs",)


def test_no_broker_is_queried_after_an_allowed_loss(stage):
    lose_messages(stage)
    stage.lease.safety = ()

    assert describe(stage) == ()
    stage.cluster.nodes[0].evaluate.assert_not_called()


def test_failed_observation_is_logged_and_leaves_the_others(stage, caplog):
    caplog.set_level("DEBUG")
    lose_messages(stage)
    stage.cluster.nodes[0].evaluate.side_effect = RuntimeError("no amqp://shop:hunter22@mq1")
    inject(stage, "mq2")
    mark_down(stage, "edge1/amqp/mq1")

    sentences = describe(stage)

    assert "could not look for data in memory: RuntimeError: no amqp://" in caplog.text
    assert "hunter22" not in caplog.text
    assert len(sentences) == 1
