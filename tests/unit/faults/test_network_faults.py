"""Link and packet faults on a fake stack: their confirmation, recovery and idempotent healing."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from pytest_rmqha.errors import FaultNotInjected, ToolFailed
from pytest_rmqha.faults import Fault, network
from pytest_rmqha.faults.chaos import Chaos
from tests.support.doubles.fakes import World
from tests.support.waits import WAIT_TIMEOUT


@pytest.fixture
def world() -> World:
    return World()


# links


@contextlib.contextmanager
def epmd(*parts: bytes, hang: bool = False, endless: bytes = b"") -> Iterator[str]:
    """Serve one response on loopback, part by part.

    ``hang`` then keeps the connection open, and ``endless`` is sent repeatedly.
    """
    finished = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            with contextlib.suppress(OSError):
                wire, _ = server.accept()
                with wire:
                    assert wire.recv(16) == network.EPMD_NAMES_REQUEST
                    wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    for part in parts:
                        wire.sendall(part)
                        finished.wait(0.005)
                    while endless and not finished.wait(0.005):
                        wire.sendall(endless)
                    if hang:
                        finished.wait()

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield f"127.0.0.1:{server.getsockname()[1]}"
        finally:
            finished.set()
            with contextlib.suppress(OSError):
                server.shutdown(socket.SHUT_RDWR)
            thread.join(WAIT_TIMEOUT)


NAMES = b"name rabbit at port 25672\n"
PORT = b"\x00\x00\x11\x11"


@pytest.mark.parametrize(
    "parts",
    [
        (PORT + NAMES,),
        (PORT, NAMES),
        (PORT + NAMES[:8], NAMES[8:]),
        tuple(bytes([byte]) for byte in PORT + NAMES),
        (PORT, b"name other at port 1\n" * 300, NAMES),
    ],
    ids=["at once", "port first", "within the name", "byte by byte", "behind many others"],
)
def test_a_peers_epmd_answers_through_the_proxy(world: World, parts: tuple[bytes, ...]) -> None:
    link = world.links.all[0]
    with epmd(*parts) as address:
        world.proxies.listen[link.proxies[0]] = address
        assert network.epmd_answers(link, timeout=WAIT_TIMEOUT)


@pytest.mark.parametrize("parts", [(), (PORT,), (PORT, b"name other at port 1\n")])
def test_epmd_probe_fails_if_the_broker_is_not_registered(world: World, parts: tuple[bytes, ...]) -> None:
    link = world.links.all[0]
    with epmd(*parts) as address:
        world.proxies.listen[link.proxies[0]] = address
        assert not network.epmd_answers(link, timeout=WAIT_TIMEOUT)


@pytest.mark.parametrize(("names", "known"), [(b"name mq1 at port 25672\n", True), (NAMES, False)])
def test_epmd_is_asked_for_the_nodes_own_name(world: World, names: bytes, known: bool) -> None:
    link = world.links.all[0]
    link = replace(link, target=replace(link.target, called="mq1@mq1.example.org"))
    with epmd(PORT, names) as address:
        world.proxies.listen[link.proxies[0]] = address
        assert network.epmd_answers(link, timeout=WAIT_TIMEOUT) == known


def test_epmd_probe_succeeds_without_waiting_for_the_close(world: World) -> None:
    link = world.links.all[0]
    with epmd(PORT, NAMES, hang=True) as address:
        world.proxies.listen[link.proxies[0]] = address
        began = time.monotonic()
        assert network.epmd_answers(link, timeout=WAIT_TIMEOUT)
        assert time.monotonic() - began < WAIT_TIMEOUT, "it waited for the end"


def test_endless_epmd_response_times_out(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the time limit can end this read."""
    monkeypatch.setattr(network, "LONGEST_ANSWER", float("inf"))
    link = world.links.all[0]
    with epmd(endless=b"name other at port 1\n") as address:
        world.proxies.listen[link.proxies[0]] = address
        assert not network.epmd_answers(link, timeout=0.1)


def test_oversized_epmd_response_is_rejected(world: World) -> None:
    link = world.links.all[0]
    with epmd(b"x" * 2 * network.LONGEST_ANSWER, NAMES) as address:
        world.proxies.listen[link.proxies[0]] = address
        assert not network.epmd_answers(link, timeout=2)


