"""Watches an application before any fault: it must connect, finish starting, and then work steadily."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.stack.applications.activity import (
    ACK,
    AUTO_ACK,
    OWN_USER,
    ROUTED,
    Activity,
    QueueName,
)
from pytest_rmqha.stack.applications.observer import STATISTICS_LAG, ApplicationObserver
from pytest_rmqha.stack.applications.output import (
    RECEIVED,
)
from pytest_rmqha.stack.applications.profile import ActivitySample, Profile, build_profile, has_settled, is_judged

CONNECT_WITHIN = seconds(60)
BEGUN_WITHIN = seconds(30)
LONGEST_WATCH = seconds(12)
REMEDY = "Each service labelled rmqha.role: app must hold an AMQP 0-9-1 connection to $AMQP_URL"


def learn_profile(observer: ApplicationObserver) -> Profile:
    """Return what the application does. Raise NoVerdict if a service under test exits or does not connect."""
    judged = observer.containers.judged
    _await_connections(observer)
    samples = _sample_until_steady(observer)
    activity = samples[-1].activity.select(lambda connection: is_judged(connection.service, judged))
    queues = _read_lasting_queues(observer, activity)
    _require_running(observer)
    return build_profile(samples, queues, judged)


def _await_connections(observer: ApplicationObserver) -> None:
    """Wait until each service has been seen connected, not necessarily all at the same time."""
    absent = list(observer.containers.judged)

    def have_connected() -> bool:
        connected = {connection.service for connection in observer.read().connections}
        for service in connected.intersection(absent):
            absent.remove(service)
        # The brokers cannot name a service with credentials of its own, so it is recognised by its sockets.
        if any(name.startswith(OWN_USER) for name in connected):
            with_sockets = [service for service in absent if observer.containers.count_sockets(service)]
            for service in with_sockets:
                absent.remove(service)
        return not absent or bool(observer.list_ended())

    observer.wait_at_most(have_connected, "the application to connect", CONNECT_WITHIN)
    _require_running(observer)
    if absent:
        message = f"{', '.join(absent)} did not connect within {CONNECT_WITHIN}. {REMEDY}"
        raise NoVerdict(observer.format_with_logs(message, absent))


def _sample_until_steady(observer: ApplicationObserver) -> list[ActivitySample]:
    """Wait for the end of start-up, then take samples until the work is steady or ``LONGEST_WATCH`` is over."""

    def has_begun_or_ended() -> bool:
        return _has_begun(observer) or bool(observer.list_ended())

    observer.wait_at_most(has_begun_or_ended, "the application to begin its work", BEGUN_WITHIN)
    samples = [observer.sample()]

    def sample_and_check() -> bool:
        samples.append(observer.sample())
        return has_settled(samples)

    observer.wait_at_most(sample_and_check, "the application to settle", LONGEST_WATCH)
    return samples


def _has_begun(observer: ApplicationObserver) -> bool:
    """Return whether start-up is over. A worker may connect, and even publish, long before it consumes."""
    activity = observer.read()
    judged = observer.containers.judged
    connected = {connection.service for connection in activity.connections}
    active = {counter.connection.service for counter in activity.counters}
    active |= {consumer.connection.service for consumer in activity.consumers}
    connected_but_idle = connected - active
    if connected_but_idle.intersection(judged):
        return False

    ledger = observer.containers.ledger
    if ledger.measures_loss:  # the first message that is logged as received shows that both ends work
        counts = list(ledger.counts.items())  # a snapshot, because other threads add to the ledger
        return any(count for (_, label), count in counts if label == RECEIVED)

    # Without that sign, each queue that gets messages needs a consumer. A lone service may only publish.
    filled_queues = {counter.resource for counter in activity.counters if counter.kind == ROUTED}
    consumed_queues = {consumer.queue for consumer in activity.consumers}
    return len(judged) == 1 or filled_queues <= consumed_queues


def _read_lasting_queues(observer: ApplicationObserver, activity: Activity) -> Mapping[QueueName, int]:
    """Return the number of replicas of each queue in use that outlives its consumer."""
    used = {consumer.queue for consumer in activity.consumers}
    used |= {counter.resource for counter in activity.counters if counter.kind in (ACK, AUTO_ACK, ROUTED)}
    named_queues = sorted((vhost, name) for vhost, name in used if not name.startswith("amq."))
    lasting: dict[QueueName, Mapping[str, Any]] = {}

    def have_statistics() -> bool:
        # The mirrors of a new classic queue are listed only with its first statistics.
        api = observer.cluster.any_answering().api
        for name in named_queues:
            with contextlib.suppress(KeyError):
                queue = api.queue(*name)
                if not queue.get("exclusive") and not queue.get("auto_delete"):
                    lasting[name] = queue
        return all("members" in queue or "messages" in queue for queue in lasting.values())

    observer.wait_at_most(have_statistics, "the statistics of the application's queues", seconds(STATISTICS_LAG))
    return {name: len(Replicas.of(queue).members) for name, queue in lasting.items()}


def _require_running(observer: ApplicationObserver) -> None:
    if ended := observer.list_ended():
        raise NoVerdict(observer.format_with_logs(f"{', '.join(ended)} ended before any fault. {REMEDY}", ended))
