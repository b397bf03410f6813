"""Checks the user's own queues. A failure names the queue, and the lines of the definitions that it runs under."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import with_grace
from pytest_rmqha.checkers.audit.ignored_settings import IgnoredSetting
from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.notes import CONDITION, Note, format_count, format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.queues.overflow import LENGTH_LIMITS, drops_by_definition, format_duration
from pytest_rmqha.model.queues.plan import ABSENCE, Target, list_represented
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.probes.queues.leader_loss import LED_WITHIN, SYNCED_WITHIN, Round
from pytest_rmqha.rules.definitions.replication import find_replication_rule
from pytest_rmqha.scenarios.checks import check, mark_time_limit
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.oracle import require_testable
from pytest_rmqha.scenarios.user_queues.queue_load import Messages
from pytest_rmqha.scenarios.user_queues.queue_loss import IF_INTENDED, SHOWN, QueueLoss, describe_represented
from pytest_rmqha.workload.history import History, Stream


def list_dropping_queues(targets: Sequence[Target], load: Load | None) -> list[Note]:
    """Return a condition for each queue that drops messages, because no run knows how long its consumers stay away."""
    dropping = (target.queue for target in targets if drops_by_definition(target))
    notes = []
    for queue in dropping:
        text = f"{describe_headroom(queue, load or Load())}. {IF_INTENDED}"
        notes.append(Note(CONDITION, text, (str(queue),)))
    return notes


def describe_headroom(queue: Queue, load: Load) -> str:
    """Describe how soon the load fills a queue that has no consumers."""
    lasts = format_duration(queue.capacity(load.message_size) / load.rate)
    traffic = f"{load.rate} messages of {load.message_size} bytes per second"
    return f"drops its oldest messages after {lasts} without consumers, at {traffic}"


def _describe_missing_replicas(queue: Queue, brokers: int) -> str:
    replicas = format_count(len(queue.replicas.in_sync), "synchronised replica")
    return f"{queue.type} {queue} has {replicas}, but requires at least {queue.replicas_required(brokers)}"


def _describe_expiry(target: Target, absence: float) -> str:
    retention = target.retention(absence)
    queue_lifetime = target.queue.limit("expires") / 1000
    if retention == queue_lifetime:
        return f"{target.queue} is deleted after {retention:g} s without consumers, without dead-lettering"
    return f"messages of {target.queue} expire after {retention:g} s, and no dead-letter queue keeps them"


def _cannot_reject(queue: Queue) -> bool:
    """Return whether it asks in vain to reject publishes. The console log may have no warning about that."""
    return queue.asks_to_reject_publishes and not queue.rejects_publishes


def _has_warning(queue: Queue, warnings: Iterable[IgnoredSetting]) -> bool:
    return any((warning.vhost, warning.queue) == (queue.vhost, queue.name) for warning in warnings)


def _add_kinds(kill: Round, queues: Iterable[Queue]) -> list[Queue]:
    """Return the queues, and those for which they stood in this round."""
    given = dict.fromkeys(queues)
    return [*given, *list_represented(_find_targets(kill, given))]


def _find_targets(kill: Round, queues: Collection[Queue]) -> list[Target]:
    return [messages.target for messages in kill.messages if messages.target.queue in queues]


@dataclass(frozen=True)
class QueueChecks:
    """Turns observations of the user's queues into verdicts, with a diagnosis from the files of ``stack``."""

    stack: LeasedStack
    loss_symptom: Symptom = Symptom.FAILOVER_LOSS

    def check_replicas(self, queues: Sequence[Queue], brokers: int) -> Verdict:
        """Check that each queue has enough synchronised replicas for a cluster of this size."""
        lacking = [queue for queue in queues if len(queue.replicas.in_sync) < queue.replicas_required(brokers)]
        if lacking:
            problems = [_describe_missing_replicas(queue, brokers) for queue in lacking]
            reason = format_list(problems, SHOWN, "; ")
        else:
            reason = f"{format_count(len(queues), 'durable queue')} with enough replicas"

        is_lagging = all(len(queue.replicas.members) >= queue.replicas_required(brokers) for queue in lacking)
        diagnosis = self.diagnose_replication(lacking)
        verdict = check(
            "each_queue_has_its_replicas",
            not lacking,
            reason,
            diagnosis,
            timed=is_lagging,
            severity=Severity.RISK,
            risks_loss=True,
        ).about(lacking, queues)
        if lacking and not verdict.locations:  # a script has declared the queue
            return replace(verdict, fix=self._loss.advise(lacking[0]))
        return verdict

    def check_leaders(self, kill: Round) -> Verdict:
        """Check that each queue of the killed broker got a new leader in time."""
        limit = with_grace(LED_WITHIN)
        if kill.leaderless:
            reason = f"{format_list(kill.leaderless)} got no new leader after {kill.victim} was killed (limit {limit})"
            reason += describe_represented(_find_targets(kill, kill.leaderless))
        else:
            slowest = max(delay or 0.0 for delay in kill.led_after.values())
            queues = format_count(len(kill.led_after), "queue")
            reason = f"{queues} had a new leader after {slowest:.1f} s (limit {limit})"
        diagnosis = self.diagnose_leaderless(kill)
        return mark_time_limit(
            check(
                "each_queue_gets_a_new_leader",
                not kill.leaderless,
                reason,
                diagnosis,
                severity=Severity.OUTAGE,
                risks_loss=True,
            ),
            limit,
        ).about(_add_kinds(kill, kill.leaderless), _add_kinds(kill, kill.led_after))

    def check_synchronised(self, kill: Round, diagnosis: Diagnosis | None) -> Verdict:
        """Check that every replica caught up in time after the killed broker had returned."""
        late = format_list([f"{queue} {state}" for queue, state in kill.behind.items()], SHOWN, "; ")
        when = f"after {kill.victim} returned (limit {SYNCED_WITHIN})"  # the wait may have ended early
        reason = f"a replica did not catch up {when}: {late}" if late else f"every replica caught up {when}"
        reason += describe_represented(_find_targets(kill, kill.behind))
        if late and diagnosis:
            locations = self._loss.select_suspects(diagnosis.locations, _add_kinds(kill, kill.behind))
            diagnosis = replace(diagnosis, locations=locations)
        return mark_time_limit(
            check("in_sync_after_the_return", not late, reason, diagnosis, severity=Severity.RISK, risks_loss=True),
            SYNCED_WITHIN,
        ).about(_add_kinds(kill, kill.behind), _add_kinds(kill, kill.led_after))

    def check_live_messages(self, kill: Round) -> Verdict:
        """Check that the traffic during the kill lost no confirmed message."""
        streams = [(messages, messages.live) for messages in kill.messages if messages.live]
        return self._check_loss(kill.history, streams, f"when {kill.victim} was killed", kill.read_after)

    def check_backlog(self, rounds: Sequence[Round]) -> Verdict:
        """Check that each queue kept its backlog while it had no consumers."""
        streams = []
        unfilled = []
        for kill in rounds:
            for messages in kill.messages:
                if messages.backlog:
                    streams.append((messages, messages.backlog))
                else:
                    unfilled.append(messages.target.queue)

        history = History(tuple(stream for _, stream in streams))
        verdict = self._check_loss(history, streams, f"when consumers disconnected for {ABSENCE:g} s")
        if unfilled and verdict.outcome is not Outcome.BROKEN:
            reason = f"no backlog was published to {format_list(unfilled)}, because publishers were not served (G4, G5)"
            verdict = Verdict(Outcome.UNDECIDED, verdict.checker, reason)
        return replace(verdict, checker="confirmed_messages_wait")

    def check_all_messages(self, history: History, targets: Sequence[Target], when: str) -> Verdict:
        """Check every stream of a history. Each is reported under the first target with its queue's name."""
        by_name: dict[str, Messages] = {}
        for target in targets:
            by_name.setdefault(target.queue.name, Messages(target))
        streams = [(by_name[stream.queue], stream) for stream in history.streams]
        return self._check_loss(history, streams, when)

    def check_timers(self, targets: Sequence[Target], absence: float, situation: str) -> Verdict:
        """Compare the timers that are too long to wait for with the longest time that consumers may be away."""
        expiring = [target for target in targets if ABSENCE <= target.retention(absence) < absence]
        cause = situation.replace("_", " ")
        away = f"consumers may be away for {absence:g} s ({cause})"
        if expiring:
            problems = [_describe_expiry(target, absence) for target in expiring]
            reason = f"{format_list(problems, SHOWN, '; ')}, but {away}. {IF_INTENDED}"
        else:
            queues = format_count(len(targets), "queue")
            reason = f"{away}: in {queues}, no timer of {ABSENCE:g} s or more drops a message in that time"

        diagnosis = Diagnosis(self._loss.locate_limits(expiring, absence))
        return check(
            "confirmed_messages_wait_for_the_longest_outage",
            not expiring,
            reason,
            diagnosis,
            severity=Severity.RISK,
            risks_loss=True,
        ).about([target.queue for target in expiring], [target.queue for target in targets])

    def check_full_queues(self, filled: Sequence[tuple[Target, Stream]]) -> Verdict | None:
        """Check that no filled queue lost messages unless it is defined to. Return None if there is no other queue."""
        judged = []
        for target, stream in filled:
            if not drops_by_definition(target):
                judged.append((Messages(target, backlog=stream), stream))
        if not judged:
            return None
        return self._check_loss(History(tuple(stream for _, stream in judged)), judged, "at the length limit")

    def check_overflow_settings(
        self, bounded: Sequence[Target], warnings: Sequence[IgnoredSetting], queues: Sequence[Queue] = ()
    ) -> Verdict | None:
        """Check that no broker has replaced a setting that keeps messages. Return None if no queue has such a setting.

        This covers the ``bounded`` queues whose limits are too high to reach, and the dead-lettering of all ``queues``.
        """
        replaced = [warning for warning in warnings if warning.replaces_overflow]
        disabled = [warning for warning in warnings if warning.disables_dead_letter_route]

        without_copies = [target.queue for target in bounded if not target.dead_letter_queues]
        dropping = [queue for queue in without_copies if _has_warning(queue, replaced) or _cannot_reject(queue)]
        has_strategies = releases.SAFE_DEAD_LETTERING.is_in(self.stack.series.name)
        asking = [queue for queue in queues if has_strategies and queue.asks_for_safe_dead_lettering]
        downgraded = [queue for queue in asking if not queue.rejects_publishes]
        unrouted = [queue for queue in queues if _has_warning(queue, disabled) and queue.setting(EXCHANGE) is None]
        judged = {*(target.queue for target in bounded), *asking}

        problems = []
        if dropping:
            names = format_list(dropping)
            problems.append(f"a broker ignores the overflow setting of {names}, and drops messages at the length limit")
        if downgraded:
            names = format_list(downgraded)
            problems.append(
                f"a broker falls back to at-most-once dead-lettering for {names}, and can lose dead letters"
            )
        if unrouted:
            names = format_list(unrouted)
            problems.append(f"a broker drops the dead letters of {names}, for lack of a dead-letter exchange")
        if not problems and not judged:
            return None

        subjects = format_count(len(judged), "queue")
        no_problem = f"no broker drops messages by replacing an overflow or dead-letter setting ({subjects} checked)"
        reason = "; ".join(problems) or no_problem
        locations = (
            *self._loss.locate_overflow(dropping),
            *self._loss.locate_downgrades(downgraded),
            *self._loss.locate_keys_without_exchange(unrouted),
        )
        return check(
            "overflow_settings_apply",
            not problems,
            reason,
            Diagnosis(locations),
            severity=Severity.RISK,
            risks_loss=True,
        ).about([*dropping, *downgraded, *unrouted], sorted(judged, key=str))

    def check_headroom(self, targets: Sequence[Target], load: Load | None, failover: float) -> Verdict | None:
        """Check that the agreement's load does not fill a queue that drops messages while its consumers fail over.

        Return None if the agreement states no load, or no queue drops messages.
        """
        name = "length_limits_outlast_a_failover"
        dropping = [target.queue for target in targets if drops_by_definition(target)]
        if load is None or not dropping:
            return None

        too_short = [queue for queue in dropping if queue.capacity(load.message_size) < load.rate * failover]
        if too_short:
            problems = [f"{queue} {describe_headroom(queue, load)}" for queue in too_short]
            finding = f"{format_list(problems, SHOWN, '; ')}. {IF_INTENDED}"
        else:
            finding = "no queue drops messages in that time"

        locations: list[Location] = []
        for queue in too_short[:SHOWN]:
            locations += self._loss.locate_drops(queue, LENGTH_LIMITS)
        reason = f"a failover may take {failover:g} s: {finding}"
        diagnosis = Diagnosis(tuple(locations))
        verdict = check(name, not too_short, reason, diagnosis, severity=Severity.RISK, risks_loss=True)
        return verdict.about(too_short, dropping)

    def diagnose_leaderless(self, kill: Round) -> Diagnosis | None:
        """Return the lines that have left queues without a leader, or None if each got one."""
        return self.diagnose_replication(_add_kinds(kill, kill.leaderless), Symptom.NO_LEADER)

    def diagnose_replication(self, queues: Sequence[Queue], *further: Symptom) -> Diagnosis | None:
        """Return the lines that decide how the queues are replicated, or None if there is no queue."""
        if not queues:
            return None
        symptoms = []
        if not all(find_replication_rule(queue, self.stack.series) for queue in queues):
            symptoms += [Symptom.REPLICAS, *further]
        if any(len(queue.replicas.in_sync) < len(queue.replicas.members) for queue in queues):
            symptoms.append(Symptom.SYNCHRONISED)
        return Diagnosis(self._loss.explain(queues, self.stack.suspects(symptoms)))

    def _check_loss(
        self, history: History, streams: Sequence[tuple[Messages, Stream]], when: str, read_after: float = 0.0
    ) -> Verdict:
        """Check the streams for loss. Without one, a queue that confirmed nothing makes the verdict undecided."""
        deleted = {messages.target.queue for messages, _ in streams if messages.was_deleted}
        targets_and_streams = [(messages.target, stream) for messages, stream in streams]
        verdict = self._loss.check(history, targets_and_streams, when, deleted, read_after)

        silent = [messages.target.queue for messages, stream in streams if not stream.confirmed.count()]
        if silent and verdict.outcome is not Outcome.BROKEN:
            return Verdict(Outcome.UNDECIDED, verdict.checker, f"no message was confirmed by {format_list(silent)}")
        return verdict

    @property
    def _loss(self) -> QueueLoss:
        return QueueLoss(self.stack, self.loss_symptom)


def require_judged(unjudged: Sequence[Note]) -> None:
    """Leave the test undecided if some of the user's queues could not be judged."""
    reasons = [f"{format_list(note.names)} could not be judged: {note.text}" for note in unjudged]
    require_testable(not unjudged, "; ".join(reasons))
