"""Waits once for the queues after a restart, so that no later wait is spent on those that did not come back."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import await_match, seconds, with_grace
from pytest_rmqha.errors import BudgetSpent, HarnessError, InvariantNotUpheld
from pytest_rmqha.model.objectives import COLD_START, Objectives
from pytest_rmqha.model.queues.size import extend_for_queues
from pytest_rmqha.scenarios.lookups import list_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.outstanding import QUEUE_DELETED
from pytest_rmqha.workload.workload import Workload

LEAST_WAIT = seconds(30)
"""The time that the queues get even if the brokers' boot has used up the limit."""
ANSWERS = (QUEUE_DELETED, "RESOURCE_LOCKED", "NOT_IMPLEMENTED")
"""These errors are no silence. A deleted queue is evidence of a loss, which the workload must still collect. A queue
with a single active consumer, and a stream, refuse the ``basic.get`` that confirms a count of 0."""


@contextmanager
def recovering_queues(stage: Stage) -> Iterator[None]:
    """After a block that restarts the cluster, wait until every queue answers, up to the limit for a cold start.

    If one does not, raise BudgetSpent. The lease then fails the scenario at its first look at the stack.
    """
    try:
        yield
    except InvariantNotUpheld:
        if stage.chaos.stayed_down:  # the wait for the brokers has run out
            give_up_on_silent_queues(stage)
        raise

    try:
        _await_queues(stage)
    except BudgetSpent:
        stage.abandon_stack()
        give_up_on_silent_queues(stage)
        raise


def _await_queues(stage: Stage) -> None:
    steady = replace(stage.stack.steady, with_classic_queues=stage.lease.judges_classic_queues)
    if stage.is_companion:
        steady = replace(steady, covers_vhost=lambda vhost: vhost == stage.cluster.vhost)

    def describe_silent_queue() -> str:
        for problem in steady.queue_problems():
            if problem.queue and _is_silent(stage, *problem.queue):
                return problem.text
        return ""

    boot_limit = seconds(Objectives()(COLD_START, "boot"))
    own_limit = seconds(stage.objectives(COLD_START, "boot"))  # longer with more brokers
    limit = extend_for_queues(max(with_grace(boot_limit), own_limit), steady.queue_count)
    healed_at = max(heal.ended for heal in list_events(stage.events, EventKind.FAULT_HEALED))
    remaining = limit.minus(round(clock.now() - healed_at))
    what = "every queue to answer after the restart"
    with stage.timeline.waiting(what):
        await_match(describe_silent_queue, lambda text: not text, what=what, within=max(remaining, LEAST_WAIT))


def give_up_on_silent_queues(stage: Stage) -> None:
    """Let no workload wait for a queue that does not answer. Call it only once the time for recovery has run out."""
    for workload in stage.workloads:
        if workload.has_open_messages:
            with suppress(HarnessError):  # without this evidence, the workload waits as usual
                workload.give_up_on(_find_silent_queues(stage, workload))


def _find_silent_queues(stage: Stage, workload: Workload) -> set[str]:
    """Return the names of the silent queues that owe messages. A name must be silent in each vhost that has it."""
    silent = set()
    answering = set()
    for vhost, name in workload.count_unacknowledged():
        if _is_silent(stage, vhost, name):
            silent.add(name)
        else:
            answering.add(name)
    return silent - answering


def _is_silent(stage: Stage, vhost: str, name: str) -> bool:
    try:
        stage.cluster.any_answering().api.counts(vhost, name)
    except KeyError:
        return False
    except HarnessError as error:
        return not any(answer in str(error) for answer in ANSWERS)
    return False
