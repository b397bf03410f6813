"""Attributes lost messages to the user's queues, and to the lines of the definitions that they run under."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.checkers.messages.delivery import is_accounted_for, nothing_confirmed_is_lost
from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, ROUTING_KEY
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.overflow import LENGTH_LIMITS, MESSAGE_SIZES
from pytest_rmqha.model.queues.plan import LONG_TIMER, Target, limits_in_reach, list_represented
from pytest_rmqha.model.queues.queue import DEAD_LETTER_STRATEGY, Queue
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.definitions.dead_lettering import DOWNGRADED, FALLS_BACK, REJECT_PUBLISH
from pytest_rmqha.rules.definitions.dropping import (
    BREAK_CYCLE,
    BREAK_HELD_CYCLE,
    CYCLE_IS_DROPPED,
    CYCLE_IS_HELD,
    DEAD_LETTER_CYCLE,
    HELD_CYCLE,
    RELAX_LIMIT,
    REMOVE_AUTO_DELETE,
    TTL,
    find_holding_queue,
)
from pytest_rmqha.rules.definitions.queue_settings import (
    is_about_missing_policy,
    locate_settings,
    omit_other_queues,
    omit_working_policies,
)
from pytest_rmqha.rules.definitions.replication import (
    CLASSIC_QUEUE,
    IGNORED_TYPE,
    STATE_TYPE,
    UNMIRRORED_QUEUE,
    advise_replication,
    find_replication_rule,
    has_ignored_type,
)
from pytest_rmqha.rules.definitions.routes import RESERVED_EXCHANGE, choose_remedy
from pytest_rmqha.rules.definitions.unapplied_policies import HIDDEN_POLICY, locate_unapplied
from pytest_rmqha.rules.engine.remedies import SET_POLICY_OR_REDECLARE
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.workload.history import History, Stream

IF_INTENDED = "If that is intended, list the queue under lossy_queues in the --rmq-agreement file"
USE_REJECT_PUBLISH = (
    "Use reject-publish in both argument and policy: quorum queues do not support reject-publish-dlx. "
    f"{SET_POLICY_OR_REDECLARE}"
)
SHOWN = 3  # the most queues that a message or a diagnosis names
MAX_LOCATED = 50  # the most queues whose replication is diagnosed; each takes a search of the definitions
DEAD_LETTERING_LIMITS = ("message-ttl", "delivery-limit", *LENGTH_LIMITS)  # a deleted queue dead-letters nothing
REJECTING = ("reject-publish", "reject-publish-dlx")
AUTO_DELETE = "auto_delete"


@dataclass(frozen=True)
class QueueLoss:
    """Checks for lost messages, and finds the responsible lines in the definitions of ``stack``."""

    stack: LeasedStack
    loss_symptom: Symptom = Symptom.FAILOVER_LOSS

    def check(
        self,
        history: History,
        streams: Sequence[tuple[Target, Stream]],
        when: str,
        deleted: Collection[Queue] = (),
        read_after: float = 0.0,
    ) -> Verdict:
        """Check a history for loss. ``streams`` pairs its streams with their queues.

        ``read_after`` is the seconds from the start of the load until its queues were read, which can be long after the
        traffic has ended. A message may have waited for all that time.
        """
        verdict = nothing_confirmed_is_lost(history)
        if streams:
            verdict = name_losing_queues(verdict, streams)
        if verdict.outcome is not Outcome.BROKEN:
            return verdict
        losing = [(target, stream) for target, stream in streams if stream.lost.count()]
        counts: Counter[Queue] = Counter()
        for target, stream in losing:
            counts[target.queue] += stream.lost.count()
        reason = f"{verdict.measured} of {verdict.total} confirmed messages were lost {when}"
        if counts:
            reason += f": {_describe_losses(counts, deleted)}"

        overflowed = [target.queue for target, stream in losing if _was_not_rejected(target.queue, stream)]
        began, ended = history.window
        longest_stay = max(LONG_TIMER, ended - began, read_after)
        limits = self.locate_limits([target for target, _ in losing], longest_stay)
        locations = (*self.locate_overflow(overflowed), *limits)
        if locations:
            return replace(verdict, reason=f"{reason}. {IF_INTENDED}", locations=locations)

        queues = list_represented(target for target, _ in losing)
        suspects = self.stack.suspects([self.loss_symptom, Symptom.DROPPED])
        return replace(verdict, reason=reason, locations=self.explain(queues, suspects))

    def locate_limits(self, targets: Sequence[Target], absence: float) -> tuple[Location, ...]:
        """Return the lines with limits that can drop messages while consumers are away for ``absence`` seconds."""
        locations = []
        for target in targets[:SHOWN]:
            is_cycle = target.router.expires_in_cycle(target.queue, target.route)
            unbound_route = [] if target.dead_letter_queues or is_cycle else self._locate_route(target)
            locations += unbound_route
            for queue in (target.queue, *target.dead_letter_queues):
                limits = limits_in_reach(queue, absence)
                if is_cycle and TTL in limits:
                    limits.remove(TTL)
                    locations += self._locate_cycle(queue, target)
                if unbound_route:  # these limits are meant to pass a message on
                    limits = [limit for limit in limits if limit not in DEAD_LETTERING_LIMITS]
                if AUTO_DELETE in limits and find_replication_rule(queue, self.stack.series) == CLASSIC_QUEUE:
                    limits.remove(AUTO_DELETE)  # the queue must lose it to become a quorum queue, which is one change
                    lines = self.locate_drops(queue, [AUTO_DELETE])
                    locations += [replace(line, rule=CLASSIC_QUEUE) for line in lines]
                locations += self.locate_drops(queue, limits)
        return tuple(dict.fromkeys(locations))

    def _locate_route(self, target: Target) -> list[Location]:
        """Return the line that says where the queue's dead letters go, if it has one."""
        if target.queue.setting(EXCHANGE) is None:
            return []
        key = target.queue.setting(ROUTING_KEY)
        why = f'no binding routes the key "{target.route.key if key is None else key}" to a durable queue'
        rule, fix = choose_remedy(target.queue.setting(EXCHANGE))
        setting = EXCHANGE if key is None or rule == RESERVED_EXCHANGE else ROUTING_KEY
        return [replace(line, rule=rule) for line in self.locate(target.queue, [setting], why, fix=fix)]

    def locate_drops(self, queue: Queue, limits: Sequence[str]) -> list[Location]:
        """Return the line of each limit, or instead the lines that keep a policy from making that limit harmless."""
        files = self.stack.configuration.definitions
        locations = []
        for limit in limits:
            obstacles: list[Location] = []
            if limit in DEAD_LETTERING_LIMITS:
                obstacles = locate_unapplied(files, queue, "dead-letter-exchange")
            if limit in LENGTH_LIMITS and not obstacles:
                obstacles = locate_unapplied(files, queue, "overflow", REJECTING)
            fix = REMOVE_AUTO_DELETE if limit == "auto_delete" else RELAX_LIMIT
            locations += obstacles or self.locate(queue, [limit], fix=fix)
        return list(dict.fromkeys(locations))

    def locate_unapplied_mirroring(self, queues: Sequence[Queue]) -> tuple[Location, ...]:
        """Return the lines that hide or void a policy that would mirror one of the classic queues."""
        classic_queues = [queue for queue in queues if queue.type == "classic"]
        if not classic_queues or not Series(self.stack.series.name).has_mirrors:
            return ()
        locations = []
        for queue in classic_queues[:SHOWN]:
            for line in locate_unapplied(self.stack.configuration.definitions, queue, "ha-mode"):
                locations.append(replace(line, rule=UNMIRRORED_QUEUE) if line.rule == HIDDEN_POLICY else line)
        return tuple(locations)

    def locate_overflow(self, queues: Sequence[Queue]) -> tuple[Location, ...]:
        """Return the lines with the overflow settings of queues that dropped messages instead of rejecting them."""
        why = "the queue must reject publishes when it is full, but drops its oldest messages"
        locations = []
        for queue in queues[:SHOWN]:
            locations += self.locate(queue, ["overflow"], why, fix=USE_REJECT_PUBLISH)
        return tuple(dict.fromkeys(locations))

    def locate_downgrades(self, queues: Sequence[Queue]) -> tuple[Location, ...]:
        """Return the lines that ask in vain for at-least-once dead-lettering."""
        locations = []
        for queue in queues[:MAX_LOCATED]:
            lines = self.locate(queue, [DEAD_LETTER_STRATEGY], FALLS_BACK, fix=REJECT_PUBLISH)
            locations += [replace(line, rule=DOWNGRADED, subject=str(queue)) for line in lines]
        return tuple(locations)

    def locate_keys_without_exchange(self, queues: Sequence[Queue]) -> tuple[Location, ...]:
        why = "a dead-letter routing key has no effect without a dead-letter exchange"
        fix = f'Set dead-letter-exchange too; "" names the default exchange. {SET_POLICY_OR_REDECLARE}'
        locations = []
        for queue in queues[:SHOWN]:
            locations += self.locate(queue, [ROUTING_KEY], why, fix=fix)
        return tuple(dict.fromkeys(locations))

    def explain(self, queues: Sequence[Queue], suspects: Sequence[Location] = ()) -> tuple[Location, ...]:
        """Return the lines that leave these queues with one copy, and those of the ``suspects`` that concern them.

        A replicated queue's declaration is named only if no other line explains its failure.
        """
        unreplicated = [queue for queue in queues if find_replication_rule(queue, self.stack.series)]
        replicated = [queue for queue in queues if not find_replication_rule(queue, self.stack.series)]
        own_suspects = self.select_suspects(suspects, queues)

        locations = [*self._locate_missing_policy(unreplicated), *own_suspects]
        locations += self._locate_declarations(unreplicated)
        if not own_suspects:
            locations += self._locate_declarations(replicated)
        return tuple(dict.fromkeys(locations))

    def select_suspects(self, suspects: Sequence[Location], queues: Sequence[Queue]) -> tuple[Location, ...]:
        """Return the suspects without the settings of other queues, and without the policies that miss a queue."""
        settings = [suspect for suspect in suspects if not is_about_missing_policy(suspect)]
        if not settings:
            return ()
        return tuple(omit_other_queues(settings, self.stack.configuration.definitions, queues[:MAX_LOCATED]))

    def _locate_missing_policy(self, unreplicated: Sequence[Queue]) -> list[Location]:
        """Return the lines of the policies that seem to be meant for these queues, but do not mirror them."""
        if not unreplicated:
            return []
        suspects = [suspect for suspect in self.stack.suspects([Symptom.POLICY]) if is_about_missing_policy(suspect)]
        mistaken = omit_working_policies(suspects, self.stack.configuration.definitions)
        return [*self.locate_unapplied_mirroring(unreplicated), *mistaken]

    def _locate_cycle(self, queue: Queue, target: Target) -> list[Location]:
        """Return the line with the TTL by which a queue passes the target's messages on in a cycle."""
        if find_holding_queue(target.queue, target.route, target.router):
            lines = self.locate(queue, [TTL], CYCLE_IS_HELD, fix=BREAK_HELD_CYCLE)
            return [replace(line, rule=HELD_CYCLE) for line in lines]
        lines = self.locate(queue, [TTL], CYCLE_IS_DROPPED, fix=BREAK_CYCLE)
        return [replace(line, rule=DEAD_LETTER_CYCLE) for line in lines]

    def _locate_declarations(self, queues: Sequence[Queue]) -> list[Location]:
        """Return the lines that declare the queues, each with the change that replicates it."""
        locations = []
        for queue in queues[:MAX_LOCATED]:
            why = f"the broker runs it as a {queue.type} queue"
            rule = find_replication_rule(queue, self.stack.series)
            if has_ignored_type(queue, self.stack.configuration.definitions):
                why += ', because an import ignores "type"'
                rule = IGNORED_TYPE
            locations += [
                replace(line, rule=rule) for line in self.locate(queue, ["name"], why, fix=self.advise(queue))
            ]
        return locations

    def advise(self, queue: Queue) -> str:
        """Return the change that replicates the queue in the release series under test."""
        if has_ignored_type(queue, self.stack.configuration.definitions):
            return STATE_TYPE
        return advise_replication(queue, self.stack.series)

    def locate(self, queue: Queue, keys: Sequence[str], why: str = "", *, fix: str) -> list[Location]:
        """Return the lines of the definitions that set these keys for the queue."""
        return locate_settings(self.stack.configuration.definitions, queue, keys, why, fix)


