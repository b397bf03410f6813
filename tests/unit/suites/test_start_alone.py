"""The listening ports of a broker started without its peers, and when it counts as waiting."""

from __future__ import annotations

import functools
import importlib
from typing import Any

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.waiting import await_match, matches_in_time, seconds
from tests.mutation.scenarios import SUITES
from tests.support.fakes import Answer, FakeClock, World

HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
CLUSTER = {4369, 25672}


def table(*listening: tuple[str, int]) -> str:
    rows = (f"   {n}: {address}:{port:04X} 00000000:0000 0A 0 0 0\n" for n, (address, port) in enumerate(listening))
    return HEAD + "".join(rows)


def open_to_all(ports: set[int]) -> Answer:
    return Answer(out=table(*(("00000000", port) for port in ports)))


@pytest.fixture
def experiment(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.syspath_prepend(str(SUITES))
    return importlib.import_module("experiments.restart.start_alone")


@pytest.fixture
def hands(experiment: Any, monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    hands = FakeClock()
    for wait in (await_match, matches_in_time):
        monkeypatch.setattr(experiment, wait.__name__, functools.partial(wait, clock=hands.now, sleep=hands.sleep))
    monkeypatch.setattr(experiment.clock, "now", hands.now)
    return hands


def says(world: World, hands: FakeClock, *steps: tuple[float, set[int]]) -> None:
    """From each moment (seconds since the start) on, the broker listens on those ports. Its API is not up while it boots."""

    def answer(_service: str, _command: tuple[str, ...]) -> Answer:
        ports = [ports for at, ports in steps if hands.at - 100 >= at]
        return open_to_all(ports[-1]) if ports else open_to_all(set())

    world.containers.says = answer
    world.apis[0].mute = True


def test_what_others_can_reach_is_listened_on_and_a_loopback_is_not(experiment: Any) -> None:
    world = World()
    world.containers.says = lambda _service, _command: Answer(
        code=1,
        out=table(("00000000", 25672), ("0B00007F", 36123), ("0100007F", 6000), ("2A2812C6", 15672))
        + HEAD
        + table(
            ("0" * 32, 4369),
            ("0" * 24 + "01000000", 7000),
            ("0" * 16 + "FFFF00000100007F", 8000),
            ("0" * 16 + "FFFF00002A2812C6", 5672),
        )
        + "   9: 00000000:1F90 00000000:0000 01 connected\n",
        err="cat: /proc/net/tcp6: No such file or directory",
    )

    assert experiment.listening_ports(world.nodes[0]) == {25672, 15672, 4369, 5672}


def test_an_answer_that_was_lost_on_the_way_is_none(experiment: Any) -> None:
    world = World()
    world.containers.says = lambda _service, _command: Answer()

    with pytest.raises(ToolFailed, match="could not read the listening ports of rmq1"):
        experiment.listening_ports(world.nodes[0])


def test_a_broker_that_says_so_for_5_s_waits(experiment: Any, hands: FakeClock) -> None:
    world = World()
    says(world, hands, (3, CLUSTER))
    hands.then = lambda: (
        hands.at >= 140 and world.containers.lines.update(rmq1=["9999 Waiting for Mnesia tables for 30000 ms"])
    )

    seen = experiment.watch_waiting(world.nodes[0], 100.0)

    assert seen.waited
    assert seen.lasted == pytest.approx(45, abs=1)
    assert "it reported waiting" in str(seen)


def test_a_broker_that_says_so_as_every_boot_does_and_goes_on_does_not_wait(experiment: Any, hands: FakeClock) -> None:
    world = World()
    says(world, hands, (3, CLUSTER), (41.5, {*CLUSTER, 15672}))
    hands.then = lambda: (
        hands.at >= 140 and world.containers.lines.update(rmq1=["9999 Waiting for Mnesia tables for 30000 ms"])
    )

    seen = experiment.watch_waiting(world.nodes[0], 100.0)

    assert (seen.waited, seen.served) == (False, {15672})


def test_a_silent_log_is_made_up_for_by_a_long_look_at_the_ports(experiment: Any, hands: FakeClock) -> None:
    world = World()
    says(world, hands, (3, CLUSTER))

    seen = experiment.watch_waiting(world.nodes[0], 100.0)

    assert seen.waited
    assert not seen.reported
    assert seen.lasted == pytest.approx(73, abs=1)
    assert experiment.extend_by_watch_time(seconds(120), seen).seconds == pytest.approx(148, abs=1)


def test_a_broker_that_goes_on_alone_is_seen_serving(experiment: Any, hands: FakeClock) -> None:
    world = World()
    says(world, hands, (3, CLUSTER), (52, {*CLUSTER, 5672}))

    seen = experiment.watch_waiting(world.nodes[0], 100.0)

    assert not seen.waited
    assert seen.served == {5672}
    assert seen.lasted == pytest.approx(52, abs=1)
    assert "it accepted clients on 5672" in str(seen)


def test_the_port_of_the_look_for_its_own_name_early_in_a_boot_serves_nobody(experiment: Any, hands: FakeClock) -> None:
    world = World()
    says(world, hands, (1, {4369, 36539}), (3, CLUSTER))

    seen = experiment.watch_waiting(world.nodes[0], 100.0)

    assert seen.waited
    assert not seen.served


def test_a_service_counts_whatever_else_listens(experiment: Any) -> None:
    assert experiment.client_ports(frozenset({4369, 5672, 36539})) == {5672}
    assert experiment.client_ports(frozenset({*CLUSTER, 5672, 36539})) == {5672, 36539}


def test_a_broker_that_says_that_it_waits_and_serves_does_not_wait(experiment: Any, hands: FakeClock) -> None:
    world = World()
    says(world, hands, (0, {*CLUSTER, 15672}))
    world.containers.lines["rmq1"] = ["9999 Waiting for Mnesia tables for 30000 ms"]

    assert not experiment.watch_waiting(world.nodes[0], 100.0).waited


def test_a_broker_that_ends_and_boots_again_and_again_does_not_wait(experiment: Any, hands: FakeClock) -> None:
    world = World()
    says(world, hands, *((at, CLUSTER if at % 40 else {4369}) for at in range(0, 200, 20)))

    seen = experiment.watch_waiting(world.nodes[0], 100.0)

    assert not seen.waited
    assert seen.lasted == pytest.approx(90, abs=1)


def test_a_broker_that_does_not_run_does_not_wait(experiment: Any, hands: FakeClock) -> None:
    world = World()
    world.containers.states["rmq1"] = "exited"

    assert not experiment.watch_waiting(world.nodes[0], 100.0).waited


def test_the_usual_wait_leaves_the_budget_alone(experiment: Any) -> None:
    wait = experiment.PeerWait(reported=True, served=frozenset(), silent_for=37.0, lasted=41.0)

    assert experiment.extend_by_watch_time(seconds(120), wait).seconds == 120
