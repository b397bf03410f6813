"""Waits for an application's messages to appear in its output, first as sent and then as received.

A message that does not arrive is proven lost only if the queues were seen empty, so they are counted meanwhile.
"""

from __future__ import annotations

from collections.abc import Collection

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.stack.applications.activity import (
    OWN_USER,
)
from pytest_rmqha.stack.applications.observer import STATISTICS_LAG, ApplicationObserver
from pytest_rmqha.stack.applications.output import (
    SENT,
)
from pytest_rmqha.stack.applications.profile import Profile

LOGGED_WITHIN = seconds(40)
DRAINED_WITHIN = seconds(90)
"""A quorum queue holds the messages of a lost consumer for 60 s by default."""
UNKNOWN_BACKLOG = 1
"""The number of messages assumed where none could be counted. Empty queues would prove a missing message lost."""


def find_silent_senders(observer: ApplicationObserver, profile: Profile, senders: Collection[str]) -> list[str]:
    """Return the ``senders`` that publish steadily but log no further id, as when their output is buffered."""
    counts = observer.containers.ledger.counts
    publishers = profile.publishers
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

    observer.wait_at_most(lambda: not list_silent(), "the application to log a sent message", LOGGED_WITHIN)
    return list_silent()


def await_arrival(observer: ApplicationObserver, profile: Profile, sent: list[int], *, is_working: bool) -> int:
    """Wait until the messages have arrived or no more will. Return the fewest that were seen queued.

    ``sent`` is a result of ``OutputLedger.count_sent``. ``is_working`` says whether the application has recovered.
    """
    began = now()
    backlogs: list[int] = []
    api = observer.cluster.any_answering().api

    def count_and_check() -> bool:
        missing = observer.containers.ledger.find_missing(sent)
        if not missing:
            return True
        if now() - began <= STATISTICS_LAG:  # the statistics may not include these messages yet
            return False
        if not is_working:
            # Nothing drains the queues, so one count is enough. The statistics lag behind a growing backlog.
            backlogs.append(max(_count_ready(api, profile), _count_queued(observer, profile)))
            return True
        backlogs.append(_count_queued(observer, profile))
        were_queues_empty = 0 in backlogs
        return were_queues_empty and not missing.trailing  # the newest ids may still be in an output buffer

    observer.wait_at_most(count_and_check, "the application's messages to arrive", DRAINED_WITHIN)
    return min(backlogs, default=UNKNOWN_BACKLOG)


def _count_ready(api: BrokerApi, profile: Profile) -> int:
    """Count the ready messages in the application's queues, as the queues themselves report them."""
    total = 0
    for vhost, name in profile.queues:
        ready, _consumers = api.counts(vhost, name)
        total += ready
    return total


def _count_queued(observer: ApplicationObserver, profile: Profile) -> int:
    """Count the messages in the application's vhosts, including dead letters."""
    api = observer.cluster.any_answering().api
    vhosts = {vhost for vhost, _ in profile.queues} or {observer.cluster.vhost}
    total = 0
    for vhost in vhosts:
        total += sum(int(queue.get("messages", UNKNOWN_BACKLOG)) for queue in api.queues(vhost))
    return total
