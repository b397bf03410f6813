"""What the rehearsal of an upgrade reports about each step."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from pytest_rmqha.base.location import Location
from pytest_rmqha.base.masking.known import clean


class UpgradeImpact(StrEnum):
    """What a finding means for the upgrade, the most severe first. The values are stored."""

    STOPS_UPGRADE = "stops_upgrade"
    BREAKS_APPLICATIONS = "breaks_applications"
    CHANGES_BEHAVIOUR = "changes_behaviour"


CHECK_NAMES = {
    UpgradeImpact.STOPS_UPGRADE: "nothing_stops_the_upgrade",
    UpgradeImpact.BREAKS_APPLICATIONS: "nothing_breaks_applications",
}
"""The check that each kind of blocking finding fails."""
STEP_RAN = "the_step_ran"
"""The check that is undecided for a step that is not complete."""


@dataclass(frozen=True)
class UpgradeFinding:
    """Something that a step breaks or changes. ``location`` has the user's line, and the change to make."""

    impact: UpgradeImpact
    text: str
    location: Location

    def __post_init__(self) -> None:
        object.__setattr__(self, "text", clean(self.text))

    @property
    def is_blocking(self) -> bool:
        return self.impact != UpgradeImpact.CHANGES_BEHAVIOUR


@dataclass(frozen=True)
class UpgradeStepReport:
    """The course of one step of an upgrade."""

    number: int
    step_count: int
    """The number of steps in the whole upgrade."""
    title: str
    origin: str
    """The version from which the whole upgrade starts."""
    target: str
    """The version to which it leads."""
    is_complete: bool = False
    """Whether the step ran to its end. A step that was never reached can have findings too."""
    seconds: float = 0.0
    outage: float = 0.0
    """The longest stall of any client, in seconds."""
    findings: tuple[UpgradeFinding, ...] = ()
    replaced_functions: tuple[str, ...] = ()
    """The site functions of upgrade.sh for which the rehearsal supplied its own. Empty if it ran no script."""
    client_pause: float | None = None
    """The seconds for which the clients of replaced queues were paused in this step."""
