"""Compares the brokers of a Compose project with what its files say about the cluster."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

from pytest_rmqha.config.deployment.compose.candidate import Candidate, join_names, join_text
from pytest_rmqha.config.deployment.compose.peers import is_called, list_peers
from pytest_rmqha.config.deployment.compose.roles import read_stated_role
from pytest_rmqha.config.deployment.discovery import HOST_NAME
from pytest_rmqha.config.deployment.listing import read_head
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides, StatedRole, format_roles
from pytest_rmqha.config.deployment.servers.layout import is_backup
from pytest_rmqha.errors import UserInputError

_PEER_LIST = re.compile(r"^[^#%\n]*(?:classic_config\.nodes\.\w+\s*=.*|cluster_nodes[^\]]*)", re.MULTILINE)
"""Matches ``cluster_formation.classic_config.nodes.1 = rabbit@mq1``, or ``cluster_nodes`` up to the end of its list."""
_NODE_HOST = re.compile(rf"@({HOST_NAME.pattern})")
"""Captures ``mq1`` in ``rabbit@mq1``, in either syntax of such a list."""
_JOINS = re.compile(r"join_cluster|cluster_nodes|cluster_formation\.(?:dns|classic_config)")
"""Matches ``join_cluster`` or a setting that forms a cluster, even where its peers cannot be read."""


def describe_unread_peers(brokers: Sequence[Candidate], paths: Iterable[Path], folder: Path) -> Iterator[str]:
    """Yield a sentence for each settings file that lists these brokers, none of which finds its peers by itself."""
    names = [name for broker in brokers for name in broker.names]
    mounted = {file.origin for broker in brokers for file in broker.files}
    for path in paths:
        name = os.path.relpath(path, folder)
        is_old_copy = is_backup(name.replace(".d/", "/"))  # a folder such as conf.d is not a backup here
        if path.suffix not in (".conf", ".config") or is_old_copy:
            continue
        peer_lists = "\n".join(_PEER_LIST.findall(read_head(path)))
        if any(is_called(host, names) for host in _NODE_HOST.findall(peer_lists)):
            reason = "no broker reads it where it is mounted" if path in mounted else "no service mounts it"
            yield (
                f"{name} lists the peers, but {reason}, so no cluster forms as written, and none of its settings "
                f"apply. To test it, mount it in each broker's /etc/rabbitmq as rabbitmq{path.suffix}."
            )


def reject_spares(
    brokers: Sequence[Candidate], named_hosts: Collection[str], overrides: Overrides, *, is_joined_by_run: bool
) -> None:
    """Raise UserInputError for a service that may only lend its tools. As a broker, it could make up a majority.

    A service is suspect if nothing links it to the cluster, and it lacks a trait that several others have.
    ``named_hosts`` are the peers and the proxies' servers.
    """
    if not is_joined_by_run and any(_joins_unknown_peers(broker) for broker in brokers):
        return

    linked = [broker for broker in brokers if _is_linked(broker, named_hosts, overrides)]
    if is_joined_by_run:  # a service that is defined exactly like a member is one too
        definitions = [broker.body for broker in linked]
        linked = [broker for broker in brokers if broker.body in definitions]

    holders_by_trait = {"a place among the peers or a proxy's servers": linked}
    if is_joined_by_run:
        holders_by_trait["a published port"] = [broker for broker in brokers if broker.body.get("ports")]
        holders_by_trait["a mount"] = [broker for broker in brokers if broker.targets]
        holders_by_trait["the management image"] = [broker for broker in brokers if "management" in broker.image]

    unproven = [broker for broker in brokers if broker not in linked and not read_stated_role(broker, overrides.roles)]
    for trait, holders in holders_by_trait.items():
        spares = [broker.name for broker in unproven if broker not in holders]
        if spares and len(holders) > 1:
            raise _explain_spares(spares, trait, holders)


def _explain_spares(spares: Sequence[str], trait: str, holders: Sequence[Candidate]) -> UserInputError:
    got = f"RabbitMQ that nothing joins to the cluster, and that lacks {trait}, unlike {join_names(holders)}"
    roles = format_roles(spares, StatedRole.IGNORE)
    remedy = f"state '{roles}' in {FILE_NAME}, or the role broker for a member of the cluster"
    return UserInputError(f"role of {', '.join(spares)}", got, "a stated role", remedy)


def _is_linked(broker: Candidate, named_hosts: Collection[str], overrides: Overrides) -> bool:
    """Return whether the broker names a peer, or is named by a peer or a proxy."""
    if list_peers(broker):
        return True
    addresses = [host.address for name, host in overrides.hosts.items() if host.address and name in broker.names]
    names = broker.names + addresses
    return any(is_called(host, names) for host in named_hosts)


def _joins_unknown_peers(broker: Candidate) -> bool:
    """Return whether the broker joins a cluster whose members its files do not show, so that any service may be one."""
    if list_peers(broker):
        return False
    return bool(_JOINS.search(broker.scripts) or _JOINS.search(join_text(broker.files)))
