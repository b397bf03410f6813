"""A running instance of the user's application."""

from __future__ import annotations

import contextlib
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol

from pytest_rmqha.applications.activity import ACK, AUTO_ACK, PUBLISH, ROUTED, Activity, QueueName, read_activity
from pytest_rmqha.applications.output import OutputLedger
from pytest_rmqha.applications.profile import PROCESS, SUBSCRIBE, Duty, Profile
from pytest_rmqha.checkers.delivery import APPLICATION_LOSS, nothing_confirmed_is_lost
from pytest_rmqha.checkers.notes import ASSUMPTION, KNOWN_RISK, NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import Outcome, Verdict, judge
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.clock import now
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, NoVerdict, ToolFailed
from pytest_rmqha.masking.known import clean
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import Budget, await_match, seconds, truncate, with_grace
from pytest_rmqha.workload.history import History

CONNECT_WITHIN = seconds(60)
SHORTEST_WATCH, LONGEST_WATCH = seconds(3), seconds(12)
"""Before a fault, the application is watched until it has done nothing new for the first, and at most for the second."""
CLOSED_WITHIN = seconds(20)
DRAINED_WITHIN = seconds(90)
"""A quorum queue holds the messages of a lost consumer for 60 s by default."""
STATISTICS_LAG = 6.0
EVERY = 0.5
QUOTED_LINES = 4


class ApplicationContainers(Protocol):
    """The containers of one instance, addressed by the service names in the user's file."""

    judged: tuple[str, ...]
    notes: tuple[str, ...]
    ledger: OutputLedger

    def create(self) -> None: ...
    def start(self) -> None: ...
    def find_exit_code(self, service: str) -> int | None:
        """Return the exit code of a service that has ended and will not be restarted."""

    def count_restarts(self, service: str) -> int: ...
    def count_attempts(self, service: str) -> int:
        """Return how many connections to the entry point or a broker the service has attempted."""

    def count_sockets(self, service: str) -> int:
        """Return how many such connections the service holds open."""

    def remove(self) -> None: ...
    def delete_users(self) -> None: ...


