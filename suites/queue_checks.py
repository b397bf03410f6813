"""Verdicts on the user's own queues. A failure names the queue, and the lines of the definitions that it runs under."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from experiments.baseline.queue_leader_killed import LED_WITHIN, SYNCED_WITHIN, Round
from experiments.workloads.queue_load import Messages
from limits import check, mark_time_limit

from pytest_rmqha.checkers.delivery import nothing_confirmed_is_lost
from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.config.diagnosis.queue_settings import locate_settings
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.queues.plan import ABSENCE, LONG_TIMER, Target, limits_in_reach
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.waiting import with_grace
from pytest_rmqha.workload.history import History, Stream

IF_INTENDED = "If that is intended, list the queue under lossy_queues in the --rmq-agreement file"
RELAX_LIMIT = "Raise or remove the limit, or dead-letter to a durable queue."
SHOWN = 3


@dataclass(frozen=True)
class QueueChecks:
    stack: Any

    def check_replicas(self, queues: Sequence[Queue], brokers: int) -> Verdict:
        short = [queue for queue in queues if len(queue.replicas.in_sync) < queue.replicas_required(brokers)]
        found = [
            f"{queue.type} {queue} has {format_count(len(queue.replicas.in_sync), 'synchronised replica')}, "
            f"but requires at least {queue.replicas_required(brokers)}"
            for queue in short
        ]
        text = format_list(found, SHOWN, "; ") or f"{format_count(len(queues), 'durable queue')} with enough replicas"
        is_lagging = all(len(queue.replicas.members) >= queue.replicas_required(brokers) for queue in short)
        return check("each_queue_has_its_replicas", not short, text, self.diagnose_replication(short), timed=is_lagging)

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
        return mark_time_limit(check("each_queue_outlives_its_home", not seen.leaderless, text, diagnosis), limit)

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
            Diagnosis(self._locate_limits(expiring, absence)),
        )

    def diagnose_replication(self, queues: Sequence[Queue]) -> Diagnosis | None:
        if not queues:
            return None
        is_unmirrored = queues[0].type == "classic" and "ha-mode" not in queues[0].effective_policy
        declarations = [
            location
            for queue in queues[:SHOWN]
            for location in self._locate(queue, ["name"], f"the broker runs it as a {queue.type} queue")
        ]
        return Diagnosis((*self.stack.suspects([Symptom.POLICY if is_unmirrored else Symptom.REPLICAS]), *declarations))

    def _check_loss(self, history: History, streams: Sequence[tuple[Messages, Stream]], when: str) -> Verdict:
        verdict = nothing_confirmed_is_lost(history)
        if verdict.outcome is not Outcome.BROKEN:
            silent = [one.target.queue for one, stream in streams if not stream.confirmed.count()]
            reason = f"no message was confirmed by {format_list(silent)}"
            return Verdict(Outcome.UNDECIDED, verdict.checker, reason) if silent else verdict
        losing = [(one, stream) for one, stream in streams if stream.lost.count()]
        counts = Counter()
        for one, stream in losing:
            counts[f"{one.target.queue}{', which the broker deleted' if one.was_deleted else ''}"] += (
                stream.lost.count()
            )
        where = [f"{count} in {queue}" for queue, count in counts.items()]
        confirmed = sum(stream.confirmed.count() for stream in history.streams)
        reason = f"{verdict.measured} of {confirmed} confirmed messages were lost {when}"
        reason += f": {format_list(where)}" if where else ""
        if locations := self._locate_limits([one.target for one, _ in losing], LONG_TIMER):
            return replace(verdict, reason=f"{reason}. {IF_INTENDED}", locations=locations)
        declarations = [line for one, _ in losing[:SHOWN] for line in self._locate(one.target.queue, ["name"])]
        locations = (*self.stack.suspects([Symptom.LOSS, Symptom.DROPPED]), *dict.fromkeys(declarations))
        return replace(verdict, reason=reason, locations=locations)

    def _locate_limits(self, targets: Sequence[Target], absence: float) -> tuple[Location, ...]:
        found = []
        for target in targets[:SHOWN]:
            for queue in (target.queue, *target.dead_letter_queues):
                found += self._locate(queue, limits_in_reach(queue, absence), fix=RELAX_LIMIT)
            if not target.dead_letter_queues:
                why = f'does not route the key "{target.route.key}" to a durable queue'
                found += self._locate(target.queue, ["dead-letter-exchange"], why, "Bind a durable queue to it.")
        return tuple(dict.fromkeys(found))

    def _locate(self, queue: Queue, keys: Sequence[str], why: str = "", fix: str = "") -> list[Location]:
        return locate_settings(self.stack.configuration.definitions, queue, keys, why, fix)
