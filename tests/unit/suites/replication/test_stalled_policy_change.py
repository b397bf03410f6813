"""S12 avoids RabbitMQ's stalled hand-over, and names it only if the present leader has logged that it drops itself."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import await_match, is_timeout, seconds
from pytest_rmqha.errors import InvariantNotUpheld
from suites.replication import test_mirror_synchronisation as mirror_tests
from tests.support.doubles.fakes import World
from tests.support.stages import make_stage


@pytest.fixture
def fail_to_follow_policy(monkeypatch):
    """Return a function that lets the wait for the queue "orders" time out, and returns the failure.

    The function takes a line of the leader's log.
    """

    def time_out(*_arguments, limit):
        await_match(lambda: False, bool, what="the replicas", within=seconds(0.01), error=InvariantNotUpheld)

    monkeypatch.setattr(mirror_tests, "await_replicas", time_out)

    def run(line, leader_name="rabbit@rmq1", *, has_leader=True):
        world = World()
        world.has_queue("orders", vhost="shop", node=leader_name if has_leader else None)
        world.containers.lines["rmq1"] = [f"{datetime.now(UTC).isoformat()} {line}"]
        stage = make_stage(world, nodes=[replace(world.nodes[0], called=leader_name)], vhost="shop")

        with pytest.raises(InvariantNotUpheld, match="the replicas") as raised:
            mirror_tests.await_policy(stage, "nodes without the leader", "orders", bool)
        return raised.value

    return run


def format_drop(node, queue="orders", vhost="shop"):
    return f"[info] <0.1898.0> Mirrored queue '{queue}' in vhost '{vhost}': Dropping queue mirror on node {node}"


@pytest.mark.parametrize(
    ("line", "leader_name"),
    [
        pytest.param(format_drop("rabbit@rmq1"), "rabbit@rmq1", id="plain"),
        pytest.param(format_drop("rabbit@rmq1") + "\x1b[0m", "rabbit@rmq1", id="coloured"),
        pytest.param(format_drop("'rabbit@mq-1.test'"), "rabbit@mq-1.test", id="quoted"),
    ],
)
def test_leader_that_has_dropped_itself_is_a_known_bug(fail_to_follow_policy, line, leader_name):
    failure = fail_to_follow_policy(line, leader_name)

    [defect] = failure.known_defects
    assert "stalled while a policy moved its leader" in defect


def test_stall_remains_a_timeout_that_a_starved_machine_can_excuse(fail_to_follow_policy):
    assert is_timeout(fail_to_follow_policy(format_drop("rabbit@rmq1")))


@pytest.mark.parametrize(
    "line",
    [
        pytest.param(format_drop("rabbit@rmq10"), id="another node"),
        pytest.param(format_drop("rabbit@rmq1", queue="payments"), id="another queue"),
        pytest.param(format_drop("rabbit@rmq1", vhost="/"), id="another vhost"),
        pytest.param("", id="nothing"),
    ],
)
def test_other_timeout_is_not_blamed_on_rabbitmq(fail_to_follow_policy, line):
    assert fail_to_follow_policy(line).known_defects == ()


def test_scenario_still_fails_if_the_leader_is_unknown(fail_to_follow_policy):
    assert fail_to_follow_policy(format_drop("rabbit@rmq1"), has_leader=False).known_defects == ()


def test_change_that_removes_the_leader_adds_no_mirror():
    nodes = [SimpleNamespace(name=name) for name in ("leader", "second", "third")]

    *_, before, after, _removal = mirror_tests.list_policy_changes(nodes)

    assert set(after.definition["ha_params"]) == set(before.definition["ha_params"]) - {"leader"}
