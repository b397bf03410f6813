"""The delivered servers as a stack that scenarios can lease, and the guard that is asked before each fault."""

from __future__ import annotations

import contextlib
import json
import shlex
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from pytest_rmqha import dialling
from pytest_rmqha.adapters import tunnel
from pytest_rmqha.adapters.deferred_signals import defer_signals
from pytest_rmqha.adapters.load_client import LoadClient
from pytest_rmqha.adapters.management import hash_password
from pytest_rmqha.backends import machine
from pytest_rmqha.backends.servers import cleaning
from pytest_rmqha.backends.servers.firewall import FirewallLinks, ServerFilter
from pytest_rmqha.backends.servers.load_host import LoadHost
from pytest_rmqha.backends.servers.own_objects import RestrictedManagement, explain_danger, is_own_user
from pytest_rmqha.backends.servers.server import Server
from pytest_rmqha.backends.servers.services import ServerBalancer, ServerNode, Services, StatisticsSocket
from pytest_rmqha.backends.servers.survey import HAPROXY, KEEPALIVED, RABBITMQ
from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.client.proxy_header import ENDPOINTS_FILE
from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.errors import HarnessError, NoVerdict, ToolFailed, UnsupportedSetting, UserInputError
from pytest_rmqha.expectations.problems import Measure
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import LOAD_USER
from pytest_rmqha.links import Link, Links
from pytest_rmqha.node import DISTRIBUTION, read_partition_strategy
from pytest_rmqha.queues.queue import describe
from pytest_rmqha.results.model import ServerHost, ServersReport
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.stack.accounts import ADMIN, Secrets
from pytest_rmqha.stack.member_logs import MemberLogs
from pytest_rmqha.stack.running import RunningStack
from pytest_rmqha.stack.watchers import Watchers
from pytest_rmqha.steady import VHOST_PREFIX, SteadyState
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import ServiceEndpoint
from pytest_rmqha.vip import Vip
from pytest_rmqha.waiting import poll_until, seconds

ADD_ADMIN = (
    'rabbit_auth_backend_internal:put_user(#{name => <<"%s">>, password_hash => <<"HASH">>, '  # noqa: UP031
    'hashing_algorithm => rabbit_password_hashing_sha256, tags => <<"administrator">>}, <<"rmqha">>).' % ADMIN
)


