"""Verdicts on the user's own queues. A failure names the queue, and the lines of the definitions that it runs under."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from experiments.baseline.queue_leader_killed import LED_WITHIN, SYNCED_WITHIN, Round
from experiments.workloads.queue_load import Messages
from experiments.workloads.queue_loss import IF_INTENDED, RELAX_LIMIT, SHOWN, QueueLoss

from pytest_rmqha.checkers.ignored_settings import IgnoredSetting
from pytest_rmqha.queues.overflow import LENGTH_LIMITS, drops_by_definition, format_duration
from pytest_rmqha.queues.plan import ABSENCE, Target
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.testing import (
    KNOWN_RISK,
    Diagnosis,
    History,
    LeasedStack,
    Note,
    Outcome,
    Stream,
    Symptom,
    Verdict,
    check,
    format_count,
    format_list,
    mark_time_limit,
    with_grace,
)
from pytest_rmqha.workload.load import Load


def list_overflow_risks(targets: Sequence[Target], load: Load) -> list[Note]:
    """Return how long the limit lasts for each queue that is defined to drop messages."""
    dropping = (target.queue for target in targets if drops_by_definition(target))
    return [Note(KNOWN_RISK, describe_headroom(queue, load), (str(queue),)) for queue in dropping]


def describe_headroom(queue: Queue, load: Load) -> str:
    lasts = format_duration(queue.capacity(load.message_size) / load.rate)
    traffic = f"{load.rate} messages of {load.message_size} bytes per second"
    return f"drops its oldest messages after {lasts} without consumers, at {traffic}"


def _cannot_reject(queue: Queue) -> bool:
    """Return whether its overflow setting is one that its type lacks. The console log may not have the warning."""
    stated = {queue.arguments.get("x-overflow"), queue.effective_policy.get("overflow")} - {None}
    return queue.type == "quorum" and stated == {"reject-publish-dlx"}


@dataclass(frozen=True)
class QueueChecks:
    stack: LeasedStack

    def check_replicas(self, queues: Sequence[Queue], brokers: int) -> Verdict:
        short = [queue for queue in queues if len(queue.replicas.in_sync) < queue.replicas_required(brokers)]
        found = [
            f"{queue.type} {queue} has {format_count(len(queue.replicas.in_sync), 'synchronised replica')}, "
            f"but requires at least {queue.replicas_required(brokers)}"
            for queue in short
        ]
        text = format_list(found, SHOWN, "; ") or f"{format_count(len(queues), 'durable queue')} with enough replicas"
        is_lagging = all(len(queue.replicas.members) >= queue.replicas_required(brokers) for queue in short)
        diagnosis = self.diagnose_replication(short)
        verdict = check("each_queue_has_its_replicas", not short, text, diagnosis, timed=is_lagging)
        if short and not verdict.locations:  # a script has declared the queue
            return replace(verdict, fix=self._loss.advise(short[0]))
        return verdict

    def check_leaders(self, seen: Round) -> Verdict:
        limit = with_grace(LED_WITHIN)
        if seen.leaderless:
            text = f"{format_list(seen.leaderless)} had no leader within {limit} after {seen.victim} was killed"
        else:
            slowest = max(after or 0.0 for after in seen.led_after.values())
            text = (
                f"{format_count(len(seen.led_after), 'queue')} had a new leader after {slowest:.1f} s (limit {limit})"
            )
        diagnosis = self.diagnose_replication(seen.leaderless)
        return mark_time_limit(check("each_queue_gets_a_new_leader", not seen.leaderless, text, diagnosis), limit)

    def check_synchronised(self, seen: Round, diagnosis: Diagnosis | None) -> Verdict:
        late = format_list([f"{queue} {state}" for queue, state in seen.behind.items()], SHOWN, "; ")
        when = f"{SYNCED_WITHIN} after {seen.victim} returned"
        text = f"not synchronised {when}: {late}" if late else f"every replica was synchronised at most {when}"
        return mark_time_limit(check("in_sync_after_the_return", not late, text, diagnosis), SYNCED_WITHIN)

    def check_live_messages(self, seen: Round) -> Verdict:
        streams = [(one, one.live) for one in seen.messages if one.live]
        return self._check_loss(seen.history, streams, f"when {seen.victim} was killed")

    def check_backlog(self, rounds: Sequence[Round]) -> Verdict:
        streams = [(one, one.backlog) for seen in rounds for one in seen.messages if one.backlog]
        when = f"when consumers disconnected for {ABSENCE:g} s"
        verdict = self._check_loss(History(tuple(stream for _, stream in streams)), streams, when)
        unfilled = [one.target.queue for seen in rounds for one in seen.messages if not one.backlog]
        if unfilled and verdict.outcome is not Outcome.BROKEN:
            reason = f"no backlog was published to {format_list(unfilled)}, because publishers were not served (G4, G5)"
            verdict = Verdict(Outcome.UNDECIDED, verdict.checker, reason)
        return replace(verdict, checker="confirmed_messages_wait")

    def check_all_messages(self, history: History, targets: Sequence[Target], when: str) -> Verdict:
        """Check every stream of a history. Each is reported under the first target with its queue's name."""
        by_name = {target.queue.name: Messages(target, None, None, False) for target in reversed(targets)}
        return self._check_loss(history, [(by_name[stream.queue], stream) for stream in history.streams], when)

    def check_timers(self, targets: Sequence[Target], absence: float, situation: str) -> Verdict:
        """Compare the timers that are too long to wait for with the longest time that consumers may be away."""
        expiring = [target for target in targets if ABSENCE <= target.retention(absence) < absence]
        found = [
            f"{one.queue} is deleted after {one.retention(absence):g} s without consumers, without dead-lettering"
            if one.retention(absence) == one.queue.limit("expires") / 1000
            else f"messages of {one.queue} expire after {one.retention(absence):g} s, and no dead-letter queue keeps them"
            for one in expiring
        ]
        text = (
            f"{format_list(found, SHOWN, '; ')}. {IF_INTENDED}" if found else "no message or queue expires in that time"
        )
        text = f"consumers may be away for {absence:g} s ({situation.replace('_', ' ')}): {text}"
        return check(
            "confirmed_messages_wait_for_the_longest_outage",
            not expiring,
            text,
            Diagnosis(self._loss.locate_limits(expiring, absence)),
        )

    def check_full_queues(self, filled: Sequence[tuple[Target, Stream]]) -> Verdict:
        """Check that a queue that was filled beyond its length limit lost messages only if it is defined to."""
        judged = [
            (Messages(one, None, stream, False), stream) for one, stream in filled if not drops_by_definition(one)
        ]
        if not judged:
            return check("full_queues_keep_messages", True, "no queue that must keep its messages was filled")
        return self._check_loss(History(tuple(stream for _, stream in judged)), judged, "at the length limit")

    def check_overflow_settings(self, targets: Sequence[Target], warnings: Sequence[IgnoredSetting]) -> Verdict:
        """Check that no broker has replaced rejection by dropping. This covers limits that are too high to reach."""
        replaced = {(one.vhost, one.queue) for one in warnings if one.replaces_overflow}
        queues = [one.queue for one in targets if not one.dead_letter_queues]
        dropping = [queue for queue in queues if (queue.vhost, queue.name) in replaced or _cannot_reject(queue)]
        text = "no broker warns that it drops messages instead of rejecting them"
        if dropping:
            text = f"a broker ignores the overflow setting of {format_list(dropping)}, and drops messages at the length limit"
        return check("overflow_settings_apply", not dropping, text, Diagnosis(self._loss.locate_overflow(dropping)))

    def check_headroom(self, targets: Sequence[Target], load: Load | None, failover: float) -> Verdict:
        """Check that the agreement's load does not fill a queue that drops messages while its consumers fail over."""
        name, dropping = "length_limits_outlast_a_failover", [*filter(drops_by_definition, targets)]
        if load is None:
            return check(name, True, "the agreement states no load, so no length limit is compared with one")
        short = [one.queue for one in dropping if one.queue.capacity(load.message_size) < load.rate * failover]
        found = format_list([f"{queue} {describe_headroom(queue, load)}" for queue in short], SHOWN, "; ")
        text = f"{found}. {IF_INTENDED}" if short else "no queue drops messages in that time"
        lines = tuple(
            line for queue in short[:SHOWN] for line in self._loss.locate(queue, LENGTH_LIMITS, fix=RELAX_LIMIT)
        )
        return check(name, not short, f"a failover may take {failover:g} s: {text}", Diagnosis(lines))

    def diagnose_replication(self, queues: Sequence[Queue]) -> Diagnosis | None:
        if not queues:
            return None
        is_unmirrored = queues[0].type == "classic" and "ha-mode" not in queues[0].effective_policy
        declarations = self._loss.locate_declarations(queues)
        return Diagnosis((*self.stack.suspects([Symptom.POLICY if is_unmirrored else Symptom.REPLICAS]), *declarations))

    def _check_loss(self, history: History, streams: Sequence[tuple[Messages, Stream]], when: str) -> Verdict:
        deleted = {one.target.queue for one, _ in streams if one.was_deleted}
        verdict = self._loss.check(history, [(one.target, stream) for one, stream in streams], when, deleted)
        silent = [one.target.queue for one, stream in streams if not stream.confirmed.count()]
        if silent and verdict.outcome is not Outcome.BROKEN:
            return Verdict(Outcome.UNDECIDED, verdict.checker, f"no message was confirmed by {format_list(silent)}")
        return verdict

    @property
    def _loss(self) -> QueueLoss:
        return QueueLoss(self.stack)
