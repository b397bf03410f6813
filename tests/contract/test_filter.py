"""The contract of ``Filter``, tested on nft in a real container and on the fake of the unit tests."""

from __future__ import annotations

import functools
import socket
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from pytest_rmqha.backends.containers.network.netfilter import PacketFilter
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import Filter
from tests.contract.small_run import SmallRun
from tests.support.doubles.fakes import FakeFilter

SERVICE = "filtered"
DISCARD = (("input", "udp dport 9"),)
OTHER = (("input", "udp dport 7"), ("output", "meta l4proto 112"))


@dataclass(frozen=True)
class Implementation:
    """The filter of a member that has its own network namespace, as a host does.

    ``send`` sends one packet to its discard port (9). ``end`` stops the member and ``begin`` starts it again. ``clear``
    removes all rules.
    """

    filter: Filter
    clear: Callable[[], object]
    send: Callable[[], object]
    end: Callable[[], object]
    begin: Callable[[], object]


def build_fake() -> Implementation:
    fake = FakeFilter()

    def send() -> None:
        fake.packets += DISCARD[0] in (fake.rules or ())

    def begin() -> None:
        fake.gone, fake.rules = False, None

    return Implementation(fake, fake.lift, send, lambda: setattr(fake, "gone", True), begin)


@pytest.fixture(scope="module")
def member(small_run: SmallRun) -> Iterator[Implementation]:
    address = small_run.member(SERVICE, "client", "600", entrypoint=["sleep"], cap_add=["NET_ADMIN"])
    engine = small_run.engine

    def send() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as wire:
            wire.sendto(b"x", (address, 9))

    drops = PacketFilter(engine, SERVICE)
    clear = functools.partial(engine.must, SERVICE, "nft", "flush", "ruleset")
    yield Implementation(drops, clear, send, lambda: engine.kill(SERVICE), lambda: engine.start(SERVICE))
    small_run.remove(SERVICE)


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.slow)])
def implementation(request: pytest.FixtureRequest) -> Iterator[Implementation]:
    selected = build_fake() if request.param == "fake" else request.getfixturevalue("member")
    yield selected
    selected.clear()


@pytest.fixture
def drops(implementation: Implementation) -> Filter:
    return implementation.filter


def test_without_rules_nothing_is_counted(drops: Filter) -> None:
    assert drops.dropped() is None


def test_rules_count_what_they_drop_until_they_are_lifted(implementation: Implementation) -> None:
    implementation.filter.drop(DISCARD)
    assert implementation.filter.dropped() == 0

    def after_one_more() -> int | None:
        implementation.send()
        return implementation.filter.dropped()

    await_match(after_one_more, lambda count: (count or 0) > 0, what="a dropped packet", within=seconds(10))
    implementation.filter.lift()
    assert implementation.filter.dropped() is None
    implementation.filter.drop(DISCARD)
    assert implementation.filter.dropped() == 0, "the count of the rules before"


def test_lifting_absent_rules_succeeds(drops: Filter) -> None:
    for _ in range(2):
        drops.lift()
    assert drops.dropped() is None


@pytest.mark.parametrize(
    "rules",
    [
        (("input", "gravity on"),),
        (*DISCARD, ("input", "gravity on")),
        (("sideways", "udp dport 9"),),
        (),
    ],
    ids=["no rule at all", "one good, one bad", "no such hook", "none"],
)
def test_invalid_rules_are_a_tool_failure_and_none_is_applied(
    drops: Filter, rules: tuple[tuple[str, str], ...]
) -> None:
    with pytest.raises(ToolFailed):
        drops.drop(rules)
    assert drops.dropped() is None


def test_second_set_of_rules_is_refused_and_the_first_stays(implementation: Implementation) -> None:
    implementation.filter.drop(OTHER)
    with pytest.raises(ToolFailed):
        implementation.filter.drop(DISCARD)
    implementation.send()
    assert implementation.filter.dropped() == 0


def test_filter_of_a_stopped_member_raises_a_tool_failure(implementation: Implementation) -> None:
    implementation.filter.drop(DISCARD)
    implementation.end()
    try:
        for ask in (implementation.filter.dropped, implementation.filter.lift):
            with pytest.raises(ToolFailed):
                ask()
    finally:
        implementation.begin()
    assert implementation.filter.dropped() is None, "rules do not outlive a host"
