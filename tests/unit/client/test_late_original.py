"""After a partition, a message's first delivery can arrive later than its redelivery, as measured on 4.3.6."""

import math

import pytest

from pytest_rmqha.client.ledger import StreamLedger

FLAGGED = True
UNFLAGGED = False


@pytest.mark.parametrize(
    ("deliveries", "unflagged"),
    [
        ([("majority", FLAGGED), ("isolated", UNFLAGGED)], 0),
        ([("majority", FLAGGED), ("isolated", UNFLAGGED), ("third", UNFLAGGED)], 1),
        ([("majority", FLAGGED), ("majority", UNFLAGGED)], 1),
        ([("majority", FLAGGED), ("newcomer", UNFLAGGED)], 1),
        ([("majority", UNFLAGGED), ("isolated", UNFLAGGED)], 1),
        ([("majority", UNFLAGGED), ("third", FLAGGED), ("isolated", UNFLAGGED)], 1),
    ],
)
def test_only_one_delivery_may_lack_the_flag_and_only_an_earlier_consumer_gets_it_late(deliveries, unflagged):
    stream = StreamLedger("s", "q")
    number = stream.attempt()

    for consumer, is_flagged in deliveries:
        stream.deliver(number, is_flagged, consumer, subscribed_at=math.inf if consumer == "newcomer" else 0.0)

    assert stream.unflagged.count == unflagged
    assert stream.repeated.count() == 1
