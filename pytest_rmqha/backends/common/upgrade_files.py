"""Chooses the files for each version of an upgrade."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import BrokerSoftware
from pytest_rmqha.deployment.release import list_obstacles
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases import PACKAGED
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep, select_broker_steps
from pytest_rmqha.settings.inputs import replace_own_files
from pytest_rmqha.settings.settings import Settings


def derive_settings(settings: Settings, series: Series) -> Settings:
    """Return the settings of a stack that runs this series with the files of ``--rmq-new-config``, if there are any."""
    derived = replace(settings, version=series.name, store=series.store)
    derived = derived.with_release(settings.release, *settings.asked_upgrade_patches)
    return replace_own_files(derived, settings.new_config) if settings.new_config else derived


def find_software_at(series: Series, steps: Sequence[UpgradeStep], initial: BrokerSoftware) -> BrokerSoftware:
    """Return how RabbitMQ is installed once the upgrade has reached this series.

    A series that Debian does not package moves the servers to upstream's repository, and they stay there.
    """
    if initial is not BrokerSoftware.DEBIAN_PACKAGE:
        return initial
    for step in select_broker_steps(steps):
        if step.after.name not in PACKAGED:
            return BrokerSoftware.UPSTREAM_PACKAGE
        if step.after.name == series.name:
            break
    return initial


def load_files_for(settings: Settings, current: Configuration, series: Series) -> Configuration:
    """Load the files for a series. Raise UserInputError if the ``current`` stack cannot change to them."""
    files = load_configuration(derive_settings(settings, series), current.topology)

    # The path of the upgrade decides the brokers' image, whichever one the new files name.
    obstacles = list_obstacles(_omit_broker_image(current), _omit_broker_image(files))
    if settings.new_config and current.definitions and not files.definitions:  # a runbook would delete every queue
        obstacles.append("the definitions, of which it has none")
    if obstacles:
        raise UserInputError(
            "--rmq-new-config",
            f"{settings.new_config}, which changes {'; '.join(obstacles)}",
            "the same stack, with corrected settings and definitions",
            "copy the whole deployment, and make only the corrections in the copy",
        )
    if settings.new_config:
        files = files.with_full_paths()
    software = find_software_at(series, settings.upgrade_steps, files.deployment.software)
    return replace(files, deployment=replace(files.deployment, software=software))


def _omit_broker_image(files: Configuration) -> Configuration:
    images = tuple((role, image) for role, image in files.topology.images if role != "broker")
    return replace(files, topology=replace(files.topology, images=images))
