"""Attributes lost messages to the user's queues, and to the lines of the definitions that they run under."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.config.diagnosis.queue_settings import locate_settings
from pytest_rmqha.config.diagnosis.replication import advise_replication
from pytest_rmqha.queues.overflow import MESSAGE_SIZES
from pytest_rmqha.queues.plan import LONG_TIMER, Target, limits_in_reach
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.testing import (
    History,
    LeasedStack,
    Location,
    Outcome,
    Stream,
    Symptom,
    Verdict,
    format_list,
    nothing_confirmed_is_lost,
)

IF_INTENDED = "If that is intended, list the queue under lossy_queues in the --rmq-agreement file"
RELAX_LIMIT = "Raise or remove the limit, or dead-letter to a durable queue."
USE_REJECT_PUBLISH = "Use reject-publish in both argument and policy: quorum queues do not support reject-publish-dlx."
SHOWN = 3


@dataclass(frozen=True)
class QueueLoss:
    stack: LeasedStack

    def check(
        self, history: History, streams: Sequence[tuple[Target, Stream]], when: str, deleted: Collection[Queue] = ()
    ) -> Verdict:
        """Check a history for loss. ``streams`` pairs its streams with their queues."""
        verdict = nothing_confirmed_is_lost(history)
        if verdict.outcome is not Outcome.BROKEN:
            return verdict
        losing = [(target, stream) for target, stream in streams if stream.lost.count()]
        counts: Counter[Queue] = Counter()
        for target, stream in losing:
            counts[target.queue] += stream.lost.count()
        where = [f"{n} in {queue}{', which the broker deleted' * (queue in deleted)}" for queue, n in counts.items()]
        reason = f"{verdict.measured} of {verdict.total} confirmed messages were lost {when}"
        reason += f": {format_list(where)}" if where else ""
        overflowed = [target.queue for target, stream in losing if _was_not_rejected(target.queue, stream)]
        limits = self.locate_limits([target for target, _ in losing], LONG_TIMER)
        if locations := (*self.locate_overflow(overflowed), *limits):
            return replace(verdict, reason=f"{reason}. {IF_INTENDED}", locations=locations)
        locations = (*self.stack.suspects([Symptom.LOSS, Symptom.DROPPED]), *self.locate_declarations([*counts]))
        return replace(verdict, reason=reason, locations=locations)

    def locate_limits(self, targets: Sequence[Target], absence: float) -> tuple[Location, ...]:
        found = []
        for target in targets[:SHOWN]:
            for queue in (target.queue, *target.dead_letter_queues):
                found += self.locate(queue, limits_in_reach(queue, absence), fix=RELAX_LIMIT)
            if not target.dead_letter_queues:
                why = f'does not route the key "{target.route.key}" to a durable queue'
                found += self.locate(target.queue, ["dead-letter-exchange"], why, fix="Bind a durable queue to it.")
        return tuple(dict.fromkeys(found))

    def locate_overflow(self, queues: Sequence[Queue]) -> tuple[Location, ...]:
        why = "the queue must reject publishes when it is full, but drops its oldest messages"
        found = []
        for queue in queues[:SHOWN]:
            found += self.locate(queue, ["overflow"], why, fix=USE_REJECT_PUBLISH)
        return tuple(dict.fromkeys(found))

    def locate_declarations(self, queues: Sequence[Queue]) -> tuple[Location, ...]:
        """Return the lines that declare the queues, each with the change that replicates it."""
        found = []
        for queue in queues[:SHOWN]:
            why = f"the broker runs it as a {queue.type} queue"
            found += self.locate(queue, ["name"], why, fix=self.advise(queue))
        return tuple(dict.fromkeys(found))

    def advise(self, queue: Queue) -> str:
        return advise_replication(queue, self.stack.line)

    def locate(self, queue: Queue, keys: Sequence[str], why: str = "", *, fix: str) -> list[Location]:
        return locate_settings(self.stack.configuration.definitions, queue, keys, why, fix)


def _was_not_rejected(queue: Queue, stream: Stream) -> bool:
    is_beyond_limit = stream.confirmed.count() > queue.capacity(max(MESSAGE_SIZES))
    return queue.rejects_publishes and is_beyond_limit and not stream.nacked.count()