def test_epmd_probe_fails_on_a_silent_connection(world: World) -> None:
    link = world.links.all[0]
    with epmd(hang=True) as address:
        world.proxies.listen[link.proxies[0]] = address
        assert not network.epmd_answers(link, timeout=0.03)


def test_epmd_probe_fails_on_a_refused_connection(world: World) -> None:
    link = world.links.all[0]
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        world.proxies.listen[link.proxies[0]] = f"127.0.0.1:{unused.getsockname()[1]}"
        assert not network.epmd_answers(link)


@pytest.fixture
def answering(monkeypatch: pytest.MonkeyPatch) -> None:
    """A link's epmd answers unless the proxies say that it is cut."""
    monkeypatch.setattr(network, "epmd_answers", lambda link, timeout=1.0: link.is_clear())


CUTS: list[Callable[[World], Fault]] = [
    lambda world: network.isolated(world.cluster, world.links, world.nodes[0]),
    lambda world: network.isolated(world.cluster, world.links, world.nodes[0], silently=True),
    lambda world: network.pair_cut(world.cluster, world.links, world.nodes[0], world.nodes[1]),
    lambda world: network.pair_cut(world.cluster, world.links, world.nodes[0], world.nodes[1], silently=True),
    lambda world: network.one_way_cut(world.cluster, world.links, world.nodes[0], world.nodes[1]),
]


@pytest.mark.usefixtures("answering")
@pytest.mark.parametrize(("cut", "links"), list(zip(CUTS, (4, 4, 2, 2, 2), strict=True)))
def test_a_cut_is_in_effect_on_all_its_links_and_gone_when_all_are_clear(
    world: World, cut: Callable[[World], Fault], links: int
) -> None:
    fault = cut(world)
    fault.heal()
    assert (fault.in_effect(), fault.is_gone()) == (False, True)

    fault.inject()
    world.see_cut_links()
    assert (fault.in_effect(), fault.is_gone()) == (True, False)
    assert len(world.links.problems()) == links

    fault.heal()
    fault.heal()
    world.see_cut_links()
    assert (fault.in_effect(), fault.is_gone()) == (False, True)


@pytest.mark.usefixtures("answering")
def test_clean_cut_needs_each_side_to_notice_it_or_to_pause(world: World) -> None:
    fault = network.pair_cut(world.cluster, world.links, *world.nodes[:2])
    fault.inject()
    assert not fault.in_effect()

    world.apis[0].seen[world.names[1]]["running"] = False
    assert not fault.in_effect()
    world.apis[1].mute = True
    with pytest.raises(ToolFailed):  # a wait treats this as "not yet"
        fault.in_effect()
    world.apis[1].refuses = True
    assert fault.in_effect()


@pytest.mark.usefixtures("answering")
def test_silent_cut_need_not_be_noticed_by_the_brokers(world: World) -> None:
    fault = network.pair_cut(world.cluster, world.links, *world.nodes[:2], silently=True)
    fault.inject()

    assert fault.in_effect()


@pytest.mark.usefixtures("answering")
def test_incomplete_cut_is_not_in_effect(world: World) -> None:
    fault = network.isolated(world.cluster, world.links, world.nodes[0])

    fault.inject()
    world.see_cut_links()
    world.links.around(world.nodes[0])[-1].open()

    assert not fault.in_effect()


def test_cut_is_not_healed_until_every_broker_reports_a_whole_cluster(world: World) -> None:
    fault = network.isolated(world.cluster, world.links, world.nodes[0])

    world.apis[2].seen[world.names[1]]["partitions"] = [world.names[0]]
    assert not fault.is_gone()
    world.apis[2].seen[world.names[1]]["partitions"] = []
    assert fault.is_gone()
    world.apis[1].seen[world.names[0]]["running"] = False
    assert not fault.is_gone()
    world.apis[1].mute = True
    assert not fault.is_gone()


def test_titles_name_the_members_and_the_kind_of_fault(world: World) -> None:
    assert [cut(world).title for cut in CUTS] == [
        "rmq1 cleanly cut off from its peers",
        "rmq1 silently cut off from its peers",
        "link rmq1–rmq2 cleanly cut",
        "link rmq1–rmq2 silently cut",
        "traffic from rmq1 to rmq2 dropped",
    ]


