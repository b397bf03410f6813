"""Works out which brokers a folder of server files describes, and what they are called.

Up to three sources name the brokers, each in its own way: the sub-folders, the nodes of peer discovery, and the
proxies' servers. They are read in this order, and each name either matches a known broker or adds one.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from pytest_rmqha.config.deployment.discovery import HOST_NAME, find_peers, strip_domain
from pytest_rmqha.config.deployment.overrides import StatedRole
from pytest_rmqha.config.deployment.servers import cross_checks
from pytest_rmqha.config.deployment.servers.layout import BROKER_KINDS
from pytest_rmqha.config.deployment.servers.members import DraftMember, Members, adds_domain, find_member
from pytest_rmqha.config.deployment.servers.upstreams import UpstreamServer, list_amqp_servers, list_servers_on_ports
from pytest_rmqha.config.haproxy.binds import DEFAULT_MANAGEMENT_PORTS
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.rabbitmq.broker_environment import YES, get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, amqp_ports, management_ports, plugin_ports
from pytest_rmqha.config.source.config_file import MemberFiles

DEFAULT_DOMAIN = "example.org"
_Item = TypeVar("_Item")


@dataclass(frozen=True)
class _BrokerClues:
    """The hosts that the files name as brokers."""

    peers: list[str]  # from peer discovery
    amqp_servers: list[UpstreamServer]  # of all proxies together
    amqp_servers_by_proxy: dict[str, list[UpstreamServer]]
    other_servers: list[UpstreamServer]  # for the management API or another plugin


def add_brokers(members: Members) -> None:
    """Add the brokers to the members, which already have their proxies. Report where the sources disagree."""
    folders = members.list_hosts_with(BROKER_KINDS)
    for name in dict.fromkeys(folders + members.overrides.list_names(StatedRole.BROKER)):
        _add_broker(members, name)
    file_sets = [broker.files for broker in members.brokers]
    if not file_sets:  # only the shared files
        file_sets = [members.create("", "broker").files]
    cross_checks.check_erlang_syntax(members, file_sets)

    clues = _gather_clues(members, file_sets, has_folders=bool(folders))
    if len(folders) == 1 and _stands_for_all(members.brokers[0], clues):
        _share_folder(members, folders[0])
    _match_clues(members, clues)

    # An ignored broker still accounts for the servers and the peers that name it.
    cross_checks.check_servers(members, clues.amqp_servers + clues.other_servers)
    cross_checks.check_peers(members, file_sets)
    members.brokers = [broker for broker in members.brokers if not members.check_ignored(broker)]
    _check_remaining_brokers(members, clues)

    for broker in members.brokers:
        if _needs_domain(broker):
            broker.hostname = _choose_long_name(members, broker)


def _gather_clues(members: Members, file_sets: Sequence[MemberFiles], *, has_folders: bool) -> _BrokerClues:
    peers = _merge_distinct(find_peers(files) for files in file_sets)
    servers_by_proxy = {proxy.name: list_amqp_servers(proxy, amqp_ports(file_sets)) for proxy in members.proxies}
    amqp_servers = _merge_distinct(servers_by_proxy.values())
    other_servers = list_servers_on_ports(members.proxies, DEFAULT_MANAGEMENT_PORTS)

    has_any_clue = has_folders or peers or amqp_servers or other_servers
    if not has_any_clue:  # as a last resort, any port of a plugin counts
        ports = {*management_ports(file_sets), *plugin_ports(file_sets)}
        other_servers = list_servers_on_ports(members.proxies, ports)
    return _BrokerClues(
        peers=peers, amqp_servers=amqp_servers, amqp_servers_by_proxy=servers_by_proxy, other_servers=other_servers
    )


def _match_clues(members: Members, clues: _BrokerClues) -> None:
    """Find the broker of each named host. A source adds brokers only if no better one lists the whole cluster."""
    _match_peers(members, clues.peers)

    has_peer_list = len(clues.peers) > 1
    _match_servers(members, clues.amqp_servers, other_servers=clues.other_servers, may_add=not has_peer_list)

    has_better_list = has_peer_list or bool(clues.amqp_servers)
    _match_servers(members, clues.other_servers, other_servers=[], may_add=not has_better_list)


def _check_remaining_brokers(members: Members, clues: _BrokerClues) -> None:
    cross_checks.check_ports(members, clues.amqp_servers, is_amqp=True)
    cross_checks.check_ports(members, clues.other_servers, is_amqp=False)
    if not clues.peers:
        cross_checks.check_single_cluster(members, clues.amqp_servers_by_proxy)


def _merge_distinct(groups: Iterable[Iterable[_Item]]) -> list[_Item]:
    return list(dict.fromkeys(itertools.chain.from_iterable(groups)))


def _add_broker(members: Members, name: str) -> DraftMember:
    """Add and return the broker with this name or address. It may share its host with a proxy."""
    proxy = find_member(name, members.proxies)
    broker = members.create(_choose_folder(members, name, proxy), "broker")
    broker.aliases.append(name)
    if broker.name in members.places:
        _adopt_configured_identity(members, broker)
    if proxy:
        broker.claim_address([proxy.address], members.brokers)
    members.brokers.append(broker)
    return broker


def _choose_folder(members: Members, name: str, proxy: DraftMember | None) -> str:
    """Return the sub-folder of the host with this name, or else the name itself."""
    if is_ipv4(name):
        return name
    if proxy and proxy.name in members.places:
        return proxy.name
    for folder in members.places:
        if adds_domain(name, folder):
            return folder
    return name


def _adopt_configured_identity(members: Members, broker: DraftMember) -> None:
    """Take a further name and the address from the broker's node name and listeners."""
    node_name, _ = get_variable("NODENAME", broker.files, broker.files.environment)
    _, _, node_host = node_name.partition("@")
    is_usable_name = HOST_NAME.fullmatch(node_host) and not node_host.startswith(LOOPBACK)
    if is_usable_name and not members.find_broker(node_host):
        broker.aliases.append(node_host)

    addresses = [members.resolve(node_host)]
    for key, setting in read_settings(broker.files).values.items():
        if key.startswith("listeners."):
            addresses.append(setting.value.partition(":")[0])
    broker.claim_address(addresses, members.brokers)


