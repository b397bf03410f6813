"""Accounting for messages from an application's output."""

from __future__ import annotations

import tracemalloc

import pytest

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.user_patterns import compile_pattern
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.stack.applications.output import (
    KEPT_LINES,
    SHOWN_LENGTH,
    Missing,
    OutputLedger,
    check_loss,
    explain_missing,
)


def record(sent="", ledger=None, **received):
    """Log each character as an id."""
    labels = {("producer", "sent"): compile_pattern(r"^sent (\S+)")}
    ledger = ledger or OutputLedger(labels | {(name, "received"): compile_pattern(r"^got (\S+)") for name in received})
    for service, ids in {"producer": sent, **received}.items():
        for message_id in ids:
            ledger.add(service, f"{'sent' if service == 'producer' else 'got'} {message_id}", 0)
    return ledger


def check(ledger):
    sent = ledger.count_sent()
    missing = ledger.find_missing(sent)
    history = ledger.to_history(len(sent), "orders", (0, 1), *explain_missing(missing, 0, is_working=True))
    return check_loss(history, missing, ledger.get_ids(history.streams[0].lost, 3), ledger.reused_ids)


@pytest.mark.parametrize(
    ("sent", "received", "outcome", "text"),
    [
        ("abcd", {"one": "abbcd"}, Outcome.HELD, "0 still queued, 1 duplicated"),
        ("abcd", {"one": "ac", "two": "bcd"}, Outcome.HELD, "1 duplicated"),
        (
            "abcd",
            {"one": "acd"},
            Outcome.BROKEN,
            "1 of 4 messages that the application logged as sent were lost, first b",
        ),
        ("abcd", {"one": "ac"}, Outcome.BROKEN, "first b; 0 still queued, 0 duplicated; 1 not received"),
        ("abcd", {"one": "abc"}, Outcome.UNDECIDED, "an output buffer"),
        ("abcd", {"one": "a", "two": "bd"}, Outcome.UNDECIDED, "an output buffer"),
        ("abcda", {"one": "abcd"}, Outcome.UNDECIDED, "1 may be lost: received less often than logged as sent"),
        ("aaaa", {"one": "aaaa"}, Outcome.UNDECIDED, "3 repetitions among those sent"),
        ("abcd", {"one": "wxyz"}, Outcome.UNDECIDED, "must pick the same unique ids"),
        ("", {"one": "ab"}, Outcome.UNDECIDED, "loss was not measured: 0 distinct ids"),
    ],
)
def test_loss_verdict_follows_from_the_logged_ids(sent, received, outcome, text):
    verdict = check(record(sent, **received))
    assert verdict.outcome is outcome
    assert text in verdict.reason


@pytest.mark.parametrize(("later", "outcome"), [("efg", Outcome.HELD), ("eg", Outcome.UNDECIDED)])
def test_in_a_fan_out_one_receiver_does_not_cover_for_another(later, outcome):
    ledger = record("abcd", one="abcd", two="bcd")
    ledger.learn_fan_out({"one", "two"})
    verdict = check(record("efg", ledger, one="efg", two=later))
    assert verdict.outcome is outcome
    assert "0 duplicated" in verdict.reason


def test_competing_consumers_are_not_a_fan_out():
    ledger = record("abcdef", one="abc", two="def")
    ledger.learn_fan_out({"one", "two"})
    assert check(record("gh", ledger, one="g", two="h")).outcome is Outcome.HELD


@pytest.mark.parametrize(("queued", "late", "unknown"), [(0, [], []), (1, [], [0, 2, 3]), (2, [2, 3], [0])])
def test_count_of_queued_messages_is_limited_by_the_queue_depth(queued, late, unknown):
    explanation = explain_missing(Missing((0,), (2, 3)), queued, is_working=False)
    assert [list(bitmap.ones()) for bitmap in explanation] == [late, unknown]


def test_messages_sent_after_the_count_are_not_missing():
    ledger = record("ab", one="ab")
    sent = ledger.count_sent()
    assert not record("cd", ledger).find_missing(sent)


def test_colours_do_not_hide_an_id():
    ledger = record(one="")
    ledger.add("producer", "\x1b[32msent a\x1b[0m", 0)
    assert (ledger.count_sent(), ledger.get_last_lines("producer")) == ([1], ["sent a"])


def test_a_secret_is_masked_even_where_the_line_is_cut():
    learn(["Zq7-tangerine-orchard"])
    ledger = record(one="")
    ledger.add("one", "x " * (SHOWN_LENGTH // 2 - 5) + "Zq7-tangerine-orchard", 0)
    ledger.add("one", "using Zq7-tangerine-orchard", 0)
    assert "Zq7" not in "".join((*ledger.get_last_lines("one"), ledger.format_log("one")))


def test_output_without_ids_does_not_grow_the_ledger():
    ledger = record(one="")
    tracemalloc.start()
    try:
        for number in range(2000):
            ledger.add("one", f"{number} {'x' * 10_000}", number)
        held, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held < 1_000_000
    assert len(ledger.get_last_lines("one")) == KEPT_LINES
