"""A running instance of the user's application, and the checks on it.

A scenario calls ``start``, then ``learn`` to record what the application does without a fault. After the fault, the
``check_`` methods compare with that record. Only the *judged* services, labelled ``rmqha.role: app``, get verdicts.

The brokers tell the services apart by the user name that the run gives to each. A service that logs in with its own
credentials appears as "user NAME" instead (``OWN_USER``), and could be any of them.
"""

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
from pytest_rmqha.applications.output import (
    RECEIVED,
    SENT,
    OutputLedger,
    check_loss,
    explain_missing,
    report_unmeasured,
)
from pytest_rmqha.applications.profile import SUBSCRIBE, ActivitySample, Profile, build_profile, has_settled, is_judged
from pytest_rmqha.applications.recovery import Recovery
from pytest_rmqha.checkers.notes import ASSUMPTION, KNOWN_RISK, NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import MOST_EVIDENCE, Outcome, Verdict, judge
from pytest_rmqha.clock import now
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, NoVerdict, ToolFailed
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import Budget, await_match, seconds
from pytest_rmqha.workload.history import History

CONNECT_WITHIN = seconds(60)
BEGUN_WITHIN = seconds(30)
LONGEST_WATCH = seconds(12)
LOGGED_WITHIN = seconds(40)
CLOSED_WITHIN = seconds(20)
DRAINED_WITHIN = seconds(90)
"""A quorum queue holds the messages of a lost consumer for 60 s by default."""
STATISTICS_LAG = 6.0
"""Seconds by which the management API's statistics may be out of date."""
UNKNOWN_BACKLOG = 1
"""The number of messages assumed where none could be counted. Empty queues would prove a missing message lost."""
POLL_INTERVAL = 0.5
LOST_IDS_SHOWN = 3
REMEDY = "Each service labelled rmqha.role: app must hold an AMQP 0-9-1 connection to $AMQP_URL"


