"""The ledger records confirms and deliveries, and a history built from its dump agrees with it."""

from __future__ import annotations

import json
import random
import time

import pytest

from pytest_rmqha.client import message
from pytest_rmqha.client.ledger import Bitmap, Ledger, StreamLedger
from pytest_rmqha.workload.history import History


def to_history(ledger: Ledger) -> History:
    empty = {"gaps": [], "connects": [], "rates": {"publish": [], "deliver": []}, "latency": {}, "window": [0.0, 1.0]}
    return History.from_dump({**ledger.dump(), **empty})


def test_bitmap_keeps_its_numbers_through_serialisation() -> None:
    bits = Bitmap.of(0, 7, 8, 100_000)
    assert list(Bitmap.from_text(bits.to_text()).ones()) == [0, 7, 8, 100_000]
    assert bits.count() == 4
    assert bits.test(8)
    assert not bits.test(9)
    assert not bits.test(10**9)


def test_bitmaps_of_different_lengths_subtract_and_intersect() -> None:
    assert list((Bitmap.first(10) - Bitmap.of(3, 500)).ones()) == [0, 1, 2, 4, 5, 6, 7, 8, 9]
    assert list((Bitmap.of(1, 500) & Bitmap.first(10)).ones()) == [1]
    assert Bitmap.of(1) == Bitmap.of(1)
    assert Bitmap.of(5) - Bitmap.of(5) == Bitmap()


def test_each_attempt_ends_as_confirmed_nacked_returned_or_unknown() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    for _ in range(5):
        stream.attempt()
    assert stream.confirm(0)
    assert not stream.confirm(0)
    stream.nack(1)
    stream.record_return(2)
    assert not stream.confirm(2)

    recorded = to_history(ledger).streams[0]
    assert (recorded.attempted, list(recorded.confirmed.ones()), list(recorded.nacked.ones())) == (5, [0], [1])
    assert list(recorded.returned.ones()) == [2]
    assert list(recorded.unknown.ones()) == [3, 4]


def test_missing_confirmed_message_is_lost_and_delivered_unknown_is_recovered() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    for _ in range(3):
        stream.attempt()
    stream.confirm(0)
    stream.confirm(1)
    ledger.arrive("p", 1, False, b"p:1")
    ledger.arrive("p", 2, False, b"p:2")

    recorded = to_history(ledger).streams[0]
    assert list(recorded.lost.ones()) == [0]
    assert list(recorded.recovered.ones()) == [2]


def test_owed_message_is_lost_unless_redelivered_or_swept() -> None:
    ledger = Ledger("now")
    stream = ledger.stream("p", "q")
    for number in range(3):
        stream.attempt()
        stream.confirm(number)
        ledger.arrive("p", number, False, b"", "held", "now")
        ledger.hold("p", number, "held#1")
    ledger.end_session("held#1")
    ledger.arrive("p", 1, True, b"", "c", "now")
    ledger.record_swept("p", 2, b"", "now")

    recorded = to_history(ledger).streams[0]
    assert list(recorded.owed.ones()) == [0, 2]
    assert list(recorded.lost.ones()) == list(stream.missing().ones()) == [0]


def test_held_copy_of_a_consumed_message_is_not_owed() -> None:
    """The copy was in flight when its broker stopped, and is read after the redelivery. Busy clients do this."""
    ledger = Ledger("now")
    stream = ledger.stream("p", "q")
    for number in range(4):
        stream.attempt()
        stream.confirm(number)

    def deliver_and_hold(number: int, session: str, *, redelivered: bool) -> None:
        is_first = ledger.arrive("p", number, redelivered, b"", "held", "now")
        ledger.hold("p", number, session, is_first=is_first)

    def deliver_and_take(number: int, *, redelivered: bool) -> None:
        if not ledger.arrive("p", number, redelivered, b"", "c", "now"):
            ledger.take("p", number)

    for number in (0, 1, 2):
        deliver_and_hold(number, "held#1", redelivered=False)
    deliver_and_take(3, redelivered=False)
    ledger.end_session("held#1")
    deliver_and_take(0, redelivered=True)
    for number in (0, 1, 3):
        deliver_and_hold(number, "held#2", redelivered=True)
    ledger.end_session("held#2")

    assert list(to_history(ledger).streams[0].lost.ones()) == [1, 2]


