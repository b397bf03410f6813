"""The safety checks of the lease, on a fake stack whose load client keeps a real ledger."""

import contextlib
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.checkers.audit.logs import NOT_RESUMED, BrokerBugs, find_known_bugs
from pytest_rmqha.checkers.availability.vip import (
    ONE_HOLDER,
    TRANSITION,
    one_holder_outside_transitions,
    vip_is_not_held_twice,
)
from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS, PHANTOM
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.client import sabotage
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.execution.leasing import explain_by_known_bugs, lease
from pytest_rmqha.execution.safety import check_safety
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.workload.history import Stream
from pytest_rmqha.workload.outstanding import Outstanding, Swept
from tests.support.doubles.fake_publishing import publish
from tests.support.doubles.fakes import FakeClient, FakeStack, World

VIP = "198.18.40.46"
BROKEN, UNDECIDED = Outcome.BROKEN, Outcome.UNDECIDED
UNACCOUNTED = [(LOSS, UNDECIDED), (ACCOUNTED_FOR, UNDECIDED)]


@pytest.fixture
def stack():
    return FakeStack(World(), FakeClient())


def run(stack, scenario):
    with (
        contextlib.suppress(NoVerdict, ToolFailed, KeyboardInterrupt),
        lease(stack, "x", lambda: Chaos(stack.timeline)) as stage,
    ):
        scenario(stage)
    return [(verdict.checker, verdict.outcome) for verdict in stage.lease.safety]


def test_a_sound_history_passes(stack):
    assert run(stack, publish) == []


@pytest.mark.parametrize("error", [None, NoVerdict("precondition"), ToolFailed("tool"), KeyboardInterrupt()])
def test_a_loss_is_found_however_the_scenario_ends(stack, error):
    def scenario(stage):
        publish(stage, lost=10)
        if error:
            raise error

    assert run(stack, scenario) == [(LOSS, BROKEN)]


@pytest.mark.parametrize(("method", "action"), [("dump", "save the evidence"), ("suspects", "find the lines at fault")])
def test_an_error_in_explaining_a_loss_is_logged_and_keeps_the_verdict(stack, monkeypatch, caplog, method, action):
    def fail(*_):
        raise OSError("the disk is full")

    monkeypatch.setattr(stack, method, fail)

    assert run(stack, lambda stage: publish(stage, lost=1)) == [(LOSS, BROKEN)]
    assert f"could not {action}: OSError: the disk is full" in caplog.messages


def test_a_vhost_that_remains_after_an_interrupt_is_logged(stack, monkeypatch, caplog):
    def fail(*_):
        raise ToolFailed("no broker answers")

    def interrupt(_stage):
        raise KeyboardInterrupt

    monkeypatch.setattr("pytest_rmqha.execution.leasing._delete_vhost_once", fail)

    assert run(stack, interrupt) == []
    assert "could not delete the scenario's vhost: ToolFailed: no broker answers" in caplog.messages


def test_a_loss_is_found_although_the_workload_is_used_again(stack):
    assert run(stack, lambda stage: publish(stage, workload=publish(stage, lost=1))) == [(LOSS, BROKEN)]


def test_a_phantom_is_found_even_where_loss_is_expected(stack):
    def scenario(stage):
        stage.expect_loss("s", reason="shown on purpose")
        workload = publish(stage, collect=False)
        stack.wire.ledger.unexpected.add("foreign")
        workload.collect()

    assert run(stack, scenario) == [(PHANTOM, BROKEN)]


@pytest.mark.parametrize(("stream", "expected"), [("unsafe.1", []), ("safe", [(LOSS, BROKEN)])])
def test_only_the_declared_streams_may_lose_messages(stack, stream, expected):
    def scenario(stage):
        stage.expect_loss("unsafe.*", reason="shown on purpose")
        publish(stage, lost=5, stream=stream)

    assert run(stack, scenario) == expected


@pytest.mark.parametrize(("options", "expected"), [({"vhost": "shop"}, []), ({}, [(LOSS, BROKEN)])])
def test_lossy_queues_exempts_only_the_queues_of_the_user(stack, options, expected):
    def scenario(stage):
        stage.lossy_queues = (LossyQueues(".*", "a cache"),)
        publish(stage, lost=5, **options)

    assert run(stack, scenario) == expected


