"""The delivered servers as a stack that scenarios can lease."""

from __future__ import annotations

import contextlib
import itertools
import json
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from string import Template

from pytest_rmqha.backends import machine
from pytest_rmqha.backends.clients import tunnel
from pytest_rmqha.backends.clients.deferred_signals import defer_signals
from pytest_rmqha.backends.clients.load_client import LoadClient
from pytest_rmqha.backends.clients.management import hash_password
from pytest_rmqha.backends.common.accounts import ADMIN, Secrets
from pytest_rmqha.backends.common.member_logs import MemberLogs
from pytest_rmqha.backends.common.running import RunningStack
from pytest_rmqha.backends.common.watchers import Watchers
from pytest_rmqha.base import dialling
from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import poll_until, seconds
from pytest_rmqha.client.amqp.proxy_header import ENDPOINTS_FILE
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import HarnessError, ToolFailed, UserInputError
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, ServiceEndpoint
from pytest_rmqha.results.model import ServerDifference, ServerHost, ServersReport
from pytest_rmqha.results.runs.records import Facts
from pytest_rmqha.scenarios.stage import LOAD_USER
from pytest_rmqha.servers import cleaning
from pytest_rmqha.servers.collect.programs import HAPROXY, KEEPALIVED, RABBITMQ
from pytest_rmqha.servers.firewall import FirewallLinks, LinkPath, ServerFilter, make_path
from pytest_rmqha.servers.safety.comparison import compare
from pytest_rmqha.servers.safety.consent import Inspection
from pytest_rmqha.servers.safety.foreign_state import read_foreign_state
from pytest_rmqha.servers.safety.guard import ServerGuard
from pytest_rmqha.servers.safety.own_objects import RUN_TAG, RestrictedManagement
from pytest_rmqha.servers.server import Server
from pytest_rmqha.servers.services import ServerBalancer, ServerClientHost, ServerNode, ServerServices
from pytest_rmqha.servers.units import SystemdManager
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.links import Link, Links
from pytest_rmqha.stack.member import CLIENT
from pytest_rmqha.stack.readiness import Readiness
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.stack.vip import Vip

ADD_ADMIN = Template(
    'rabbit_auth_backend_internal:put_user(#{name => <<"$name">>, password_hash => <<"$password_hash">>, '
    'hashing_algorithm => rabbit_password_hashing_sha256, tags => <<"administrator,$tag">>}, <<"rmqha">>).'
)
"""Erlang that adds an administrator. Unlike ``rabbitmqctl add_user``, it takes the password's hash."""
ROUTE_TIMEOUT = 3  # seconds
SETTLED_WITHIN = seconds(30)


