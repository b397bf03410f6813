"""Decides, by reading only, whether a run may touch the servers.

They must be the confirmed cluster, healthy and unused, and in a state that a restart would not change.
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.agreement.reader import read_load
from pytest_rmqha.base import clock
from pytest_rmqha.base.text.escaping import format_items
from pytest_rmqha.base.waiting import watch_for
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.servers.cleaning import list_namesakes, list_traces
from pytest_rmqha.servers.collect.survey import on_each
from pytest_rmqha.servers.load_host import LoadHost
from pytest_rmqha.servers.safety.comparison import Expectations
from pytest_rmqha.servers.safety.footprint.balancing import VirtualRouters
from pytest_rmqha.servers.safety.footprint.boot_definitions import (
    BootFile,
    list_contradictions,
    read_boot_files,
)
from pytest_rmqha.servers.safety.footprint.footprint import name_address, name_instance
from pytest_rmqha.servers.safety.footprint.foreign_queues import will_not_synchronise
from pytest_rmqha.servers.safety.footprint.transient_objects import name_exchange
from pytest_rmqha.servers.safety.foreign_state import ForeignState, read_foreign_state
from pytest_rmqha.servers.safety.policy import FaultPolicy
from pytest_rmqha.servers.safety.room import describe_backlog, list_shortages
from pytest_rmqha.servers.safety.traffic import Traffic, read_traffic
from pytest_rmqha.servers.server import Server
from pytest_rmqha.settings.settings import Settings

UNCHANGED = "Nothing was changed"
STOP_CLIENTS = f"stop them, or add --allow-clients for the faults of one member at a time. {UNCHANGED}"
MAX_SHOWN = 10


@dataclass(frozen=True, kw_only=True)
class Inspection:
    """The servers as they were before the run.

    ``router_id`` is the VIP's virtual_router_id. ``unexplained`` lists the addresses that no file accounts for, each as
    "ADDRESS on HOST".
    """

    policy: FaultPolicy
    load_host: LoadHost
    state: ForeignState
    expectations: Expectations
    traffic: Traffic
    load: Load
    router_id: int | None
    unexplained: tuple[str, ...]

    @property
    def hosts(self) -> list[Server]:
        return list(self.policy.readers)

    @property
    def brokers(self) -> dict[Server, str]:
        """Return each broker's host with its address."""
        return {self.policy.servers[broker.service]: broker.address for broker in self.policy.topology.brokers}

    @property
    def cluster(self) -> str:
        return self.policy.brokers[0].survey.cluster


def inspect_servers(
    servers: Mapping[str, Server], load_host: LoadHost, files: Configuration, settings: Settings
) -> Inspection:
    """Read the servers, which are keyed by service. Raise UserInputError unless they are fit for a run."""
    hosts = list(dict.fromkeys(servers.values()))
    policy = FaultPolicy(settings, files, servers, _find_gateways(hosts, load_host))
    first_broker = policy.brokers[0].survey

    _require_confirmed_cluster(policy)
    _require_no_traces(hosts, settings)
    _require_healthy_stack(policy)
    load = _read_agreed_load(settings)
    _require_room(policy, load)
    traffic = read_traffic(first_broker.evaluate)
    if not settings.allow_clients:
        _require_no_connections(policy, traffic)

    policy.read_hosts(hosts)
    policy.read_brokers()
    policy.read_cluster(first_broker.evaluate)
    _require_known_names(policy)
    state = read_foreign_state(hosts)
    boot_files = _read_boot_files(policy)
    _require_state_survives_restarts(policy, state, boot_files)

    expectations = Expectations(
        folder=settings.servers or Path(),
        movable=_list_movable_addresses(policy),
        has_clients=settings.allow_clients,
        boot_files=boot_files,
        expendable_exchanges=[key for key in policy.transient_exchanges if name_exchange(*key).name in policy.agreed],
    )
    return Inspection(
        policy=policy,
        load_host=load_host,
        state=state,
        expectations=expectations,
        traffic=traffic,
        load=load,
        router_id=_find_router_id(policy),
        unexplained=tuple(_list_unexplained_addresses(policy)),
    )


def require_no_traffic(inspection: Inspection) -> None:
    """Take a second look at the counters, and raise UserInputError if any has risen."""
    earlier = inspection.traffic
    watch_for(max(0.0, earlier.comparable_at - clock.now()), "traffic of other clients")
    later = read_traffic(inspection.policy.brokers[0].survey.evaluate)
    if active := later.list_active_since(earlier):
        got = f"other clients, which have sent or fetched messages through {format_list(active, MAX_SHOWN)}"
        raise UserInputError("servers", got, "a cluster without other clients", STOP_CLIENTS)


