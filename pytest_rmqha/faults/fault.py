"""A fault as a value: how to inject it, how to heal it, and how to confirm each."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum

from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.errors import FaultNotInjected
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.problems import Symptom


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

    The probes ``in_effect`` and ``is_gone`` must observe the stack. A probe that raises HarnessError is retried.
    """

    title: str
    inject: Callable[[], object]
    heal: Callable[[], object]
    """Reverts the injection. It must be idempotent, and work after a partial or missing injection.

    It requests starts without waiting for each, because members may need each other to boot.
    """
    in_effect: Callable[[], bool]
    is_gone: Callable[[], bool]
    """Confirms the recovery. This is not the negation of ``in_effect``: a booting node is neither dead nor back."""
    within: Budget | float = field(default_factory=lambda: seconds(10))
    """How long ``in_effect`` is polled after ``inject``."""
    gone_within: Budget | float = field(default_factory=lambda: seconds(60))
    """How long ``is_gone`` is polled after ``heal``."""
    targets: tuple[str, ...] = ()
    """The names of the affected members."""
    undone: Callable[[], bool] = lambda: False
    """Reports that the injection has been reverted. A stack that does not recover after that has failed."""
    measures: tuple[str, ...] = ()
    """The ``Symptom`` values whose configuration lines decide whether the stack recovers."""
    kinds: tuple[FaultKind, ...] = (FaultKind.HOST,)
    """What the fault strikes on its targets. By default, that may be anything."""
    stops_cluster: bool = False
    """Whether most or all brokers are stopped until the heal. Reports then attribute the outage to that."""
    explain_no_recovery: Callable[[], str] = lambda: ""
    """Returns why ``is_gone`` can no longer become true, or an empty string. A reason ends the wait for it early."""
    is_combined: bool = False
    """Whether it consists of several failures. Reports do not count its outage as that of a single failure."""
    allowed_logs: tuple[AllowedLog, ...] = ()
    """The log lines that the fault or its heal is known to cause. They do not fail the scenario that injects it."""
    is_crash: bool = False
    """Whether a broker's process ends at once while its host stays up, so that none of its clients is left waiting."""
    situation: str = ""
    """The situation whose time limits apply to it, such as ``BROKER_KILL``. ``Stage.limit`` looks them up."""
    rules_out: tuple[Symptom, ...] = ()
    """The symptoms that it cannot have. Their lines are not blamed for a failed move of the VIP."""

    def __str__(self) -> str:
        return self.title

    def refuse_what_is_there(self) -> None:
        """Raise FaultNotInjected if the fault is already in effect, because its probe could then confirm nothing."""
        try:
            is_in_effect = self.in_effect()
        except Exception:  # the probe may depend on state that ``inject`` sets
            return
        if is_in_effect:
            raise FaultNotInjected(f"“{self}” was already in effect before it was injected, so it cannot be confirmed")