@dataclass
class Application:
    """One instance. ``profile`` is set by ``learn``, and ``history`` by ``check_messages``."""

    containers: ApplicationContainers
    cluster: Cluster
    profile: Profile = field(default_factory=lambda: Profile({}, {}, {}, Activity()))
    history: History | None = None
    began: float = field(default_factory=now)
    _totals: dict[object, int] = field(default_factory=dict)

    def read(self, avoiding: Node | None = None, *, with_state: bool = False) -> Activity:
        """Return what the brokers other than ``avoiding`` see of the application."""
        excluded = (avoiding,) if avoiding else ()
        return read_activity(
            self.cluster.any_answering(excluded), self.cluster.others(*excluded), with_state=with_state
        )

    @property
    def broker(self) -> Node:
        """Return the broker through which the application publishes, or else any that it is connected to."""
        activity = self.read()
        used = [*(one.connection for one in activity.counters if one.kind == PUBLISH), *activity.connections]
        if not used:
            raise NoVerdict(self._with_logs("the application is not connected to any broker", self.containers.judged))
        return self.cluster.node(used[0].node)

    def learn(self) -> Profile:
        """Wait for the application to connect, and watch what it does. Raise NoVerdict if it does not connect."""
        self._poll(
            lambda: not self._list_unconnected() or self._list_ended(), "the application to connect", CONNECT_WITHIN
        )
        if absent := self._list_ended() or self._list_unconnected():
            how = "ended before any fault" if self._list_ended() else f"did not connect within {CONNECT_WITHIN}"
            remedy = "Each service labelled rmqha.role: app must hold an AMQP 0-9-1 connection to $AMQP_URL"
            raise NoVerdict(self._with_logs(f"{', '.join(absent)} {how}. {remedy}", absent))
        began, activity = now(), Activity()
        times: dict[Duty, list[float]] = defaultdict(list)
        first_seen: dict[object, float] = {}
        self._find_progress(self.read())

        def is_settled() -> bool:
            nonlocal activity
            activity = self.read()
            for duty in self._find_progress(activity):
                times[duty].append(now())
            for one in (*times, *activity.connections, *activity.consumers):
                first_seen.setdefault(one, now())
            is_quiet = now() - max(first_seen.values(), default=began) >= SHORTEST_WATCH.seconds
            return is_quiet and bool(times) and all(len(seen) > 1 for seen in times.values())

        self._poll(is_settled, "the application to settle", LONGEST_WATCH)
        queues = self._read_lasting_queues(activity)
        duties = {
            duty: (seen[-1] - seen[0]) / (len(seen) - 1)
            for duty, seen in times.items()
            if len(seen) > 1 and (duty.kind in (PUBLISH, PROCESS) or duty.queue in queues)
        }
        duties |= {Duty(c.connection.service, SUBSCRIBE, c.queue): 0.0 for c in activity.consumers if c.queue in queues}
        if not duties:
            message = f"the application neither published nor consumed in {LONGEST_WATCH}, so no fault could affect it"
            raise NoVerdict(self._with_logs(message, self.containers.judged))
        self.profile = Profile(duties, Counter(one.service for one in activity.connections), queues, activity)
        return self.profile

    def check_recovery(
        self,
        since: float,
        publishing: Budget,
        delivery: Budget,
        *,
        when: str,
        avoiding: Node | None = None,
        severed: Collection[str] = (),
    ) -> list[Verdict]:
        """Wait until the application does again what it did, and judge how long after ``since`` that was.

        Work on the broker ``avoiding`` and on the ``severed`` connections does not count. A duty must be seen twice,
        because the first time may be work that was already under way.
        """
        limits = {duty: publishing if duty.kind == PUBLISH else delivery for duty in self.profile.duties}
        times: dict[Duty, list[float]] = defaultdict(list)
        polls: list[float] = []

        def has_recovered() -> bool:
            activity = self.read(avoiding)
            progress = self._find_progress(activity)
            consumers = [one for one in activity.consumers if one.connection.id not in severed]
            subscribed = {Duty(one.connection.service, SUBSCRIBE, one.queue) for one in consumers}
            # A standby of a single active consumer gets no messages, and needs none.
            waiting = {(one.connection.service, one.queue) for one in consumers if not one.is_active}
            progress |= {duty for duty in limits if (duty.service, duty.queue) in waiting}
            progress |= {duty for duty in limits if duty.kind == PROCESS and duty.service in dict(waiting)}
            for duty in (progress | subscribed) & limits.keys() if polls else ():
                times[duty].append(polls[-1])
            for duty in [duty for duty in times if duty.kind == SUBSCRIBE and duty not in subscribed]:
                del times[duty]
            polls.append(now())
            overdue = (
                now() - since - self.profile.duties[d] > with_grace(limits[d]).seconds + 2
                for d in limits
                if len(times[d]) < 2
            )
            return (
                bool(self._list_ended()) or (all(overdue) and len(polls) > 3) or all(len(times[d]) > 1 for d in limits)
            )

        longest = max(with_grace(limit).stated + self.profile.duties[duty] for duty, limit in limits.items())
        self._poll(has_recovered, "the application to work again", Budget(longest + 10))
        if self._list_ended():
            return [self._check_running(when)]
        took = {
            d: max(0.0, times[d][1] - since - self.profile.duties[d]) if len(times[d]) > 1 else math.inf for d in limits
        }
        # Without a publisher, a consumer has nothing to do.
        is_starved = any(duty.kind == PUBLISH and math.isinf(after) for duty, after in took.items())
        judged = [duty for duty in sorted(limits) if duty.kind in (PUBLISH, SUBSCRIBE) or not is_starved]
        return [self._check_running(when), *(self._check_duty(duty, took[duty], limits[duty], when) for duty in judged)]

    def check_connections(self) -> list[Verdict]:
        """Check that no service holds more connections than before. One that only a broker still believes in is no leak."""
        found: dict[str, int] = {}

        def has_none_to_spare() -> bool:
            at_brokers = Counter(one.service for one in self.read().connections)
            for service, before in self.profile.connections.items():
                found[service] = at_brokers[service]
                if found[service] > before and service in self.containers.judged:
                    found[service] = min(found[service], self.containers.count_sockets(service))
            return all(found[service] <= before for service, before in self.profile.connections.items())

        self._poll(has_none_to_spare, "surplus connections to close", CLOSED_WITHIN)
        verdicts = []
        for service, before in sorted(self.profile.connections.items()):
            reason = f"{service} holds {format_count(found[service], 'connection')}, and held {before} before the fault"
            verdicts.append(
                self._quote(observed("application_leaks_no_connections", found[service] <= before, reason), service)
            )
        return verdicts

    def check_messages(self, *, is_working: bool = True) -> list[Verdict]:
        """Account for every message that has been logged as sent. Without both labels there is no verdict."""
        ledger = self.containers.ledger
        if not ledger.measures_loss:
            return []
        sent, began = ledger.sent, now()
        queued, empty_at = 0, list[float]()

        def is_settled() -> bool:
            nonlocal queued
            if not (missing := ledger.find_missing(sent)):
                return True
            queued = self._count_queued()
            if now() - began > STATISTICS_LAG and not queued:
                empty_at.append(now())
            # Trailing ids may only be waiting in the consumer's output buffer.
            return (bool(empty_at) and not missing.trailing) or (not is_working and now() - began > STATISTICS_LAG)

        self._poll(is_settled, "the application's messages to arrive", DRAINED_WITHIN)
        missing = ledger.find_missing(sent)
        late = unseen = Bitmap()
        if not is_working and queued:
            late = Bitmap.of(*missing.trailing)
        if not empty_at or missing.trailing:
            unseen = Bitmap.of(*missing.overtaken, *missing.trailing) - late
        if empty_at and not is_working:  # the queues are empty, and nothing more will be received
            unseen = Bitmap()
        names = format_list(sorted(name for _, name in self.profile.queues))
        self.history = ledger.to_history(sent, names, (self.began, now()), late, unseen)
        return [self._check_loss(self.history)]

    def assert_recovers(self, within: float = 20, *, avoiding: Node | None = None) -> None:
        """Fail unless the application works again within these seconds. Pass an isolated broker as ``avoiding``."""
        limit = seconds(within)
        judge(*self.check_recovery(now(), limit, limit, when="after the fault", avoiding=avoiding))

    def assert_nothing_lost(self) -> None:
        """Fail if a message that was logged as sent is not received. This needs the labels rmqha.sent and rmqha.received."""
        if not self.containers.ledger.measures_loss:
            raise NoVerdict("loss cannot be measured without the labels rmqha.sent and rmqha.received")
        judge(*self.check_messages())

    def list_notes(self) -> list[Note]:
        notes = list(self.profile.list_notes(self.profile.connections))
        notes += [Note(ASSUMPTION, f"application: {text.rstrip('.')}") for text in self.containers.notes]
        if restarted := tuple(service for service in self.containers.judged if self.containers.count_restarts(service)):
            notes.append(Note(KNOWN_RISK, "exited after a fault, and depends on its restart policy", restarted))
        if not self.containers.ledger.measures_loss:
            notes.append(
                Note(NOT_TESTED, "the application's message loss, which needs the labels rmqha.sent and rmqha.received")
            )
        return notes

    def _check_running(self, when: str) -> Verdict:
        containers = self.containers
        if ended := self._list_ended():
            exits = ", ".join(f"{service} exited with code {containers.find_exit_code(service)}" for service in ended)
            return self._quote(
                observed("application_is_running", False, f"{exits} {when}, and was not restarted"), *ended
            )
        restarts = [(service, containers.count_restarts(service)) for service in containers.judged]
        more = "".join(f"; {service} has had {format_count(count, 'restart')}" for service, count in restarts if count)
        return observed("application_is_running", True, f"the application is running {when}{more}")

    def _check_duty(self, duty: Duty, took: float, limit: Budget, when: str) -> Verdict:
        reason = f"{duty.service} did not {duty.action} within {limit} {when}"
        if math.isfinite(took):
            reason = f"{duty.service} took {took:.1f} s to {duty.action} {when} (limit {limit})"
        if self.profile.queues.get(duty.queue) == 1:
            reason += "; the queue is not replicated"
        name = "application_publishes_again" if duty.kind == PUBLISH else "application_consumes_again"
        verdict = observed(name, took < limit.seconds, reason)
        timed = replace(verdict, measured=round(took, 3), budget=limit.seconds, measure=limit.measure, unit="s")
        return self._quote(timed, duty.service)

    def _check_loss(self, history: History) -> Verdict:
        ledger, (stream,) = self.containers.ledger, history.streams
        verdict = replace(nothing_confirmed_is_lost(history), checker=APPLICATION_LOSS)
        if not stream.delivered.count() or ledger.reused_ids > stream.attempted / 2:
            counts = f"{stream.attempted} distinct ids were logged as sent, and {stream.delivered.count()} of them as received"
            reason = f"loss was not measured: {counts}. rmqha.sent and rmqha.received must pick the same unique ids"
            return self._quote(Verdict(Outcome.UNDECIDED, verdict.checker, reason), *self.containers.judged)
        reason = f"{stream.lost.count()} of {format_count(stream.attempted, 'message')} that the application logged as sent were lost"
        if lost := ledger.get_ids(stream.lost, 3):
            reason += f", first {clean(', '.join(lost))}"
        reason += f"; {stream.late.count()} still queued, {stream.repeated.count()} duplicated"
        if unseen := stream.unseen.count():
            reason += f", and {unseen} not received, which may be in a queue that never became empty"
        senders = [service for service, label in ledger.patterns if label == "sent"]
        return self._quote(replace(verdict, reason=reason, evidence=()), *senders)

    def _find_progress(self, activity: Activity) -> set[Duty]:
        """Return the duties whose counter has risen since the previous call."""
        totals: list[tuple[object, Duty, int]] = [
            (
                (one.connection.id, one.channel, one.kind, one.resource),
                Duty(one.connection.service, one.kind, ("", "") if one.kind == PUBLISH else one.resource),
                one.count,
            )
            for one in activity.counters
            if one.kind in (PUBLISH, ACK, AUTO_ACK)
        ]
        counts = self.containers.ledger.counts
        totals += [(name, Duty(name, PROCESS), counts[name, "received"]) for name in self.containers.judged]
        risen = {duty for key, duty, count in totals if count > self._totals.get(key, 0)}
        self._totals |= {key: count for key, _, count in totals}
        return risen

    def _read_lasting_queues(self, activity: Activity) -> Mapping[QueueName, int]:
        """Return the number of replicas of each queue in use that outlives its consumer."""
        used = {one.queue for one in activity.consumers}
        used |= {one.resource for one in activity.counters if one.kind in (ACK, AUTO_ACK, ROUTED)}
        api, found = self.cluster.any_answering().api, {}
        for name in sorted(used):
            with contextlib.suppress(KeyError):
                if not (queue := api.queue(*name)).get("exclusive") and not queue.get("auto_delete"):
                    found[name] = len(Replicas.of(queue).members)
        return found

    def _count_queued(self) -> int:
        """Count the messages in the application's vhosts, where dead letters are too. An unknown count is taken as one."""
        api = self.cluster.any_answering().api
        vhosts = {vhost for vhost, _ in self.profile.queues} or {self.cluster.vhost}
        return sum(int(queue.get("messages", 1)) for vhost in vhosts for queue in api.queues(vhost))

    def _list_ended(self) -> list[str]:
        return [service for service in self.containers.judged if self.containers.find_exit_code(service) is not None]

    def _list_unconnected(self) -> list[str]:
        """Return the services without a connection. One with credentials of its own is recognised by its sockets."""
        connected = {one.service for one in self.read().connections}
        has_own_users = bool(connected - {*self.containers.judged})
        absent = (service for service in self.containers.judged if service not in connected)
        return [service for service in absent if not (has_own_users and self.containers.count_sockets(service))]

    def _poll(self, condition: Callable[[], object], what: str, within: Budget) -> None:
        """Wait until the condition holds or the time is up. Raise ToolFailed if the brokers could not be asked at the end."""
        try:
            with self.cluster.timeline.waiting(what):
                await_match(condition, bool, what=what, within=within, every=EVERY, ignore=(ToolFailed,))
        except BudgetSpent:
            condition()

    def _quote(self, verdict: Verdict, *services: str) -> Verdict:
        """Attach the last log lines of these services to a verdict that has not passed."""
        if verdict.outcome is Outcome.HELD:
            return verdict
        known = [service for service in services if service in self.containers.judged] or self.containers.judged
        lines = [f"{name}: {clean(line)}" for name in known for line in self.containers.ledger.get_last_lines(name)]
        return replace(verdict, evidence=tuple(lines[-20:]), findings=tuple(map(self._format_log, known)))

    def _with_logs(self, message: str, services: Collection[str]) -> str:
        return "; ".join((message, *map(self._format_log, services)))

    def _format_log(self, service: str) -> str:
        lines = [truncate(clean(line).strip(), 200) for line in self.containers.ledger.get_last_lines(service)]
        last = [line for line in lines if line][-QUOTED_LINES:]
        return f"{service} last logged “{' | '.join(last)}”" if last else f"{service} logged nothing"
