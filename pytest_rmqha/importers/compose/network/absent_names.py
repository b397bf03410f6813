"""Lets the proxies of a Compose project resolve the names of what the copy leaves out.

HAProxy and nginx do not start unless every name in their files resolves. A name that would not resolve in the project
either, such as a misspelt one, is not supplied.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.formats.compose.syntax import list_extra_hosts
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.common.network import NOWHERE
from pytest_rmqha.importers.compose.candidate import Candidate, mentions
from pytest_rmqha.importers.compose.members.members import ImportedProxies
from pytest_rmqha.importers.compose.network.network import ComposeNetwork, may_share_network
from pytest_rmqha.importers.compose.network.peers import is_called
from pytest_rmqha.importers.overrides import Overrides, StatedRole


def find_absent_names(
    proxies: ImportedProxies, left_out: Sequence[Candidate], network: ComposeNetwork, overrides: Overrides
) -> dict[str, list[str]]:
    """Return by proxy the names in its files that belong to a left-out service, an ignored host or the engine's."""
    ignored = overrides.list_names(StatedRole.IGNORE)
    ignored_servers = [server.host for server in proxies.servers if is_called(server.host, ignored)]
    member_names = {name for host in network.hosts.values() for name in (host.name, *host.aliases)}

    names_by_proxy = {}
    for proxy in proxies.list_copied():
        names = [*ignored_servers, *_list_project_names(proxy, left_out)]
        known_names = member_names | {name for name, _ in proxy.extra_hosts}
        unknown_names = [name for name in dict.fromkeys(names) if name not in known_names and not is_ipv4(name)]
        configuration = proxy.configuration
        names_by_proxy[proxy.name] = [name for name in unknown_names if mentions(configuration, [name])]
    return names_by_proxy


def _list_project_names(proxy: Candidate, left_out: Sequence[Candidate]) -> list[str]:
    """Return the names that Docker resolves for the proxy, and that the copy would lack."""
    names = [name for name, address in list_extra_hosts(proxy.body) if address == "host-gateway"]
    for service in left_out:
        if may_share_network(proxy, service):
            names += service.names
    return names


def add_absent_names(network: ComposeNetwork, names_by_proxy: dict[str, list[str]]) -> ComposeNetwork:
    """Return the network with these names in the hosts files of the proxies."""
    hosts = dict(network.hosts)
    for proxy, names in names_by_proxy.items():
        lines = "".join(f"{NOWHERE} {name}\n" for name in names)
        hosts[proxy] = replace(hosts[proxy], hosts_file=hosts[proxy].hosts_file + lines)
    return replace(network, hosts=hosts)