def _stands_for_all(broker: DraftMember, clues: _BrokerClues) -> bool:
    """Return whether the only broker folder is for all brokers: the files name several hosts, but not this one."""
    names = list(clues.peers)
    for server in clues.amqp_servers + clues.other_servers:
        names += [server.label, server.host]
    if any(broker.is_called(name) for name in names):
        return False
    server_hosts = {server.host for server in clues.amqp_servers or clues.other_servers}
    return len(clues.peers) > 1 or len(server_hosts) > 1


def _share_folder(members: Members, folder: str) -> None:
    """Give a folder's files to all brokers, and start again with only those that rmqha.yaml names."""
    members.notes.assume(f"All brokers use the RabbitMQ files of {folder}, which names none of them.")
    members.layout.share_broker_files(folder)
    members.brokers = [_add_broker(members, name) for name in members.overrides.list_names(StatedRole.BROKER)]


def _match_peers(members: Members, peers: Sequence[str]) -> None:
    """Find or add the broker of each host that peer discovery lists."""
    any_name_matches = any(members.find_broker(peer) for peer in peers)
    if len(peers) == len(members.brokers) and not any_name_matches:  # folders node1 and node2, peers mq-a and mq-b
        for broker, peer in zip(members.brokers, sorted(peers), strict=True):
            _match_by_order(members, broker, peer, "peer discovery")
    cross_checks.check_folders_match_peers(members, peers)

    for peer in peers:
        known_broker = members.find_broker(peer)
        broker = _add_broker(members, peer) if known_broker is None else known_broker
        broker.aliases.append(peer)
        if _is_better_hostname(members, broker, peer):
            broker.hostname = peer


def _is_better_hostname(members: Members, broker: DraftMember, peer: str) -> bool:
    """Return whether the peer's name is more complete than the broker's, or the broker's is only a guess."""
    is_stated = broker.name in members.places and broker.tree.read_system_file("/etc/hostname") is not None
    if is_ipv4(peer) or adds_domain(broker.hostname, peer):
        return False
    return adds_domain(peer, broker.hostname) or not is_stated


def _match_by_order(members: Members, broker: DraftMember, host: str, source: str) -> None:
    members.notes.assume(f"{host} in {source} is the broker {broker.name}; they were matched by their order.")
    _add_alias(members, broker, host)


