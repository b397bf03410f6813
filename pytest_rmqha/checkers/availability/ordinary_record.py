"""The immutable record of what the ordinary clients of one experiment have observed (see ``client.amqp.ordinary``)."""

from __future__ import annotations

from dataclasses import dataclass, field

from pytest_rmqha.client.amqp.stall import CONSUMER
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.workload.history import History, TrafficGap

SAME_MOMENT = 1.0
"""Seconds by which a client's last progress may precede the fault that ended it."""
REQUEUE_MARGIN = 5.0
"""Seconds from the end of a dead session until its messages have arrived at another consumer."""
HEARTBEAT_CHECK_DELAY = 5.0
"""Seconds by which pika's interval between two checks for traffic exceeds the heartbeat timeout."""


@dataclass(frozen=True, kw_only=True)
class Strike:
    """A fault as it concerns the ordinary clients. It lasts from its injection until it was ``gone``."""

    title: str
    start: float
    healed: float
    gone: float
    hits_leader: bool = False
    """Whether it may have struck the broker that led their queue."""
    hits_entry_point: bool = False
    hits_majority: bool = False
    """Whether it struck so many brokers that the queue could have no leader until they were back."""
    cuts_off: tuple[str, ...] = ()
    """The brokers whose links it cut."""
    holds_clients: bool = False
    """Whether it can keep a client waiting on a live connection, as a frozen broker or an alarm does."""


@dataclass(frozen=True, kw_only=True)
class Hang:
    """A channel that was ``opened``, and made no progress from ``start`` to ``end``."""

    role: str
    opened: float
    start: float
    end: float
    is_over: bool
    """Whether progress, or the end of its connection, came before the end of the experiment."""
    was_served: bool
    nacks: int
    broker: str = ""
    """The broker that it was connected to, if that is known."""
    unserved_until: float = 0.0
    """When a probe was last not served either, or 0 if each one was."""


@dataclass(frozen=True, kw_only=True)
class Lag:
    """A time in which a client's probe was served and its own channel was not. It ended before it became a hang."""

    role: str
    start: float
    end: float


@dataclass(frozen=True, kw_only=True)
class LostConnection:
    """A connection that broke. Its client had made no progress since ``start``, and noticed at ``end``."""

    role: str
    start: float
    end: float
    was_probed: bool
    """Whether only the run's probe made the client notice, so that it would otherwise have waited for longer."""
    answered_at: float = 0.0
    """When the broker last opened a probe's channel, so that the connection was still alive, or 0."""


@dataclass(frozen=True, kw_only=True)
class MissingMessages:
    """The confirmed messages that had not arrived when they were counted."""

    held: int = 0
    """Those that dead sessions held, and that arrived once the run had ended those."""
    kept: int = 0
    """Those that the queue may still keep for a consumer that is gone. No timeout is known to release them."""
    lost: int = 0
    unseen: int = 0
    """Those that may be waiting behind a consumer's hang."""


@dataclass(frozen=True, kw_only=True)
class OrdinaryRecord:
    """What the ordinary clients of one experiment have observed."""

    history: History
    heartbeat: int
    """The negotiated timeout in seconds, or 0 if heartbeats are off."""
    strikes: tuple[Strike, ...] = ()
    hangs: tuple[Hang, ...] = ()
    lags: tuple[Lag, ...] = ()
    lost_connections: tuple[LostConnection, ...] = ()
    version: str = ""
    """The brokers' release. It is read only if there is a hang."""
    tick_time: float = 0.0
    """Their ``net_ticktime``, likewise."""
    obstacle: str = ""
    """Why the clients could not witness the whole experiment, or ""."""
    unserved: tuple[str, ...] = ()
    """The clients that were still not served when the stack was healthy again, and the limit had passed."""
    missing: MissingMessages | None = None
    """None if the messages were not counted."""
    objectives: Objectives = field(default_factory=Objectives)
    tuned_waits: tuple[TrafficGap, ...] = ()
    """The stalls of the scenario's own clients, which the scenario judges."""

    @property
    def has_held_messages(self) -> bool:
        """Whether a dead session still held messages at the end."""
        return self.missing is not None and self.missing.held > 0

    @property
    def longest_hold(self) -> float:
        """The bound for messages in a dead session: RabbitMQ ends it after two to three heartbeat timeouts."""
        return 3 * self.heartbeat + REQUEUE_MARGIN

    @property
    def heartbeat_interval(self) -> float:
        """The seconds between a client's heartbeats. The next one draws a reset from the VIP's new holder."""
        return self.heartbeat / 2

    @property
    def longest_silence(self) -> float:
        """The bound for a silent connection: pika gives it up at the second check. It is 0 without heartbeats."""
        if not self.heartbeat:
            return 0.0
        return 2 * (self.heartbeat + HEARTBEAT_CHECK_DELAY) + SAME_MOMENT

    def is_open(self, gap: TrafficGap) -> bool:
        """Return whether a gap ended only because its client was stopped. A short one is just a message under way."""
        was_stopped = any(span.name == gap.role and span.end == gap.end for span in self.history.activity)
        return was_stopped and gap.seconds > SAME_MOMENT

    def had_confirms(self, gap: TrafficGap) -> bool:
        """Return whether messages were confirmed while the consumer received none, so that they waited too."""
        confirms = self.history.rates.get("publish", ())
        return any(gap.start + SAME_MOMENT < at < gap.end - SAME_MOMENT for at, _ in confirms)

    def was_cut_short(self, gap: TrafficGap) -> bool:
        """Return whether the run ended a wait for the next heartbeat: by a probe, or by bringing the VIP back."""
        # A consumer also waits for the publisher, so it does not matter whose connection a probe has ended.
        was_probed = any(lost.was_probed for lost in self._list_losses(gap))
        return was_probed or self.was_ended_by_return_of_vip(gap)

    def was_ended_by_return_of_vip(self, gap: TrafficGap) -> bool:
        """Return whether the consumer sat out a fault of the entry point on its old connection."""
        has_kept_connection = all(lost.role != gap.role for lost in self._list_losses(gap))
        spans_heal = any(strike.hits_entry_point and gap.start < strike.healed <= gap.end for strike in self.strikes)
        return gap.role == CONSUMER and has_kept_connection and spans_heal and self.had_confirms(gap)

    def _list_losses(self, gap: TrafficGap) -> list[LostConnection]:
        return [lost for lost in self.lost_connections if gap.start <= lost.end <= gap.end]