def _find_gateways(hosts: Sequence[Server], load_host: LoadHost) -> list[Server]:
    """Return the servers from which an SSH connection of the run arrives: jump hosts, or the run's own machine."""
    sources = {load_host.ssh.peer_address}
    sources.update(host.ssh.peer_address for host in hosts)
    return [host for host in hosts if not sources.isdisjoint(host.survey.all_addresses)]


def _require_confirmed_cluster(policy: FaultPolicy) -> None:
    """Raise UserInputError if ``--confirm`` names another cluster.

    Any broker's answer counts, because without a cluster_name each node reports a name of its own.
    """
    settings = policy.settings
    names = [broker.survey.cluster for broker in policy.brokers]
    if settings.confirm is not None and settings.confirm not in names:
        remedy = f"check that the hosts in {shlex.quote(str(settings.servers))} are the ones that you mean. {UNCHANGED}"
        raise UserInputError("--confirm", repr(settings.confirm), f"the name of their cluster, {names[0]!r}", remedy)


def _require_no_traces(hosts: Sequence[Server], settings: Settings) -> None:
    if namesakes := list_namesakes([host.survey for host in hosts]):
        got = f"{format_list(namesakes, 5)}, without the mark of a run"
        expected = "no user or virtual host with a name that runs use"
        remedy = (
            "give yours other names. Remove what an older version of rmqha has left with rabbitmqctl delete_vhost "
            f"and delete_user. {UNCHANGED}"
        )
        raise UserInputError("servers", got, expected, remedy)
    if traces := list_traces(hosts):
        remedy = f"wait for the other run, or run: rmqha clean --servers {shlex.quote(str(settings.servers))}"
        raise UserInputError("servers", format_list(traces, 5), "no trace of another run", remedy)


def _require_healthy_stack(policy: FaultPolicy) -> None:
    problems = [*_list_broker_problems(policy), *_list_balancer_problems(policy)]
    if problems:
        raise UserInputError("servers", "; ".join(problems), "a healthy stack", f"repair it. {UNCHANGED}")


def _read_agreed_load(settings: Settings) -> Load:
    stated = read_load(settings.agreement) if settings.agreement else None
    return stated or Load()


def _require_room(policy: FaultPolicy, load: Load) -> None:
    shortages = list(list_shortages(policy.brokers, load))
    if not shortages:
        return
    remedy = "free memory or disk space on these hosts, or test a copy with rmqha verify"
    if load != Load():
        remedy = f"state a smaller load in the agreement, {remedy}"
    expected = f"room for the test's messages: {describe_backlog(load)}"
    raise UserInputError("servers", "; ".join(shortages), expected, f"{remedy}. {UNCHANGED}")


def _list_broker_problems(policy: FaultPolicy) -> Iterator[str]:
    for broker in policy.brokers:
        facts = broker.survey.broker
        for node in facts["members"]:
            if node not in facts["running"]:
                yield f"{broker} does not see {node}"
        for node in facts["partitions"]:
            yield f"{broker} is partitioned from {node}"
        if facts["alarms"]:
            yield f"{broker} sees a resource alarm"


def _list_balancer_problems(policy: FaultPolicy) -> Iterator[str]:
    """Describe each broker that a balancer reports as DOWN, and a VIP without exactly one holder."""
    pages = on_each(policy.balancers, lambda host: (host.haproxy.states(), host.haproxy.addresses()))
    for balancer, (states, addresses) in zip(policy.balancers, pages, strict=True):
        for name, address in addresses.items():
            if states.get(name) == "DOWN" and policy.readers[balancer].brokers.include(address):
                yield f"{balancer} reports {name} as DOWN"

    vip = policy.topology.vip
    holders = [str(balancer) for balancer in policy.balancers if vip in balancer.survey.addresses]
    if vip and len(holders) != 1:
        names = " and ".join(holders) or "no host"
        yield f"the VIP {vip} is held by {names}"


def _require_no_connections(policy: FaultPolicy, traffic: Traffic) -> None:
    clients: Counter[str] = Counter()
    for broker in policy.brokers:
        clients.update(broker.survey.broker["clients"])
    if clients:
        names = [f"{name} ({count})" for name, count in clients.items()]
        got = f"other clients: {format_list(names, 5)}"
        raise UserInputError("servers", got, "a cluster without other clients", STOP_CLIENTS)
    if traffic.blind_nodes:
        got = f"no message statistics on {', '.join(traffic.blind_nodes)}"
        remedy = f"enable the management plugin's metrics collector and rates, or add --allow-clients. {UNCHANGED}"
        raise UserInputError("servers", got, "counters that show whether the cluster is in use", remedy)