class ServerStack(RunningStack):
    """``servers`` are keyed by service. ``traces`` is what the final audit found, or None before it."""

    engine: Services

    def __init__(
        self,
        run: str,
        reports: Path,
        settings: Settings,
        files: Configuration,
        servers: Mapping[str, Server],
        load_host: LoadHost,
    ) -> None:
        self.run, self.reports, self.settings, self.configuration = run, reports, settings, files
        self.topology, self.config_files, self.imported = files.topology, files.members, files.imported
        self.line, self.dump_policy, self.timeline, self.secrets = settings.line, settings.dump, Timeline(), Secrets()
        self.leases, self.worn, self.failed_rebuilds, self.deleted_queues = 0, False, 0, set()
        self.hosts, self.guard = list(dict.fromkeys(servers.values())), self
        self.traces: list[str] | None = None
        self._foreign_queues: Sequence[Mapping[str, Any]] = ()
        self._leaving = contextlib.ExitStack()
        balancing = (HAPROXY, KEEPALIVED) if self.topology.vip else (HAPROXY,)
        programs = {
            one.service: (RABBITMQ,) if one in self.topology.brokers else balancing for one in self.topology.members
        }
        self.engine = Services(
            servers, programs, {one.service: one.address for one in self.topology.members}, load_host
        )
        self.load_client = LoadClient(load_host, self.timeline)
        self._make_handles(servers)
        reports.mkdir(parents=True, exist_ok=True)

    def _make_handles(self, servers: Mapping[str, Server]) -> None:
        files, engine = self.configuration, self.engine
        self.nodes = tuple(
            ServerNode(
                one.service,
                one.hostname,
                one.address,
                self.api_at(one.address),
                engine,
                engine,
                servers[one.service].survey.node,
                self.services,
            )
            for one in self.topology.brokers
        )
        self.cluster = Cluster(self.nodes, self.timeline)
        self.entry_proxies = self.balancers = tuple(
            ServerBalancer(
                one.service,
                one.hostname,
                one.address,
                engine,
                StatisticsSocket(servers[one.service]),
                self.filter_on(one.service),
                files.servers_elsewhere(one.service),
                engine,
            )
            for one in self.topology.balancers
        )
        self.vip = Vip(self.topology.vip, self.balancers) if self.topology.vip else None
        self.other_vips = tuple(Vip(address, self.balancers) for address in files.other_vips)
        pairs = {f"{a}>{b}": (a, b) for a in self.nodes for b in self.cluster.others(a)}
        firewall = FirewallLinks({name: (servers[a.service], b.address) for name, (a, b) in pairs.items()})
        links = (
            Link(a, b, (name,), firewall, partial(_answers, servers[a.service], b)) for name, (a, b) in pairs.items()
        )
        self.links = Links(tuple(links)) if pairs else None
        self.steady = SteadyState(
            self.cluster, self.balancers, self.vip, self.links, self.other_vips, queue_count=files.queue_count
        )
        self.watchers = Watchers(self.timeline, self.balancers, self.vip, other_vips=self.other_vips)
        self.logs = MemberLogs(self.topology, engine, self.timeline)

    @property
    def clock(self) -> RemoteClock:
        return self.engine.load_host.clock

    def read_proc(self, name: str) -> str:
        """Read the load client's host. The servers have the hardware that is being accepted, so nothing excuses them."""
        with contextlib.suppress(ToolFailed):
            return self.engine.load_host.run("cat", f"/proc/{name}").out
        return ""

    @property
    def manager(self) -> Services:
        return self.engine

    def filter_on(self, service: str) -> ServerFilter:
        return ServerFilter(self.engine.servers[service])

    def _make_api(self, address: str, way: ServiceEndpoint, amqp: ServiceEndpoint) -> RestrictedManagement:
        api = RestrictedManagement(address, ADMIN, self.secrets.admin, way=way, amqp=amqp)
        service = next(
            (name for name, at in self.engine.addresses.items() if at == address), self.topology.brokers[0].service
        )
        api.record = self.engine.servers[service].record
        return api

    def up(self) -> None:
        """Start the load client and add the run's users. Raise UserInputError if the stack is not healthy."""
        load_host, first = self.engine.load_host, self.engine.servers[self.nodes[0].service]
        load_host.install()
        load_host.write_file(ENDPOINTS_FILE, json.dumps(sorted(self.configuration.site.expect_proxy)).encode())
        relay = self._leaving.enter_context(contextlib.closing(tunnel.Tunnel(load_host.open_streams(*tunnel.COMMAND))))
        dialling.use_tunnel(relay.locate)
        self._leaving.callback(dialling.use_tunnel, None)
        self._require_routes()
        assert self.settings.servers is not None
        cleaning.mark(self.settings.servers, self.run)
        self._leaving.callback(self._clean_up, self.settings.servers)
        command = shlex.join(["rabbitmqctl", "eval", ADD_ADMIN])
        first.change(
            command.replace("HASH", hash_password(self.secrets.admin)),
            shown=f"rabbitmqctl eval (adds the administrator {ADMIN})",
        )
        try:
            self.steady.wait(within=seconds(30), error=ToolFailed, what="a healthy stack", when="before any fault")
        except ToolFailed as error:
            raise UserInputError(
                "servers", error.args[0], "a healthy stack", "repair it; no fault was injected"
            ) from None
        self.nodes[0].api.put_user(LOAD_USER, self.secrets.load)
        self.load_client.attach()
        machine.use(self)
        self.watchers.start()

    def _require_routes(self) -> None:
        wanted = [
            (node.address, way.port) for node in self.nodes for way in (self.services.amqp, self.services.management)
        ]
        wanted += [(address, self.services.front.port) for address in self.front.split(",")]
        if closed := [f"{address}:{port}" for address, port in wanted if dialling.probe(address, port, 3) != "open"]:
            got = f"{self.engine.load_host.ssh}, which cannot connect to {', '.join(closed)}"
            expected, remedy = "one that reaches the entry point and each broker", "name one with --client-host HOST"
            raise UserInputError("host of the load client", got, expected, f"{remedy}. Nothing was changed")

    def _clean_up(self, folder: Path) -> None:
        for server in self.hosts:
            with contextlib.suppress(HarnessError):  # the audit reports what is left
                server.undo_all()
        with contextlib.suppress(HarnessError):
            self.engine.start_stopped_units()
        with contextlib.suppress(HarnessError):
            cleaning.remove_own_objects(
                [server for server in self.hosts if server.survey.broker], str(self.settings.confirm)
            )
        self.traces = cleaning.audit(self.hosts)
        if not self.traces:
            cleaning.get_marker(folder).unlink(missing_ok=True)

    def disconnect(self) -> None:
        machine.use(None)
        self.watchers.stop()
        self.load_client.end()

    def down(self) -> None:
        """Clean up in a thread that no interrupt reaches, because an administrator must not stay behind."""
        with defer_signals(), ThreadPoolExecutor(max_workers=1) as pool:
            pool.submit(self._leave).result()

    def _leave(self) -> None:
        with contextlib.ExitStack() as ending:
            for server in self.hosts:
                ending.callback(server.ssh.close)
            ending.callback(self.engine.load_host.remove)
            ending.enter_context(self._leaving)
            self.disconnect()

    def describe(self) -> ServersReport:
        surveys = {server.survey.name: server.survey for server in self.hosts}
        addresses = {str(self.engine.servers[service]): address for service, address in self.engine.addresses.items()}
        return ServersReport(
            cluster=str(self.settings.confirm),
            hosts=tuple(ServerHost(name, addresses[name], one.system, one.versions) for name, one in surveys.items()),
            client_host=str(self.engine.load_host.ssh),
            changes=tuple(self.hosts[0].changes),
            traces=None if self.traces is None else tuple(self.traces),
        )

    def before_fault(self, fault: Fault, active: Sequence[Fault]) -> None:
        """Raise NoVerdict if the fault could harm clients or messages that are not the run's."""
        targets = {target for one in (fault, *active) for target in one.targets}
        if not fault.targets or not targets <= self.engine.servers.keys():
            raise NoVerdict(f"“{fault}” was not injected: on servers, a fault must name the members that it strikes")
        if self.settings.allow_clients and len({self.engine.addresses[target] for target in targets}) > 1:
            raise NoVerdict(f"“{fault}” was not injected: with --allow-clients, only one member fails at a time")
        if not active:  # during a fault, the API may hang or be wrong
            self._look_at_others()
        is_partition = Measure.HEALED in fault.measures
        if is_partition and self.line.has_partition_strategies:
            self._require_strategy(fault)
        nodes = {node.name for node in self.nodes if node.service in targets}
        # In a partition, and without a majority, the brokers decide which of them pause or restart.
        if is_partition or 2 * len(nodes) >= len(self.nodes):
            nodes = {node.name for node in self.nodes}
        dangers = (
            (one, explain_danger(one, nodes, is_in_use=self.settings.allow_clients)) for one in self._foreign_queues
        )
        if found := [f"{describe('queue', queue['vhost'], queue['name'])} {why}" for queue, why in dangers if why]:
            reason = f"“{fault}” was not injected, because it could destroy messages: {format_list(found, 10, '; ')}"
            raise UnsupportedSetting(f"{reason}. Empty these queues, stop their clients, and repeat the run")

    def _require_strategy(self, fault: Fault) -> None:
        strategy = read_partition_strategy(self.cluster.any_answering().evaluate)
        if strategy == "ignore" or (strategy == "autoheal" and self.settings.allow_clients):
            harm = (
                "would stay split, which no timer can undo" if strategy == "ignore" else "may restart the other brokers"
            )
            reason = f"with cluster_partition_handling = {strategy}, the cluster {harm}"
            raise UnsupportedSetting(f"“{fault}” was not injected: {reason}. Test it on a copy, with rmqha verify")

    def _look_at_others(self) -> None:
        api = self.cluster.any_answering().api
        others = sorted(
            {str(one["user"]) for one in api.get("connections", 15) if not is_own_user(one.get("user", ADMIN))}
        )
        if others and not self.settings.allow_clients:
            self.worn = True
            raise NoVerdict(f"no fault was injected, because other clients have connected: {format_list(others)}")
        self._foreign_queues = poll_until(
            lambda: [one for one in api.get("queues", 30) if not one["vhost"].startswith(VHOST_PREFIX)],
            lambda queues: all("messages" in one or one.get("type") != "classic" for one in queues),
            what="the statistics of the other queues",
            within=seconds(15),
            every=1,
        )

    def after_scenario(self) -> None:
        """Raise ToolFailed if a fault has ended without a heal: its timer or an operator ended it early."""
        if early := [f"{key} on {server}" for server in self.hosts for key in server.armed]:
            raise ToolFailed(f"the fault of {', '.join(early)} ended before the scenario healed it")

    def enter_variant(self, name: str | None) -> None:
        if name is not None:
            self.rebuild(name)

    def rebuild(self, *_: object) -> NoReturn:
        raise HarnessError("servers are never rebuilt, reconfigured or upgraded, so no further scenario can run")

    upgrade = detour = prepare_application = rebuild


def _answers(source: Server, target: Node, timeout: float) -> bool:
    return source.dial(target.address, DISTRIBUTION, timeout) == "open"
