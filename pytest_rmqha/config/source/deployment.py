"""What an importer derives from a deployment. Nothing that uses it needs to know which kind of folder it came from."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.topology import Topology


@dataclass(frozen=True)
class ImageFile(ConfigFile):
    """A file that the service's Dockerfile copies into its image. It is parsed, but not copied again."""


@dataclass(frozen=True)
class Build:
    """How to build a service's image. ``base`` is the image of the last stage, as ``dockerfile`` names it at ``base_span``."""

    context: Path
    dockerfile: str
    base: str
    base_span: tuple[int, int]
    arguments: Mapping[str, str] = field(default_factory=dict, repr=False)
    target: str = ""


@dataclass(frozen=True)
class Service:
    """The private copy of one service, which can reach nothing outside the run.

    ``settings`` holds Compose keys in their long syntax, interpolated and not escaped, without ``image``, networking and
    mounts. ``files`` are copied into the container. ``volumes`` are the paths that get an empty volume; those that are also
    in ``hidden`` do not start with the image's content, like a bind mount. ``restart`` is Compose's restart policy.
    """

    image: str = ""
    build: Build | None = None
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    files: tuple[ConfigFile, ...] = ()
    volumes: tuple[str, ...] = ()
    hidden: tuple[str, ...] = ()
    restart: str = "on-failure"


@dataclass(frozen=True)
class Deployment:
    """A deployment. ``services`` has one entry per member; one without ``build`` runs the image of its role.

    ``imported`` holds the definitions to import once the cluster has formed. ``version`` is the RabbitMQ version that the
    files state, if any. With ``needs_cookie`` the run generates the Erlang cookie; otherwise the services bring their own.
    ``assumptions`` and ``substitutions`` are sentences for the user; ``ignored`` names unrelated files and services.
    ``image_notes`` repeats, by role, those of the sentences that hold only while no option replaces the role's image.
    ``skipped_setup`` names the jobs and files that set policies or definitions in the deployment, but not in the run.
    """

    folder: Path
    topology: Topology
    services: Mapping[str, Service]
    imported: ConfigFile | None = None
    version: str = ""
    needs_cookie: bool = True
    assumptions: tuple[str, ...] = ()
    substitutions: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()
    skipped_setup: tuple[str, ...] = ()
    image_notes: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    store: str = ""
    """The metadata store of the servers that the folder was collected from."""
    is_from_servers: bool = False
    """Whether the files are those of installed packages, so that an image's own settings are no part of the deployment."""
    runs_debian_build: bool = False
    """Whether the brokers are Debian's build of RabbitMQ rather than upstream's."""
