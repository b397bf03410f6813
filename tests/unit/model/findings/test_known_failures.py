"""The comparison of a run with its known failures, and the exit code under ``--fail-on-new``."""

import cProfile
import math
import pstats
from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.checkers.deferral import defer_failures
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.checkers.verdict import judge, recording
from pytest_rmqha.errors import InvariantNotUpheld, NotHealed, NoVerdict, add_further_error
from pytest_rmqha.model.findings.known_failures import (
    WAITS,
    DefectRecord,
    Extent,
    Race,
)
from pytest_rmqha.model.findings.subjects import Subjects
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.plugin.runtest.error_record import to_error
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.known_draft import draft_run
from pytest_rmqha.report.wording.known_failures import state_answer
from pytest_rmqha.results.checks import to_check
from pytest_rmqha.results.model import (
    Deselected,
    Error,
    FaultOutage,
    Shard,
)
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.runs.merge_workers import merge_workers
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, SAFE, UNSAFE
from tests.support.known_failures import append_draft
from tests.support.known_runs import check, entry, record, run, standings, undecided, wait

DEFECT = DefectRecord(rule="keepalived.no-garp-refresh", subject="gw1")


@pytest.fixture
def adopt(tmp_path):
    """Return a function that appends the draft of a run to an agreement, and returns all entries."""

    def read_draft(manifest):
        return append_draft(tmp_path / "agreement.yaml", draft_run(assess(manifest))).known_failures

    return read_draft


G7_FAILS = record("G7", check("takeover", failed=("gw1",)))
G7_ENTRY = entry(scenario="G7", check="takeover", subject="gw1")
IN_OTHER_SHARD = Deselected("G7.py::test_b", ("G7",), "in shard 2/2", code="shard")


def test_known_failure_changes_the_exit_code_only_with_the_option_and_never_the_verdict():
    manifest = run(G7_FAILS, entries=[G7_ENTRY])

    assert assess(manifest).exit_code == SAFE
    assert assess(manifest).verdict == RunVerdict.NOT_SAFE
    assert assess(run(G7_FAILS, entries=[G7_ENTRY], settings={})).exit_code == UNSAFE


@pytest.mark.parametrize(
    "change", [{"subject": "gw2"}, {"subject": ""}, {"check": "x"}, {"scenario": "V2"}, {"test": "test_b"}]
)
def test_entry_covers_nothing_else(change):
    other = replace(G7_ENTRY, key=replace(G7_ENTRY.key, **change))

    assert assess(run(G7_FAILS, entries=[other])).exit_code == UNSAFE


def test_entry_expires_after_its_last_day():
    manifest = run(G7_FAILS, entries=[replace(G7_ENTRY, expires="2030-01-09")])

    assert standings(manifest) == {"G7 takeover (gw1)": "expired"}
    assert assess(manifest).exit_code == UNSAFE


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
    assert assess(run(G7_FAILS, entries=[G7_ENTRY], **fields)).exit_code == code


def test_stack_that_does_not_start_cannot_be_listed():
    no_start = record("G10", outcome="failed", exception=Error("InvariantNotUpheld", "down", stack_not_up=True))
    defects = [replace(DEFECT, prevents_start=True)]
    entries = [entry(scenario="G10", check="the_test_finishes"), entry(rule=DEFECT.rule, subject="gw1")]

    assert list(standings(run(no_start, defects=defects, entries=entries)).values()) == ["new", "new"]
    assert draft_run(assess(run(no_start, defects=defects))) == ""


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


def test_undecided_promise_passes_only_while_it_is_listed_and_its_blocker_fails():
    entries = [G7_ENTRY, entry(scenario="G8", blocked_by="G7")]
    adopted = run(G7_FAILS, undecided("G8"), entries=entries)

    assert (assess(adopted).exit_code, standings(adopted)["G8"]) == (SAFE, "guards_nothing")
    assert assess(run(G7_FAILS, undecided("G8"), entries=[G7_ENTRY])).exit_code == NO_VERDICT
    assert assess(run(record("G7"), undecided("G8"), entries=entries)).exit_code == NO_VERDICT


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

    assert assess(run(G7_FAILS, other, entries=entries)).exit_code == NO_VERDICT


