"""Mistakes of whoever forms a cluster by hand, each of which is refused: a misspelt host in ``join_cluster``, a name that stands beside
another broker's address in ``/etc/hosts``, a command line with another cookie, and a cookie file as a careless copy leaves it, which
others may read or the broker can't.
"""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes.logs import lines_since
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.membership import COOKIE
from pytest_rmqha.faults.node import app_stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

TOO_OPEN, UNREADABLE = "accessible by owner only", "eacces"
OWNERS_ALONE, OTHERS_TOO = "400", "644"
MISDIRECTED = """
cp /etc/hosts /tmp/hosts.kept
{ echo "$(getent hosts "$2" | cut -d' ' -f1) ${1#*@}"; cat /tmp/hosts.kept; } >/etc/hosts
rabbitmqctl --node "$1" status
code=$?
cat /tmp/hosts.kept >/etc/hosts
exit $code
"""
"""For ``sh``: asks a node while its host's name has another host's address. The engine mounts the file, so it is written in place."""
ANOTHER = "NOTTHECOOKIEOFTHISCLUSTER"
REFUSED = "Erlang distribution failed"
"""Every failure of the command line ends with a list of possible reasons, cookies among them; this is what it found."""
OUT_OF_REACH = ("unable to connect to epmd", "unable to perform an operation", "noconnection")
"""What ``join_cluster`` says of a host that nobody can find. Newer versions compare feature flags first, and say the last alone."""


@dataclass(frozen=True)
class Refused:
    """``too_open`` and ``unreadable``: the broker's own line about a cookie file that others may read, and about one that belongs to
    somebody else; empty if it had none. ``admitted``: exit code of the command line with the right cookie and name; ``refused``: its exit code
    and text with another one; ``misdirected``: those where ``/etc/hosts`` has another broker's address for the name; ``misspelt``:
    those of ``join_cluster`` with ``nobody``, a broker on a host that does not exist.
    """

    history: History
    too_open: str
    unreadable: str
    admitted: int
    refused: tuple[int, str]
    misdirected: tuple[int, str]
    nobody: str
    misspelt: tuple[int, str]


@experiment(seconds=85)
def a_broker_starts_with_a_cookie_file_that_others_may_read(stage: Stage) -> Refused:
    keeper, third, *_, victim = stage.cluster.nodes
    workload = stage.workload(stage.replicated("ha.load", home=keeper), stage.quorum("quorum.load", home=keeper))

    nobody = f"{keeper.name}x"
    with workload.running():
        with stage.chaos.inject(app_stopped(stage.cluster, victim)):
            misspelt = victim.containers.exec(victim.service, "rabbitmqctl", "join_cluster", nobody)
            workload.await_progress(within=seconds(15))
        admitted = victim.containers.exec(victim.service, "rabbitmqctl", "--node", keeper.name, "status")
        refused = keeper.containers.exec(keeper.service, "rabbitmqctl", "--erlang-cookie", ANOTHER, "status")
        misdirected = victim.containers.exec(victim.service, "sh", "-c", MISDIRECTED, "sh", keeper.name, third.hostname)
        began = clock.now()
        with stage.chaos.inject(_readable_by_others(stage.cluster, victim)):
            too_open = _reason(victim, began, TOO_OPEN)
            began = clock.now()
            _give(victim, "root", "000")  # the official entrypoint restores the owner at every start, but not the mode
            unreadable = _reason(victim, began, UNREADABLE)
            workload.await_progress(within=seconds(15))
    return Refused(
        workload.history,
        too_open,
        unreadable,
        admitted.code,
        (refused.code, refused.out + refused.err),
        (misdirected.code, misdirected.out + misdirected.err),
        nobody,
        (misspelt.code, misspelt.out + misspelt.err),
    )


def reason_of(text: str) -> str:
    """The last line of a refused ``join_cluster`` that says why; empty if none does."""
    return next((line.strip() for line in reversed(text.splitlines()) if any(one in line for one in OUT_OF_REACH)), "")


def _reason(node: Node, since: float, why: str) -> str:
    """What it says when somebody has started it again, 10 s after its end; empty if it has not named the file by then."""

    def names_it(line: str) -> bool:
        return why in line and "cookie" in line.lower()

    try:
        return await_match(
            lambda: next(filter(names_it, lines_since(node.containers, node.service, since)), ""),
            bool,
            what=f"{node} naming its cookie file",
            within=seconds(30),
        )
    except BudgetSpent:
        return ""


def _give(node: Node, owner: str, mode: str) -> None:
    """The cookie file, to ``owner``; closed first, so that it is never open to both."""
    node.containers.must(
        node.service, "sh", "-ec", f"chmod 400 {COOKIE}; chown {owner} {COOKIE}; chmod {mode} {COOKIE}"
    )


def _readable_by_others(cluster: Cluster, node: Node) -> Fault:
    """The broker's process dies, and whoever starts it again finds the file so. Seen when the file is, and no peer has it running."""

    def state() -> list[str]:
        return node.containers.must(node.service, "stat", "-c", "%U %a", COOKIE).split()

    owner, _ = state()

    def inject() -> None:
        _give(node, owner, OTHERS_TOO)
        node.containers.must(node.service, "pkill", "-KILL", "-x", "beam.smp")

    def is_away() -> bool:
        return state() == [owner, OTHERS_TOO] and not any(
            node.name in peer.running_peers() for peer in cluster.others(node)
        )

    def is_back() -> bool:
        everybody = {n.name for n in cluster.nodes}
        return all(n.running_peers() == everybody for n in cluster.nodes)

    return Fault(
        title=f"the cookie file of {node} readable by others",
        inject=inject,
        heal=lambda: _give(node, owner, OWNERS_ALONE),
        in_effect=is_away,
        is_gone=is_back,
        within=seconds(20),
        gone_within=seconds(60),
        targets=(node.service,),
    )
