"""The safety checks of a lease: no confirmed message is lost, none is invented, and the VIP is not held twice.

They are made for every scenario, whatever it asserts or raises. Only what a scenario has declared is exempt.
``execution.judge`` decides what they mean for its result.

A *stream* is the numbered messages of one publisher, and a *batch* is the streams of one run of a workload. A confirmed
message that never arrived is either *lost*, which fails the check, or *unseen*: it may still be in a queue, so the
check is undecided. A queue is *swept* once the workload has seen it empty. A *phantom* message was never published.

An unseen message whose queue was swept, or is empty when the lease ends, is *unaccounted for*. It may have moved to
another queue, or be on the other side of a split. It has a verdict of its own, so that no other failure excuses it.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from fnmatch import fnmatchcase

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.checkers.availability.vip import TRANSITION, Window, vip_is_not_held_twice
from pytest_rmqha.checkers.messages.delivery import (
    ACCOUNTED_FOR,
    LOSS,
    messages_were_at_risk,
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    select_suspects,
)
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.scenarios.diagnosis import choose_loss_symptom
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.steady import is_of_ordinary_clients
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Batch, Workload


def check_safety(stage: Stage) -> tuple[Verdict, ...]:
    """Return the safety checks that did not pass. Call it before the scenario's queues are deleted."""
    verdicts: list[Verdict] = []
    for check in (_check_workloads, _check_stated_load, _check_applications, _check_vip):
        try:
            verdicts.extend(verdict for verdict in check(stage) if verdict.outcome is not Outcome.HELD)
        except Exception as error:
            # A broken stack can explain a tool that fails, but no other crash.
            name = LOSS if isinstance(error, HarnessError) else ACCOUNTED_FOR
            verdicts.append(Verdict(Outcome.UNDECIDED, name, f"a safety check crashed: {format_error(error)}"))
    return tuple(verdicts)


def _check_workloads(stage: Stage) -> Iterator[Verdict]:
    for workload in stage.workloads:
        for batch in workload.batches:
            if batch.history is not None:
                yield from _check_batch(stage, workload, batch, batch.history)
            else:
                yield from _report_uncollected(stage, batch)


def _report_uncollected(stage: Stage, batch: Batch) -> Iterator[Verdict]:
    streams = [name for name in batch.vhosts if not _is_loss_expected(stage, name)]
    if streams:
        reason = f"the messages of {format_list(streams)} were never accounted for: the test ended before collect()"
        yield Verdict(Outcome.UNDECIDED, LOSS, reason)


def _check_batch(stage: Stage, workload: Workload, batch: Batch, history: History) -> Iterator[Verdict]:
    """Yield the verdicts on phantom and lost messages. Streams that may lose messages are exempt from the latter."""
    yield from _check_phantoms(history)
    if batch.needs_risk and stage.chaos.confirmed:  # a fault that did not happen is reported as that
        yield messages_were_at_risk(history)

    lossy = _find_lossy_streams(stage, batch, history)
    history = history.only(lambda name: name not in lossy and not _is_loss_expected(stage, name))
    uses_confirms = any(stream.name in batch.vhosts or stream.confirmed.count() for stream in history.streams)
    if not uses_confirms:
        return

    history = _excuse_queued_messages(workload, batch, history)
    if history.is_broken_off:
        history = _count_certain_losses(stage, workload, batch, history)
    if workload.check_loss:
        yield workload.check_loss(history)
    else:
        yield _diagnose(stage, nothing_confirmed_is_lost(history), choose_loss_symptom(stage))
    yield from _report_unaccounted(stage, workload, batch, history)


def _report_unaccounted(stage: Stage, workload: Workload, batch: Batch, history: History) -> Iterator[Verdict]:
    """Yield an undecided verdict on the unseen messages of the queues that could be read.

    It has the subjects that their loss would have, because a known loss in the same queue makes the doubt harmless.
    """
    doubtful = [stream for stream in history.streams if stream.unseen.count() and stream.queue not in batch.unread]
    streams = [stream for stream in doubtful if stream.queue in batch.swept or _is_empty(stage, workload, stream.queue)]
    if not streams:
        return

    check_loss = workload.check_loss or nothing_confirmed_is_lost
    as_if_lost = replace(history, streams=tuple(replace(stream, unseen=Bitmap()) for stream in streams))
    subjects = check_loss(as_if_lost).subjects.failed

    messages = format_count(sum(stream.unseen.count() for stream in streams), "confirmed message")
    queues = format_list(sorted({stream.queue for stream in streams}))
    reason = f"{messages} did not arrive, although {queues} had no more to deliver, so a loss cannot be ruled out"
    yield Verdict(Outcome.UNDECIDED, ACCOUNTED_FOR, reason).about((), undecided=subjects)