def _add_alias(members: Members, broker: DraftMember, host: str) -> None:
    broker.aliases.append(host)
    broker.claim_address([members.resolve(host)], members.brokers)


def _match_servers(
    members: Members, servers: Sequence[UpstreamServer], other_servers: Sequence[UpstreamServer], *, may_add: bool
) -> None:
    """Find each server's broker by name, or else by order, or else add one if ``may_add``.

    By order, ``server a 10.0.0.1`` and ``server b 10.0.0.2`` go to the folders mq1 and mq2, if those state no address.
    A server that contradicts the other files gets none, and is reported later.
    """
    servers = [server for server in servers if HOST_NAME.fullmatch(server.host)]
    matched_brokers = set()
    for server in servers:
        if broker := _match_by_name(members, server):
            matched_brokers.add(broker)

    unmatched = {server.host: server for server in servers if not members.find_broker(server.host)}
    has_addresses = any(is_ipv4(members.resolve(host)) for host in unmatched)
    free_brokers = _list_free_brokers(members, matched_brokers, for_addresses=has_addresses)
    if len(free_brokers) != len(unmatched):
        free_brokers = _drop_brokers_of_other_backends(members, free_brokers, other_servers)

    for host, server in unmatched.items():
        if _match_by_name(members, server):  # an earlier server may have supplied the missing name
            continue
        may_match_by_order = has_addresses or len(unmatched) == len(members.brokers)
        if free_brokers and may_match_by_order:
            _match_by_order(members, free_brokers.pop(0), host, "the proxy's servers")
        elif may_add and not members.find_broker(server.label):
            _add_broker_for_server(members, server)


def _drop_brokers_of_other_backends(
    members: Members, brokers: Sequence[DraftMember], other_servers: Sequence[UpstreamServer]
) -> list[DraftMember]:
    """Leave out each broker that has no folder and that another backend names, because it is an additional one."""
    additional_names = {server.host for server in other_servers if server.host not in members.places}
    return [broker for broker in brokers if broker.name not in additional_names]


def _match_by_name(members: Members, server: UpstreamServer) -> DraftMember | None:
    """Return the broker with the server's host, or else with its label. The host becomes one of its aliases."""
    broker = members.find_broker(server.host)
    if broker is None:
        broker = members.find_broker(server.label)
        if broker is None:
            return None
        if broker.address and is_ipv4(members.resolve(server.host)):  # the label fits, but the addresses differ
            return None
    _add_alias(members, broker, server.host)
    return broker


def _list_free_brokers(members: Members, matched: Collection[DraftMember], *, for_addresses: bool) -> list[DraftMember]:
    """Return the brokers that may be matched by order with the remaining addresses or names."""
    if for_addresses:
        return [broker for broker in members.brokers if broker not in matched and not broker.address]
    # If some names match, the proxy uses the brokers' own names, and the remaining ones are other hosts.
    return [] if matched else list(members.brokers)


def _add_broker_for_server(members: Members, server: UpstreamServer) -> None:
    """Add a broker that only a proxy names. If that states an address, the server's label makes a better name."""
    label = strip_domain(server.label).replace("_", "-")
    is_label_usable = bool(label) and label[0].isalpha() and not members.find_broker(label)
    lacks_name = is_ipv4(server.host) and server.host not in members.places
    name = label if lacks_name and is_label_usable else server.host

    broker = _add_broker(members, name)
    broker.aliases.append(server.host)
    broker.claim_address([server.host], members.brokers)


def _needs_domain(broker: DraftMember) -> bool:
    """Return whether a long node name lacks its domain. On a server, Erlang gets that from the resolver."""
    use_longname, _ = get_variable("USE_LONGNAME", broker.files, {})
    if use_longname.strip().lower() not in YES or "." in broker.hostname:
        return False
    node_name, _ = get_variable("NODENAME", broker.files, {})
    has_short_peers = any("." not in peer for peer in find_peers(broker.files))
    return "@" not in node_name and not has_short_peers


def _choose_long_name(members: Members, broker: DraftMember) -> str:
    for name in (*broker.names, *members.addresses):
        if adds_domain(name, broker.hostname):
            return name
    members.notes.assume(f"Node names are long and no file states a domain, so it is {DEFAULT_DOMAIN}.")
    return f"{broker.hostname}.{DEFAULT_DOMAIN}"
