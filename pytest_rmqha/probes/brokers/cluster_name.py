"""Renames the cluster, and reads the name that its nodes and its entry point report afterwards."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.deployment.copy.variable_gaps import VariableGap
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.probes.ports.logins import is_kept_out, probe_login
from pytest_rmqha.probes.ports.port_gaps import find_management_gaps
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node

# Base64 in an Erlang binary: <<"cHJvZA==">>, or <<>> if it is empty.
ERLANG_BINARY = re.compile(r'<<(?:"([A-Za-z0-9+/=]*)")?>>')


@dataclass(frozen=True, kw_only=True)
class ClusterName:
    """The name that was set at run time, and the names that were reported after a restart."""

    set_to: str
    configured: frozenset[str]  # from the configuration; RabbitMQ reapplies them at boot
    reported: tuple[str, ...]  # each node's, then the entry point's ("" if no login)
    brokers: int
    management_at_the_vip: bool
    gaps: tuple[VariableGap, ...] = ()  # with any, the entry point was not asked
    is_kept_out: bool = False  # nor was it if an access rule refuses the test client


@contextmanager
def cluster_renamed(stage: Stage) -> Iterator[Callable[[], ClusterName]]:
    """Rename a copy within the block, and yield a function that reads the names. Servers keep their name."""
    cluster = stage.cluster
    with ThreadPoolExecutor(max_workers=len(cluster.nodes)) as pool:
        configured = frozenset(name for name in pool.map(configured_name, cluster.nodes) if name)

    new_name = f"renamed-{stage.started:.0f}"
    may_rename = stage.is_disposable
    gaps = find_management_gaps(stage)
    has_entry_point = may_rename and stage.services.management_at_vip is not None and not gaps
    is_refused = has_entry_point and is_kept_out(stage)
    asks_entry_point = has_entry_point and not is_refused

    def read_name() -> ClusterName:
        reported = [str(node.api.get("cluster-name")["name"]) for node in cluster.nodes]
        if asks_entry_point:
            login = probe_login(stage, clock.now())
            reported += sorted(login.names) if login.names else [""]
        return ClusterName(
            set_to=new_name,
            configured=configured,
            reported=tuple(reported),
            brokers=len(cluster.nodes),
            management_at_the_vip=asks_entry_point,
            gaps=gaps,
            is_kept_out=is_refused,
        )

    with _renamed(cluster, new_name) if may_rename else nullcontext():
        yield read_name


@contextmanager
def _renamed(cluster: Cluster, name: str) -> Iterator[None]:
    """Rename the cluster within the block. A failure to restore the name does not mask the experiment's own error."""
    original = cluster.any_answering().api.get("cluster-name")["name"]

    def rename(new_name: str) -> None:
        cluster.any_answering().api.ask("PUT", "cluster-name", {"name": new_name})

    rename(name)
    try:
        yield
    except BaseException:
        with suppress(HarnessError):
            rename(original)
        raise
    rename(original)


def configured_name(node: Node) -> str:
    """Return the ``cluster_name`` in the node's running configuration, or ""."""
    read_setting = 'rabbit_data_coercion:to_binary(application:get_env(rabbit, cluster_name, ""))'
    output = node.evaluate(f"base64:encode({read_setting}).")
    match = ERLANG_BINARY.search(output)
    if match is None:
        raise ToolFailed(f"could not read the configured cluster_name of {node}: {output.strip()[:100]!r}")
    return base64.b64decode(match[1] or "").decode(errors="replace")
