"""The plan of ``rmqha fix`` agrees with that of ``rmqha verify``, and leaves every guess to the user."""

import pytest

from pytest_rmqha.agreement.harms import DECISIONS
from pytest_rmqha.fix.output.fix import describe_proof, format_plan
from pytest_rmqha.fix.plan import FixPlan
from pytest_rmqha.formats.editing.changes import NeedsChoice
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plan.empty_disk import list_empty_disk_risks
from pytest_rmqha.rules.engine.rule import Rule
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.mutation.mutant import Harmless, Mutant
from tests.mutation.run_mutants import CASES
from tests.support.fix_plans import plan_fix
from tests.support.inputs.fix_folders import (
    RULES_BY_ID,
    TYPICAL_PAIR,
    apply_rules,
    copy_example,
    open_workspace,
    replace_text,
)

VIP_RULE = "keepalived.vip-without-backup"
NEED_OWN_EDIT = {
    "haproxy.short-idle-timeout",
    "haproxy.connect-only-check",
    "haproxy.no-shutdown-sessions",
    "haproxy.no-redispatch",
    "haproxy.read-only-check",
    "haproxy.slow-check",
    "keepalived.holder-without-brokers",
    "keepalived.no-garp-refresh",
    "keepalived.preemption",
}
"""The defects of the typical pair, except the command of its check, which the check of the brokers replaces."""


def list_edited(plan):
    return [judged.repair.rule.id for judged in plan.repairs]


@pytest.mark.slow
@pytest.mark.parametrize("case_id", [case.id for case in CASES.values() if isinstance(case, Mutant)])
def test_both_plans_name_the_same_defects(case_id, tmp_path):
    case = CASES[case_id]
    series = Series(case.series)
    workspace = open_workspace(tmp_path / "copy", "--config", case.write(tmp_path / "stack"), "--version", case.series)
    findings = list_findings(workspace.files, series)
    stated = {finding.rule for finding in findings}
    if list_empty_disk_risks(workspace.files, series):
        stated.add("haproxy.no-membership-check")

    plan = plan_fix(workspace, case.series)

    listed = {*list_edited(plan), *plan.questions, *plan.not_editable}
    listed.update(item.rule.id for item in (*plan.deferred, *plan.decisions))
    listed.update(finding.rule for finding in plan.without_edit)
    final_files = plan.decisions[-1].files_after if plan.decisions else workspace.files
    remaining = {finding.rule for finding in list_findings(final_files, series) if finding.kind is FindingKind.DEFECT}
    assert listed <= stated
    assert remaining & stated <= listed | set(DECISIONS)


@pytest.mark.slow
@pytest.mark.parametrize("series", ["3.13", "4.2"])
def test_balancers_get_the_same_edits_on_every_series(series, tmp_path):
    confirmed = plan_fix(open_workspace(tmp_path / "confirmed", TYPICAL_PAIR), "4.3")

    plan = plan_fix(open_workspace(tmp_path / "other", TYPICAL_PAIR, "--version", series), series)

    assert list_edited(plan) == list_edited(confirmed)
    assert len(plan.repairs) == 8


@pytest.mark.slow
def test_edit_of_a_broker_that_waits_for_a_failure_is_listed(tmp_path):
    workspace = open_workspace(tmp_path, TYPICAL_PAIR, "--version", "3.13")

    lines = format_plan(plan_fix(workspace, "3.13"), workspace.originals, width=200)

    assert "Pause the minority" in lines[lines.index("Left until after a run:") + 1]


