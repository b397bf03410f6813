"""The comparison of a run with its known failures, and the exit code under ``--fail-on-new``."""

from dataclasses import replace

import pytest

from pytest_rmqha.config.agreement.reader import read_agreement
from pytest_rmqha.errors import InvariantNotUpheld, NotHealed, add_further_error
from pytest_rmqha.model.known_failures import WAITS, Baseline, FailureKey, FileDefect, KnownFailure, Race
from pytest_rmqha.model.subjects import Subjects
from pytest_rmqha.report.known_failures import draft_run
from pytest_rmqha.results.exit_code import INTERRUPTED, NO_VERDICT, SAFE, UNSAFE, get_exit_code
from pytest_rmqha.results.known.comparison import compare_run
from pytest_rmqha.results.model import (
    Check,
    Deselected,
    Error,
    Manifest,
    Measured,
    ScenarioRecord,
    Setting,
    Shard,
    worst,
)
from pytest_rmqha.results.overall import RunVerdict, overall_result
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.runs.merge_workers import merge_workers
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.session.runtest.recorder import to_error

TODAY = "2030-01-10"
DEFECT = FileDefect(rule="keepalived.no-garp-refresh", subject="gw1")


def check(name, outcome="failed", **subjects):
    return Check(name, outcome, "what was seen", subjects=Subjects(**subjects))


def wait(seconds, name="publishing_stalls_for_at_most"):
    return Check(f"{name}(10 s)", "failed" if seconds > 10 else "passed", "a wait", value=seconds, unit="s", limit=10)


def record(scenario, *checks, test="test_a", **fields):
    fields.setdefault("outcome", worst(check.outcome for check in checks))
    nodeid = f"{scenario}.py::{test}"
    return ScenarioRecord(
        (scenario,), nodeid, "promise", seconds=1, checks=checks, measured=Measured(play=test), **fields
    )


def undecided(scenario, error_type="NoVerdict", **fields):
    return record(scenario, outcome="undecided", exception=Error(error_type, "no evidence", **fields))


def entry(expires=TODAY, **key):
    return KnownFailure(key=FailureKey(**key), owner="ops", reason="later", expires=expires)


def run(*records, entries=(), defects=(), **fields):
    defaults = {
        "run": "one",
        "settings": {"fail_on_new": Setting(True)},
        "left_out": [],
        "exit_status": int(any(record.outcome != "passed" for record in records)),
    }
    baseline = Baseline(day=TODAY, entries=tuple(entries), defects=tuple(defects))
    return Manifest(scenarios=list(records), baseline=baseline, **(defaults | fields))


def standings(manifest):
    return {str(item.key): item.standing for item in compare_run(manifest)}


@pytest.fixture
def adopt(tmp_path):
    """Return a function that fills in the draft of a run, and reads it as an agreement."""

    def read_draft(manifest):
        file = tmp_path / "agreement.yaml"
        file.write_text(draft_run(manifest).replace("TODO", "ops"))
        return read_agreement(file, CATALOGUE).known_failures

    return read_draft


G7_FAILS = record("G7", check("takeover", failed=("gw1",)))
G7_ENTRY = entry(scenario="G7", check="takeover", subject="gw1")
IN_OTHER_SHARD = Deselected("G7.py::test_b", ("G7",), "in shard 2/2", code="shard")


def test_known_failure_changes_the_exit_code_only_with_the_option_and_never_the_verdict():
    manifest = run(G7_FAILS, entries=[G7_ENTRY])

    assert get_exit_code(manifest) == SAFE
    assert overall_result(manifest).verdict == RunVerdict.NOT_SAFE
    assert get_exit_code(run(G7_FAILS, entries=[G7_ENTRY], settings={})) == UNSAFE


@pytest.mark.parametrize(
    "change", [{"subject": "gw2"}, {"subject": ""}, {"check": "x"}, {"scenario": "V2"}, {"test": "test_b"}]
)
def test_entry_covers_nothing_else(change):
    other = replace(G7_ENTRY, key=replace(G7_ENTRY.key, **change))

    assert get_exit_code(run(G7_FAILS, entries=[other])) == UNSAFE


def test_entry_expires_after_its_last_day():
    manifest = run(G7_FAILS, entries=[replace(G7_ENTRY, expires="2030-01-09")])

    assert standings(manifest) == {"G7 takeover (gw1)": "expired"}
    assert get_exit_code(manifest) == UNSAFE


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"exit_status": 2}, INTERRUPTED),
        ({"not_reached": ["test_b"]}, NO_VERDICT),
        ({"promises": ["G7", "G8"]}, NO_VERDICT),
        ({"refused": ["a line"]}, UNSAFE),
        ({"left_out": [replace(IN_OTHER_SHARD, code="not_selected")]}, NO_VERDICT),
        ({"left_out": [replace(IN_OTHER_SHARD, code="failed_earlier")]}, NO_VERDICT),
        ({"left_out": [IN_OTHER_SHARD]}, SAFE),
    ],
)
def test_incomplete_run_passes_only_as_a_shard(fields, code):
    assert get_exit_code(run(G7_FAILS, entries=[G7_ENTRY], **fields)) == code


