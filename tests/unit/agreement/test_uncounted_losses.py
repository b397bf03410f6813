"""A known failure without a number of messages still loads, but excuses no loss. The answer prints its replacement."""

from dataclasses import replace

import pytest

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS, REPEAT
from pytest_rmqha.model.findings.verdict import SAFETY_IS_CHECKED
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.report.wording.known_draft import draft_run
from pytest_rmqha.results.model import Measured
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.known_failures import append_draft
from tests.support.known_runs import check, loss, record, run

TERMS = "owner: Payments, reason: later, expires: 2030-02-01"
SINGLE = "  - {scenario: G19, check: CHECK, subject: queue q, " + TERMS + "}\n"
EFFECT = "  - {cause: definitions.classic-queue, effects: [{scenario: G19, check: CHECK, subjects: [queue q]}], "
EFFECT += TERMS + "}\n"
either_form = pytest.mark.parametrize("entry", [SINGLE, EFFECT], ids=["single", "effect"])


@pytest.fixture
def append(tmp_path):
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text("known_failures:\n")
    return lambda text: append_draft(agreement, text).known_failures


def assess_g19(entries, result):
    return assess(run(record("G19", result), entries=entries))


@either_form
def test_printed_replacement_accepts_the_loss_on_the_same_terms_and_no_greater_one(append, tmp_path, entry):
    blocked = assess_g19(append(entry.replace("CHECK", LOSS)), loss(100))
    assert blocked.exit_code == UNSAFE

    lines = format_summary(blocked, tmp_path / "verdict.html")
    first = next(index for index, line in enumerate(lines) if line.startswith("  - cause:"))
    replacement = "\n".join(lines[first : lines.index("", first)])
    entries = append(f"{replacement}\n")

    assert replacement in draft_run(blocked)
    assert {(entry.owner, entry.expires) for entry in entries} == {("Payments", "2030-02-01")}
    assert assess_g19(entries, loss(500)).exit_code == SAFE
    assert assess_g19(entries, loss(501)).exit_code == UNSAFE


@either_form
def test_entry_does_not_excuse_messages_that_are_missing(append, entry):
    missing = check(ACCOUNTED_FOR, "undecided", undecided=("queue q",))

    assert assess_g19(append(entry.replace("CHECK", LOSS)), missing).exit_code == NO_VERDICT


def test_entry_does_not_excuse_messages_that_a_failure_has_left_unread(append):
    entries = append("".join(f"  - {{scenario: G19, check: {name}, {TERMS}}}\n" for name in ("x", SAFETY_IS_CHECKED)))
    failed = replace(record("G19", check("x")), measured=Measured(undecided=9))

    assert assess(run(failed, entries=entries)).exit_code == UNSAFE


@either_form
def test_entry_still_excuses_duplicates(append, entry):
    duplicates = replace(loss(100), checker=REPEAT, total=None)

    assert assess_g19(append(entry.replace("CHECK", REPEAT)), duplicates).exit_code == SAFE
