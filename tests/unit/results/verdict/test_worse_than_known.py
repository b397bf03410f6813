"""An entry covers the kind and the size of failure that was seen. What is worse is new, and the draft accepts it."""

import math
from dataclasses import replace

import pytest

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS
from pytest_rmqha.errors import InvariantNotUpheld, add_further_error
from pytest_rmqha.model.findings.known_failures import WAITS, Extent
from pytest_rmqha.model.findings.subjects import Subjects
from pytest_rmqha.model.findings.verdict import FINISHES, LOGS, RECOVERS, SAFETY_IS_CHECKED
from pytest_rmqha.plugin.runtest.error_record import to_error
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.known_draft import draft_run
from pytest_rmqha.report.wording.known_failures import describe_item
from pytest_rmqha.results.model import Check, Measured
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.known_failures import append_draft
from tests.support.known_runs import check, entry, loss, record, run, undecided, wait


def raised(check_name="", subject=""):
    error = InvariantNotUpheld("what the lease saw")
    error.check = check_name
    error.subject = subject
    return error


def ended(error, *checks):
    return record("V6", *checks, outcome="failed", exception=to_error(error))


def ended_twice(further_error):
    error = raised()
    add_further_error(error, "Also", further_error)
    return ended(error)


def measuring(test, **measured):
    return replace(test, measured=Measured(**measured))


def left_unread(messages):
    return measuring(ended(raised(), check(SAFETY_IS_CHECKED, "undecided")), undecided=messages)


NEVER = Check("the_vip_is_taken_over", "failed", "it never was", value=math.inf, unit="s", limit=10)
FINITE = record("V6", wait(22))
CUT_SHORT = record("V6", replace(wait(22), is_lower_limit=True))
ENDLESS = record("V6", replace(wait(22), needed_repair=True))
NEEDED_RESTART = record("V6", check(RECOVERS))
NEVER_REJOINS = ended(raised(RECOVERS))
MILDER_AND_WORSE = {
    "measured and cut short": (FINITE, CUT_SHORT),
    "cut short and endless": (CUT_SHORT, ENDLESS),
    "not awaited and never": (measuring(record("V6", NEVER), is_lower_limit=True), record("V6", NEVER)),
    "restart and no recovery": (NEEDED_RESTART, NEVER_REJOINS),
    "restart and then no recovery": (NEEDED_RESTART, ended(raised(RECOVERS), check(RECOVERS))),
    "queues and brokers": (ended(raised(RECOVERS, "only queues")), NEVER_REJOINS),
    "further error": (ended_twice(raised(RECOVERS, "only queues")), ended_twice(raised(RECOVERS))),
    "early end and unread messages": (ended(raised()), left_unread(500)),
    "early end and uncounted messages": (ended(raised()), left_unread(0)),
    "early end and unverified messages": (ended(raised()), measuring(ended(raised()), undecided=500)),
    "early end and an unjudged loss": (ended(raised()), measuring(ended(raised()), lost=500)),
    "more unread messages": (left_unread(500), left_unread(5000)),
    "ten times the loss": (record("V6", loss(100)), record("V6", loss(1000))),
    "race and a whole backlog": (record("V6", loss(3)), record("V6", loss(25_000))),
}
PAIRS = pytest.mark.parametrize(("milder", "worse"), MILDER_AND_WORSE.values(), ids=MILDER_AND_WORSE)


@pytest.fixture
def adopt(tmp_path):
    def read_draft(manifest):
        return append_draft(tmp_path / "agreement.yaml", draft_run(assess(manifest))).known_failures

    return read_draft


@PAIRS
def test_worse_failure_is_new_until_its_own_draft_is_appended(adopt, milder, worse):
    entries = adopt(run(milder))

    assert assess(run(milder, entries=entries)).exit_code == SAFE
    assert assess(run(worse, entries=entries)).exit_code == UNSAFE
    assert assess(run(worse, entries=adopt(run(worse, entries=entries)))).exit_code == SAFE


@PAIRS
def test_entry_for_the_worse_failure_covers_the_milder_one(adopt, milder, worse):
    assert assess(run(milder, entries=adopt(run(worse)))).exit_code == SAFE


def test_entry_for_log_messages_does_not_cover_a_crash(adopt):
    entries = adopt(run(ended(raised(LOGS))))

    assert assess(run(ended(raised(LOGS, "a broker that has crashed")), entries=entries)).exit_code == UNSAFE


