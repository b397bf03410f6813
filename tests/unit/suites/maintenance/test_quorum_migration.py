"""Migration to a quorum queue: each kind of error fails, and a migration that moved nothing is undecided."""

from __future__ import annotations

import contextlib
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, patch

import pytest

from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.probes.brokers.shovel_plugin import shovel_plugin_enabled
from pytest_rmqha.probes.queues.message_counts import count_messages
from pytest_rmqha.workload.history import History, Stream
from suites.maintenance import test_migration_to_quorum as migration
from tests.support.doubles.fake_containers import Answer
from tests.support.doubles.fakes import World

EVERYBODY = frozenset({"rabbit@host1", "rabbit@host2", "rabbit@host3"})
REPLICATED = Replicas("rabbit@host1", EVERYBODY, EVERYBODY, "running", 0)
STEPS = ("shovel_plugin_enabled", "shovel_running", "await_empty", "delete_old_queue")


def history(*, delivered: int = 2000) -> History:
    """The three streams; ``delivered``: how many of the backlog's messages came out of the new queue."""

    def stream(name: str, confirmed: int, arrived: int) -> Stream:
        return Stream(
            name, migration.OLD, confirmed, confirmed=Bitmap.first(confirmed), delivered=Bitmap.first(arrived)
        )

    load_streams = (stream(f"p.{migration.OLD}", 300, 300), stream(f"p.{migration.NEW}", 100, 100))
    return History((stream(migration.BACKLOG, 2000, delivered), *load_streams), window=(0.0, 10.0))


def run_migration(**changed: Any) -> Any:
    """Run the scenario on a stage that shows these observations, and return its own verdicts."""
    usual = {"history": history(), "switched_on": {"rmq1": True, "rmq2": True, "rmq3": True}, "left": 0}
    usual |= {"before": REPLICATED, "after": REPLICATED, "remains": (), "holders": ("lb1", "lb1"), "vip_moves": 0}
    observed = SimpleNamespace(**usual | changed)
    stage = MagicMock()
    steps = MagicMock()
    stage.cluster.nodes, stage.workload().history = World().nodes, observed.history
    stage.cluster.replicas.side_effect, stage.find_vip_holder.side_effect = (
        (observed.before, observed.after),
        observed.holders,
    )
    stage.count_vip_moves.return_value = observed.vip_moves
    steps.shovel_plugin_enabled().__enter__.return_value = observed.switched_on
    steps.await_empty.return_value, steps.delete_old_queue.return_value = observed.left, observed.remains
    with (
        patch.multiple(migration, **{name: getattr(steps, name) for name in STEPS}),
        recording() as verdicts,
        contextlib.suppress(InvariantNotUpheld),
    ):
        migration.test_a_mirrored_queue_moves_to_a_quorum_queue_under_load_and_loses_nothing(stage)
    return verdicts


def list_failed_checks(verdicts: Any) -> list[str]:
    assert verdicts
    return [v.checker for v in verdicts if v.outcome is not Outcome.HELD]


def test_complete_migration_passes() -> None:
    assert list_failed_checks(run_migration()) == []


def test_each_migration_error_has_its_own_failure() -> None:
    alone = Replicas("rabbit@host1", EVERYBODY, frozenset({"rabbit@host1"}), "running", 0)

    restarted = {"rmq1": True, "rmq2": False, "rmq3": True}
    assert list_failed_checks(run_migration(switched_on=restarted)) == ["the_shovel_needs_no_restart"]
    where_it_was_on = run_migration(switched_on={})
    assert "the_shovel_needs_no_restart" not in [verdict.checker for verdict in where_it_was_on]
    assert list_failed_checks(run_migration(left=1)) == ["the_old_queue_is_empty"]
    assert list_failed_checks(run_migration(remains=("queues/a on rmq1",))) == ["the_old_queue_is_gone"]
    assert list_failed_checks(run_migration(history=history(delivered=1999))) == ["all_messages_reach_the_new_queue"]
    assert list_failed_checks(run_migration(after=alone)) == ["the_new_queue_is_replicated"]
    assert list_failed_checks(run_migration(holders=("lb1", "lb2"))) == ["the_vip_stays"]
    assert list_failed_checks(run_migration(vip_moves=2)) == ["the_vip_stays"]


