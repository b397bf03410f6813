"""Chooses the queues that are under load during a power cut."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.queues.plan import LONGEST_POWER_CUT, Target, limits_in_reach
from pytest_rmqha.probes.power_cuts.recovery_points import split_by_recovery_point
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import UserQueues, plan_load, user_queues
from pytest_rmqha.scenarios.user_queues.queue_load import to_target

# Classic queues of version 1 sync before they confirm, as measured on 3.10.8. Those of version 2 do not.
CLASSIC_QUEUE_VERSION = "application:get_env(rabbit, classic_queue_default_version, 1)."


def replicated_queues_sync(stage: Stage) -> bool:
    """Return whether the queues that ``Stage.replicated`` declares sync a message before they confirm it."""
    if not stage.series.has_mirrors:
        return True
    if releases.UNMEASURED_MIRROR_SYNC.is_in(stage.cluster.nodes[0].version):
        return False
    return all(node.evaluate(CLASSIC_QUEUE_VERSION).strip() == "1" for node in stage.cluster.nodes)


def declare_classic_queue(stage: Stage) -> Target:
    """Declare a durable classic queue without a mirror."""
    home = stage.cluster.nodes[0]
    queue = stage.cluster.declare("classic.load", home=home)
    return to_target(home.api.queue(stage.cluster.vhost, queue))


def declare_synced_queue(stage: Stage) -> Target:
    """Declare a quorum queue, even on two brokers: the stack is not to blame for a loss in a mirrored queue of ours."""
    home = stage.cluster.nodes[0]
    queue = stage.quorum("quorum.load", home=home)
    return to_target(home.api.queue(stage.cluster.vhost, queue))


@contextmanager
def user_queue_kinds(stage: Stage, note: Callable[..., None]) -> Iterator[list[Sequence[Target]]]:
    """Yield the kinds of the user's queues that a power cut can test, and note the rest. Some exist only meanwhile."""
    with user_queues(stage) as declared:
        yield _choose_kinds(stage, declared, note)


def _choose_kinds(stage: Stage, declared: UserQueues, note: Callable[..., None]) -> list[Sequence[Target]]:
    """Return the kinds of the user's queues that keep a backlog until it is read. In others, a loss proves nothing."""
    plan = plan_load(stage, declared.queues)
    dropping = tuple(str(target.queue) for target in plan.targets if not keeps_backlog(target))
    if dropping:
        note(Note(NOT_TESTED, "a power cut, because its limits or timers would drop the backlog meanwhile", dropping))
    note(*declared.notes, *plan.unjudged)

    kinds: list[Sequence[Target]] = []
    for kind in plan.kinds:
        targets = [target for target in kind if keeps_backlog(target)]
        kinds.extend(split_by_recovery_point(stage, targets))
    return kinds


def keeps_backlog(target: Target) -> bool:
    return not limits_in_reach(target.queue, LONGEST_POWER_CUT)