def test_undecided_check_is_not_hidden_by_a_known_failure_of_its_test():
    both = record("G7", *G7_FAILS.checks, check("nothing_confirmed_is_lost", "undecided"))

    assert assess(run(both, entries=[G7_ENTRY])).exit_code == NO_VERDICT


@pytest.mark.parametrize(
    ("rule", "scenario"), [("keepalived.no-garp-refresh", "V6"), ("rabbitmq.partition-strategy", "P2")]
)
def test_check_that_has_not_failed_is_not_drafted_even_if_chance_decides_it(adopt, rule, scenario):
    first = run(record(scenario, check("other")), defects=[DefectRecord(rule=rule, subject="gw1")])

    assert [entry.key.check for entry in adopt(first) if entry.key.scenario] == ["other"]


def test_pass_of_a_check_that_chance_decides_is_no_repair(adopt):
    defects = [replace(DEFECT, races=(Race("V6", (WAITS,)),))]
    entries = adopt(run(record("V6", wait(20)), defects=defects))

    assert standings(run(record("V6", wait(1)), defects=defects, entries=entries))[f"V6 {WAITS}"] == "intermittent"


def test_wait_that_has_passed_keeps_its_limit(adopt):
    entries = adopt(run(record("G7", *G7_FAILS.checks, wait(9))))

    assert assess(run(record("G7", *G7_FAILS.checks, wait(11)), entries=entries)).exit_code == UNSAFE


def starve(seconds):
    verdict = Verdict(Outcome.BROKEN, "publishing_stalls_for_at_most", "a wait", measured=seconds, budget=10, unit="s")
    return excuse_time_limit(replace(verdict, measure="publishing"), "the machine was busy")


UNTIL_REPAIR = replace(wait(20), needed_repair=True)


@pytest.mark.parametrize(
    ("seen", "later", "code"),
    [
        (wait(20), wait(35), SAFE),
        (wait(20), wait(36), UNSAFE),
        (wait(20), wait(math.inf), UNSAFE),
        (wait(20), UNTIL_REPAIR, UNSAFE),
        (wait(20), replace(wait(20), metric=""), UNSAFE),
        (wait(20), check("nothing_confirmed_is_lost"), UNSAFE),
        (wait(20), to_check(starve(35)), SAFE),
        (wait(20), to_check(starve(36)), NO_VERDICT),
        (wait(20), to_check(starve(None)), NO_VERDICT),
        (check("other"), to_check(starve(11)), NO_VERDICT),
        (UNTIL_REPAIR, wait(20), SAFE),
        (UNTIL_REPAIR, wait(300), UNSAFE),
        (wait(math.inf), wait(300), SAFE),
        (wait(math.inf), wait(300, "delivery_stalls_for_at_most"), UNSAFE),
    ],
)
def test_effect_accepts_what_was_seen_and_no_more(adopt, seen, later, code):
    entries = adopt(run(record("N5", seen)))

    assert assess(run(record("N5", later), entries=entries)).exit_code == code


def test_starved_check_does_not_hide_the_later_ones():
    def make_checks():
        judge(starve(20))
        judge(Verdict(Outcome.HELD, "later", "it held"))

    with recording() as verdicts, pytest.raises(NoVerdict), defer_failures(print):
        make_checks()

    assert verdicts[-1].checker == "later"


