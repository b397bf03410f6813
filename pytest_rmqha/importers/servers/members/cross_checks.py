"""Reports where the sub-folders, peer discovery and the proxies' servers disagree about the brokers."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pytest_rmqha.base.text.advice import (
    advise,
)
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.importers.common.discovery import HOST_NAME, explain_repeated_peer, uses_node_list
from pytest_rmqha.importers.overrides import StatedRole, draft_roles
from pytest_rmqha.importers.servers.members.members import DraftMember, Members
from pytest_rmqha.importers.servers.members.upstreams import UpstreamServer
from pytest_rmqha.model.topology import AMQP
from pytest_rmqha.rules.preflight.peers import NODES


def check_erlang_syntax(members: Members, file_sets: Sequence[MemberFiles]) -> None:
    """Report a rabbitmq.config that cannot be parsed, because it may be the file that lists the nodes."""
    for files in file_sets:
        for file, line, reason in read_settings(files).unparsed:
            if file.name == "rabbitmq.config":
                error = UserInputError(file.where(line), f"a file that {reason}", "Erlang terms", "correct the syntax")
                members.problems.add(error, decisive=True)


def check_folders_match_peers(members: Members, peers: Sequence[str]) -> None:
    """Report if a peer has no sub-folder while a sub-folder is no peer. The two are probably the same host."""
    roles = members.overrides.roles
    listed = {members.find_broker(peer) for peer in peers}
    absent = [peer for peer in peers if not members.find_broker(peer) and peer not in roles]
    unlisted = [broker.name for broker in members.brokers if broker not in listed and broker.name not in roles]
    if absent and unlisted:
        got = f"{', '.join(absent)} without a sub-folder, and the sub-folder {', '.join(unlisted)} without a node"
        remedy = f"correct the nodes, or rename each sub-folder after its host ({unlisted[0]} to {absent[0]})"
        members.problems.add(UserInputError("peer discovery", got, "the same hosts in both", remedy))


def check_peers(members: Members, file_sets: Sequence[MemberFiles]) -> None:
    """Report the nodes of peer discovery that got no broker of their own."""
    for files in file_sets:
        if uses_node_list(files):
            _check_node_list(members, files)


def _check_node_list(members: Members, files: MemberFiles) -> None:
    name_by_broker: dict[DraftMember | None, str] = {}
    for setting in read_settings(files).with_prefix(NODES):
        what = f"peer in {setting.file.where(setting.line)}"
        node = setting.value.strip("\"'")
        name, _, host = node.partition("@")
        if not HOST_NAME.fullmatch(host):
            members.problems.add(UserInputError(what, node, "NAME@HOST", "write the node's name, as in rabbit@mq1"))
            continue
        first_name = name_by_broker.setdefault(members.find_broker(host), name)
        if name != first_name:
            members.problems.add(_explain_shared_host(what, f"{node}, a second node on its host"))


def check_servers(members: Members, servers: Sequence[UpstreamServer]) -> None:
    """Report the servers that got no broker, unless they are ignored or disabled."""
    unknown_hosts: dict[str, str] = {}
    for server in servers:
        if members.find_broker(server.host):
            continue
        ignored_names = {server.host, server.label}.intersection(members.overrides.list_names(StatedRole.IGNORE))
        if ignored_names or server.is_disabled:
            members.ignorable_names.update(ignored_names)
            members.notes.assume(f"The proxy's server {server.host} is none of the brokers, so nothing answers there.")
        elif HOST_NAME.fullmatch(server.host):
            unknown_hosts.setdefault(server.host, server.where)
        else:
            remedy = "write the broker's name or address, or set the variables in the host's etc/default/haproxy"
            members.problems.add(
                UserInputError(f"server in {server.where}", server.host, "a host name or an IPv4 address", remedy)
            )
    for host, place in list(unknown_hosts.items()):
        if other_file := _find_file_without(host, servers):
            members.problems.add(_explain_stale_server(host, place, other_file, members.brokers), decisive=True)
            del unknown_hosts[host]
    if unknown_hosts:
        repeated_peer = explain_repeated_peer([broker.files for broker in members.brokers], unknown_hosts)
        members.problems.add(repeated_peer or _explain_unknown_hosts(unknown_hosts, members.brokers))


def _find_file_without(host: str, servers: Sequence[UpstreamServer]) -> str:
    """Return the file of a proxy that has as many hosts as the one with this host, but another in its place."""
    hosts_by_file: dict[str, set[str]] = {}
    for server in servers:
        hosts_by_file.setdefault(server.where.rpartition(":")[0], set()).add(server.host)
    own_hosts = next(hosts for hosts in hosts_by_file.values() if host in hosts)
    for file, hosts in hosts_by_file.items():
        if own_hosts - hosts == {host} and len(hosts) == len(own_hosts) > 1:
            return file
    return ""


def _explain_stale_server(host: str, place: str, other_file: str, brokers: Sequence[DraftMember]) -> UserInputError:
    remedy = f"correct this line, and any other with {host}, as in {other_file}"
    note = f"If the line is right, state 'roles: {{{host}: broker}}' or 'roles: {{{host}: ignore}}' in rmqha.yaml"
    expected = f"one of the brokers {_list_brokers(brokers)}"
    error = UserInputError(f"server in {place}", host, expected, remedy, note=note, overridable=True)
    file, _, line = place.rpartition(":")
    error.locations = (Location(file, int(line), f"{host} is none of the brokers", fix=remedy),)
    return error


def _list_brokers(brokers: Sequence[DraftMember]) -> str:
    return ", ".join(f"{broker.name} {broker.address}".strip() for broker in brokers)


def _explain_unknown_hosts(place_by_host: Mapping[str, str], brokers: Sequence[DraftMember]) -> UserInputError:
    got = ", ".join(f"{host} ({place})" for host, place in place_by_host.items())
    alternatives = [
        advise(draft_roles(place_by_host, StatedRole.BROKER), when="if they belong to the cluster"),
        advise(draft_roles(place_by_host, StatedRole.IGNORE), when="if nothing answers there"),
    ]
    note = "Otherwise, correct each server"
    return UserInputError("the proxy's servers", got, f"the brokers {_list_brokers(brokers)}", alternatives, note=note)


def check_amqp_ports(members: Members, servers: Sequence[UpstreamServer]) -> None:
    """Report AMQP ports that imply several brokers on one host, or settings that the folder lacks."""
    for broker, own_servers in _group_by_broker(members, servers).items():
        got = _describe_ports(broker, own_servers)
        uses_default_port = any(server.port == AMQP.port for server in own_servers)
        if _has_backend_with_several_ports(own_servers):
            members.problems.add(_explain_shared_host("AMQP servers", got), decisive=True)
        elif not uses_default_port and not broker.has_settings:
            expected = "port 5672, because the folder has no RabbitMQ settings for this broker"
            members.problems.add(UserInputError("AMQP server", got, expected, "add the broker's rabbitmq.conf"))


def check_other_ports(members: Members, servers: Sequence[UpstreamServer]) -> None:
    """Report ports of the management API or of another plugin that imply several brokers on one host."""
    for broker, own_servers in _group_by_broker(members, servers).items():
        if _has_backend_with_several_ports(own_servers):
            got = _describe_ports(broker, own_servers)
            members.problems.add(_explain_shared_host("servers", got), decisive=True)


def _group_by_broker(members: Members, servers: Sequence[UpstreamServer]) -> dict[DraftMember, list[UpstreamServer]]:
    """Return the servers of each broker that has any."""
    servers_by_broker = {}
    for broker in members.brokers:
        own_servers = [server for server in servers if members.find_broker(server.host) is broker]
        if own_servers:
            servers_by_broker[broker] = own_servers
    return servers_by_broker


def _describe_ports(broker: DraftMember, servers: Sequence[UpstreamServer]) -> str:
    ports = sorted({server.port for server in servers})
    port_list = " and ".join(str(port) for port in ports)
    return f"{broker.name} on port {port_list}"


def _has_backend_with_several_ports(servers: Sequence[UpstreamServer]) -> bool:
    if not servers[0].backend:  # the backends of nginx are not told apart
        return False
    ports_by_backend = defaultdict(set)
    for server in servers:
        ports_by_backend[server.backend].add(server.port)
    return any(len(ports) > 1 for ports in ports_by_backend.values())


def _explain_shared_host(what: str, got: str) -> UserInputError:
    remedy = "test the files of a deployment that has a host for each broker"
    return UserInputError(what, got, "one broker on each host", remedy)


def check_single_cluster(members: Members, servers_by_proxy: Mapping[str, Sequence[UpstreamServer]]) -> None:
    """Report proxies that serve separate clusters, as in a folder with both staging and production."""
    clusters = {}
    for proxy, servers in servers_by_proxy.items():
        brokers = {members.find_broker(server.host) for server in servers}
        brokers.discard(None)
        if len(brokers) > 1:
            clusters[proxy] = brokers

    for proxy, other_proxy in itertools.combinations(clusters, 2):
        if clusters[proxy].isdisjoint(clusters[other_proxy]):
            got = f"{proxy} and {other_proxy}, which have no broker in common"
            error = UserInputError("proxies", got, "one cluster", "name the folder of one environment")
            members.problems.add(error, decisive=True)
