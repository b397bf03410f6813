"""Link operations on a fake Toxiproxy, and their removal by a restore."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.links import Link, apply_in_parallel
from tests.support.doubles.fakes import World
from tests.support.waits import WAIT_TIMEOUT


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def link(world: World) -> Link:
    return world.links.all[0]


VERBS: list[Callable[[Link], None]] = [
    Link.close,
    Link.swallow,
    lambda link: link.swallow_from(link.source),
    lambda link: link.swallow_from(link.target),
    lambda link: link.delay(100, jitter=5),
    lambda link: link.narrow(64),
]


@pytest.mark.parametrize("verb", VERBS)
def test_link_impairment_is_detected_and_restored(world: World, link: Link, verb: Callable[[Link], None]) -> None:
    assert link.is_clear()

    verb(link)
    assert not link.is_clear()
    assert world.links.problems() == ["the link from rmq1 to rmq2 is still cut or slowed"]

    link.restore()
    link.restore()
    assert link.is_clear()
    assert world.links.problems() == []


def test_a_cut_closes_the_distribution_first_and_opens_epmd_first(world: World, link: Link) -> None:
    link.close()
    link.open()

    assert world.proxies.done == [
        "close at once rmq1>rmq2:dist rmq1>rmq2:epmd",
        "open rmq1>rmq2:epmd",
        "open rmq1>rmq2:dist",
    ]


def test_clean_cut_of_several_links_drops_data_and_then_closes_all_at_once(world: World) -> None:
    pair = world.links.between(*world.nodes[:2])
    toxics_at_close: list[dict[str, list[str]]] = []
    close = world.proxies.close

    def record_and_close(names: Sequence[str]) -> None:
        toxics_at_close.append(dict(world.proxies.taken))
        close(names)

    world.proxies.close = record_and_close  # type: ignore[method-assign]
    world.links.close_at_once(pair)

    assert [sorted(taken) for taken in toxics_at_close] == [sorted(proxy for link in pair for proxy in link.proxies)]
    assert world.proxies.done == ["close at once rmq1>rmq2:dist rmq1>rmq2:epmd rmq2>rmq1:dist rmq2>rmq1:epmd"]
    assert not any(link.is_clear() for link in pair)

    world.links.open_again(pair)
    assert world.links.problems() == []


def test_a_clean_cut_that_stopped_half_way_is_undone_too(world: World) -> None:
    pair = world.links.between(*world.nodes[:2])

    def refuse(names: Sequence[str]) -> None:
        raise ToolFailed(f"not {names}")

    world.proxies.close = refuse  # type: ignore[method-assign]
    with pytest.raises(ToolFailed):
        world.links.close_at_once(pair)
    world.links.open_again(pair)

    assert world.links.problems() == []


def test_silent_cut_drops_both_directions_of_both_proxies(world: World, link: Link) -> None:
    link.swallow()

    toxics = ["rmqha-silent-upstream", "rmqha-silent-downstream"]
    assert world.proxies.taken == {"rmq1>rmq2:epmd": toxics, "rmq1>rmq2:dist": toxics}


def test_direction_of_a_one_way_cut_depends_on_which_side_connects(world: World) -> None:
    speaker, listener = world.nodes[:2]
    for link in world.links.between(speaker, listener):
        link.swallow_from(speaker)

    assert world.proxies.taken["rmq1>rmq2:dist"] == ["rmqha-oneway-upstream"]
    assert world.proxies.taken["rmq2>rmq1:dist"] == ["rmqha-oneway-downstream"]


def test_pair_has_two_links_and_each_of_three_nodes_has_four(world: World) -> None:
    a, b, _ = world.nodes

    assert [str(link) for link in world.links.between(a, b)] == ["rmq1→rmq2", "rmq2→rmq1"]
    assert world.links.between(b, a) == world.links.between(a, b)
    assert len(world.links.around(a)) == 4
    assert world.links.between(a, a) == ()


def test_restore_clears_every_link(world: World) -> None:
    for link, verb in zip(world.links.all, VERBS, strict=True):
        verb(link)
    assert len(world.links.problems()) == 6

    world.links.restore()
    assert world.links.problems() == []


def test_action_runs_on_all_links_concurrently(world: World) -> None:
    barrier = threading.Barrier(len(world.links.all))

    def verb(_link: Link) -> None:
        barrier.wait(timeout=WAIT_TIMEOUT)

    apply_in_parallel(iter(world.links.all), verb)


def test_action_finishes_on_all_links_before_it_raises(world: World) -> None:
    visited: list[Link] = []

    def verb(link: Link) -> None:
        if link == world.links.all[0]:
            raise ToolFailed("no proxy")
        visited.append(link)

    with pytest.raises(ToolFailed, match="no proxy"):
        apply_in_parallel(world.links.all, verb)
    assert len(visited) == 5


def test_action_without_links_does_nothing() -> None:
    apply_in_parallel((), Link.close)
