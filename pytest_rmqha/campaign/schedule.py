"""A schedule is a list of faults, each with its targets and times. This module also defines the faults and roles."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.objectives import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    CLEAN_PARTITION,
    COLD_START,
    ISOLATED_BROKER,
    SILENT_PARTITION,
)
from pytest_rmqha.topology import HAPROXY, Topology

BROKER, LINKS, PAIR, BALANCER = "broker", "links", "pair", "balancer"
LEADER, VIP_HOLDER, STANDBY = "leader", "vip-holder", "standby"
CHECKS = (
    *("nothing_confirmed_is_lost", "nothing_comes_from_nowhere", "repeats_say_so", "order_is_kept"),
    *("clients_are_served_by_a_majority", "one_holder_outside_transitions", "the_stack_recovers", "the_logs_are_clean"),
    *("application_is_running", "application_publishes_again", "application_consumes_again"),
    *("application_leaks_no_connections", "application_loses_nothing"),
)
"""The checks that the shipped episode can fail, and so those that its schedules can name."""


@dataclass(frozen=True)
class FaultType:
    """``hits`` is a broker, all links of a broker, the links between a pair of brokers, or a balancer.

    While the fault lasts, clients may wait as long as the most lenient of its ``situations`` allows. One that
    ``blocks_all``, as a disk alarm does by design, promises them nothing.
    """

    hits: str
    situations: tuple[str, ...]
    is_disabling: bool = True
    blocks_all: bool = False


FAULTS: Mapping[str, FaultType] = {
    "kill": FaultType(BROKER, (BROKER_KILL,)),
    "kill-host": FaultType(BROKER, (SILENT_PARTITION,)),
    "stop": FaultType(BROKER, (BROKER_KILL,)),
    "freeze": FaultType(BROKER, (SILENT_PARTITION,)),
    "power-cut": FaultType(BROKER, (SILENT_PARTITION,)),
    "fill-disk": FaultType(BROKER, (COLD_START,), blocks_all=True),
    "stall-disk": FaultType(BROKER, (COLD_START,), blocks_all=True),
    "isolate": FaultType(LINKS, (CLEAN_PARTITION, ISOLATED_BROKER)),
    "isolate-silently": FaultType(LINKS, (SILENT_PARTITION, ISOLATED_BROKER)),
    "slow": FaultType(LINKS, (CLEAN_PARTITION,), is_disabling=False),
    "cut": FaultType(PAIR, (CLEAN_PARTITION, ISOLATED_BROKER)),
    "cut-silently": FaultType(PAIR, (SILENT_PARTITION, ISOLATED_BROKER)),
    "kill-balancer": FaultType(BALANCER, (BALANCER_FAILOVER,)),
    "kill-haproxy": FaultType(BALANCER, (BALANCER_FAILOVER,)),
    "freeze-haproxy": FaultType(BALANCER, (BALANCER_FAILOVER,)),
    "stop-keepalived": FaultType(BALANCER, (BALANCER_FAILOVER,)),
}


DISK_FAULTS = ("power-cut", "fill-disk", "stall-disk")
"""A campaign draws these only on request, because further faults change the schedules of every seed."""


@dataclass(frozen=True)
class Step:
    """A fault that begins ``at`` seconds and lasts for ``seconds``. Repetitions are separated by pauses of that length."""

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
        return self.at + (2 * self.repeat - 1) * self.seconds

    def conflicts_with(self, other: Step) -> bool:
        """Return whether both would act on the processes of one member at once. A dead broker cannot be frozen."""
        is_same_member = self.type.hits == other.type.hits in (BROKER, BALANCER) and self.targets == other.targets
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
    """``check`` names the check that the schedule is known to fail, if any."""

    steps: tuple[Step, ...]
    check: str = ""

    def list_actions(self) -> list[Action]:
        """Return the actions in order. At the same time, heals come before injections."""
        actions = (
            Action(round(step.at + half * step.seconds, 3), half % 2 == 0, number)
            for number, step in enumerate(self.steps)
            for half in range(2 * step.repeat)
        )
        return sorted(actions, key=lambda action: (action.at, action.is_injection))

    def with_steps(self, steps: Sequence[Step]) -> Schedule:
        """Return a schedule of these steps in order of time, shifted so that the first begins at 0."""
        first = min(step.at for step in steps)
        shifted = (replace(step, at=round(step.at - first, 3)) for step in steps)
        return replace(self, steps=tuple(sorted(shifted, key=lambda step: step.at)))

    def format(self, *comments: str) -> str:
        """Return the schedule as a file that ``read_schedule`` reads."""
        printable = ("".join(letter if letter.isprintable() else " " for letter in text) for text in comments)
        lines = [*(f"# {text}" for text in printable), *([f"check: {self.check}"] if self.check else []), "steps:"]
        return "\n".join([*lines, *(f"  - {step}" for step in self.steps), ""])


@dataclass(frozen=True)
class Repertoire:
    """The faults and roles that a topology offers."""

    faults: tuple[str, ...]
    brokers: tuple[str, ...]
    balancers: tuple[str, ...]

    @classmethod
    def of(cls, topology: Topology, *, with_disks: bool = False) -> Repertoire:
        brokers = (LEADER, *(f"follower-{number}" for number in range(1, len(topology.brokers))))
        count = len(topology.balancers)
        proxies = tuple(f"proxy-{number}" for number in range(1, count + 1))
        unavailable = {*_list_unavailable(topology), *(() if with_disks else DISK_FAULTS)}
        faults = tuple(name for name in FAULTS if name not in unavailable)
        return cls(faults, brokers, (VIP_HOLDER, STANDBY)[:count] if topology.vip else proxies)

    def list_roles(self, fault: str) -> tuple[str, ...]:
        return self.balancers if FAULTS[fault].hits == BALANCER else self.brokers


def _list_unavailable(topology: Topology) -> Iterator[str]:
    if len(topology.brokers) < 2:
        yield from (name for name, fault in FAULTS.items() if fault.hits in (LINKS, PAIR))
    if not topology.balancers:
        yield from (name for name, fault in FAULTS.items() if fault.hits == BALANCER)
    # Killing a shared host would hit a member that the step does not name.
    if len({member.address for member in topology.members}) < len(topology.members):
        yield from ("kill-host", "power-cut", "kill-balancer")
    # These faults act on programs that run side by side in one balancer.
    if not topology.vip or any(balancer.program != HAPROXY for balancer in topology.balancers):
        yield from ("kill-haproxy", "freeze-haproxy", "stop-keepalived")
