"""Decides which broker each name in peer discovery or in a proxy's files stands for.

One broker may be the sub-folder ``node1``, the peer ``rabbit@mq-a`` and the proxy's ``server a 198.18.0.1:5672``. Names
and addresses are compared first. What is left is paired in order, with a note for the user, or becomes a new broker.

A match is recorded on the broker, as an alias and perhaps as its address, so that ``Members.find_broker`` finds it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.importers.common.discovery import HOST_NAME, strip_domain
from pytest_rmqha.importers.servers.members import cross_checks
from pytest_rmqha.importers.servers.members.members import DraftMember, Members, adds_domain, find_member
from pytest_rmqha.importers.servers.members.upstreams import UpstreamServer


def match_peers(members: Members, peers: Sequence[str]) -> None:
    """Find or add the broker of each host that peer discovery lists."""
    any_name_matches = any(members.find_broker(peer) for peer in peers)
    if len(peers) == len(members.brokers) and not any_name_matches:  # folders node1 and node2, peers mq-a and mq-b
        for broker, peer in zip(members.brokers, sorted(peers), strict=True):
            _match_by_order(members, broker, peer, "peer discovery")
    cross_checks.check_folders_match_peers(members, peers)

    for peer in peers:
        known_broker = members.find_broker(peer)
        broker = add_broker(members, peer) if known_broker is None else known_broker
        broker.aliases.append(peer)
        if _is_better_hostname(members, broker, peer):
            broker.hostname = peer


def _is_better_hostname(members: Members, broker: DraftMember, peer: str) -> bool:
    """Return whether the peer's name is more complete than the broker's, or the broker's is only a guess."""
    is_stated = broker.name in members.host_folders and broker.tree.read_system_file("/etc/hostname") is not None
    if is_ipv4(peer) or adds_domain(broker.hostname, peer):
        return False
    return adds_domain(peer, broker.hostname) or not is_stated


def match_servers(
    members: Members, servers: Sequence[UpstreamServer], *, other_servers: Sequence[UpstreamServer] = (), may_add: bool
) -> None:
    """Find each server's broker by name, or else by order, or else add one if ``may_add``.

    A server that contradicts the other files gets no broker, and is reported later. ``other_servers`` are those of the
    proxies' other backends, such as that for the management API.
    """
    servers = [server for server in servers if HOST_NAME.fullmatch(server.host)]
    matched_brokers = set()
    for server in servers:
        if broker := _match_by_name(members, server):
            matched_brokers.add(broker)

    unmatched = {server.host: server for server in servers if not members.find_broker(server.host)}
    free_brokers = _list_free_brokers(members, matched_brokers, unmatched.keys())
    if len(free_brokers) != len(unmatched):
        free_brokers = _drop_brokers_of_other_backends(members, free_brokers, other_servers)

    for host, server in unmatched.items():
        if _match_by_name(members, server):  # an earlier server may have supplied the missing name
            continue
        if free_brokers and _may_match_by_order(members, unmatched.keys()):
            _match_by_order(members, free_brokers.pop(0), host, "the proxy's servers")
        elif may_add and not members.find_broker(server.label):
            _add_broker_for_server(members, server)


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


def _list_free_brokers(members: Members, matched: Collection[DraftMember], hosts: Collection[str]) -> list[DraftMember]:
    """Return the brokers that the unmatched ``hosts`` may stand for.

    For example, 198.18.0.1 and 198.18.0.2 may stand for the folders mq1 and mq2, if those state no address.
    """
    if _is_any_address_known(members, hosts):
        return [broker for broker in members.brokers if broker not in matched and not broker.address]
    if matched:  # the proxy uses the brokers' own names, so the remaining names are those of other hosts
        return []
    return list(members.brokers)


def _may_match_by_order(members: Members, hosts: Collection[str]) -> bool:
    """Return whether to pair the hosts with brokers. Mere names are paired only if there is one for each broker."""
    return _is_any_address_known(members, hosts) or len(hosts) == len(members.brokers)


def _is_any_address_known(members: Members, hosts: Collection[str]) -> bool:
    return any(is_ipv4(members.resolve(host)) for host in hosts)


def _drop_brokers_of_other_backends(
    members: Members, brokers: Sequence[DraftMember], other_servers: Sequence[UpstreamServer]
) -> list[DraftMember]:
    """Leave out each broker that has no folder and that another backend names, because it is an additional one."""
    additional_names = {server.host for server in other_servers if server.host not in members.host_folders}
    return [broker for broker in brokers if broker.name not in additional_names]


def _match_by_order(members: Members, broker: DraftMember, host: str, source: str) -> None:
    members.notes.assume(f"{host} in {source} is the broker {broker.name}; they were matched by their order.")
    _add_alias(members, broker, host)


def _add_alias(members: Members, broker: DraftMember, host: str) -> None:
    broker.aliases.append(host)
    broker.claim_address([members.resolve(host)], members.brokers)


def _add_broker_for_server(members: Members, server: UpstreamServer) -> None:
    """Add a broker that only a proxy names. If that states an address, the server's label makes a better name."""
    label = strip_domain(server.label).replace("_", "-")
    is_label_usable = bool(label) and label[0].isalpha() and not members.find_broker(label)
    lacks_name = is_ipv4(server.host) and server.host not in members.host_folders
    name = label if lacks_name and is_label_usable else server.host

    broker = add_broker(members, name)
    broker.aliases.append(server.host)
    broker.claim_address([server.host], members.brokers)


def add_broker(members: Members, name: str) -> DraftMember:
    """Add and return the broker with this name or address. It may share its host with a proxy."""
    proxy = find_member(name, members.proxies)
    broker = members.create(_choose_folder(members, name, proxy), "broker")
    broker.aliases.append(name)
    if broker.name in members.host_folders:
        _adopt_configured_identity(members, broker)
    if proxy:
        broker.claim_address([proxy.address], members.brokers)
    members.brokers.append(broker)
    return broker


def _choose_folder(members: Members, name: str, proxy: DraftMember | None) -> str:
    """Return the sub-folder of the host with this name, or else the name itself."""
    if is_ipv4(name):
        return name
    if proxy and proxy.name in members.host_folders:
        return proxy.name
    for folder in members.host_folders:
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
    for setting in read_settings(broker.files).with_prefix("listeners."):
        addresses.append(setting.value.partition(":")[0])
    broker.claim_address(addresses, members.brokers)