@pytest.mark.parametrize(("seen", "later"), [(3, 200), (200, 3), (200, 0), (60, 250), (8000, 25_000)])
def test_count_may_vary_by_chance(adopt, seen, later):
    entries = adopt(run(record("V6", loss(seen))))

    assert assess(run(record("V6", loss(later)), entries=entries)).exit_code == SAFE


@pytest.mark.parametrize(
    ("stored", "worse"),
    [
        (replace(entry(scenario="V6", check=WAITS), cause="V6", extent=Extent(at_most=120)), CUT_SHORT),
        (replace(entry(scenario="V6", check=RECOVERS), cause="V6"), NEVER_REJOINS),
        (entry(scenario="V6", check="publishing_stalls_for_at_most"), ENDLESS),
        (entry(scenario="V6", check=RECOVERS), NEVER_REJOINS),
        (entry(scenario="V6", check=LOSS, subject="queue q"), record("V6", loss(1))),
        (replace(entry(scenario="V6", check=LOSS, subject="queue q"), cause="V6"), record("V6", loss(25_000))),
        (entry(scenario="V6", check=FINISHES), left_unread(500)),
    ],
)
def test_draft_replaces_a_stored_entry_that_accepts_less_now(tmp_path, stored, worse):
    manifest = run(worse, entries=[stored])
    agreement = tmp_path / "agreement.yaml"
    terms = "owner: ops, reason: later, expires: 2030-02-01"
    listed = f"  - {{cause: V6, {terms}, effects: [{{scenario: V6, check: other}}]}}\n" if stored.cause else ""
    agreement.write_text(f"known_failures:\n{listed}")

    drafted = append_draft(agreement, draft_run(assess(manifest))).known_failures

    assert assess(manifest).exit_code == UNSAFE
    assert assess(run(worse, entries=[stored, *drafted])).exit_code == SAFE


@pytest.mark.parametrize(("missing", "code"), [(200, SAFE), (25_000, NO_VERDICT)])
def test_known_loss_covers_only_as_many_missing_messages(adopt, missing, code):
    unaccounted = Check(ACCOUNTED_FOR, "undecided", "they did not arrive", subjects=Subjects(undecided=("queue q",)))
    failed = record("V6", check("other"), loss(100))
    later = measuring(record("V6", check("other"), unaccounted), undecided=missing)

    assert assess(run(later, entries=adopt(run(failed)))).exit_code == code


def test_blocker_does_not_excuse_unverified_messages():
    blocker = record("G7", check("takeover"))
    entries = [entry(scenario="G7", check="takeover"), entry(scenario="G8", blocked_by="G7")]
    blocked = measuring(undecided("G8"), undecided=500)

    assert assess(run(blocker, blocked, entries=entries)).exit_code == UNSAFE
    assert "messages: 2500" in draft_run(assess(run(blocker, blocked, entries=entries)))
    assert assess(run(blocked)).exit_code == NO_VERDICT
    assert draft_run(assess(run(blocked))) == ""


def test_blocker_does_not_excuse_the_messages_of_an_undecided_check():
    def run_blocked(unread, entries):
        blocked = measuring(record("G20", check("whole_again"), check(LOSS, "undecided")), undecided=unread)
        return run(blocked, entries=entries)

    entries = [entry(scenario="G20", check="whole_again"), entry(scenario="G20", check=LOSS, blocked_by="G20")]
    counted = [
        *entries,
        replace(entry(scenario="G20", check=SAFETY_IS_CHECKED), cause="G20", extent=Extent(messages=2500)),
    ]

    assert assess(run_blocked(0, entries)).exit_code == SAFE
    assert assess(run_blocked(500, entries)).exit_code == UNSAFE
    assert "messages: 2500" in draft_run(assess(run_blocked(500, entries)))
    assert assess(run_blocked(600, counted)).exit_code == SAFE
    assert assess(run_blocked(25_000, counted)).exit_code == UNSAFE


@pytest.mark.parametrize(
    ("pair", "explanation"),
    [
        ("ten times the loss", "now 1000 messages; accepted: 500 messages"),
        ("measured and cut short", "now 22 s until the run stopped waiting; accepted: 38 s"),
        ("restart and no recovery", "what the lease saw; its entry accepts only a milder failure"),
    ],
)
def test_answer_says_how_the_failure_exceeds_its_entry(adopt, pair, explanation):
    milder, worse = MILDER_AND_WORSE[pair]

    most_serious = assess(run(worse, entries=adopt(run(milder)))).known_failures[0]

    assert describe_item(ENGLISH, most_serious).endswith(explanation)
