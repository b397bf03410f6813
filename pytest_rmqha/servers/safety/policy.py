"""Decides whether a fault may be injected into the servers. Everything that it reaches must be known and agreed."""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.servers.collect.survey import Evaluate, on_each
from pytest_rmqha.servers.safety.affected import Affected
from pytest_rmqha.servers.safety.footprint.balancing import BrokerEndpoints
from pytest_rmqha.servers.safety.footprint.broker_restart import read_restart_changes
from pytest_rmqha.servers.safety.footprint.footprint import Footprint, FootprintReader
from pytest_rmqha.servers.safety.footprint.foreign_queues import Entry, explain_danger, read_foreign_queues
from pytest_rmqha.servers.safety.footprint.standby import explain_unready
from pytest_rmqha.servers.safety.footprint.transient_objects import (
    list_transient_queues,
    name_exchange,
    read_transient_exchanges,
)
from pytest_rmqha.servers.server import Server
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.stack.node import STRATEGY
from pytest_rmqha.stack.readiness import Readiness
from pytest_rmqha.stack.steady import NO_CHECK

WHOLE_HOST = frozenset({FaultKind.HOST, FaultKind.REBOOT})
STOPS_BROKER = WHOLE_HOST | {FaultKind.BROKER, FaultKind.LINKS}
STOPS_ENTRY_POINT = WHOLE_HOST | {FaultKind.HAPROXY, FaultKind.KEEPALIVED}
RESTARTS_HAPROXY = WHOLE_HOST | {FaultKind.HAPROXY}
NODE_NAME = re.compile(r"[\w.-]+@[\w.-]+")
"""Matches the nodes that ``pause_if_all_down`` lists, such as ``rabbit@mq1``."""
MAX_QUEUES_SHOWN = 10
READ_REMEDY = "correct this; a fault is injected only if everything that it reaches is known"


@dataclass(frozen=True)
class _PartitionHandling:
    """The brokers' ``cluster_partition_handling``."""

    term: str  # as Erlang prints it
    mode: str  # ignore, autoheal or pause_minority; for pause_if_all_down, its way to recover
    listed_nodes: frozenset[str]  # those of pause_if_all_down

    @classmethod
    def parse(cls, output: str) -> _PartitionHandling | None:
        """Parse a word such as ``autoheal``, or a tuple such as ``{pause_if_all_down,[rabbit@mq1],autoheal}``."""
        term = " ".join(output.split())
        if not term:
            return None
        *_, last_element = term.split(",")
        return cls(term=term, mode=last_element.strip(" }"), listed_nodes=frozenset(NODE_NAME.findall(term)))


