"""The health check against a broker with an empty disk: where it is drafted, and how it is tested and deployed."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers.differences.inventions import list_inventions
from pytest_rmqha.deployment.facts.alarm_checks import find_alarm_checks
from pytest_rmqha.fix.output.deploy_commands import format_deployment
from pytest_rmqha.fix.output.fix import describe_decision, describe_decisions
from pytest_rmqha.fix.search import Search
from pytest_rmqha.fix.trials import Failure, OpenTest, Trial
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plan.empty_disk import list_empty_disk_risks
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.support.fix_plans import plan_fix
from tests.support.inputs.balancer_copies import SHIPPED_IMAGE
from tests.support.inputs.balancer_pair import HAPROXY, write_pair
from tests.support.inputs.fix_folders import EXAMPLES, apply_rules, copy_example, open_workspace, replace_text

RULE = "haproxy.no-membership-check"
GATE = ("G3", "P16")


@pytest.fixture
def stack(tmp_path):
    """Return five hosts whose health check logs in as a user that the brokers create at boot."""
    return copy_example(EXAMPLES / "five-hosts", tmp_path)


@pytest.fixture
def open_stack(stack, tmp_path):
    return lambda: open_workspace(tmp_path / "copy", stack)


def join_by_hand(stack):
    settings = stack / "rabbitmq.conf"
    lines = settings.read_text().splitlines(keepends=True)
    settings.write_text("".join(line for line in lines if not line.startswith("cluster_formation")))


def search(workspace, *, failing=(), undecided=()):
    """Run a search whose gate passes. ``failing`` and ``undecided`` apply to the run with the decisions."""
    selections = []

    def run_scenarios(ids, _subject):
        selections.append(tuple(ids))
        open_ids = set(undecided) if ids else set()
        failed_ids = set(failing) if ids else set()
        decided_ids = frozenset(ids or GATE) - open_ids
        return Trial(
            Path(str(len(selections))),
            failures=tuple(Failure(name, (name,), "check") for name in failed_ids),
            undecided=tuple(OpenTest(name, (name,)) for name in open_ids),
            passed_tests=decided_ids - failed_ids,
            decided_ids=decided_ids,
            has_started=True,
        )

    return Search(workspace, Series("4.3"), run_scenarios).run(), selections


@pytest.mark.slow
@pytest.mark.parametrize(
    ("series", "is_joined_by_hand", "is_at_risk"),
    [
        ("3.10", False, False),
        ("3.13", False, True),
        ("4.0", False, True),
        ("4.3", False, False),
        ("3.10", True, True),
        ("4.3", True, True),
    ],
)
def test_risk_and_decision_appear_where_the_broker_cannot_rejoin(
    stack, open_stack, series, is_joined_by_hand, is_at_risk
):
    if is_joined_by_hand:
        join_by_hand(stack)
    workspace = open_stack()

    risks = list_empty_disk_risks(workspace.files, Series(series))
    decisions = [decision.rule.id for decision in plan_fix(workspace, series).decisions]

    assert bool(risks) == is_at_risk
    assert (RULE in decisions) == is_at_risk


def test_check_whose_user_is_not_created_at_boot_needs_no_decision(stack, open_stack):
    replace_text(stack / "rabbitmq.conf", "load_definitions = /etc/rabbitmq/definitions.json\n", "")
    workspace = open_stack()

    assert list_empty_disk_risks(workspace.files, Series("3.13")) == []
    assert apply_rules(workspace, RULE) == [None]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("    option tcp-check\n", ""),
        ("13:5672 check", "13:5672"),
        ("frontend alive", "listen second\n    bind :5673\n    server mq1 198.18.70.11:5672 check\n\nfrontend alive"),
    ],
)
def test_risk_remains_if_the_login_does_not_guard_every_server(stack, open_stack, old, new):
    replace_text(stack / "rabbitmq.conf", "load_definitions = /etc/rabbitmq/definitions.json\n", "")
    replace_text(stack / "haproxy.cfg", old, new)

    assert len(list_empty_disk_risks(open_stack().files, Series("3.13"))) == 1


def test_decision_covers_a_further_port_through_the_backend_that_it_tracks(stack, open_stack):
    tracking = "listen second\n    bind :5673\n    server mq1 198.18.70.11:5672 track amqp/mq1\n\nfrontend alive"
    replace_text(stack / "haproxy.cfg", "frontend alive", tracking)

    (decision,) = apply_rules(open_stack(), RULE)

    assert list_empty_disk_risks(decision.files_after, Series("3.13")) == []


def test_decision_removes_the_risk_and_adds_an_assumption(open_stack):
    workspace = open_stack()
    assert list_inventions(workspace.files, SHIPPED_IMAGE) == []

    (decision,) = apply_rules(workspace, RULE)

    files = decision.files_after
    assert list_empty_disk_risks(files, Series("3.13")) == []
    assert {invention.subject for invention in list_inventions(files, SHIPPED_IMAGE)} == {"cluster-member"}
    assert len(files.undeclared_member_login.password) == 32
    assert list(decision.after) == ["haproxy.cfg"], "the user must be in no file of the brokers"
    assert find_alarm_checks(files.topology, files.members) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "old", "new", "reason"),
    [
        ("definitions.json", '"users": [', '"users": [{"name": "cluster-member", "password": "x"},', "already create"),
        ("haproxy.cfg", "5672 check\n", "5672\n", "no health check of its own"),
        ("haproxy.cfg", "5672 check\n", "5672 check addr 198.18.70.99\n", "another address or port"),
        ("haproxy.cfg", "option tcp-check", "option external-check", "external check"),
        ("haproxy.cfg", "# For check_haproxy.sh.", "    tcp-check send QUIT", "steps below a server"),
    ],
)
def test_check_is_not_drafted_where_it_would_not_work(stack, open_stack, file, old, new, reason):
    replace_text(stack / file, old, new)

    with pytest.raises(NotEditable, match=reason):
        apply_rules(open_stack(), RULE)


@pytest.mark.slow
def test_decision_adds_its_user_to_an_export_that_would_prove_it_missing(tmp_path):
    export = json.dumps({"rabbitmq_version": "3.13.7", "users": [{"name": "shop", "password": "secret"}]}, indent=2)
    second_backend = "listen second\n    bind :5673\n    server mq1 mq1:5672 check\n"
    changes = [("definitions.json", "", export), ("enabled_plugins", "", "[rabbitmq_management].\n")]
    stack = write_pair(tmp_path / "stack", [*changes, (HAPROXY, "", second_backend)])
    workspace = open_workspace(tmp_path / "copy", stack)

    (decision,) = apply_rules(workspace, RULE)

    files = decision.files_after
    rules = {finding.rule for finding in list_findings(files, Series("3.13"))}
    assert rules.isdisjoint({RULE, "haproxy.check-user-missing"})
    assert files.definitions[0].text.count("cluster-member") == 1
    lines = format_deployment(decision.files_before, files, workspace.folder, stack)
    assert "#   systemctl reload haproxy" in lines


def test_pasted_commands_cannot_deploy_the_check_before_its_user_exists(stack, open_stack):
    workspace = open_stack()
    (decision,) = apply_rules(workspace, RULE)

    lines = format_deployment(decision.files_before, decision.files_after, workspace.folder, stack)

    assert "#   systemctl reload haproxy" in lines
    assert all(line.startswith("#") for line in lines)
    assert any("create the user cluster-member" in line for line in lines)


def test_decision_is_tested_with_the_whole_gate_and_its_own_promise(stack, open_stack):
    join_by_hand(stack)

    result, selections = search(open_stack())

    (decision,) = result.decisions
    assert result.revision == {}
    assert selections == [(), (*GATE, "C17")]
    assert "has passed with it" in describe_decision(decision, result.decision_effect)
    assert "Every scenario has passed" in describe_decisions(result.decision_effect)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("problems", "sentence", "averted"),
    [
        ({"failing": ["P16"]}, "MADE WORSE by the decisions: P16", ("C17",)),
        ({"failing": ["C17"]}, "Still failing: C17", ()),
        ({"undecided": ["P16"]}, "do not harm: P16", ("C17",)),
        ({"undecided": ["C17"]}, "do not harm: C17", ()),
    ],
)
def test_decision_is_credited_with_no_more_than_its_run_shows(stack, open_stack, problems, sentence, averted):
    join_by_hand(stack)

    result, _ = search(open_stack(), **problems)

    summary = describe_decisions(result.decision_effect)
    assert sentence in summary
    assert "Every scenario has passed" not in summary
    assert result.decision_effect.averted_risks == averted
    assert result.decision_effect.has_kept_the_gate == (problems == {"failing": ["C17"]})
