"""The load on a user's stream, which is never empty and redelivers nothing."""

import importlib
import threading
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.client import message
from pytest_rmqha.client.amqp.consumer import OFFSET, Consumer
from pytest_rmqha.client.ledger import Ledger
from pytest_rmqha.client.meter import Meter
from pytest_rmqha.model.queues.plan import limits_in_reach, make_plan
from tests.support.doubles.fakes import World
from tests.support.inputs.definitions import inventory, queue
from tests.support.stages import make_stage, stub

PLAN = make_plan(inventory(queue("log", "stream", max_length_bytes=1000), queue("orders")))
LOG, ORDERS = sorted(PLAN.targets, key=lambda target: target.queue.name)


@pytest.fixture
def module():
    return importlib.import_module("pytest_rmqha.scenarios.user_queues.queue_load")


@pytest.fixture
def load(module):
    world = World()
    world.has_queue("log", vhost="shop")
    world.has_queue("orders", vhost="shop")
    stage = make_stage(world)
    stub(stage, "workload", return_value=MagicMock())
    load = module.QueueLoad(stage, [LOG, ORDERS])
    load.await_backlog = load._await_roles = Mock()
    return load


def list_consumers(load):
    calls = load.workload.consume.call_args_list
    return [(call.args[0], call.kwargs.get("hold", False), call.kwargs.get("resume", False)) for call in calls]


def test_stream_is_a_separate_kind_and_never_reaches_its_retention_limit(module):
    assert (len(PLAN.kinds), LOG.queue.type) == (2, "stream")
    assert not limits_in_reach(LOG.queue, 300)
    assert (module.keeps_all(LOG.queue), module.keeps_all(ORDERS.queue)) == (False, True)


def test_consumers_of_a_stream_resume_and_hold_nothing(load):
    load.start([LOG, ORDERS], Mock())
    load.leave_backlog([LOG, ORDERS])

    held = ("orders", True, False)
    assert list_consumers(load) == [held, ("log", False, True), ("orders", False, False), held]


@pytest.mark.parametrize(("progress", "is_read"), [({}, False), ({"end.0": (1, 0)}, False), ({"end.0": (1, 1)}, True)])
def test_stream_has_been_read_only_once_its_last_message_has_arrived(load, progress, is_read):
    load.workload.progress.return_value = progress

    load.read_back(load.readable)

    assert [call.kwargs["stream"] for call in load.workload.publish.call_args_list] == ["end.0"]
    assert load._find_nonempty(["log"]) == (set() if is_read else {"log"})


def test_stream_stays_read_after_the_load_client_was_reset(load):
    load.workload.progress.return_value = {"end.0": (1, 1)}
    load._find_nonempty(["log"])

    load.workload.progress.return_value = {}

    assert load._find_nonempty(["log"]) == set()


def test_stream_beyond_recovery_gets_no_last_message_and_stays_unread(load):
    load.workload.unrecovered_queues = {"log"}
    load.workload.progress.return_value = {}

    load.read_back(load.readable)

    assert (load.workload.publish.called, load._find_nonempty(["log"])) == (False, {"log"})


def test_deleted_stream_holds_nothing(load):
    stub(load.stage.cluster.any_answering().api, "queues", return_value=[])

    load.read_back(load.readable)

    assert (load.workload.publish.called, load._find_nonempty(["log"])) == (False, set())


def test_consumer_skips_earlier_workloads_and_the_next_resumes_after_it():
    ledger, channel = Ledger("now"), Mock()
    stream = ledger.stream("live", "log")
    stream.attempt(), stream.attempt()

    def subscribe(vhost):
        options = {"queue": "log", "resume": True}
        return Consumer("reader", ledger, threading.Lock(), SimpleNamespace(vhost=vhost, lifetime=60), Meter(), options)

    first = subscribe("shop")
    assert first.arguments == {OFFSET: "first"}
    for number, workload in enumerate((b"earlier", b"now")):
        body = message.body(message.build_header("live"), number, 1.0, 64, workload)
        first._on_message(channel, Mock(redelivered=False), SimpleNamespace(headers={OFFSET: 40 + number}), body)

    assert ([*stream.delivered.ones()], ledger.left_over, ledger.unexpected.count) == ([1], 0, 0)
    assert (subscribe("shop").arguments, subscribe("other").arguments) == ({OFFSET: 42}, {OFFSET: "first"})


def test_foreign_message_in_a_stream_is_unexpected_only_after_the_workloads_first():
    ledger = Ledger("now")
    ledger.stream("live", "log").attempt()
    options = {"queue": "log", "resume": True}
    consumer = Consumer(
        "reader", ledger, threading.Lock(), SimpleNamespace(vhost="shop", lifetime=60), Meter(), options
    )

    for body in (b"route probe", message.body(message.build_header("live"), 0, 1.0, 64, b"now"), b"damaged"):
        consumer._on_message(Mock(), Mock(redelivered=False), SimpleNamespace(headers={}), body)

    assert ledger.unexpected.count == 1