def _is_empty(stage: Stage, workload: Workload, queue: str) -> bool:
    """Return whether the queue is known to have no messages now."""
    if workload.may_hold(queue):
        return False
    # A workload on the user's queues has a probe for those only, and may have standard queues beside them.
    is_standard = queue in workload.queues
    return not (is_standard and stage.cluster.holds_messages([queue]))


def _excuse_queued_messages(workload: Workload, batch: Batch, history: History) -> History:
    """Return the history with missing messages counted as unseen, if a queue that was never emptied may hold them."""
    queues_with_loss = {stream.queue for stream in history.streams if stream.lost.count()}
    unswept = queues_with_loss - batch.swept
    return history.with_more_in([queue for queue in unswept if workload.may_hold(queue)])


def _find_lossy_streams(stage: Stage, batch: Batch, history: History) -> set[str]:
    """Return the streams to the user's queues that the agreement allows to lose messages."""
    own_vhost = stage.cluster.vhost
    names = set()
    for stream in history.streams:
        vhost = batch.vhosts.get(stream.name, own_vhost)
        if vhost.startswith(own_vhost):  # otherwise a broad pattern would switch the check off
            continue
        if any(pattern.matches(vhost, stream.queue) for pattern in stage.lossy_queues):
            names.add(stream.name)
    return names


def _count_certain_losses(stage: Stage, workload: Workload, batch: Batch, history: History) -> History:
    """Return the history of an aborted workload, with its unseen messages counted as lost where that is certain.

    It is certain if their queue was swept, the stack has recovered, and every queue of the scenario is empty: a message
    may have moved to one that had no consumer yet.
    """
    vhost = stage.cluster.vhost
    own_streams = [stream for stream in history.streams if batch.vhosts.get(stream.name) == vhost]
    swept = [stream for stream in own_streams if stream.queue in batch.swept]
    if stage.stack.needs_rebuild or not any(stream.unseen.count() for stream in swept):
        return history

    if _may_any_queue_hold(stage, workload):
        return history

    streams = (replace(stream, unseen=Bitmap()) if stream in swept else stream for stream in history.streams)
    return replace(history, streams=tuple(streams))


def _may_any_queue_hold(stage: Stage, workload: Workload) -> bool:
    """Return False only if every queue of the scenario is known to be empty."""
    vhost = stage.cluster.vhost
    queues = [queue for queue in stage.cluster.any_answering().api.queues() if queue["vhost"].startswith(vhost)]
    queues = [queue for queue in queues if not is_of_ordinary_clients(queue["vhost"])]
    uses_further_vhosts = any(queue["vhost"] != vhost for queue in queues)  # ``holds`` cannot look into those
    return uses_further_vhosts or workload.holds([queue["name"] for queue in queues])


def _is_loss_expected(stage: Stage, stream: str) -> bool:
    return any(fnmatchcase(stream, pattern) for pattern in stage.lease.expected_losses)


def _check_phantoms(history: History) -> Iterator[Verdict]:
    """Yield only a failure: a history without deliveries has no phantoms, so it is not undecided here."""
    verdict = nothing_comes_from_nowhere(history)
    if verdict.outcome is Outcome.BROKEN:
        yield verdict


def _check_stated_load(stage: Stage) -> Iterator[Verdict]:
    if stage.load and stage.load.history:
        yield from _check_phantoms(stage.load.history)
        yield _diagnose(stage, nothing_confirmed_is_lost(stage.load.history), choose_loss_symptom(stage))


def _check_applications(stage: Stage) -> Iterator[Verdict]:
    for application in stage.applications:
        if application.loss and application.loss.outcome is Outcome.BROKEN:
            yield application.loss


def _check_vip(stage: Stage) -> Iterator[Verdict]:
    expected = list(_list_expected_splits(stage))
    verdict = vip_is_not_held_twice(stage.timeline.events, TRANSITION, (stage.started, clock.now()), expected)
    yield _diagnose(stage, verdict, Symptom.ONE_HOLDER)


def _list_expected_splits(stage: Stage) -> Iterator[Window]:
    """Yield the time from each declared fault's injection to the end of its heal."""
    events = [event for event in stage.events if event.subject in stage.lease.expected_splits]
    injections = [event for event in events if event.kind == EventKind.FAULT_INJECTED]
    heals = [event for event in events if event.kind == EventKind.FAULT_HEALED]
    for injection in injections:
        later_heals = [heal for heal in heals if heal.subject == injection.subject and heal.at > injection.at]
        ends = [heal.ended for heal in later_heals]
        yield injection.at, min(ends, default=math.inf)  # a fault that was never healed has no end


def _diagnose(stage: Stage, verdict: Verdict, symptom: Symptom) -> Verdict:
    """Add the suspect lines to a failed verdict."""
    if verdict.outcome is Outcome.BROKEN:
        with warn_on_error("find the lines at fault"):
            locations = select_suspects(verdict, stage.stack.suspects([symptom]))
            return replace(verdict, locations=locations, symptoms=(symptom,))
    return verdict
