"""No patch gives a check of keepalived power over the VIP, unless a run has seen it pass on every balancer."""

from pathlib import Path

import pytest

from pytest_rmqha.fix.search import SHORTEST_RUN, Search
from pytest_rmqha.fix.trials import WHOLE_GATE, Trial
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.stack.readiness import parse_script_results
from tests.mutation.run_mutants import CASES
from tests.support.doubles.scripted_stack import ScriptedStack
from tests.support.fix_plans import plan_fix
from tests.support.inputs.fix_folders import PREDICTING_RULES, TYPICAL_PAIR, apply_rules, open_workspace, replace_text

WEIGHT = "keepalived.weight-with-nopreempt"
WEIGHTED = "K10"
UNTRACKED = "K09"
NOT_EXECUTABLE = "K12"
PASSING = {"lb1": {"chk_haproxy": True}, "lb2": {"chk_haproxy": True}}
FAILING_ON_ONE = {**PASSING, "lb2": {"chk_haproxy": False}}
SILENT_ON_ONE = {**PASSING, "lb2": {"another": True}}


@pytest.fixture
def open_case(tmp_path):
    return lambda case: open_workspace(tmp_path / "copy", "--config", CASES[case].write(tmp_path / "stack"))


def search(workspace, checks, behave=lambda _: {}, earlier=None):
    stack = ScriptedStack(workspace, behave, checks)
    return Search(workspace, Series("3.10"), stack, PREDICTING_RULES).run(earlier), stack


@pytest.mark.slow
def test_weight_is_removed_after_a_short_run_has_seen_the_check_pass(open_case):
    result, stack = search(open_case(WEIGHTED), PASSING)

    assert [judged.repair.rule.id for judged in result.repairs] == [WEIGHT]
    assert stack.selections == [SHORTEST_RUN, WHOLE_GATE]
    assert ["weight -20" in text for text in stack.texts] == [True, False]


@pytest.mark.slow
def test_weight_of_a_failing_check_is_not_removed_in_any_run_or_decision(open_case):
    result, stack = search(open_case(WEIGHTED), FAILING_ON_ONE, lambda _: {"G8": (WEIGHT,)})

    assert (result.revision, result.decisions) == ({}, ())
    assert "chk_haproxy (on lb2) fail" in result.not_editable[WEIGHT]
    assert ["weight -20" in text for text in stack.texts] == [True, True]


@pytest.mark.slow
@pytest.mark.parametrize("checks", [SILENT_ON_ONE, {}])
def test_removal_is_a_decision_if_the_log_has_no_result(open_case, checks):
    result, _ = search(open_case(WEIGHTED), checks, lambda _: {"G8": (WEIGHT,)})

    (decision,) = result.decisions
    assert result.revision == {}
    assert "before a run has seen it pass" in decision.reach.doubts[0]


@pytest.mark.slow
@pytest.mark.parametrize(("recorded", "selections"), [(PASSING, [WHOLE_GATE]), ({}, [SHORTEST_RUN, WHOLE_GATE])])
def test_earlier_run_saves_the_short_one_if_it_has_recorded_the_checks(open_case, recorded, selections):
    earlier = Trial(Path("earlier"), has_started=True, keepalived_checks=recorded)

    result, stack = search(open_case(WEIGHTED), PASSING, earlier=earlier)

    assert (len(result.repairs), stack.selections) == (1, selections)


@pytest.mark.slow
def test_files_that_do_not_start_are_not_started_again_for_the_gate(open_case):
    result, stack = search(open_case(WEIGHTED), FAILING_ON_ONE, lambda _: {START: ()})

    assert stack.selections == [SHORTEST_RUN]
    assert result.gate.has_failed_to_start


@pytest.mark.slow
@pytest.mark.parametrize("case", [UNTRACKED, NOT_EXECUTABLE])
@pytest.mark.parametrize("checks", [PASSING, FAILING_ON_ONE, SILENT_ON_ONE])
def test_edit_that_lets_a_check_run_stays_only_if_it_then_passes(open_case, case, checks):
    workspace = open_case(case)
    failures = {"G8": ("keepalived.no-tracked-check", "keepalived.script-not-executable")}

    result, _ = search(workspace, checks, lambda _: {} if workspace.revision else failures)

    assert bool(result.revision) == (checks is PASSING)
    assert bool(result.gate.failures) == (checks is not PASSING)


@pytest.mark.slow
@pytest.mark.parametrize("case", [WEIGHTED, UNTRACKED])
def test_plan_leaves_the_users_check_until_after_a_run(open_case, case):
    plan = plan_fix(open_case(case), "3.10")

    assert plan.repairs == ()
    assert "chk_haproxy (on lb1, lb2)" in plan.deferred[0].reason


@pytest.mark.slow
def test_check_that_an_edit_writes_needs_no_run_besides_the_gate(tmp_path):
    result, stack = search(open_workspace(tmp_path, TYPICAL_PAIR), checks=None)

    assert stack.selections == [WHOLE_GATE]
    assert b"weight" not in result.revision["gw1/keepalived.conf"].content


@pytest.mark.slow
def test_check_that_an_edit_writes_is_withdrawn_without_evidence(tmp_path):
    result, _ = search(open_workspace(tmp_path, TYPICAL_PAIR), checks={})

    content = result.revision["gw1/keepalived.conf"].content
    assert b"weight 2" in content
    assert b"curl" not in content


def test_only_the_latest_result_of_the_running_keepalived_counts():
    log = """\
VRRP_Script(former) succeeded
Starting Keepalived v2.2.7 (01/16,2022)
VRRP_Script(late) failed (exited with status 7)
VRRP_Script(hanging) succeeded
VRRP_Script(late) succeeded
VRRP_Script(hanging) timed_out
"""

    assert parse_script_results(log) == {"late": True, "hanging": False}


def test_check_that_the_files_show_to_be_dead_is_not_even_tried(tmp_path):
    folder = CASES[NOT_EXECUTABLE].write(tmp_path / "stack")
    replace_text(folder / "check_haproxy.sh", "127.0.0.1:8405", "127.0.0.2:8405")

    with pytest.raises(NotEditable, match="may never pass"):
        apply_rules(open_workspace(tmp_path / "copy", "--config", folder), "keepalived.script-not-executable")


@pytest.mark.slow
def test_dead_check_keeps_its_weight_and_is_named_although_the_gate_passes(tmp_path):
    folder = CASES[WEIGHTED].write(tmp_path / "stack")
    replace_text(folder / "check_haproxy.sh", "127.0.0.1:8405", "127.0.0.2:8405")

    result, stack = search(open_workspace(tmp_path / "copy", "--config", folder), checks=None)

    assert ["weight -20" in text for text in stack.texts] == [True]
    assert [finding.rule for finding in result.without_edit] == ["keepalived.check-never-passes"]


@pytest.mark.slow
def test_defect_whose_edit_no_failure_has_called_for_is_still_named(tmp_path):
    folder = CASES[WEIGHTED].write(tmp_path / "stack")
    (folder / "rabbitmq-env.conf").write_text("rabbitmqctl force_boot\n")

    result, _ = search(open_workspace(tmp_path / "copy", "--config", folder), PASSING)

    assert [finding.rule for finding in result.without_edit] == ["rabbitmq.force-boot"]