def test_migration_without_messages_is_undecided() -> None:
    single = Replicas("rabbit@host1", frozenset({"rabbit@host1"}), frozenset({"rabbit@host1"}), "running", 0)
    for changed in ({"history": History((), window=(0.0, 10.0))}, {"before": single}):
        with pytest.raises(NoVerdict):
            run_migration(**changed)


def test_message_count_is_read_from_the_queue_itself() -> None:
    world, requests, answers = World(), list[str](), iter(["12\n", "{error,not_found}"])

    def original(_service: str, command: tuple[str, ...]) -> Answer:
        if command[0] != "rabbitmqctl":
            return Answer(127)
        requests.append(command[-1])
        return Answer(out=next(answers))

    world.containers.says = original

    assert count_messages(world.cluster, "ab") == 12
    assert "queue, <<97,98>>" in requests[0]
    assert "VHOST" not in requests[0]
    with pytest.raises(ToolFailed, match="not_found"):
        count_messages(world.cluster, "ab")


class Plugins:
    """Three brokers, by service: whose plug-in runs, and which files stand beside ``enabled_plugins``."""

    def __init__(self, world: World, *running: str) -> None:
        self.running = set(running)
        self.requests: list[str] = []
        world.containers.says = self.respond

    def respond(self, service: str, command: tuple[str, ...]) -> Answer:
        if command[:2] == ("rabbitmqctl", "eval"):
            reported = {"os:getpid": '"17"', "get_env": '"/etc/rabbitmq/enabled_plugins"'}
            runs = str(service in self.running).lower()
            return Answer(out=next((output for word, output in reported.items() if word in command[-1]), runs) + "\n")
        if command[0] == "rabbitmq-plugins":
            self.running.add(service)
        elif "rabbitmq-plugins disable" in command[2]:
            self.running.discard(service)
        elif command[0] != "cp":
            return Answer(127)
        self.requests.append(f"{service}: {command[0]} {command[-1]}")
        return Answer()


def test_plugin_is_enabled_where_needed_and_disabled_again() -> None:
    world = World()
    plugins = Plugins(world, "rmq2")
    file = "/etc/rabbitmq/enabled_plugins"

    with shovel_plugin_enabled(world.cluster) as switched_on:
        assert switched_on == {"rmq1": True, "rmq3": True}
        assert plugins.requests == [
            f"{node}: {output}"
            for node in ("rmq1", "rmq3")
            for output in (f"cp {file}.kept", "rabbitmq-plugins rabbitmq_shovel")
        ]
    assert plugins.running == {"rmq2"}
    assert sorted(plugins.requests[4:]) == [f"rmq1: sh {file}", f"rmq3: sh {file}"]


def test_failure_to_enable_the_plugin_is_rolled_back_on_all_brokers() -> None:
    world = World()
    plugins = Plugins(world)
    original = plugins.respond
    world.containers.says = lambda service, command: (
        Answer(70, err="no") if (service, command[0]) == ("rmq2", "rabbitmq-plugins") else original(service, command)
    )

    with (
        pytest.raises(ToolFailed, match="no"),
        shovel_plugin_enabled(world.cluster),
    ):
        pass
    assert not plugins.running


def test_the_old_queue_is_deleted_only_if_it_is_empty_and_its_policy_with_it() -> None:
    there = {"queues/my%2Fshop/orders.mirrored", "policies/my%2Fshop/for-orders.mirrored"}
    requests: list[str] = []

    def ask(method: str, path: str, **_how: object) -> None:
        requests.append(f"{method} {path}")
        there.remove(path.partition("?")[0])

    def get(path: str) -> str:
        if path in there:
            return path
        raise KeyError(path)

    node = SimpleNamespace(api=SimpleNamespace(ask=ask, get=get))
    cluster = SimpleNamespace(vhost="my/shop", nodes=(node,), any_answering=lambda: node)

    assert migration.delete_old_queue(cluster) == ()
    assert requests == [
        "DELETE queues/my%2Fshop/orders.mirrored?if-empty=true",
        "DELETE policies/my%2Fshop/for-orders.mirrored",
    ]
