"""Works out which brokers a folder of server files describes, and what they are called.

Up to three sources name the brokers, each in its own way: the sub-folders, the nodes of peer discovery, and the
proxies' servers. They are read in this order, and each name either matches a known broker or adds one.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.haproxy.binds import DEFAULT_MANAGEMENT_PORTS
from pytest_rmqha.formats.rabbitmq.broker_environment import YES, get_variable
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports, management_ports, plugin_ports
from pytest_rmqha.importers.common.accounting import describe_unserved_brokers
from pytest_rmqha.importers.common.discovery import find_peers
from pytest_rmqha.importers.overrides import StatedRole
from pytest_rmqha.importers.servers.folder.main_files import BROKER_KINDS
from pytest_rmqha.importers.servers.members import cross_checks
from pytest_rmqha.importers.servers.members.matching import add_broker, match_peers, match_servers
from pytest_rmqha.importers.servers.members.members import (
    SHARED_FILES_ONLY,
    DraftMember,
    Members,
    adds_domain,
)
from pytest_rmqha.importers.servers.members.upstreams import UpstreamServer, list_amqp_servers, list_servers_on_ports

DEFAULT_DOMAIN = "example.org"
_Item = TypeVar("_Item")


@dataclass(frozen=True)
class _NamedHosts:
    """The hosts that the files name as brokers."""

    peers: list[str]  # from peer discovery
    amqp_servers: list[UpstreamServer]  # of all proxies together
    amqp_servers_by_proxy: dict[str, list[UpstreamServer]]
    other_servers: list[UpstreamServer]  # for the management API or another plugin


def add_brokers(members: Members) -> None:
    """Add the brokers to the members, which already have their proxies. Report where the sources disagree."""
    folders = members.list_hosts_with(BROKER_KINDS)
    for name in dict.fromkeys(folders + members.overrides.list_names(StatedRole.BROKER)):
        add_broker(members, name)
    file_sets = _list_file_sets(members)
    cross_checks.check_erlang_syntax(members, file_sets)

    named = _list_named_hosts(members, file_sets, has_folders=bool(folders))
    if len(folders) == 1 and _is_folder_for_all_brokers(members.brokers[0], named):
        _share_folder(members, folders[0])
    _match_named_hosts(members, named)

    # An ignored broker still accounts for the servers and the peers that name it.
    cross_checks.check_servers(members, named.amqp_servers + named.other_servers)
    cross_checks.check_peers(members, file_sets)
    members.brokers = [broker for broker in members.brokers if not members.check_ignored(broker)]
    _check_remaining_brokers(members, named)
    _note_unserved_brokers(members, named.amqp_servers)

    for broker in members.brokers:
        if _needs_domain(broker):
            broker.hostname = _choose_long_name(members, broker)


def _list_file_sets(members: Members) -> list[MemberFiles]:
    """Return the RabbitMQ files of each known broker, or the shared ones if no broker is known yet."""
    if members.brokers:
        return [broker.files for broker in members.brokers]
    return [members.create(SHARED_FILES_ONLY, "broker").files]


def _list_named_hosts(members: Members, file_sets: Sequence[MemberFiles], *, has_folders: bool) -> _NamedHosts:
    peers = _merge_distinct(find_peers(files) for files in file_sets)
    servers_by_proxy = {proxy.name: list_amqp_servers(proxy, amqp_ports(file_sets)) for proxy in members.proxies}
    amqp_servers = _merge_distinct(servers_by_proxy.values())
    other_servers = list_servers_on_ports(members.proxies, DEFAULT_MANAGEMENT_PORTS)

    is_any_broker_named = has_folders or peers or amqp_servers or other_servers
    if not is_any_broker_named:  # as a last resort, any port of a plugin counts
        ports = {*management_ports(file_sets), *plugin_ports(file_sets)}
        other_servers = list_servers_on_ports(members.proxies, ports)
    if members.is_copy:  # an unset variable is a gap, and the copy leaves out its server
        other_servers = [server for server in other_servers if "$" not in server.host]
    return _NamedHosts(
        peers=peers, amqp_servers=amqp_servers, amqp_servers_by_proxy=servers_by_proxy, other_servers=other_servers
    )


def _match_named_hosts(members: Members, named: _NamedHosts) -> None:
    """Find the broker of each named host. A source adds brokers only if no better one lists the whole cluster."""
    match_peers(members, named.peers)

    has_peer_list = len(named.peers) > 1
    match_servers(members, named.amqp_servers, other_servers=named.other_servers, may_add=not has_peer_list)

    has_better_list = has_peer_list or bool(named.amqp_servers)
    match_servers(members, named.other_servers, may_add=not has_better_list)


def _check_remaining_brokers(members: Members, named: _NamedHosts) -> None:
    cross_checks.check_amqp_ports(members, named.amqp_servers)
    cross_checks.check_other_ports(members, named.other_servers)
    if not named.peers:
        cross_checks.check_single_cluster(members, named.amqp_servers_by_proxy)


def _note_unserved_brokers(members: Members, servers: Sequence[UpstreamServer]) -> None:
    served = [members.find_broker(server.host) for server in servers if not server.is_disabled]
    unserved = [broker.name for broker in members.brokers if broker not in served]
    if servers and unserved:
        members.notes.assume(describe_unserved_brokers(unserved))


def _merge_distinct(groups: Iterable[Iterable[_Item]]) -> list[_Item]:
    return list(dict.fromkeys(itertools.chain.from_iterable(groups)))


def _is_folder_for_all_brokers(broker: DraftMember, named: _NamedHosts) -> bool:
    """Return whether the only broker folder is for all brokers: the files name several hosts, but not this one."""
    names = list(named.peers)
    for server in named.amqp_servers + named.other_servers:
        names += [server.label, server.host]
    if any(broker.is_called(name) for name in names):
        return False
    server_hosts = {server.host for server in named.amqp_servers or named.other_servers}
    return len(named.peers) > 1 or len(server_hosts) > 1


def _share_folder(members: Members, folder: str) -> None:
    """Give a folder's files to all brokers, and start again with only those that rmqha.yaml names."""
    members.notes.assume(f"All brokers use the RabbitMQ files of {folder}, which names none of them.")
    members.layout.share_broker_files(folder)
    members.brokers = [add_broker(members, name) for name in members.overrides.list_names(StatedRole.BROKER)]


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
