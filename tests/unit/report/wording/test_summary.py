"""The terminal summary: the table of faults, the failures, the notes and the counts."""

from __future__ import annotations

from dataclasses import replace
from datetime import date

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.plugin.runtest.error_record import to_error
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.fault_table import MAX_ROWS
from pytest_rmqha.report.wording.known_failures import describe_groups
from pytest_rmqha.results.known.comparison import compare
from pytest_rmqha.results.known.entries import Standing
from pytest_rmqha.results.model import Deselected, Error
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.summaries import LIMIT, LOSS, make_failed_record, make_record, read_first_row, summarise


def test_safe_run_is_summarised() -> None:
    lines = summarise(
        make_record("G3"),
        make_record("G10"),
        make_record("N1", play="kill", outage=4.25),
        make_record("N5", play="kill", outage=4.25),
        make_record("S1", DEMONSTRATION, play="restarts", outage=90.0, lost=500),
        make_record("S2", play="restarts", outage=90.0, lost=500),
        left_out=[
            Deselected("a", ("N3",), "nightly", code="profile", profile="nightly"),
            Deselected("b", ("C2",), "requires a RAM node"),
        ],
        again="rmqha verify",
    )

    assert lines == [
        "fault                                                      lost  outage  result",
        "no fault (G3 G10)                                             -       -  passed",
        "queue leader killed (N1 N5)                                   0   4.2 s  passed",
        "rolling restart, mirrors unsynchronised (S1 S2)  500 (intended)  90.0 s  passed",
        "",
        "not tested: real servers and their network; power cuts; your application; other protocols (messages",
        "  were tracked only over AMQP 0-9-1); scenarios of the nightly profile (1)",
        "2 tests deselected (see -v): 1 by profile, 1 not applicable",
        "6 tests, including 1 demonstration: 6 passed",
        "to repeat: rmqha verify",
        "",
        "Next: Read what was assumed or not tested. If that is acceptable, sign the report.",
        "SAFE: no confirmed message was lost. Longest outage: 4.2 s. Report: reports/r/verdict.html",
    ]


def test_many_faults_are_summed_up_in_one_table_unless_verbose() -> None:
    records = [make_record("N1", play=f"kill {number}", outage=float(number)) for number in range(MAX_ROWS + 1)]

    assert summarise(*records)[:7] == [
        "fault                       lost  outage  result",
        "Broker killed                  0   8.0 s  passed",
        "Network cut                    -       -  not tested",
        "Restart in the wrong order     -       -  not tested",
        "Virtual IP (VIP) dropped       -       -  not tested",
        "The report, or -v, has the figures of each fault.",
        "",
    ]
    assert "(N1)" not in "\n".join(summarise(*records))
    detailed = "\n".join(summarise(*records, verbose=True))
    assert detailed.count("(N1)") == len(records)
    assert "Broker killed" not in detailed


def test_tests_with_the_same_problem_are_shown_once() -> None:
    lines = summarise(*(make_failed_record(name, LOSS, play="kill", lost=54) for name in ("G4", "G5")))

    assert read_first_row(lines).split()[-3:] == ["54", "-", "FAILED"]
    assert lines[:7] == [
        "causes, worst first:",
        " 1. Scenario failed: each durable queue survives the loss of its home node",
        '    my stack/topology.json:21   "x-delivery-limit": 0 (a redelivery drops the message)',
        "    Seen: queue's home node killed: 54 were lost (G4, G5)",
        "    State: rmq1 logged x",
        "    Fix:  remove it",
        "",
    ]


def test_a_stack_that_did_not_start_is_one_row_and_one_failure() -> None:
    error = Error("InvariantNotUpheld", "two VIP holders", stack_not_up=True)
    lines = summarise(*(make_failed_record(name, exception=error) for name in ("G1", "N1", "N2", "V1")))

    assert read_first_row(lines).startswith("stack not started (G1 N1 N2 V1) ")
    assert lines[1:3] == [" 1. The stack does not start", "    Seen: two VIP holders"]
    assert not any(line.startswith(" 2. ") for line in lines)


