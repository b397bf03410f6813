"""Checks on lost, unexpected and duplicate messages, in Jepsen's terms.

A history contains only what its own clients saw. Messages in a queue that was neither consumed nor swept look lost, so
drain the queues, including any that messages may have been moved to, before running these checks.
"""

from __future__ import annotations

from collections.abc import Iterable

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.checkers.verdict import format_ranges
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import History, Redeliveries, Stream

LOSS = "nothing_confirmed_is_lost"
ACCOUNTED_FOR = "confirmed_messages_are_accounted_for"
"""It is recorded, as undecided, if messages are missing from a queue that could be read, without proof of a loss."""
APPLICATION_LOSS = "application_loses_nothing"
PHANTOM = "nothing_comes_from_nowhere"
REPEAT = "redeliveries_are_flagged"
AT_RISK = "messages_were_at_risk"
QUORUM_PREFIXES = ("quorum.", "rmqha-stated.")
"""A queue of the tests or of the stated load whose name begins like this is a quorum queue in every release series."""
SPARE_QUORUM_QUEUES = frozenset(
    {"rabbitmq.lossy-partition-strategy", "definitions.promotes-unsynchronised", "definitions.single-copy"}
)
"""The rules that cannot explain a loss in a quorum queue, which has no mirrors and confirms nothing in a minority."""
AFTERMATH = 30.0
"""Seconds after a disturbance in which queues may still move, as when a mirror synchronises or ``autoheal`` acts."""
NOTICED_WITHIN = 2.0
"""Seconds by which a redelivery may precede the record of its cause."""
SETTLED_WITHIN = 300.0
"""Seconds after which no fault can lose an acknowledgement. Linux writes its page cache to the disk within 35 s."""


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
    losing = []
    evidence = []
    for stream in history.streams:
        missing = stream.lost
        if count := missing.count():
            lost += count
            losing.append(stream)
            numbers = format_ranges(missing.ones())
            evidence.append(
                f"{stream.name} (queue {stream.queue}): {count} of {stream.confirmed.count()} lost: {numbers}"
            )
    judged = [stream for stream in history.streams if is_accounted_for(stream)]
    if lost:
        unread = [stream for stream in history.streams if stream.unseen.count()]
        reason = f"{lost} of {confirmed} confirmed messages were lost; {_summarise(history)}"
        return Verdict(
            Outcome.BROKEN,
            LOSS,
            reason,
            evidence=tuple(evidence),
            measured=lost,
            budget=0,
            unit="messages",
            total=confirmed,
            severity=Severity.LOSS,
            lost_streams=frozenset((stream.name, stream.queue) for stream in losing),
        ).about(name_queues(losing), name_queues(judged), undecided=name_queues(unread))

    unseen = sum(stream.unseen.count() for stream in history.streams)
    if unseen:
        reason = f"{unseen} of {confirmed} confirmed messages did not arrive, and {history.why_undecided}"
        if not history.is_broken_off:
            reason += " after the workload (unreachable, filled faster than it was consumed, or held by a consumer)"
        return Verdict(Outcome.UNDECIDED, LOSS, reason)

    reason = f"0 of {confirmed} confirmed messages were lost; {_summarise(history)}{_name_unconfirmed(history)}"
    verdict = Verdict(Outcome.HELD, LOSS, reason, measured=0, budget=0, unit="messages", total=confirmed)
    return verdict.about((), name_queues(judged))


def messages_were_at_risk(history: History) -> Verdict:
    """Check that a fault had something to destroy. If it had not, the result is undecided."""
    if history.at_risk is None:
        return Verdict(Outcome.UNDECIDED, AT_RISK, "not measured: the queued messages could not be counted")
    if not history.at_risk:
        reason = "no confirmed message was waiting in a queue that the fault struck, so none could have been lost"
        return Verdict(Outcome.UNDECIDED, AT_RISK, reason)
    return Verdict(Outcome.HELD, AT_RISK, f"the fault struck {format_count(history.at_risk, 'queued message')}")


def is_accounted_for(stream: Stream) -> bool:
    """Return whether the stream has confirmed messages, and the fate of each is known."""
    return bool(stream.confirmed.count()) and not stream.unseen.count()


def is_loss_in_quorum_queues(verdict: Verdict) -> bool:
    """Return whether the verdict reports a loss, and only in queues that are known to be quorum queues."""
    return bool(verdict.lost_streams) and all(queue.startswith(QUORUM_PREFIXES) for _, queue in verdict.lost_streams)


