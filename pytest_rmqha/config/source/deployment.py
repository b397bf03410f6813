"""Defines what an importer derives from a deployment, whichever kind of folder it came from."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.model.topology import Topology


@dataclass(frozen=True)
class ImageFile(ConfigFile):
    """A file that the service's Dockerfile copies into its image. It is parsed, but not copied again."""


@dataclass(frozen=True)
class Build:
    """The instructions for building a service's image."""

    context: Path
    dockerfile: str
    base: str
    """The image of the last stage."""
    base_span: tuple[int, int]
    """The start and end of the text in ``dockerfile`` that names ``base``."""
    arguments: Mapping[str, str] = field(default_factory=dict, repr=False)
    target: str = ""


@dataclass(frozen=True)
class Service:
    """The private copy of one service, which can reach nothing outside the run."""

    image: str = ""
    build: Build | None = None
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    """Compose keys in their long syntax, interpolated and not escaped, without ``image``, networking and mounts."""
    files: tuple[ConfigFile, ...] = ()
    """The files to copy into the container."""
    volumes: tuple[str, ...] = ()
    """The paths that get an empty volume."""
    hidden: tuple[str, ...] = ()
    """The ``volumes`` that, like a bind mount, do not start with the image's content."""
    restart: str = "on-failure"
    """Compose's restart policy."""


@dataclass(frozen=True)
class Deployment:
    """Everything needed to run a private copy of the user's stack, and to say how the copy differs from it."""

    folder: Path
    topology: Topology
    services: Mapping[str, Service]
    """One entry per member. A service without ``build`` runs the image of its role."""
    imported: ConfigFile | None = None
    """The definitions to import once the cluster has formed."""
    version: str = ""
    """The RabbitMQ version that the files state, if any."""
    needs_cookie: bool = True
    """Whether the run generates the Erlang cookie. Otherwise the services bring their own."""
    assumptions: tuple[str, ...] = ()
    """A sentence for the user about each guess of the importer."""
    substitutions: tuple[str, ...] = ()
    """A sentence for the user about each change to the copy."""
    ignored: tuple[str, ...] = ()
    """The names of unrelated files and services."""
    skipped_setup: tuple[str, ...] = ()
    """The jobs and files that set policies or definitions in the deployment, but not in the run."""
    image_notes: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """By role, the assumptions and substitutions that hold only while no option replaces the role's image."""
    store: str = ""
    """The metadata store of the servers that the folder was collected from."""
    is_from_servers: bool = False
    """Whether the files come from installed packages, so an image's own settings are no part of the deployment."""
    runs_debian_build: bool = False
    """Whether the brokers are Debian's build of RabbitMQ rather than upstream's."""
    feature_flags: Mapping[str, bool] = field(default_factory=dict)
    """Whether each flag is enabled, as far as that was collected or stated. An upgrade starts from these."""
    deprecated_features: tuple[str, ...] = ()
    """The deprecated features that were in use on the servers."""
