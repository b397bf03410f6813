"""A queue whose policy the copy lacks is not loaded, and keeps the promises about the user's queues from passing."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import UnsupportedSetting
from pytest_rmqha.model.findings.notes import LOSS_BY_DESIGN, NOT_TESTED
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.model.queues.queue import LossyQueues, UnjudgedQueues
from pytest_rmqha.probes.definitions.judged_queues import JudgedQueues
from suites.general import test_healthy_stack, test_queue_failover
from tests.support.inputs.definitions import inventory, queue

EXEMPTIONS = [LossyQueues("cache", "it is rebuilt"), UnjudgedQueues("cache|orders", "a policy is missing")]
PLAN = make_plan(inventory(queue("cache"), queue("orders"), queue("mail")), EXEMPTIONS)
REASON = r"^queue orders in vhost \S+ could not be judged: a policy is missing$"


def test_queue_is_listed_as_not_tested_unless_the_agreement_covers_it():
    assert [target.queue.name for target in PLAN.targets] == ["mail"]
    assert {note.text: note.kind for note in PLAN.notes} == {
        "it is rebuilt": LOSS_BY_DESIGN,
        "a policy is missing": NOT_TESTED,
    }


def test_loss_of_a_home_node_is_undecided():

    with pytest.raises(UnsupportedSetting, match=REASON):
        test_queue_failover.require_every_kind(SimpleNamespace(plan=PLAN, skipped=()))


def test_replicas_are_undecided_although_the_other_queues_have_theirs(monkeypatch):
    judged = []
    monkeypatch.setattr(test_healthy_stack, "judge", judged.append)
    reported = JudgedQueues(read=["mail"], unread=(), unjudged=PLAN.unjudged, notes=())
    baseline = SimpleNamespace(queues=reported, connections=SimpleNamespace(brokers="abc"))
    promise = test_healthy_stack.test_each_durable_queue_has_its_replicas_and_all_are_in_sync
    checks = SimpleNamespace(check_replicas=lambda queues, _: queues)

    with pytest.raises(UnsupportedSetting, match=REASON):
        promise(lambda _: baseline, checks, lambda *_: 0)

    assert judged == [["mail"]]