def _require_known_names(policy: FaultPolicy) -> None:
    """Raise UserInputError if ``--also-affect`` names something that not even a reboot of every host would reach."""
    reached = policy.list_affected([FaultKind.REBOOT], list(policy.readers))
    known = sorted({affected.name for affected in reached})
    if unknown := sorted(policy.agreed.difference(known)):
        expected = ", ".join(known) or "no name, because the faults reach nothing outside the stack"
        remedy = suggest(unknown[0], known, "copy the names from a run without --confirm")
        raise UserInputError("--also-affect", ", ".join(unknown), expected, f"{remedy}. {UNCHANGED}")


def _read_boot_files(policy: FaultPolicy) -> list[BootFile]:
    surveys = [broker.survey for broker in policy.brokers]
    # One task reads all brokers. on_each reports its failure in the same way as any other problem on the servers.
    [boot_files] = on_each([surveys], read_boot_files, f"correct that. {UNCHANGED}")
    return boot_files


def _require_state_survives_restarts(policy: FaultPolicy, state: ForeignState, boot_files: Sequence[BootFile]) -> None:
    changes = [*_list_imports(state, boot_files), *_list_lagging_mirrors(state), *_list_runtime_states(policy)]
    if changes:
        got = format_items("state that a restart would change:", changes)
        raise UserInputError("servers", got, "none", f"correct each, and repeat the run. {UNCHANGED}")


def _list_imports(state: ForeignState, boot_files: Sequence[BootFile]) -> Iterator[str]:
    """Describe what each boot file would change, once for all hosts on which that is the same."""
    hosts: dict[tuple[str, str], list[str]] = {}
    for file in boot_files:
        if contradictions := list(list_contradictions(file, state.definitions)):
            changes = format_list(contradictions, MAX_SHOWN, "; ")
            hosts.setdefault((file.path, changes), []).append(file.host)
    for (path, changes), names in hosts.items():
        yield f"{path} is imported at each boot of {', '.join(names)}, and would {changes}. Bring the file up to date"


def _list_lagging_mirrors(state: ForeignState) -> Iterator[str]:
    queues = [describe("queue", queue["vhost"], queue["name"]) for queue in state.queues if will_not_synchronise(queue)]
    if queues:
        remedy = "Empty them, or add ha-sync-mode: automatic to their policy"
        names = format_list(queues, MAX_SHOWN)
        yield f"the mirrors of {names} hold messages, and would not synchronise again. {remedy}"


def _list_runtime_states(policy: FaultPolicy) -> Iterator[str]:
    for balancer in policy.balancers:
        if policy.list_unagreed([FaultKind.HAPROXY], [balancer]):
            continue  # this HAProxy is never restarted
        for change in policy.runtime_states[balancer]:
            yield f"{change}. Undo that, or write it into haproxy.cfg"


def _find_router_id(policy: FaultPolicy) -> int | None:
    configurations = [policy.readers[balancer].read_routers() for balancer in policy.balancers]
    ids = sorted({routers.router_id for routers in configurations if routers})
    if len(ids) > 1:
        values = " and ".join(str(router_id) for router_id in ids)
        got = f"the values {values} of virtual_router_id for the VIP"
        raise UserInputError("servers", got, "one on all balancers", f"correct keepalived.conf. {UNCHANGED}")
    return ids[0] if ids else None


def _list_movable_addresses(policy: FaultPolicy) -> set[str]:
    """Return the addresses that may end up on another host: the VIP, and those that the operator has agreed to."""
    movable = {policy.topology.vip or ""}
    for balancer in policy.balancers:
        if routers := policy.readers[balancer].read_routers():
            movable.update(_list_agreed_addresses(routers, policy.agreed))
    return movable


def _list_agreed_addresses(routers: VirtualRouters, agreed: frozenset[str]) -> Iterator[str]:
    """Yield the VIPs that ``--also-affect`` names, either as ``address:192.0.2.9`` or as ``vrrp:INSTANCE``."""
    for address in routers.own.vips:
        if name_address(address, description="").name in agreed:
            yield address
    for instance in routers.others:
        if name_instance(instance).name in agreed:
            yield from instance.vips


def _list_unexplained_addresses(policy: FaultPolicy) -> Iterator[str]:
    for host, reader in policy.readers.items():
        for address in reader.list_unexplained_addresses():
            yield f"{address} on {host}"