def make_body(*, load: bytes, at: float) -> bytes:
    return message.body(b"p:", 0, at, 64, load)


def make_ledger_with_one_confirm() -> Ledger:
    ledger = Ledger("now")
    stream = ledger.stream("p", "q")
    stream.attempt()
    stream.confirm(0)
    return ledger


def test_message_of_any_earlier_workload_is_left_over_and_hides_no_loss() -> None:
    """The ledger has never seen the token, as when another process has loaded the same queue."""
    old = make_body(load=b"before", at=time.monotonic() - 1)
    ledger = make_ledger_with_one_confirm()

    assert not ledger.arrive("p", 0, False, old, "c", "before")
    ledger.record_swept("p", 0, old, "before")

    recorded = to_history(ledger)
    assert recorded.left_over == 2
    assert recorded.unexpected.count == 0
    assert recorded.streams[0].lost.count() == 1


@pytest.mark.parametrize(
    "make",
    [
        pytest.param(lambda: make_body(load=b"other", at=time.monotonic() + 1), id="sent meanwhile"),
        pytest.param(lambda: make_body(load=b"now", at=1).replace(b"now", b"nov"), id="altered token"),
        pytest.param(lambda: make_body(load=b"", at=1), id="no token"),
    ],
)
def test_other_message_with_a_foreign_token_is_a_phantom(make) -> None:
    ledger = make_ledger_with_one_confirm()
    body = make()

    assert not ledger.arrive("p", 0, False, body, "c", message.parse(body).load)

    recorded = to_history(ledger)
    assert recorded.unexpected.examples == (body.decode(),)
    assert recorded.streams[0].lost.count() == 1


def test_duplicate_is_counted_only_without_the_redelivered_flag() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    for _ in range(2):
        stream.attempt()
    for number, redelivered in ((0, False), (0, True), (1, False), (1, False)):
        ledger.arrive("p", number, redelivered, b"")

    recorded = to_history(ledger).streams[0]
    assert recorded.repeated.count() == 2
    assert (recorded.unflagged.count, recorded.unflagged.examples) == (1, (1,))


def test_duplicate_of_a_republished_message_is_not_counted() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    stream.attempt()
    ledger.arrive("p", 0, False, b"")
    stream.republish(0)
    ledger.arrive("p", 0, False, b"")

    recorded = to_history(ledger).streams[0]
    assert recorded.unflagged.count == 0
    assert list((recorded.republished & recorded.repeated).ones()) == [0]


def test_first_delivery_after_a_later_message_is_out_of_order() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    for _ in range(3):
        stream.attempt()
    for number, redelivered in ((0, False), (2, False), (1, True), (1, False)):
        ledger.arrive("p", number, redelivered, b"")

    assert to_history(ledger).streams[0].out_of_order.examples == (1,)


def test_message_that_was_never_attempted_is_unexpected() -> None:
    ledger = Ledger()
    ledger.stream("p", "q").attempt()
    ledger.arrive("p", 1, False, b"p:1")
    ledger.arrive("somebody", 0, False, b"somebody:0")
    ledger.arrive("", -1, False, b"hello")

    assert to_history(ledger).unexpected.count == 3


def test_examples_are_bounded_and_the_count_is_not() -> None:
    ledger = Ledger()
    for number in range(100):
        ledger.arrive("nobody", number, False, b"%d" % number)

    recorded = to_history(ledger).unexpected
    assert (recorded.count, len(recorded.examples)) == (100, 20)


def make_stream(count: int) -> StreamLedger:
    stream = StreamLedger("p", "q")
    for _ in range(count):
        stream.attempt()
    return stream


