"""A companion has a result only if it has observed the lead's fault, and neither inherits the other's failure."""

import contextlib
import re
from dataclasses import replace
from functools import partial

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import FaultNotInjected, HarnessError, InvariantNotUpheld
from pytest_rmqha.execution.experiments import companion as running
from pytest_rmqha.execution.experiments.measurement import find_outages
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.scenarios.experiment import Companion
from tests.support.doubles.fake_publishing import publish
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.leases import open_lease


class PhaseSteps:
    """Steps that tell their pair of each phase."""

    def __init__(self, pair, stage):
        self.pair = pair
        self.stage = stage

    @contextlib.contextmanager
    def running(self):
        publish(self.stage, lost=self.pair.lost)
        self.pair.enter("before")
        yield
        self.pair.enter("after")
        self.result = f"observed {self.observation} the fault"

    def during_fault(self):
        self.observation = self.pair.enter("during")


class Pair:
    """A lead and its companion on a fake stack. The attributes say what goes wrong."""

    def __init__(self):
        self.stack = FakeStack(World(), FakeClient())
        self.recorded = []
        self.states = {}  # whether the fault was in effect in each of the companion's phases
        self.is_struck = False
        self.has_effect = True
        self.accepts = True
        self.fails_in = None
        self.lost = 0

    def make_fault(self):
        return Fault(
            title="a kill",
            inject=lambda: setattr(self, "is_struck", self.has_effect),
            heal=lambda: setattr(self, "is_struck", False),
            in_effect=lambda: self.is_struck,
            is_gone=lambda: not self.is_struck,
            within=seconds(0),
        )

    def enter(self, phase):
        self.states[phase] = self.is_struck
        if phase == self.fails_in:
            raise InvariantNotUpheld(f"failed {phase} the fault")
        return phase

    def steps(self, stage, _fault):
        return PhaseSteps(self, stage)

    @contextlib.contextmanager
    def lead(self):
        companion = Companion(experiment=print, steps=self.steps, accepts=lambda _stage, _fault: self.accepts)
        open_second = partial(lease, self.stack, "companion", partial(Chaos, self.stack.timeline))
        with open_lease(self.stack) as stage:
            stage.chaos = Chaos(self.stack.timeline)  # on the real clock, which dates the hand-over
            stage.sharing = running.CompanionRun(stage, companion, open_second, self.recorded.append)
            yield stage

    def strike(self, stage, *, omit=None, injected=None):
        fault = self.make_fault()
        with stage.sharing.offer():
            stage.sharing.before_fault(fault)
            with stage.chaos.inject(injected or fault):
                if omit != "during":
                    stage.sharing.during_fault()
            if omit == "recovery":
                stage.report_no_recovery()

    def run(self, **options):
        with self.lead() as stage:
            self.strike(stage, **options)
        return stage


@pytest.fixture
def pair():
    return Pair()


def test_companion_observes_the_fault_with_clients_of_its_own(pair):
    pair.run()

    (observed,) = pair.recorded
    assert observed.outcome() == "observed during the fault"
    assert observed.fault_titles == ("a kill",)
    assert pair.states == {"before": False, "during": True, "after": False}
    assert {request["session"] for request in pair.stack.wire.arguments("publish")} == {"companion"}
    assert not pair.stack.needs_rebuild


def test_load_of_a_withdrawn_companion_is_aborted_instead_of_finished(pair):
    pair.run(omit="during")

    assert pair.states == {"before": False}


def test_companion_joins_only_the_first_fault_that_it_accepts(pair):
    counts = []
    with pair.lead() as stage:
        for accepts in (False, True, True):
            pair.accepts = accepts
            pair.strike(stage)
            counts.append(len(pair.recorded))

    assert counts == [0, 1, 1]


