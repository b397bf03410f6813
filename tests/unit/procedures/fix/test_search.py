"""The search keeps the edits that runs support, and claims no more than they have shown."""

from pathlib import Path

import pytest

from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.procedures.fix.search import Proof, Search
from pytest_rmqha.procedures.fix.trials import START, Failure, OpenTest, Trial
from tests.mutation.run_mutants import CASES
from tests.support.fix_folders import PRINTED, open_workspace, replace_text

GATE = ("G3", "G8", "V12")
PREEMPTION = "keepalived.preemption"
UNDECIDED = "undecided"


class ScriptedStack:
    """Runs nothing. ``behave`` gets the text of all files, and returns the tests that do not pass.

    For each it gives the rules that its failure names, or ``UNDECIDED``. The key ``START`` fails the start.
    """

    def __init__(self, workspace, behave):
        self.workspace = workspace
        self.behave = behave
        self.selections = []

    def __call__(self, ids, _subject):
        self.selections.append(tuple(ids))
        text = "".join(file.text for files in self.workspace.files.members.values() for file in files)
        problems = self.behave(text)
        folder = Path(str(len(self.selections)))
        if START in problems:
            return Trial(folder, failures=(Failure("G3", ("G3",), START, problems[START]),), is_finished=False)

        tests = ids or GATE
        failing = [test for test in tests if problems.get(test, UNDECIDED) != UNDECIDED]
        return Trial(
            folder,
            failures=tuple(Failure(test, (test,), "check", problems[test]) for test in failing),
            undecided=tuple(OpenTest(test, (test,)) for test in tests if problems.get(test) == UNDECIDED),
            passed_tests=frozenset(tests) - problems.keys(),
            has_started=True,
        )


@pytest.fixture
def search(tmp_path):
    def run(case, behave, **options):
        folder = case if isinstance(case, Path) else CASES[case].write(tmp_path / "stack")
        workspace = open_workspace(tmp_path / "copy", "--config", folder)
        stack = ScriptedStack(workspace, behave)
        return Search(workspace, Series("3.10"), stack).run(**options), stack.selections

    return run


def preempts(text):
    return "    nopreempt\n" not in text


def list_proofs(repairs):
    return {judged.repair.rule.id: judged.proof for judged in repairs}


def test_sound_stack_gets_one_gate_and_no_edit(search):
    result, selections = search("control", lambda _: {})

    assert (result.revision, selections) == ({}, [()])


def test_only_the_failed_promise_is_rerun_before_the_final_gate(search):
    result, selections = search("K27", lambda text: {"G8": (PREEMPTION,)} if preempts(text) else {})

    assert selections == [(), ("G8",), ()]
    assert list_proofs(result.repairs) == {PREEMPTION: Proof.HELPED}
    assert result.gate.folder.name == "3"
    assert result.comparison.is_harmless


def test_edit_that_does_not_help_is_dropped_and_the_verdict_is_not_sought_again(search):
    result, selections = search("K27", lambda _: {"G8": (PREEMPTION,)})

    assert result.revision == {}
    assert list_proofs(result.dropped) == {PREEMPTION: Proof.DID_NOT_HELP}
    assert selections == [(), ("G8",)]


def test_undecided_rerun_neither_proves_nor_drops_an_edit(search):
    result, _ = search("K27", lambda text: {"G8": (PREEMPTION,) if preempts(text) else UNDECIDED})

    assert list_proofs(result.repairs) == {PREEMPTION: Proof.UNDECIDED}


def test_patch_is_not_harmless_if_a_promise_that_passed_is_undecided(search):
    result, _ = search("K27", lambda text: {"G8": (PREEMPTION,)} if preempts(text) else {"V12": UNDECIDED})

    assert result.comparison.unknown == ("V12",)


def test_edit_that_breaks_another_promise_makes_the_patch_worse(search):
    result, _ = search("K27", lambda text: {"G8": (PREEMPTION,)} if preempts(text) else {"V12": ()})

    assert result.comparison.worse == ("V12",)


@pytest.mark.parametrize(("fails_originally", "worse"), [(True, ()), (False, ("V12",))])
def test_edit_from_the_files_is_compared_with_a_run_of_the_original(search, fails_originally, worse):
    result, selections = search("K10", lambda text: {"V12": ()} if fails_originally or "weight -20" not in text else {})

    assert list_proofs(result.repairs) == {"keepalived.weight-with-nopreempt": Proof.FILES_ONLY}
    assert selections == [(), ("V12",)]
    assert (result.comparison.worse, result.comparison.unknown) == (worse, ())


