"""The listening ports of a broker started without its peers, and when it counts as waiting."""

from __future__ import annotations

import functools
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import await_match, matches_in_time, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.probes.brokers import start_alone
from tests.support.doubles.fakes import Answer, FakeClock, World
from tests.support.listening_ports import CLUSTER_PORTS, TCP_TABLE_HEADER, format_tcp_table, make_listening_answer


@pytest.fixture
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    fake_clock = FakeClock()
    for wait in (await_match, matches_in_time):
        monkeypatch.setattr(
            start_alone, wait.__name__, functools.partial(wait, clock=fake_clock.now, sleep=fake_clock.sleep)
        )
    monkeypatch.setattr(start_alone.clock, "now", fake_clock.now)
    return fake_clock


def script_ports(world: World, fake_clock: FakeClock, *steps: tuple[float, set[int]]) -> None:
    """From each moment (seconds since the start) on, the broker listens on those ports.

    Its API is not up while it boots.
    """

    def answer(_service: str, _command: tuple[str, ...]) -> Answer:
        ports = [ports for at, ports in steps if fake_clock.at - 100 >= at]
        return make_listening_answer(ports[-1]) if ports else make_listening_answer(set())

    world.containers.says = answer
    world.apis[0].mute = True


@pytest.mark.parametrize("of_broker", [set(), {25672}, {25672, 5672}])
def test_ports_of_a_proxy_on_the_same_host_are_not_the_brokers(of_broker):
    world = World()
    world.hosts.is_shared = lambda _service: True
    users = {5673: 0, 18888: 0} | dict.fromkeys(of_broker, 101)
    rows = [f"0: 00000000:{port:04X} 00000000:0000 0A 0:0 0:0 0 {user} 0 1\n" for port, user in users.items()]
    world.containers.says = lambda _service, _command: Answer(out=TCP_TABLE_HEADER + "".join(rows))

    assert start_alone.listening_ports(world.nodes[0]) == of_broker


def test_listening_ports_exclude_loopback() -> None:
    world = World()
    world.containers.says = lambda _service, _command: Answer(
        code=1,
        out=format_tcp_table(("00000000", 25672), ("0B00007F", 36123), ("0100007F", 6000), ("2A2812C6", 15672))
        + TCP_TABLE_HEADER
        + format_tcp_table(
            ("0" * 32, 4369),
            ("0" * 24 + "01000000", 7000),
            ("0" * 16 + "FFFF00000100007F", 8000),
            ("0" * 16 + "FFFF00002A2812C6", 5672),
        )
        + "   9: 00000000:1F90 00000000:0000 01 connected\n",
        err="cat: /proc/net/tcp6: No such file or directory",
    )

    assert start_alone.listening_ports(world.nodes[0]) == {25672, 15672, 4369, 5672}


def test_lost_answer_is_not_an_empty_list_of_ports() -> None:
    world = World()
    world.containers.says = lambda _service, _command: Answer()

    with pytest.raises(ToolFailed, match="could not read the listening ports of rmq1"):
        start_alone.listening_ports(world.nodes[0])


def test_broker_that_logs_waiting_for_5_s_counts_as_waiting(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, (3, CLUSTER_PORTS))
    fake_clock.then = lambda: (
        fake_clock.at >= 140 and world.containers.lines.update(rmq1=["9999 Waiting for Mnesia tables for 30000 ms"])
    )

    observation = start_alone.watch_waiting(world.nodes[0], 100.0)

    assert observation.waited
    assert observation.lasted == pytest.approx(45, abs=1)
    assert "it reported waiting" in str(observation)


def test_brief_wait_of_a_normal_boot_does_not_count(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, (3, CLUSTER_PORTS), (41.5, {*CLUSTER_PORTS, 15672}))
    fake_clock.then = lambda: (
        fake_clock.at >= 140 and world.containers.lines.update(rmq1=["9999 Waiting for Mnesia tables for 30000 ms"])
    )

    observation = start_alone.watch_waiting(world.nodes[0], 100.0)

    assert (observation.waited, observation.served) == (False, {15672})


@pytest.mark.parametrize(("boot", "waits_again"), [(13, False), (80, False), (13, True)])
def test_slow_boot_that_has_loaded_its_tables_is_not_waiting(fake_clock, boot, waits_again):
    world = World()
    script_ports(world, fake_clock, (0, CLUSTER_PORTS), (boot, {*CLUSTER_PORTS, 5672}))
    report = "9999 Waiting for Mnesia tables for 30000 ms, 9 retries left"
    world.containers.lines["rmq1"] = [report, "9999 Successfully synced tables from a peer"]
    if waits_again:
        world.containers.lines["rmq1"].append(report)

    assert start_alone.watch_waiting(world.nodes[0], 100.0).waited == waits_again


