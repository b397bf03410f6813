"""A running instance of the user's application."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from pytest_rmqha.applications.activity import (
    ACK,
    AUTO_ACK,
    OWN_USER,
    PUBLISH,
    ROUTED,
    Activity,
    QueueName,
    read_activity,
)
from pytest_rmqha.applications.output import OutputLedger, check_loss, explain_missing, report_unmeasured
from pytest_rmqha.applications.profile import SUBSCRIBE, ActivitySample, Profile, build_profile, has_settled, is_judged
from pytest_rmqha.applications.recovery import Recovery
from pytest_rmqha.checkers.notes import ASSUMPTION, KNOWN_RISK, NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import Outcome, Verdict, judge
from pytest_rmqha.clock import now
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, NoVerdict, ToolFailed
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import Budget, await_match, seconds
from pytest_rmqha.workload.history import History

CONNECT_WITHIN = seconds(60)
BEGUN_WITHIN, LONGEST_WATCH = seconds(30), seconds(12)
LOGGED_WITHIN = seconds(40)
CLOSED_WITHIN = seconds(20)
DRAINED_WITHIN = seconds(90)
"""A quorum queue holds the messages of a lost consumer for 60 s by default."""
STATISTICS_LAG = 6.0
EVERY = 0.5
REMEDY = "Each service labelled rmqha.role: app must hold an AMQP 0-9-1 connection to $AMQP_URL"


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
    """One instance. ``profile`` is set by ``learn``, and ``history`` and ``loss`` by ``check_messages``."""

    containers: ApplicationContainers
    cluster: Cluster
    profile: Profile = field(default_factory=Profile)
    history: History | None = None
    began: float = field(default_factory=now)
    loss: Verdict | None = None
    _pools: set[str] = field(default_factory=set, init=False)

    def read(self, avoiding: Node | None = None, *, with_state: bool = False) -> Activity:
        """Return what the brokers other than ``avoiding`` see of the judged services."""
        activity = self._sample(avoiding, with_state=with_state).activity
        return activity.select(lambda one: is_judged(one.service, self.containers.judged))

    @property
    def broker(self) -> Node:
        """Return the broker through which the application publishes, or else any that it is connected to."""
        activity = self.read()
        used = [*(one.connection for one in activity.counters if one.kind == PUBLISH), *activity.connections]
        if not used:
            raise NoVerdict(self._with_logs("the application is not connected to any broker", self.containers.judged))
        return self.cluster.node(used[0].node)

    def start(self) -> None:
        """Start the services, without waiting for them to connect."""
        self.containers.start()

    def has_tried(self) -> bool:
        """Return whether every judged service has tried to connect, or has ended."""
        services = self.containers
        return all(services.count_attempts(one) or services.find_exit_code(one) is not None for one in services.judged)

    def learn(self) -> Profile:
        """Wait for the application to connect, and watch what it does. Raise NoVerdict if it does not connect."""
        judged = self.containers.judged
        self._await_connections()
        self._poll(lambda: self._has_begun() or self._list_ended(), "the application to begin its work", BEGUN_WITHIN)
        samples = [self._sample()]

        def is_settled() -> bool:
            samples.append(self._sample())
            return has_settled(samples)

        self._poll(is_settled, "the application to settle", LONGEST_WATCH)
        queues = self._read_lasting_queues(samples[-1].activity.select(lambda one: is_judged(one.service, judged)))
        self._require_running()
        self.profile = build_profile(samples, queues, judged)
        if not self.profile.duties:
            message = f"the application neither published steadily nor consumed from a lasting queue in {LONGEST_WATCH}, so no fault could affect it"
            raise NoVerdict(self._with_logs(message, judged))
        self.containers.ledger.learn_fan_out({duty.service for duty in self.profile.duties if duty.kind == SUBSCRIBE})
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

        Work on the broker ``avoiding`` and on the ``severed`` connections does not count.
        """
        recovery = Recovery(self.profile, since, publishing, delivery)
        samples: list[ActivitySample] = []

        def is_decided() -> bool:
            sample = self._sample(avoiding)
            samples.append(replace(sample, activity=sample.activity.select(lambda one: one.id not in severed)))
            return bool(self._list_ended()) or recovery.is_decided(samples)

        self._poll(is_decided, "the application to work again", recovery.longest)
        if (running := self._check_running(when)).outcome is not Outcome.HELD:
            return [running]
        self._pools |= recovery.list_pools(samples)
        return [running, *(self._quote(verdict, service) for service, verdict in recovery.check(samples, when))]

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
            verdict = observed("application_leaks_no_connections", found[service] <= before, reason)
            verdicts.append(self._quote(replace(verdict, depends_on_timing=True), service))
        return verdicts

    def check_messages(self, *, is_working: bool = True) -> list[Verdict]:
        """Account for every message that has been logged as sent. Without both labels there is no verdict."""
        ledger = self.containers.ledger
        if not ledger.measures_loss:
            return []
        senders = [service for service, label in ledger.patterns if label == "sent"]
        if is_working and (silent := self._find_silent(senders)):
            why = f"{', '.join(silent)} published, but logged nothing that matches rmqha.sent within {LOGGED_WITHIN}. Check the expression, and that the output is not buffered"
            return [self._quote(report_unmeasured(why), *silent)]
        sent = ledger.count_sent()
        queued = self._await_arrival(sent, is_working=is_working)
        missing = ledger.find_missing(sent)
        late, unseen = explain_missing(missing, queued, is_working=is_working)
        names = format_list(sorted(name for _, name in self.profile.queues))
        self.history = ledger.to_history(len(sent), names, (self.began, now()), late, unseen)
        verdict = check_loss(self.history, missing, ledger.get_ids(self.history.streams[0].lost, 3), ledger.reused_ids)
        if verdict.outcome is Outcome.BROKEN:
            self.loss = self._quote(verdict, *senders)
        else:
            self.loss = self._quote(verdict) if is_working else verdict  # a failed recovery has quoted the log already
        return [self.loss]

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
        notes = list(self.profile.list_notes(self.containers.judged))
        notes += [Note(ASSUMPTION, f"application: {text.rstrip('.')}") for text in self.containers.notes]
        if self._pools:
            text = "kept its rate on fewer connections after a fault, so it is taken to use a connection pool"
            notes.append(Note(ASSUMPTION, text, tuple(sorted(self._pools))))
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

    def _sample(self, avoiding: Node | None = None, *, with_state: bool = False) -> ActivitySample:
        excluded = (avoiding,) if avoiding else ()
        via, nodes = self.cluster.any_answering(excluded), self.cluster.others(*excluded)
        activity, counts = read_activity(via, nodes, with_state=with_state), self.containers.ledger.counts
        return ActivitySample(now(), activity, {name: counts[name, "received"] for name in self.containers.judged})

    def _await_connections(self) -> None:
        """Wait until each service has been seen connected. One with credentials of its own is recognised by its sockets."""
        absent = list(self.containers.judged)

        def have_connected() -> bool:
            connected = {one.service for one in self.read().connections}
            has_own_users = any(name.startswith(OWN_USER) for name in connected)
            absent[:] = [
                service
                for service in absent
                if service not in connected and not (has_own_users and self.containers.count_sockets(service))
            ]
            return not absent or bool(self._list_ended())

        self._poll(have_connected, "the application to connect", CONNECT_WITHIN)
        self._require_running()
        if absent:
            raise NoVerdict(
                self._with_logs(f"{', '.join(absent)} did not connect within {CONNECT_WITHIN}. {REMEDY}", absent)
            )

    def _has_begun(self) -> bool:
        """Return whether start-up is over. A worker may connect, and even publish, long before it consumes."""
        activity, judged, ledger = self.read(), self.containers.judged, self.containers.ledger
        active = {one.connection.service for one in activity.counters}
        active |= {one.connection.service for one in activity.consumers}
        if any(service not in active for service in judged if service in {one.service for one in activity.connections}):
            return False
        if ledger.measures_loss:
            return any(count for (_, label), count in list(ledger.counts.items()) if label == "received")
        filled = {one.resource for one in activity.counters if one.kind == ROUTED}
        return len(judged) == 1 or filled <= {one.queue for one in activity.consumers}

    def _require_running(self) -> None:
        if ended := self._list_ended():
            raise NoVerdict(self._with_logs(f"{', '.join(ended)} ended before any fault. {REMEDY}", ended))

    def _find_silent(self, senders: Collection[str]) -> list[str]:
        """Return the steady publishers that log no further id. The ids that they sent during the fault may be unknown too."""
        counts, publishers = self.containers.ledger.counts, self.profile.publishers
        is_anonymous = set(senders).isdisjoint(publishers) and any(name.startswith(OWN_USER) for name in publishers)
        before = {name: counts[name, "sent"] for name in senders if name in publishers or is_anonymous}

        def list_silent() -> list[str]:
            silent = [name for name, count in before.items() if counts[name, "sent"] == count]
            return [] if is_anonymous and len(silent) < len(before) else silent  # any of them may be the publisher

        self._poll(lambda: not list_silent(), "the application to log a sent message", LOGGED_WITHIN)
        return list_silent()

    def _await_arrival(self, sent: list[int], *, is_working: bool) -> int:
        """Wait until the ``sent`` messages have arrived or no more will. Return the fewest that were seen queued."""
        began, queued, api = now(), list[int](), self.cluster.any_answering().api

        def is_settled() -> bool:
            if not (missing := self.containers.ledger.find_missing(sent)):
                return True
            if now() - began > STATISTICS_LAG:
                # Without consumers the backlog grows, and the statistics lag behind it.
                ready = 0 if is_working else sum(api.counts(*name)[0] for name in self.profile.queues)
                queued.append(max(ready, self._count_queued()))
            return (0 in queued and not missing.trailing) if is_working else bool(queued)

        self._poll(is_settled, "the application's messages to arrive", DRAINED_WITHIN)
        return min(queued, default=1)

    def _read_lasting_queues(self, activity: Activity) -> Mapping[QueueName, int]:
        """Return the number of replicas of each queue in use that outlives its consumer."""
        used = {one.queue for one in activity.consumers}
        used |= {one.resource for one in activity.counters if one.kind in (ACK, AUTO_ACK, ROUTED)}
        found: dict[QueueName, Mapping[str, Any]] = {}

        def have_statistics() -> bool:
            """The mirrors of a new classic queue are listed only with its first statistics."""
            api = self.cluster.any_answering().api
            for name in sorted(name for name in used if not name[1].startswith("amq.")):
                with contextlib.suppress(KeyError):
                    if not (queue := api.queue(*name)).get("exclusive") and not queue.get("auto_delete"):
                        found[name] = queue
            return all("members" in queue or "messages" in queue for queue in found.values())

        self._poll(have_statistics, "the statistics of the application's queues", seconds(STATISTICS_LAG))
        return {name: len(Replicas.of(queue).members) for name, queue in found.items()}

    def _count_queued(self) -> int:
        """Count the messages in the application's vhosts, where dead letters are too. An unknown count is taken as one."""
        api = self.cluster.any_answering().api
        vhosts = {vhost for vhost, _ in self.profile.queues} or {self.cluster.vhost}
        return sum(int(queue.get("messages", 1)) for vhost in vhosts for queue in api.queues(vhost))

    def _list_ended(self) -> list[str]:
        return [service for service in self.containers.judged if self.containers.find_exit_code(service) is not None]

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
        ledger = self.containers.ledger
        known = [service for service in services if not service.startswith(OWN_USER)] or self.containers.judged
        lines = [
            f"{name}: {line}" for name in known for line in ledger.get_last_lines(name)[-max(1, 20 // len(known)) :]
        ]
        return replace(verdict, evidence=tuple(lines), findings=tuple(map(ledger.format_log, known)))

    def _with_logs(self, message: str, services: Collection[str]) -> str:
        return "; ".join((message, *map(self.containers.ledger.format_log, services)))
