"""Checks on lost, unexpected and duplicate messages, in Jepsen's terms.

A history contains only what its own clients saw. Messages in a queue that was neither consumed nor swept look lost, so drain
the queues, including any that messages may have been moved to, before running these checks.
"""

from __future__ import annotations

from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.checkers.verdict import Outcome, Verdict, format_ranges
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.workload.history import History

LOSS = "nothing_confirmed_is_lost"
APPLICATION_LOSS = "application_loses_nothing"
RECOVERY_POINT = "recovery_point"
PHANTOM = "nothing_comes_from_nowhere"
REPEAT = "repeats_say_so"


def nothing_confirmed_is_lost(history: History) -> Verdict:
    """Check that every confirmed message was delivered, or found later in its queue or a dead-letter queue.

    The result is undecided if no message was confirmed, or if the missing ones may be in a queue that was not drained.
    """
    attempted = sum(stream.attempted for stream in history.streams)
    confirmed = sum(stream.confirmed.count() for stream in history.streams)
    if not attempted:
        return Verdict(Outcome.UNDECIDED, LOSS, "not measured: no message was published")
    if not confirmed:
        reason = f"not measured: {format_count(attempted, 'message')} published, none confirmed"
        return Verdict(Outcome.UNDECIDED, LOSS, reason)
    lost = 0
    evidence = []
    for stream in history.streams:
        missing = stream.lost
        if count := missing.count():
            lost += count
            of = stream.confirmed.count()
            evidence.append(
                f"{stream.name} (queue {stream.queue}): {count} of {of} lost: {format_ranges(missing.ones())}"
            )
    if lost:
        reason = f"{lost} of {confirmed} confirmed messages were lost; {_summarise(history)}"
        return Verdict(Outcome.BROKEN, LOSS, reason, tuple(evidence), lost, 0, unit="messages", total=confirmed)
    if unseen := sum(stream.unseen.count() for stream in history.streams):
        reason = f"{unseen} of {confirmed} confirmed messages did not arrive, and {history.why_undecided}"
        remedy = (
            "" if history.is_broken_off else " after the workload (unreachable, or filled faster than it was consumed)"
        )
        return Verdict(Outcome.UNDECIDED, LOSS, reason + remedy)
    reason = f"0 of {confirmed} confirmed messages were lost; {_summarise(history)}{_name_unconfirmed(history)}"
    return Verdict(Outcome.HELD, LOSS, reason, (), 0, 0, unit="messages", total=confirmed)


def nothing_comes_from_nowhere(history: History) -> Verdict:
    """Check that every delivered message was published by the workload. Undecided if nothing was delivered."""
    beyond = {stream.name: stream.delivered - Bitmap.first(stream.attempted) for stream in history.streams}
    phantoms = history.unexpected.count + sum(found.count() for found in beyond.values())
    delivered = sum(stream.delivered.count() - beyond[stream.name].count() for stream in history.streams)
    if phantoms:
        reason = f"consumers received {format_count(phantoms, 'message')} that the workload never published, and {delivered} that it did"
        evidence = (
            *(
                f"{s.name} (queue {s.queue}): {format_ranges(beyond[s.name].ones())} (only {s.attempted} published)"
                for s in history.streams
                if beyond[s.name].count()
            ),
            *_examples(history.unexpected.count, history.unexpected.examples),
        )
        return Verdict(Outcome.BROKEN, PHANTOM, reason, evidence, phantoms, 0, unit="messages")
    if not delivered:
        return Verdict(Outcome.UNDECIDED, PHANTOM, "not measured: no message was delivered")
    reason = f"every delivered message was published by the workload ({delivered} delivered)"
    return Verdict(Outcome.HELD, PHANTOM, reason, (), 0, 0, unit="messages")


def repeats_say_so(history: History) -> Verdict:
    """Check that every repeated delivery has the ``redelivered`` flag. Undecided if nothing was delivered."""
    delivered = sum(stream.delivered.count() for stream in history.streams)
    if not delivered:
        return Verdict(Outcome.UNDECIDED, REPEAT, "not measured: no message was delivered")
    repeated = sum(stream.repeated.count() for stream in history.streams)
    unflagged = sum(stream.unflagged.count for stream in history.streams)
    if unflagged:
        evidence = tuple(
            f"{s.name} (queue {s.queue}): {s.unflagged.count} without the flag, including {format_ranges(sorted(set(s.unflagged.examples)))}"
            for s in history.streams
            if s.unflagged.count
        )
        queues = format_list(sorted({f"queue {stream.queue}" for stream in history.streams if stream.unflagged.count}))
        reason = (
            f"the broker delivered {format_count(unflagged, 'duplicate')} without the redelivered flag, in {queues}"
        )
        return Verdict(Outcome.BROKEN, REPEAT, reason, evidence, unflagged, 0, unit="messages")
    found = "every duplicate had the redelivered flag" if repeated else "no message arrived more than once"
    reason = f"{found} ({delivered} delivered, {repeated} duplicated)"
    return Verdict(Outcome.HELD, REPEAT, reason, (), 0, 0, unit="messages")


def _summarise(history: History) -> str:
    streams = history.streams
    unknown = sum(stream.unknown.count() for stream in streams)
    recovered = sum(stream.recovered.count() for stream in streams)
    duplicated = sum(stream.repeated.count() for stream in streams)
    refused = sum(stream.nacked.count() + stream.returned.count() for stream in streams)
    late = sum(stream.late.count() for stream in streams)
    rest = f"{unknown} unconfirmed ({recovered} of them delivered), {refused} rejected, {duplicated} duplicated"
    rest += f", {late} not consumed but still queued" if late else ""
    return rest + (f", {history.left_over} left over from an earlier workload" if history.left_over else "")


def _name_unconfirmed(history: History) -> str:
    """Name the streams without a confirm. They prove nothing, but a publisher may have been cut off on purpose."""
    names = [stream.name for stream in history.streams if not stream.confirmed.count()]
    return f"; no confirms for {', '.join(names)}" if names else ""


def _examples(count: int, examples: tuple[str, ...]) -> tuple[str, ...]:
    rest = count - len(examples)
    return (*examples, f"and {rest} more") if rest > 0 else examples
