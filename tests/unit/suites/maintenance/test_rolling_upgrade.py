"""The order of steps in a rolling upgrade, and the failure that each kind of error causes."""

from __future__ import annotations

import contextlib
import importlib
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import DEFAULT, MagicMock, patch

import pytest

from pytest_rmqha.checkers.verdict import Outcome, recording
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.expectations.series import Series
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.steady import SteadyState
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History, Stream
from tests.mutation.scenarios import SUITES
from tests.support.fakes import Answer, FakeClock, World


@pytest.fixture
def module(monkeypatch: pytest.MonkeyPatch) -> Callable[[str], Any]:
    monkeypatch.syspath_prepend(str(SUITES))
    return importlib.import_module


def stage_of(world: World, running: str, target: str) -> Any:
    """A stage whose load is always served, and whose brokers are upgraded when they are told to be."""

    @contextlib.contextmanager
    def inject(fault: Fault) -> Iterator[None]:
        (service,) = fault.targets
        node = world.cluster.node(service)
        fault.inject()
        world.loses(node)
        assert fault.in_effect()
        yield
        fault.heal()
        world.finds(node)
        assert fault.is_gone()

    def upgrade(node: Node) -> None:
        world.containers.done.append(f"upgrade {node}")
        world.apis[world.nodes.index(node)].version = f"{target}.1"

    def queue(name: str, home: Node) -> str:
        queues.append(name)
        return name

    for api in world.apis:
        api.version = f"{running}.7"
    load, queues = MagicMock(), list[str]()
    load.running.return_value = contextlib.nullcontext()
    return SimpleNamespace(
        cluster=world.cluster,
        series=Series(running),
        upgrade_series=Series(target),
        started=1.0,
        timeline=world.timeline,
        vip=world.vip,
        stack=SimpleNamespace(vip=world.vip, steady=SteadyState(world.cluster, (), world.vip, None)),
        chaos=SimpleNamespace(inject=inject),
        workload=lambda *_queues, **_options: load,
        quorum=queue,
        mirrored=queue,
        upgrade=upgrade,
        queues=queues,
        find_vip_holder=lambda: "lb1",
        count_vip_moves=lambda: 0,
    )


@pytest.mark.parametrize(
    ("running", "target", "queues"),
    [
        ("3.12", "3.13", ["upgrade.quorum", "upgrade.mirrored"]),
        ("3.13", "4.1", ["upgrade.quorum"]),
        ("4.2", "4.3", ["upgrade.quorum"]),
    ],
)
def test_feature_flags_are_enabled_before_and_after_the_brokers_upgrade(
    module: Any, running: str, target: str, queues: list[str]
) -> None:
    world = World()
    stage = stage_of(world, running, target)

    verdicts = run_upgrade(module, stage)

    flags = "rmq1: rabbitmqctl enable_feature_flag all"
    each = [f"{verb} rmq{n}" for n in (1, 2, 3) for verb in ("stop", "upgrade", "start")]
    assert world.containers.done == [flags, *each, flags]
    changes = ", ".join(f"rmq{n} went from {running}.7 to {target}.1" for n in (1, 2, 3))
    assert (stage.queues, verdicts[0].reason) == (queues, f"{changes}; expected {target}")


def test_mirrored_queues_are_refused_before_anything_is_done_to_a_broker(module: Any) -> None:
    world = World()
    world.has_queue("ha.orders", vhost="orders", effective_policy_definition={"ha-mode": "all"})

    with pytest.raises(InvariantNotUpheld, match=r"4.1 has no mirrored queues .* of ha.orders in orders: move them"):
        module("test_6_upgrade").test_rolling_upgrade_reaches_the_new_version_without_loss(
            stage_of(world, "3.13", "4.1"), None, None
        )
    assert world.containers.done == []


def test_broker_that_a_majority_depends_on_is_not_stopped(module: Any) -> None:
    world = World()
    world.containers.says = lambda _service, command: Answer(70, err="q1") if "await" in command[-1] else Answer()
    stage = stage_of(world, "4.2", "4.3")

    with pytest.raises(InvariantNotUpheld, match="stopping rmq2 would leave a queue without a majority: q1"):
        module("experiments.maintenance.rolling_upgrade").await_quorum_without(stage, world.nodes[1])

    world.containers.says = lambda *_: Answer(127)
    module("experiments.maintenance.rolling_upgrade").await_quorum_without(stage, world.nodes[1])
    assert "rabbitmq-upgrade is not on the image's PATH" in world.timeline.events[-1].text