@pytest.mark.parametrize("beyond_deviation", [wait(20), replace(wait(20), metric="")])
def test_effect_never_overrides_a_deviation(adopt, beyond_deviation):
    deviation = replace(entry(scenario="N5", check="publishing"), extent=Extent(at_most=15))
    failed = record("N5", beyond_deviation)

    assert draft_run(assess(run(failed, deviations=[deviation]))) == ""
    assert assess(run(failed, deviations=[deviation], entries=adopt(run(failed)))).exit_code == UNSAFE


def blame(failed_check, *rules):
    return replace(failed_check, locations=tuple(Location("haproxy.cfg", rule=rule) for rule in rules))


def test_only_listed_effects_count_and_any_one_of_their_causes_is_enough(adopt):
    entries = adopt(run(record("N5", blame(wait(20), "haproxy.slow-check", "haproxy.no-redispatch"))))

    assert len(entries) == 2
    for remaining in entries:
        assert assess(run(record("N5", wait(20)), entries=[remaining])).exit_code == SAFE
    assert assess(run(record("N2", blame(wait(20), "haproxy.slow-check")), entries=entries)).exit_code == UNSAFE


def test_later_draft_continues_a_cause_without_renewing_it(adopt, tmp_path):
    entries = adopt(run(defects=[DEFECT]))
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text(agreement.read_text().replace("2030-", "2029-"))
    failed = record("N5", blame(wait(20), DEFECT.rule))

    entries = adopt(run(failed, defects=[DEFECT], entries=entries))

    expired = run(failed, defects=[DEFECT], entries=entries)
    assert set(standings(expired).values()) == {"expired"}
    assert draft_run(assess(expired)) == ""


@pytest.mark.parametrize(
    ("seen", "later", "code"),
    [
        (["haproxy frozen on gw1"], ["haproxy frozen on haproxy"], SAFE),
        (["haproxy frozen on gw1"], ["haproxy killed on lb2"], UNSAFE),
        (["http://gw1:1936/"], ["http://lb2:1936/"], SAFE),
        (["http://gw1:1936/"], ["http://lb2:8404/"], UNSAFE),
        (["gw1", "gw2"], ["haproxy", "lb2"], SAFE),
        (["gw1"], ["haproxy", "lb2"], UNSAFE),
        (["queue ha.pinned"], ["queue ha.pinned", "queue ha.load"], SAFE),
        (["queue ha.pinned"], ["queue quorum.load"], UNSAFE),
        (["queue ha.a in vhost /"], ["queue ha.b in vhost /"], UNSAFE),
        (["queue in/gw1 in vhost /"], ["queue in/lb2 in vhost /"], UNSAFE),
    ],
)
def test_effect_names_neither_a_host_nor_a_queue_of_the_test(adopt, seen, later, code):
    entries = adopt(run(record("G7", check("a", failed=tuple(seen)))))

    renamed = run(record("G7", check("a", failed=tuple(later))), entries=entries, balancers=("haproxy", "lb2"))
    assert assess(renamed).exit_code == code


def test_many_queues_are_one_entry_that_names_each_once(adopt):
    queues = tuple(f"queue q{number} in vhost /" for number in range(50))
    defects = [DefectRecord(rule="definitions.classic-queue", subject=queue) for queue in queues]
    failed = record("G3", check("replicas", failed=queues))
    first = run(failed, defects=defects)

    assert (draft_run(assess(first)).count("owner:"), draft_run(assess(first)).count(queues[0])) == (1, 1)
    assert assess(run(failed, defects=defects, entries=adopt(first))).exit_code == SAFE


def test_refused_files_repair_nothing():
    manifest = run(entries=[entry(rule=DEFECT.rule, subject="gw1")], refused=["unknown keyword"])

    assert list(standings(manifest).values()) == ["not_checked"]
    assert state_answer(ENGLISH, assess(manifest)) == "✕ The files were refused, so nothing was tested"


@pytest.mark.parametrize("subject", ["a: b # c", "订单", "null", "two  spaces\nand a line", "'\"\x1b", "x " * 200])
def test_draft_covers_a_subject_of_any_spelling(adopt, subject):
    failed = record("G3", replace(check("replicas", failed=(subject,)), message=subject))

    assert assess(run(failed, entries=adopt(run(failed)))).exit_code == SAFE


