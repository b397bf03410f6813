"""What is amiss with a stack: a sentence, and the measure whose lines in the configuration files can be the cause."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from enum import StrEnum

from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp


class Measure(StrEnum):
    """Of a whole stack. ``config.measures`` has the rules of each."""

    FORMED = "cold start"
    HEALED = "healed partition"
    MEMORY = "memory alarm"
    DISK = "disk alarm"
    REPLICAS = "replicas"
    SYNCHRONISED = "synchronisation"
    HELD_ONCE = "VIP held once"
    HAPROXY = "haproxy runs"  # where it does not, nobody holds the VIP
    UP = "servers up"
    CHECKED = "servers checked"


class Problem(str):
    """A sentence on what is not whole. ``measure``: empty where no line of a file governs it.

    ``hosts``: the services that misbehave.
    """

    __slots__ = ("hosts", "measure")
    hosts: tuple[str, ...]
    measure: Measure | str

    def __new__(cls, text: str, measure: Measure | str = "", hosts: Iterable[str] = ()) -> Problem:
        problem = super().__new__(cls, text)
        problem.measure, problem.hosts = measure, tuple(hosts)
        return problem

    def of(self, member: str) -> Problem:
        """The same, said by a member. That member is the host unless the problem names another."""
        return Problem(f"{member}: {self}", self.measure, self.hosts or [member])


def hosts_of(problems: Iterable[Problem]) -> list[str]:
    """Return the hosts that misbehave. A problem shared by several hosts adds none if one of them has a problem of its own."""
    groups = [problem.hosts for problem in problems]
    certain = {hosts[0] for hosts in groups if len(hosts) == 1}
    return sorted(certain.union(*(hosts for hosts in groups if certain.isdisjoint(hosts))))


@contextmanager
def blaming(measures: Iterable[str], hosts: Iterable[str] = ()) -> Iterator[None]:
    """Attach the broken measures and the misbehaving hosts to a failure in the block. Both are read only then."""
    try:
        yield
    except (StackNotUp, InvariantNotUpheld) as error:
        error.measures = tuple(dict.fromkeys(filter(None, measures)))
        error.hosts = error.hosts or tuple(hosts)
        raise
