"""The hangs of a channel that RabbitMQ is known for, with the circumstances in which each occurs.

A version alone never reports one. It takes an observed hang whose circumstances match.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

from pytest_rmqha.model.releases import parse_release

BUILD_SUFFIX = re.compile(r"[^\d.].*")  # "+2.gabc" in "4.0.6+2.gabc"


@dataclass(frozen=True, kw_only=True)
class Circumstances:
    """What was observed about a channel that hung on a quorum queue."""

    is_publisher: bool
    was_served: bool
    """Whether the channel had made any progress."""
    got_nacks: bool
    opened_without_leader: bool
    """Whether it was opened while a fault had struck the queue's leader."""
    opened_without_majority: bool
    """Whether it was opened during a fault of most or all brokers, or as they returned."""
    stalled_when_cut_off: bool
    """Whether it stalled while its own broker was cut off from a peer."""
    ended_within_tick_time: bool = False
    """Whether it was opened while its queue's leader was cut off, and the hang was over before that must be noticed."""
    opened_during_election: bool = False
    """Whether other channels got no confirm either when it was new."""


@dataclass(frozen=True, kw_only=True)
class KnownHang:
    """A bug of the releases from ``first`` up to, but not including, ``fixed_in``. Reports translate its ``risk``."""

    first: str = "3.8"
    fixed_in: str = ""
    """Empty if every later release behaves so."""
    matches: Callable[[Circumstances], bool]
    risk: str
    ends_by_itself: bool = False
    """If not, the client hangs until it reconnects, which is a condition of the verdict."""

    def is_in(self, version: str) -> bool:
        release = parse_release(BUILD_SUFFIX.sub("", version))
        is_fixed = bool(self.fixed_in) and release >= parse_release(self.fixed_in)
        return release >= parse_release(self.first) and not is_fixed


def _is_new_publisher_without_leader(hang: Circumstances) -> bool:
    return hang.is_publisher and hang.opened_without_leader and not hang.was_served


STALE_LEADER = KnownHang(
    fixed_in="3.12.5",
    matches=lambda hang: _is_new_publisher_without_leader(hang) and hang.got_nacks,
    risk=(
        "a publisher that opened its channel while its quorum queue's leader was unreachable got only nacks "
        "(rabbitmq-server 9227, fixed in 3.12.5). Publishers must open a new channel after a few seconds of nacks"
    ),
)
SILENT_LEADER = KnownHang(
    matches=lambda hang: _is_new_publisher_without_leader(hang) and hang.ended_within_tick_time and not hang.got_nacks,
    ends_by_itself=True,
    risk=(
        "a publisher that opened its channel while its quorum queue's leader was silently cut off got no confirm, "
        "although a new leader served others. That lasts until the brokers give up the old leader, after "
        "net_ticktime. Set net_ticktime to 10, or let publishers limit the wait for a confirm, and then reconnect"
    ),
)
UNANNOUNCED_LEADER = KnownHang(
    fixed_in="4.0.6",
    matches=lambda hang: _is_new_publisher_without_leader(hang) and hang.opened_during_election and not hang.got_nacks,
    risk=(
        "a publisher that opened its channel while its quorum queue changed its leader never got a confirm "
        "(as in rabbitmq-server 13095, fixed in 4.0.6). Publishers must limit the wait for a confirm, "
        "and then reconnect"
    ),
)
NOT_SENT_AGAIN = KnownHang(
    fixed_in="4.1.5",
    matches=lambda hang: hang.is_publisher and hang.stalled_when_cut_off and not hang.got_nacks,
    risk=(
        "a publisher on a broker that had been cut off got no confirm from its quorum queue after the partition "
        "(rabbitmq-server 14589, fixed in 4.1.5 and 4.2.0). Publishers must limit the wait for a confirm, "
        "and then reconnect"
    ),
)
NO_DELIVERIES_AFTER_RESTART = KnownHang(
    first="3.10",
    fixed_in="3.11",  # it was observed on 3.10 only, so it excuses no other series
    matches=lambda hang: not hang.is_publisher and hang.opened_without_majority and not hang.was_served,
    risk=(
        "a consumer that subscribed to a quorum queue as the cluster restarted received nothing (known behaviour of "
        "3.10, not seen on 4.3). Consumers must reconnect if they receive nothing while their queue grows"
    ),
)
KNOWN_HANGS = (STALE_LEADER, SILENT_LEADER, UNANNOUNCED_LEADER, NOT_SENT_AGAIN, NO_DELIVERIES_AFTER_RESTART)


def find_known_hang(hang: Circumstances, version: str) -> KnownHang | None:
    """Return the bug of this release, such as "3.10.8", that explains the hang."""
    return next((known for known in KNOWN_HANGS if known.is_in(version) and known.matches(hang)), None)
