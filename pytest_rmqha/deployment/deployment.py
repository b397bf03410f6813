"""Defines what an importer yields. Later code asks for its properties, never for the importer that it came from."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from pathlib import Path
from typing import Any

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.model.findings.difference import BROKER_IMAGE, BROKER_VERSION, Difference, DifferenceKind, list_texts
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.topology import Topology

SCRIPTED_SETTINGS = "the configuration that a script writes"
"""The ``unread_settings`` of a broker from whose files no setting can be called missing."""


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


class Storage(StrEnum):
    """Where a container keeps a folder. The values are stored."""

    LASTING = "lasting"
    """In a named volume, or in a folder of the host."""
    ANONYMOUS = "anonymous"
    TMPFS = "tmpfs"
    CONTAINER = "container"
    """In no mount."""


class StandIn(Enum):
    """Something that the copy of a service has, and that the user's own is not known to have."""

    MANAGEMENT_PLUGIN = auto()
    BALANCER_IMAGE = auto()
    """Our image, in which keepalived sees HAProxy's processes and has the usual tools."""
    CURL = auto()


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
    storage: Mapping[str, Storage] = field(default_factory=dict)
    """The kind of each mount in the user's Compose file, by target. The copy has other mounts."""
    stand_ins: frozenset[StandIn] = frozenset()
    """What no edit may rely on, apart from the files that are not the user's."""
    unexecutable_programs: tuple[str, ...] = ()
    """The names of the user's files that it executes, although they lack that permission."""
    replaced: Service | None = None
    """The user's own service for keepalived, if our balancer image stands in for it."""


@dataclass(frozen=True, kw_only=True)
class Container:
    """What a Compose project says about a real container, beyond what its copy shows."""

    line: SourceLine
    """The line that names its service."""
    has_hostname: bool
    is_in_swarm: bool
    server: str = ""
    """The machine that runs it, if each server runs Compose by itself."""
    overlaps_on_update: bool
    """Whether Swarm starts its successor before it stops."""
    sources: Mapping[str, str]
    """The named volume or the host's path of each mount, by target."""
    depends_on_line: SourceLine | None = None
    """None unless the service itself has that key."""

    # The rest applies only to a broker.
    data_target: str
    """Where its image expects the volume for the data."""
    unread_image: str
    """Its image, if the content is not known."""
    names_peer: bool
    command: str = field(repr=False)
    start_script: str = field(repr=False)
    """The command, and the scripts that it calls."""
    build_steps: str = field(repr=False)
    cookie: str | None = field(repr=False)
    """Empty if it is given none, and None if that is unknown."""


@dataclass(frozen=True, kw_only=True)
class PublishedPort:
    """A port on which Compose or Kubernetes offers one of a member's ports. The copy publishes none."""

    entry: str
    """What clients dial, such as "the Service mq"."""
    port: int | None
    target: int | None
    """The member's port. If both are None, every port is offered under its own number."""
    service: str = ""
    """The member, or "" for any broker."""
    address: str = ""
    """The one address of the host to which it is bound, if any."""
    line: SourceLine

    def serves_clients_of(self, other: PublishedPort) -> bool:
        """Return whether it can be reached wherever the other can."""
        return self.entry == other.entry and self.address in ("", other.address)

    def maps_like(self, other: PublishedPort) -> bool:
        is_same_port = (self.service, self.port, self.target) == (other.service, other.port, other.target)
        return is_same_port and self.serves_clients_of(other)


class BrokerSoftware(Enum):
    """How RabbitMQ is installed and replaced, which decides the images that can stand in for it."""

    SHIPPED_IMAGE = auto()
    IMAGE = auto()
    """The brokers rely on the official image's plugins and entrypoint, which Debian's build lacks."""
    UPSTREAM_PACKAGE = auto()
    DEBIAN_PACKAGE = auto()
    UNKNOWN = auto()

    @property
    def is_image(self) -> bool:
        return self in (BrokerSoftware.SHIPPED_IMAGE, BrokerSoftware.IMAGE)

    @property
    def is_package(self) -> bool:
        return self in (BrokerSoftware.UPSTREAM_PACKAGE, BrokerSoftware.DEBIAN_PACKAGE)

    @property
    def prefers_official_image(self) -> bool:
        return self not in (BrokerSoftware.SHIPPED_IMAGE, BrokerSoftware.DEBIAN_PACKAGE)


@dataclass(frozen=True)
class Orchestration:
    """What the resources of an orchestrator decide about availability. A copy has no pods to show it."""

    replicas: Location
    """The line that sets the number of brokers."""
    verdicts: tuple[Verdict, ...]
    risks: tuple[Note, ...]
    file: ConfigFile
    """The file of the brokers' resource, to which the locations refer."""
    misnamed_service: Location | None = None
    """The ``serviceName``, if the pods' headless Service has another name."""
    headless_service: SourceLine | None = None
    """The line that makes the pods' Service headless, which may be in another file."""
    volume_request: tuple[int, SourceLine] | None = None
    """The bytes that the claim for the brokers' data requests, and the line that states them."""
    has_start_script: bool = False
    """Whether more than the official image's entrypoint runs before the broker."""

    def find_line(self, location: Location) -> SourceLine:
        return SourceLine(self.file, location.line or 0, location.text)


