"""Problems of an unhealthy stack, and the symptoms that lead from a failure to lines of the configuration."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from enum import StrEnum

from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp


class Symptom(StrEnum):
    """What went wrong. ``config.diagnosis.rules`` has the rules that find the suspect lines for each symptom."""

    FORMED = "cold start"
    HEALED = "healed partition"
    MEMORY = "memory alarm"
    DISK = "disk alarm"
    REPLICAS = "replicas"
    SYNCHRONISED = "synchronisation"
    HELD_ONCE = "VIP held once"
    HAPROXY = "haproxy runs"
    UP = "servers up"
    CHECKED = "servers checked"
    LISTENING = "listening"
    IDLE_CLIENT = "idle client"
    SILENT_CLIENT = "silent client"
    CONNECTIONS_SERVED = "connections served"
    CONNECTIONS_SPREAD = "connections spread"
    MARKED_DOWN = "marked down"
    SESSIONS = "sessions"
    PARTITION = "partition"
    ISOLATED_BROKER = "isolated broker"
    STALL = "stall"
    OPEN_ENDPOINTS = "open doors"
    LOGINS = "logins"
    TAKE_OVER = "take-over"
    ONE_HOLDER = "one holder"
    RETURN = "return"
    LOSS = "loss"
    POLICY = "policy"
    DROPPED = "dropped"
    DECLARED_THINGS = "declared things"


Measure = Symptom  # the released name


class Problem(str):
    """A description of what is unhealthy.

    ``symptom`` is empty if no rule applies. ``hosts`` are the services that misbehave.
    """

    __slots__ = ("hosts", "symptom")
    hosts: tuple[str, ...]
    symptom: Symptom | str

    def __new__(cls, text: str, symptom: Symptom | str = "", hosts: Iterable[str] = ()) -> Problem:
        problem = super().__new__(cls, text)
        problem.symptom = symptom
        problem.hosts = tuple(hosts)
        return problem

    def of(self, member: str) -> Problem:
        """Return the problem as reported by ``member``, which is also its host unless it names another."""
        return Problem(f"{member}: {self}", self.symptom, self.hosts or [member])


def find_misbehaving_hosts(problems: Iterable[Problem]) -> list[str]:
    """Return the hosts that misbehave.

    A problem that several hosts share adds none of them if one has a problem of its own.
    """
    groups = [problem.hosts for problem in problems]
    certain = {hosts[0] for hosts in groups if len(hosts) == 1}
    misbehaving = set(certain)
    for hosts in groups:
        if certain.isdisjoint(hosts):
            misbehaving.update(hosts)
    return sorted(misbehaving)


@contextmanager
def blaming(symptoms: Iterable[str], hosts: Iterable[str] = ()) -> Iterator[None]:
    """Attach the symptoms and the misbehaving hosts to a failure in the block. Both are read only on failure."""
    try:
        yield
    except (StackNotUp, InvariantNotUpheld) as error:
        error.symptoms = tuple(dict.fromkeys(symptom for symptom in symptoms if symptom))
        if not error.hosts:
            error.hosts = tuple(hosts)
        raise
