"""Scenarios with one planted defect each, and their twins without it. Only test_sabotage.py runs them."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Callable
from typing import Any

import pytest

from conftest import replaced
from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.availability.availability import publishing_stalls_for_at_most
from pytest_rmqha.checkers.availability.vip import one_holder_outside_transitions
from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.messages.ordering import order_is_kept
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.client import sabotage
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.faults.node import killed
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History
from tests.support import planted_defects as defects

pytestmark = pytest.mark.rmq_scenario("N1")
ENOUGH = sabotage.AT + 150
ATTEMPTS: list[Stage] = []


def ordinary_load(stage: Stage, until: Callable[[], bool] = lambda: True) -> None:
    """Verify a workload that runs ``until`` the defect has struck, because deliveries may lag behind confirms."""
    workload = stage.workload(stage.mirrored("ha.load"), rate=300)
    stream = workload.stream_of("ha.load")

    with workload.running(progress_within=seconds(6)):
        await_match(
            lambda: workload.progress()[stream][0],
            lambda confirmed: confirmed > ENOUGH,
            what=f"{ENOUGH} confirms",
            within=seconds(10),
        )
        await_match(until, bool, what="the planted defect's strike", within=seconds(10))

    verify(
        workload.history, nothing_confirmed_is_lost, nothing_comes_from_nowhere, redeliveries_are_flagged, order_is_kept
    )


def ordinary_kill(stage: Stage) -> None:
    victim = stage.cluster.nodes[2]
    workload = stage.workload(stage.mirrored("ha.load", home=victim))
    fault = dataclasses.replace(killed(stage.cluster, victim), within=seconds(5))

    with workload.running(), stage.chaos.inject(fault):
        stage.cluster.await_leader("ha.load", other_than=victim, within=seconds(15))

    # Undecided unless the client's times overlap the fault on pytest's shifted clock.
    verify(workload.history, nothing_confirmed_is_lost, publishing_stalls_for_at_most(seconds(60)))


def ordinary_cut(stage: Stage) -> None:
    victim = stage.cluster.nodes[2]
    workload = stage.workload(stage.mirrored("ha.load"))
    fault = dataclasses.replace(
        isolated(stage.cluster, stage.links, victim), within=seconds(5), gone_within=seconds(15)
    )

    with workload.running(), stage.chaos.inject(fault):
        await_match(victim.answers, lambda answers: not answers, what=f"{victim} paused", within=seconds(10))

    verify(workload.history, nothing_confirmed_is_lost)


def ordinary_vip(stage: Stage) -> None:
    started_at = clock.now()
    await_match(
        lambda: clock.now() - started_at, lambda passed: passed > 5, what="five seconds of watching", within=seconds(9)
    )

    window = (stage.started, clock.now())
    judge(one_holder_outside_transitions(stage.timeline.events, seconds(2), window=window))


def test_the_ordinary_load(rmq_stage: Stage) -> None:
    ordinary_load(rmq_stage)


def test_the_ordinary_kill(rmq_stage: Stage) -> None:
    ordinary_kill(rmq_stage)


def test_the_ordinary_cut(rmq_stage: Stage) -> None:
    ordinary_cut(rmq_stage)


def test_the_ordinary_vip(rmq_stage: Stage) -> None:
    ordinary_vip(rmq_stage)


def test_a_kill_that_has_no_effect(rmq_stage: Stage) -> None:
    with replaced(*defects.KILL_IGNORED):
        ordinary_kill(rmq_stage)


def test_a_cut_whose_api_answers_500(rmq_stage: Stage) -> None:
    with replaced(*defects.PROXY_ANSWERS_500):
        ordinary_cut(rmq_stage)


def test_a_cut_that_reports_success_and_does_nothing(rmq_stage: Stage) -> None:
    with replaced(*defects.PROXY_CHANGES_IGNORED):
        ordinary_cut(rmq_stage)


def test_a_cut_that_reports_success_and_closes_nothing(rmq_stage: Stage) -> None:
    """``swallow`` is disabled too: lifting it closes connections for an instant, which a cluster may not survive."""
    with replaced(*defects.PROXY_CLOSE_IGNORED), replaced(*defects.SWALLOW_IGNORED):
        ordinary_cut(rmq_stage)


def test_a_heal_that_has_no_effect(rmq_stage: Stage) -> None:
    with replaced(*defects.PROXY_ENABLE_IGNORED):
        ordinary_cut(rmq_stage)


def test_a_load_that_never_publishes(rmq_stage: Stage, in_the_client: Any) -> None:
    ordinary_load(rmq_stage, until=in_the_client("never-publish"))


def test_a_consumer_that_stalls(rmq_stage: Stage, in_the_client: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    # This consumer's session is alive, so its messages never return, however long the clean-up waits for them.
    monkeypatch.setattr("pytest_rmqha.workload.outstanding.DEAD_SESSION_BUDGET", seconds(3))
    ordinary_load(rmq_stage, until=in_the_client("stall-consumer"))


def test_a_broker_that_loses_a_message(rmq_stage: Stage, in_the_client: Any) -> None:
    ordinary_load(rmq_stage, until=in_the_client("lose-one"))


def test_a_broker_that_invents_a_message(rmq_stage: Stage, in_the_client: Any) -> None:
    ordinary_load(rmq_stage, until=in_the_client("invent-one"))


def test_a_broker_that_duplicates_without_the_flag(rmq_stage: Stage, in_the_client: Any) -> None:
    ordinary_load(rmq_stage, until=in_the_client("duplicate-unflagged"))


def test_a_broker_that_reorders_a_message(rmq_stage: Stage, in_the_client: Any) -> None:
    ordinary_load(rmq_stage, until=in_the_client("reorder-one"))


def test_a_ledger_that_records_nothing(rmq_stage: Stage, in_the_client: Any) -> None:
    ordinary_load(rmq_stage, until=in_the_client("deaf-ledger"))


def test_a_vip_held_twice(rmq_stage: Stage) -> None:
    vip = rmq_stage.vip
    other = vip.other(vip.holder())
    address = (f"{vip.address}/24", "dev", "eth0")
    other.service_control.must(other.service, "ip", "addr", "add", *address)
    try:
        ordinary_vip(rmq_stage)
    finally:
        other.service_control.must(other.service, "ip", "addr", "del", *address)


def test_a_request_that_times_out_before_the_fault(rmq_stage: Stage) -> None:
    """Only the first attempt gives the management API too little time."""
    ATTEMPTS.append(rmq_stage)
    if len(ATTEMPTS) == 1:
        rmq_stage.cluster.nodes[0].api.get("definitions", timeout=1e-6)
    ordinary_load(rmq_stage)


def test_a_checker_with_an_empty_history(rmq_stage: Stage) -> None:
    verify(History(streams=()), nothing_confirmed_is_lost)


def test_a_scenario_that_asserts_nothing(rmq_stage: Stage) -> None:
    rmq_stage.cluster.declare("nothing.is.asked.of.it")


def test_a_broker_that_crashes_and_restarts(rmq_stage: Stage) -> None:
    victim = rmq_stage.cluster.nodes[2]
    workload = rmq_stage.workload(rmq_stage.mirrored("ha.load"))

    with workload.running():
        victim.service_control.must(victim.service, "sh", "-c", "kill -KILL $(pidof beam.smp)")
        await_match(victim.answers, lambda answers: not answers, what=f"{victim} dead", within=seconds(5))
        rmq_stage.cluster.await_rejoined(victim)

    verify(workload.history, nothing_confirmed_is_lost)


def test_a_watcher_that_died(rmq_stage: Stage, rmq_stack: Any) -> None:
    watch = rmq_stack.watchers.running[0]
    with replaced(*defects.build_fatal_probe(watch)):
        await_match(lambda: watch.is_stalled, bool, what="the watcher dead", within=seconds(5))
    ordinary_load(rmq_stage)


def test_a_clock_that_steps(rmq_stage: Stage) -> None:
    def step() -> bool:
        before = time.monotonic
        time.monotonic = lambda: before() + 2  # never undone: a monotonic clock never goes back
        return True

    ordinary_load(rmq_stage, until=step)


def test_a_client_that_dies(rmq_stage: Stage, in_the_client: Any) -> None:
    ordinary_load(rmq_stage, until=in_the_client("die-mid-scenario"))
