"""What a rollout can do to a stack. ``containers`` implements it, and a scenario gets it as ``Stage.rollout``."""

from __future__ import annotations

from typing import Protocol, cast

from pytest_rmqha.deployment.release import Release
from pytest_rmqha.rollout.steps import RolloutStep
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.state import State


class ChangeControl(Protocol):
    """Takes a stack that runs the ``deployed`` release to the ``tested`` one. It is ``Stage.rollout``."""

    @property
    def deployed(self) -> Release:
        """The release from which the change starts."""

    @property
    def tested(self) -> Release:
        """The release to which the change leads."""

    def import_definitions(self, release: Release) -> str:
        """Copy the release's definitions to the brokers and import them. Return what was rejected, if anything."""

    def install(self, step: RolloutStep) -> None:
        """Put the step's files on the running member. Its programs read them when they reload or start."""

    def prepare_start(self, step: RolloutStep, release: Release, *, is_installed: bool = True) -> None:
        """Complete the change of a stopped member, and leave it stopped.

        ``is_installed`` says whether ``install`` has already given it the step's files.
        """


class RolloutControl(ChangeControl, Protocol):
    """Controls the rollout of new files, and their rollback."""

    @property
    def deployed_state(self) -> State:
        """The state of the stack after a fresh boot of the deployed release."""

    @property
    def tested_state(self) -> State:
        """The state of the stack after a fresh boot of the tested release."""

    @property
    def booted_at(self) -> float:
        """The time at which the rebuild with the deployed release began."""


def get_change(stage: Stage) -> ChangeControl:
    """Return the control of the scenario's rollout or upgrade. The scenario's markers decide which it has."""
    return cast(ChangeControl, stage.rollout)


def get_rollout(stage: Stage) -> RolloutControl:
    return cast(RolloutControl, stage.rollout)