@pytest.mark.parametrize(("second", "code"), [(record("G11", check("new")), UNSAFE), (undecided("G11"), NO_VERDICT)])
def test_known_failure_on_one_stack_does_not_hide_the_result_on_another(second, code):
    entries = [entry(scenario="G11", check="old")]
    shards = [
        run(record("G11", check("old")), entries=entries, shard=Shard(1, 2)),
        run(second, entries=entries, shard=Shard(2, 2), run="two"),
    ]
    workers = merge_workers(shards)

    assert assess(merge(shards, "merged")).exit_code == code
    assert assess(run(*workers.records, entries=entries, **workers.facts)).exit_code == code


@pytest.mark.parametrize(("seconds", "code"), [(11, SAFE), (36, NO_VERDICT), (None, NO_VERDICT)])
def test_listed_wait_may_be_undecided_within_its_ceiling(adopt, seconds, code):
    entries = adopt(run(record("N5", wait(20))))
    result = replace(wait(11), outcome="undecided", value=seconds)
    test = record("N5", result, exception=Error("NoVerdict", "a wait", repeats_check=True))

    assert assess(run(test, entries=entries)).exit_code == code


def test_blocked_promise_may_be_undecided_by_its_waits():
    blocked = record("G8", replace(wait(11), outcome="undecided"))

    assert assess(run(G7_FAILS, blocked, entries=[G7_ENTRY, entry(scenario="G8", blocked_by="G7")])).exit_code == SAFE


def test_experiment_that_ends_at_an_undecided_check_is_recorded_as_unfinished():
    def observe_experiment():
        with recording(deferred=None):
            judge(Verdict(Outcome.UNDECIDED, "a_wait", "the client's timers explain it", measured=15.2, unit="s"))

    with recording() as verdicts, pytest.raises(NoVerdict), defer_failures(print):
        observe_experiment()

    assert [verdict.checker for verdict in verdicts] == ["a_wait", "the_test_finishes"]


def test_known_loss_does_not_hide_an_undecided_queue(adopt):
    entries = [entry(scenario="G4", check="loss", subject="queue a")]
    test = record("G4", check("loss", failed=("queue a",), undecided=("queue b",)))
    adopted = run(test, entries=[*entries, entry(scenario="G4", check="loss", subject="queue b")])

    assert assess(run(test, entries=entries)).exit_code == NO_VERDICT
    assert assess(run(test, entries=adopt(run(test)))).exit_code == NO_VERDICT
    assert assess(adopted).exit_code == SAFE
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

    assert assess(run(ended_with(further_error), entries=entries)).exit_code == code


def test_second_attempt_does_not_cancel_a_failed_audit_within_another(adopt):
    known = ended_with(failed_audit("the_stack_recovers"))
    entries = adopt(run(known))
    both_audits = failed_audit("the_stack_recovers")
    add_further_error(both_audits, "Also", failed_audit("the_logs_are_clean"))
    attempts = [run(ended_with(both_audits), entries=entries), run(known, entries=entries, run="two")]

    assert assess(merge(attempts, "merged")).exit_code == UNSAFE


def ended_by(message, *, is_failed_recovery):
    error = InvariantNotUpheld(message)
    error.is_failed_recovery = is_failed_recovery
    return record("P2", check("pauses", "passed"), outcome="failed", exception=to_error(error))


STAYED_SPLIT = ended_by("the stack did not recover after the fault was removed", is_failed_recovery=True)
GAVE_UP = ended_by("no broker answers", is_failed_recovery=False)
UNHEALTHY_AFTERWARDS = record("P2", outcome="failed", exception=to_error(failed_audit("the_stack_recovers")))


