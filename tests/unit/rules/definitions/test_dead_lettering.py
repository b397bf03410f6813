"""What the plan states about dead-lettering that the broker does not give."""

import pytest

from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.rules.definitions.dead_lettering import DOWNGRADED
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.unit.rules.engine.test_stack_findings import list_stated, policy, quorum, read_pair

DEAD_LETTERS = {"dead-letter-exchange": "", "dead-letter-routing-key": "failed"}
AT_LEAST_ONCE = {**DEAD_LETTERS, "dead-letter-strategy": "at-least-once"}
CAP = {"max-length": 200_000}


def find(folder, *policies, **stack):
    queues = [quorum("orders"), quorum("failed")]
    findings = list_stated(folder, queues=queues, policies=list(policies), **stack)
    return [(finding.rule.removeprefix("definitions."), finding.kind, finding.subject) for finding in findings]


@pytest.mark.parametrize(
    ("definition", "is_downgraded"),
    [
        (AT_LEAST_ONCE, True),
        ({**AT_LEAST_ONCE, "overflow": "reject-publish-dlx"}, True),
        ({**AT_LEAST_ONCE, "overflow": "reject-publish"}, False),
        ({"dead-letter-strategy": "at-least-once"}, False),
        (DEAD_LETTERS, False),
    ],
)
def test_at_least_once_needs_reject_publish(tmp_path, definition, is_downgraded):
    expected = [("downgraded-dead-lettering", "defect", "queue orders in vhost /")] if is_downgraded else []

    assert find(tmp_path, policy(definition, pattern="^orders")) == expected


@pytest.mark.parametrize(
    ("pattern", "definition", "kinds"),
    [
        ("^orders", CAP, ["defect"]),
        ("^orders", {**CAP, "overflow": "reject-publish"}, ["risk"]),
        ("^orders", {**CAP, **DEAD_LETTERS}, []),
        ("^failed", CAP, []),
    ],
)
def test_policy_that_outranks_dead_lettering_is_named(tmp_path, pattern, definition, kinds):
    findings = find(tmp_path, policy(DEAD_LETTERS, "dlx"), policy(definition, "cap", priority=10, pattern=pattern))

    assert findings == [("hidden-dead-lettering", kind, "queue orders in vhost /") for kind in kinds]


@pytest.mark.parametrize(("formerly_bound", "kind"), [([], "risk"), (["queue orders in vhost /"], "defect")])
def test_key_that_voids_dead_lettering_is_the_only_cause(tmp_path, formerly_bound, kind):
    policies = [policy({**DEAD_LETTERS, "max-age": "7D"})]
    stack = read_pair(tmp_path, queues=[quorum("orders"), quorum("failed")], policies=policies)

    findings = list_findings(*stack, formerly_bound=formerly_bound)

    (finding,) = [finding for finding in findings if finding.kind and finding.rule.startswith("definitions.")]
    assert (finding.rule, finding.kind) == ("definitions.voided-policy", kind)
    assert "max-age" in (tmp_path / "definitions.json").read_text().splitlines()[finding.line - 1]


def test_lossy_queue_may_lack_its_dead_lettering(tmp_path):
    policies = policy(DEAD_LETTERS, "dlx"), policy(CAP, "cap", priority=10, pattern="^orders")

    assert find(tmp_path, *policies, lossy=[LossyQueues("^orders$", "samples")]) == []


@pytest.mark.parametrize("step", [1, -1])
def test_policy_of_the_same_priority_is_a_risk_in_either_order(tmp_path, step):
    policies = [policy(DEAD_LETTERS, "dlx"), policy(CAP, "cap", pattern="^orders")]

    assert find(tmp_path, *policies[::step]) == [("hidden-dead-lettering", "risk", "queue orders in vhost /")]


@pytest.mark.parametrize(
    ("argument", "policy_value", "expected"),
    [("drop-head", "reject-publish", []), ("reject-publish", "drop-head", [(DOWNGRADED, "defect")])],
)
def test_overflow_of_the_policy_wins_over_the_argument(tmp_path, argument, policy_value, expected):
    policies = [policy({**AT_LEAST_ONCE, "overflow": policy_value}, pattern="^orders")]

    findings = list_stated(tmp_path, queues=[quorum(overflow=argument), quorum("failed")], policies=policies)

    assert [(finding.rule, finding.kind) for finding in findings] == expected


@pytest.mark.parametrize(("overflow", "kinds"), [("drop-head", ["risk"]), ("reject-publish", [])])
def test_policy_is_judged_if_applications_declare_all_queues(tmp_path, overflow, kinds):
    findings = list_stated(tmp_path, queues=[], policies=[policy({**AT_LEAST_ONCE, "overflow": overflow})])

    assert [finding.kind for finding in findings if finding.rule == DOWNGRADED] == kinds


@pytest.mark.parametrize(("apply_to", "kinds"), [("queues", ["risk"]), ("classic_queues", [])])
def test_policy_that_matches_no_declared_queue_is_judged_beside_other_queues(tmp_path, apply_to, kinds):
    findings = find(tmp_path, policy(AT_LEAST_ONCE, pattern="^billing", apply_to=apply_to))

    assert [kind for rule, kind, _subject in findings if rule == "downgraded-dead-lettering"] == kinds


def bind(source, destination, key, kind="queue"):
    return {"vhost": "/", "source": source, "destination": destination, "destination_type": kind, "routing_key": key}


@pytest.mark.parametrize(
    "bindings",
    [
        pytest.param([bind("dlx", "late", "a", "exchange"), bind("late", "failed", "a")], id="two exchanges"),
        pytest.param([bind("amq.fanout", "failed", ""), bind("dlx", "amq.fanout", "a", "exchange")], id="built in"),
    ],
)
def test_queue_behind_the_dead_letter_exchange_is_exempt(tmp_path, bindings):
    exchanges = [{"vhost": "/", "name": name, "type": "direct"} for name in ("dlx", "late")]
    policies = policy({"dead-letter-exchange": "dlx"}, "dlx"), policy(CAP, "cap", priority=10)

    findings = find(tmp_path, *policies, exchanges=exchanges, bindings=bindings)

    assert findings == [("hidden-dead-lettering", "defect", "queue orders in vhost /")]
