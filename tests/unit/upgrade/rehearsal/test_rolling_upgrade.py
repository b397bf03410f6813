"""What a rolling upgrade requires between two brokers, and after the last one."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from typing import Any

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.findings.verdict import Outcome
from tests.support.doubles.fakes import Answer, FakeClock, World
from tests.support.stages import make_stage, stub


@pytest.fixture
def module() -> Callable[[str], Any]:
    return importlib.import_module


def test_broker_that_a_majority_depends_on_is_not_stopped(module: Any) -> None:
    world = World()
    world.containers.says = lambda _service, command: Answer(70, err="q1") if "await" in command[-1] else Answer()
    stage = make_stage(world, balancers=())

    with pytest.raises(InvariantNotUpheld, match="stopping rmq2 would leave a queue without a majority: q1"):
        module("pytest_rmqha.probes.brokers.rolling_restart").await_quorum_without(stage, world.nodes[1])

    world.containers.says = lambda *_: Answer(127)
    module("pytest_rmqha.probes.brokers.rolling_restart").await_quorum_without(stage, world.nodes[1])
    assert "rabbitmq-upgrade is not on the image's PATH" in world.timeline.events[-1].text


def test_upgrade_does_not_continue_while_a_queue_lags(module: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    world, fake_clock, experiment = World(), FakeClock(stride=25), module("pytest_rmqha.probes.brokers.rolling_restart")
    names = world.names
    queue = world.has_queue("q", type="quorum", leader=names[0], members=names, online=names[:2], state="running")
    fake_clock.hold(monkeypatch, "stack.steady")
    stage = make_stage(world, balancers=())

    with pytest.raises(InvariantNotUpheld, match="is not synchronised on rabbit@host3"):
        experiment.await_healthy(stage)

    queue["online"] = names
    world.apis[0].exported = {"users": [{"name": "exported differently by this version"}]}
    experiment.await_healthy(stage)


@pytest.mark.parametrize(
    ("first", "second", "outcome"),
    [
        (("4.1.3", "4.2.5"), ("4.1.3", "4.2.5"), Outcome.HELD),
        (("4.1.3", "4.2.5"), ("4.1.3", "4.1.3"), Outcome.BROKEN),
        (("4.1.3", "4.2.5"), ("4.1.3", "4.2.4"), Outcome.BROKEN),
        (("4.2.5", "4.2.5"), ("4.2.5", "4.2.5"), Outcome.BROKEN),
        (("3.13.7", "4.1.3"), ("3.13.7", "4.1.3"), Outcome.BROKEN),
    ],
)
def test_all_brokers_must_change_to_one_version_of_the_target_series(module, first, second, outcome):
    verdict = module("pytest_rmqha.upgrade.rehearsal.procedure").check_versions({"rmq1": first, "rmq2": second}, "4.2")

    assert verdict.outcome is outcome


def test_upgrade_waits_for_policies_to_identify_mirrored_queues(module: Any) -> None:
    fresh = {"vhost": "orders", "name": "ha.q", "durable": True}
    answers = [[fresh], [{**fresh, "effective_policy_definition": {"ha-mode": "all"}}]]
    stage = make_stage()
    stub(stage.cluster.nodes[0].api, "queues", side_effect=answers)

    [queue] = module("pytest_rmqha.upgrade.rehearsal.inspection").read_user_queues(stage)

    assert queue.effective_policy == {"ha-mode": "all"}


def test_queue_with_unknown_policies_is_not_assumed_to_be_unmirrored(
    module: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module("pytest_rmqha.scenarios.user_queues.declared_queues"), "REPORTED_WITHIN", seconds(0))
    stage = make_stage()
    stub(stage.cluster.nodes[0].api, "queues", return_value=[{"vhost": "orders", "name": "ha.q", "durable": True}])

    with pytest.raises(NoVerdict, match=r"no broker reported the policies of ha\.q"):
        module("pytest_rmqha.upgrade.rehearsal.inspection").read_user_queues(stage)
