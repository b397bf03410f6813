"""A schedule is a list of faults, each with its targets and times. This module also defines the faults and roles."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from pytest_rmqha.model.objectives import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    CLEAN_PARTITION,
    COLD_START,
    ISOLATED_BROKER,
    SILENT_PARTITION,
)
from pytest_rmqha.model.topology import HAPROXY, Topology

# Roles, by which a step names its targets. Other members are numbered: follower-1, proxy-1.
LEADER = "leader"
VIP_HOLDER = "vip-holder"
STANDBY = "standby"

CHECKS = (
    "nothing_confirmed_is_lost",
    "nothing_comes_from_nowhere",
    "redeliveries_are_flagged",
    "order_is_kept",
    "clients_are_served_by_a_majority",
    "one_holder_outside_transitions",
    "the_stack_recovers",
    "the_logs_are_clean",
    "application_is_running",
    "application_publishes_again",
    "application_consumes_again",
    "application_leaks_no_connections",
    "application_loses_nothing",
)
"""The checks that the shipped episode can fail, and so those that its schedules can name."""


class Layer(StrEnum):
    """The part of the stack that a fault hits."""

    BROKER = "broker"
    LINKS = "links"  # all links of one broker
    PAIR = "pair"  # the links between two brokers
    BALANCER = "balancer"


@dataclass(frozen=True)
class FaultType:
    """What a fault hits, and what clients can expect during it.

    While the fault lasts, clients may wait as long as the most lenient of its ``situations`` allows. One that
    ``blocks_all``, as a disk alarm does by design, promises them nothing.
    """

    hits: Layer
    situations: tuple[str, ...]
    is_disabling: bool = True
    """Whether its targets stop serving clients."""
    blocks_all: bool = False

    @property
    def target_count(self) -> int:
        return 2 if self.hits == Layer.PAIR else 1


FAULTS: Mapping[str, FaultType] = {
    "kill": FaultType(Layer.BROKER, (BROKER_KILL,)),
    "kill-host": FaultType(Layer.BROKER, (SILENT_PARTITION,)),
    "stop": FaultType(Layer.BROKER, (BROKER_KILL,)),
    "freeze": FaultType(Layer.BROKER, (SILENT_PARTITION,)),
    "power-cut": FaultType(Layer.BROKER, (SILENT_PARTITION,)),
    "fill-disk": FaultType(Layer.BROKER, (COLD_START,), blocks_all=True),
    "stall-disk": FaultType(Layer.BROKER, (COLD_START,), blocks_all=True),
    "isolate": FaultType(Layer.LINKS, (CLEAN_PARTITION, ISOLATED_BROKER)),
    "isolate-silently": FaultType(Layer.LINKS, (SILENT_PARTITION, ISOLATED_BROKER)),
    "slow": FaultType(Layer.LINKS, (CLEAN_PARTITION,), is_disabling=False),
    "cut": FaultType(Layer.PAIR, (CLEAN_PARTITION, ISOLATED_BROKER)),
    "cut-silently": FaultType(Layer.PAIR, (SILENT_PARTITION, ISOLATED_BROKER)),
    "kill-balancer": FaultType(Layer.BALANCER, (BALANCER_FAILOVER,)),
    "kill-haproxy": FaultType(Layer.BALANCER, (BALANCER_FAILOVER,)),
    "freeze-haproxy": FaultType(Layer.BALANCER, (BALANCER_FAILOVER,)),
    "stop-keepalived": FaultType(Layer.BALANCER, (BALANCER_FAILOVER,)),
}


DISK_FAULTS = ("power-cut", "fill-disk", "stall-disk")
"""A campaign draws these only on request, because further faults change the schedules of every seed."""


@dataclass(frozen=True)
class Step:
    """A fault that begins ``at`` seconds into the schedule and lasts for ``seconds``.

    It is injected ``repeat`` times, with pauses of the same length in between.
    """

    at: float
    fault: str
    targets: tuple[str, ...]
    seconds: float
    repeat: int = 1

    @property
    def type(self) -> FaultType:
        return FAULTS[self.fault]

    @property
    def end(self) -> float:
        pauses = self.repeat - 1
        return self.at + (self.repeat + pauses) * self.seconds

    def conflicts_with(self, other: Step) -> bool:
        """Return whether both would act on the processes of one member at once. A dead broker cannot be frozen."""
        if self.type.hits not in (Layer.BROKER, Layer.BALANCER):
            return False
        is_same_member = self.type.hits == other.type.hits and self.targets == other.targets
        return is_same_member and self.at < other.end and other.at < self.end

    def __str__(self) -> str:
        target = self.targets[0] if len(self.targets) == 1 else f"[{', '.join(self.targets)}]"
        repeat = f", repeat: {self.repeat}" if self.repeat > 1 else ""
        return f"{{at: {self.at:g}, fault: {self.fault}, target: {target}, for: {self.seconds:g}{repeat}}}"


@dataclass(frozen=True)
class Action:
    """The injection or the heal of a step. ``number`` is the step's index in its schedule."""

    at: float
    is_injection: bool
    number: int


