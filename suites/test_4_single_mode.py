"""Chapter 4 on the ``1node`` topology: what a stop, a kill, a stop_app and a restart of the single mode keep."""

from __future__ import annotations

import limits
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
from oracle import tried, universal

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import COLD_START

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("single", "quorum")


@pytest.mark.rmq_scenario("B13")
def test_a_stopped_single_broker_keeps_durable_objects_and_persistent_messages_only(observe, budget, blamed, line):
    seen = observe(the_only_broker_is_stopped)

    judge(*what_it_keeps(seen, kept_by(line)))
    verify(seen.history, *universal(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_killed_single_broker_keeps_durable_objects_and_persistent_messages_only(observe, budget, blamed, line):
    seen = observe(the_only_broker_is_killed)

    judge(*what_it_keeps(seen, kept_by(line)))
    verify(seen.history, *universal(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_stop_app_of_the_single_broker_keeps_durable_objects_and_persistent_messages_only(
    observe, budget, blamed, line
):
    seen = observe(the_only_brokers_application_is_stopped)

    judge(*what_it_keeps(seen, kept_by(line)))
    verify(seen.history, *universal(budget, COLD_START, blamed))


@pytest.mark.rmq_scenario("B13")
def test_a_restarted_single_broker_keeps_durable_objects_and_persistent_messages_only(observe, budget, blamed, line):
    seen = observe(the_only_broker_is_restarted)

    judge(*what_it_keeps(seen, kept_by(line)))
    verify(seen.history, *universal(budget, COLD_START, blamed))


def what_it_keeps(seen: SingleNodeRestart, durable: Objects = KEPT) -> tuple[Verdict, ...]:
    """B12's table for one broker: objects, messages, and that the queues run. No verdict where one was not there before.

    What lay in the queue that is not durable is gone with its queue, of which ``objects_kept`` speaks.
    """
    wanted = {
        "persistent.durable": (PERSISTENT, PERSISTENT),
        "transient.durable": (TRANSIENT, 0),
        "persistent.quorum": (PERSISTENT, PERSISTENT),
        "transient.quorum": (TRANSIENT, TRANSIENT),
    }
    objects = 8 if seen.non_durable_queue else 5
    tried(
        len(seen.objects_before) == objects and seen.objects_before > KEPT,
        f"it had {format_names(seen.objects_before)}",
    )
    due_before = {stream: confirmed for stream, (confirmed, _) in wanted.items()}
    if seen.non_durable_queue:
        due_before["persistent.nondurable"] = PERSISTENT
    for stream, confirmed in due_before.items():
        tried(
            seen.arrived[stream][0] == confirmed, f"{seen.arrived[stream][0]} of {confirmed} of {stream} were confirmed"
        )
    kept = {stream: seen.arrived[stream][1] for stream in wanted}
    due = {stream: left for stream, (_, left) in wanted.items()}
    running = {name for name, state in seen.states.items() if state == "running"}
    return (
        observed(
            "objects_kept",
            seen.objects_after == durable,
            f"objects {format_names(seen.objects_after)}; {format_names(durable)} had to be",
        ),
        observed("messages_kept", kept == due, f"kept {kept}; it had to be {due}"),
        observed(
            "every_queue_runs",
            not (missing := seen.durable - running),
            f"running {format_names(running)}"
            + (f"; not running {format_names(missing)}, of states {format_names(seen.states)}" if missing else ""),
        ),
    )
