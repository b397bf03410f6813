"""The search keeps the edits that runs support, and claims no more than they have shown."""

from pathlib import Path

import pytest

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.fix.proof import Proof
from pytest_rmqha.fix.search import Search
from pytest_rmqha.fix.trials import Failure, Trial
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.model.releases.series import Series
from tests.mutation.run_mutants import CASES
from tests.support.client_limits import write_limited_folder
from tests.support.doubles.scripted_stack import GATE, UNDECIDED, ScriptedStack
from tests.support.inputs.fix_folders import PREDICTING_RULES, PRINTED, TYPICAL_PAIR, open_workspace, replace_text

PREEMPTION = "keepalived.preemption"


@pytest.fixture
def search(tmp_path):
    def run(case, behave, predicting_rules=(), series="3.10", **options):
        folder = case if isinstance(case, Path) else CASES[case].write(tmp_path / "stack")
        workspace = open_workspace(tmp_path / "copy", "--config", folder)
        stack = ScriptedStack(workspace, behave)
        return Search(workspace, Series(series), stack, predicting_rules).run(**options), stack.selections

    return run


def preempts(text):
    return "    nopreempt\n" not in text


def list_proofs(repairs):
    return {judged.repair.rule.id: judged.proof for judged in repairs}


def test_sound_stack_gets_one_gate_and_no_edit(search):
    result, selections = search("control", lambda _: {})

    assert (result.revision, selections) == ({}, [()])


def test_limit_on_clients_is_raised_for_the_agreed_connections(tmp_path):
    folder, _ = write_limited_folder(tmp_path, 500)
    workspace = open_workspace(tmp_path / "copy", "--config", folder, "--version", "4.3")
    stack = ScriptedStack(workspace, lambda text: {} if "maxconn 3000" in text else {"G8": ("haproxy.low-maxconn",)})

    result = Search(workspace, Series("4.3"), stack, connections=1500).run()

    assert list_proofs(result.repairs) == {"haproxy.low-maxconn": Proof.HELPED}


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


def test_edit_that_breaks_another_promise_is_reverted(search):
    result, _ = search("K27", lambda text: {"G8": (PREEMPTION,)} if preempts(text) else {"V12": ()})

    assert result.revision == {}
    assert list_proofs(result.dropped) == {PREEMPTION: Proof.MADE_WORSE}
    assert [failure.test for failure in result.gate.failures] == ["G8"]
    assert not result.unexplained


def test_harmful_edit_is_not_made_again_for_another_rule(search):
    rules = ("rabbitmq.partitions-ignored", "rabbitmq.partition-strategy")

    result, _ = search("R01", lambda text: {"G3": rules} if "handling = ignore" in text else {"V12": ()})

    assert (len(result.dropped), result.revision) == (1, {})


@pytest.mark.slow
def test_edit_from_the_files_stays_if_the_original_fails_too(search):
    result, selections = search("K10", lambda _: {"V12": ()})

    assert list_proofs(result.repairs) == {"keepalived.weight-with-nopreempt": Proof.FILES_ONLY}
    assert selections == [("G10",), (), ("V12",)]
    assert result.comparison.is_harmless


@pytest.mark.slow
@pytest.mark.parametrize("harm", [{"V12": ()}, {START: ()}], ids=["promise", "start"])
@pytest.mark.parametrize(
    ("sign", "rule"),
    [
        ("timeout client 3m", "haproxy.short-idle-timeout"),
        ("shutdown-sessions", "haproxy.no-shutdown-sessions"),
        ("tcp-check expect", "haproxy.connect-only-check"),
    ],
)
def test_only_the_harmful_edit_is_reverted_and_the_search_continues(sign, rule, harm, tmp_path):
    def behave(text):
        if sign in text:
            return harm
        return {} if "garp_master_refresh" in text else {"G3": ("keepalived.no-garp-refresh",)}

    workspace = open_workspace(tmp_path, TYPICAL_PAIR)
    result = Search(workspace, Series("3.10"), ScriptedStack(workspace, behave), PREDICTING_RULES).run()

    assert list_proofs(result.dropped) == {rule: Proof.MADE_WORSE}
    assert list_proofs(result.repairs).keys() > {PREEMPTION, "keepalived.no-garp-refresh"}
    assert not result.gate.failures
    assert result.comparison.is_harmless


