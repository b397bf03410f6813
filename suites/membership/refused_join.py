"""Makes common mistakes in forming a cluster by hand, each of which RabbitMQ refuses.

They are a misspelt host in ``join_cluster``, a wrong address in ``/etc/hosts``, a CLI call with the wrong cookie, and a
cookie file that other users can read or that the broker cannot.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.probes.brokers.cookies import await_cookie_error, read_cookie_permissions, set_cookie_permissions
from pytest_rmqha.testing import (
    Cluster,
    CommandResult,
    Fault,
    History,
    Node,
    Stage,
    app_stopped,
    clock,
    experiment,
    seconds,
)

# What a broker logs about a cookie file that others can read, and about one that it cannot read itself.
TOO_OPEN = "accessible by owner only"
UNREADABLE = "eacces"

OWNER_ONLY = "400"
WORLD_READABLE = "644"

MISDIRECTED = """
cp /etc/hosts /tmp/hosts.kept
wrong=$(getent hosts "$2" | cut -d' ' -f1)
{ echo "$wrong ${1#*@}"; grep -vwF "${1#*@}" /tmp/hosts.kept; } >/etc/hosts
rabbitmqctl --node "$1" status
code=$?
cat /tmp/hosts.kept >/etc/hosts
exit $code
"""
"""Runs ``rabbitmqctl status`` for the node $1 while its host name, ``${1#*@}``, resolves to the host $2.

It then restores /etc/hosts and exits with the code of rabbitmqctl. That file is a mount, so it is written in place.
"""

WRONG_COOKIE = "NOTTHECOOKIEOFTHISCLUSTER"
REFUSED = "Erlang distribution failed"
"""The actual diagnosis. Every CLI failure also lists possible causes, which always mention cookies."""
UNREACHABLE = ("unable to connect to epmd", "unable to perform an operation", "noconnection")
"""Errors of ``join_cluster`` for an unknown host. Newer versions check feature flags first and print only the last."""


@dataclass(frozen=True, kw_only=True)
class RefusedJoins:
    """The response to each mistake."""

    history: History
    too_open: str  # the log line about a cookie file that others can read; empty if there is none
    unreadable: str  # the same for a file that the broker cannot read
    admitted: CommandResult  # the CLI with the correct cookie and name
    refused: CommandResult  # with the wrong cookie
    misdirected: CommandResult  # with the wrong address in /etc/hosts
    unknown_node: str  # a node name whose host does not exist
    misspelt: CommandResult  # join_cluster with that name


def _expose_cookie_file(cluster: Cluster, node: Node) -> Fault:
    """Make the cookie file readable by other users and kill the broker, so that it cannot restart."""
    owner, _ = read_cookie_permissions(node)

    def inject() -> None:
        set_cookie_permissions(node, owner, WORLD_READABLE)
        node.run("pkill", "-KILL", "-x", "beam.smp")

    def is_away() -> bool:
        if read_cookie_permissions(node) != [owner, WORLD_READABLE]:
            return False
        return not any(node.name in peer.running_peers() for peer in cluster.others(node))

    def is_back() -> bool:
        all_nodes = {member.name for member in cluster.nodes}
        return all(member.running_peers() == all_nodes for member in cluster.nodes)

    return Fault(
        title=f"the cookie file of {node} readable by others",
        inject=inject,
        heal=lambda: set_cookie_permissions(node, owner, OWNER_ONLY),
        in_effect=is_away,
        is_gone=is_back,
        within=seconds(20),
        targets=(node.service,),
    )


@experiment(seconds=85, faults=[app_stopped, _expose_cookie_file])
def misconfigure_cookie_and_host_names(stage: Stage) -> RefusedJoins:
    """Make each mistake in turn under load, and record the response."""
    keeper, third, *_, victim = stage.cluster.nodes
    workload = stage.workload_led_by(keeper)

    unknown_node = f"{keeper.name}x"
    with workload.running():
        with stage.chaos.inject(app_stopped(stage.cluster, victim)):
            misspelt = victim.try_run("rabbitmqctl", "join_cluster", unknown_node)
            workload.await_progress(within=seconds(15))

        admitted = victim.try_run("rabbitmqctl", "--node", keeper.name, "status")
        refused = keeper.try_run("rabbitmqctl", "--erlang-cookie", WRONG_COOKIE, "status")
        misdirected = victim.try_run("sh", "-c", MISDIRECTED, "sh", keeper.name, third.hostname, user="root")

        began = clock.now()
        with stage.chaos.inject(_expose_cookie_file(stage.cluster, victim)):
            too_open = await_cookie_error(victim, began, TOO_OPEN)
            began = clock.now()
            # The official entrypoint restores the owner at every start, but not the mode.
            set_cookie_permissions(victim, "root", "000")
            unreadable = await_cookie_error(victim, began, UNREADABLE)
            workload.await_progress(within=seconds(15))

    return RefusedJoins(
        history=workload.history,
        too_open=too_open,
        unreadable=unreadable,
        admitted=admitted,
        refused=refused,
        misdirected=misdirected,
        unknown_node=unknown_node,
        misspelt=misspelt,
    )


def reason_of(text: str) -> str:
    """Return the last line of a failed ``join_cluster`` that gives the reason, or ""."""
    for line in reversed(text.splitlines()):
        if any(error in line for error in UNREACHABLE):
            return line.strip()
    return ""