class ServerStack(RunningStack):
    """The ``ManagedStack`` of servers. ``up`` adds the run's users; ``down`` removes them and audits the servers.

    ``traces`` and ``differences`` are what that audit found. Before it, ``traces`` is None.
    """

    engine: ServerServices
    disposable = None
    upkeep = None

    def __init__(
        self,
        run: str,
        reports: Path,
        settings: Settings,
        files: Configuration,
        inspection: Inspection,
    ) -> None:
        servers = inspection.policy.servers
        load_host = inspection.load_host
        self.inspection = inspection
        self.run = run
        self.reports = reports
        self.settings = settings
        self.configuration = files
        self.topology = files.topology
        self.config_files = files.members
        self.imported = files.imported
        self.series = settings.series
        self.dump_policy = settings.dump
        self.timeline = Timeline()
        self.notes: list[Note] = []
        self.secrets = Secrets()

        self.leases = 0
        self.needs_rebuild = False
        self.deleted_queues = set()
        self.hosts = inspection.hosts
        self.traces: list[str] | None = None
        self.differences: list[ServerDifference] = []
        self._cleanup_steps = contextlib.ExitStack()

        manager = SystemdManager(servers, self._assign_programs(), may_reboot=not settings.no_reboot)
        addresses = {member.service: member.address for member in self.topology.members}
        self.engine = ServerServices(manager, addresses, load_host)
        self.load_client = LoadClient(load_host, self.timeline)
        self._make_handles(servers)
        self.guard = ServerGuard(inspection, manager, self.cluster, self.timeline, self._stop_faults)
        reports.mkdir(mode=0o700, parents=True, exist_ok=True)

    def _assign_programs(self) -> dict[str, tuple[str, ...]]:
        """Return the programs that make up each service."""
        balancer_programs = (HAPROXY, KEEPALIVED) if self.topology.vip else (HAPROXY,)
        programs: dict[str, tuple[str, ...]] = {}
        for member in self.topology.members:
            programs[member.service] = (RABBITMQ,) if member in self.topology.brokers else balancer_programs
        return programs

    def _make_handles(self, servers: Mapping[str, Server]) -> None:
        """Create the objects through which scenarios control and observe the members."""
        files = self.configuration
        engine = self.engine
        self.nodes = tuple(self._make_node(broker, servers[broker.service]) for broker in self.topology.brokers)
        self.cluster = Cluster(self.nodes, self.timeline)
        self.balancers = tuple(self._make_balancer(spec, servers[spec.service]) for spec in self.topology.balancers)
        self.entry_proxies = self.balancers
        readiness = Readiness(files.rise_time)
        self.vip = None
        if self.topology.vip:
            self.vip = self._make_vip(self.topology.vip, readiness, self.inspection.router_id)
        self.other_vips = tuple(self._make_vip(address, readiness) for address in files.other_vips)
        self.links = self._make_links(servers)
        self.steady = SteadyState(
            cluster=self.cluster,
            balancers=self.balancers,
            vip=self.vip,
            links=self.links,
            other_vips=self.other_vips,
            queue_count=files.queue_count,
        )
        self.watchers = Watchers(self.timeline, self.balancers, self.vip, other_vips=self.other_vips)
        self.logs = MemberLogs(self.topology, engine, self.timeline)

    def _make_vip(self, address: str, readiness: Readiness, router_id: int | None = None) -> Vip:
        election_times = self.configuration.election_times(address)
        return Vip(address, self.balancers, router_id, readiness=readiness, election_times=election_times)

    def _make_node(self, broker: BrokerSpec, server: Server) -> ServerNode:
        epmd_port, distribution_port = server.survey.broker["cluster_ports"]
        return ServerNode(
            service=broker.service,
            hostname=broker.hostname,
            address=broker.address,
            api=self.api_at(broker.address),
            service_control=self.engine,
            hosts=self.engine,
            called=server.survey.node,
            services=self.services,
            epmd_port=epmd_port,
            distribution_port=distribution_port,
        )

    def _make_balancer(self, spec: BalancerSpec, server: Server) -> ServerBalancer:
        return ServerBalancer(
            service=spec.service,
            hostname=spec.hostname,
            address=spec.address,
            service_control=self.engine,
            page=server.haproxy,
            filter=self.filter_on(spec.service),
            elsewhere=self.configuration.servers_elsewhere(spec.service),
            hosts=self.engine,
        )

    def _make_links(self, servers: Mapping[str, Server]) -> Links | None:
        """Return a link for each ordered pair of brokers, or None if there is only one broker."""
        pairs = {f"{source}>{target}": (source, target) for source, target in itertools.permutations(self.nodes, 2)}
        paths = {}
        for name, (source, target) in pairs.items():
            paths[name] = make_path(servers[source.service], servers[target.service], target.address)

        firewall = FirewallLinks(paths)
        links = []
        for name, (source, target) in pairs.items():
            is_open = partial(_is_link_open, paths[name])
            links.append(Link(source, target, (name,), firewall, is_open))
        return Links(tuple(links)) if links else None

    def _stop_faults(self) -> None:
        """Mark the stack as needing a rebuild. Servers cannot have one, so no further scenario runs."""
        self.needs_rebuild = True

    @property
    def clock(self) -> RemoteClock:
        return self.engine.load_host.clock

    @property
    def client(self) -> ServerClientHost:
        return ServerClientHost(CLIENT, self.engine)

    def read_proc(self, name: str) -> str:
        """Return a file in /proc of the load client's host, or an empty string if it cannot be read.

        The servers are not read: their hardware is under test, so an overload there does not excuse a failure.
        """
        with contextlib.suppress(ToolFailed):
            return self.engine.load_host.run("cat", f"/proc/{name}").out
        return ""

    def filter_on(self, service: str) -> ServerFilter:
        return ServerFilter(self.engine.servers[service])

    def _make_api(self, address: str, way: ServiceEndpoint, amqp: ServiceEndpoint) -> RestrictedManagement:
        api = RestrictedManagement(address, ADMIN, self.secrets.admin, way=way, amqp=amqp)
        api.record = self._find_server(address).record
        return api

    def _find_server(self, address: str) -> Server:
        """Return the server with this address. The first broker stands for the VIP."""
        for service, member_address in self.engine.addresses.items():
            if member_address == address:
                return self.engine.servers[service]
        return self.engine.servers[self.topology.brokers[0].service]

    def run_preflight(self, _settings: Settings) -> list[Finding]:
        """Return no warnings: the programs have accepted their files, as connecting has shown."""
        return []

    def start(self, _settings: Settings) -> None:
        self.keep_files()
        self.up()

    def up(self) -> None:
        """Start the load client and add the run's users. Raise UserInputError if the stack is not healthy."""
        self._open_tunnel()
        self._require_routes()

        assert self.settings.servers is not None
        cleaning.mark(self.settings.servers, self.run, self.settings.ssh_config)
        self._cleanup_steps.callback(self._clean_up, self.settings.servers)
        self._add_admin()
        try:
            self.steady.wait(within=seconds(30), error=ToolFailed, what="a healthy stack", when="before any fault")
        except ToolFailed as error:
            remedy = "repair it; no fault was injected"
            raise UserInputError("servers", error.args[0], "a healthy stack", remedy) from None

        self.nodes[0].api.put_user(LOAD_USER, self.secrets.load)
        self.load_client.attach()
        machine.use(self)
        self.watchers.start()

    def _open_tunnel(self) -> None:
        """Install the load client on its host, and route the connections of this process through that host."""
        load_host = self.engine.load_host
        load_host.install()
        load_host.write_file(ENDPOINTS_FILE, json.dumps(sorted(self.configuration.site.expect_proxy)).encode())
        relay = tunnel.Tunnel(load_host.open_streams(*tunnel.COMMAND))
        self._cleanup_steps.callback(relay.close)
        dialling.use_tunnel(relay.locate)
        self._cleanup_steps.callback(dialling.use_tunnel, None)

    def _add_admin(self) -> None:
        server = self.engine.servers[self.nodes[0].service]
        expression = ADD_ADMIN.substitute(name=ADMIN, tag=RUN_TAG, password_hash=hash_password(self.secrets.admin))
        logged_as = f"rabbitmqctl eval (adds the administrator {ADMIN})"
        # A here-document keeps the password's hash out of every command line.
        server.change(f"rabbitmqctl eval <<'END'\n{expression}\nEND\n", logged_as=logged_as)

    def _require_routes(self) -> None:
        """Raise UserInputError unless the load client's host can connect to each broker and to the entry point."""
        wanted = []
        for node in self.nodes:
            wanted.append((node.address, self.services.amqp.port))
            wanted.append((node.address, self.services.management.port))
        wanted += [(address, self.services.front.port) for address in self.front.split(",")]

        closed = []
        for address, port in wanted:
            if dialling.probe(address, port, ROUTE_TIMEOUT) != dialling.PortState.OPEN:
                closed.append(f"{address}:{port}")
        if closed:
            got = f"{self.engine.load_host.ssh}, which cannot connect to {', '.join(closed)}"
            expected = "one that reaches the entry point and each broker"
            remedy = "name one with --client-host HOST"
            raise UserInputError("host of the load client", got, expected, f"{remedy}. Nothing was changed")

    def _clean_up(self, folder: Path) -> None:
        """Undo every fault, delete the run's objects, and record what still differs from the state before the run."""
        for server in self.hosts:
            with contextlib.suppress(HarnessError):  # the audit reports what is left
                server.undo_all()
        with contextlib.suppress(HarnessError):
            self.engine.manager.start_stopped_units()
        with contextlib.suppress(HarnessError):
            brokers = self.inspection.policy.brokers
            survey = brokers[0].survey
            cleaning.remove_own_objects(brokers, survey.cluster, survey.broker["members"])
        with contextlib.suppress(HarnessError):
            cleaning.await_stops(self.hosts)
        traces = cleaning.audit(self.hosts)
        if not traces:
            cleaning.get_marker(folder).unlink(missing_ok=True)
        self.differences = self._await_earlier_state()
        self.traces = traces  # last, because it marks the audit as complete

    def _await_earlier_state(self) -> list[ServerDifference]:
        """Return the differences that do not disappear soon. Mirrors may be synchronising, and a VIP moving back."""

        def are_expected(differences: list[ServerDifference]) -> bool:
            return all(difference.is_expected for difference in differences)

        return poll_until(
            self._read_differences,
            are_expected,
            what="the earlier state of the servers",
            within=SETTLED_WITHIN,
            every=3,
        )

    def _read_differences(self) -> list[ServerDifference]:
        """Compare the servers with their state before the run. A failure to read them counts as a difference."""
        try:
            return compare(self.inspection.state, read_foreign_state(self.hosts), self.inspection.expectations)
        except (UserInputError, HarnessError) as error:
            finding = getattr(error, "got", error)  # without the remedy of a UserInputError
            cause = " ".join(str(finding).split())
            restore = "repair that, and run rmqha collect --check on the folder"
            return [ServerDifference(f"the servers could not be compared with their earlier state: {cause}", restore)]

    def disconnect(self) -> None:
        machine.use(None)
        self.watchers.stop()
        self.load_client.end()

    def down(self) -> None:
        """Clean up in a thread that no interrupt reaches, because an administrator must not stay behind."""
        with defer_signals(), ThreadPoolExecutor(max_workers=1) as pool:
            pool.submit(self._run_cleanup_steps).result()

    def _run_cleanup_steps(self) -> None:
        """Run every step of the clean-up, from the last line to the first, even if one of them fails."""
        with contextlib.ExitStack() as ending:
            for server in self.hosts:
                ending.callback(server.ssh.close)
            ending.callback(self._restrict_evidence)
            ending.callback(self.engine.load_host.remove)
            ending.enter_context(self._cleanup_steps)
            self.disconnect()

    def _restrict_evidence(self) -> None:
        for path in self.reports.rglob("*"):
            if not path.is_symlink():
                path.chmod(0o700 if path.is_dir() else 0o600)

    def describe_stack(self, _app: Path | None = None) -> Facts:
        """Return the manifest entries. If the versions of a program differ, the first host's stands for the stack."""
        summary = {"topology": self.topology.name, "run": self.run, "vip": self.topology.vip or "none"}
        for server in reversed(self.hosts):
            summary.update(server.survey.versions)
        return {"stack": summary, "servers": self.describe()}

    def _describe_hosts(self) -> tuple[ServerHost, ...]:
        surveys = {server.survey.name: server.survey for server in self.hosts}
        addresses = {str(self.engine.servers[service]): address for service, address in self.engine.addresses.items()}
        return tuple(ServerHost(name, addresses[name], host.system, host.versions) for name, host in surveys.items())

    def describe(self) -> ServersReport:
        """Return what the run has done to the servers and, after the audit, what it has left there."""
        hosts = self._describe_hosts()
        return ServersReport(
            cluster=str(self.settings.confirm),
            hosts=hosts,
            client_host=str(self.engine.load_host.ssh),
            changes=tuple(self.hosts[0].changes),  # all hosts share one list
            traces=None if self.traces is None else tuple(self.traces),
            differences=None if self.traces is None else tuple(self.differences),
            also_affected=tuple(sorted(self.inspection.policy.agreed)),
            unexplained_addresses=self.inspection.unexplained,
        )


def _is_link_open(path: LinkPath, timeout: float) -> bool:
    return path.source.dial(path.address, path.distribution_port, timeout) == dialling.PortState.OPEN
