"""Decides whether a fault may be injected into the servers. Everything that it reaches must be known and agreed."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_rmqha.backends.servers.balancing import BrokerEndpoints
from pytest_rmqha.backends.servers.footprint import Affected, Footprint, FootprintReader
from pytest_rmqha.backends.servers.foreign_queues import Entry, explain_danger, read_foreign_queues
from pytest_rmqha.backends.servers.server import Server
from pytest_rmqha.backends.servers.survey import Evaluate, on_each
from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.node import read_partition_strategy
from pytest_rmqha.queues.queue import describe
from pytest_rmqha.runs.settings import Settings

WHOLE_HOST = frozenset({FaultKind.HOST, FaultKind.REBOOT})
STOPS_BROKER = WHOLE_HOST | {FaultKind.BROKER, FaultKind.LINKS}
STOPS_ENTRY_POINT = WHOLE_HOST | {FaultKind.HAPROXY, FaultKind.KEEPALIVED}
MAX_QUEUES_SHOWN = 10


class FaultPolicy:
    """What the operator has agreed to, and what was last read from the servers. ``servers`` are keyed by service.

    ``gateways`` are the hosts through which the run reaches others.
    """

    def __init__(
        self, settings: Settings, files: Configuration, servers: Mapping[str, Server], gateways: Collection[Server]
    ) -> None:
        self.settings = settings
        self.topology = files.topology
        self.servers = servers
        self.gateways = gateways
        self.agreed = frozenset(name.strip() for name in (settings.also_affect or "").split(",")) - {""}
        self.brokers = [servers[broker.service] for broker in self.topology.brokers]
        self.balancers = [servers[balancer.service] for balancer in self.topology.balancers]
        self.footprints: dict[Server, Footprint] = {}
        self.queues: Sequence[Entry] = ()
        self.strategy = ""
        self._backends: dict[Server, set[str]] = {}
        self.readers = self._make_readers(files)

    def _make_readers(self, files: Configuration) -> dict[Server, FootprintReader]:
        hosts, ports = set(), set()
        for broker in self.brokers:
            hosts |= {broker.survey.name, *broker.survey.addresses}
            ports |= set(broker.survey.broker["ports"])
        endpoints = BrokerEndpoints(hosts, ports)
        balancers = {self.servers[balancer.service]: balancer.service for balancer in self.topology.balancers}
        return {
            server: FootprintReader(server, files, balancers.get(server, ""), endpoints)
            for server in self.servers.values()
        }

    def read_hosts(self, hosts: Collection[Server]) -> None:
        """Read the footprints on these hosts. Raise UserInputError if one cannot be read."""
        readers = [self.readers[host] for host in hosts]
        remedy = "correct this; a fault is injected only if everything that it reaches is known"
        self.footprints |= zip(hosts, on_each(readers, FootprintReader.read, remedy), strict=True)

    def read_cluster(self, evaluate: Evaluate) -> None:
        """Read the foreign queues, and the brokers to which each balancer sends clients."""
        self.queues = read_foreign_queues(evaluate)
        if self.settings.line.has_partition_strategies and not self.strategy:
            self.strategy = read_partition_strategy(evaluate)
        if self.settings.allow_clients:
            self._backends = {balancer: self._read_backends(balancer) for balancer in self.balancers}

    def _read_backends(self, balancer: Server) -> set[str]:
        """Return the addresses of the AMQP servers that are UP. HAProxy reports "" for all if its socket's level is low."""
        states, addresses = balancer.haproxy.states(), balancer.haproxy.addresses()
        ports = {"", *(str(port) for broker in self.brokers for port in broker.survey.broker["amqp_ports"])}
        up = [
            addresses.get(name, "").rpartition(":") for name, state in states.items() if state in ("UP", "no")
        ]  # "no check"
        return {host for host, _, port in up if port in ports}

    def list_reached_hosts(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> list[Server]:
        """The VIP is split on every balancer, wherever its advertisements are dropped."""
        return list(dict.fromkeys([*hosts, *self.balancers] if FaultKind.VRRP in kinds else hosts))

    def list_affected(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> list[Affected]:
        affected: set[Affected] = set()
        for kind in kinds:
            for host in self.list_reached_hosts([kind], hosts):
                affected |= self.footprints[host].get(kind, frozenset())
        return sorted(affected)

    def explain_refusal(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> str:
        """Return why these hosts may not have these faults at the same time, or ""."""
        return "; ".join(self._list_objections(frozenset(kinds), hosts))

    def _list_objections(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> Iterator[str]:
        if FaultKind.REBOOT in kinds and self.settings.no_reboot:
            yield "--no-reboot rules it out"
            return
        if kinds & WHOLE_HOST:
            for gateway in (host for host in hosts if host in self.gateways):
                yield f"the run reaches other hosts through {gateway}, and could not clean them if it stayed down"
        names = {affected.name for affected in self.list_affected(kinds, hosts)}
        if unagreed := sorted(names - self.agreed):
            yield f"it would also reach {', '.join(unagreed)}, which --also-affect does not name"
        if self.settings.allow_clients and (outage := self._explain_outage(kinds, hosts)):
            yield f"with --allow-clients, {outage}"
        if FaultKind.LINKS in kinds and (harm := self._explain_strategy()):
            yield f"with cluster_partition_handling = {self.strategy}, the cluster {harm}"
        if dangers := self._list_dangers(kinds, hosts):
            yield f"it could harm other queues: {format_list(dangers, MAX_QUEUES_SHOWN, '; ')}"

    def _list_stopped_brokers(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> list[Server]:
        return [broker for broker in self.brokers if broker in hosts and kinds & STOPS_BROKER]

    def _explain_outage(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> str:
        if len(hosts) > 1:
            return "only one member fails at a time"
        stopped = self._list_stopped_brokers(kinds, hosts)
        if 2 * len(stopped) >= len(self.brokers):
            return "a majority of the brokers must remain"
        remaining = {"", *(address for broker in self.brokers for address in broker.survey.addresses)}
        remaining -= {address for broker in stopped for address in broker.survey.addresses}
        balancers = [balancer for balancer in self.balancers if not (balancer in hosts and kinds & STOPS_ENTRY_POINT)]
        # Any remaining balancer may hold the VIP, so each needs a broker to send clients to.
        serving = [self._backends[balancer] for balancer in balancers if self._backends[balancer]]
        has_entry_point = balancers and all(backends & remaining for backends in serving)
        if any(self._backends.values()) and not serving:
            has_entry_point = False
        return "clients must keep an entry point" if self.balancers and not has_entry_point else ""

    def _explain_strategy(self) -> str:
        if self.strategy == "ignore":
            return "would stay split, which no timer can undo"
        if self.strategy == "autoheal" and self.settings.allow_clients:
            return "may restart the other brokers"
        return ""

    def _list_dangers(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> list[str]:
        stopped = self._list_stopped_brokers(kinds, hosts)
        has_no_majority = 2 * len(stopped) >= len(self.brokers)
        dangers = []
        for queue in self.queues:
            # In a partition, the brokers decide which of them pause or restart. Raft needs only the named ones.
            may_pause = has_no_majority or (FaultKind.LINKS in kinds and queue["type"] == "classic")
            nodes = [broker.survey.node for broker in (self.brokers if may_pause else stopped)]
            limits_deliveries = self.settings.line.delivery_limit is not None
            is_in_use = self.settings.allow_clients
            if danger := explain_danger(queue, nodes, is_in_use=is_in_use, limits_deliveries=limits_deliveries):
                dangers.append(f"{describe('queue', queue['vhost'], queue['name'])} {danger}")
        return dangers
