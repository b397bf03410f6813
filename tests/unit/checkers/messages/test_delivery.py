"""Loss, phantoms and duplicates, on synthetic histories."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

import pytest

from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.observed import format_names, loss_is_seen
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.workload.history import History, Sample, Stream


def stream(
    name: str = "p.q",
    attempted: int = 0,
    *,
    confirmed: Iterable[int] = (),
    delivered: Iterable[int] = (),
    nacked: Iterable[int] = (),
    returned: Iterable[int] = (),
    repeated: Iterable[int] = (),
    unflagged: tuple[int, ...] = (),
) -> Stream:
    return Stream(
        name,
        name.removeprefix("p."),
        attempted,
        confirmed=Bitmap.of(*confirmed),
        nacked=Bitmap.of(*nacked),
        returned=Bitmap.of(*returned),
        delivered=Bitmap.of(*delivered),
        repeated=Bitmap.of(*repeated),
        unflagged=Sample(len(unflagged), unflagged),
    )


def history(*streams: Stream, phantoms: int = 0) -> History:
    examples = tuple(f"q: m{n}" for n in range(min(phantoms, 20)))
    return History(streams, unexpected=Sample(phantoms, examples), window=(0.0, 10.0))


@pytest.mark.parametrize(
    ("streams", "reason"),
    [
        ((), "not measured: no message was published"),
        ((stream(),), "not measured: no message was published"),
        ((stream(attempted=5, nacked=range(5)),), "not measured: 5 messages published, none confirmed"),
    ],
)
def test_without_a_confirm_loss_is_undecided(streams: tuple[Stream, ...], reason: str) -> None:
    verdict = nothing_confirmed_is_lost(history(*streams))

    assert (verdict.outcome, verdict.reason) == (Outcome.UNDECIDED, reason)


def test_delivery_of_all_confirmed_messages_passes_and_counts_the_others() -> None:
    load = stream(attempted=10, confirmed=range(6), delivered=[*range(6), 7], nacked=[8], returned=[9], repeated=[2, 3])

    verdict = nothing_confirmed_is_lost(history(load))
    assert verdict.outcome is Outcome.HELD
    assert verdict.reason == (
        "0 of 6 confirmed messages were lost; 2 unconfirmed (1 of them delivered), 2 rejected, 2 duplicated"
    )
    assert (verdict.measured, verdict.budget) == (0, 0)


def test_confirmed_message_that_is_never_delivered_is_lost() -> None:
    verdict = nothing_confirmed_is_lost(
        history(
            stream("p.ha", 10, confirmed=range(10), delivered=[0, 1, 5, 6, 7, 8]),
            stream("p.qq", 4, confirmed=range(4), delivered=range(4)),
        )
    )

    assert verdict.outcome is Outcome.BROKEN
    assert verdict.reason.startswith("4 of 14 confirmed messages were lost")
    assert verdict.evidence == ("p.ha (queue ha): 4 of 10 lost: 2–4, 9",)
    assert verdict.measured == 4


def test_message_found_by_a_sweep_is_not_lost() -> None:
    def load(*late: int) -> Stream:
        partly_delivered = stream(attempted=3, confirmed=range(3), delivered=[0])
        return dataclasses.replace(partly_delivered, late=Bitmap.of(*late))

    assert nothing_confirmed_is_lost(history(load(1, 2))).outcome is Outcome.HELD
    assert nothing_confirmed_is_lost(history(load(1))).measured == 1
    assert loss_is_seen(load(1, 2), at_least=1).outcome is Outcome.BROKEN, "a demonstration saw no loss"
    assert loss_is_seen(load(1, 2), at_least=0).outcome is Outcome.BROKEN, "a loss of nothing is none"


def test_undrained_queue_is_undecided_and_hides_no_loss_elsewhere() -> None:
    slow = stream("p.slow", 3, confirmed=range(3), delivered=[0])
    undrained = history(slow, stream("p.q", 1, confirmed=[0])).with_more_in({"slow"})

    verdict = nothing_confirmed_is_lost(History(undrained.streams[:1]))
    assert (verdict.outcome, verdict.measured) == (Outcome.UNDECIDED, None)
    assert verdict.reason.startswith("2 of 3 confirmed messages did not arrive, and slow could not be drained")
    assert nothing_confirmed_is_lost(undrained).measured == 1
    assert [loss_is_seen(undrained.streams[0], count).outcome for count in (2, 3)] == [
        Outcome.UNDECIDED,
        Outcome.BROKEN,
    ]


def test_stream_without_confirms_is_named_if_others_have_some() -> None:
    verdict = nothing_confirmed_is_lost(
        history(
            stream("p.a", 2, confirmed=[0, 1], delivered=[0, 1]),
            stream("p.minority", 3),
        )
    )

    assert verdict.outcome is Outcome.HELD
    assert verdict.reason.endswith("; no confirms for p.minority")


def test_phantoms_fail_with_bounded_evidence() -> None:
    verdict = nothing_comes_from_nowhere(history(stream(attempted=2, delivered=[0, 1]), phantoms=25))

    assert verdict.outcome is Outcome.BROKEN
    assert verdict.reason == "consumers received 25 messages that the workload never published, and 2 that it did"
    assert verdict.evidence == (*(f"q: m{n}" for n in range(20)), "and 5 more")


def test_a_delivery_beyond_what_was_attempted_is_a_phantom() -> None:
    verdict = nothing_comes_from_nowhere(history(stream(attempted=2, delivered=[0, 1, 7])))

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 1)
    assert verdict.evidence == ("p.q (queue q): 7 (only 2 published)",)


@pytest.mark.parametrize("checker", [nothing_comes_from_nowhere, redeliveries_are_flagged])
def test_checks_of_deliveries_are_undecided_without_any(checker: type) -> None:
    verdict = checker(history(stream(attempted=4, confirmed=range(4))))

    assert verdict.outcome is Outcome.UNDECIDED
    assert verdict.reason == "not measured: no message was delivered"


def test_deliveries_of_attempted_messages_pass() -> None:
    assert nothing_comes_from_nowhere(history(stream(attempted=2, delivered=[0, 1]))).outcome is Outcome.HELD


def test_duplicates_are_judged_by_the_redelivered_flag() -> None:
    flagged = redeliveries_are_flagged(history(stream(attempted=9, delivered=range(9), repeated=[3, 4])))
    no_duplicates = redeliveries_are_flagged(history(stream(attempted=9, delivered=range(9))))
    unflagged = redeliveries_are_flagged(
        history(stream(attempted=9, delivered=range(9), repeated=[3, 4, 7], unflagged=(3, 4)))
    )

    assert (flagged.outcome, flagged.reason) == (
        Outcome.HELD,
        "every duplicate had the redelivered flag (9 delivered, 2 duplicated)",
    )
    assert (no_duplicates.outcome, no_duplicates.reason) == (
        Outcome.HELD,
        "no message arrived more than once (9 delivered, 0 duplicated)",
    )
    assert (unflagged.outcome, unflagged.measured) == (Outcome.BROKEN, 2)
    assert unflagged.evidence == ("p.q (queue q): 2 without the flag, including 3–4",)


@pytest.mark.parametrize(
    ("items", "message"),
    [
        ({"rmq2", "rmq1"}, "rmq1, rmq2"),
        ({"rmq2": 3, "rmq1": None}, "rmq1: None, rmq2: 3"),
        ({"lb1": {"UP"}, "lb2": ["UP", "DOWN"]}, "lb1: UP, lb2: DOWN, UP"),
        ([], "none"),
        ({"rmq1": ()}, "rmq1: none"),
    ],
)
def test_a_verdict_names_what_was_found_in_words(items: Iterable[object], message: str) -> None:
    assert format_names(items) == message