def test_stack_that_does_not_start_cannot_be_listed():
    no_start = record("G10", outcome="failed", exception=Error("InvariantNotUpheld", "down", stack_not_up=True))
    defects = [replace(DEFECT, prevents_start=True)]
    entries = [entry(scenario="G10", check="the_test_finishes"), entry(rule=DEFECT.rule, subject="gw1")]

    assert list(standings(run(no_start, defects=defects, entries=entries)).values()) == ["new", "new"]
    assert draft_run(run(no_start, defects=defects)) == ""


@pytest.mark.parametrize(
    ("result", "left_out", "standing"),
    [
        (check("takeover", "passed", passed=("gw1",)), [], "repaired"),
        (check("takeover", failed=("gw2",), passed=("gw1",)), [], "repaired"),
        (check("takeover", "passed", passed=("gw1",)), [IN_OTHER_SHARD], "not_checked"),
        (check("takeover", "passed", passed=("gw2",)), [], "not_checked"),
        (check("takeover", "undecided"), [], "not_checked"),
        (check("another", "passed"), [], "not_checked"),
        (check("takeover", failed=("gw2",), untried=("gw1",)), [], "guards_nothing"),
    ],
)
def test_repair_needs_a_check_that_held_for_the_subject(result, left_out, standing):
    manifest = run(record("G7", result), entries=[G7_ENTRY], left_out=left_out)

    assert standings(manifest)["G7 takeover (gw1)"] == standing


def test_defect_that_has_become_a_risk_is_not_repaired():
    manifest = run(entries=[entry(rule=DEFECT.rule, subject="gw1")], defects=[replace(DEFECT, is_proven=False)])

    assert list(standings(manifest).values()) == ["not_checked"]


def test_undecided_promise_passes_only_while_it_is_listed_and_its_blocker_fails(adopt):
    entries = adopt(run(G7_FAILS, undecided("G8")))
    adopted = run(G7_FAILS, undecided("G8"), entries=entries)

    assert (get_exit_code(adopted), standings(adopted)["G8"]) == (SAFE, "guards_nothing")
    assert get_exit_code(run(G7_FAILS, undecided("G8"), entries=[G7_ENTRY])) == NO_VERDICT
    assert get_exit_code(run(record("G7"), undecided("G8"), entries=entries)) == NO_VERDICT


@pytest.mark.parametrize(
    "other",
    [
        undecided("G8", blames_machine=True),
        undecided("G8", "UnsupportedSetting"),
        replace(undecided("G8", "ToolFailed"), outcome="harness"),
    ],
)
def test_no_entry_covers_the_machine_a_setting_or_the_harness(other):
    entries = [G7_ENTRY, entry(scenario="G8", blocked_by="G7")]

    assert get_exit_code(run(G7_FAILS, other, entries=entries)) == NO_VERDICT


def test_undecided_check_is_not_hidden_by_a_known_failure_of_its_test():
    both = record("G7", *G7_FAILS.checks, check("nothing_confirmed_is_lost", "undecided"))

    assert get_exit_code(run(both, entries=[G7_ENTRY])) == NO_VERDICT


def test_race_is_drafted_from_a_lucky_run_and_repaired_only_with_its_defect(adopt):
    defects = [replace(DEFECT, races=(Race("V6", ("resumed", WAITS)),))]
    lucky = record("V6", check("resumed", "passed"), check("one_holder", "passed"), wait(1))
    unlucky = record("V6", check("resumed"), wait(40, "delivery_stalls_for_at_most"))
    entries = adopt(run(lucky, defects=defects))

    assert get_exit_code(run(unlucky, defects=defects, entries=entries)) == SAFE
    assert get_exit_code(run(record("V6", check("one_holder")), defects=defects, entries=entries)) == UNSAFE
    assert standings(run(lucky, defects=defects, entries=entries))["V6 resumed"] == "intermittent"
    assert set(standings(run(lucky, entries=entries)).values()) == {"repaired"}


@pytest.mark.parametrize(("seconds", "code"), [(9, SAFE), (2, UNSAFE)])
def test_wait_beside_a_failure_is_drafted_only_near_its_limit(adopt, seconds, code):
    entries = adopt(run(record("G7", *G7_FAILS.checks, wait(seconds))))

    assert get_exit_code(run(record("G7", *G7_FAILS.checks, wait(11)), entries=entries)) == code


@pytest.mark.parametrize("subject", ["a: b # c", "订单", "null", "two  spaces\nand a line", "'\"\x1b", "x " * 200])
def test_draft_covers_a_subject_of_any_spelling(adopt, subject):
    failed = record("G3", replace(check("replicas", failed=(subject,)), message=subject))

    assert get_exit_code(run(failed, entries=adopt(run(failed)))) == SAFE


