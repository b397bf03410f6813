"""What the plan of an upgrade predicts, and what its rehearsal stores about each step."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.deployment import Storage
from pytest_rmqha.model.releases import parse_release
from pytest_rmqha.model.releases.breaking_changes import RehearsalCheck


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


class ErlangFit(StrEnum):
    SUITABLE = "suitable"
    TOO_OLD = "too_old"
    TOO_NEW = "too_new"
    UNKNOWN = "unknown"


@dataclass(frozen=True)
class ErlangRange:
    """The Erlang versions for the latest patch release of a series. ``minimum`` is empty if they are unknown."""

    series: str
    minimum: str = ""
    newest: int = 0
    """The newest major version."""

    def compare(self, version: str) -> ErlangFit:
        """Compare a host's Erlang with the range. An older record has only the major version, which may not decide."""
        numbers = parse_release(version)
        minimum = parse_release(self.minimum.removesuffix(".0"))
        if not numbers:
            return ErlangFit.UNKNOWN
        if numbers[0] > self.newest:
            return ErlangFit.TOO_NEW
        if numbers >= minimum:
            return ErlangFit.SUITABLE
        return ErlangFit.UNKNOWN if numbers == minimum[:1] else ErlangFit.TOO_OLD


@dataclass(frozen=True)
class RequiredPatch:
    """The oldest patch release from which the upgrade to the next series is supported."""

    version: str
    next_series: str


@dataclass(frozen=True)
class BrokerHost:
    """The place where a real broker runs. An empty value is unknown."""

    name: str
    rabbitmq: str = ""
    erlang: str = ""
    data_mib: int | None = None
    free_mib: int | None = None
    data_folder: str = ""
    storage: Storage | None = None
    """Where the user's Compose file keeps ``data_folder``."""


@dataclass(frozen=True)
class HostNeeds:
    """What the real hosts have, and what the whole upgrade needs of them."""

    runs_images: bool
    hosts: tuple[BrokerHost, ...]
    erlang_ranges: tuple[ErlangRange, ...]
    required_patches: tuple[RequiredPatch, ...]
    backup_count: int
    """The number of copies of each broker's data that the upgrade keeps."""
    runs_pods: bool = False
    """Whether Kubernetes replaces the brokers. No script then makes backups, and a promise judges the volumes."""

    @property
    def would_lose_data(self) -> bool:
        """Whether replacing a broker's container would destroy its data."""
        return any(host.storage in (Storage.TMPFS, Storage.CONTAINER) for host in self.hosts)


@dataclass(frozen=True)
class ReleaseNote:
    """A breaking change that is on the path, and can concern the deployment."""

    key: str
    version: str
    text: str
    source: str
    check: RehearsalCheck | None = None
    """The check that looked for its effects in this run."""

    @property
    def is_tested(self) -> bool:
        return self.check is not None and not self.check.is_partial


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
    host_needs: HostNeeds | None = None
    """The needs of the whole upgrade. Only the first step has them."""
    release_notes: tuple[ReleaseNote, ...] = ()
    """The breaking changes of the whole upgrade. Only the first step has them."""


@dataclass(frozen=True)
class UpgradeBlocker:
    """A line that will stop the upgrade. ``id`` is the key of the breaking change, or says that the script refuses."""

    id: str
    location: Location
    message: str