@pytest.mark.parametrize(
    ("adopted", "later", "code"),
    [
        (UNHEALTHY_AFTERWARDS, STAYED_SPLIT, SAFE),
        (STAYED_SPLIT, UNHEALTHY_AFTERWARDS, SAFE),
        (UNHEALTHY_AFTERWARDS, GAVE_UP, UNSAFE),
        (STAYED_SPLIT, GAVE_UP, UNSAFE),
        (GAVE_UP, UNHEALTHY_AFTERWARDS, UNSAFE),
    ],
)
def test_failed_recovery_is_one_failure_whether_the_heal_or_the_audit_finds_it(adopt, adopted, later, code):
    assert assess(run(later, entries=adopt(run(adopted)))).exit_code == code


def test_known_failed_recovery_says_that_the_remaining_checks_are_not_guarded(adopt):
    manifest = run(STAYED_SPLIT, entries=adopt(run(STAYED_SPLIT)))

    assert standings(manifest) == {"P2 the_stack_recovers": "known", "P2 (test_a)": "guards_nothing"}


def test_further_error_of_the_harness_is_not_drafted(adopt):
    test = ended_with(NotHealed("the engine does not answer"))

    assert assess(run(test, entries=adopt(run(test)))).exit_code == NO_VERDICT


STARVED_WAIT = replace(wait(11), outcome="undecided", blames_machine=True)


@pytest.mark.parametrize(
    ("scenario", "second_wait", "code"),
    [("G7", wait(1), SAFE), ("G7", wait(11), UNSAFE), ("G7", STARVED_WAIT, NO_VERDICT), ("G11", wait(1), NO_VERDICT)],
)
def test_second_attempt_replaces_a_starved_check_beside_a_known_failure(scenario, second_wait, code):
    entries = [entry(scenario=scenario, check="old")]
    first = run(record(scenario, check("old"), STARVED_WAIT), entries=entries)
    second = run(record(scenario, check("old"), second_wait), entries=entries, run="two")

    assert assess(merge([first, second], "merged")).exit_code == code


def test_attempt_that_ends_before_a_starved_check_does_not_replace_it():
    entries = [entry(scenario="G7", check="old"), entry(scenario="G7", check="the_test_finishes")]
    starved = record("G7", check("old"), STARVED_WAIT)
    ended_early = record("G7", outcome="failed", exception=Error("InvariantNotUpheld", "no broker answers"))
    attempts = [run(starved, entries=entries), run(ended_early, entries=entries, run="two")]

    assert assess(merge(attempts, "merged")).exit_code == NO_VERDICT


def test_connections_that_never_succeed_again_exceed_any_ceiling(adopt):
    finite = replace(wait(20, "new_connections_are_served_within"), metric="connecting")
    entries = adopt(run(record("N5", finite)))

    assert assess(run(record("N5", replace(finite, metric="")), entries=entries)).exit_code == UNSAFE


@pytest.mark.parametrize(("seen", "code"), [(wait(20), NO_VERDICT), (UNTIL_REPAIR, SAFE)])
def test_starved_stall_that_only_the_repair_ended_needs_such_an_effect(adopt, seen, code):
    entries = adopt(run(record("G7", seen)))
    outages = {"test_a": [FaultOutage("haproxy frozen on gw1", 12, waited_until_repair=11.6)]}

    assert assess(run(record("G7", to_check(starve(12))), entries=entries, outages=outages)).exit_code == code


def test_starved_check_of_many_queues_is_compared_in_linear_time():
    def count_calls(size):
        queues = tuple(f"queue q{number} in vhost /" for number in range(size))
        starved = replace(to_check(starve(12)), subjects=Subjects(failed=queues))
        manifest = run(record("G4", check("replicas", "passed", passed=queues), starved))
        with cProfile.Profile() as profile:
            assess(manifest)
        return pstats.Stats(profile).total_calls

    assert count_calls(400) < 5 * count_calls(100)
