"""What one run's stack consists of: files, containers, and live handles of brokers, balancers, links and the VIP."""

from __future__ import annotations

import functools
import hashlib
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.adapters import own_container
from pytest_rmqha.adapters.compose import ComposeProject, digest_of, image_variables, read_config
from pytest_rmqha.adapters.engine import RUN_LABEL, Engine
from pytest_rmqha.adapters.load_client import LoadClient
from pytest_rmqha.adapters.management import Management
from pytest_rmqha.adapters.netfilter import PacketFilter
from pytest_rmqha.adapters.open_files import granted_limits
from pytest_rmqha.cluster import Cluster
from pytest_rmqha.config.keepalived.vrrp import vips_beside
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.links import Detour
from pytest_rmqha.outside import ClientWire
from pytest_rmqha.stack.accounts import ADMIN, Secrets
from pytest_rmqha.stack.handles import Detours, balancers_of, links_of, nodes_of, proxies_of
from pytest_rmqha.stack.member_logs import MemberLogs
from pytest_rmqha.stack.network import unpublish_ports
from pytest_rmqha.stack.next_version import NextVersion
from pytest_rmqha.stack.override import (
    OWN_COOKIE,
    RUNNER_HOST,
    data_volumes,
    flags_at_first_boot,
    host_of,
    link_addresses,
    override,
    own_cookie,
    refuse_without_room,
    usual_distribution_port,
)
from pytest_rmqha.stack.watchers import Watchers
from pytest_rmqha.steady import SteadyState
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import Services, Topology
from pytest_rmqha.vip import Vip

DIGEST = "rmqha.digest"


