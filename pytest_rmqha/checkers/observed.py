"""What a scenario saw beside its history, as verdicts: a fact that had to hold, and a loss that had to be seen."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import Stream


def observed(name: str, holds: bool, reason: str) -> Verdict:
    """HELD or BROKEN; ``reason`` says what was seen, in either case."""
    return Verdict(Outcome.HELD if holds else Outcome.BROKEN, name, reason, (), None, None)


def loss_is_seen(stream: Stream, at_least: int) -> Verdict:
    """For demonstrations: the unsafe thing must cost messages, and the ledger must see it. Undecided if none was confirmed, or if
    the missing ones may be in a queue that was not read to the end.
    """
    confirmed, lost = stream.confirmed.count(), stream.lost.count()
    if not confirmed:
        return Verdict(Outcome.UNDECIDED, "loss_is_seen", "nothing happened: no message was confirmed", (), None, None)
    at_least = max(at_least, 1)
    reason = f"{lost} of {confirmed} confirmed messages lost in {stream.queue}; at least {at_least} had to be"
    if lost < at_least <= lost + stream.unseen.count():
        reason += f", and {stream.unseen.count()} more may be among what nobody read there"
        return Verdict(Outcome.UNDECIDED, "loss_is_seen", reason, (), None, None)
    outcome = Outcome.HELD if lost >= at_least else Outcome.BROKEN
    return Verdict(
        outcome, "loss_is_seen", reason, (), lost, at_least, unit="messages", is_minimum=True, total=confirmed
    )


def named(found: Iterable[object], nothing: str = "none") -> str:
    """For a verdict's text: ``rmq1, rmq2``, and of a mapping ``rmq1: 3, rmq2: 3``; in the order of their names."""
    if isinstance(found, Mapping):
        said = {str(name): value for name, value in found.items()}
        return ", ".join(f"{name}: {_of_one(said[name])}" for name in sorted(said)) or nothing
    return ", ".join(sorted(map(str, found))) or nothing


def _of_one(value: object) -> str:
    return str(value) if isinstance(value, str) or not isinstance(value, Iterable) else named(value)
