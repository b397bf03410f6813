"""Judges what the ordinary clients of an experiment have suffered (see ``client.amqp.ordinary``).

A *hang* is a channel on a live connection that makes no progress within the limit, while a new one is served. It fails
unless it matches a known bug. Any other wait has a time limit (``ordinary_waits``).

The probe is on the same broker, so a client of an isolated or frozen broker does not hang. Other checks judge those.

When the stack has recovered, a client probes after 1 s, so that the gate need not wait for a heartbeat. On a dead
connection, that draws the reset which the heartbeat would have drawn. Unless heartbeats are off, the waits are then
given as bounds:

- A client notices within the time until it was served and half the heartbeat timeout, because pika sends a heartbeat at
  that interval.
- The messages of a dead session return within three heartbeat timeouts and 5 s, because RabbitMQ checks once in each
  timeout, and ends a session at the second check without traffic.

To check a change of these clients, run textbook pika clients beside them, and sit out the heartbeats. Kill the VIP
holder's host, stop keepalived with and without a notify script that ends the old sessions, and kill the queue's leader.
The waits should agree to within a second or two. ``tests/live/planted/test_planted_hangs.py`` suspends a channel's
process in a real broker, which must fail the promise.
"""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.base.waiting import to_budget
from pytest_rmqha.checkers.availability.ordinary_record import SAME_MOMENT, Hang, OrdinaryRecord
from pytest_rmqha.checkers.availability.ordinary_waits import check_waits
from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, nothing_comes_from_nowhere
from pytest_rmqha.client.amqp.stall import CONSUMER
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import LATEST, SHORT_TICK, SILENT_PARTITION, Objectives
from pytest_rmqha.model.releases.known_hangs import Circumstances, KnownHang, find_known_hang
from pytest_rmqha.workload.history import TrafficKind

NO_HANG = "no_channel_hangs"
SERVED = "ordinary_clients_are_served"
NO_LOSS = "ordinary_clients_lose_nothing"

SAME_ELECTION = 3.0
"""Seconds by which the elections of two queues that have lost the same leader may be apart."""
HANG_FIX = (
    "Make your clients limit their wait for a confirm or a delivery, and then reconnect. "
    "Look for the cause in that broker's log, and try the latest patch release"
)
TICK_TIME_FIX = f"Set net_ticktime to {SHORT_TICK:g}, or make your publishers limit their wait for a confirm"


def check_ordinary_clients(record: OrdinaryRecord) -> list[Verdict]:
    """Return the checks that did not pass. A hang that a known bug explains is not among them."""
    verdicts = [_report_hang(hang, record) for hang in record.hangs if explain_hang(hang, record) is None]
    verdicts += check_waits(record)
    if record.missing and record.missing.lost:
        verdicts.append(_report_loss(record.missing.lost, record))
    if record.missing and record.missing.kept:
        doubt = "their queue has at least as many unacknowledged ones"
        verdicts.append(_report_unaccounted(record.missing.kept, record, doubt))
    if unseen := _count_unseen(record):
        doubt = "the consumer's hang hides whether they are still in their queue"
        verdicts.append(_report_unaccounted(unseen, record, doubt))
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
    """Return the known bug for which this hang has the evidence."""
    return find_known_hang(_find_circumstances(hang, record), record.version)


def may_be_known(hang: Hang, record: OrdinaryRecord) -> bool:
    """Return whether a known bug explains the hang, or would do so if an election had been seen as it began."""
    circumstances = replace(_find_circumstances(hang, record), opened_during_election=True)
    return find_known_hang(circumstances, record.version) is not None


def _find_circumstances(hang: Hang, record: OrdinaryRecord) -> Circumstances:
    at_opening = [strike for strike in record.strikes if strike.start <= hang.opened <= strike.healed]
    before_recovery = [strike for strike in record.strikes if strike.start <= hang.opened <= strike.gone]
    opened_without_majority = any(strike.hits_majority for strike in before_recovery)
    at_stall = [strike for strike in record.strikes if strike.start - SAME_MOMENT <= hang.start <= strike.healed]
    is_within_limit = hang.end - hang.start <= _find_silent_leader_limit(record)
    return Circumstances(
        is_publisher=hang.role != CONSUMER,
        was_served=hang.was_served,
        got_nacks=hang.nacks > 0,
        opened_without_leader=opened_without_majority or any(strike.hits_leader for strike in at_opening),
        opened_without_majority=opened_without_majority,
        stalled_when_cut_off=any(hang.broker in strike.cuts_off for strike in at_stall),
        ended_within_tick_time=is_within_limit and _has_ended_within_tick_time(hang, record),
        opened_during_election=_was_election_seen(hang, record),
    )


