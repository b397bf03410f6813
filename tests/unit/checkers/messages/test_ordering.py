"""Order within a stream, on synthetic histories."""

from __future__ import annotations

from pytest_rmqha.checkers.messages.ordering import order_is_kept
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.workload.history import History, Sample, Stream


def history(delivered: int, late: tuple[int, ...] = (), count: int | None = None) -> History:
    wrong = Sample(len(late) if count is None else count, late)
    return History((Stream("p.q", "q", delivered, delivered=Bitmap.first(delivered), out_of_order=wrong),))


def test_messages_in_order_pass() -> None:
    verdict = order_is_kept(history(5))

    assert (verdict.outcome, verdict.reason) == (Outcome.HELD, "all 5 compared messages arrived in publishing order")


def test_single_message_is_too_few_to_check_the_order() -> None:
    assert order_is_kept(history(0)).outcome is Outcome.UNDECIDED
    assert (
        order_is_kept(history(1)).reason == "not measured: no publisher had two messages delivered (1 message in total)"
    )


def test_messages_out_of_order_fail() -> None:
    verdict = order_is_kept(history(90, late=(4, 3, 5), count=30))

    assert (verdict.outcome, verdict.measured, verdict.budget) == (Outcome.BROKEN, 30, 0)
    assert verdict.reason == "30 of 90 compared messages arrived out of publishing order"
    assert verdict.evidence == ("p.q (queue q): 30 out of order, including 3–5",)