def test_an_exception_that_is_not_a_check_is_shown_too() -> None:
    lines = summarise(make_failed_record("N1", LOSS, exception=Error("KeyError", "not found: q")))

    assert "    Seen: queue leader killed: 54 were lost (N1)" in lines
    assert "    Seen: queue leader killed: not found: q (N1)" in lines


def test_only_the_verbose_summary_names_the_class_of_an_error() -> None:
    error = to_error(KeyError("q"))
    record = replace(make_record("N1"), outcome="harness", exception=error)

    summary = "\n".join(summarise(record))

    assert "KeyError" not in summary + error.summary
    assert "Seen: not found: q" in summary
    assert "KeyError" in "\n".join(summarise(record, verbose=True))


def test_text_is_wrapped_without_breaking_a_path() -> None:
    location = replace(LIMIT, file="a folder with a long name/" * 3 + "x.cfg")
    lines = summarise(make_failed_record("P3", replace(LOSS, message="word " * 50, locations=(location,))), width=60)

    assert " ".join(lines[:-1]).count("word") == 50
    assert all(len(line) <= 60 or location.position in line for line in lines)
    assert any(line.startswith(f"    {location.position}   ") for line in lines)
    assert lines[-1].startswith("NOT SAFE: ")


@pytest.mark.parametrize(("lost", "cell"), [(0, "  12 unverified"), (3, "  3 (allowed), 12 unverified")])
def test_unverified_messages_are_never_shown_as_no_loss(lost: int, cell: str) -> None:
    lines = summarise(make_record("N1", outage=1.5, lost=lost, undecided=12, why_undecided="big could not be read"))

    assert cell in lines[1]
    assert "unverified messages: big could not be read" in lines


def test_a_loss_is_not_intended_if_a_promise_of_the_same_experiment_failed() -> None:
    lines = summarise(
        make_failed_record("N1", LOSS, play="kill", lost=54), make_record("N15", DEMONSTRATION, play="kill", lost=54)
    )

    assert "intended" not in lines[1]


def test_details_come_with_verbose() -> None:
    records = [make_record(name, play="kill", outage=1.5, duplicated=3, unknown=7) for name in ("N1", "N5")]
    left_out = [Deselected("b", ("C2",), "requires a RAM node")]
    details = {"queue leader killed: 3 duplicated, 7 unconfirmed", "deselected C2: requires a RAM node"}

    assert details <= set(summarise(*records, left_out=left_out, verbose=True))
    assert not details & set(summarise(*records, left_out=left_out))


def test_access_to_a_kept_stack_is_shown() -> None:
    assert summarise(kept=["AMQP 198.18.40.46:5672"]) == [
        "the stack is still running (--rmq-keep):",
        "  AMQP 198.18.40.46:5672",
    ]
    assert summarise() == []


def test_a_failed_start_with_several_suspects_is_one_cause() -> None:
    suspects = tuple(Location(f"{name}.conf", 1, "x", fix=f"Correct {name}.") for name in ("first", "second"))
    error = Error("InvariantNotUpheld", "two VIP holders", suspects, stack_not_up=True)

    text = "\n".join(summarise(make_failed_record("G1", exception=error)))

    assert "first.conf:1" in text and "second.conf:1" in text
    assert "\n 2. " not in text


def test_a_failed_start_is_one_new_cause_however_many_shards_have_seen_it() -> None:
    error = Error("InvariantNotUpheld", "two VIP holders", stack_not_up=True)
    records = [make_failed_record(name, exception=error) for name in ("G1", "N1", "V1")]
    baseline = Baseline(day=date(2026, 1, 31))

    [cause] = describe_groups(ENGLISH, baseline, compare(baseline, records))[Standing.NEW]

    assert (cause.title, len(cause.details)) == ("The stack does not start", 1)
