"""Resolves ``--rmq-upgrade-to`` to a release series, an image and configuration files."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from pytest_rmqha.backends.common.image_spec import ImageSpec, image_specs
from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.series import SERIES, Series, find_series
from pytest_rmqha.expectations.upgrades import refuse_upgrade
from pytest_rmqha.runs.settings import Settings, configuration_folders

OPTION = "--rmq-upgrade-to"


@dataclass(frozen=True)
class NextVersion:
    """The upgrade target. ``members`` has each broker's files: the user's, completed by that series' reference."""

    image: str
    series: Series
    members: Mapping[str, list[ConfigFile]]


def resolve_upgrade(settings: Settings, running: str) -> Settings:
    """Return the settings with the target release series, if it is known. ``running`` is the initial version.

    Raise UserInputError if the upgrade path is unsupported, or if the stack is reused.
    """
    target = settings.upgrade_to
    if target is None:
        return settings
    if settings.reuse is not None:
        raise UserInputError(
            OPTION,
            f"{target} with --rmq-reuse={settings.reuse}",
            "a new stack, which is removed after the upgrade",
            "omit one of the two options",
        )
    if target in (settings.version, settings.image):
        raise UserInputError(OPTION, target, "a version other than the initial one", "specify a later version")
    version = target if target in SERIES else image_store.detect_version(target)
    if version:
        refuse_upgrade(running, version)
    return replace(settings, upgrade_line=find_series(version) or "")


def list_broker_images(settings: Settings) -> tuple[ImageSpec, ...]:
    """Return the image to which the brokers are upgraded, or nothing without an upgrade."""
    if settings.upgrade_to is None:
        return ()
    overrides = {} if settings.upgrade_to in SERIES else {"broker": settings.upgrade_to}
    specs = image_specs(settings.upgrade_line or settings.version, overrides)
    return tuple(spec for spec in specs if spec.role == "broker")


def require_upgrade_image(settings: Settings) -> None:
    """Raise UserInputError if the target image is missing or does not declare its RabbitMQ version."""
    for spec in list_broker_images(settings):
        image_store.require_present([spec])
        if not settings.upgrade_line:
            raise UserInputError(
                OPTION,
                f"{spec.tag}, which does not declare its RabbitMQ version",
                "an image that sets RABBITMQ_VERSION, as the official images do",
                "build it with ENV RABBITMQ_VERSION=<version>, or specify an official image or a release series",
            )


def next_version(settings: Settings, files: Configuration) -> NextVersion | None:
    """Return the upgrade target, if any. The cluster keeps its metadata store if the target series supports it."""
    images = list_broker_images(settings)
    if not images:
        return None
    store = settings.series.store if settings.series.store in Series(settings.upgrade_line).stores else None
    upgraded = replace(settings, version=settings.upgrade_line, store=store, upgrade_to=None, upgrade_line="")
    if files.deployment is None:
        files = Configuration.read(files.topology, configuration_folders(upgraded), settings.config)
    return NextVersion(images[0].tag, upgraded.series, files.brokers)
