"""The components of a run's stack: its files, its containers and the objects that control them.

The steps of bring-up (``bring_up``, ``control``, ``variants`` and others) work on ``Parts``. Its subclass ``Stack``
calls them in order. A single class would have to import the modules that import it.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from pytest_rmqha.backends.clients import tunnel
from pytest_rmqha.backends.clients.haproxy import STATS_PORT, STATS_URI, StatisticsPage
from pytest_rmqha.backends.clients.load_client import LoadClient
from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.clients.run_owner import build_owner_labels
from pytest_rmqha.backends.common.accounts import ADMIN, Secrets
from pytest_rmqha.backends.common.member_logs import MemberLogs
from pytest_rmqha.backends.common.running import RunningStack
from pytest_rmqha.backends.common.watchers import Watchers
from pytest_rmqha.backends.containers.differences.balancer_gaps import GapFinder
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.compose import (
    ComposeProject,
    hash_services,
    image_variables,
    read_config,
)
from pytest_rmqha.backends.containers.docker.engine import Engine, as_tool_failure
from pytest_rmqha.backends.containers.images.next_version import BrokerVersion, UpgradePath
from pytest_rmqha.backends.containers.members import disks, project
from pytest_rmqha.backends.containers.members.certificate import Certificates
from pytest_rmqha.backends.containers.members.composition import Composition
from pytest_rmqha.backends.containers.members.loop_disks import LoopDisks
from pytest_rmqha.backends.containers.members.project import Document
from pytest_rmqha.backends.containers.network.addresses import LinkAddress
from pytest_rmqha.backends.containers.network.arp_cache import ClientArpCache
from pytest_rmqha.backends.containers.network.hosts import SWITCH
from pytest_rmqha.backends.containers.network.netfilter import PacketFilter
from pytest_rmqha.backends.containers.network.toxiproxy import Proxies
from pytest_rmqha.backends.containers.upkeep import BalancerUpkeep
from pytest_rmqha.base import dialling
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.client.amqp.proxy_header import ENDPOINTS_FILE
from pytest_rmqha.client.amqp.tls import present_certificate
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.variable_gaps import list_variable_gaps
from pytest_rmqha.deployment.deployment import StandIn
from pytest_rmqha.deployment.facts.endpoints import find_metrics_servers
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.preemption import DelayedPreemption
from pytest_rmqha.model.protocols import ArpCache
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, BrokerSpec, Topology
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import BalancerScripts, list_balancer_scripts
from pytest_rmqha.scenarios.stage import LOAD_USER
from pytest_rmqha.settings.image_spec import find_haproxy_series
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.client_link import ClientLink
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.links import Link, Links
from pytest_rmqha.stack.readiness import Readiness
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.stack.vip import Vip

DIGEST = "rmqha.digest"
FIRST_CLIENT_LINK_PORT = 21000


@dataclass(repr=False)
class Parts(RunningStack):
    """The components of one stack. Creating it starts nothing."""

    run: str
    topology: Topology
    images: Mapping[str, str]
    configuration: Configuration
    reports: Path
    timeline: Timeline
    series: Series
    """RabbitMQ's release series."""
    secrets: Secrets = field(default_factory=Secrets)
    took: dict[str, float] = field(default_factory=dict)
    """The seconds that each step of bring-up took."""
    dump_policy: str = "on-failure"
    variant: str | None = None
    """The name of the shipped variant that is laid over the configuration, if any."""
    leases: int = 0
    """How often the stack has been lent to a scenario since it was built."""
    needs_rebuild: bool = False
    """Whether a scenario has left the stack unhealthy, so that it needs a rebuild."""
    is_upgraded: bool = field(default=False, init=False)
    rebuilds: int = field(default=0, init=False)
    failed_rebuilds: int = 0
    upgrade_path: UpgradePath | None = None
    initial_flags: frozenset[str] | None = None
    """The feature flags that a new cluster enables, or None for its defaults."""
    deleted_queues: set[tuple[str, str]] = field(default_factory=set)
    """The vhosts and names of the user's queues that the run has deleted as surplus."""
    built_images: Mapping[str, str] = field(default_factory=dict)
    """The images that were built from a deployment's Dockerfiles, by service."""
    rolls_out: bool = False
    """Whether the stack may run another release than ``tested``, with which it was created."""
    expect_proxy: set[tuple[str, int]] = field(default_factory=set)
    """The endpoints that expect the PROXY protocol."""
    certificates: Certificates | None = field(default=None, repr=False)
    """Set if the clients need a certificate."""
    disk_room: int = 0
    """The bytes that each broker may write to a disk of its own. With 0 it gets no disk."""
    hides_image_settings: bool = False
    """Whether the brokers ignore the files that their image has in conf.d."""
    missing_parts: list[Difference] = field(default_factory=list)
    """What a balancer lacked, or a broker on any version that the stack has run."""
    notes: list[Note] = field(default_factory=list)
    engine: Engine = field(init=False, repr=False)
    tested_version: BrokerVersion = field(init=False, repr=False, compare=False)
    """The version and the release under test, to which a rebuild returns."""

    # ``assemble`` sets these for each release, as well as the handles that ``RunningStack`` declares.
    compose_digest: str = field(init=False, repr=False, compare=False)
    exact_compose_digest: str = field(init=False, repr=False, compare=False)
    composition: Composition = field(init=False, repr=False, compare=False)
    project: ComposeProject = field(init=False, repr=False, compare=False)
    disks: LoopDisks = field(init=False, repr=False, compare=False)
    proxies: Proxies | None = field(init=False, repr=False, compare=False)
    """Toxiproxy, if the topology has links."""
    upkeep: BalancerUpkeep | None = field(init=False, repr=False, compare=False)
    """Set if the copy may lack what keepalived's scripts need, or if these may stop it."""
    _variants: dict[str | None, Configuration] = field(init=False, repr=False, compare=False)
    """The variants loaded so far, by name. The key None has the plain configuration."""
    _client_link_ports: dict[str, int] = field(init=False, repr=False, compare=False)
    _tunnel: tunnel.Tunnel | None = field(init=False, repr=False, compare=False)
    link_map: Sequence[LinkAddress] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        self.engine = Engine(self.run)
        self.reports.mkdir(parents=True, exist_ok=True)
        self.load_client = LoadClient(self.engine, self.timeline)
        release = Release(self.configuration, self.built_images)
        self.tested_version = BrokerVersion(self.images["broker"], self.series, release)
        self.assemble(release)

    @property
    def tested(self) -> Release:
        return self.tested_version.release

    @property
    def changes_release(self) -> bool:
        """Whether members may get other files and containers while the stack runs."""
        return self.rolls_out or self.upgrade_path is not None

    @property
    def replaced_checks(self) -> frozenset[str]:
        """The checks of keepalived that always pass in the copy, because it lacks what they need."""
        return frozenset(part.subject for part in self.missing_parts if part.kind is DifferenceKind.CHECK)

    def assemble(self, release: Release) -> None:
        """Derive the containers and their handles from a release. The stack must be down."""
        self.adopt_release(release)
        self._plan_containers()
        self._reset_dialling(self.composition)
        self._make_handles()

    def adopt_release(self, release: Release) -> None:
        """Take the topology, the images and the members' files from the release."""
        self.configuration = release.configuration
        self.built_images = release.built_images
        self.topology = release.configuration.topology
        self._variants = {None: release.configuration}
        self.config_files = self.files_of_members()
        self.imported = release.configuration.imported

    def _plan_containers(self) -> None:
        """Derive the Compose project, with its labels, addresses and disks, from the adopted release."""
        source, folder = self._read_compose_project()
        self.compose_digest = hash_services(source)
        self.exact_compose_digest = hash_services(source, is_exact=True)
        stack_digest = digest(self)  # covers exact_compose_digest and the members' files
        self.engine.helper_labels = {**build_owner_labels(self.run), DIGEST: stack_digest}

        self.composition = self._make_composition(source)
        self.disks = self._plan_disks(source)
        self.link_map = self.composition.addresses.links
        self.project = ComposeProject(f"rmqha-{self.run}", folder, self.composition.render)

    def _reset_dialling(self, composition: Composition) -> None:
        """Start without a tunnel. The members of a sealed topology cannot be dialled until ``enter_network``."""
        self._tunnel = None
        if self.topology.is_sealed:
            dialling.seal(composition.all_addresses)

    def _read_compose_project(self) -> tuple[Document, Path]:
        """Return the project as the deployment states it, and the folder in which Compose runs."""
        deployment = self.configuration.deployment
        if file := deployment.compose_file:
            return read_config(file, image_variables(self.images)), file.parent
        return project.render_services(deployment.services), self.reports

    def _plan_disks(self, source: Mapping[str, Any]) -> LoopDisks:
        folders = disks.find_data_folders(self.configuration, source)
        obstacle = disks.find_obstacle(folders, source) if self.disk_room else disks.TURNED_OFF
        return LoopDisks(self.engine, self.images["client"], folders, obstacle)

    def _make_composition(self, source: Mapping[str, Any]) -> Composition:
        cookie = self.secrets.cookie if self.configuration.deployment.needs_cookie else ""
        variables = project.find_broker_variables(self.topology, self.series, cookie)
        if self.initial_flags is not None:
            variables[project.FEATURE_FLAGS] = ",".join(sorted(self.initial_flags))
        return Composition(
            engine=self.engine,
            configuration=self.configuration,
            source=source,
            images=self.images,
            variables=variables,
            service_images=dict(self.built_images),
            replaces_brokers=self.changes_release,
            hides_image_settings=self.hides_image_settings,
        )

    @property
    def folders(self) -> tuple[Path, ...]:
        return self.configuration.deployment.layers

    def files_of_members(self) -> Mapping[str, Sequence[ConfigFile]]:
        """Return each service's configuration files, with the current variant applied."""
        if self.variant not in self._variants:
            self._variants[self.variant] = self.configuration.with_folder(shipped.variant_folder(str(self.variant)))
        return self._variants[self.variant].members

    def _make_handles(self) -> None:
        """Create the objects through which scenarios reach the members. ``RunningStack`` describes them."""
        self.nodes = tuple(self._make_node(spec) for spec in self.topology.brokers)
        self.cluster = Cluster(self.nodes, self.timeline, quorum_size=self.configuration.site.quorum_size)

        scripts = {each.balancer.service: each for each in list_balancer_scripts(self.configuration)}
        programs = {
            self._make_balancer(spec, scripts.get(spec.service)): spec.program for spec in self.topology.balancers
        }
        self.entry_proxies = tuple(programs)
        self.balancers = tuple(balancer for balancer, program in programs.items() if program == HAPROXY)
        readiness = Readiness(max(self.configuration.rise_time, self.tested.configuration.rise_time))
        self.vip = self._make_vip(self.topology.vip, readiness) if self.topology.vip else None
        self.other_vips = tuple(self._make_vip(address, readiness) for address in self.configuration.other_vips)
        self.upkeep = self._make_upkeep(scripts)

        self.proxies = None
        self.links = None
        if self.link_map:
            self.proxies = Proxies(self.composition.addresses.switch)
            self.links = Links(tuple(self._make_link(link, self.proxies) for link in self.link_map))

        self.steady = SteadyState(
            cluster=self.cluster,
            balancers=self.balancers,
            vip=self.vip,
            links=self.links,
            other_vips=self.other_vips,
            queue_count=self.configuration.queue_count,
            opaque_proxies=tuple(proxy for proxy in self.entry_proxies if proxy not in self.balancers),
        )
        self._client_link_ports = {}
        self.watchers = Watchers(
            self.timeline,
            self.balancers,
            self.vip,
            other_vips=self.other_vips,
            open_on_host=self.composition.hosts.open_streams,
        )
        self.logs = MemberLogs(self.topology, self.engine, self.timeline)

    def _make_vip(self, address: str, readiness: Readiness) -> Vip:
        return Vip(
            address,
            self.balancers,
            readiness=readiness,
            election_times=self.configuration.election_times(address),
            skippable_delays=self._find_skippable_delays(address),
            record_skip=partial(self.timeline.add, EventKind.NOTE, address),
        )

    def _find_skippable_delays(self, address: str) -> dict[str, DelayedPreemption]:
        """Return no delay if a rollout will change them, because a skip could then force a move that is not due."""
        delays = self.configuration.delayed_preemptions(address)
        if delays != self.tested.configuration.delayed_preemptions(address):
            return {}
        return delays

    def _make_node(self, spec: BrokerSpec) -> Node:
        services = self.services
        return Node(
            service=spec.service,
            hostname=spec.hostname,
            address=spec.address,
            api=Management(spec.address, ADMIN, self.secrets.admin, way=services.management, amqp=services.amqp),
            service_control=self.engine,
            hosts=self.composition.hosts,
            called=self.configuration.node_names[spec.service],
            distribution_port=self.configuration.distribution_ports[spec.service],
            services=services,
            has_start_script=self.composition.has_start_script(spec.service),
            disks=self.disks,
            timeline=self.timeline,
        )

    def _make_upkeep(self, scripts: Mapping[str, BalancerScripts]) -> BalancerUpkeep | None:
        finders = []
        for balancer in self.balancers:
            own_scripts = scripts[balancer.service]
            is_stand_in = StandIn.BALANCER_IMAGE in self.configuration.deployment.services[balancer.service].stand_ins
            is_shipped = bool(find_haproxy_series(self.images["balancer"]))
            if own_scripts.calls and (own_scripts.balancer.server is not None or (is_stand_in and is_shipped)):
                read_file = partial(self.engine.read, balancer.service)
                finders.append(GapFinder(balancer, own_scripts, read_file, self.images["balancer"]))
        if not finders and not any(balancer.scripted_programs for balancer in self.balancers):
            return None
        return BalancerUpkeep(
            balancers=self.balancers,
            gap_finders=finders,
            missing_parts=self.missing_parts,
            notes=self.notes,
            vips=(self.vip, *self.other_vips) if self.vip else (),
            timeline=self.timeline,
            may_restart=frozenset(name for name, each in scripts.items() if each.may_restart_keepalived),
        )

    def _make_balancer(self, spec: BalancerSpec, scripts: BalancerScripts | None) -> Balancer:
        page = StatisticsPage(spec.address, "stats", self.secrets.statistics, STATS_PORT, STATS_URI)
        elsewhere = list_ignored_servers(self.configuration, spec.service)
        elsewhere |= list_ignored_servers(self.tested.configuration, spec.service)  # the other release of a rollout
        return Balancer(
            service=spec.service,
            hostname=spec.hostname,
            address=spec.address,
            service_control=self.engine,
            page=page,
            filter=self.filter_on(spec.service),
            elsewhere=elsewhere,
            scripted_programs=scripts.stoppable_programs if scripts else frozenset(),
            vips=(*self.topology.entry_addresses, *self.configuration.other_vips),
            hosts=self.composition.hosts,
        )

    def _make_link(self, link: LinkAddress, proxies: Proxies) -> Link:
        names = tuple(link.proxy(port) for port in self.composition.get_ports(link))
        return Link(self.cluster.node(link.source), self.cluster.node(link.target), names, proxies)

    def filter_on(self, service: str) -> PacketFilter:
        return PacketFilter(self.engine, service)

    def open_arp_cache(self) -> ArpCache:
        return ClientArpCache(self.engine)

    def open_client_link(self, client: str = "pytest") -> ClientLink:
        """Create a proxy for each address of the entry point. Links that exist together need different ``client``s."""
        server = self._require_proxies()
        endpoint = self.services.front
        routes = {}
        names = []
        for address in self.front.split(","):
            upstream = f"{address}:{endpoint.port}"
            name = f"{client}>{upstream}"
            host, port = self._reserve_proxy(name, (address, endpoint.port))
            server.create(name, listen=f"{host}:{port}", upstream=upstream)
            routes[address, endpoint.port] = (host, port)
            names.append(name)
        return ClientLink(routes=routes, proxies=tuple(names), server=server, has_tls=endpoint.tls)

    def _require_proxies(self) -> Proxies:
        if self.proxies is None:
            raise HarnessError("this topology has no link proxies; mark the test with rmq_requires('links')")
        return self.proxies

    def _reserve_proxy(self, name: str, upstream: dialling.Address) -> dialling.Address:
        """Return the address on which the proxy of this name listens."""
        next_free_port = FIRST_CLIENT_LINK_PORT + len(self._client_link_ports)
        via = (self.composition.addresses.switch, self._client_link_ports.setdefault(name, next_free_port))
        if upstream in self.expect_proxy:  # the link proxy passes the header on
            self.announce_proxy_endpoints({*self.expect_proxy, via})
        return via

    def announce_proxy_endpoints(self, endpoints: set[tuple[str, int]]) -> None:
        """Tell the load client, and the relay that carries pytest's connections, who expects the PROXY protocol."""
        if endpoints or self.expect_proxy:  # an earlier list must be overwritten, even by an empty one
            for service in (SWITCH, project.CLIENT):
                self.engine.put(service, [FileToPut(ENDPOINTS_FILE, json.dumps(sorted(endpoints)).encode())])
        self.expect_proxy = endpoints
        dialling.record_proxy_endpoints(endpoints)

    def enter_network(self) -> None:
        """Route this process's connections to the members through a tunnel into the run's network."""
        if not self.composition.hosts.has_uplink():
            # On the machine's own network, these addresses are those of another run or of real hosts.
            dialling.seal(self.composition.all_addresses)
        self._tunnel = tunnel.Tunnel(self.engine.open_streams(SWITCH, *tunnel.COMMAND))
        dialling.use_tunnel(self._tunnel.locate)

    def connect(self) -> None:
        """Attach the load client, create its user, and start watching the balancers and the VIP."""
        self.load_client.attach()
        self.nodes[0].api.put_user(LOAD_USER, self.secrets.load)
        self.watchers.start()

    def disconnect(self) -> None:
        """Stop the watchers and the load client and leave the run's network. The stack keeps running."""
        self.watchers.stop()
        self.load_client.end()
        if self._tunnel is not None:
            dialling.use_tunnel(None)
            self._tunnel.close()
        present_certificate(None)


