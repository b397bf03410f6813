"""What ``--rmq-upgrade-to`` asks for: the next version of the brokers, its image and the files that it gets."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import LINES, Line, line_for
from pytest_rmqha.expectations.upgrades import refuse_upgrade
from pytest_rmqha.images import store as image_store
from pytest_rmqha.images.spec import ImageSpec, wanted
from pytest_rmqha.runs.settings import Settings, configuration_folders
from pytest_rmqha.topology import Topology

OPTION = "--rmq-upgrade-to"


@dataclass(frozen=True)
class NextVersion:
    """``image``: its tag. ``members``: broker -> its files, somebody's own as they are, the rest from the reference of that line."""

    image: str
    line: Line
    members: Mapping[str, list[ConfigFile]]


def settled(settings: Settings, running: str) -> Settings:
    """With the line that is upgraded to, where that is known yet. ``running``: the version or the line of the brokers at first.

    UserInputError where no upgrade leads there, and where the stack was kept by another run.
    """
    wished = settings.upgrade_to
    if wished is None:
        return settings
    if settings.reuse is not None:
        raise UserInputError(
            OPTION,
            f"{wished} with --rmq-reuse={settings.reuse}",
            "a stack of its own, which is taken down after the upgrade",
            "leave one of the two options out",
        )
    if wished in (settings.version, settings.image):
        raise UserInputError(OPTION, wished, "another version than the brokers have at first", "name a later one")
    version = wished if wished in LINES else image_store.version_in(wished)
    if version:
        refuse_upgrade(running, version)
    return replace(settings, upgrade_line=line_for(version) or "")


def image_of(settings: Settings) -> tuple[ImageSpec, ...]:
    """The brokers' next image; none where nobody asks for an upgrade."""
    if settings.upgrade_to is None:
        return ()
    own = {} if settings.upgrade_to in LINES else {"broker": settings.upgrade_to}
    return tuple(spec for spec in wanted(settings.upgrade_line or settings.version, own) if spec.role == "broker")


def refuse_without_image(settings: Settings) -> None:
    """UserInputError when the next image is not on the engine, or does not say which RabbitMQ it holds. Only looks."""
    for spec in image_of(settings):
        image_store.present([spec])
        if not settings.upgrade_line:
            raise UserInputError(
                OPTION,
                f"{spec.tag}, which does not say which RabbitMQ it holds",
                "an image that has its version in the variable RABBITMQ_VERSION, as official ones do",
                "build it with ENV RABBITMQ_VERSION=…, or name an official image or a line",
            )


def next_version(settings: Settings, topology: Topology) -> NextVersion | None:
    """None where nobody asks for an upgrade. The cluster keeps its metadata store as long as the next line has it."""
    images = image_of(settings)
    if not images:
        return None
    store = settings.line.store if settings.line.store in Line(settings.upgrade_line).stores else None
    then = replace(settings, version=settings.upgrade_line, store=store, upgrade_to=None, upgrade_line="")
    files = Configuration.read(topology, configuration_folders(then), settings.config)
    return NextVersion(images[0].tag, then.line, files.brokers)
