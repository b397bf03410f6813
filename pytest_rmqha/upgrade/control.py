"""What a rehearsal can do to a stack. ``containers`` implements it, and a scenario gets it as ``Stage.rollout``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol, cast

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep
from pytest_rmqha.rollout.control import ChangeControl
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.node import Node
from pytest_rmqha.upgrade.backup import RejectedEntry
from pytest_rmqha.upgrade.inspection.alert_rules import AlertRule


@dataclass(frozen=True)
class FileCheck:
    """What a version of RabbitMQ rejects in the files, and whether it accepts them without the rejected lines."""

    rejected: tuple[Finding, ...]
    can_continue: bool
    premature: tuple[Finding, ...] = ()
    """The rejected lines of ``--rmq-new-config`` that the target accepts. They are not among ``rejected``."""


class UpgradeControl(ChangeControl, Protocol):
    """Controls an upgrade. Only ``complete`` accepts a step that installs no version."""

    @property
    def steps(self) -> tuple[UpgradeStep, ...]: ...

    @property
    def precedes_gate(self) -> bool:
        """Whether the other scenarios are to run on the upgraded cluster."""

    @property
    def alert_rules(self) -> tuple[AlertRule, ...]:
        """The rules of ``--rmq-alerts``."""

    def get_image(self, step: UpgradeStep) -> str: ...
    def get_files(self, step: UpgradeStep) -> Configuration: ...
    def admit_harness(self) -> None:
        """Give the run's own user access to the vhosts that an import has added."""

    def read_versions(self, step: UpgradeStep) -> tuple[str, str]:
        """Return the exact versions of RabbitMQ and Erlang that the step installs."""

    def check_files(self, step: UpgradeStep) -> FileCheck:
        """Let the step's version check its files, and leave out of them what it rejects."""

    def install_next(self, broker: str) -> None:
        """Give a stopped broker the next version on the path, and leave it stopped."""

    def omit_rejected_definitions(self, node: Node) -> Location | None:
        """If the broker has failed to boot on its definitions, empty them from now on, and return the entry."""

    def reinstall(self, step: UpgradeStep, node: Node) -> None:
        """Stop a broker that has failed to boot, and give it the step's version and files again."""

    def restore_export(self, node: Node) -> list[RejectedEntry]:
        """Import the broker's export into a new broker of its version, and return what that one rejects."""

    def complete(self, step: UpgradeStep) -> None:
        """Record that the cluster has the step's release series and metadata store."""

    def adopt_target(self) -> None:
        """Make the upgraded cluster the one under test, so that a rebuild has the new version too."""


def get_upgrade(stage: Stage) -> UpgradeControl:
    return cast(UpgradeControl, stage.rollout)
