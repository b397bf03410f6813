"""Limits how long an ordinary client waits for a confirm or a delivery.

An excuse removes only the part of a wait that it explains:

- the heartbeat explains the time on a silent connection, until the client must have given that up;
- while a probe is served, the check for hangs judges the channel;
- a fault that holds its clients, or leaves no majority, explains the time until it is gone;
- the publisher's wait explains the consumer's.

The rest is the measured wait. It fails if it exceeds the limit even without the time in which the tuned clients waited
too, because the scenario judges that outage itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.checkers.availability.availability import gaps_under_load
from pytest_rmqha.checkers.availability.ordinary_record import SAME_MOMENT, OrdinaryRecord, Strike
from pytest_rmqha.client.amqp.stall import CONSUMER, PUBLISHER
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import BALANCER_FAILOVER, BROKER_KILL, COLD_START, SILENT_PARTITION
from pytest_rmqha.workload.history import History, TrafficGap, TrafficKind

SERVED_IN_TIME = "ordinary_clients_are_served_within"
METRICS = {PUBLISHER: "publishing", CONSUMER: "delivery"}
AFTERMATH = 15.0
"""Seconds after a fault is gone in which a wait may still begin because of it, as when a broker returns."""
WAIT_FIX = (
    "Look in the logs of the brokers and balancers for what held this client's connection, "
    "and make your clients limit their wait, and then reconnect"
)


class _Period(NamedTuple):
    start: float
    end: float


def list_tuned_waits(histories: Iterable[History]) -> tuple[TrafficGap, ...]:
    """Return the stalls of the scenario's own clients."""
    waits: list[TrafficGap] = []
    for history in histories:
        waits += gaps_under_load(history, TrafficKind.PUBLISH)
        waits += gaps_under_load(history, TrafficKind.DELIVER)
    return tuple(waits)


def check_waits(record: OrdinaryRecord) -> list[Verdict]:
    """Return a failure for the longest wait of each client that has missed its limit."""
    verdicts = []
    for role in METRICS:
        gaps = [gap for gap in record.history.gaps if gap.role == role]
        failures = [verdict for gap in gaps if (verdict := _check_wait(gap, record))]
        if failures:
            verdicts.append(max(failures, key=lambda verdict: verdict.measured or 0.0))
    return verdicts


def _check_wait(gap: TrafficGap, record: OrdinaryRecord) -> Verdict | None:
    strikes = [strike for strike in record.strikes if _is_near(strike, gap)]
    limit = _choose_limit(METRICS[gap.role], strikes, record)
    excuses = list(_list_excuses(gap, record))
    shared = list(_list_shared_waits(gap, record))
    alone = _measure_remainder(gap, [*excuses, *shared])
    if alone <= limit.seconds:
        return None

    waited = round(_measure_remainder(gap, excuses), 3)
    is_open = record.is_open(gap)
    length = f"at least {waited:.1f} s" if is_open else f"{waited:.1f} s"
    awaited = "a delivery" if gap.role == CONSUMER else "a confirm"
    moment = f"after the fault “{strikes[0].title}”" if strikes else "while no fault was in effect"
    reason = (
        f"an {gap.role} waited for {awaited} for {length} (limit {limit}) {moment}. "
        "Its heartbeat does not explain that, and no new channel of its own was served meanwhile"
    )
    return Verdict(
        Outcome.BROKEN,
        f"{SERVED_IN_TIME}({limit})",
        reason,
        evidence=(f"the whole wait took {gap.seconds:.1f} s; {alone:.1f} s of it were this client's alone",),
        measured=waited,
        budget=limit.seconds,
        measure="" if is_open else limit.measure,  # a lower bound cannot be accepted as a deviation
        unit="s",
        fix=WAIT_FIX,
        severity=Severity.OUTAGE,
    )


def _is_near(strike: Strike, gap: TrafficGap) -> bool:
    return gap.start <= strike.gone + AFTERMATH and strike.start < gap.end


def _choose_limit(metric: str, strikes: Sequence[Strike], record: OrdinaryRecord) -> Budget:
    """Return the longest objective of these faults. Probes are timed for that of a kill, so none is shorter."""
    situations = [BROKER_KILL]
    if any(strike.hits_entry_point for strike in strikes):
        situations.append(BALANCER_FAILOVER)
    if any(strike.cuts_off for strike in strikes):
        situations.append(SILENT_PARTITION)
    if any(strike.hits_majority for strike in strikes):
        situations.append(COLD_START)
    return Budget(max(record.objectives(situation, metric) for situation in situations), metric)


def _list_excuses(gap: TrafficGap, record: OrdinaryRecord) -> Iterator[_Period]:
    """Yield the periods that do not count as this client's wait."""
    yield from _list_silences(gap, record)

    for hang in record.hangs:
        if hang.role == gap.role:
            yield _Period(max(hang.start, hang.unserved_until), hang.end)
    for lag in record.lags:
        if lag.role == gap.role:
            yield _Period(lag.start, lag.end)

    for strike in record.strikes:
        if _may_prevent_service(strike, record):
            yield _Period(strike.start, strike.gone)

    if gap.role == CONSUMER:
        yield from (_Period(other.start, other.end) for other in record.history.gaps if other.role == PUBLISHER)


def _list_silences(gap: TrafficGap, record: OrdinaryRecord) -> Iterator[_Period]:
    """Yield the periods in which the client's connection was dead, as far as the heartbeat allows for them."""
    allowance = record.longest_silence  # for the whole wait, however many connections it takes
    for lost in record.lost_connections:
        silent_since = max(lost.start, lost.answered_at, gap.start)
        silent_until = min(lost.end, silent_since + allowance, gap.end)
        if lost.role == gap.role and silent_until > silent_since:
            allowance -= silent_until - silent_since
            yield _Period(silent_since, silent_until)
    if record.was_ended_by_return_of_vip(gap):
        yield _Period(gap.start, gap.start + record.longest_silence)


def _may_prevent_service(strike: Strike, record: OrdinaryRecord) -> bool:
    """Return whether a sound stack may leave a client without timers unserved until this fault is gone."""
    if strike.holds_clients or strike.hits_majority or strike.hits_entry_point or strike.cuts_off:
        return True
    others = [other for other in record.strikes if other is not strike]
    return any(other.start < strike.gone and strike.start < other.gone for other in others)


def _list_shared_waits(gap: TrafficGap, record: OrdinaryRecord) -> Iterator[_Period]:
    """Yield the periods of an outage that the tuned clients have shared, with its last attempt to connect."""
    for wait in record.tuned_waits:
        if gap.role == CONSUMER or wait.kind == TrafficKind.PUBLISH:
            yield _Period(wait.start, wait.end)

    # pika waits for up to 15 s for an attempt, and cannot see the stack recover meanwhile.
    attempts = [connect for connect in record.history.connects if connect.role == gap.role and not connect.ok]
    attempts_in_gap = [attempt for attempt in attempts if gap.start <= attempt.at <= gap.end]
    if attempts_in_gap:
        last = attempts_in_gap[-1]
        yield _Period(last.at, last.at + last.seconds + SAME_MOMENT)


def _measure_remainder(gap: TrafficGap, periods: Iterable[_Period]) -> float:
    """Return the seconds of a gap that lie in none of these periods, which may overlap."""
    remainder = gap.seconds
    counted_until = gap.start
    for period in sorted(periods):
        start = max(period.start, counted_until)
        end = min(period.end, gap.end)
        if end > start:
            remainder -= end - start
            counted_until = end
    return remainder