def select_suspects(verdict: Verdict, suspects: Iterable[Location]) -> tuple[Location, ...]:
    """Return the suspect lines, without those that cannot harm the queues whose loss the verdict reports."""
    if is_loss_in_quorum_queues(verdict):
        return tuple(suspect for suspect in suspects if suspect.rule not in SPARE_QUORUM_QUEUES)
    return tuple(suspects)


def name_queues(streams: Iterable[Stream]) -> list[str]:
    return [f"queue {stream.queue}" for stream in streams]


def nothing_comes_from_nowhere(history: History) -> Verdict:
    """Check that every delivered message was published by the workload, with that body and to that queue.

    The result is undecided if nothing was delivered.
    """
    unpublished = {stream.name: stream.delivered - Bitmap.first(stream.attempted) for stream in history.streams}
    phantoms = history.unexpected.count + sum(bitmap.count() for bitmap in unpublished.values())
    delivered = sum(stream.delivered.count() - unpublished[stream.name].count() for stream in history.streams)
    if phantoms:
        messages = format_count(phantoms, "message")
        reason = f"consumers received {messages} that the workload never published, and {delivered} that it did"
        evidence = []
        for stream in history.streams:
            if unpublished[stream.name].count():
                numbers = format_ranges(unpublished[stream.name].ones())
                evidence.append(f"{stream.name} (queue {stream.queue}): {numbers} (only {stream.attempted} published)")
        evidence.extend(_list_examples(history.unexpected.count, history.unexpected.examples))
        return Verdict(
            Outcome.BROKEN,
            PHANTOM,
            reason,
            evidence=tuple(evidence),
            measured=phantoms,
            budget=0,
            unit="messages",
            severity=Severity.INCONSISTENCY,
        )

    if any(stream.altered.count or stream.misrouted.count for stream in history.streams):
        return _report_wrong_deliveries(history)
    if not delivered:
        return Verdict(Outcome.UNDECIDED, PHANTOM, "not measured: no message was delivered")
    reason = f"every delivered message was published by the workload ({delivered} delivered)"
    reason += _describe_forwarded(history)
    return Verdict(Outcome.HELD, PHANTOM, reason, measured=0, budget=0, unit="messages")


def _describe_forwarded(history: History) -> str:
    """Return a clause about the messages from another queue that bindings may explain, or "" if there are none."""
    samples = [stream.forwarded for stream in history.streams if stream.forwarded.count]
    if not samples:
        return ""
    messages = format_count(sum(sample.count for sample in samples), "message")
    example = samples[0].examples[0]
    return f"; {messages} came from another queue than expected, which only a binding can explain, such as {example}"


def _report_wrong_deliveries(history: History) -> Verdict:
    """Return the failure for messages whose body was changed, or that came from the wrong queue."""
    evidence = []
    for stream in history.streams:
        publisher = f"{stream.name} (queue {stream.queue})"
        if stream.altered.count:
            numbers = format_ranges(sorted(set(stream.altered.examples)))
            evidence.append(f"{publisher}: {stream.altered.count} changed, including {numbers}")
        if stream.misrouted.count:
            examples = format_list(stream.misrouted.examples)
            evidence.append(f"{publisher}: {stream.misrouted.count} from the wrong queue, including {examples}")

    altered = sum(stream.altered.count for stream in history.streams)
    misrouted = sum(stream.misrouted.count for stream in history.streams)
    problems = []
    if altered:
        problems.append(f"{format_count(altered, 'message')} with another body than was published")
    if misrouted:
        problems.append(f"{format_count(misrouted, 'message')} from another queue than the one published to")
    return Verdict(
        Outcome.BROKEN,
        PHANTOM,
        f"consumers received {', and '.join(problems)}",
        evidence=tuple(evidence),
        measured=altered + misrouted,
        budget=0,
        unit="messages",
        severity=Severity.INCONSISTENCY,
    )