class ApplicationContainers(Protocol):
    """The containers of one instance, addressed by the service names in the user's file."""

    judged: tuple[str, ...]
    """The services that are under test."""
    notes: tuple[str, ...]
    """What the run has assumed or changed in the user's file."""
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
    """One running instance of the application, and the checks on it.

    ``profile`` is set by ``learn``, and ``history`` and ``loss`` by ``check_messages``.
    """

    containers: ApplicationContainers
    cluster: Cluster
    profile: Profile = field(default_factory=Profile)
    history: History | None = None
    began: float = field(default_factory=now)
    loss: Verdict | None = None
    _pooling_services: set[str] = field(default_factory=set, init=False)

    def read(self, avoiding: Node | None = None, *, with_state: bool = False) -> Activity:
        """Return what the brokers other than ``avoiding`` see of the judged services."""
        activity = self._sample(avoiding, with_state=with_state).activity
        return activity.select(lambda connection: is_judged(connection.service, self.containers.judged))

    @property
    def broker(self) -> Node:
        """Return the broker through which the application publishes, or else any that it is connected to."""
        activity = self.read()
        connections = [counter.connection for counter in activity.counters if counter.kind == PUBLISH]
        connections.extend(activity.connections)
        if not connections:
            raise NoVerdict(
                self._format_with_logs("the application is not connected to any broker", self.containers.judged)
            )
        return self.cluster.node(connections[0].node)

    def start(self) -> None:
        """Start the services, without waiting for them to connect."""
        self.containers.start()

    def has_tried(self) -> bool:
        """Return whether every judged service has tried to connect, or has ended."""
        containers = self.containers
        return all(
            containers.count_attempts(service) or containers.find_exit_code(service) is not None
            for service in containers.judged
        )

    def learn(self) -> Profile:
        """Wait for the application to connect, and watch what it does. Raise NoVerdict if it does not connect."""
        judged = self.containers.judged
        self._await_connections()
        samples = self._sample_until_steady()
        activity = samples[-1].activity.select(lambda connection: is_judged(connection.service, judged))
        queues = self._read_lasting_queues(activity)
        self._require_running()

        self.profile = build_profile(samples, queues, judged)
        if not self.profile.duties:
            message = (
                f"the application neither published steadily nor consumed from a lasting queue in {LONGEST_WATCH}, "
                "so no fault could affect it"
            )
            raise NoVerdict(self._format_with_logs(message, judged))

        subscribers = {duty.service for duty in self.profile.duties if duty.kind == SUBSCRIBE}
        self.containers.ledger.learn_fan_out(subscribers)
        return self.profile

    def _sample_until_steady(self) -> list[ActivitySample]:
        """Wait for the end of start-up, then take samples until the work is steady or ``LONGEST_WATCH`` is over."""

        def has_begun_or_ended() -> bool:
            return self._has_begun() or bool(self._list_ended())

        self._wait_at_most(has_begun_or_ended, "the application to begin its work", BEGUN_WITHIN)
        samples = [self._sample()]

        def sample_and_check() -> bool:
            samples.append(self._sample())
            return has_settled(samples)

        self._wait_at_most(sample_and_check, "the application to settle", LONGEST_WATCH)
        return samples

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
        recovery = Recovery(profile=self.profile, since=since, publishing=publishing, delivery=delivery)
        samples: list[ActivitySample] = []

        def sample_and_check() -> bool:
            sample = self._sample(avoiding)
            activity = sample.activity.select(lambda connection: connection.id not in severed)
            samples.append(replace(sample, activity=activity))
            return bool(self._list_ended()) or recovery.is_decided(samples)

        self._wait_at_most(sample_and_check, "the application to work again", recovery.longest)
        running = self._check_running(when)
        if running.outcome is not Outcome.HELD:
            return [running]

        self._pooling_services |= recovery.list_pools(samples)
        verdicts = [self._attach_logs(verdict, service) for service, verdict in recovery.check(samples, when)]
        return [running, *verdicts]

    def check_connections(self) -> list[Verdict]:
        """Check that no service holds more connections than before the fault."""
        held: dict[str, int] = {}

        def count_and_check() -> bool:
            held.update(self._count_held_connections())
            return all(held[service] <= before for service, before in self.profile.connections.items())

        self._wait_at_most(count_and_check, "surplus connections to close", CLOSED_WITHIN)
        verdicts = []
        for service, before in sorted(self.profile.connections.items()):
            reason = f"{service} holds {format_count(held[service], 'connection')}, and held {before} before the fault"
            verdict = observed("application_leaks_no_connections", held[service] <= before, reason)
            verdicts.append(self._attach_logs(replace(verdict, depends_on_timing=True), service))
        return verdicts

    def _count_held_connections(self) -> dict[str, int]:
        """Count each service's connections. One that a broker still lists, but whose socket is closed, is no leak."""
        at_brokers = Counter(connection.service for connection in self.read().connections)
        held = {}
        for service, before in self.profile.connections.items():
            count = at_brokers[service]
            if count > before and service in self.containers.judged:
                count = min(count, self.containers.count_sockets(service))
            held[service] = count
        return held

    def check_messages(self, *, is_working: bool = True) -> list[Verdict]:
        """Account for every message that has been logged as sent.

        There is no verdict without the labels rmqha.sent and rmqha.received. ``is_working`` says whether the
        application has recovered; if not, its messages may rightly stay in the queues.
        """
        ledger = self.containers.ledger
        if not ledger.measures_loss:
            return []

        senders = [service for service, label in ledger.patterns if label == SENT]
        silent = self._find_silent(senders) if is_working else []
        if silent:
            why = (
                f"{', '.join(silent)} published, but logged nothing that matches rmqha.sent within {LOGGED_WITHIN}. "
                "Check the expression, and that the output is not buffered"
            )
            return [self._attach_logs(report_unmeasured(why), *silent)]

        verdict = self._measure_loss(is_working=is_working)
        if verdict.outcome is Outcome.BROKEN:
            verdict = self._attach_logs(verdict, *senders)
        elif is_working:  # a failed recovery has quoted the logs already
            verdict = self._attach_logs(verdict)
        self.loss = verdict
        return [verdict]

    def _measure_loss(self, *, is_working: bool) -> Verdict:
        """Wait for the messages that have been sent so far, store their ``history``, and judge it."""
        ledger = self.containers.ledger
        sent = ledger.count_sent()
        queued = self._await_arrival(sent, is_working=is_working)
        missing = ledger.find_missing(sent)
        late, unseen = explain_missing(missing, queued, is_working=is_working)
        queue_names = format_list(sorted(name for _, name in self.profile.queues))
        self.history = ledger.to_history(len(sent), queue_names, (self.began, now()), late, unseen)

        lost_ids = ledger.get_ids(self.history.streams[0].lost, LOST_IDS_SHOWN)
        return check_loss(self.history, missing, lost_ids, ledger.reused_ids)

    def assert_recovers(self, within: float = 20, *, avoiding: Node | None = None) -> None:
        """Fail unless the application works again within these seconds. Pass an isolated broker as ``avoiding``."""
        limit = seconds(within)
        judge(*self.check_recovery(now(), limit, limit, when="after the fault", avoiding=avoiding))

    def assert_nothing_lost(self) -> None:
        """Fail if a message that was logged as sent is not received.

        This needs the labels rmqha.sent and rmqha.received.
        """
        if not self.containers.ledger.measures_loss:
            raise NoVerdict("loss cannot be measured without the labels rmqha.sent and rmqha.received")
        judge(*self.check_messages())

    def list_notes(self) -> list[Note]:
        """Return the risks, assumptions and gaps that qualify the verdicts on the application."""
        notes = list(self.profile.list_notes(self.containers.judged))
        notes += [Note(ASSUMPTION, f"application: {text.rstrip('.')}") for text in self.containers.notes]
        if self._pooling_services:
            text = "kept its rate on fewer connections after a fault, so it is taken to use a connection pool"
            notes.append(Note(ASSUMPTION, text, tuple(sorted(self._pooling_services))))

        restarted = tuple(service for service in self.containers.judged if self.containers.count_restarts(service))
        if restarted:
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
            verdict = observed("application_is_running", False, f"{exits} {when}, and was not restarted")
            return self._attach_logs(verdict, *ended)

        reason = f"the application is running {when}"
        for service in containers.judged:
            if restarts := containers.count_restarts(service):
                reason += f"; {service} has had {format_count(restarts, 'restart')}"
        return observed("application_is_running", True, reason)

    def _sample(self, avoiding: Node | None = None, *, with_state: bool = False) -> ActivitySample:
        excluded = (avoiding,) if avoiding else ()
        via = self.cluster.any_answering(excluded)
        activity = read_activity(via, self.cluster.others(*excluded), with_state=with_state)
        counts = self.containers.ledger.counts
        return ActivitySample(now(), activity, {name: counts[name, RECEIVED] for name in self.containers.judged})

    def _await_connections(self) -> None:
        """Wait until each service has been seen connected."""
        absent = list(self.containers.judged)

        def have_connected() -> bool:
            nonlocal absent
            connected = {connection.service for connection in self.read().connections}
            has_own_users = any(name.startswith(OWN_USER) for name in connected)
            absent = [service for service in absent if service not in connected]
            if has_own_users:  # a service with credentials of its own is recognised by its sockets
                absent = [service for service in absent if not self.containers.count_sockets(service)]
            return not absent or bool(self._list_ended())

        self._wait_at_most(have_connected, "the application to connect", CONNECT_WITHIN)
        self._require_running()
        if absent:
            raise NoVerdict(
                self._format_with_logs(f"{', '.join(absent)} did not connect within {CONNECT_WITHIN}. {REMEDY}", absent)
            )

    def _has_begun(self) -> bool:
        """Return whether start-up is over. A worker may connect, and even publish, long before it consumes."""
        activity = self.read()
        judged = self.containers.judged
        connected = {connection.service for connection in activity.connections}
        active = {counter.connection.service for counter in activity.counters}
        active |= {consumer.connection.service for consumer in activity.consumers}
        connected_but_idle = connected - active
        if connected_but_idle.intersection(judged):
            return False

        ledger = self.containers.ledger
        if ledger.measures_loss:  # the first message that is logged as received shows that both ends work
            counts = list(ledger.counts.items())  # a snapshot, because other threads add to the ledger
            return any(count for (_, label), count in counts if label == RECEIVED)

        # Without that sign, each queue that gets messages needs a consumer. A lone service may only publish.
        filled_queues = {counter.resource for counter in activity.counters if counter.kind == ROUTED}
        consumed_queues = {consumer.queue for consumer in activity.consumers}
        return len(judged) == 1 or filled_queues <= consumed_queues

    def _require_running(self) -> None:
        if ended := self._list_ended():
            raise NoVerdict(self._format_with_logs(f"{', '.join(ended)} ended before any fault. {REMEDY}", ended))

    def _find_silent(self, senders: Collection[str]) -> list[str]:
        """Return the ``senders`` that publish steadily but log no further id, as when their output is buffered."""
        counts = self.containers.ledger.counts
        publishers = self.profile.publishers
        has_own_users = any(name.startswith(OWN_USER) for name in publishers)
        is_publisher_unknown = has_own_users and set(senders).isdisjoint(publishers)
        watched = senders if is_publisher_unknown else [name for name in senders if name in publishers]
        logged_before = {name: counts[name, SENT] for name in watched}

        def list_silent() -> list[str]:
            silent = [name for name, count in logged_before.items() if counts[name, SENT] == count]
            has_any_logged = len(silent) < len(logged_before)
            if is_publisher_unknown and has_any_logged:
                return []  # the brokers cannot tell which sender publishes, so one that logs is enough
            return silent

        self._wait_at_most(lambda: not list_silent(), "the application to log a sent message", LOGGED_WITHIN)
        return list_silent()

    def _await_arrival(self, sent: list[int], *, is_working: bool) -> int:
        """Wait until the ``sent`` messages have arrived or no more will. Return the fewest that were seen queued."""
        began = now()
        queued_counts: list[int] = []
        api = self.cluster.any_answering().api

        def count_backlog() -> int:
            ready_total = 0
            if not is_working:  # the backlog grows and the statistics lag behind it, so ask the queues too
                for vhost, name in self.profile.queues:
                    ready, _consumers = api.counts(vhost, name)
                    ready_total += ready
            return max(ready_total, self._count_queued())

        def count_and_check() -> bool:
            missing = self.containers.ledger.find_missing(sent)
            if not missing:
                return True
            are_statistics_current = now() - began > STATISTICS_LAG
            if are_statistics_current:
                queued_counts.append(count_backlog())
            if not is_working:  # nothing drains the queues, so one count is enough
                return bool(queued_counts)
            were_queues_empty = 0 in queued_counts
            return were_queues_empty and not missing.trailing

        self._wait_at_most(count_and_check, "the application's messages to arrive", DRAINED_WITHIN)
        return min(queued_counts, default=UNKNOWN_BACKLOG)

    def _read_lasting_queues(self, activity: Activity) -> Mapping[QueueName, int]:
        """Return the number of replicas of each queue in use that outlives its consumer."""
        used = {consumer.queue for consumer in activity.consumers}
        used |= {counter.resource for counter in activity.counters if counter.kind in (ACK, AUTO_ACK, ROUTED)}
        named_queues = sorted((vhost, name) for vhost, name in used if not name.startswith("amq."))
        lasting: dict[QueueName, Mapping[str, Any]] = {}

        def have_statistics() -> bool:
            # The mirrors of a new classic queue are listed only with its first statistics.
            api = self.cluster.any_answering().api
            for name in named_queues:
                with contextlib.suppress(KeyError):
                    queue = api.queue(*name)
                    if not queue.get("exclusive") and not queue.get("auto_delete"):
                        lasting[name] = queue
            return all("members" in queue or "messages" in queue for queue in lasting.values())

        self._wait_at_most(have_statistics, "the statistics of the application's queues", seconds(STATISTICS_LAG))
        return {name: len(Replicas.of(queue).members) for name, queue in lasting.items()}

    def _count_queued(self) -> int:
        """Count the messages in the application's vhosts, including dead letters."""
        api = self.cluster.any_answering().api
        vhosts = {vhost for vhost, _ in self.profile.queues} or {self.cluster.vhost}
        total = 0
        for vhost in vhosts:
            total += sum(int(queue.get("messages", UNKNOWN_BACKLOG)) for queue in api.queues(vhost))
        return total

    def _list_ended(self) -> list[str]:
        return [service for service in self.containers.judged if self.containers.find_exit_code(service) is not None]

    def _wait_at_most(self, condition: Callable[[], object], what: str, within: Budget) -> None:
        """Wait until the condition holds or the time is up, which is no error: the caller judges what is left.

        Raise ToolFailed if the brokers could not be asked at the end.
        """
        try:
            with self.cluster.timeline.waiting(what):
                await_match(condition, bool, what=what, within=within, every=POLL_INTERVAL, ignore=(ToolFailed,))
        except BudgetSpent:
            condition()  # this time, ToolFailed is not ignored

    def _attach_logs(self, verdict: Verdict, *services: str) -> Verdict:
        """Attach the last log lines of these services to a verdict that has not passed."""
        if verdict.outcome is Outcome.HELD:
            return verdict

        ledger = self.containers.ledger
        identified = [service for service in services if not service.startswith(OWN_USER)]
        quoted = identified or self.containers.judged
        lines = []
        for service in quoted:
            line_count = max(1, MOST_EVIDENCE // len(quoted))
            lines += [f"{service}: {line}" for line in ledger.get_last_lines(service)[-line_count:]]
        findings = tuple(ledger.format_log(service) for service in quoted)
        return replace(verdict, evidence=tuple(lines), findings=findings)

    def _format_with_logs(self, message: str, services: Collection[str]) -> str:
        logs = [self.containers.ledger.format_log(service) for service in services]
        return "; ".join([message, *logs])