class FaultPolicy:
    """What the operator has agreed to, and what was last read from the servers. ``servers`` are keyed by service.

    ``gateways`` are the hosts through which the run reaches others.

    The methods that judge a fault do not contact the servers. Call ``read_hosts`` and ``read_cluster`` before them, and
    again whenever the servers may have changed.
    """

    def __init__(
        self, settings: Settings, files: Configuration, servers: Mapping[str, Server], gateways: Collection[Server]
    ) -> None:
        self.settings = settings
        self.topology = files.topology
        self.servers = servers
        self.gateways = gateways
        agreed_names = (settings.also_affect or "").split(",")
        self.agreed = frozenset(name.strip() for name in agreed_names if name.strip())
        self.brokers = [servers[broker.service] for broker in self.topology.brokers]
        self.balancers = [servers[balancer.service] for balancer in self.topology.balancers]
        self._ready_within = seconds(Readiness(files.rise_time).longest_recovery)

        # Filled by read_hosts
        self.footprints: dict[Server, Footprint] = {}
        self._couplings: dict[Server, Mapping[FaultKind, Collection[FaultKind]]] = {}
        self.runtime_states: dict[Server, list[str]] = {}  # the settings that a restart of HAProxy would lose

        # Filled by read_brokers
        self._restart_changes: dict[Server, list[Affected]] = {}

        # Filled by read_cluster
        self.queues: Sequence[Entry] = ()  # those that are not the run's
        self.transient_exchanges: Sequence[tuple[str, str]] = ()  # the virtual host and the name of each
        self._partition_handling: _PartitionHandling | None = None  # not every release series has this setting
        self._backends: dict[Server, set[str]] = {}  # the addresses to which each balancer sends AMQP clients
        self._unready: dict[Server, str] = {}  # why a balancer could not take the VIP

        self.readers = self._make_readers(files)

    def _make_readers(self, files: Configuration) -> dict[Server, FootprintReader]:
        hosts: set[str] = set()
        ports: set[int] = set()
        for broker in self.brokers:
            hosts |= {broker.survey.name, *broker.survey.addresses}
            ports |= set(broker.survey.broker["ports"])
        endpoints = BrokerEndpoints(hosts, ports)
        balancers = {self.servers[balancer.service]: balancer.service for balancer in self.topology.balancers}
        return {
            server: FootprintReader(server=server, files=files, balancer=balancers.get(server), brokers=endpoints)
            for server in self.servers.values()
        }

    def read_hosts(self, hosts: Collection[Server]) -> None:
        """Read the footprints on these hosts. Raise UserInputError if one cannot be read."""
        readers = [self.readers[host] for host in hosts]
        footprints = on_each(readers, FootprintReader.read, READ_REMEDY)
        self.footprints.update(zip(hosts, footprints, strict=True))
        couplings = on_each(readers, FootprintReader.read_couplings, READ_REMEDY)
        self._couplings.update(zip(hosts, couplings, strict=True))

        balancers = [host for host in hosts if host in self.balancers]
        runtime_states = on_each(balancers, _list_runtime_states, READ_REMEDY)
        self.runtime_states.update(zip(balancers, runtime_states, strict=True))

    def read_brokers(self) -> None:
        """Read what a restart would change in each broker. All must be running, so this precedes the first fault."""
        changes = on_each([broker.survey for broker in self.brokers], read_restart_changes, READ_REMEDY)
        self._restart_changes = dict(zip(self.brokers, changes, strict=True))

    def read_cluster(self, evaluate: Evaluate) -> None:
        """Read the foreign queues and exchanges, each balancer's brokers, and whether it could take the VIP."""
        self.queues = read_foreign_queues(evaluate)
        self.transient_exchanges = read_transient_exchanges(evaluate)
        if self.settings.series.has_partition_strategies and self._partition_handling is None:
            self._partition_handling = _PartitionHandling.parse(evaluate(STRATEGY))
        if self.settings.allow_clients:
            self._backends = {balancer: self._read_backends(balancer) for balancer in self.balancers}
            self._read_standbys()

    def _read_standbys(self) -> None:
        unready = {}
        for balancer in self.balancers:
            routers = self.readers[balancer].read_routers()
            if routers and (reason := explain_unready(balancer, str(self.topology.vip), routers.own)):
                unready[balancer] = reason
        self._unready = unready

    def await_standby(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> None:
        """If these faults need a standby, give its checks the time to rise: an earlier fault may just have ended."""

        def keeps_vip() -> bool:
            self._read_standbys()
            return not self._explain_lost_vip(self._add_coupled(kinds, hosts), hosts)

        if self.settings.allow_clients:
            what = "a standby to be ready to take the VIP"
            matches_in_time(keeps_vip, bool, what=what, within=self._ready_within, every=1)

    def _read_backends(self, balancer: Server) -> set[str]:
        """Return the addresses of the AMQP servers that are UP.

        A socket with too low a privilege level hides the addresses. They are then empty, and match no broker.
        """
        addresses = balancer.haproxy.addresses()
        amqp_ports: set[str] = set()
        for broker in self.brokers:
            amqp_ports.update(str(port) for port in broker.survey.broker["amqp_ports"])

        backends = set()
        for name, state in balancer.haproxy.states().items():
            host, _, port = addresses.get(name, "").rpartition(":")
            may_be_amqp = port in amqp_ports or not host
            if may_be_amqp and state in ("UP", NO_CHECK):
                backends.add(host)
        return backends

    def _add_coupled(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> frozenset[FaultKind]:
        """Return these kinds of fault, and those of the programs that systemd stops in consequence."""
        all_kinds = set(kinds)
        for kind, host in itertools.product(kinds, hosts):
            all_kinds.update(self._couplings[host].get(kind, ()))
        return frozenset(all_kinds)

    def _list_effects(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> list[tuple[FaultKind, Server]]:
        """Return each kind of fault on each host, and what these faults cause on the balancers."""
        kinds = self._add_coupled(kinds, hosts)
        effects = list(itertools.product(kinds, hosts))
        stopped = self._list_stopped_brokers(kinds, hosts)
        may_stop_all = FaultKind.LINKS in kinds or self._loses_majority(stopped)
        for balancer in self.balancers:
            # keepalived may check a broker on its own host. A split VIP is split on every balancer.
            if FaultKind.VRRP in kinds or balancer in stopped:
                effects.append((FaultKind.VRRP, balancer))
            if may_stop_all and self.readers[balancer].has_check_on_brokers:
                effects.append((FaultKind.HAPROXY, balancer))
        return effects

    def list_reached_hosts(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> list[Server]:
        return list(dict.fromkeys(host for _, host in self._list_effects(kinds, hosts)))

    def list_affected(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> list[Affected]:
        """Return everything outside the stack that these faults would reach."""
        affected = set(self._list_broker_changes(self._add_coupled(kinds, hosts), hosts))
        for kind, host in self._list_effects(kinds, hosts):
            affected |= self.footprints[host].get(kind, frozenset())
        return sorted(affected)

    def _list_broker_changes(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> Iterator[Affected]:
        """Yield the queues and exchanges that these faults destroy, and the plugins and limits that they change."""
        stopped = self._list_stopped_brokers(kinds, hosts)
        if not stopped:
            return
        # In a partition, the brokers decide which of them pause or restart.
        if FaultKind.LINKS in kinds or self._loses_majority(stopped) or self._may_pause_others(kinds, hosts):
            stopped = self.brokers
            for vhost, name in self.transient_exchanges:
                yield name_exchange(vhost, name)
        yield from list_transient_queues(self.queues, [broker.survey.node for broker in stopped])
        for broker in stopped:
            yield from self._restart_changes.get(broker, ())

    def list_unagreed(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> list[str]:
        """Return the names of what these faults would reach without the operator's consent."""
        return sorted({affected.name for affected in self.list_affected(kinds, hosts)} - self.agreed)

    def explain_refusal(self, kinds: Collection[FaultKind], hosts: Collection[Server]) -> str:
        """Return why these hosts may not have these faults at the same time, or ""."""
        return "; ".join(self._list_objections(self._add_coupled(kinds, hosts), hosts))

    def _list_objections(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> Iterator[str]:
        if FaultKind.REBOOT in kinds and self.settings.no_reboot:
            yield "--no-reboot rules it out"
            return
        yield from self._list_lost_gateways(kinds, hosts)
        if unagreed := self.list_unagreed(kinds, hosts):
            yield f"it would also reach {', '.join(unagreed)}, which --also-affect does not name"
        if kinds & RESTARTS_HAPROXY:
            for host in hosts:
                yield from self.runtime_states.get(host, ())
        if self.settings.allow_clients:
            yield from self._list_client_objections(kinds, hosts)
        yield from self._list_partition_objections(kinds, hosts)
        if dangers := self._list_endangered_queues(kinds, hosts):
            yield f"it could harm other queues: {format_list(dangers, MAX_QUEUES_SHOWN, '; ')}"

    def _list_lost_gateways(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> Iterator[str]:
        for host in hosts:
            if kinds & WHOLE_HOST and host in self.gateways:
                yield f"the run reaches other hosts through {host}, and could not clean them if it stayed down"

    def _list_stopped_brokers(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> list[Server]:
        if not kinds & STOPS_BROKER:
            return []
        return [broker for broker in self.brokers if broker in hosts]

    def _loses_majority(self, stopped: Collection[Server]) -> bool:
        return 2 * len(stopped) >= len(self.brokers)

    def _list_client_objections(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> Iterator[str]:
        """Yield the first rule for a cluster with other clients that these faults would break, if any."""
        if len(hosts) > 1:
            yield "with --allow-clients, only one member fails at a time"
        elif self._loses_majority(self._list_stopped_brokers(kinds, hosts)):
            yield "with --allow-clients, a majority of the brokers must remain"
        elif self._loses_entry_point(kinds, hosts):
            yield "with --allow-clients, clients must keep an entry point"
        elif reason := self._explain_lost_vip(kinds, hosts):
            yield f"with --allow-clients, another balancer must be ready to take the VIP, but {reason}"

    def _explain_lost_vip(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> str:
        """Return why no balancer that these faults spare could hold the VIP, or ""."""
        # keepalived may check a broker on its own host.
        struck = hosts if kinds & STOPS_ENTRY_POINT else self._list_stopped_brokers(kinds, hosts)
        spared = [balancer for balancer in self.balancers if balancer not in struck]
        if any(balancer not in self._unready for balancer in spared):
            return ""
        return " and ".join(self._unready[balancer] for balancer in spared)

    def _loses_entry_point(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> bool:
        """Return whether the faults stop every balancer, or every broker behind one of the remaining balancers."""
        remaining_balancers = self.balancers
        if kinds & STOPS_ENTRY_POINT:
            remaining_balancers = [balancer for balancer in self.balancers if balancer not in hosts]
        if self.balancers and not remaining_balancers:
            return True

        stopped = self._list_stopped_brokers(kinds, hosts)
        if not stopped:
            return False
        # Any of the remaining balancers may hold the VIP.
        return any(self._loses_all_backends(balancer, stopped) for balancer in remaining_balancers)

    def _loses_all_backends(self, balancer: Server, stopped: Collection[Server]) -> bool:
        remaining_addresses: set[str] = set()
        for broker in self.brokers:
            if broker not in stopped:
                remaining_addresses.update(broker.survey.addresses)
        backends = self._backends[balancer]
        return bool(backends) and backends.isdisjoint(remaining_addresses)

    def _list_partition_objections(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> Iterator[str]:
        """Yield the harm that the brokers' own reaction to these faults could do, if any."""
        handling = self._partition_handling
        if handling is None:
            return
        setting = f"cluster_partition_handling = {handling.term}"
        is_partition = FaultKind.LINKS in kinds
        has_clients = self.settings.allow_clients
        if is_partition and handling.mode == "ignore":
            yield f"with {setting}, the cluster would stay split, which no timer can undo"
        elif has_clients and is_partition and handling.mode == "autoheal":
            yield f"with {setting}, the cluster may restart the other brokers"
        elif has_clients and self._may_pause_others(kinds, hosts):
            yield f"with {setting}, the cluster may pause the other brokers"

    def _may_pause_others(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> bool:
        """Return whether the faults stop every node that ``pause_if_all_down`` lists."""
        if self._partition_handling is None:
            return False
        listed = self._partition_handling.listed_nodes
        stopped = {broker.survey.node for broker in self._list_stopped_brokers(kinds, hosts)}
        return bool(listed) and listed <= stopped

    def _list_endangered_queues(self, kinds: frozenset[FaultKind], hosts: Collection[Server]) -> list[str]:
        """Describe each foreign queue that these faults could harm."""
        stopped = self._list_stopped_brokers(kinds, hosts)
        stops_all = self._loses_majority(stopped) or self._may_pause_others(kinds, hosts)
        limits_deliveries = self.settings.series.delivery_limit is not None
        is_in_use = self.settings.allow_clients
        dangers = []
        for queue in self.queues:
            # In a partition, the brokers decide which of them pause or restart.
            # A quorum queue or a stream loses only the brokers that are cut off.
            is_classic_in_partition = FaultKind.LINKS in kinds and queue["type"] == "classic"
            unavailable = self.brokers if stops_all or is_classic_in_partition else stopped
            nodes = [broker.survey.node for broker in unavailable]
            if danger := explain_danger(queue, nodes, is_in_use=is_in_use, limits_deliveries=limits_deliveries):
                dangers.append(f"{describe('queue', queue['vhost'], queue['name'])} {danger}")
        return dangers


def _list_runtime_states(balancer: Server) -> list[str]:
    """Describe what was set over HAProxy's socket, and would be lost in a restart."""
    changes = []
    for name, state in balancer.haproxy.read_administrative_states().items():
        if state.current != state.configured:
            changes.append(
                f"on {balancer}, HAProxy's {name} is set to “{state.current}”, and would return to “{state.configured}”"
            )
    return changes