def list_ignored_servers(files: Configuration, balancer: str) -> frozenset[str]:
    """Return "backend/server" for the servers that need not be UP in a copy, because no promise can rely on them."""
    environment = dict(files.topology.member(balancer).environment)
    ignored = files.servers_elsewhere(balancer)
    ignored |= find_metrics_servers(files.members[balancer], environment, files.brokers)
    for gap in list_variable_gaps(files):
        if gap.balancer == balancer:
            ignored |= gap.servers
    return ignored


def digest(stack: Parts) -> str:
    """Return a SHA-256 that identifies the stack by its Compose file, images and configuration files."""
    inputs: list[object] = [stack.exact_compose_digest]
    inputs += [(role, stack.engine.image_id(tag)) for role, tag in sorted(stack.images.items())]
    inputs += [(name, _read_content(stack.engine, tag)) for name, tag in sorted(stack.built_images.items())]
    if not stack.series.store_is_by_default:
        inputs.append(("store", stack.series.store))
    if stack.imported is not None:
        inputs.append((stack.imported.name, stack.imported.sha256))
    for member, files in sorted(stack.config_files.items()):
        inputs += [(member, file.target, file.mode, file.sha256) for file in files]
    listing = ", ".join([stack.topology.format_fields(), *map(repr, inputs)])
    return hashlib.sha256(f"[{listing}]".encode()).hexdigest()


def _read_content(engine: Engine, tag: str) -> str:
    """Return an image's layers and settings. Unlike its ID, they stay the same if a cached build is attested again."""
    with as_tool_failure(f"could not inspect image {tag}"):
        image = engine.client.images.get(tag).attrs
    return json.dumps([image["RootFS"], image["Config"]], sort_keys=True)
