"""A connection attempt on a list of addresses."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_rmqha.client.amqp.connection import ConnectionTarget, open_blocking
from pytest_rmqha.client.meter import Meter

DEAD, ALIVE = "198.18.0.1", "198.18.0.2"


@pytest.fixture
def dialled_hosts(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    hosts: list[str] = []

    def connect(parameters: Any) -> None:
        hosts.append(parameters.host)
        if parameters.host != ALIVE:
            raise ConnectionRefusedError

    monkeypatch.setattr("pika.BlockingConnection", connect)
    return hosts


def make_target(*hosts: str) -> ConnectionTarget:
    return ConnectionTarget(",".join(hosts), 5672, "user", "password", "/", 20)


def test_a_dead_address_is_no_failed_attempt_if_the_next_one_answers(dialled_hosts: list[str]) -> None:
    meter = Meter()

    open_blocking(make_target(DEAD, ALIVE), "prober", meter)

    assert dialled_hosts == [DEAD, ALIVE]
    assert [(attempt["ok"], attempt["peer"]) for attempt in meter.connects] == [(True, f"{ALIVE}:5672")]


def test_an_attempt_fails_once_after_trying_each_address_once(dialled_hosts: list[str]) -> None:
    meter = Meter()

    with pytest.raises(ConnectionRefusedError):
        open_blocking(make_target(DEAD, "198.18.0.3"), "prober", meter)

    assert dialled_hosts == [DEAD, "198.18.0.3"]
    assert [attempt["ok"] for attempt in meter.connects] == [False]


def test_overlapping_attempts_each_try_every_address() -> None:
    target = make_target(DEAD, ALIVE)
    first, second = target.each_address(), target.each_address()

    hosts = [next(attempt).host for attempt in (first, second, first, second)]

    assert hosts == [DEAD, ALIVE, ALIVE, DEAD]
