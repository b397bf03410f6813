"""Compares the brokers of a Compose project with what its files say about the cluster."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from pytest_rmqha.config.deployment.compose_peers import is_called
from pytest_rmqha.config.deployment.compose_roles import Candidate
from pytest_rmqha.config.deployment.discovery import HOST_NAME
from pytest_rmqha.config.deployment.listing import read_head
from pytest_rmqha.config.deployment.server_layout import is_backup

_PEER_LIST = re.compile(r"^[^#%\n]*(?:classic_config\.nodes\.\w+\s*=.*|cluster_nodes[^\]]*)", re.MULTILINE)
"""Matches ``cluster_formation.classic_config.nodes.1 = rabbit@mq1``, or ``cluster_nodes`` up to the end of its list."""
_NODE_HOST = re.compile(rf"@({HOST_NAME.pattern})")
"""Matches ``@mq1``."""


def describe_unread_peers(brokers: Sequence[Candidate], paths: Iterable[Path], folder: Path) -> Iterator[str]:
    """Yield a sentence for each settings file that lists these brokers, none of which finds its peers by itself."""
    names = [name for broker in brokers for name in broker.names]
    mounted = {file.origin for broker in brokers for file in broker.files}
    for path in paths:
        name = os.path.relpath(path, folder)
        if path.suffix not in (".conf", ".config") or is_backup(name.replace(".d/", "/")):
            continue
        peer_lists = "\n".join(_PEER_LIST.findall(read_head(path)))
        if any(is_called(host, names) for host in _NODE_HOST.findall(peer_lists)):
            reason = "no broker reads it where it is mounted" if path in mounted else "no service mounts it"
            yield (
                f"{name} lists the peers, but {reason}, so no cluster forms as written, and none of its settings "
                f"apply. To test it, mount it in each broker's /etc/rabbitmq as rabbitmq{path.suffix}."
            )