@dataclass
class Parts:
    """Everything that one run's stack consists of: its files, its containers, the live handles on them. Nothing runs yet.

    ``worn``: a scenario left it not whole. ``took``: seconds by step of the bring-up. ``next_version``: what its brokers can be
    upgraded to.
    """

    run: str
    topology: Topology
    images: Mapping[str, str]
    configuration: Configuration
    compose_file: Path
    reports: Path
    timeline: Timeline
    line: Line
    secrets: Secrets = field(default_factory=Secrets)
    took: dict[str, float] = field(default_factory=dict)
    dump_policy: str = "on-failure"
    variant: str | None = None
    leases: int = 0
    worn: bool = False
    failed_rebuilds: int = 0
    next_version: NextVersion | None = None

    def __post_init__(self) -> None:
        self.engine = Engine(self.run)
        compose = read_config(self.compose_file, image_variables(self.images))
        self.compose_digest = digest_of(compose)
        self._read: dict[str | None, Configuration] = {None: self.configuration}
        self.config_files = self.files_of_members()
        self.imported = self.configuration.imported
        refuse_without_room(self.topology, self._vips_beside())
        self.link_map = link_addresses(self.topology)
        labels = {
            RUN_LABEL: self.run,
            **own_container.owner_labels(),
            "rmqha.started": f"{time.time():.0f}",
            DIGEST: digest(self),
        }
        self.engine.helper_labels = labels
        self.reports.mkdir(parents=True, exist_ok=True)
        self.override_file = self.reports / "compose.override.json"
        variables = {
            **flags_at_first_boot(self.line),
            **usual_distribution_port(self.topology, self.configuration.members),
            **own_cookie(self.topology),
        }
        data = data_volumes(self.topology, compose) if self.next_version is not None else {}
        self._override = functools.partial(
            override,
            self.topology,
            self.images,
            labels,
            self.link_map,
            compose,
            variables,
            self.configuration.node_names,
            data,
            self._vips_beside(),
        )
        self.override_file.write_text(self._override())
        files = [self.compose_file, self.override_file]
        if unpublished := unpublish_ports(self.topology, compose):
            files.append(self.reports / "compose.ports.yaml")
            files[-1].write_text(unpublished)
        known = {**image_variables(self.images), OWN_COOKIE: self.secrets.cookie}
        self.project = ComposeProject(f"rmqha-{self.run}", files, known)
        self._make_handles()

    @property
    def folders(self) -> tuple[Path, ...]:
        return self.configuration.folders

    @property
    def own(self) -> Path | None:
        return self.configuration.own

    @property
    def services(self) -> Services:
        return self.configuration.services

    def files_of_members(self) -> Mapping[str, list[ConfigFile]]:
        """service -> its configuration files, those of the variant on top; each variant is read once."""
        if self.variant not in self._read:
            self._read[self.variant] = self.configuration.with_folder(shipped.variant_folder(str(self.variant)))
        return self._read[self.variant].members

    def _make_handles(self) -> None:
        self.nodes = nodes_of(self.configuration, self.engine, self.secrets, self.images["balancer"])
        self.cluster = Cluster(self.nodes, self.timeline)
        self.balancers = balancers_of(
            self.configuration, self.engine, self.secrets, self.filter_on, self.nodes[0].hosts
        )
        self.vip = Vip(self.topology.vip, self.balancers) if self.topology.vip else None
        self.other_vips = tuple(Vip(address, self.balancers) for address in self._vips_beside())
        self.proxies = proxies_of(self.topology, self.link_map)
        self.links = links_of(self.link_map, self.cluster, self.proxies) if self.proxies is not None else None
        self.steady = SteadyState(self.cluster, self.balancers, self.vip, self.links, self.other_vips)
        self.detours = Detours(self.topology, self.images, self.engine, self.proxies)
        self.load_client = LoadClient(self.engine, self.timeline)
        self.watchers = Watchers(self.timeline, self.balancers, self.vip, other_vips=self.other_vips)
        self.logs = MemberLogs(self.topology, self.engine, self.timeline)

    def _vips_beside(self) -> tuple[str, ...]:
        balancers = {b.service: self.configuration.members[b.service] for b in self.topology.balancers}
        return vips_beside(self.topology.vip or "", balancers, {b.service: b.hostname for b in self.topology.balancers})

    @property
    def wire(self) -> ClientWire | None:
        return self.load_client.wire

    @property
    def front(self) -> str:
        """Where clients connect: the VIP, or the first broker of a topology without one.

        Where AMQP is not behind the VIP it is every broker, with commas between them.
        """
        if self.topology.vip is None:
            return self.topology.brokers[0].address
        if self.services.amqp_at_vip is not None:
            return self.topology.vip
        return ",".join(broker.address for broker in self.topology.brokers)

    @property
    def load_password(self) -> str:
        return self.secrets.load

    def api_at(self, address: str) -> Management:
        """Of one broker, or of whoever answers behind the VIP."""
        its = self.services
        if address == self.topology.vip:
            way, amqp = its.management_at_vip or its.management, its.front
        else:
            way, amqp = its.management, its.amqp
        return Management(address, ADMIN, self.secrets.admin, way=way, amqp=amqp)

    def filter_on(self, service: str) -> PacketFilter:
        return PacketFilter(self.engine, service, self.images["balancer"])

    def detour(self, source: str, target: str) -> Detour:
        return self.detours.between(source, target)

    def limit_open_files(self) -> None:
        """Add the limits to the override. Finding them starts a container, so it waits until the input has been checked."""
        limits = granted_limits(self.engine.client, self.images["client"], self.engine.helper_labels)
        self.override_file.write_text(self._override(open_files=limits))

    def come_near(self) -> None:
        """Into the run's network, where this process is in a runner; the network exists."""
        own_container.join(self.engine, host_of(self.topology, RUNNER_HOST))

    def connect(self) -> None:
        """The stack stands: reach the load client, make its user, watch the balancers and the VIP."""
        self.load_client.attach()
        self.nodes[0].api.put_user("rmqha-load", self.secrets.load)
        self.watchers.start()

    def disconnect(self) -> None:
        """Stop watching, end the load client and go out of the run's network; the stack stands."""
        self.watchers.stop()
        self.load_client.end()
        own_container.leave(self.engine)


def digest(stack: Parts) -> str:
    """SHA-256 over what makes this stack: its compose file, images (what the tags stand for now) and every file."""
    made_of: list[object] = [stack.topology, stack.compose_digest]
    made_of += [(role, stack.engine.image_id(tag)) for role, tag in sorted(stack.images.items())]
    made_of += [] if stack.line.store_is_by_default else [("store", stack.line.store)]
    made_of += [(stack.imported.name, stack.imported.sha256)] if stack.imported is not None else []
    made_of += [(m, f.target, f.mode, f.sha256) for m, files in sorted(stack.config_files.items()) for f in files]
    return hashlib.sha256(repr(made_of).encode()).hexdigest()