def test_upgrade_does_not_continue_while_a_queue_lags(module: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    world, fake_clock, experiment = World(), FakeClock(stride=25), module("experiments.maintenance.rolling_upgrade")
    names = world.names
    queue = world.has_queue("q", type="quorum", leader=names[0], members=names, online=names[:2], state="running")
    fake_clock.hold(monkeypatch, "steady")
    monkeypatch.setattr(experiment, "await_match", importlib.import_module("pytest_rmqha.steady").await_match)
    stage = stage_of(world, "4.2", "4.3")

    with pytest.raises(InvariantNotUpheld, match="is not synchronised on rabbit@host3"):
        experiment.await_healthy(stage)

    queue["online"] = names
    world.apis[0].exported = {"users": [{"name": "told otherwise by this version"}]}
    experiment.await_healthy(stage)


def run_upgrade(module: Any, stage: Any, *, confirmed: int = 500, parked: int = 500) -> Any:
    """Run the scenario, and return its own verdicts."""
    suite, messages = module("test_6_upgrade"), Bitmap.first(confirmed)
    stream = Stream(suite.PARKED, suite.PARKED, 500, confirmed=messages, delivered=messages)
    stage.workload().history = History((stream,), window=(0.0, 10.0))
    with (
        patch.multiple(suite, verify=DEFAULT, build_checkers=DEFAULT),
        patch.object(type(stage.cluster), "settled_messages", return_value=parked),
        recording() as verdicts,
        contextlib.suppress(InvariantNotUpheld),
    ):
        suite.test_rolling_upgrade_reaches_the_new_version_without_loss(stage, None, None)
    assert verdicts
    return verdicts


def list_failed_checks(
    module: Any, holders: tuple[str, str] = ("lb1", "lb1"), vip_moves: int = 0, **counts: int
) -> list[str]:
    stage = stage_of(World(), "4.1", "4.2")
    stage.find_vip_holder, stage.count_vip_moves = iter(holders).__next__, lambda: vip_moves
    return [v.checker for v in run_upgrade(module, stage, **counts) if v.outcome is not Outcome.HELD]


def test_complete_upgrade_passes_and_each_error_fails(module: Any) -> None:
    old = ("4.1.3", "4.1.3")
    assert list_failed_checks(module) == []
    for versions in (
        {"rmq1": ("4.1.3", "4.2.5"), "rmq2": old},
        {"rmq1": old, "rmq2": old},
        {"rmq1": ("4.1.3", "4.2.5"), "rmq2": ("4.1.3", "4.2.4")},
        {"rmq1": ("3.13.7", "4.1.3")},
    ):
        assert module("test_6_upgrade").check_versions(versions, "4.2").outcome is Outcome.BROKEN
    assert list_failed_checks(module, parked=0) == ["unreplicated_queue_keeps_its_messages"]
    assert list_failed_checks(module, holders=("lb1", "lb2")) == ["the_vip_stays"]
    assert list_failed_checks(module, vip_moves=2) == ["the_vip_stays"]


def test_an_upgrade_without_messages_proves_nothing(module: Any) -> None:
    with pytest.raises(NoVerdict, match="499 of 500 messages"):
        list_failed_checks(module, confirmed=499)


def test_upgrade_waits_for_policies_to_identify_mirrored_queues(module: Any) -> None:
    fresh = {"vhost": "orders", "name": "ha.q"}
    answers = [[fresh], [{**fresh, "effective_policy_definition": {"ha-mode": "all"}}]]
    stage = SimpleNamespace(cluster=make_cluster(lambda: answers.pop(0)), upgrade_series=SimpleNamespace(name="4.1"))

    with pytest.raises(InvariantNotUpheld, match=r"a single copy of ha\.q in orders: move them"):
        module("test_6_upgrade")._refuse_mirrors(stage)


def test_queue_with_unknown_policies_is_not_assumed_to_be_unmirrored(
    module: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module("experiments.workloads.user_queues"), "REPORTED_WITHIN", seconds(0))

    with pytest.raises(NoVerdict, match=r"no broker reported the policies of ha\.q"):
        module("test_6_upgrade")._refuse_mirrors(
            SimpleNamespace(cluster=make_cluster(lambda: [{"vhost": "orders", "name": "ha.q"}]))
        )


def make_cluster(queues: Any) -> Any:
    return SimpleNamespace(any_answering=lambda: SimpleNamespace(api=SimpleNamespace(queues=queues)))