@pytest.mark.slow
def test_failure_that_does_not_recur_is_kept_and_blamed_on_no_edit(search):
    results = iter([{}, {"V12": ()}])

    result, _ = search("K10", lambda _: next(results, {}))

    assert not result.dropped
    assert [failure.test for failure in result.gate.failures] == ["V12"]
    assert result.comparison.worse == ("V12",)


@pytest.mark.slow
def test_original_is_run_only_once_for_a_promise_that_it_leaves_undecided(search):
    result, selections = search("K10", lambda text: {"V12": UNDECIDED if "weight -20" in text else ()})

    assert selections == [("G10",), (), ("V12",)]
    assert result.comparison.unknown == ("V12",)


def test_predicted_edit_needs_only_one_gate(search):
    result, selections = search("K27", lambda text: {"G8": (PREEMPTION,)} if preempts(text) else {}, PREDICTING_RULES)

    assert selections == [()]
    assert list_proofs(result.repairs) == {PREEMPTION: Proof.PREDICTED}


def test_edit_of_a_broker_waits_for_a_failure_on_a_series_without_a_confirming_run(search):
    result, _ = search("R01", lambda _: {}, PREDICTING_RULES, series="3.11")

    assert result.revision == {}


def test_prediction_yields_to_an_earlier_run_that_has_passed_its_promise(search):
    earlier = Trial(Path("earlier"), passed_tests=frozenset(GATE), decided_ids=frozenset(GATE), has_started=True)

    result, _ = search("K27", lambda _: {}, PREDICTING_RULES, earlier=earlier)

    assert result.revision == {}


@pytest.mark.slow
def test_edit_that_reaches_too_far_is_drafted_and_tested_as_a_decision(search, tmp_path):
    folder = CASES["K27"].write(tmp_path / "stack")
    (folder / "notify.sh").write_text("#!/bin/sh\nsystemctl restart haproxy\n")

    result, selections = search(folder, lambda text: {"G8": (PREEMPTION,)} if preempts(text) else {}, PREDICTING_RULES)

    assert result.revision == {}
    assert [decision.rule.id for decision in result.decisions] == [PREEMPTION]
    assert selections == [(), ("G8",)]
    assert result.decision_effect.list_repaired_labels(PREEMPTION) == ["G8"]


@pytest.mark.slow
@pytest.mark.parametrize(("with_decision", "field"), [(("x.y",), "remaining"), (UNDECIDED, "undecided")])
def test_decision_is_credited_only_with_the_promises_that_then_pass(search, with_decision, field):
    guest = "definitions.guest-user"

    def behave(text):
        return {"G3": (guest,), "V12": (guest,)} if '"guest"' in text else {"V12": with_decision}

    result, _ = search("R23", behave)

    effect = result.decision_effect
    assert effect.list_repaired_labels(guest) == ["G3"]
    assert {failure.test for failure in getattr(effect, field)} == {"V12"}
    assert [failure.test for failure in result.gate.failures] == ["G3", "V12"]


def test_decision_that_lets_the_stack_start_reports_what_fails_then(search):
    result, _ = search("R23", lambda text: {START: ("definitions.guest-user",)} if '"guest"' in text else {"V12": ()})

    assert result.decision_effect.list_repaired_labels() == ["the start"]
    assert [failure.test for failure in result.decision_effect.remaining] == ["V12"]


def test_patch_keeps_its_verdict_if_the_run_with_the_decisions_has_no_result(search):
    def behave(text):
        if '"guest"' not in text:
            raise HarnessError("no engine")
        return {"G3": ("definitions.guest-user",)}

    result, _ = search("R23", behave)

    assert result.revision == {}
    assert result.decision_effect.undecided == result.gate.failures != ()