@pytest.mark.parametrize(
    ("announcement", "has_waited", "lasted"),
    [
        ("5000 ms, 0 retries left", False, 10),
        ("500 ms, 9 retries left", False, 10),
        ("5000 ms, 9 retries left", True, 5),
    ],
)
def test_broker_that_announces_a_brief_wait_is_watched_until_it_gives_up(
    fake_clock: FakeClock, announcement: str, has_waited: bool, lasted: int
) -> None:
    world = World()
    script_ports(world, fake_clock, (0, CLUSTER_PORTS))
    report = f"9999 Waiting for Mnesia tables for {announcement}"
    failure = "9999 Timeout contacting cluster nodes: [rabbit@rmq3,rabbit@rmq2]."
    world.containers.lines["rmq1"] = [report]

    def give_up() -> None:
        if fake_clock.at >= 110:
            world.containers.lines["rmq1"] = [report, failure]
            world.containers.says = lambda _service, _command: Answer(code=1, err="container is not running")

    fake_clock.then = give_up

    observation = start_alone.watch_waiting(world.nodes[0], 100.0)

    assert observation.waited == has_waited
    assert observation.lasted == pytest.approx(lasted, abs=1)
    assert ("its boot failed" in str(observation)) != has_waited


def test_broker_that_serves_after_it_gave_up_is_not_excluded(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, (0, CLUSTER_PORTS), (4, {*CLUSTER_PORTS, 5672}))
    world.containers.lines["rmq1"] = [
        "9999 Waiting for Mnesia tables for 500 ms, 0 retries left",
        "9999 Timeout contacting cluster nodes: [rabbit@rmq3,rabbit@rmq2].",
    ]

    observation = start_alone.watch_excluded(world.nodes[0], 100.0)

    assert (observation.gave_up, observation.served) == (True, {5672})


def test_ports_are_watched_for_longer_if_the_log_is_silent(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, (3, CLUSTER_PORTS))

    observation = start_alone.watch_waiting(world.nodes[0], 100.0)

    assert observation.waited
    assert not observation.reported
    assert observation.lasted == pytest.approx(73, abs=1)
    assert start_alone.extend_by_watch_time(seconds(120), observation).seconds == pytest.approx(148, abs=1)


def test_broker_that_starts_alone_is_detected_as_serving(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, (3, CLUSTER_PORTS), (52, {*CLUSTER_PORTS, 5672}))

    observation = start_alone.watch_waiting(world.nodes[0], 100.0)

    assert not observation.waited
    assert observation.served == {5672}
    assert observation.lasted == pytest.approx(52, abs=1)
    assert "it accepted clients on 5672" in str(observation)


def test_temporary_port_of_the_name_check_is_not_a_service(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, (1, {4369, 36539}), (3, CLUSTER_PORTS))

    observation = start_alone.watch_waiting(world.nodes[0], 100.0)

    assert observation.waited
    assert not observation.served


def test_service_port_counts_beside_any_other_ports() -> None:
    assert start_alone.client_ports(frozenset({4369, 5672, 36539})) == {5672}
    assert start_alone.client_ports(frozenset({*CLUSTER_PORTS, 5672, 36539})) == {5672, 36539}


def test_serving_broker_is_not_waiting_whatever_it_logs(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, (0, {*CLUSTER_PORTS, 15672}))
    world.containers.lines["rmq1"] = ["9999 Waiting for Mnesia tables for 30000 ms"]

    assert not start_alone.watch_waiting(world.nodes[0], 100.0).waited


def test_broker_in_a_restart_loop_is_not_waiting(fake_clock: FakeClock) -> None:
    world = World()
    script_ports(world, fake_clock, *((at, CLUSTER_PORTS if at % 40 else {4369}) for at in range(0, 200, 20)))

    observation = start_alone.watch_waiting(world.nodes[0], 100.0)

    assert not observation.waited
    assert observation.lasted == pytest.approx(90, abs=1)


def test_stopped_broker_does_not_count_as_waiting(fake_clock: FakeClock) -> None:
    world = World()
    world.containers.states["rmq1"] = "exited"

    assert not start_alone.watch_waiting(world.nodes[0], 100.0).waited


def test_default_wait_does_not_extend_the_budget() -> None:
    wait = start_alone.PeerWait(reported=True, served=frozenset(), silent_for=37.0, lasted=41.0)

    assert start_alone.extend_by_watch_time(seconds(120), wait).seconds == 120


@pytest.mark.parametrize(
    ("runs_after", "in_doubt_with", "limit"), [(80, (), 120), (1000, (), 120), (1000, ("rabbit@rmq2",), 135)]
)
def test_only_a_transaction_in_doubt_extends_the_limit_for_the_last_broker(
    fake_clock, monkeypatch, runs_after, in_doubt_with, limit
):
    monkeypatch.setattr(start_alone, "find_awaited_peers", lambda _evaluate: in_doubt_with)
    first_wait = start_alone.PeerWait(reported=True, served=frozenset(), silent_for=0, lasted=40)
    started = fake_clock.now()
    node = SimpleNamespace(name="rabbit@rmq3", evaluate=None)
    node.running_peers = lambda: {node.name} if fake_clock.now() - started >= runs_after else set()

    start = start_alone.watch_solo_start(node, started)

    assert start_alone.extend_by_watch_time(seconds(120), first_wait, start).seconds == pytest.approx(limit, abs=1)
