"""Keeps track of which kinds of the user's queues have lost their leader, over the kills of several brokers."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.queues.plan import Plan, Target
from pytest_rmqha.probes.definitions.shovels import ShovelResults, follow_shovels
from pytest_rmqha.probes.queues.leader_loss import Kind, Round
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import UserQueues, plan_load, user_queues


@dataclass(kw_only=True)
class LeaderKills:
    """The queues and shovels that are to be tested, and the rounds so far."""

    reported: UserQueues
    plan: Plan
    shovels: ShovelResults
    pending: list[Kind]  # those that no round has tested
    rounds: list[Round] = field(default_factory=list)

    def record(self, kill: Round, targets: Sequence[Target]) -> None:
        """Add a round. Its ``targets`` stand for their kinds."""
        self.rounds.append(kill)
        self.pending = [kind for kind in self.pending if not _is_represented(kind, targets)]

    @property
    def skipped(self) -> list[str]:
        """The queues that should have been tested, directly or through a similar one, but were not."""
        skipped = list(self.reported.unread)
        for kind in self.pending:
            skipped += [str(target.queue) for target in kind]
        skipped += [str(target.queue) for target in self.plan.excess]
        return skipped

    def list_notes(self) -> list[Note]:
        """Return the notes on which queues and shovels were tested."""
        loaded = []
        moved = []
        for kill in self.rounds:
            for messages in kill.messages:
                loaded.append(messages.target)
                if messages.backlog and messages.backlog.late.count():
                    moved.append(messages.target)

        text = "the broker did not report its settings"
        unread = [Note(NOT_TESTED, text, (name,)) for name in self.reported.unread]
        coverage = self.plan.coverage(loaded, moved, self.shovels.names)
        return [*self.reported.notes, *unread, *coverage, *self.shovels.notes]


def _is_represented(kind: Kind, targets: Sequence[Target]) -> bool:
    return any(target in kind for target in targets)


@contextlib.contextmanager
def plan_kills(stage: Stage) -> Iterator[LeaderKills]:
    """Sort the user's queues into kinds, and try the shovels. Any assumed queues exist only within the block."""
    with user_queues(stage) as reported:
        plan = plan_load(stage, reported.queues)
        shovels = follow_shovels(stage, plan.inventory)
        yield LeaderKills(reported=reported, plan=plan, shovels=shovels, pending=list(plan.kinds))


def await_next_kill(stage: Stage, last: Round) -> bool:
    """Return whether the stack is fit for another kill. A copy usually is after a failure, once its queues are read."""
    if not last.has_recovered and not stage.is_disposable:
        return False
    try:
        stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what="a healthy stack before the next kill")
    except NoVerdict:
        if last.has_recovered:
            raise
        return False
    return True