@dataclass(frozen=True)
class Schedule:
    """The steps of one episode. ``check`` names the check that they are known to fail, if any."""

    steps: tuple[Step, ...]
    check: str = ""

    def list_actions(self) -> list[Action]:
        """Return the actions in order. At the same time, heals come before injections."""
        actions = []
        for number, step in enumerate(self.steps):
            for index in range(2 * step.repeat):  # injections and heals alternate
                at = round(step.at + index * step.seconds, 3)
                actions.append(Action(at=at, is_injection=index % 2 == 0, number=number))
        return sorted(actions, key=lambda action: (action.at, action.is_injection))

    def with_steps(self, steps: Sequence[Step]) -> Schedule:
        """Return a schedule of these steps in order of time, shifted so that the first begins at 0."""
        first = min(step.at for step in steps)
        shifted = (replace(step, at=round(step.at - first, 3)) for step in steps)
        return replace(self, steps=tuple(sorted(shifted, key=lambda step: step.at)))

    def format(self, *comments: str) -> str:
        """Return the schedule as a file that ``read_schedule`` reads."""
        lines = [f"# {_make_printable(comment)}" for comment in comments]
        if self.check:
            lines.append(f"check: {self.check}")
        lines.append("steps:")
        lines.extend(f"  - {step}" for step in self.steps)
        return "\n".join(lines) + "\n"


def _make_printable(text: str) -> str:
    return "".join(character if character.isprintable() else " " for character in text)


@dataclass(frozen=True)
class Repertoire:
    """The faults and roles that a topology offers."""

    faults: tuple[str, ...]
    brokers: tuple[str, ...]
    balancers: tuple[str, ...]

    @classmethod
    def of(cls, topology: Topology, *, with_disks: bool = False) -> Repertoire:
        unavailable = set(_list_unavailable(topology))
        if not with_disks:
            unavailable.update(DISK_FAULTS)
        faults = tuple(name for name in FAULTS if name not in unavailable)

        followers = [f"follower-{number}" for number in range(1, len(topology.brokers))]
        balancer_count = len(topology.balancers)
        if topology.vip:
            further_standbys = [f"{STANDBY}-{number}" for number in range(2, balancer_count)]
            balancers = (VIP_HOLDER, STANDBY, *further_standbys)[:balancer_count]
        else:
            balancers = tuple(f"proxy-{number}" for number in range(1, balancer_count + 1))
        return cls(faults=faults, brokers=(LEADER, *followers), balancers=balancers)

    def list_roles(self, fault: str) -> tuple[str, ...]:
        return self.balancers if FAULTS[fault].hits == Layer.BALANCER else self.brokers


def _list_unavailable(topology: Topology) -> Iterator[str]:
    if len(topology.brokers) < 2:
        yield from (name for name, fault in FAULTS.items() if fault.hits in (Layer.LINKS, Layer.PAIR))
    if not topology.balancers:
        yield from (name for name, fault in FAULTS.items() if fault.hits == Layer.BALANCER)
    # Killing a shared host would hit a member that the step does not name.
    if len({member.address for member in topology.members}) < len(topology.members):
        yield from ("kill-host", "power-cut", "kill-balancer")
    # These faults act on programs that run side by side in one balancer.
    if not topology.vip or any(balancer.program != HAPROXY for balancer in topology.balancers):
        yield from ("kill-haproxy", "freeze-haproxy", "stop-keepalived")
