"""Plans the steps from the running version to the target."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

from pytest_rmqha.model import releases
from pytest_rmqha.model.releases import KHEPRI, MNESIA
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrades import find_upgrade_path

# Typical seconds on two slow cores, for the plan.
SECONDS_PER_RESTART = 50
SECONDS_PER_STEP = 45
SECONDS_PER_INSPECTION = 30


class StepKind(StrEnum):
    PREPARE = "prepare"
    BROKERS = "brokers"
    KHEPRI = "khepri"


@dataclass(frozen=True)
class Waypoint:
    """A version on the way. Without an ``image``, that of its release series is used."""

    version: str
    image: str | None = None


@dataclass(frozen=True)
class UpgradeStep:
    """One step. Before and after it, all brokers run the same version on the same metadata store."""

    kind: StepKind
    before: Series
    after: Series
    image: str | None = None
    """The image to which the brokers are upgraded, unless it is the default of its release series."""

    @property
    def name(self) -> str:
        """The step's name in the id of its test, such as ``3.13-to-4.2``."""
        if self.kind is StepKind.BROKERS:
            return f"{self.before.version}-to-{self.after.version}"
        return str(self.kind)

    @property
    def title(self) -> str:
        if self.kind is StepKind.PREPARE:
            return f"prepare on {self.before.version}"
        if self.kind is StepKind.KHEPRI:
            return f"migrate from Mnesia to Khepri on {self.before.version}"
        return f"upgrade from {self.before.version} to {self.after.version}"

    @property
    def ends_mirroring(self) -> bool:
        return self.before.has_mirrors and not self.after.has_mirrors

    def estimate_seconds(self, brokers: int) -> float:
        if self.kind is StepKind.PREPARE:
            return SECONDS_PER_STEP + brokers * SECONDS_PER_RESTART  # each broker stops for its backup
        restarts = brokers + 1 if self.kind is StepKind.BROKERS else 0  # one broker is also killed
        return SECONDS_PER_STEP + SECONDS_PER_INSPECTION + restarts * SECONDS_PER_RESTART


def plan_upgrade(start: Series, waypoints: Sequence[Waypoint]) -> tuple[UpgradeStep, ...]:
    """Return the steps through these ascending versions, and through the series that are required between them."""
    steps = [UpgradeStep(StepKind.PREPARE, start, start)]
    for waypoint in _fill_gaps(start, waypoints):
        current = steps[-1].after
        if current.store not in Series(waypoint.version).stores:
            steps.append(_plan_migration(current))
            current = steps[-1].after
        following = Series(waypoint.version, current.store)
        steps.append(UpgradeStep(kind=StepKind.BROKERS, before=current, after=following, image=waypoint.image))

    # An upgrade ends with every stable feature flag enabled. A patch release brings no new one.
    end = steps[-1].after
    if releases.KHEPRI_STABLE.is_in(end.name) and end.store == MNESIA and start.name != end.name:
        steps.append(_plan_migration(end))
    return tuple(steps)


def select_broker_steps(steps: Sequence[UpgradeStep]) -> list[UpgradeStep]:
    return [step for step in steps if step.kind is StepKind.BROKERS]


def _fill_gaps(start: Series, waypoints: Sequence[Waypoint]) -> list[Waypoint]:
    path = []
    current = start.name
    for waypoint in waypoints:
        following = Series(waypoint.version).name
        between = find_upgrade_path(current, following)[:-1]
        path += [Waypoint(name) for name in between]
        path.append(waypoint)
        current = following
    return path


def _plan_migration(series: Series) -> UpgradeStep:
    return UpgradeStep(StepKind.KHEPRI, series, Series(series.version, KHEPRI))