def test_bitmap_behaves_like_a_set() -> None:
    generator = random.Random(7)
    first_numbers, second_numbers = ({generator.randrange(5000) for _ in range(800)} for _ in range(2))
    first_bitmap, second_bitmap = Bitmap.of(*first_numbers), Bitmap.of(*second_numbers)

    assert list(first_bitmap.ones()) == sorted(first_numbers)
    assert first_bitmap.count() == len(first_numbers)
    assert list((first_bitmap & second_bitmap).ones()) == sorted(first_numbers & second_numbers)
    assert list((first_bitmap | second_bitmap).ones()) == sorted(first_numbers | second_numbers)
    assert list((first_bitmap - second_bitmap).ones()) == sorted(first_numbers - second_numbers)
    assert all(first_bitmap.test(n) == (n in first_numbers) for n in range(6000))


def test_bitmap_equality_ignores_capacity() -> None:
    oversized = Bitmap.of(3)
    oversized.set(9000)

    assert oversized - Bitmap.of(9000) == Bitmap.of(3)
    assert hash(oversized - Bitmap.of(9000)) == hash(Bitmap.of(3))


@pytest.mark.parametrize("count", [0, 1, 7, 8, 9, 1000])
def test_bitmap_lists_its_first_numbers(count: int) -> None:
    assert list(Bitmap.first(count).ones()) == list(range(count))


def test_a_returned_message_that_is_then_confirmed_is_returned() -> None:
    stream = make_stream(2)
    stream.record_return(0)
    stream.confirm(0)
    stream.confirm(1)

    assert list(stream.confirmed.ones()) == [1]
    assert stream.counts["confirmed"] == 1
    assert stream.counts["returned"] == 1


def test_a_second_confirm_is_not_counted_again() -> None:
    stream = make_stream(1)
    stream.confirm(0)
    stream.confirm(0)

    assert stream.counts["confirmed"] == 1


def test_redelivery_is_exempt_from_ordering() -> None:
    stream = make_stream(3)
    stream.deliver(2, redelivered=True)
    stream.deliver(0, redelivered=False)
    stream.deliver(1, redelivered=False)

    assert stream.out_of_order.count == 0


def test_order_is_tracked_per_consumer() -> None:
    stream = make_stream(4)
    for number, consumer in ((0, "a"), (2, "b"), (1, "a"), (3, "b")):
        stream.deliver(number, redelivered=False, consumer=consumer)

    assert stream.out_of_order.count == 0


def test_swept_message_counts_as_late_and_not_as_delivered() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    stream.attempt()
    ledger.record_swept("p", 0, b"p:0:")
    ledger.record_swept("p", 1, b"p:1:")

    assert list(stream.late.ones()) == [0]
    assert stream.delivered.count() == 0
    assert ledger.unexpected.examples == ["p:1:"]


def test_stream_is_created_only_once() -> None:
    ledger = Ledger()

    assert ledger.stream("p", "q") is ledger.stream("p", "another")


def test_dump_can_be_serialised_as_json() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    stream.confirm(stream.attempt())
    dump = json.loads(json.dumps(ledger.dump()))

    assert dump["streams"][0]["attempted"] == 1
    assert Bitmap.from_text(dump["streams"][0]["confirmed"]) == Bitmap.of(0)
    assert dump["unexpected"] == {"count": 0, "examples": []}


def test_ten_million_messages_fit_into_a_few_megabytes() -> None:
    full = Bitmap.first(10_000_000)

    assert len(full.to_text()) < 4_000_000
    assert full.count() == 10_000_000


def test_messages_of_a_new_channel_may_overtake_those_of_the_old_one() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    stream.new_channel()
    stream.attempt()
    stream.attempt()
    stream.new_channel()
    stream.attempt()
    for number in (2, 0, 1):
        ledger.arrive("p", number, False, b"")

    assert to_history(ledger).streams[0].out_of_order.count == 0


def test_reordering_within_a_channel_is_counted() -> None:
    ledger = Ledger()
    stream = ledger.stream("p", "q")
    stream.new_channel()
    for _ in range(3):
        stream.attempt()
    for number in (0, 2, 1):
        ledger.arrive("p", number, False, b"")

    assert to_history(ledger).streams[0].out_of_order.examples == (1,)
