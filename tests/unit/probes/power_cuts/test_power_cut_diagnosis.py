"""A stack that does not recover from a power cut gets the suspect lines of what was still wrong with it."""

import json

import pytest

from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.findings.problems import Problem, Symptom
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.probes.power_cuts.judging import judge_power_cut
from pytest_rmqha.probes.power_cuts.power_cut import PowerCut
from pytest_rmqha.workload.history import History
from tests.support.inputs.definitions import VHOST, export, inventory, policy, queue
from tests.support.inputs.read_folders import locate_suspects
from tests.support.stages import make_stage, stub

ENTRIES = (
    queue("ha.orders", "classic"),
    queue("plain", "classic"),
    queue("quorum"),
    policy("ha", "^ha", **{"ha-mode": "all"}),
)
MANUAL_SYNC = "definitions.no-automatic-sync"


@pytest.fixture
def list_blamed_rules(tmp_path):
    """Return a function that judges a power cut under load on one queue, and gives the rules of its failures."""
    (tmp_path / "definitions.json").write_text(json.dumps(export(*ENTRIES), indent=1))
    (tmp_path / "rabbitmq.conf").write_text("load_definitions = /etc/rabbitmq/definitions.json\n")
    targets = {target.queue.name: target for target in make_plan(inventory(*ENTRIES)).targets}

    def judge(name, **observed):
        fields = {"healthy_after": 1, "is_served": True, **observed}
        cut = PowerCut(history=History(()), targets={name: targets[name]}, progress=[], published_at_cut={}, **fields)
        stage = make_stage(stated_limits={"boot": 60})
        stub(stage.stack, "suspects", side_effect=lambda symptoms: locate_suspects(tmp_path, symptoms))
        with recording() as verdicts, pytest.raises(InvariantNotUpheld):
            judge_power_cut(stage, cut)
        (failure,) = [verdict for verdict in verdicts if verdict.outcome is Outcome.BROKEN]
        return [location.rule for location in failure.locations]

    return judge


@pytest.mark.parametrize(
    ("name", "problem", "rule"),
    [
        ("quorum", Problem("is not synchronised", Symptom.SYNCHRONISED, queue=(VHOST, "ha.orders")), MANUAL_SYNC),
        ("quorum", Problem("is partitioned", Symptom.HEALED), "rabbitmq.no-partition-strategy"),
        ("ha.orders", Problem("has no running leader", queue=(VHOST, "ha.orders")), MANUAL_SYNC),
        ("plain", Problem("has no running leader", queue=(VHOST, "plain")), "definitions.policy-misses-queue"),
    ],
)
def test_remaining_problem_selects_the_suspects(list_blamed_rules, name, problem, rule):
    assert list_blamed_rules(name, problems=[problem])[0] == rule


@pytest.mark.parametrize("observed", [{"healthy_after": 90}, {"is_served": False}])
def test_late_recovery_suspects_synchronisation_only_for_a_mirrored_queue(list_blamed_rules, observed):
    assert MANUAL_SYNC in list_blamed_rules("ha.orders", **observed)
    assert MANUAL_SYNC not in list_blamed_rules("quorum", **observed)