def test_undrained_queue_is_undecided_and_deleted_queue_is_a_loss(stack):
    assert run(stack, lambda stage: publish(stage, lost=5, holds=lambda _: True)) == [(LOSS, UNDECIDED)]
    assert run(stack, lambda stage: publish(stage, lost=5, holds=lambda _: {}["q"])) == [(LOSS, BROKEN)]


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("lost", [(LOSS, BROKEN)]),
        ("moved", UNACCOUNTED),
        ("unswept", [(LOSS, UNDECIDED)]),
        ("other vhost", UNACCOUNTED),
        ("worn", UNACCOUNTED),
    ],
)
def test_an_abort_does_not_hide_a_loss_from_a_queue_that_was_swept(stack, monkeypatch, case, expected):
    monkeypatch.setattr("pytest_rmqha.workload.workload.await_outstanding", lambda *_: Outstanding(["q"]))
    swept = Swept(undrained={"q"}, emptied=set()) if case == "unswept" else Swept(undrained=set(), emptied={"q"})
    monkeypatch.setattr("pytest_rmqha.workload.workload.sweep", lambda *_: swept)

    with contextlib.suppress(NoVerdict), lease(stack, "x", lambda: Chaos(stack.timeline)) as stage:
        filled_queue = {"moved": "dead-letters", "unswept": "q"}.get(case)
        workload = stage.workload("q", holds=lambda names: filled_queue in names)
        monkeypatch.setattr(workload, "await_progress", lambda **_: None)
        with workload.running():
            workload.open(vhost=f"{stage.cluster.vhost}.next" if case == "other vhost" else None)
            workload.publish("q", stream="s", limit=1)
            ledger = stack.wire.ledger.streams["s"]
            ledger.confirm(ledger.attempt())
            raise NoVerdict("precondition")
    queues = [{"vhost": stage.cluster.vhost, "name": name} for name in ("q", "dead-letters")]
    monkeypatch.setattr(type(stage.cluster.any_answering().api), "queues", lambda *_: queues)
    stack.needs_rebuild = case == "worn"

    assert [(verdict.checker, verdict.outcome) for verdict in check_safety(stage)] == expected


def test_a_workload_that_is_never_collected_is_undecided(stack):
    assert run(stack, lambda stage: publish(stage, collect=False)) == [(LOSS, UNDECIDED)]


def test_messages_published_after_the_collection_are_undecided(stack):
    assert run(stack, lambda stage: publish(stage).publish("q", stream="late")) == [(LOSS, UNDECIDED)]


def test_a_check_that_crashes_is_undecided(stack):
    assert run(stack, lambda stage: publish(stage, lost=1, holds=lambda _: 1 / 0)) == [(ACCOUNTED_FOR, UNDECIDED)]


def test_a_tool_that_fails_in_a_check_may_be_the_fault_of_the_stack(stack):
    holds = Mock(side_effect=ToolFailed("no broker answers"))

    assert run(stack, lambda stage: publish(stage, lost=1, holds=holds)) == [(LOSS, UNDECIDED)]


@pytest.mark.parametrize(("has_messages", "expected"), [(True, [(LOSS, UNDECIDED)]), (False, UNACCOUNTED)])
def test_standard_queue_is_asked_although_the_workload_has_its_own_probe(stack, monkeypatch, has_messages, expected):
    monkeypatch.setattr(type(stack.cluster), "holds_messages", lambda *_: has_messages)
    monkeypatch.setattr("pytest_rmqha.workload.workload.await_outstanding", lambda *_: Outstanding(["q"]))
    stack.wire.undrained.add("q")

    assert run(stack, lambda stage: publish(stage, lost=1, holds=lambda _: False)) == expected


def test_queue_that_the_scenario_could_not_read_is_not_asked_again(stack, monkeypatch):
    monkeypatch.setattr(type(stack.cluster), "holds_messages", lambda *_: False)

    assert run(stack, lambda stage: publish(stage, lost=1).mark_unread(["q"])) == [(LOSS, UNDECIDED)]


def split(timeline, start, end):
    for at, member, held in ((-400, "lb1", True), (-400, "lb2", False), (start, "lb2", True), (end, "lb2", False)):
        timeline.add("vip", VIP, "held" if held else "not held", clock.now() + at, member=member, held=held)
    return timeline.events


@pytest.mark.parametrize(
    ("start", "end", "declared", "fails"),
    [
        (-310, -10, False, True),
        (-14, -10, False, False),
        (-300, -98, True, False),
        (-300, -90, True, True),
        (-310, -98, True, True),
    ],
)
def test_two_vip_holders_fail_outside_a_declared_fault(stack, start, end, declared, fails):
    with lease(stack, "x", lambda: Chaos(stack.timeline)) as stage:
        pass
    stage.started -= 350
    split(stack.timeline, start, end)
    stack.timeline.add("fault.injected", "VRRP dropped", at=clock.now() - 301)
    stack.timeline.add("fault.healed", "VRRP dropped", at=clock.now() - 102, took=2)
    if declared:
        stage.expect_two_holders(SimpleNamespace(title="VRRP dropped"))

    assert [(verdict.checker, verdict.outcome) for verdict in check_safety(stage)] == [(ONE_HOLDER, BROKEN)] * fails


