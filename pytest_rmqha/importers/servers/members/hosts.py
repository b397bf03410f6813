"""Describes the hosts of a folder of server files, once each broker and proxy has its address.

A host gets its names, its interface, a hosts file, and the kernel setting that lets a standby HAProxy bind the VIP.
HAProxy does not start unless every name in its files resolves, so the hosts file also gets the *unknown names*: those
that belong to no broker or proxy, such as that of a log server.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pytest_rmqha.base.text.advice import (
    Draft,
    advise,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.formats.sysctl import NONLOCAL_BIND, find_nonlocal_bind
from pytest_rmqha.importers.common.network import (
    DEFAULT_INTERFACE,
    NOWHERE,
    find_interface,
    find_vip_interface,
    list_mergeable_interfaces,
)
from pytest_rmqha.importers.servers.members.members import DraftMember, Members, find_member
from pytest_rmqha.importers.servers.members.network import ServerNetwork, list_bound_hosts
from pytest_rmqha.importers.servers.members.upstreams import split_address
from pytest_rmqha.model.topology import HostSpec

_DEFAULT_HOSTS_FILE = "127.0.0.1 localhost\n"
_HOST_NAME = re.compile(r"\w[\w.-]*")
"""Matches ``mq1.example.org``, but not ``*`` or the path of a socket."""


def build_hosts(members: Members, network: ServerNetwork) -> tuple[HostSpec, ...]:
    """Return one host per address. The names by which HAProxy refers to a member become aliases of that member."""
    _report_shared_addresses(members, members.brokers)
    _report_shared_addresses(members, members.proxies)
    unknown_names_by_proxy = {}
    for proxy in members.proxies:
        unknown_names_by_proxy[proxy] = _add_aliases(members, proxy)

    members_by_address = defaultdict(list)
    for member in members.everyone:
        members_by_address[member.address].append(member)
    return tuple(
        _build_host(members, network, on_host, unknown_names_by_proxy) for on_host in members_by_address.values()
    )


def _report_shared_addresses(members: Members, group: Sequence[DraftMember]) -> None:
    for address in {member.address for member in group}:
        names = [member.name for member in group if member.address == address]
        if len(names) > 1:
            draft = Draft({"hosts": {name: {"address": "ADDRESS"} for name in names}})
            what = f"address of {' and '.join(names)}"
            members.problems.add(UserInputError(what, address, "a different address for each host", [advise(draft)]))


def _add_aliases(members: Members, proxy: DraftMember) -> list[str]:
    """Make the names in HAProxy's files aliases of their members, and return those that are no member's."""
    unknown_names = []
    for host in dict.fromkeys(_list_hosts_to_resolve(proxy)):
        if member := find_member(host, members.everyone):
            member.aliases.append(host)
        elif host and not is_ipv4(host) and not host.startswith(LOOPBACK):
            unknown_names.append(host)
    return unknown_names


def _list_hosts_to_resolve(proxy: DraftMember) -> list[str]:
    """Return the hosts that HAProxy resolves when it starts, those of its servers first."""
    server_addresses = []
    other_addresses = []
    for section in proxy.sections:
        for line in section.lines:
            match line.words:
                case ["server" | "peer" | "mailer", _label, address, *_]:
                    server_addresses.append(address)
                case ["log" | "bind", address, *_] if address not in ("global", "stdout", "stderr"):
                    other_addresses.append(address)
    return [split_address(address).host for address in server_addresses + other_addresses]


def _build_host(
    members: Members,
    network: ServerNetwork,
    on_host: Sequence[DraftMember],
    unknown_names_by_proxy: Mapping[DraftMember, list[str]],
) -> HostSpec:
    """Return the host of the members at one address: a broker, a proxy, or a broker followed by a proxy.

    The broker gives the host its name, and the proxy its network settings. A lone member takes both parts.
    """
    broker = on_host[0]
    proxy = on_host[-1]
    unknown_names = unknown_names_by_proxy.get(proxy, [])

    own_hosts_file = proxy.tree.read_system_file("/etc/hosts") or broker.tree.read_system_file("/etc/hosts")
    hosts_file = _complete_hosts_file(members, network, own_hosts_file, proxy, unknown_names)
    nonlocal_bind = _choose_nonlocal_bind(members, network, proxy, unknown_names)
    sysctls = ((NONLOCAL_BIND, nonlocal_bind),) if nonlocal_bind else ()
    return HostSpec(
        name=broker.hostname,
        address=broker.address,
        interface=_find_interface(members, network, proxy, on_host),
        aliases=_list_aliases(on_host, broker.hostname),
        hosts_file=hosts_file,
        sysctls=sysctls,
        supplied_names=_list_supplied_names(proxy, own_hosts_file),
        assumed_sysctls=() if proxy.tree.read_sysctl_files() else sysctls,
    )


def _list_supplied_names(proxy: DraftMember, own_hosts_file: ConfigFile | None) -> tuple[str, ...]:
    stated_names = own_hosts_file.bare_text.split() if own_hosts_file else []
    names = []
    for host in dict.fromkeys(_list_hosts_to_resolve(proxy)):
        is_name = _HOST_NAME.fullmatch(host) and not is_ipv4(host) and not host.startswith(LOOPBACK)
        if is_name and host not in stated_names:
            names.append(host)
    return tuple(names)


def _complete_hosts_file(
    members: Members, network: ServerNetwork, file: ConfigFile | None, proxy: DraftMember, unknown_names: Sequence[str]
) -> str:
    """Return the text of the host's own hosts file, with a line for each unknown name that it lacks."""
    text = "".join(f"{line}\n" for line in file.lines) if file else ""
    if unknown_names and not text:
        text = _DEFAULT_HOSTS_FILE
    words = set(text.split())
    for name in unknown_names:
        if name in words:
            continue
        address = _resolve_unknown_name(members, network, name, proxy)
        text += f"{address} {name}\n"
        if address == NOWHERE:
            members.notes.substitute(f"{name} is not part of the stack; its name leads nowhere.")
    return text