def test_edit_is_no_longer_called_predicted_once_its_promise_has_run_without_it(search):
    result, _ = search("K27", lambda _: {"G8": ()}, PREDICTING_RULES)

    assert list_proofs(result.repairs) == {PREEMPTION: Proof.FILES_ONLY}


@pytest.mark.slow
def test_failure_of_the_final_files_counts_although_the_gate_passes(search):
    results = iter([{"G8": (PREEMPTION,), "V12": (PREEMPTION,)}, {"V12": ()}, {}])

    result, _ = search("K27", lambda _: next(results))

    assert not result.gate.failures
    assert [failure.test for failure in result.contradicted] == ["V12"]


@pytest.mark.slow
def test_failure_that_disappears_without_an_edit_is_reported(search):
    result, _ = search("K27", lambda text: {"G8": (PREEMPTION,), "G3": ()} if preempts(text) else {})

    assert [failure.test for failure in result.unexplained] == ["G3"]


@pytest.mark.slow
def test_less_likely_edit_is_tried_only_if_the_first_is_insufficient(search):
    rules = ("haproxy.no-redispatch", "haproxy.no-shutdown-sessions")

    result, _ = search(PRINTED, lambda text: {} if "shutdown-sessions" in text else {"V12": rules})

    assert "haproxy.no-shutdown-sessions" in list_proofs(result.repairs)
    assert "haproxy.no-redispatch" not in list_proofs(result.repairs)


@pytest.mark.slow
def test_rounds_are_bounded_and_end_with_a_whole_gate(tmp_path):
    def behave(text):
        return (
            {"G8": (PREEMPTION,), "V12": ("haproxy.no-redispatch", "haproxy.no-shutdown-sessions")}
            if preempts(text)
            else {"V12": ("haproxy.no-redispatch",)}
        )

    workspace = open_workspace(tmp_path, TYPICAL_PAIR)
    stack = ScriptedStack(workspace, behave)

    result = Search(workspace, Series("3.10"), stack).run(rounds=1)

    assert stack.selections[:3] == [(), ("G8", "V12"), ()]
    assert result.gate.folder.name == "3"
    assert list_proofs(result.dropped) == {"haproxy.no-shutdown-sessions": Proof.DID_NOT_HELP}


@pytest.mark.slow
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


@pytest.mark.slow
def test_decision_is_drafted_with_what_follows_from_it_and_never_applied(search):
    def behave(text):
        open_login = {"V12": ("definitions.guest-user",)}
        if '"mirrored"' not in text:
            return {"G3": ("definitions.policy-misses-queue",), **open_login}
        return open_login

    result, _ = search(PRINTED, behave)

    patched = result.revision["definitions.json"].content
    decided = result.decisions[-1].after["definitions.json"].content
    assert b'"guest"' in patched and b'"durable": false' in patched
    assert b'"guest"' not in decided and b'"durable": false' not in decided
    assert b"^(test_queue)$" in decided


@pytest.mark.slow
def test_decision_settles_another_rule_for_the_same_defect(search):
    rules = ("rabbitmq.remote-guest", "definitions.guest-user", "haproxy.no-redispatch")

    result, _ = search(PRINTED, lambda _: {"V12": rules})

    assert {rule.id for rule in result.settled_by_decisions} == set(rules[:2])


@pytest.mark.slow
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

    result, _ = search("K27", lambda text: {} if preempts(text) else {"G3": ()}, earlier=earlier)

    assert list_proofs(result.dropped) == {PREEMPTION: Proof.MADE_WORSE}


@pytest.mark.slow
def test_decisions_are_not_run_if_no_failure_points_to_them(search):
    result, selections = search("K13", lambda _: {"V12": ("haproxy.http-mode",)})

    assert [decision.rule.id for decision in result.decisions] == ["keepalived.no-script-user"]
    assert (selections, result.decision_effect.was_run) == ([()], False)
