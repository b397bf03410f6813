"""V18: every balancing algorithm that distributes connections passes, and no other does."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import pytest

from pytest_rmqha.probes.balancers import spread

NODES = ("a", "b", "c")
BACK = "b"
Deal = Callable[[int, Mapping[str, int]], str]


def roundrobin(number: int, _: Mapping[str, int]) -> str:
    return NODES[number % 3]


def leastconn(_: int, has: Mapping[str, int]) -> str:
    return min(NODES, key=lambda node: has[node])


def source(_: int, __: Mapping[str, int]) -> str:
    return "a"


def without_the_one_that_is_back(number: int, _: Mapping[str, int]) -> str:
    return "ac"[number % 2]


def without_another(number: int, _: Mapping[str, int]) -> str:
    return "ab"[number % 2]


def slowly_to_the_one_that_is_back(number: int, _: Mapping[str, int]) -> str:
    return BACK if number % 12 == 0 else "ac"[number % 2]


def distribute(deal: Deal, count: int, has: dict[str, int]) -> dict[str, int]:
    """Distribute ``count`` connections and return the number per node. ``has`` tracks the open ones."""
    shares = dict.fromkeys(NODES, 0)
    for number in range(count):
        node = deal(number, has)
        shares[node] += 1
        has[node] += 1
    return shares


@pytest.mark.parametrize("elsewhere", [(0, 0, 0), (4, 3, 2), (6, 0, 3)])
@pytest.mark.parametrize("deal", [roundrobin, leastconn])
def test_every_distributing_algorithm_passes(deal: Deal, elsewhere: tuple[int, int, int]) -> None:
    """A broker dies, its connections are distributed to the others, and it returns without any."""
    has = dict(zip(NODES, elsewhere, strict=True))
    before = distribute(deal, spread.NEW_CONNECTIONS, has)
    assert min(before.values()) >= spread.MINIMUM_SHARE

    lasting = {**before, BACK: 0}
    has[BACK] = 0
    for number in range(before[BACK]):
        other = "ac"[number % 2]
        lasting[other] += 1
        has[other] += 1
    after = distribute(deal, spread.NEW_CONNECTIONS, has)

    assert spread.describe_imbalance(after, lasting, BACK) == ""


@pytest.mark.parametrize(
    ("deal", "why"),
    [
        (source, "b, c received none of the new connections"),
        (without_the_one_that_is_back, "b received none of the new connections"),
        (without_another, "c received none of the new connections"),
        (slowly_to_the_one_that_is_back, "the restarted node b received 2 of the new connections; the minimum is 4"),
    ],
)
def test_a_broker_that_is_left_out_is_named(deal: Deal, why: str) -> None:
    after = distribute(deal, spread.NEW_CONNECTIONS, dict.fromkeys(NODES, 0))

    assert spread.describe_imbalance(after, {"a": 12, "b": 0, "c": 12}, BACK) == why


def test_new_connections_that_increase_the_imbalance_fail() -> None:
    assert "neither" in spread.describe_imbalance({"a": 18, "b": 4, "c": 2}, {"a": 12, "b": 0, "c": 12}, BACK)