def test_failure_of_the_final_files_counts_although_the_gate_passes(search):
    results = iter([{"G8": (PREEMPTION,), "V12": (PREEMPTION,)}, {"V12": ()}, {}])

    result, _ = search("K27", lambda _: next(results))

    assert not result.gate.failures
    assert [failure.test for failure in result.contradicted] == ["V12"]


def test_failure_that_goes_without_an_edit_is_reported(search):
    result, _ = search("K27", lambda text: {"G8": (PREEMPTION,), "G3": ()} if preempts(text) else {})

    assert [failure.test for failure in result.unexplained] == ["G3"]


def test_less_likely_edit_waits_until_the_first_has_proved_too_little(search):
    rules = ("haproxy.no-redispatch", "haproxy.no-shutdown-sessions")

    result, _ = search(PRINTED, lambda text: {} if "shutdown-sessions" in text else {"V12": rules})

    assert "haproxy.no-shutdown-sessions" in list_proofs(result.repairs)
    assert "haproxy.no-redispatch" not in list_proofs(result.repairs)


def test_rounds_are_bounded_and_end_with_a_whole_gate(search):
    def behave(text):
        return (
            {"G8": (PREEMPTION,), "V12": ("haproxy.no-redispatch", "haproxy.no-shutdown-sessions")}
            if preempts(text)
            else {"V12": ("haproxy.no-redispatch",)}
        )

    result, selections = search(PRINTED, behave, rounds=1)

    assert selections[:3] == [(), ("G8", "V12"), ()]
    assert result.gate.folder.name == "3"
    assert list_proofs(result.dropped) == {"haproxy.no-shutdown-sessions": Proof.DID_NOT_HELP}


def test_stack_that_did_not_start_gets_a_whole_gate_next(search):
    result, selections = search(
        "R22", lambda text: {START: ("rabbitmq.expects-proxy-protocol",)} if "proxy_protocol = true" in text else {}
    )

    assert selections == [(), ()]
    assert not result.original_starts


def test_earlier_run_takes_the_place_of_the_first_gate(search):
    earlier = Trial(Path("earlier"), failures=(Failure("G8", ("G8",), "check", ("no.longer-exists", PREEMPTION)),))

    result, selections = search("K27", lambda _: {}, earlier=earlier)

    assert selections == [("G8",), ()]
    assert list_proofs(result.repairs) == {PREEMPTION: Proof.HELPED}


def test_decision_is_drafted_with_what_follows_from_it_and_never_applied(search):
    def behave(text):
        if '"mirrored"' not in text:
            return {"G3": ("definitions.policy-misses-queue",)}
        return {"V12": ("definitions.guest-user",)}

    result, _ = search(PRINTED, behave)

    patched = result.revision["definitions.json"].content
    decided = result.decisions[-1].after["definitions.json"].content
    assert b'"guest"' in patched and b'"durable": false' in patched
    assert b'"guest"' not in decided and b'"durable": false' not in decided
    assert b"^(test_queue)$" in decided


def test_decision_settles_another_rule_for_the_same_defect(search):
    rules = ("rabbitmq.remote-guest", "definitions.guest-user", "haproxy.no-redispatch")

    result, _ = search(PRINTED, lambda _: {"V12": rules})

    assert {rule.id for rule in result.settled_by_decisions} == set(rules[:2])


def test_edit_is_credited_if_the_comparison_shows_that_the_original_does_not_start(search):
    rule = "haproxy.address-in-heading"

    result, _ = search(PRINTED, lambda text: {START: (rule,)} if "haproxy-stats 0.0.0.0" in text else {"V12": ()})

    assert list_proofs(result.repairs)[rule] is Proof.HELPED


def test_edit_that_cannot_cover_every_host_is_not_made(search, tmp_path):
    folder = CASES["K27"].write(tmp_path / "stack")
    replace_text(folder / "lb2/keepalived.conf", "priority 100", "priority 255")

    result, _ = search(folder, lambda _: {"G8": (PREEMPTION,)})

    assert result.revision == {}
    assert "priority 255" in result.not_editable[PREEMPTION]


def test_failed_restart_in_the_original_run_does_not_excuse_a_new_failure(search):
    failures = (Failure("G8", ("G8",), "check", (PREEMPTION,)), Failure("V12", ("V12",), START))
    earlier = Trial(Path("earlier"), failures=failures, passed_tests=frozenset({"G3"}), has_started=True)

    result, _ = search("K27", lambda _: {"G3": ()}, earlier=earlier)

    assert result.comparison.worse == ("G3",)