@pytest.mark.parametrize(
    ("round_trips", "slow"), [([0.2, 0.2], True), ([0.2, 0.17], False), ([0.2, None], False), ([None, None], False)]
)
def test_latency_is_confirmed_by_a_round_trip_through_each_link(
    world: World, monkeypatch: pytest.MonkeyPatch, round_trips: list[float | None], slow: bool
) -> None:
    links = world.links.between(*world.nodes[:2])
    trips = dict(zip(links, round_trips, strict=True))
    monkeypatch.setattr(network, "_round_trip", lambda link: trips[link])

    assert network.slowed(world.cluster, links, milliseconds=100).in_effect() is slow


@pytest.mark.parametrize("fault_name", ["slowed", "narrowed"])
def test_heal_removes_latency_and_rate_limits(world: World, fault_name: str) -> None:
    links = world.links.between(*world.nodes[:2])
    fault = (
        network.slowed(world.cluster, links, milliseconds=100)
        if fault_name == "slowed"
        else network.narrowed(world.cluster, links, kilobytes_per_second=64)
    )
    fault.heal()
    assert fault.is_gone()

    fault.inject()
    assert not fault.is_gone()
    fault.heal()
    fault.heal()
    assert fault.is_gone()


def test_rate_limit_is_confirmed_on_each_proxy(world: World) -> None:
    links = world.links.between(*world.nodes[:2])
    fault = network.narrowed(world.cluster, links, kilobytes_per_second=64)
    assert not fault.in_effect()

    fault.inject()
    assert fault.in_effect()
    world.proxies.remove_toxic(links[1].proxies[1], "rmqha-rate-upstream")
    assert not fault.in_effect()


# drops


@pytest.mark.parametrize(
    ("rules", "packets", "has_recovered", "in_effect", "is_gone"),
    [
        (False, 0, True, False, True),
        (False, 0, False, False, False),
        (True, 0, True, False, False),
        (True, 5, True, True, False),
        (True, 5, False, True, False),
    ],
)
def test_drop_lasts_from_the_first_dropped_packet_until_recovery(
    world: World, rules: bool, packets: int, has_recovered: bool, in_effect: bool, is_gone: bool
) -> None:
    drops = world.filters["lb1"]
    fault = network.unplugged("lb1", drops, gone=lambda: has_recovered)
    if rules:
        fault.inject()
    drops.packets = packets

    assert (fault.in_effect(), fault.is_gone()) == (in_effect, is_gone)


def test_unplugging_spares_loopback_and_can_be_healed_twice(world: World) -> None:
    drops = world.filters["lb1"]
    fault = network.unplugged("lb1", drops, gone=lambda: True)
    fault.heal()

    fault.inject()
    assert drops.rules == (("input", 'iifname != "lo"'), ("output", 'oifname != "lo"'))
    fault.heal()
    fault.heal()
    assert fault.is_gone()


def test_packet_drop_probes_raise_if_the_member_is_not_running(world: World) -> None:
    drops = world.filters["lb1"]
    fault = network.unplugged("lb1", drops, gone=lambda: True)
    fault.inject()
    drops.packets, drops.gone = 5, True

    for ask in (fault.in_effect, fault.is_gone):
        with pytest.raises(ToolFailed):
            ask()


# faults without a target


@pytest.mark.parametrize(
    "make",
    [
        lambda world: network.pair_cut(world.cluster, world.links, world.nodes[0], world.nodes[0], silently=True),
        lambda world: network.one_way_cut(world.cluster, world.links, world.nodes[1], world.nodes[1]),
        lambda world: network.slowed(world.cluster, (), milliseconds=200),
        lambda world: network.slowed(world.cluster, world.links.all[:1], milliseconds=0),
        lambda world: network.narrowed(world.cluster, (), kilobytes_per_second=10),
    ],
    ids=["a pair of one", "one way to itself", "no link slowed", "slowed by nothing", "no link narrowed"],
)
def test_fault_without_links_or_magnitude_is_refused(world: World, make: Callable[[World], Fault]) -> None:
    chaos = Chaos(world.timeline)

    with pytest.raises(FaultNotInjected, match="before it was injected"), chaos.inject(make(world)):
        pytest.fail("the block must not run")
