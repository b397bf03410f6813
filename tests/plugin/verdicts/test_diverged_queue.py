"""What a run blames for a loss in a partition, on a fake stack that has ``autoheal``."""

from pathlib import Path

import pytest

from pytest_rmqha.execution.experiments.divergence import FIX
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.workload import load
from tests.plugin.conftest import CONFTEST, REQUIRE_NO_PROMISES
from tests.support.features import needs_feature

STRATEGY = "rabbitmq.partition-strategy"
BODY = """
from unittest.mock import Mock

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.execution import safety
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.testing import Symptom, build_safety_checkers, check, verify
from pytest_rmqha.scenarios.checks import make_diagnoser
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.doubles.fake_publishing import publish
from tests.support.inputs.diverged_queue import FORMER_LEADER_LOG

AUTOHEAL = ("rabbitmq.conf", 10, "cluster_partition_handling = autoheal")


@pytest.fixture
def stack(request):
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())
    stack.series = Series({series!r})
    stack.files[Symptom.HEALED] = Location(*AUTOHEAL, rule="rabbitmq.partition-strategy")
    if stack.series.has_mirrors:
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
    loss = Symptom.LOSS if {is_partition} else Symptom.FAILOVER_LOSS
    monkeypatch.setattr(safety, "choose_loss_symptom", lambda _stage: loss)
    return stage_fixture.rmq_observe.__wrapped__(request, stack, stage_fixture.Observations())


def experiment(stage):
    return publish(stage, lost=10, queue={queue!r}).history


@pytest.mark.rmq_scenario("P2", kind="promise")
@pytest.mark.rmq_safety_checks
def test_it(observe, stack):
    history = observe(experiment)
    diagnose = make_diagnoser(stack)
    judge(check("an_isolated_broker_pauses", {has_paused}, "it must pause", diagnose(Symptom.HEALED)))
    if {checks_itself}:
        verify(history, *build_safety_checkers(diagnose, is_partition={is_partition}))
"""


@pytest.fixture(params=[True, False], ids=["checked by the test", "checked by the lease"])
def run(request, session, pytester):
    pytester.makeconftest(CONFTEST + REQUIRE_NO_PROMISES)

    def run(series, queue, *, has_diverged=True, has_paused=True, is_partition=True):
        case = {"series": series, "queue": queue, "has_diverged": has_diverged, "has_paused": has_paused}
        session(BODY.format(checks_itself=request.param, is_partition=is_partition, **case))
        [folder] = Path("reports").glob("*")
        manifest = read_manifest(folder, asked_by="the test")
        assert [record.outcome for record in manifest.scenarios] == ["failed"]
        return manifest

    return run


@pytest.mark.parametrize(("series", "queue"), [("3.10", "quorum.load"), ("4.0", "ha.load")])
def test_loss_in_a_diverged_quorum_queue_is_blamed_on_the_release(run, series, queue):
    [cause] = assess(run(series, queue)).causes

    assert (cause.rule, cause.locations, cause.fix) == ("", (), FIX)
    assert "rmq3: the members of a quorum queue diverged" in "".join(cause.observed)


def test_setting_that_fails_another_check_is_not_blamed_for_that_loss(run):
    manifest = run("4.0", "quorum.load", has_paused=False)

    loss, no_pause = assess(manifest).causes
    assert (loss.fix, no_pause.rule) == (FIX, STRATEGY)
    assert "rabbitmq.conf" not in format_final_lines(assess(manifest))[-1]


@needs_feature("fix")
def test_fix_tries_no_edit_for_that_loss(run):
    from pytest_rmqha.fix.command.runs import read_trial  # the rest of this file needs no feature

    manifest = run("4.0", "quorum.load", has_paused=False)

    rules = {failure.check: failure.rules for failure in read_trial(manifest, Path("run")).failures}
    assert rules == {"an_isolated_broker_pauses": (STRATEGY,), "nothing_confirmed_is_lost": ()}


@pytest.mark.parametrize("queue", ["quorum.load", f"{load.PREFIX}.live.rmq1"])
def test_partition_strategy_is_not_blamed_for_a_loss_in_a_quorum_queue(run, queue):
    [cause] = assess(run("3.10", queue, has_diverged=False)).causes

    assert (cause.rule, cause.locations) == ("", ())


@pytest.mark.parametrize(("series", "is_partition", "fix"), [("4.0", True, FIX), ("4.0", False, ""), ("4.1", True, "")])
def test_without_a_proof_the_bug_is_only_likely_after_a_partition_of_an_affected_series(run, series, is_partition, fix):
    [cause] = assess(run(series, "quorum.load", has_diverged=False, is_partition=is_partition)).causes

    assert cause.fix == fix
    assert ("is likely, although no log proves it" in "".join(cause.observed)) == bool(fix)


def test_diverged_quorum_queue_does_not_explain_a_loss_in_a_mirrored_one(run):
    [cause] = assess(run("3.10", "ha.load")).causes

    assert cause.rule == STRATEGY
