"""A fault as a value: how to inject it, how to heal it, and how to confirm each."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum

from pytest_rmqha.errors import FaultNotInjected
from pytest_rmqha.waiting import Budget, seconds


class FaultKind(StrEnum):
    """What a fault strikes on its targets. On servers, this decides what else it reaches."""

    BROKER = "broker"
    LINKS = "links"
    HAPROXY = "haproxy"
    KEEPALIVED = "keepalived"
    VRRP = "vrrp"
    """Only the advertisements of the stack's own VIP."""
    HOST = "host"
    """Anything on the host."""
    REBOOT = "reboot"


@dataclass(frozen=True, eq=False)
class Fault:
    """A fault and its probes. The callables take no arguments, and faults compare by identity.

    ``in_effect`` and ``is_gone`` must observe the stack. ``is_gone`` is not the negation of ``in_effect``: a node that is
    booting is neither dead nor back. A probe that raises HarnessError is retried, for ``within`` after ``inject`` and for
    ``gone_within`` after ``heal``.

    ``heal`` must be idempotent and work after a partial or missing injection. It requests starts without waiting for each,
    because members may need each other to boot. ``undone`` reports that the injection has been reverted: a stack that does
    not recover after that has failed. ``targets`` names the affected members. ``measures`` lists the
    ``expectations.problems.Measure`` values whose configuration lines decide whether the stack recovers. ``kinds`` says what
    it strikes on its targets; by default, that may be anything. ``stops_cluster`` says that most or all brokers are stopped until
    the heal starts them, to which reports then attribute the outage.
    """

    title: str
    inject: Callable[[], object]
    heal: Callable[[], object]
    in_effect: Callable[[], bool]
    is_gone: Callable[[], bool]
    within: Budget = field(default_factory=lambda: seconds(10))
    gone_within: Budget = field(default_factory=lambda: seconds(60))
    targets: tuple[str, ...] = ()
    undone: Callable[[], bool] = lambda: False
    measures: tuple[str, ...] = ()
    kinds: tuple[FaultKind, ...] = (FaultKind.HOST,)
    stops_cluster: bool = False

    def __str__(self) -> str:
        return self.title

    def refuse_what_is_there(self) -> None:
        """Raise FaultNotInjected if the fault is already in effect, because its probe could then confirm nothing."""
        try:
            is_there = self.in_effect()
        except Exception:  # the probe may depend on state that ``inject`` sets
            return
        if is_there:
            raise FaultNotInjected(f"“{self}” was already in effect before it was injected, so it cannot be confirmed")
