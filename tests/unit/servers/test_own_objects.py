"""A run changes only its own objects, and injects no fault that could harm others."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.adapters.management import Management
from pytest_rmqha.backends.servers.cleaning import remove_own_objects
from pytest_rmqha.backends.servers.own_objects import RestrictedManagement, explain_danger
from pytest_rmqha.backends.servers.stack import ServerStack
from pytest_rmqha.errors import HarnessError, NoVerdict, ToolFailed, UnsupportedSetting
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.expectations.problems import Measure
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.timeline import Timeline
from tests.support.fake_servers import BROKERS, make_broker

QUEUE = {"vhost": "/", "name": "jobs", "type": "classic", "node": "rabbit@mq1", "messages": 5, "durable": False}
MIRRORED = {"slave_nodes": ["rabbit@mq2"], "synchronised_slave_nodes": ["rabbit@mq2"]}


@pytest.fixture
def api(monkeypatch):
    monkeypatch.setattr(Management, "ask", Mock(return_value={"state": "running", "messages_ready": 3}))
    api = RestrictedManagement("198.18.0.1", "user", "password")
    api.record = Mock()
    return api


@pytest.mark.parametrize(
    "path", ["users/rmqha-load", "vhosts/rmqha.g4", "queues/rmqha.g4/q/get", "parameters/shovel/rmqha.g4/s"]
)
def test_own_objects_may_be_changed(api, path):
    api.ask("PUT", path)
    assert Management.ask.call_count == 1
    assert api.record.called == path.startswith(("users", "vhosts"))


@pytest.mark.parametrize(
    "path",
    [
        *("users/guest", "users/rmqha-admins", "users/rmqha.x", "vhosts/rmqha", "definitions", "cluster-name"),
        *("queues/%2F/rmqha.q/contents", "permissions/%2F/rmqha-admin", "parameters/rmqha.x/shop/s"),
        "queues/rmqha.g4/../shop/q",
    ],
)
def test_foreign_objects_are_only_read(api, path):
    for method in ("PUT", "POST", "DELETE"):
        with pytest.raises(ToolFailed, match="was not sent"):
            api.ask(method, path)
    api.ask("GET", path)
    assert Management.ask.call_count == 1


def test_foreign_queue_is_counted_from_its_statistics(api):
    assert api.counts("shop", "jobs") == (3, 0)


def test_cleaning_deletes_only_own_objects_of_the_confirmed_cluster():
    server = make_broker(vhosts=["/", "rmqha", "rmqha.a b"], users=["guest", "rmqha-fan", "rmqha-admin"])
    with pytest.raises(HarnessError, match="nothing was deleted"):
        remove_own_objects([server], "other")
    remove_own_objects([server], "orders")
    assert server.ssh.changes == ["rabbitmqctl delete_vhost 'rmqha.a b'", "rabbitmqctl delete_user rmqha-admin"]


@pytest.mark.parametrize(
    ("changes", "nodes", "danger"),
    [
        ({}, "1", "is transient"),
        ({}, "2", ""),
        ({"messages": 0}, "1", ""),
        ({"type": "quorum"}, "123", ""),
        ({"auto_delete": True}, "2", "is deleted when its clients disconnect"),
        ({"durable": True, "messages_persistent": 5}, "1", ""),
        ({"durable": True, "messages_persistent": 4}, "1", "has transient messages"),
        ({"durable": True}, "1", "has transient messages"),
        (MIRRORED, "1", ""),
        (MIRRORED, "12", "depends on its mirrors"),
        (MIRRORED | {"synchronised_slave_nodes": []}, "1", "depends on its mirrors"),
    ],
)
def test_danger_to_a_foreign_queue(changes, nodes, danger):
    assert explain_danger(QUEUE | changes, [f"rabbit@mq{n}" for n in nodes]) == danger


@pytest.mark.parametrize(
    ("changes", "danger"),
    [
        ({"durable": True, "messages": 0, "messages_persistent": 0}, "may get transient messages"),
        ({"type": "quorum", "arguments": {"x-expires": 10_000}}, "expires while its consumers are away"),
        (
            {"type": "quorum", "effective_policy_definition": {"expires": 10_000}},
            "expires while its consumers are away",
        ),
        ({"type": "quorum", "arguments": {"x-expires": 86_400_000}}, ""),
    ],
)
def test_danger_only_while_clients_use_the_queue(changes, danger):
    assert explain_danger(QUEUE | changes, ["rabbit@mq1"], is_in_use=True) == danger
    assert explain_danger(QUEUE | changes, ["rabbit@mq1"]) == ""


def make_stack(queues=(), users=("rmqha-load",), strategy="pause_minority", allow_clients=False):
    stack, answers = (
        ServerStack.__new__(ServerStack),
        {"queues": queues, "connections": [{"user": one} for one in users]},
    )
    node = SimpleNamespace(api=SimpleNamespace(get=lambda path, _: answers[path]), evaluate=lambda *_, **__: strategy)
    stack.cluster, stack.line, stack.worn = SimpleNamespace(any_answering=lambda: node), Line("3.10"), False
    stack.nodes = [SimpleNamespace(name=f"rabbit@{name}", service=name) for name in BROKERS]
    stack.engine = SimpleNamespace(servers=BROKERS, addresses=BROKERS)
    stack.settings, stack._foreign_queues = SimpleNamespace(allow_clients=allow_clients), ()
    return stack


def make_fault(*targets, is_partition=False):
    return Fault(
        "it", Mock(), Mock(), lambda: False, lambda: True, targets=targets, measures=(Measure.HEALED,) * is_partition
    )


@pytest.mark.parametrize(
    ("stack", "fault", "error", "message"),
    [
        ({}, make_fault(), NoVerdict, "must name the members"),
        ({}, make_fault("client"), NoVerdict, "must name the members"),
        ({"allow_clients": True}, make_fault("mq1", "mq2"), NoVerdict, "one member fails at a time"),
        ({"users": ["shop"]}, make_fault("mq1"), NoVerdict, "other clients have connected: shop"),
        ({"queues": [QUEUE]}, make_fault("mq1"), UnsupportedSetting, "jobs.* is transient"),
        ({"queues": [QUEUE]}, make_fault("mq2", is_partition=True), UnsupportedSetting, "is transient"),
        ({"queues": [QUEUE | {"messages": 0}], "allow_clients": True}, make_fault("mq1"), UnsupportedSetting, "jobs"),
        ({"strategy": "ignore"}, make_fault("mq1", is_partition=True), UnsupportedSetting, "would stay split"),
        (
            {"strategy": "autoheal", "allow_clients": True},
            make_fault("mq1", is_partition=True),
            UnsupportedSetting,
            "restart",
        ),
    ],
)
def test_guard_refuses_before_anything_is_injected(stack, fault, error, message):
    chaos = Chaos(Timeline(), permit=make_stack(**stack).before_fault)
    with pytest.raises(error, match=message), chaos.inject(fault):
        pytest.fail("the fault was injected")
    assert not fault.inject.called and not fault.heal.called


def test_guard_counts_the_broker_that_is_left_without_a_majority():
    stack = make_stack([QUEUE])
    stack.before_fault(make_fault("mq2"), ())
    del stack.nodes[2]

    with pytest.raises(UnsupportedSetting, match=r"jobs.* is transient"):
        stack.before_fault(make_fault("mq2"), ())


def test_guard_counts_the_faults_that_are_active():
    stack, first = make_stack([QUEUE | {"vhost": "rmqha.g4"}], ["shop"], allow_clients=True), make_fault("mq1")
    stack.before_fault(first, ())
    with pytest.raises(NoVerdict, match="one member fails at a time"):
        stack.before_fault(make_fault("mq2"), (first,))


def test_fault_that_was_never_healed_gives_no_verdict():
    stack = make_stack()
    stack.hosts = [make_broker()]
    stack.after_scenario()
    stack.hosts[0].inject("rabbitmq", "the fault", "the undo")
    with pytest.raises(ToolFailed, match="rabbitmq on mq1 ended before"):
        stack.after_scenario()