@pytest.mark.slow
def test_edit_that_no_run_can_make_possible_is_not_promised(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    (folder / "rabbitmq.conf").unlink()

    plan = plan_fix(open_workspace(tmp_path / "copy", folder, "--version", "3.13"), "3.13")

    assert "no rabbitmq.conf" in plan.not_editable["rabbitmq.partition-strategy"]


@pytest.mark.slow
@pytest.mark.parametrize("mistyped", ["gw1", "gw2"])
def test_user_is_asked_which_of_two_vips_is_meant(mistyped, tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    replace_text(folder / mistyped / "keepalived.conf", "81.100", "81.10")

    plan = plan_fix(open_workspace(tmp_path / "copy", folder), "4.3")

    assert {"198.18.81.10", "198.18.81.100"} <= set(plan.questions[VIP_RULE].split())
    assert VIP_RULE not in [*list_edited(plan), *(decision.rule.id for decision in plan.decisions)]


def test_rules_of_one_cause_share_a_suggestion_under_its_title():
    reasons = dict.fromkeys(["rabbitmq.partition-strategy", "rabbitmq.partitions-ignored"], "there is no file")
    plan = FixPlan(repairs=(), deferred=(), decisions=(), questions={}, not_editable=reasons, without_edit=())

    _, suggestion = format_plan(plan, {}, width=300)

    assert suggestion.startswith(f"  - A network partition loses messages [{', '.join(reasons)}]. Use pause_minority")


def test_vip_that_haproxy_binds_is_drafted(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    replace_text(folder / "gw1/keepalived.conf", "81.100", "81.10")
    replace_text(folder / "haproxy.cfg", "*:5672", "198.18.81.100:5672")

    (decision,) = apply_rules(open_workspace(tmp_path / "copy", folder), VIP_RULE)

    assert b"198.18.81.100/24" in decision.after["gw1/keepalived.conf"].content


def test_address_that_only_the_copy_has_is_not_drafted(tmp_path):
    folder = CASES["K20"].write(tmp_path / "stack")
    replace_text(folder / "lb2/keepalived.conf", "    unicast_src_ip 198.18.40.44\n", "")

    with pytest.raises(NeedsChoice, match="Which address is meant at lb1"):
        apply_rules(open_workspace(tmp_path / "copy", "--config", folder), "keepalived.wrong-unicast-peer")


@pytest.mark.parametrize(
    "rule_id",
    [
        VIP_RULE,
        "keepalived.auth-mismatch",
        "keepalived.no-script-user",
        "keepalived.peer-mismatch",
        "keepalived.wrong-unicast-peer",
        "keepalived.wrong-unicast-source",
        "rabbitmq.listener-address",
        "rabbitmq.no-peers",
        "rabbitmq.unknown-peer",
    ],
)
def test_address_identity_or_privilege_is_always_a_decision(rule_id):
    assert RULES_BY_ID[rule_id].has_question


@pytest.mark.slow
def test_fix_begins_with_the_confirmed_edits_and_drafts_the_decision(tmp_path):
    plan = plan_fix(open_workspace(tmp_path, TYPICAL_PAIR), "4.3")

    edited = {judged.repair.rule.id for judged in plan.repairs}
    assert NEED_OWN_EDIT - edited == {"haproxy.read-only-check"}
    assert [decision.rule.id for decision in plan.decisions] == ["haproxy.read-only-check"]
    [for_risk] = [judged for judged in plan.repairs if judged.repair.rule.id == "haproxy.short-idle-timeout"]
    assert "defect" not in describe_proof(for_risk)


@pytest.mark.slow
def test_fix_makes_no_edit_for_a_prediction_that_no_run_has_confirmed(tmp_path, monkeypatch):
    monkeypatch.setattr(Rule, "is_confirmed_for", lambda rule, _series: rule.id != "haproxy.no-redispatch")

    plan = plan_fix(open_workspace(tmp_path, TYPICAL_PAIR), "4.3")

    edited = {judged.repair.rule.id for judged in plan.repairs}
    assert NEED_OWN_EDIT - edited == {"haproxy.read-only-check", "haproxy.no-redispatch"}


@pytest.mark.slow
@pytest.mark.parametrize(
    "case", [case for case in CASES.values() if isinstance(case, Harmless)], ids=lambda case: case.id
)
def test_files_of_a_sound_stack_justify_no_edit(case, tmp_path):
    workspace = open_workspace(tmp_path / "copy", "--config", case.write(tmp_path / "stack"), "--version", case.series)

    plan = plan_fix(workspace, case.series)

    assert (plan.repairs, plan.decisions) == ((), ())
