"""What a run blames for a loss in a partition, on a fake stack that has ``autoheal``."""

from pathlib import Path

import pytest

from pytest_rmqha.results.causes import collect_causes
from pytest_rmqha.results.runs.manifest import read_manifest
from tests.plugin.conftest import CONFTEST, REQUIRE_NO_PROMISES

STRATEGY = "rabbitmq.partition-strategy"
UPGRADE = "Upgrade RabbitMQ to 4.0.7 or later."
BODY = """
from unittest.mock import Mock

from pytest_rmqha.base.location import Location
from pytest_rmqha.session.runtest import stage_fixture
from pytest_rmqha.session.stack_fixture import STACK
from pytest_rmqha.testing import Symptom, build_safety_checkers, verify
from pytest_rmqha.testing.checks import make_diagnoser
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.doubles.fake_publishing import publish
from tests.support.inputs.diverged_queue import FORMER_LEADER_LOG

AUTOHEAL = ("rabbitmq.conf", 10, "cluster_partition_handling = autoheal")


@pytest.fixture
def stack(request):
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())
    for symptom in (Symptom.LOSS, Symptom.FAILOVER_LOSS):
        stack.files[symptom] = Location(*AUTOHEAL, rule="rabbitmq.lossy-partition-strategy")
    if {has_diverged}:
        stack.logged["rmq3"] = ("broker", FORMER_LEADER_LOG)
    yield stack
    del request.config.stash[STACK]


@pytest.fixture
def observe(request, stack, monkeypatch):
    for name in ("make_ready", "reduce_queues"):
        monkeypatch.setattr(stage_fixture, name, Mock())
    return stage_fixture.rmq_observe.__wrapped__(request, stack, stage_fixture.Observations())


def experiment(stage):
    return publish(stage, lost=10, queue={queue!r}).history


@pytest.mark.rmq_scenario("P2", kind="promise")
@pytest.mark.rmq_safety_checks
def test_it(observe, stack):
    history = observe(experiment)
    if {checks_itself}:
        verify(history, *build_safety_checkers(make_diagnoser(stack), is_partition=True))
    judge(Verdict(Outcome.HELD, "majority_keeps_serving", "every broker in the majority responded"))
"""


@pytest.fixture(params=[True, False], ids=["checked by the test", "checked by the lease"])
def find_cause(request, session, pytester):
    pytester.makeconftest(CONFTEST + REQUIRE_NO_PROMISES)

    def find_cause(queue, *, has_diverged):
        session(BODY.format(queue=queue, has_diverged=has_diverged, checks_itself=request.param))
        [folder] = Path("reports").glob("*")
        manifest = read_manifest(folder, asked_by="the test")
        assert [record.outcome for record in manifest.scenarios] == ["failed"]
        [cause] = collect_causes(manifest)
        return cause

    return find_cause


def test_loss_in_a_diverged_quorum_queue_is_blamed_on_the_release(find_cause):
    cause = find_cause("quorum.load", has_diverged=True)

    assert (cause.rule, cause.locations, cause.fix) == ("", (), UPGRADE)
    assert "rmq3: the members of a quorum queue diverged" in "".join(cause.observed)


def test_partition_strategy_is_not_blamed_for_a_loss_in_a_quorum_queue(find_cause):
    cause = find_cause("quorum.load", has_diverged=False)

    assert (cause.rule, cause.locations, cause.fix) == ("", (), "")


def test_diverged_quorum_queue_does_not_explain_a_loss_in_a_mirrored_one(find_cause):
    assert find_cause("ha.load", has_diverged=True).rule == STRATEGY
