"""Judges what the ordinary clients of an experiment have suffered (see ``client.ordinary``).

A *hang* is a channel on a live connection that makes no progress within the limit, while a new one is served. It fails
unless it matches a known bug. A wait that only the heartbeat explains is a known risk, and may be given as a bound.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from pytest_rmqha.checkers.delivery import nothing_comes_from_nowhere
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.client.stall import CONSUMER
from pytest_rmqha.model.known_hangs import Circumstances, KnownHang, find_known_hang
from pytest_rmqha.model.known_risks import HELD_MESSAGES, UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.notes import KNOWN_RISK, Note, format_count
from pytest_rmqha.model.objectives import LATEST
from pytest_rmqha.model.severity import Severity
from pytest_rmqha.model.waits import Precision, WaitLength, find_longest, is_materially_longer
from pytest_rmqha.workload.history import History, TrafficGap

NO_HANG = "no_channel_hangs"
SERVED = "ordinary_clients_are_served"
NO_LOSS = "ordinary_clients_lose_nothing"

SAME_MOMENT = 1.0
"""Seconds by which a client's last progress may precede the fault that ended it."""
REQUEUE_MARGIN = 5.0
"""Seconds from the end of a dead session until its messages have arrived at another consumer."""
HANG_FIX = (
    "Make your clients limit their wait for a confirm or a delivery, and then reconnect. "
    "Look for the cause in that broker's log, and try the latest patch release"
)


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


@dataclass(frozen=True, kw_only=True)
class LostConnection:
    """A connection that broke. Its client had made no progress since ``start``, and noticed at ``end``."""

    role: str
    start: float
    end: float
    was_probed: bool
    """Whether only the run's probe made the client notice, so that it would otherwise have waited for longer."""


@dataclass(frozen=True, kw_only=True)
class OrdinaryRecord:
    """What the ordinary clients of one experiment have observed."""

    history: History
    heartbeat: int
    """The negotiated timeout in seconds, or 0 if heartbeats are off."""
    strikes: tuple[Strike, ...] = ()
    hangs: tuple[Hang, ...] = ()
    lost_connections: tuple[LostConnection, ...] = ()
    version: str = ""
    """The brokers' release. It is read only if there is a hang."""
    tick_time: float = 0.0
    """Their ``net_ticktime``, likewise."""
    obstacle: str = ""
    """Why the clients could not witness the whole experiment, or ""."""
    unserved: tuple[str, ...] = ()
    """The clients that were still not served when the stack was healthy again, and the limit had passed."""
    has_held_messages: bool = False
    """Whether a dead session still held messages at the end."""
    lost: int = 0

    @property
    def longest_hold(self) -> float:
        """The bound for messages in a dead session: RabbitMQ ends it after two to three heartbeat timeouts."""
        return 3 * self.heartbeat + REQUEUE_MARGIN

    @property
    def heartbeat_interval(self) -> float:
        """The seconds between a client's heartbeats. The next one draws a reset from the VIP's new holder."""
        return self.heartbeat / 2


def check_ordinary_clients(record: OrdinaryRecord) -> list[Verdict]:
    """Return the checks that did not pass. A hang that a known bug explains is not among them."""
    verdicts = [_report_hang(hang, record) for hang in record.hangs if explain_hang(hang, record) is None]
    if record.lost:
        verdicts.append(_report_loss(record))
    integrity = nothing_comes_from_nowhere(record.history)
    if integrity.outcome is Outcome.BROKEN:
        verdicts.append(integrity)

    if record.obstacle:
        verdicts.append(Verdict(Outcome.UNDECIDED, SERVED, f"not measured: {record.obstacle}"))
    elif record.unserved:
        clients = " and the ".join(record.unserved)
        reason = f"the {clients} made no progress after the stack had recovered, and no new channel did either"
        verdicts.append(Verdict(Outcome.BROKEN, SERVED, reason, depends_on_timing=True, severity=Severity.OUTAGE))
    return verdicts


def explain_hang(hang: Hang, record: OrdinaryRecord) -> KnownHang | None:
    at_opening = [strike for strike in record.strikes if strike.start <= hang.opened <= strike.healed]
    before_recovery = [strike for strike in record.strikes if strike.start <= hang.opened <= strike.gone]
    opened_without_majority = any(strike.hits_majority for strike in before_recovery)
    at_stall = [strike for strike in record.strikes if strike.start - SAME_MOMENT <= hang.start <= strike.healed]
    cuts_of_leader = [strike for strike in at_opening if strike.cuts_off and strike.hits_leader]
    noticed_by = [cut.start + LATEST * record.tick_time + SAME_MOMENT for cut in cuts_of_leader]
    circumstances = Circumstances(
        is_publisher=hang.role != CONSUMER,
        was_served=hang.was_served,
        got_nacks=hang.nacks > 0,
        opened_without_leader=opened_without_majority or any(strike.hits_leader for strike in at_opening),
        opened_without_majority=opened_without_majority,
        stalled_when_cut_off=any(hang.broker in strike.cuts_off for strike in at_stall),
        ended_within_tick_time=hang.is_over and any(hang.end <= deadline for deadline in noticed_by),
    )
    return find_known_hang(circumstances, record.version)