@pytest.mark.parametrize(
    ("phase", "omit"), [("before", None), ("during", None), ("during", "recovery"), ("after", None)]
)
def test_failure_of_the_companion_does_not_fail_the_lead(pair, phase, omit):
    pair.fails_in = phase

    lead = pair.run(omit=omit)

    (observed,) = pair.recorded
    assert f"failed {phase} the fault" in str(observed.error)
    assert len(lead.chaos.confirmed) == 1


@pytest.mark.parametrize("omit", ["during", "recovery"])
def test_unfinished_companion_has_no_result(pair, omit):
    pair.run(omit=omit)

    assert not pair.recorded
    assert not pair.stack.needs_rebuild


def test_companion_has_no_result_if_the_fault_has_no_effect(pair):
    pair.has_effect = False

    with pytest.raises(FaultNotInjected):
        pair.run()

    assert not pair.recorded


def test_companion_has_no_result_if_another_fault_is_injected(pair):
    pair.run(injected=pair.make_fault())

    assert not pair.recorded


def test_companion_has_no_result_if_the_lead_hands_over_too_late(pair, monkeypatch):
    monkeypatch.setattr(running, "MAX_DELAY", -1)

    pair.run()

    assert not pair.recorded


@pytest.mark.parametrize("omit", [None, "during", "recovery"])
def test_loss_of_the_companion_is_attributed_only_to_it(pair, omit):
    pair.lost = 10

    lead = pair.run(omit=omit)

    (observed,) = pair.recorded
    assert [verdict.outcome for verdict in observed.safety] == [Outcome.BROKEN]
    assert not lead.lease.safety


def test_loss_of_the_lead_is_not_attributed_to_the_companion(pair):
    with pair.lead() as lead:
        publish(lead, lost=10)
        pair.strike(lead)

    assert [verdict.outcome for verdict in lead.lease.safety] == [Outcome.BROKEN]
    assert not pair.recorded[0].safety


def test_interrupt_ends_both_leases_and_keeps_a_loss(pair):
    pair.lost = 10

    with contextlib.suppress(KeyboardInterrupt), pair.lead() as lead, lead.sharing.offer():
        lead.sharing.before_fault(pair.make_fault())
        raise KeyboardInterrupt

    assert [verdict.outcome for verdict in pair.recorded[0].safety] == [Outcome.BROKEN]
    assert pair.stack.needs_rebuild


def test_companion_finishes_although_the_lead_fails_after_the_heal(pair):
    fault = pair.make_fault()

    with contextlib.suppress(InvariantNotUpheld), pair.lead() as lead, lead.sharing.offer():
        lead.sharing.before_fault(fault)
        with lead.chaos.inject(fault):
            lead.sharing.during_fault()
        raise InvariantNotUpheld("a queue of the user is not synchronised")

    assert pair.recorded[0].outcome() == "observed during the fault"


def test_lead_reports_the_faults_that_preceded_its_companion(pair):
    with pair.lead() as lead:
        for accepts in (False, True):
            pair.accepts = accepts
            pair.strike(lead)

    assert len(find_outages(Observed.of(lead, None, None))) == 2
    assert len(find_outages(pair.recorded[0])) == 1


def test_stalled_watcher_is_an_error_of_both_experiments(pair):
    answers = iter([("lb1",), ()])  # the first audit replaces it
    pair.stack.replace_stalled_watchers = lambda: next(answers)

    with pytest.raises(HarnessError, match="the timeline is incomplete"):
        pair.run()

    assert "the watcher of lb1 stopped" in str(pair.recorded[0].error)


def test_companion_accepts_the_log_lines_of_the_shared_fault():
    pair = Pair()
    fault = replace(pair.make_fault(), allowed_logs=(AllowedLog(re.compile("ended with 1"), "the fault causes it"),))
    pair.make_fault = lambda: fault
    pair.stack.logged["rmq1"] = ("broker", "start-broker: the broker ended with 1 by itself")

    pair.run()

    assert [observed.error for observed in pair.recorded] == [None]
