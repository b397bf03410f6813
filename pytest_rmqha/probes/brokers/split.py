"""Shows what a partition costs a cluster whose brokers do not pause.

Both sides confirm messages, and one side's are discarded when it restarts. ``autoheal`` usually restarts it by itself.
If the cluster stays split, the run restarts the minority as an operator would, so that the queues can be read.

The cluster counts as whole only once no broker still waits as the winner of an autoheal, because the management API can
show it whole between two rounds.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import EarlyEnd, await_match, matches_in_time, poll_until, seconds
from pytest_rmqha.errors import HarnessError, NoVerdict, StackNotUp, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import all_nodes_joined
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import RECOVERS, Verdict
from pytest_rmqha.probes.waits import note_early_end
from pytest_rmqha.scenarios.checks import Diagnoser, check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.dead_ends import WITHOUT_PAUSE, explain_failed_rejoin
from pytest_rmqha.stack.node import NODE_NAME, STRATEGY, read_partition_strategy
from pytest_rmqha.workload.workload import Workload

MESSAGES_PER_SIDE = 100
CONFIRMED_WITHIN = seconds(10)
HEALTHY_WITHIN = seconds(15)  # a rebuild takes about twice as long
REJOINED_WITHIN = seconds(120)  # a start script stops the broker to join it, and boots it again

AUTOHEAL_QUERY = (
    "try tuple_to_list(sys:get_state(rabbit_node_monitor, 1000)) of "
    "Fields -> [Field || Field <- Fields, element(1, Field) =:= winner_waiting] =/= [] "
    "catch exit:_ -> true end."
)
"""Erlang that returns whether the broker has won an autoheal, and still waits for a loser to stop.

The node monitor of a winner that has given up does not answer for a minute, and then restarts the losers once more.
"""


def publish_on_each_side(workload: Workload, queue: str, sides: Sequence[Node]) -> None:
    """Leave messages in a mirrored queue through each of these brokers, so that a loss shows whichever side wins."""
    for number, node in enumerate(sides):
        with suppress(NoVerdict):  # a side that confirms nothing has nothing to lose
            workload.publish_some(
                queue,
                MESSAGES_PER_SIDE,
                stream=f"side.{number}",
                host=node.address,
                reconnect=False,
                within=CONFIRMED_WITHIN,
            )


@dataclass
class SplitRepair:
    """Restarts the minority of a copy that stays split after a cut."""

    stage: Stage
    may_split: bool
    """Whether the stack is a copy with a broker that will not pause."""
    reason: str = ""
    """Why the cluster stayed split, and what the run did. It is empty if no repair was needed."""

    @classmethod
    def install(cls, stage: Stage) -> SplitRepair:
        """Make the repair a part of the heal of the stage's cuts, if its brokers will not pause."""
        repair = cls(stage, _may_split(stage))
        if repair.may_split:
            stage.chaos.amend = repair._add_to
        return repair

    def _add_to(self, cut: Fault) -> Fault:
        """Return the cut with the repair as a part of its heal."""

        def heal() -> None:
            cut.heal()
            if not self.reason:
                self._repair_if_split(cut)

        def is_gone() -> bool:
            # The majority may report the partition until it is restarted too.
            return all_nodes_joined(self.stage.cluster) if self.reason else cut.is_gone()

        def explain_no_recovery() -> str:
            return explain_failed_rejoin(self.stage.cluster) if self.reason else ""

        return replace(cut, heal=heal, is_gone=is_gone, explain_no_recovery=explain_no_recovery)

    def _repair_if_split(self, cut: Fault) -> None:
        cluster = self.stage.cluster
        early_end: EarlyEnd[bool] = EarlyEnd(lambda _is_whole: cut.explain_no_recovery())
        what = "the cluster to become whole by itself"
        if self._becomes_whole(cut.is_gone, what, within=cut.gone_within, early_end=early_end):
            return

        state = early_end.reason or _describe_timeout(cut, cluster)
        minority = _find_minority(cluster)
        self.reason = f"{state}; the run restarted {format_list(minority) or 'no broker'}"
        self.stage.timeline.add(EventKind.NOTE, self.stage.name, self.reason)
        self.stage.discard_stack()
        self.stage.clean_up.callback(self._keep_stack_if_healthy)
        cluster.at_once(Node.stop, minority)
        cluster.at_once(Node.start, minority)
        what = "the restarted brokers to rejoin"
        no_rejoin: EarlyEnd[bool] = EarlyEnd(lambda _is_whole: explain_failed_rejoin(cluster))
        has_joined = partial(all_nodes_joined, cluster)
        self._becomes_whole(has_joined, what, within=REJOINED_WITHIN, every=0.5, early_end=no_rejoin)
        note_early_end(self.stage, no_rejoin, what)

    def _becomes_whole(self, looks_whole: Callable[[], bool], what: str, **options: object) -> bool:
        """Wait for autoheal to end too. Between two of its rounds, the management API can show a whole cluster."""

        def is_whole() -> bool:
            return looks_whole() and not _is_autohealing(self.stage.cluster)

        with self.stage.timeline.waiting(what):
            return matches_in_time(is_whole, bool, what=what, ignore=(HarnessError,), **options)

    def _keep_stack_if_healthy(self) -> None:
        """Spare the next scenario a rebuild if the repair has restored steady state, which is all that it relies on."""
        what = "a healthy stack after the repair"
        with suppress(StackNotUp), self.stage.timeline.waiting(what):
            self.stage.stack.steady.wait(within=HEALTHY_WITHIN, error=StackNotUp, what=what, may_end_early=True)
            self.stage.cancel_rebuild()


