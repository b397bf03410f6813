"""Chapter 4 on the ``1node`` topology: what a single broker retains across a stop, a kill, stop_app and a restart."""

from __future__ import annotations

import pytest
from experiments.restart.durability import KEPT, Objects, kept_by
from experiments.restart.single_node import (
    PERSISTENT,
    TRANSIENT,
    SingleNodeRestart,
    the_only_broker_is_killed,
    the_only_broker_is_restarted,
    the_only_broker_is_stopped,
    the_only_brokers_application_is_stopped,
)
from limits import check
from oracle import build_checkers, require

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import COLD_START

pytestmark = pytest.mark.rmq_requires("single", "quorum")


@pytest.mark.rmq_scenario("B13")
def test_a_stopped_single_broker_keeps_durable_objects_and_persistent_messages_only(observe, budget, blamed, line):
    seen = observe(the_only_broker_is_stopped)

    judge(*check_durability(seen, kept_by(line)))
    verify(seen.history, *build_checkers(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_killed_single_broker_keeps_durable_objects_and_persistent_messages_only(observe, budget, blamed, line):
    seen = observe(the_only_broker_is_killed)

    judge(*check_durability(seen, kept_by(line)))
    verify(seen.history, *build_checkers(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_stop_app_of_the_single_broker_keeps_durable_objects_and_persistent_messages_only(
    observe, budget, blamed, line
):
    seen = observe(the_only_brokers_application_is_stopped)

    judge(*check_durability(seen, kept_by(line)))
    verify(seen.history, *build_checkers(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_restarted_single_broker_keeps_durable_objects_and_persistent_messages_only(observe, budget, blamed, line):
    seen = observe(the_only_broker_is_restarted)

    judge(*check_durability(seen, kept_by(line)))
    verify(seen.history, *build_checkers(budget, COLD_START, blamed))


def check_durability(seen: SingleNodeRestart, durable: Objects = KEPT) -> tuple[Verdict, ...]:
    """Check objects, messages and queue states as B12 does. Raise NoVerdict if anything was missing before the fault.

    The messages of the non-durable queue disappear with it, which ``objects_kept`` covers.
    """
    counts = {
        "persistent.durable": (PERSISTENT, PERSISTENT),
        "transient.durable": (TRANSIENT, 0),
        "persistent.quorum": (PERSISTENT, PERSISTENT),
        "transient.quorum": (TRANSIENT, TRANSIENT),
    }
    objects = 8 if seen.non_durable_queue else 5
    require(
        len(seen.objects_before) == objects and seen.objects_before > KEPT,
        f"expected {objects} objects before the fault, found {format_names(seen.objects_before)}",
    )
    published = {stream: confirmed for stream, (confirmed, _) in counts.items()}
    if seen.non_durable_queue:
        published["persistent.nondurable"] = PERSISTENT
    for stream, confirmed in published.items():
        count = seen.arrived[stream][0]
        require(count == confirmed, f"{count} of {confirmed} {stream} messages were confirmed")
    delivered = {stream: seen.arrived[stream][1] for stream in counts}
    expected = {stream: left for stream, (_, left) in counts.items()}
    running = {name for name, state in seen.states.items() if state == "running"}
    missing = seen.durable - running
    found = f"objects after the restart: {format_names(seen.objects_after)}; expected {format_names(durable)}"
    states = f"every durable queue must be running; not running: {format_names(missing)}"
    if missing:
        states += f" (states: {format_names({name: state or 'unknown' for name, state in seen.states.items()})})"
    return (
        observed("objects_kept", seen.objects_after == durable, found),
        observed(
            "messages_kept",
            delivered == expected,
            f"delivered: {format_names(delivered)}; expected {format_names(expected)}",
        ),
        check("every_queue_runs", not missing, states, timed=not seen.states or missing <= set(seen.states)),
    )