@dataclass(frozen=True)
class Deployment:
    """Everything needed to run a private copy of a stack, and to say how the copy differs from it."""

    folder: Path
    topology: Topology
    services: Mapping[str, Service]
    """One entry per member. A service without ``build`` runs the image of its role."""
    imported: ConfigFile | None = None
    """The definitions to import once the cluster has formed."""
    is_imported_by_setup: bool = False
    """Whether the user's set-up adds ``imported`` to a new cluster. Unlike an export, it is not all that exists."""
    version: str = ""
    """The RabbitMQ version that the files state, if any."""
    is_image_assumed: bool = False
    """Whether the files state neither the brokers' image nor their version."""
    needs_cookie: bool = True
    """Whether the run generates the Erlang cookie. Otherwise the services bring their own."""
    odd_cookies: Mapping[str, Path] = field(default_factory=dict)
    """By host, the cookie files of servers that differ from those of the other brokers."""
    sysctl_files: Mapping[str, Sequence[ConfigFile]] = field(default_factory=dict, repr=False)
    """By balancer, the files with the kernel settings of its server, in their order. They are not copied."""
    hosts_files: Mapping[str, ConfigFile] = field(default_factory=dict, repr=False)
    """By host, the ``/etc/hosts`` of each server that has one in the folder."""
    differences: tuple[Difference, ...] = ()
    """What the importer has guessed and substituted."""
    ignored: tuple[str, ...] = ()
    """The names of unrelated files and services."""
    skipped_setup: tuple[str, ...] = ()
    """The jobs and files that set policies or definitions in the deployment, but not in the run."""
    store: str = ""
    """The metadata store of the servers that the folder was collected from."""
    software: BrokerSoftware = BrokerSoftware.IMAGE
    feature_flags: Mapping[str, bool] = field(default_factory=dict)
    """Whether each flag is enabled, as far as that was collected or stated. An upgrade starts from these."""
    deprecated_features: tuple[str, ...] = ()
    """The deprecated features that were in use on the servers."""
    stated_version: str = ""
    """The version in ``rmqha.yaml``, if any."""
    main_file: Path | None = None
    """The file that the user can name to select this deployment among others in the folder."""
    project_files: tuple[Path, ...] = ()
    """The Compose files with which the user starts the stack, in their order."""
    compose_file: Path | None = None
    """A Compose file that runs as it is written. Without one, the run composes the containers from ``services``."""
    is_inferred: bool = True
    """Whether the topology was inferred from the folder, so that the user must be shown what was understood."""
    allows_start_scripts: bool = True
    """Whether a member may start through a script that rewrites its files, joins the cluster or sets policies."""
    has_own_files: bool = True
    """Whether ``folder`` is the user's."""
    uses_reference_files: bool = False
    """Whether reference files fill the gaps. They depend on the series, so all files are read once that is known."""
    layers: tuple[Path, ...] = ()
    """The folders from which those files were then read. A later one wins."""
    orchestration: Orchestration | None = None
    containers: Mapping[str, Container] = field(default_factory=dict)
    """The members of a Compose project, by service."""
    published_ports: tuple[PublishedPort, ...] = field(default=(), repr=False)
    separated_members: frozenset[str] = frozenset()
    """The members that no Compose command can address alone: replicas, and those of projects on several servers."""
    unread_settings: Mapping[str, str] = field(default_factory=dict)
    """By broker, what may give it settings that were not read, such as "the image acme/mq"."""
    setup_commands: tuple[SourceLine, ...] = field(default=(), repr=False)
    """The commands in the folder that join brokers or replicate queues, whether or not a run executes them."""
    isolated_haproxy_file: str = ""
    """The name of a file whose command gives HAProxy a network of its own. In the copy, it shares keepalived's."""
    absent_names: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """By proxy, the names of the services that the copy leaves out. They resolve there, but lead nowhere."""
    haproxy_version: str = ""
    """The HAProxy version that the files state, such as "2.8" or "2.8.14". Of several, it is the oldest."""

    @property
    def own_folder(self) -> Path | None:
        return self.folder if self.has_own_files else None

    @property
    def is_version_guessed(self) -> bool:
        """Whether ``version`` comes from a floating tag or from a hint, such as a script that installs it."""
        guesses = [difference for difference in self.differences if difference.kind is DifferenceKind.GUESS]
        return any(guess.subject in (BROKER_IMAGE, BROKER_VERSION) for guess in guesses)

    @property
    def assumptions(self) -> tuple[str, ...]:
        """A sentence for the user about each guess."""
        return list_texts(self.differences, DifferenceKind.GUESS)

    @property
    def substitutions(self) -> tuple[str, ...]:
        """A sentence for the user about each change to the copy."""
        return list_texts(self.differences, DifferenceKind.SUBSTITUTION)
