"""Limits on connections, and how they combine.

A client passes every limit in a ``Chain``, but only one of those in a ``Pool``. A stack is a tree of these, whose
leaves are lines of its files.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile


@dataclass(frozen=True, kw_only=True)
class LimitLine:
    """A line that limits connections. If ``value`` is None, ``doubt`` says why it is not known."""

    file: ConfigFile
    line: int
    text: str
    value: int | None
    doubt: str = ""
    lower_bound: int = 0
    """What an unknown value is at least."""
    uses_per_client: int = 1
    """How many of these connections one client takes."""

    @property
    def position(self) -> str:
        return self.file.position(self.line)

    def __str__(self) -> str:
        return f"{self.position} ({self.text})"


@dataclass(frozen=True)
class Chain:
    """Limits that all apply, so the lowest counts."""

    parts: tuple[Limit, ...]


@dataclass(frozen=True)
class Pool:
    """Limits among which the clients are divided, so their sum counts.

    A balancer divides them evenly. Virtual hosts and users have the shares that their applications need.
    """

    parts: tuple[Limit, ...]
    is_even: bool = True


@dataclass(frozen=True)
class Choice(Pool):
    """Backends between which rules choose. They admit their sum at best, but any one may get all the clients."""


Limit = LimitLine | Chain | Pool
UNLIMITED = Chain(())


class Shortfall(NamedTuple):
    """A line that is too low, and the clients that it must admit."""

    limit: LimitLine
    clients: int


def count_clients(limit: Limit) -> float:
    """Return how many clients the limit admits at most, which may be infinite."""
    if isinstance(limit, LimitLine):
        return math.inf if limit.value is None else limit.value // limit.uses_per_client
    counts = [count_clients(part) for part in limit.parts]
    if not counts:
        return math.inf
    return min(counts) if isinstance(limit, Chain) else sum(counts)


def assume_worst_choice(limit: Limit) -> Limit:
    """Return the limit that applies if rules send every client to the smallest backend."""
    if isinstance(limit, LimitLine):
        return limit
    parts = tuple(assume_worst_choice(part) for part in limit.parts)
    return Chain(parts) if isinstance(limit, Choice) else replace(limit, parts=parts)


def assume_lowest_values(limit: Limit) -> Limit:
    """Return the limit that applies if every unknown value is at its lower bound."""
    if isinstance(limit, LimitLine):
        return replace(limit, value=limit.lower_bound) if limit.value is None else limit
    return replace(limit, parts=tuple(assume_lowest_values(part) for part in limit.parts))


def iter_lines(limit: Limit) -> Iterator[LimitLine]:
    if isinstance(limit, LimitLine):
        yield limit
        return
    for part in limit.parts:
        yield from iter_lines(part)


def iter_decisive_lines(limit: Limit) -> Iterator[LimitLine]:
    """Yield the lines from which the number of clients follows."""
    clients = count_clients(limit)
    if math.isinf(clients):
        return
    if isinstance(limit, LimitLine):
        yield limit
        return
    for part in limit.parts:
        if isinstance(limit, Pool) or count_clients(part) == clients:
            yield from iter_decisive_lines(part)


def iter_shortfalls(limit: Limit, clients: int) -> Iterator[Shortfall]:
    """Yield every line that must be raised for this many clients. A line may be yielded several times."""
    admitted = count_clients(limit)
    if admitted >= clients:
        return
    if isinstance(limit, LimitLine):
        yield Shortfall(limit, clients)
    elif isinstance(limit, Chain):
        for part in limit.parts:
            yield from iter_shortfalls(part, clients)
    elif limit.is_even:
        for part in limit.parts:
            yield from iter_shortfalls(part, math.ceil(clients / len(limit.parts)))
    else:
        largest = max(limit.parts, key=count_clients)
        admitted_by_others = admitted - count_clients(largest)
        yield from iter_shortfalls(largest, clients - int(admitted_by_others))
