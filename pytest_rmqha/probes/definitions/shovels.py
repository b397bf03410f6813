"""Follows messages through the user's shovels: without a fault, then while the broker that runs each is killed.

A *passage* is a route into a shovel, together with the *trail* that its messages should take to their final queue.
An *obstacle* is the reason why a shovel cannot be tested, and is empty if there is none.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.faults.node import killed
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, TESTED, Note, format_list
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.passages import Passage, ShovelRouter
from pytest_rmqha.model.queues.plan import Inventory
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.shovel import Shovel, read_shovels
from pytest_rmqha.probes.definitions.routes import is_unroutable
from pytest_rmqha.probes.definitions.shovel_load import ShovelLoad, check_lossy_setting
from pytest_rmqha.scenarios.stage import LOAD_USER, Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import (
    TIMEOUT,
    await_running,
    collect_affected_queues,
    delete,
    list_shovels,
    load_access,
)
from pytest_rmqha.stack.cluster import Node

# The load on each shovel: a number of messages without a fault, and messages per second during a kill.
MESSAGES = 20
RATE = 12
STARTED_WITHIN = seconds(15)
MOVED_WITHIN = seconds(15)
TAKEN_OVER_WITHIN = seconds(40)
RECOVERED_WITHIN = seconds(75)
NOT_RUNNING = "it is not running; check its URIs and login, and that the plugin rabbitmq_shovel is enabled"


@dataclass
class ShovelResults:
    """Collects the findings on shovels. ``working`` are the passages that delivered messages without a fault."""

    working: list[Passage] = field(default_factory=list)
    verdicts: list[Verdict] = field(default_factory=list)
    defects: list[Verdict] = field(default_factory=list)  # what the shovels' definitions show
    notes: list[Note] = field(default_factory=list)

    def note(self, kind: str, text: str, *subjects: Shovel | Queue) -> None:
        """Add a note on the subjects, if there are any."""
        if subjects:
            self.notes.append(Note(kind, text, tuple(map(str, subjects))))

    @property
    def names(self) -> set[str]:
        """Return the shovels and queues that the notes account for."""
        names: set[str] = set()
        for note in self.notes:
            names.update(note.names)
        return names


def follow_shovels(stage: Stage, inventory: Inventory) -> ShovelResults:
    """Send a few messages through each shovel of a healthy stack. On servers, the shovels are only listed."""
    results = ShovelResults()
    if not stage.is_disposable:
        shovels = read_shovels(stage.cluster.any_answering().api.get("parameters", TIMEOUT), ())
        results.note(NOT_TESTED, "on servers, nothing is published to your queues and shovels", *shovels)
        return results

    passages = _choose_passages(stage, inventory, results)
    if not passages:
        return results
    with _passage_access(stage, passages):
        load = ShovelLoad(stage, passages, "with every broker running")
        load.start(limit=MESSAGES)
        load.await_publishers()
        history = load.collect(MOVED_WITHIN)

    results.verdicts.append(load.check_loss(history))
    results.working = load.list_complete(history)
    for passage in passages:
        if passage in results.working:
            results.note(TESTED, f"its messages arrived in {passage.trail.end}", passage.shovel)
            results.note(TESTED, "its messages were followed through a shovel", *passage.trail.sources)
        else:
            results.note(NOT_TESTED, "a failover, because its messages did not arrive even without one", passage.shovel)
    return results


def fail_over_shovels(stage: Stage, results: ShovelResults, *, may_kill: bool) -> None:
    """Kill each broker that runs a working shovel, and add the observations to ``results``."""
    pending = []
    for passage in results.working:
        obstacle = passage.failover_obstacle if may_kill else "the queues did not recover from an earlier one"
        if obstacle:
            results.note(NOT_TESTED, f"a failover, because {obstacle}", passage.shovel)
        else:
            pending.append(passage)

    while pending:
        stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what="a healthy stack before the next kill")
        shovels = [passage.shovel for passage in pending]
        brokers = await_running(stage, shovels, RECOVERED_WITHIN)
        stopped = [shovel for shovel in shovels if shovel not in brokers]
        if stopped:
            reason = f"{format_list(stopped)} did not run within {RECOVERED_WITHIN} of a broker's return; see the logs"
            results.verdicts.append(Verdict(Outcome.UNDECIDED, "shovels_run_again", reason))
            results.note(NOT_TESTED, "a failover, because a shovel had stopped", *shovels)
            return
        victim = brokers[pending[0].shovel]
        hosted = [passage for passage in pending if brokers[passage.shovel] == victim]
        with _passage_access(stage, hosted):
            _kill_under_load(stage, victim, hosted, results)
        pending = [passage for passage in pending if passage not in hosted]


def _kill_under_load(stage: Stage, victim: Node, passages: Sequence[Passage], results: ShovelResults) -> None:
    """Kill the broker that runs these shovels, and add the verdicts and notes to ``results``.

    A shovel that stalls while the broker is down is a known risk. One that is idle while it is up cannot be judged.
    """
    load = ShovelLoad(stage, passages, f"when {victim} was killed")
    load.start(rate=RATE)
    idle = load.find_stalled(RECOVERED_WITHIN)
    with stage.chaos.inject(killed(stage.cluster, victim)):
        stalled = load.find_stalled(TAKEN_OVER_WITHIN)
    if stalled:
        idle += load.find_stalled(RECOVERED_WITHIN)
    history = load.collect(RECOVERED_WITHIN)
    results.verdicts.append(load.check_loss(history))
    if idle:
        names = format_list([passage.shovel for passage in dict.fromkeys(idle)])
        reason = f"{names} moved no message for {RECOVERED_WITHIN} before or after the kill of {victim}; see the logs"
        results.verdicts.append(Verdict(Outcome.UNDECIDED, "shovels_run_again", reason))

    for passage in load.list_complete(history):
        if passage not in idle:
            results.note(TESTED, "lost no message when the broker that ran it was killed", passage.shovel)
    text = (
        f"moved no message for {TAKEN_OVER_WITHIN} while {victim} was down: "
        "no other broker took it over, or its URIs depend on that one"
    )
    results.note(KNOWN_RISK, text, *(passage.shovel for passage in stalled))


def _choose_passages(stage: Stage, inventory: Inventory, results: ShovelResults) -> list[Passage]:
    """Return the passages that messages can be followed through, and note in ``results`` why others cannot."""
    shovels = list_shovels(stage, inventory.parameters)
    running = await_running(stage, [shovel for shovel in shovels if not shovel.obstacle], STARTED_WITHIN)
    for number, shovel in enumerate(shovels):
        if not shovel.obstacle and shovel not in running:
            shovels[number] = replace(shovel, obstacle=NOT_RUNNING)
    plan = ShovelRouter(inventory, shovels).plan(stage.lossy_queues)
    results.notes += plan.notes
    for shovel, setting in plan.lossy_settings:
        results.defects.append(check_lossy_setting(shovel, setting, stage.stack.configuration.definitions))
    passages = []
    for passage in plan.passages:
        trail = passage.trail
        if trail.end or is_unroutable(stage, inventory, trail.vhost, trail.route):
            passages.append(passage)
        else:
            results.note(NOT_TESTED, "the queue that gets its messages could not be determined", passage.shovel)
    return passages


@contextlib.contextmanager
def _passage_access(stage: Stage, passages: Sequence[Passage]) -> Iterator[None]:
    """Extend ``load_access`` to the vhost of a src-exchange, in which no queue may be affected."""
    queues = collect_affected_queues(passages)
    with load_access(stage, queues), contextlib.ExitStack() as cleanup:
        for vhost in {passage.vhost for passage in passages} - {queue.vhost for queue in queues}:
            cleanup.callback(delete, stage, "permissions", vhost, LOAD_USER)
            stage.cluster.any_answering().api.put_permissions(vhost, LOAD_USER)
        yield
