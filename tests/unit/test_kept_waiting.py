"""What of a queue's settings drops messages while nobody fetches them."""

from __future__ import annotations

import importlib
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.replicas import Replicas
from tests.gate.scenarios import SUITES


@pytest.fixture
def play(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.syspath_prepend(str(SUITES))
    return importlib.import_module


def queue(play: Any, arguments: dict[str, Any], in_force: dict[str, Any]) -> Any:
    replicas = Replicas.of({"name": "q", "node": "rabbit@a"})
    return play("plays.theirs").Queue("/", "q", "classic", arguments, "p", replicas, in_force)


@pytest.mark.parametrize(
    ("arguments", "in_force", "drops"),
    [
        ({}, {"ha-mode": "all"}, {}),
        ({}, {"message-ttl": 5000}, {"message-ttl": 5000}),
        ({"x-message-ttl": 9000}, {"message-ttl": 5000}, {"message-ttl": 5000}),
        ({"x-overflow": "reject-publish"}, {"overflow": "drop-head"}, {"overflow": "reject-publish"}),
        ({"x-max-length": 10}, {}, {"max-length": 10}),
    ],
)
def test_what_drops_messages_is_read_from_arguments_and_policies(
    play: Any, arguments: dict[str, Any], in_force: dict[str, Any], drops: dict[str, Any]
) -> None:
    assert play("plays.kept_waiting").dropping(queue(play, arguments, in_force)) == drops


class Stage:
    """Keeps what is declared; a queue's policies are put before it is. Its one exchange that is bound is ``late``."""

    def __init__(self) -> None:
        self.made: dict[str, dict[str, Any]] = {}
        self.cluster = self

    def policy(self, *_: Any, **__: Any) -> None: ...

    def declare(self, name: str, **arguments: Any) -> None:
        self.made[name] = arguments

    def publish_some(self, *_: Any, **__: Any) -> None: ...

    def any_answering(self) -> Any:
        return SimpleNamespace(api=self)

    def get(self, path: str) -> list[str]:
        return {
            "exchanges/%2F/late/bindings/source": ["bound"],
            "exchanges/%2F/nowhere/bindings/source": [],
            "queues/%2F/dead": ["q"],
        }[path]

    def progress(self) -> dict[str, tuple[int, int]]:
        return dict.fromkeys(self.made, (100, 0))


def test_one_queue_stands_for_each_kind_and_none_for_those_that_dead_letter(play: Any) -> None:
    stage = Stage()
    theirs = [
        queue(play, {}, {}),
        queue(play, {}, {}),
        queue(play, {}, {"message-ttl": 5000}),
        queue(play, {"x-dead-letter-exchange": "late"}, {"message-ttl": 5000}),
    ]

    parked = play("plays.kept_waiting").park(stage, stage, theirs)

    assert list(stage.made.values()) == [{"x-message-ttl": 5000}, {}]
    assert parked.queues.keys() == stage.made.keys()
    assert parked.confirmed == dict.fromkeys(stage.made, 100)


@pytest.mark.parametrize(
    ("arguments", "is_kept"),
    [
        ({"x-dead-letter-exchange": "late"}, True),
        ({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}, True),
        ({"x-dead-letter-exchange": "nowhere"}, False),
        ({"x-dead-letter-exchange": "misspelt"}, False),
        ({"x-dead-letter-exchange": ""}, False),
        ({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "gone"}, False),
    ],
)
def test_a_dead_letter_exchange_keeps_only_what_it_brings_to_a_queue(
    play: Any, arguments: dict[str, Any], is_kept: bool
) -> None:
    stage = Stage()
    parked = play("plays.kept_waiting").park(stage, stage, [queue(play, arguments, {"message-ttl": 5000})])
    assert bool(parked.queues) is not is_kept


def test_what_was_looked_at_is_gone_afterwards_also_where_it_had_expired(play: Any) -> None:
    there, asked = {"waits.0": 40}, []

    def ask(method: str, path: str, **_: Any) -> None:
        asked.append((method, path))
        del there[path.rpartition("/")[2]]

    broker = SimpleNamespace(api=SimpleNamespace(ask=ask))
    cluster = SimpleNamespace(
        vhost="v",
        any_answering=lambda: broker,
        replicas=lambda name: there[name],
        settled_messages=lambda name, _: there[name],
    )
    stage = SimpleNamespace(cluster=cluster, timeline=SimpleNamespace(waiting=lambda _: nullcontext()))
    one = queue(play, {}, {})
    there_once = {"waits.0": 100, "waits.1": 100}
    parked = play("plays.kept_waiting").Parked(dict.fromkeys(there_once, one), there_once, since=-1000.0)

    kept = play("plays.kept_waiting").looked_at(stage, parked)

    assert [(k.confirmed, k.left) for k in kept] == [(100, 40), (100, 0)]
    assert not there
    assert asked == [("DELETE", "queues/v/waits.0"), ("DELETE", "queues/v/waits.1")]


@pytest.mark.parametrize(
    ("arguments", "in_force", "lifetime"),
    [
        ({"x-max-length": 10}, {}, float("inf")),
        ({"x-message-ttl": 0}, {}, 0),
        ({"x-message-ttl": 90_000}, {"expires": 60_000}, 60),
    ],
)
def test_a_message_lives_until_it_or_its_queue_expires(play, arguments, in_force, lifetime):
    assert play("plays.kept_waiting").lifetime_in(queue(play, arguments, in_force)) == lifetime