def redeliveries_are_flagged(history: History) -> Verdict:
    """Check that every repeated delivery has the ``redelivered`` flag, and a cause. Undecided without deliveries.

    An acknowledged message may come back only if a fault, or the end of a subscription, can have lost the
    acknowledgement.
    """
    delivered = sum(stream.delivered.count() for stream in history.streams)
    if not delivered:
        return Verdict(Outcome.UNDECIDED, REPEAT, "not measured: no message was delivered")

    unflagged = sum(stream.unflagged.count for stream in history.streams)
    if unflagged:
        affected = [stream for stream in history.streams if stream.unflagged.count]
        evidence = tuple(_describe_unflagged(stream) for stream in affected)
        queues = format_list(sorted({f"queue {stream.queue}" for stream in affected}))
        duplicates = format_count(unflagged, "duplicate")
        reason = f"the broker delivered {duplicates} without the redelivered flag, in {queues}"
        return Verdict(Outcome.BROKEN, REPEAT, reason, evidence=evidence, measured=unflagged, budget=0, unit="messages")

    if unexplained := _count_unexplained_originals(history):
        reason = (
            f"the broker delivered {format_count(unexplained, 'duplicate')} without the redelivered flag, "
            "although no fault can have delayed a first delivery"
        )
        return Verdict(Outcome.BROKEN, REPEAT, reason, measured=unexplained, budget=0, unit="messages")

    unexplained = sum(group.count for group in history.redeliveries if not _is_explained(group, history))
    if unexplained:
        reason = (
            f"the broker delivered acknowledged messages again {format_count(unexplained, 'time')}, "
            "although no fault had struck and no subscription had ended while they were under way"
        )
        return Verdict(Outcome.BROKEN, REPEAT, reason, measured=unexplained, budget=0, unit="messages")

    repeated = sum(stream.repeated.count() for stream in history.streams)
    reason = f"{_describe_duplicates(history)} ({delivered} delivered, {repeated} duplicated)"
    return Verdict(Outcome.HELD, REPEAT, reason, measured=0, budget=0, unit="messages")


def _describe_duplicates(history: History) -> str:
    if not any(stream.repeated.count() for stream in history.streams):
        return "no message arrived more than once"

    late_originals = sum(count for _, count in _list_late_originals(history))
    republished = sum((stream.repeated & stream.republished).count() for stream in history.streams)
    exceptions = []
    if late_originals:
        exceptions.append(f"{late_originals} whose first delivery arrived after the redelivery")
    if republished:
        exceptions.append(f"{republished} that the publisher had sent again")
    summary = "every duplicate had the redelivered flag"
    return f"{summary}, apart from {' and '.join(exceptions)}" if exceptions else summary


def _list_late_originals(history: History) -> list[tuple[float, int]]:
    originals: list[tuple[float, int]] = []
    for stream in history.streams:
        originals.extend(stream.late_originals)
    return originals


def _count_unexplained_originals(history: History) -> int:
    """Count the first deliveries that were overtaken although nothing had made the queue give up their consumer."""
    unexplained = 0
    for overtaken_at, count in _list_late_originals(history):
        if not _was_disturbed(history, overtaken_at, overtaken_at + NOTICED_WITHIN):
            unexplained += count
    return unexplained


def _is_explained(group: Redeliveries, history: History) -> bool:
    """Return whether something that can lose an acknowledgement happened while these messages were under way."""
    acknowledged = max(group.published, group.delivered)
    latest_cause = min(group.redelivered + NOTICED_WITHIN, acknowledged + SETTLED_WITHIN)
    return _was_disturbed(history, group.published, latest_cause)


def _was_disturbed(history: History, start: float, end: float) -> bool:
    """Return whether a subscription ended in this time, or a fault or its aftermath overlaps it."""
    if any(start - NOTICED_WITHIN <= at <= end for at in history.session_ends):
        return True
    disturbances = (*history.faults, *history.disturbances)
    return any(cause.start <= end and start <= cause.end + AFTERMATH for cause in disturbances)


def _describe_unflagged(stream: Stream) -> str:
    numbers = format_ranges(sorted(set(stream.unflagged.examples)))
    return f"{stream.name} (queue {stream.queue}): {stream.unflagged.count} without the flag, including {numbers}"


def _summarise(history: History) -> str:
    streams = history.streams
    unknown = sum(stream.unknown.count() for stream in streams)
    recovered = sum(stream.recovered.count() for stream in streams)
    duplicated = sum(stream.repeated.count() for stream in streams)
    refused = sum(stream.nacked.count() + stream.returned.count() for stream in streams)
    late = sum(stream.late.count() for stream in streams)
    summary = f"{unknown} unconfirmed ({recovered} of them delivered), {refused} rejected, {duplicated} duplicated"
    if late:
        summary += f", {late} not consumed but still queued"
    if history.left_over:
        summary += f", {history.left_over} left over from an earlier workload"
    return summary


def _name_unconfirmed(history: History) -> str:
    """Name the streams without a confirm. They prove nothing, but a publisher may have been cut off on purpose."""
    names = [stream.name for stream in history.streams if not stream.confirmed.count()]
    return f"; no confirms for {', '.join(names)}" if names else ""


def _list_examples(count: int, examples: tuple[str, ...]) -> tuple[str, ...]:
    rest = count - len(examples)
    return (*examples, f"and {rest} more") if rest > 0 else examples
