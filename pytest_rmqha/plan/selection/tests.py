"""A collected test as plain data: its markers, and what its code shows."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from types import FunctionType

from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.results.runs.estimates import Estimate
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.scenarios.catalogue import Scenario, Trait
from pytest_rmqha.settings.options import PROFILES

SEVERAL = "several"
"""The value of ``Marks.on_servers`` for a test that strikes several members at once."""


@dataclass(frozen=True)
class Marks:
    """The combined markers of a test; inner markers take precedence. An ordinary test has no ``scenarios``."""

    scenarios: tuple[Scenario, ...] = ()
    kind: str = catalogue.PROMISE
    fresh_cluster: bool = False
    requires: tuple[str, ...] = ()
    budgets: Mapping[str, float] = field(default_factory=dict)
    allowed_logs: tuple[AllowedLog, ...] = ()
    variant: str | None = None
    profile: str = PROFILES[0]
    safety_checks: bool = False
    on_servers: str = ""
    ordinary_clients: bool = False
    vhost_like: str | None = None
    default_queue_type: str | None = None

    @property
    def ids(self) -> tuple[str, ...]:
        return tuple(scenario.id for scenario in self.scenarios)

    def has(self, trait: Trait) -> bool:
        """Return whether one of the test's scenarios has the trait."""
        return any(trait in scenario.traits for scenario in self.scenarios)

    @property
    def runs_in_every_shard(self) -> bool:
        return all(Trait.EVERY_SHARD in scenario.traits for scenario in self.scenarios)

    @property
    def is_upgrade(self) -> bool:
        return "upgrade" in self.requires

    @property
    def configures_vhost(self) -> bool:
        return self.vhost_like is not None or self.default_queue_type is not None

    @property
    def capabilities(self) -> frozenset[str]:
        """Return the required capabilities, with those that other markers imply."""
        replaces_stack = self.fresh_cluster or self.variant or self.is_upgrade or "rollout" in self.requires
        if replaces_stack or self.configures_vhost or not self.on_servers:
            return frozenset({*self.requires, "disposable"})
        return frozenset(self.requires)

    @property
    def schedule_option(self) -> str:
        """Return the option that supplies the test's schedules of faults, or "" if it runs none."""
        for name in ("campaign", "replay"):
            if name in self.requires:
                return f"--rmq-{name}"
        return ""


@dataclass(frozen=True, eq=False, kw_only=True)
class CollectedTest:
    """What a plan needs to know about a test. As with pytest's items, each is equal only to itself."""

    nodeid: str
    name: str
    marks: Marks
    function: Callable[..., object] | None = None
    """The test function, without its wrappers."""
    experiments: tuple[FunctionType, ...] = ()
    """Those that it may observe, in the order in which it names them."""
    uses_stack: bool = True
    requested_duration: Estimate | None = None
    """The duration of a campaign or an upgrade, which the options decide."""
