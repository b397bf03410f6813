"""Works out which hosts of a folder of server files run a proxy."""

from __future__ import annotations

import re
from pathlib import Path

from pytest_rmqha.base.text.advice import (
    Command,
    advise,
    quote_path,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import find_file
from pytest_rmqha.formats.haproxy.binds import DEFAULT_MANAGEMENT_PORTS, read_binds
from pytest_rmqha.formats.haproxy.parser import find_amqp_sections
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.formats.rabbitmq.listeners import PLUGIN_PORTS, amqp_ports, management_ports, plugin_ports
from pytest_rmqha.importers.common.listing import Listing, read_head
from pytest_rmqha.importers.common.network import list_source_addresses
from pytest_rmqha.importers.overrides import StatedRole, draft_roles
from pytest_rmqha.importers.refusals.collecting import advise_collecting
from pytest_rmqha.importers.servers.folder.main_files import (
    HAPROXY_CFG,
    KEEPALIVED_CONF,
    MAIN_FILES,
    PROXY_KINDS,
    is_backup,
)
from pytest_rmqha.importers.servers.members.members import SHARED_FILES_ONLY, DraftMember, Members
from pytest_rmqha.importers.servers.members.upstreams import split_address
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import ServiceEndpoint

_SSH_PORT = 22
_CONDITIONAL_HOST = re.compile(r"^\s*@\^?([\w.-]+)\s", re.MULTILINE)
"""Captures ``lb1`` in ``@lb1 priority 101`` or ``@^lb1 priority 100``. A shared keepalived.conf names its hosts so."""
_HAPROXY_SERVER = re.compile(r"^[ \t]*server[ \t]+\S+[ \t]+\S", re.MULTILINE)
"""Matches ``server mq1 198.18.0.1:5672``, in a file that is not parsed because nothing is known to load it."""


def add_proxies(members: Members) -> None:
    """Add the hosts with HAProxy to the members, or else those with nginx."""
    proxies = []
    for name in dict.fromkeys(_list_possible_hosts(members)):
        proxy = _read_proxy(members, name)
        if proxy and not members.check_ignored(proxy):
            proxies.append(proxy)

    has_haproxy = any(proxy.is_haproxy for proxy in proxies)
    for proxy in proxies:
        if has_haproxy and not proxy.is_haproxy:
            _mark_unused(members, proxy)
        else:
            members.proxies.append(proxy)

    for proxy in members.proxies:
        proxy.claim_address(list_source_addresses(proxy.vrrp_statements), members.proxies)


def settle_proxies(members: Members) -> None:
    """Leave out the proxies of other services, which can be identified only once the brokers' ports are known."""
    if members.brokers and members.is_copy:  # on the servers themselves, the user must state its role
        _drop_proxies_without_amqp(members)
    if len(members.proxies) == 1:
        members.notes.assume(
            "There is one proxy, because the folder has one set of its files. If there are more, give each a "
            "sub-folder, or name them under roles in rmqha.yaml."
        )


def _drop_proxies_without_amqp(members: Members) -> None:
    """One that shares a VIP with a proxy for AMQP stays, because clients can reach it. So does one with a role."""
    stated = members.overrides.list_names(StatedRole.PROXY)
    kept = [proxy for proxy in members.proxies if proxy.name in stated or _may_carry_amqp(members, proxy)]
    kept += [proxy for proxy in members.proxies if members.overrides.vip in _list_vips(proxy)]
    if not kept:  # a VIP for the management API alone is tested with requests to that
        kept = [proxy for proxy in members.proxies if _list_vips(proxy) and _offers_management(members, proxy)]
    vips = {vip for proxy in kept for vip in _list_vips(proxy)}
    dropped = [proxy for proxy in members.proxies if proxy not in kept and vips.isdisjoint(_list_vips(proxy))]
    if not dropped:
        return

    members.proxies = [proxy for proxy in members.proxies if proxy not in dropped]
    members.other_proxies = dropped
    for proxy in dropped:
        _mark_unused(members, proxy)
    members.used.update(file.origin for member in members.everyone for file in member.files)
    members.notes.assume(
        f"HAProxy on {format_list([proxy.name for proxy in dropped])} forwards no AMQP, so it is not the entry point. "
        "If your clients connect there, add the files with its AMQP listener.",
        effect=Effect.UNTESTED,
    )


def _may_carry_amqp(members: Members, proxy: DraftMember) -> bool:
    """Return whether it has an AMQP port, or forwards TCP to a port of a broker that has no evident purpose."""
    if not proxy.is_haproxy:
        return True
    broker_files = [broker.files for broker in members.brokers]
    if find_amqp_sections(proxy.sections, amqp_ports(broker_files)):
        return True
    other_ports = {_SSH_PORT, *PLUGIN_PORTS, *DEFAULT_MANAGEMENT_PORTS}
    other_ports.update(management_ports(broker_files), plugin_ports(broker_files))
    for section in proxy.sections:
        for server in section.servers:
            host, port = split_address(server.address)
            is_unknown = not host or not port.isdecimal()  # as with a variable that is not set
            if not section.is_http and (is_unknown or (members.find_broker(host) and int(port) not in other_ports)):
                return True
    return False


def _offers_management(members: Members, proxy: DraftMember) -> bool:
    """Return whether any client of one of its ports gets to the management API, as opposed to those of one site."""
    listeners = [ServiceEndpoint(port) for port in management_ports(broker.files for broker in members.brokers)]
    binds = read_binds(proxy.files, proxy.files.environment)
    return any(bind.find_route(listeners, DEFAULT_MANAGEMENT_PORTS) for bind in binds)


def _list_vips(proxy: DraftMember) -> set[str]:
    vrrp = read_vrrp(proxy.files, proxy.files.host)
    return {vip for instance in vrrp.instances for vip in instance.vips} if vrrp else set()


def _list_possible_hosts(members: Members) -> list[str]:
    names = members.list_hosts_with(PROXY_KINDS) + members.overrides.list_names(StatedRole.PROXY)
    shared_files = members.layout.shared.main
    if KEEPALIVED_CONF in shared_files:
        keepalived_conf = members.open_tree(SHARED_FILES_ONLY).read_system_file(MAIN_FILES[KEEPALIVED_CONF])
        if keepalived_conf:
            names += _CONDITIONAL_HOST.findall(keepalived_conf.text)
    if not names and PROXY_KINDS.intersection(shared_files):
        return ["proxy"]
    return names


def _read_proxy(members: Members, name: str) -> DraftMember | None:
    """Return the host's HAProxy if that has servers, or else its nginx if that forwards TCP."""
    proxy = members.create(name, "balancer")
    if members.is_copy and not members.check_ignored(proxy):
        proxy = _assume_fragments(members, proxy)
    if any(section.servers for section in proxy.sections):  # the package's own file serves nothing
        return proxy

    if not members.check_ignored(proxy):
        _reject_unread_servers(proxy, members.layout.listing)
    if proxy.vrrp_statements:
        got = "keepalived on a host without a haproxy.cfg that has servers"
        expected = "keepalived beside HAProxy, the only use of it that can be tested"
        advice = advise_collecting(when="to add the hosts' haproxy.cfg")
        note = "HAProxy must then be running, also on a standby. To test without the VIP, leave keepalived.conf out"
        members.problems.add(UserInputError("proxy", got, expected, [advice], note=note), decisive=True)
        return None

    _mark_unused(members, proxy)
    nginx_files = proxy.tree.select_nginx()
    if not nginx_files:
        return None
    return DraftMember(name=name, tree=proxy.tree, files=nginx_files, hostname=proxy.hostname, address=proxy.address)


def _assume_fragments(members: Members, proxy: DraftMember) -> DraftMember:
    """Return the proxy with the files in a folder such as OpenStack Kolla's ``services.d``, if only they carry AMQP."""
    main_file = find_file(proxy.files, HAPROXY_CFG)
    if main_file is None or _serves_amqp(proxy):
        return proxy

    loaded = {file.origin for file in proxy.files}
    fragments = {}
    for name, path in sorted(members.layout.listing.files.items()):
        is_in_drop_in_folder = path.parent.suffix == ".d" and path.parent.parent == main_file.origin.parent
        if is_in_drop_in_folder and path not in loaded and _is_fragment(name, path):
            fragments[name] = path
    folders_with_servers = {path.parent for path in fragments.values() if _has_servers(path)}
    if len(folders_with_servers) != 1:  # several may be alternatives
        return proxy

    used_before = set(members.used)
    extended = members.create(proxy.name, "balancer", list(fragments.values()))
    if not _serves_amqp(extended) and any(section.servers for section in proxy.sections):
        members.used.intersection_update(used_before)
        return proxy
    patterns = dict.fromkeys(f"{Path(name).parent}/*.cfg" for name in fragments)
    members.notes.assume(
        f"HAProxy also loads {format_list(list(patterns))}, in the order of the names, because {main_file.shown_path} "
        "leads to no broker. If it does not, move those files out of the folder."
    )
    return extended


def _serves_amqp(proxy: DraftMember) -> bool:
    return any(section.servers for section in find_amqp_sections(proxy.sections))


def _mark_unused(members: Members, proxy: DraftMember) -> None:
    members.used.difference_update(file.origin for file in proxy.files)


def _is_fragment_with_servers(name: str, path: Path, haproxy_folder: Path) -> bool:
    """Return whether a file such as ``services.d/amqp.cfg``, in or just below HAProxy's folder, declares servers."""
    is_nearby = haproxy_folder in (path.parent, path.parent.parent)
    return is_nearby and _is_fragment(name, path) and _has_servers(path)


def _is_fragment(name: str, path: Path) -> bool:
    if path.suffix != ".cfg" or path.name == HAPROXY_CFG:
        return False
    parent_name = str(Path(name).parent).removesuffix(".d")  # is_backup would reject every folder named *.d
    return not is_backup(path.stem) and not is_backup(parent_name)


def _has_servers(path: Path) -> bool:
    return _HAPROXY_SERVER.search(read_head(path)) is not None


def _reject_unread_servers(proxy: DraftMember, listing: Listing) -> None:
    """Raise UserInputError if the servers are in further files, which only HAProxy's command line would name."""
    main_file = find_file(proxy.files, HAPROXY_CFG)
    if main_file is None:
        return

    folder = main_file.origin.parent
    unread = [name for name, path in listing.files.items() if _is_fragment_with_servers(name, path, folder)]
    if not unread:
        return

    drop_in_folder = quote_path(folder / "conf.d")
    sources = " ".join(quote_path(listing.folder / name) for name in unread)
    command = Command(f"mkdir -p {drop_in_folder} && mv {sources} {drop_in_folder}")
    alternatives = [
        advise(command, when="if HAProxy loads these files"),
        advise(draft_roles([proxy.name], StatedRole.IGNORE), when="to test without this proxy"),
    ]
    got = f"no server in {HAPROXY_CFG}, but some in {format_list(unread)}"
    expected = f"servers in {HAPROXY_CFG} or conf.d/*.cfg, which are the files that a run loads"
    raise UserInputError("HAProxy's servers", got, expected, alternatives)