def _has_ended_within_tick_time(hang: Hang, record: OrdinaryRecord) -> bool:
    """Return whether the channel was opened while its leader was cut off, and served before that must be noticed."""
    for strike in record.strikes:
        was_leader_cut_off = strike.cuts_off and strike.hits_leader and strike.start <= hang.opened <= strike.healed
        noticed_by = strike.start + LATEST * record.tick_time + SAME_MOMENT
        if was_leader_cut_off and hang.is_over and hang.end <= noticed_by:
            return True
    return False


def _find_silent_leader_limit(record: OrdinaryRecord) -> float:
    """Return the longest hang that a tick time excuses: what RabbitMQ's default needs, or a longer agreed limit."""
    default = Objectives()(SILENT_PARTITION, "publishing")
    return to_budget(max(default, record.objectives(SILENT_PARTITION, "publishing"))).seconds


def _was_election_seen(hang: Hang, record: OrdinaryRecord) -> bool:
    """Return whether a probe or a tuned publisher got no confirm either when the channel was new."""
    if hang.unserved_until:
        return True
    waits = [wait for wait in record.tuned_waits if wait.kind == TrafficKind.PUBLISH]
    return any(wait.start - SAME_ELECTION <= hang.opened <= wait.end + SAME_ELECTION for wait in waits)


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
        f"and no error, while a new channel on its connection was served"
    )
    if may_be_known(hang, record):
        reason += (
            f". A known bug of RabbitMQ {record.version} does that to a channel that is opened during an election, "
            "but no other client was seen to wait for one; repeat the scenario"
        )
        return Verdict(Outcome.UNDECIDED, NO_HANG, reason)

    limit = _find_silent_leader_limit(record)
    if hang.end - hang.start > limit and _has_ended_within_tick_time(hang, record):
        reason += f". A net_ticktime of {record.tick_time:g} s allows that, but excuses no more than {limit:g} s"
        fix = TICK_TIME_FIX
    else:
        reason += f". No known bug of RabbitMQ {record.version} matches"
        fix = HANG_FIX
    return Verdict(Outcome.BROKEN, NO_HANG, reason, fix=fix, severity=Severity.OUTAGE).about_one(hang.role)


def _describe_moment(hang: Hang, record: OrdinaryRecord) -> str:
    earlier = [strike for strike in record.strikes if strike.start - SAME_MOMENT <= hang.start]
    if not earlier:
        return "before any fault"
    latest = earlier[-1]
    return f"{'during' if hang.start <= latest.gone else 'after'} the fault “{latest.title}”"


def _count_unseen(record: OrdinaryRecord) -> int:
    """Return the number of confirmed messages whose fate a consumer's hang has left unknown."""
    if record.missing is not None:
        return record.missing.unseen
    if any(hang.role == CONSUMER for hang in record.hangs):
        return sum(stream.lost.count() for stream in record.history.streams)
    return 0


def _count_confirmed(record: OrdinaryRecord) -> int:
    return sum(stream.confirmed.count() for stream in record.history.streams)


def _report_unaccounted(count: int, record: OrdinaryRecord, doubt: str) -> Verdict:
    """Use the check that neither a later attempt nor another known failure excuses."""
    confirmed = _count_confirmed(record)
    reason = f"{count} of the ordinary publisher's {confirmed} confirmed messages did not arrive, and {doubt}"
    return Verdict(Outcome.UNDECIDED, ACCOUNTED_FOR, reason).about((), undecided=("the ordinary clients",))


def _report_loss(lost: int, record: OrdinaryRecord) -> Verdict:
    confirmed = _count_confirmed(record)
    reason = f"{lost} of the ordinary publisher's {confirmed} confirmed messages were lost from a quorum queue"
    return Verdict(
        Outcome.BROKEN,
        NO_LOSS,
        reason,
        measured=lost,
        budget=0,
        unit="messages",
        total=confirmed,
        severity=Severity.LOSS,
    )