def _report_hang(hang: Hang, record: OrdinaryRecord) -> Verdict:
    if hang.role == CONSUMER:
        symptom = "no delivery"
    elif hang.nacks:
        symptom = f"no confirm, but {format_count(hang.nacks, 'nack')},"
    else:
        symptom = "no confirm"
    where = f" on {hang.broker}" if hang.broker else ""
    length = f"{hang.end - hang.start:.1f} s" if hang.is_over else f"at least {hang.end - hang.start:.1f} s"
    reason = (
        f"the channel of an {hang.role}{where} hung {_describe_moment(hang, record)}: it got {symptom} for {length} "
        f"and no error, while a new channel on its connection was served. No known bug of RabbitMQ {record.version} "
        "matches"
    )
    return Verdict(Outcome.BROKEN, NO_HANG, reason, fix=HANG_FIX, severity=Severity.OUTAGE).about_one(hang.role)


def _describe_moment(hang: Hang, record: OrdinaryRecord) -> str:
    earlier = [strike for strike in record.strikes if strike.start - SAME_MOMENT <= hang.start]
    if not earlier:
        return "before any fault"
    latest = earlier[-1]
    return f"{'during' if hang.start <= latest.gone else 'after'} the fault “{latest.title}”"


def _report_loss(record: OrdinaryRecord) -> Verdict:
    confirmed = sum(stream.confirmed.count() for stream in record.history.streams)
    reason = f"{record.lost} of the ordinary publisher's {confirmed} confirmed messages were lost from a quorum queue"
    return Verdict(
        Outcome.BROKEN,
        NO_LOSS,
        reason,
        measured=record.lost,
        budget=0,
        unit="messages",
        total=confirmed,
        severity=Severity.LOSS,
    )


def measure_outage(record: OrdinaryRecord, *roles: str) -> WaitLength:
    """Return the longest wait of these clients, or of both, for a confirm or a delivery since the first fault."""
    first_fault = min((strike.start for strike in record.strikes), default=0.0)
    gaps = [gap for gap in record.history.gaps if gap.end > first_fault and (not roles or gap.role in roles)]
    return find_longest(_measure_gap(gap, record) for gap in gaps)


def _measure_gap(gap: TrafficGap, record: OrdinaryRecord) -> WaitLength:
    if _is_open(gap, record.history):
        return WaitLength(gap.seconds, Precision.AT_LEAST)
    if _was_cut_short(gap, record):
        return _bound(gap.seconds + record.heartbeat_interval, observed=gap.seconds, record=record)
    return WaitLength(gap.seconds)


def _was_cut_short(gap: TrafficGap, record: OrdinaryRecord) -> bool:
    """Return whether the run itself ended a wait for the next heartbeat: by a probe, or by bringing the VIP back."""
    # A consumer also waits for the publisher, so it does not matter whose connection a probe has ended.
    losses = [lost for lost in record.lost_connections if gap.start <= lost.end <= gap.end]
    if any(lost.was_probed for lost in losses):
        return True

    has_kept_connection = all(lost.role != gap.role for lost in losses)
    spans_heal = any(strike.hits_entry_point and gap.start < strike.healed <= gap.end for strike in record.strikes)
    return gap.role == CONSUMER and has_kept_connection and spans_heal and _had_confirms(gap, record.history)


def _is_open(gap: TrafficGap, history: History) -> bool:
    """Return whether a gap ended only because its client was stopped. A short one is just a message under way."""
    was_stopped = any(span.name == gap.role and span.end == gap.end for span in history.activity)
    return was_stopped and gap.seconds > SAME_MOMENT


def _bound(seconds: float, *, observed: float, record: OrdinaryRecord) -> WaitLength:
    """Return a bound that follows from the heartbeat. Without heartbeats, nothing would have ended the wait."""
    if not record.heartbeat:
        return WaitLength(observed, Precision.AT_LEAST)
    return WaitLength(max(seconds, observed), Precision.AT_MOST)


def measure_delay(record: OrdinaryRecord) -> WaitLength:
    """Return the longest time from publishing a message to its delivery."""
    observed = record.history.longest_delay
    delays = [WaitLength(observed)]
    if record.has_held_messages:
        delays.append(_bound(record.longest_hold, observed=observed, record=record))
    for gap in record.history.gaps:
        wait = _measure_gap(gap, record)
        if gap.role == CONSUMER and wait.precision != Precision.MEASURED and _had_confirms(gap, record.history):
            delays.append(wait)
    return find_longest(delays)


def _had_confirms(gap: TrafficGap, history: History) -> bool:
    """Return whether messages were confirmed while the consumer received none, so that they waited too."""
    return any(gap.start + SAME_MOMENT < at < gap.end - SAME_MOMENT for at, _ in history.rates.get("publish", ()))


def list_known_risks(record: OrdinaryRecord, tuned_outage: float) -> Iterator[Note]:
    """Yield what clients must do to be served as well as the tuned ones, whose outage was ``tuned_outage`` seconds."""
    for hang in record.hangs:
        if known := explain_hang(hang, record):
            yield Note(KNOWN_RISK, known.risk)

    # After a fault of a broker, a wait for the connection to end is the balancer's, and has its own promise.
    has_entry_fault = any(strike.hits_entry_point for strike in record.strikes)
    silences = [lost.end - lost.start for lost in record.lost_connections]
    noticed_late = has_entry_fault and is_materially_longer(max(silences, default=0.0), tuned_outage)
    if noticed_late or any(_was_cut_short(gap, record) for gap in record.history.gaps):
        yield Note(KNOWN_RISK, UNNOTICED_CONNECTION_LOSS)

    longest_wait = measure_outage(record).seconds
    arrived_late = has_entry_fault and is_materially_longer(record.history.longest_delay, longest_wait)
    if arrived_late or record.has_held_messages:
        yield Note(KNOWN_RISK, HELD_MESSAGES)
