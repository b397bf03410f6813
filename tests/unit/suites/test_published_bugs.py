"""A published bug is named only for its symptom, and only on a release that has it."""

import importlib

import pytest

from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.queues import exclusive_queue
from pytest_rmqha.testing import Node, NoVerdict, check, seconds
from suites.partitions.exclusive_queue import isolate_exclusive_queue
from tests.support.stages import make_stage


@pytest.mark.parametrize(
    ("series", "observed", "is_known"),
    [
        ("4.0", {}, True),
        ("4.2", {}, False),
        ("4.0", {"has_queue": True}, False),
        ("4.0", {"was_told": True}, False),
        ("4.0", {"is_served": True}, False),
    ],
)
def test_silently_deleted_queue_is_a_known_risk_before_its_fix(series, observed, is_known):
    consumer = exclusive_queue.ExclusiveConsumer(
        **{"has_queue": False, "is_served": False, "was_told": False} | observed
    )

    assert bool(consumer.list_known_risks(Series(series))) is is_known


def test_peers_monitor_a_broker_again_before_it_is_isolated(monkeypatch):
    stage = make_stage(version="4.0")
    victim = stage.cluster.nodes[1]
    announced = []

    def evaluate(node, expression):
        if expression == exclusive_queue.ANNOUNCEMENT:
            announced.append(node.name)
        return f"[{','.join(announced)}]"

    monkeypatch.setattr(Node, "evaluate", evaluate)

    exclusive_queue.renew_monitors(stage, victim)

    assert announced == [victim.name]


def test_isolation_that_one_peer_would_ignore_has_no_verdict(monkeypatch):
    stage = make_stage(version="4.0")
    keeper, victim, _ = stage.cluster.nodes
    monkeypatch.setattr(exclusive_queue, "NOTICED_WITHIN", seconds(0.1))
    monkeypatch.setattr(Node, "evaluate", lambda node, _: f"[{victim.name}]" if node is keeper else "[]")

    with pytest.raises(NoVerdict, match="do not monitor it"):
        isolate_exclusive_queue(stage)


@pytest.mark.parametrize(("version", "is_advised"), [("3.8.9", True), ("3.8.12", False), ("3.10.8", False)])
def test_upgrade_is_advised_only_before_the_fix(version, is_advised):
    module = importlib.import_module("pytest_rmqha.probes.queues.published_bugs")

    verdict = module.advise_upgrade(check("kept", False, "lost"), version, fixed_in="3.8.12", issue=2749)

    assert ("Upgrade to 3.8.12" in verdict.fix) is is_advised