def _resolve_unknown_name(members: Members, network: ServerNetwork, name: str, proxy: DraftMember) -> str:
    if name in members.addresses:  # another host's hosts file has it
        return members.addresses[name]
    if name in list_bound_hosts(members, proxy):  # as in "bind mq.example.org:5672"
        return network.vip or proxy.address
    return NOWHERE


def _choose_nonlocal_bind(
    members: Members, network: ServerNetwork, proxy: DraftMember, unknown_names: Sequence[str]
) -> str | None:
    """Return the value of the sysctl, or None to leave it unset. It is guessed only without any sysctl file."""
    if sysctl_files := proxy.tree.read_sysctl_files():
        value, _ = find_nonlocal_bind(sysctl_files) or (None, None)
        return value

    possible_vips = set(network.all_vips)
    if network.vip:  # an unknown name that HAProxy binds is taken for the VIP's
        possible_vips.update(unknown_names)
    if possible_vips.isdisjoint(list_bound_hosts(members, proxy)):
        return None
    reason = "HAProxy binds the VIP, and the folder has neither sysctl.conf nor sysctl.d"
    members.notes.assume(f"{NONLOCAL_BIND} is 1, because {reason}.")
    return "1"


def _find_interface(
    members: Members, network: ServerNetwork, proxy: DraftMember, on_host: Sequence[DraftMember]
) -> str:
    entries = [entry for name, entry in members.overrides.hosts.items() if find_member(name, on_host)]
    stated = entries[0].interface if entries else ""
    if not members.is_copy or list_mergeable_interfaces(network.vip, proxy.vrrp_statements):  # it may have several
        return find_vip_interface(network.vip, proxy.vrrp_statements) or stated or DEFAULT_INTERFACE
    try:
        return find_interface(proxy.name, stated, proxy.vrrp_statements)
    except UserInputError as error:
        members.problems.add(error)
        return DEFAULT_INTERFACE


def _list_aliases(on_host: Sequence[DraftMember], hostname: str) -> tuple[str, ...]:
    """Return a host's further names, except those of folders such as ``node 1``, which are not valid in DNS."""
    names = dict.fromkeys(name for member in on_host for name in member.names)
    valid_names = [name for name in names if name.isascii() and " " not in name]
    return tuple(name for name in valid_names if name != hostname)