@pytest.mark.parametrize("checker", [one_holder_outside_transitions, vip_is_not_held_twice])
def test_starvation_does_not_excuse_a_split_brain(checker):
    verdict = checker(split(Timeline(), -310, -10), TRANSITION)

    assert excuse_time_limit(verdict, "this machine was starved").outcome is BROKEN


def test_starvation_still_excuses_a_slow_failover():
    timeline = Timeline()
    for at, member, held in ((0, "lb1", True), (0, "lb2", False), (10, "lb1", False), (20, "lb2", True)):
        timeline.add("vip", VIP, "held" if held else "not held", at, member=member, held=held)
    verdict = one_holder_outside_transitions(timeline.events, TRANSITION)

    assert (verdict.outcome, excuse_time_limit(verdict, "starved").outcome) == (BROKEN, UNDECIDED)


def test_a_known_bug_is_blamed_only_while_no_setting_is_suspect(stack):
    bugs = find_known_bugs("Stopping all nodes on master shutdown since no synchronised mirror")

    def explain():
        error = InvariantNotUpheld("10 messages were lost")
        error.verdicts = (Verdict(BROKEN, LOSS, "10 messages were lost"),)
        return explain_by_known_bugs(stack, error, (BrokerBugs("rmq1", bugs),))

    assert "not of the files" in str(explain())
    stack.files[Symptom.HEALED] = unset = Location("rabbitmq.conf", 0, "cluster_partition_handling is not set")

    error = explain()
    assert (error.locations, error.known_defects) == ((unset,), ())
    assert "not of the files" not in str(error) and "a mirrored queue was stopped" in str(error)


UNSET_TICK_TIME = Location("rabbitmq.conf", 0, "net_ticktime is not set", rule="rabbitmq.default-ticktime")
RMQ2_NOT_RESUMED = (BrokerBugs("rmq2", (NOT_RESUMED,)),)


def test_other_suspects_remain_although_a_broker_did_not_resume(stack):
    no_check = Location("haproxy.cfg", 12, "server rmq1 rmq1:5672", rule="haproxy.no-check")
    error = InvariantNotUpheld("clients are not served")
    error.locations = (UNSET_TICK_TIME, no_check)

    explained = explain_by_known_bugs(stack, error, RMQ2_NOT_RESUMED)

    assert (explained.locations, explained.known_defects) == ((no_check,), ())


def test_tick_time_is_not_suspected_if_a_bug_kept_a_broker_from_resuming(stack):
    stack.files[Symptom.PARTITION] = unset = UNSET_TICK_TIME
    error = InvariantNotUpheld("the stack did not recover")
    error.locations = (unset,)

    explained = explain_by_known_bugs(stack, error, RMQ2_NOT_RESUMED)

    assert (explained.locations, explained.known_defects) == ((), (f"rmq2: {NOT_RESUMED.description}",))


def test_tick_time_remains_a_suspect_for_other_bugs(stack):
    error = InvariantNotUpheld("the stack did not recover")
    error.locations = (UNSET_TICK_TIME,)
    bugs = find_known_bugs("Global hang workaround: global state on rabbit@rmq1 seems broken")

    explained = explain_by_known_bugs(stack, error, (BrokerBugs("rmq1", bugs),))

    assert explained.locations == (UNSET_TICK_TIME,)
    assert "rmq1: the boot hangs" in str(explained)


def test_failed_check_keeps_its_suspect_although_a_broker_did_not_resume(stack):
    stack.files[Symptom.PARTITION] = unset = UNSET_TICK_TIME
    error = InvariantNotUpheld("clients waited for 70 s")
    error.verdicts = (Verdict(BROKEN, "outage", "clients waited for 70 s"),)

    explained = explain_by_known_bugs(stack, error, RMQ2_NOT_RESUMED)

    assert (explained.locations, explained.known_defects) == ((unset,), ())


def test_a_stack_without_mirroring_policies_gets_no_mirrored_queue(stack, monkeypatch):
    with lease(stack, "x", lambda: Chaos(stack.timeline)) as stage:
        monkeypatch.setattr(stage, "mirrored", lambda *_, **__: "mirrored")
        monkeypatch.setattr(stage, "quorum", lambda *_, **__: "quorum")
        assert stage.replicated("q") == "mirrored"
        stage.may_mirror = False
        assert (stage.replicated("q"), stage.series.has_mirrors, stack.series.has_mirrors) == ("quorum", False, True)


def test_the_planted_loss_drops_one_message_of_each_stream(monkeypatch):
    monkeypatch.setattr(sabotage, "ON", {"lose-one-per-stream"})
    monkeypatch.setattr(sabotage, "event", lambda *_, **__: None)
    stream = sabotage.create_ledger("").stream("s", "q")
    for number in range(5):
        stream.confirm(stream.attempt())
        stream.deliver(number, False)

    assert (Stream.of(stream.dump()).lost.count(), stream.missing().count(), stream.counts["delivered"]) == (1, 1, 5)