def describe_represented(failed: Sequence[Target]) -> str:
    """Return a clause that names the other queues for which the failure of these targets counts, or ""."""
    tested = {target.queue for target in failed}
    others = [queue for queue in list_represented(failed) if queue not in tested]
    if not others:
        return ""
    return f"; this result also counts for {format_list(others, SHOWN)}, of the same kind"


def name_losing_queues(verdict: Verdict, streams: Sequence[tuple[Target, Stream]]) -> Verdict:
    """Return a verdict on lost messages with the user's queues as its subjects."""
    losing = [target for target, stream in streams if stream.lost.count()]
    judged = [target for target, stream in streams if is_accounted_for(stream)]
    unread = [target for target, stream in streams if stream.unseen.count()]
    paired = {(stream.name, stream.queue) for _, stream in streams}
    other_losses = [f"queue {queue}" for _, queue in sorted(verdict.lost_streams - paired)]
    failed = [*list_represented(losing), *other_losses]
    verdict = replace(verdict, reason=verdict.reason + describe_represented(losing))
    return verdict.about(failed, list_represented(judged), undecided=list_represented(unread))


def _describe_losses(counts: Counter[Queue], deleted: Collection[Queue]) -> str:
    losses = []
    for queue, count in counts.items():
        loss = f"{count} in {queue}"
        if queue in deleted:
            loss += ", which the broker deleted"
        losses.append(loss)
    return format_list(losses)


def _was_not_rejected(queue: Queue, stream: Stream) -> bool:
    """Return whether a queue that should reject publishes when it is full confirmed more than it can hold."""
    is_beyond_limit = stream.confirmed.count() > queue.capacity(max(MESSAGE_SIZES))
    return queue.asks_to_reject_publishes and is_beyond_limit and not stream.nacked.count()
