"""The end state of a rollout is compared with a fresh boot."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.rollout.comparison import compare_states
from pytest_rmqha.rollout.state_differences import find_temporary
from pytest_rmqha.stack.state import LOGIN, list_definitions, read_settings, read_state
from pytest_rmqha.workload.history import Connect, History, TrafficGap

POLICY = {"vhost": "shop", "name": "bounded", "pattern": ".", "definition": {"max-length": 9}}


def queue(**arguments):
    return {"vhost": "shop", "name": "orders", "arguments": arguments}


def compare(before, wanted, actual):
    return list(
        map(str, compare_states(*(dict(list_definitions(export)) for export in (before, wanted, actual))).differences)
    )


def test_a_removed_entry_that_remains_and_an_added_one_that_is_missing_are_reported():
    old = {"policies": [POLICY]}

    assert compare(old, {"queues": [queue()]}, old) == [
        "policy bounded in vhost shop still exists",
        "queue orders in vhost shop is missing",
    ]


def test_an_argument_that_did_not_change_is_shown_with_both_values():
    old = {"queues": [queue(limit=1)]}

    assert compare(old, {"queues": [queue(limit=2)]}, old) == [
        'queue orders in vhost shop has arguments {"limit": 1} instead of {"limit": 2}'
    ]


def test_an_unchanged_object_must_still_exist():
    new = {"queues": [queue()], "policies": [POLICY]}

    assert compare({"queues": [queue()]}, new, {"policies": [POLICY]}) == ["queue orders in vhost shop is missing"]


def test_a_restart_may_fill_in_the_defaults_of_an_unchanged_object():
    assert compare({"queues": [queue()]}, {"queues": [queue()]}, {"queues": [queue(filled_in=1)]}) == []


EXPIRY = {"pattern": "^ord", "definition": {"expires": 60_000}}
OPERATOR_POLICY = {"component": "operator_policy", "vhost": "shop", "name": "cap", "value": EXPIRY}
BINDING = {"vhost": "shop", "source": "in", "destination": "orders", "destination_type": "queue", "routing_key": ""}


@pytest.mark.parametrize(
    ("export", "deleted", "may_be_missing"),
    [
        ({"queues": [queue()]}, (), False),
        ({"queues": [queue()]}, {("shop", "orders")}, True),
        ({"queues": [{**queue(), "auto_delete": True}]}, (), True),
        ({"queues": [{**queue(), "durable": False}]}, (), True),
        ({"queues": [queue(**{"x-expires": 60_000})]}, (), True),
        ({"queues": [queue(**{"x-expires": 86_400_000})]}, (), False),
        ({"queues": [queue()], "policies": [{**POLICY, **EXPIRY}]}, (), True),
        ({"queues": [queue()], "policies": [{**POLICY, **EXPIRY, "pattern": "^other"}]}, (), False),
        ({"queues": [queue()], "parameters": [OPERATOR_POLICY]}, (), True),
    ],
)
def test_only_a_temporary_queue_and_its_binding_may_be_missing(export, deleted, may_be_missing):
    state = dict(list_definitions({**export, "bindings": [{**BINDING, "arguments": {}}]}))
    remaining = {name: entry for name, entry in state.items() if entry["section"] not in ("queues", "bindings")}

    differences = compare_states(state, state, remaining, temporary=find_temporary([state], 300, deleted))

    assert len(differences.differences) == (0 if may_be_missing else 2)


@pytest.mark.parametrize(("delete_after", "may_be_missing"), [("never", False), ("queue-length", True)])
def test_a_shovel_that_deletes_itself_is_temporary(delete_after, may_be_missing):
    shovel = {"component": "shovel", "vhost": "shop", "name": "move", "value": {"src-delete-after": delete_after}}

    assert bool(find_temporary([dict(list_definitions({"parameters": [shovel]}))], 300)) == may_be_missing


class Broker(SimpleNamespace):
    def __str__(self):
        return self.service


def settings(heartbeat=20, password=1, service="mq1"):
    output = f"[{{rabbit,heartbeat,shown,{heartbeat}}},\n {{rabbit,default_pass,hashed,\n  {password}}}]\n"
    return read_settings(Broker(service=service, evaluate=lambda _expression: output))


def test_a_setting_that_did_not_apply_is_reported_without_its_secret():
    differences = compare_states(settings(), settings(30, 2), settings(), restarted=["mq1"], restored=settings())

    assert list(map(str, differences.differences)) == [
        "setting rabbit.default_pass of mq1 has another value",
        "setting rabbit.heartbeat of mq1 has running value 20 instead of 30",
    ]


def test_each_broker_is_compared_with_itself():
    old, new = settings(20) | settings(25, service="mq2"), settings(30) | settings(35, service="mq2")

    differences = compare_states(old, new, new, restarted=["mq1", "mq2"])

    assert (len(differences.changed), len(differences.same_settings), differences.differences, differences.unread) == (
        2,
        2,
        (),
        (),
    )


@pytest.mark.parametrize(("restored", "is_varying"), [(1, False), (4, True)])
def test_a_third_value_is_excused_only_if_the_setting_differs_on_every_boot(restored, is_varying):
    *states, rolled_back = (settings(password=number) for number in (1, 2, 3, restored))

    differences = compare_states(*states, restarted=["mq1"], restored=rolled_back)

    assert (bool(differences.varying), bool(differences.differences)) == (is_varying, not is_varying)


def test_broker_without_reported_settings_is_listed_as_unread():
    def refuse(_expression):
        raise ToolFailed("no such node")

    answering = SimpleNamespace(api=SimpleNamespace(definitions=dict), evaluate=lambda _expression: "refused")
    cluster = SimpleNamespace(any_answering=lambda: answering, nodes=[Broker(service="mq1", evaluate=refuse)])

    differences = compare_states(settings(), settings(30), read_state(cluster, ()), restarted=["mq1"])

    assert (differences.unread, differences.differences) == (("mq1",), ())


def test_a_default_password_that_did_not_apply_is_reported():
    assert list(map(str, compare_states({LOGIN: {}}, {LOGIN: {}}, {}).differences)) == [f"{LOGIN} is missing"]


def test_salted_hashes_generated_ids_and_the_harness_are_ignored():
    def export(mark):
        return {
            "users": [{"name": "app", "password_hash": mark}, {"name": f"rmqha-{mark}"}],
            "vhosts": [{"name": f"rmqha.{mark}"}],
            "global_parameters": [{"name": "internal_cluster_id", "value": mark}],
        }

    assert compare(export("a"), export("b"), export("c")) == []


def test_the_value_of_a_parameter_is_not_shown():
    def export(uri):
        return {"parameters": [{"component": "shovel", "vhost": "shop", "name": "move", "value": {"src-uri": uri}}]}

    assert compare(export("one"), export("two"), export("one")) == [
        "shovel parameter move in vhost shop has another value"
    ]


def test_stall_is_attributed_to_the_step_in_which_it_began():
    stall, connect = TrafficGap("p", "publish", 8, 25), Connect("p", 24, 0.1, True)
    history = History((), gaps=(stall,), connects=(connect,), window=(0, 40))

    first, second = history.during(0, 10), history.during(10, 30)

    assert (first.gaps, first.connects, second.gaps, second.connects) == ((stall,), (), (), (connect,))