def _may_split(stage: Stage) -> bool:
    if not stage.is_disposable or not stage.series.has_partition_strategies:
        return False
    return any(_never_pauses(node, stage.cluster) for node in stage.cluster.nodes)


def _never_pauses(node: Node, cluster: Cluster) -> bool:
    strategy = read_partition_strategy(node.evaluate)
    if strategy != "pause_if_all_down":
        return strategy in WITHOUT_PAUSE
    listed = NODE_NAME.findall(node.evaluate(STRATEGY))
    return not any(member.name in listed for member in cluster.nodes)


def _is_autohealing(cluster: Cluster) -> bool:
    return any(node.evaluate(AUTOHEAL_QUERY).strip() != "false" for node in cluster.nodes)


def _describe_timeout(cut: Fault, cluster: Cluster) -> str:
    """Return what the stack has failed to do. Raise HarnessError if it looks whole, but its brokers cannot be asked."""
    if cut.is_gone() and _is_autohealing(cluster):
        return f"autoheal had not finished after {cut.gone_within}"
    return f"the brokers were still partitioned after {cut.gone_within}"


def _find_minority(cluster: Cluster) -> list[Node]:
    """Return the brokers outside the largest group whose members all report each other as running."""
    groups: dict[frozenset[str], list[Node]] = {}
    for node in cluster.nodes:
        with suppress(HarnessError):
            groups.setdefault(node.running_peers(), []).append(node)
    largest: list[Node] = max(groups.values(), key=len, default=[])
    return [node for node in cluster.nodes if node not in largest]


def check_no_repair(reason: str, diagnose: Diagnoser) -> list[Verdict]:
    """Return a failed check if the run had to end a split. Any other failure to recover is reported by the lease."""
    if not reason:
        return []
    text = f"the stack did not recover after the links were restored: {reason}"
    return [check(RECOVERS, False, text, diagnose(Symptom.HEALED), timed=True, severity=Severity.INCONSISTENCY)]


def await_leader_on_side(loser: Node, queue: str, side: Node, cluster: Cluster) -> str:
    """Wait until ``side`` reports a leader other than ``loser``, and return it."""
    return await_match(
        lambda: str(side.api.queue(cluster.vhost, queue)["node"]),
        lambda name: name != loser.name,
        what=f"a leader of {queue} other than {loser} in the view of {side}",
        within=seconds(15),
        ignore=(ToolFailed, KeyError),
    )


def await_partition_reported(cluster: Cluster) -> dict[str, frozenset[str]]:
    """Wait for every broker to report a partition. Return the peers from which each one is partitioned."""

    def read_partitions(node: Node) -> frozenset[str]:
        own_state = node.view().get(node.name, {})
        return frozenset(str(peer) for peer in own_state.get("partitions") or ())

    return poll_until(
        lambda: {str(node): read_partitions(node) for node in cluster.nodes},
        lambda split: all(split.values()),
        what="every broker to report the partition",
        within=seconds(30),
        every=0.5,
        ignore=(ToolFailed,),
    )
