"""Runs the script up to the corrected definitions, while the queues that it replaces hold a backlog.

This has a load of its own, so that the new queues can get their backlogs for the rest of the upgrade.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from pytest_rmqha.base import clock
from pytest_rmqha.checkers.messages.delivery import nothing_confirmed_is_lost
from pytest_rmqha.faults.upgrade import changed_for_good
from pytest_rmqha.formats.definitions.definitions import get_queue_type, matches_queue
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, TESTED, Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.queues.plan import MESSAGE_BYTES, Target
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.rollout.backlog import may_drop
from pytest_rmqha.rollout.step_checks import leave_undecided
from pytest_rmqha.rollout.steps import DEFINITIONS, plan_steps
from pytest_rmqha.rollout.traffic import CLIENT_LIFETIME
from pytest_rmqha.scenarios.oracle import require_testable
from pytest_rmqha.scenarios.user_queues.declared_queues import load_access, plan_load
from pytest_rmqha.scenarios.user_queues.queue_load import FILLING, MAX_FILLED, QueueLoad, to_target
from pytest_rmqha.upgrade.corrections import Replacement
from pytest_rmqha.upgrade.rehearsal.inspection import read_user_queues
from pytest_rmqha.upgrade.rehearsal.procedure import Procedure
from pytest_rmqha.upgrade.rehearsal.record import Rehearsal
from pytest_rmqha.upgrade.script.plan import ENABLE_FLAGS, REPLACE_QUEUES, UPDATE_DEFINITIONS, UPDATE_PROXIES
from pytest_rmqha.upgrade.sources import Sources

BACKLOG_ARRIVES = "backlog_reaches_the_new_queues"
MAX_BACKLOG_AGE = 900  # seconds from the filling of a queue until it is read
NO_SUCCESSOR = (
    "no new queue has its name or its bindings, so the script moves none of its messages. "
    "It deletes the queue only once its consumers have emptied it"
)
MOVED_MESSAGES = (
    "its moved messages keep their routing key, but arrive from an exchange upgrade-backlog.NAME and lose their BCC "
    "keys. Their TTL starts again, and some may arrive twice"
)


@dataclass(frozen=True)
class Move:
    """A queue that gets a backlog, and the queue in which that must arrive."""

    source: Target
    destination: Queue


def correct_definitions(procedure: Procedure, rehearsal: Rehearsal) -> None:
    """Take the first step as far as the definitions, if they change."""
    stage = procedure.stage
    plan = procedure.plan
    record = rehearsal.records[0]
    if not any(change.phase == DEFINITIONS for change in plan_steps(plan.deployed, plan.tested)):
        return

    moves = _choose_moves(procedure)
    sources = [move.source for move in moves]
    destinations = [move.destination for move in moves]
    standard_queue = stage.quorum("quorum.corrections")
    standard_target = to_target(stage.cluster.any_answering().api.queue(stage.cluster.vhost, standard_queue))
    load = procedure.load = QueueLoad(stage, [*sources, standard_target], [standard_queue])
    load.workload.extend_lifetime(CLIENT_LIFETIME)

    with load_access(stage, destinations), load.workload.running():
        load.fill_once(sources)
        with record.running():
            for action in procedure.list_remaining(record):
                if action.function in (UPDATE_PROXIES, ENABLE_FLAGS):
                    break
                if action.function == REPLACE_QUEUES:
                    procedure.run_action(record, lambda: _replace_queues(procedure, rehearsal, sources))
                elif action.function == UPDATE_DEFINITIONS:
                    update = partial(_import_whole_files, procedure)
                    procedure.run_action(record, partial(procedure.resume, update_definitions=update))
                else:
                    procedure.run_action(record)
        procedure.control.admit_harness()
        # QueueLoad's own readers would take the messages of a queue with another name for stray copies.
        for number, queue in enumerate(destinations):
            load.workload.consume(queue.name, role=f"reader.{number}", vhost=queue.vhost, timed=False)

    rehearsal.correction_history = load.workload.history
    rehearsal.notes += _list_notes(procedure, sources)
    if sources:
        record.verdicts.append(check_arrival(load, sources))


def _choose_moves(procedure: Procedure) -> list[Move]:
    """Return the replaced queues whose old and new limits allow a backlog."""
    stage = procedure.stage
    targets = {str(target.queue): target for target in plan_load(stage, read_user_queues(stage)).targets}
    definitions = Sources(procedure.plan.tested).definitions.values()
    policies = [definition.attributes for definition in definitions if definition.section == "policies"]

    moves = []
    for replacement in procedure.plan.corrections.replacements:
        target = targets.get(replacement.description)
        successor = replacement.successor
        if target is None or successor is None:
            continue
        new_queue = replace(target.queue, name=successor["name"], arguments=successor["arguments"] or {})
        # The broker has yet to choose among the matching policies, so the backlog must suit each.
        matching = [policy["definition"] for policy in policies if matches_queue(policy, successor)]
        variants = [replace(new_queue, effective_policy=definition) for definition in matching]
        if all(map(_keeps_backlog, [target.queue, new_queue, *variants])) and get_queue_type(successor) != "stream":
            # Through an exchange, copies could reach other queues, and count as arrived.
            moves.append(Move(replace(target, route=Route("", target.queue.name)), new_queue))
    return moves[:MAX_FILLED]


def _keeps_backlog(queue: Queue) -> bool:
    messages = 2 * FILLING  # with the live traffic
    return queue.capacity(MESSAGE_BYTES) >= messages and not may_drop(queue, MAX_BACKLOG_AGE, messages)


def _replace_queues(procedure: Procedure, rehearsal: Rehearsal, sources: Sequence[Target]) -> None:
    """Publish to the old queues until the script asks for the pause, and measure that pause."""
    stage = procedure.stage
    paused_at = 0.0

    def pause() -> None:
        nonlocal paused_at
        paused_at = clock.now()
        procedure.load.stop_publishing(sources)

    def resume() -> None:
        rehearsal.client_pause = clock.now() - paused_at

    def are_replaced() -> bool:
        queues = [Queue.from_api(entry) for entry in stage.cluster.any_answering().api.queues()]
        replacements = procedure.plan.corrections.replacements
        return rehearsal.client_pause is not None and is_replaced(replacements, queues)

    def run() -> None:
        procedure.resume(
            pause_clients=pause, resume_clients=resume, update_definitions=partial(_import_whole_files, procedure)
        )

    procedure.load.keep_publishing(sources)
    with stage.chaos.inject(changed_for_good("queues replaced", run, are_replaced)):
        pass


def is_replaced(replacements: Sequence[Replacement], queues: Sequence[Queue]) -> bool:
    """Return whether each old queue is gone, and each new one has its arguments."""
    arguments = {(queue.vhost, queue.name): queue.arguments for queue in queues}
    for replacement in replacements:
        if successor := replacement.successor:
            actual = arguments.pop((replacement.vhost, successor["name"]), None)
            wanted = successor["arguments"] or {}
            if actual is None or any(actual.get(key) != value for key, value in wanted.items()):
                return False
        if (replacement.vhost, replacement.name) in arguments:
            return False
    return True


def _import_whole_files(procedure: Procedure) -> None:
    rejection = procedure.control.import_definitions(procedure.control.tested)
    advice = "The new definitions are imported before the upgrade, so leave out what only the target accepts"
    require_testable(not rejection, f"RabbitMQ {procedure.plan.original_version} rejects {rejection}. {advice}")


def check_arrival(load: QueueLoad, sources: Sequence[Target]) -> Verdict:
    """Check that the new queues delivered all that the old ones confirmed. Those never had a consumer."""
    history = load.workload.history
    for source in sources:
        names = load.list_streams([source])
        confirmed = sum(stream.confirmed.count() for stream in history.streams if stream.name in names)
        if confirmed < FILLING:
            return leave_undecided(BACKLOG_ARRIVES, f"{source.queue} confirmed {confirmed} of {FILLING} messages")
    all_names = load.list_streams(sources)
    verdict = nothing_confirmed_is_lost(history.only(lambda name: name in all_names))
    return Verdict(verdict.outcome, BACKLOG_ARRIVES, verdict.reason)


def _list_notes(procedure: Procedure, sources: Sequence[Target]) -> Iterator[Note]:
    corrections = procedure.plan.corrections
    filled = {str(source.queue) for source in sources}
    for description in corrections.not_made:
        yield Note(NOT_TESTED, "its removal or change, which the script does not make", (description,))
    for replacement in corrections.replacements:
        names = (replacement.description,)
        if replacement.successor is None:
            yield Note(KNOWN_RISK, NO_SUCCESSOR, names)
            continue
        yield Note(KNOWN_RISK, MOVED_MESSAGES, names)
        if replacement.description in filled:
            yield Note(TESTED, f"held a backlog, which the script moved to {replacement.successor['name']}", names)
        else:
            yield Note(NOT_TESTED, "held no messages when the script replaced it", names)
