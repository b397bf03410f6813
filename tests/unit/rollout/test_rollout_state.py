"""The end state of a rollout is compared with a fresh boot, wherever the change makes a difference."""

from __future__ import annotations

from pytest_rmqha.rollout.state import LOGIN, find_unapplied, list_definitions
from pytest_rmqha.workload.history import Connect, Gap, History

POLICY = {"vhost": "shop", "name": "bounded", "pattern": ".", "definition": {"max-length": 9}}


def queue(**arguments):
    return {"vhost": "shop", "name": "orders", "arguments": arguments}


def compare(before, wanted, found):
    return list(map(str, find_unapplied(*(dict(list_definitions(export)) for export in (before, wanted, found)))))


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


def test_what_the_change_does_not_concern_may_come_and_go():
    new = {"queues": [queue()], "policies": [POLICY]}

    assert compare({"queues": [queue()]}, new, {"policies": [POLICY]}) == []


def test_a_default_password_that_did_not_apply_is_reported():
    assert list(map(str, find_unapplied({LOGIN: {}}, {LOGIN: {}}, {}))) == [f"{LOGIN} is missing"]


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


def test_a_stall_belongs_whole_to_the_step_in_which_it_began():
    stall, connect = Gap("p", "publish", 8, 25), Connect("p", 24, 0.1, True)
    history = History((), gaps=(stall,), connects=(connect,), window=(0, 40))

    first, second = history.during(0, 10), history.during(10, 30)

    assert (first.gaps, first.connects, second.gaps, second.connects) == ((stall,), (), (), (connect,))