@pytest.mark.parametrize(("second", "code"), [(record("G11", check("new")), UNSAFE), (undecided("G11"), NO_VERDICT)])
def test_known_failure_on_one_stack_does_not_hide_the_result_on_another(second, code):
    entries = [entry(scenario="G11", check="old")]
    shards = [
        run(record("G11", check("old")), entries=entries, shard=Shard(1, 2)),
        run(second, entries=entries, shard=Shard(2, 2), run="two"),
    ]
    workers = merge_workers(shards)

    assert get_exit_code(merge(shards, "merged")) == code
    assert get_exit_code(run(*workers.records, entries=entries, **workers.facts)) == code


@pytest.mark.parametrize(
    ("races", "is_starved", "code"), [(True, False, SAFE), (True, True, NO_VERDICT), (False, False, NO_VERDICT)]
)
def test_listed_wait_may_be_undecided_only_because_of_its_race(races, is_starved, code):
    defect = replace(DEFECT, races=(Race("N5", (WAITS,)),) if races else ())
    entries = [entry(rule=DEFECT.rule, subject="gw1"), entry(scenario="N5", check=WAITS)]
    result = replace(wait(11), outcome="undecided", blames_machine=is_starved)
    test = record("N5", result, exception=Error("NoVerdict", "a wait", repeats_check=True))

    assert get_exit_code(run(test, entries=entries, defects=[defect])) == code


def test_known_loss_does_not_hide_an_undecided_queue(adopt):
    entries = [entry(scenario="G4", check="loss", subject="queue a")]
    test = record("G4", check("loss", failed=("queue a",), undecided=("queue b",)))
    adopted = run(test, entries=adopt(run(test)))

    assert get_exit_code(run(test, entries=entries)) == NO_VERDICT
    assert get_exit_code(adopted) == SAFE
    assert standings(adopted)["G4 loss (queue b)"] == "guards_nothing"


def failed_audit(name):
    error = InvariantNotUpheld("what the audit saw")
    error.check = name
    return error


def ended_with(further_error):
    error = InvariantNotUpheld("no broker answers")
    add_further_error(error, "Also", further_error)
    return record("G4", outcome="failed", exception=to_error(error))


@pytest.mark.parametrize(
    ("further_error", "code"),
    [
        (failed_audit("the_stack_recovers"), SAFE),
        (failed_audit("the_logs_are_clean"), UNSAFE),
        (InvariantNotUpheld("the killed broker did not rejoin"), UNSAFE),
        (NotHealed("the engine does not answer"), NO_VERDICT),
    ],
)
def test_entry_for_a_further_error_covers_only_its_own_audit(adopt, further_error, code):
    entries = adopt(run(ended_with(failed_audit("the_stack_recovers"))))

    assert get_exit_code(run(ended_with(further_error), entries=entries)) == code


def test_second_attempt_does_not_cancel_a_failed_audit_within_another(adopt):
    known = ended_with(failed_audit("the_stack_recovers"))
    entries = adopt(run(known))
    both_audits = failed_audit("the_stack_recovers")
    add_further_error(both_audits, "Also", failed_audit("the_logs_are_clean"))
    attempts = [run(ended_with(both_audits), entries=entries), run(known, entries=entries, run="two")]

    assert get_exit_code(merge(attempts, "merged")) == UNSAFE


def test_further_error_of_the_harness_is_not_drafted(adopt):
    test = ended_with(NotHealed("the engine does not answer"))

    assert get_exit_code(run(test, entries=adopt(run(test)))) == NO_VERDICT


STARVED_WAIT = replace(wait(11), outcome="undecided", blames_machine=True)


@pytest.mark.parametrize(
    ("scenario", "second_wait", "code"),
    [("G7", wait(1), SAFE), ("G7", wait(11), UNSAFE), ("G7", STARVED_WAIT, NO_VERDICT), ("G11", wait(1), NO_VERDICT)],
)
def test_second_attempt_replaces_a_starved_check_beside_a_known_failure(scenario, second_wait, code):
    entries = [entry(scenario=scenario, check="old")]
    first = run(record(scenario, check("old"), STARVED_WAIT), entries=entries)
    second = run(record(scenario, check("old"), second_wait), entries=entries, run="two")

    assert get_exit_code(merge([first, second], "merged")) == code


def test_attempt_that_ends_before_a_starved_check_does_not_replace_it():
    entries = [entry(scenario="G7", check="old"), entry(scenario="G7", check="the_test_finishes")]
    starved = record("G7", check("old"), STARVED_WAIT)
    ended_early = record("G7", outcome="failed", exception=Error("InvariantNotUpheld", "no broker answers"))
    attempts = [run(starved, entries=entries), run(ended_early, entries=entries, run="two")]

    assert get_exit_code(merge(attempts, "merged")) == NO_VERDICT
