"""A running instance of the user's application, and the checks on it.

A scenario calls ``start``, then ``learn`` to record what the application does without a fault. After the fault, the
``check_`` methods compare with that record. Only the *judged* services, labelled ``rmqha.role: app``, get verdicts.

The brokers tell the services apart by the user name that the run gives to each. A service that logs in with its own
credentials appears as "user NAME" instead (``OWN_USER``), and could be any of them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import Budget, seconds, to_budget
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.notes import ASSUMPTION, CONDITION, KNOWN_RISK, Note, format_count, format_list
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.stack.applications.activity import (
    PUBLISH,
    Activity,
)
from pytest_rmqha.stack.applications.arrival import LOGGED_WITHIN, await_arrival, find_silent_senders
from pytest_rmqha.stack.applications.learning import CONNECT_WITHIN, LONGEST_WATCH, learn_profile
from pytest_rmqha.stack.applications.observer import ApplicationContainers, ApplicationObserver
from pytest_rmqha.stack.applications.output import (
    SENT,
    check_loss,
    explain_missing,
    report_unmeasured,
)
from pytest_rmqha.stack.applications.profile import SUBSCRIBE, ActivitySample, Profile
from pytest_rmqha.stack.applications.recovery import Recovery
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.workload.history import History

__all__ = ["CONNECT_WITHIN", "Application", "ApplicationContainers"]

CLOSED_WITHIN = seconds(20)
LOST_IDS_SHOWN = 3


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

    @property
    def _observer(self) -> ApplicationObserver:
        return ApplicationObserver(self.containers, self.cluster)

    def read(self, avoiding: Node | None = None, *, with_state: bool = False) -> Activity:
        """Return what the brokers other than ``avoiding`` see of the judged services."""
        return self._observer.read(avoiding, with_state=with_state)

    @property
    def broker(self) -> Node:
        """Return the broker through which the application publishes, or else any that it is connected to."""
        activity = self.read()
        connections = [counter.connection for counter in activity.counters if counter.kind == PUBLISH]
        connections.extend(activity.connections)
        if not connections:
            raise NoVerdict(
                self._observer.format_with_logs(
                    "the application is not connected to any broker", self.containers.judged
                )
            )
        return self.cluster.node(connections[0].node)

    def start(self) -> None:
        """Start the services, without waiting for them to connect."""
        self.containers.start()

    def remove(self) -> None:
        """End the services at once. The lease does this by itself when it ends."""
        self.containers.remove()

    def has_tried(self) -> bool:
        """Return whether every judged service has tried to connect, or has ended."""
        containers = self.containers
        return all(
            containers.count_attempts(service) or containers.find_exit_code(service) is not None
            for service in containers.judged
        )

    def learn(self) -> Profile:
        """Wait for the application to connect, and watch what it does. Raise NoVerdict if it does not connect."""
        self.profile = learn_profile(self._observer)
        if not self.profile.duties:
            message = (
                f"the application neither published steadily nor consumed from a lasting queue in {LONGEST_WATCH}, "
                "so no fault could affect it"
            )
            raise NoVerdict(self._observer.format_with_logs(message, self.containers.judged))

        subscribers = {duty.service for duty in self.profile.duties if duty.kind == SUBSCRIBE}
        self.containers.ledger.learn_fan_out(subscribers)
        return self.profile

    def check_recovery(
        self,
        since: float,
        publishing: Budget | float,
        delivery: Budget | float,
        *,
        when: str,
        avoiding: Node | None = None,
        severed: Collection[str] = (),
    ) -> list[Verdict]:
        """Wait until the application does again what it did, and judge how long after ``since`` that was.

        Work on the broker ``avoiding`` and on the ``severed`` connections does not count.
        """
        publishing = to_budget(publishing)
        delivery = to_budget(delivery)
        recovery = Recovery(profile=self.profile, since=since, publishing=publishing, delivery=delivery)
        samples: list[ActivitySample] = []

        def sample_and_check() -> bool:
            sample = self._observer.sample(avoiding)
            activity = sample.activity.select(lambda connection: connection.id not in severed)
            samples.append(replace(sample, activity=activity))
            return bool(self._observer.list_ended()) or recovery.is_decided(samples)

        self._observer.wait_at_most(sample_and_check, "the application to work again", recovery.longest)
        running = self._check_running(when)
        if running.outcome is not Outcome.HELD:
            return [running]

        self._pooling_services |= recovery.list_pools(samples)
        verdicts = [self._observer.attach_logs(verdict, service) for service, verdict in recovery.check(samples, when)]
        return [running, *verdicts]

    def check_connections(self) -> list[Verdict]:
        """Check that no service holds more connections than before the fault."""
        held: dict[str, int] = {}

        def count_and_check() -> bool:
            held.update(self._count_held_connections())
            return all(held[service] <= before for service, before in self.profile.connections.items())

        self._observer.wait_at_most(count_and_check, "surplus connections to close", CLOSED_WITHIN)
        verdicts = []
        for service, before in sorted(self.profile.connections.items()):
            reason = f"{service} holds {format_count(held[service], 'connection')}, and held {before} before the fault"
            verdict = observed("application_leaks_no_connections", held[service] <= before, reason)
            verdicts.append(self._observer.attach_logs(replace(verdict, depends_on_timing=True), service))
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
        silent = find_silent_senders(self._observer, self.profile, senders) if is_working else []
        if silent and not ledger.timeout:
            why = (
                f"{', '.join(silent)} published, but logged nothing that matches rmqha.sent within {LOGGED_WITHIN}. "
                "Check the expression, and that the output is not buffered"
            )
            return [self._observer.attach_logs(report_unmeasured(why), *silent)]

        verdict = self._measure_loss(is_working=is_working)
        if verdict.outcome is Outcome.BROKEN:
            verdict = self._observer.attach_logs(verdict, *senders)
        elif is_working:  # a failed recovery has quoted the logs already
            verdict = self._observer.attach_logs(verdict)
        self.loss = verdict
        return [verdict]

    def _measure_loss(self, *, is_working: bool) -> Verdict:
        """Wait for the messages that have been sent so far, store their ``history``, and judge it."""
        ledger = self.containers.ledger
        sent = ledger.count_sent()
        queued = await_arrival(self._observer, self.profile, sent, is_working=is_working)
        missing = ledger.find_missing(sent)
        if ledger.timeout:
            return report_unmeasured(str(ledger.timeout))
        late, unseen = explain_missing(missing, queued, is_working=is_working)
        queue_names = format_list(sorted(name for _, name in self.profile.queues))
        self.history = ledger.to_history(len(sent), queue_names, (self.began, now()), late, unseen)

        lost_ids = ledger.get_ids(self.history.streams[0].lost, LOST_IDS_SHOWN)
        return check_loss(self.history, missing, lost_ids, ledger.reused_ids)

    def assert_recovers(self, within: Budget | float = 20, *, avoiding: Node | None = None) -> None:
        """Fail unless the application works again within these seconds. Pass an isolated broker as ``avoiding``."""
        limit = to_budget(within)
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
            text = "the application may lose messages unnoticed. Set the labels rmqha.sent and rmqha.received"
            notes.append(Note(CONDITION, text))
        return notes

    def _check_running(self, when: str) -> Verdict:
        containers = self.containers
        if ended := self._observer.list_ended():
            exits = ", ".join(f"{service} exited with code {containers.find_exit_code(service)}" for service in ended)
            verdict = observed("application_is_running", False, f"{exits} {when}, and was not restarted")
            return self._observer.attach_logs(verdict, *ended)

        reason = f"the application is running {when}"
        for service in containers.judged:
            if restarts := containers.count_restarts(service):
                reason += f"; {service} has had {format_count(restarts, 'restart')}"
        return observed("application_is_running", True, reason)
