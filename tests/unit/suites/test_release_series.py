"""Differences between release series in queue types, broker responses and the default publisher."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_rmqha.backends.clients.http import NO_RESPONSE
from pytest_rmqha.backends.clients.queue_depth import QueueTimeout
from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord, Strike
from pytest_rmqha.client.amqp.stall import CONSUMER, PUBLISHER
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.clients import default_publisher
from pytest_rmqha.probes.queues import unreplicated_queues
from pytest_rmqha.probes.queues.failover import check_leader_was_in_sync
from pytest_rmqha.stack.node import read_partition_strategy
from pytest_rmqha.workload.history import Connect, History, TrafficGap
from tests.support.doubles.fakes import World
from tests.support.stages import make_stage, stub

REFUSED = "(404, \"NOT_FOUND - home node 'rabbit@rmq2' of durable queue 'plain' is down or inaccessible\")"


def check_new_leader(index: int, version: str) -> Verdict:
    """Check the node with this index as the new leader, where only the second was synchronised."""
    nodes = World().nodes
    return check_leader_was_in_sync(nodes[index], frozenset({nodes[1].name}), Series(version))


@pytest.mark.parametrize(("version", "wording"), [("3.10", "was promoted"), ("4.3", "was elected")])
def test_verdict_says_how_the_series_keeps_the_promise(version: str, wording: str) -> None:
    verdict = check_new_leader(1, version)

    assert verdict.outcome is Outcome.HELD
    assert wording in verdict.reason


@pytest.mark.parametrize("version", ["3.10", "4.3"])
def test_expected_behaviour_does_not_excuse_a_failure(version: str) -> None:
    assert check_new_leader(2, version).outcome is Outcome.BROKEN


@pytest.mark.parametrize(
    ("answer", "may_be_silent", "out_of_reach"),
    [
        (REFUSED, False, True),
        (REFUSED, True, True),
        (QueueTimeout("no response"), True, True),
        (ToolFailed("no response"), True, False),
        (f"PUT http://198.18.40.40:15672/api/queues/v/plain: {NO_RESPONSE}", True, True),
        (QueueTimeout("no response"), False, False),
        ("accepted", True, False),
        ("(406, 'PRECONDITION_FAILED - inequivalent arg')", True, False),
    ],
)
def test_unavailable_queue_needs_a_named_refusal_or_an_allowed_timeout(
    answer: str | Exception, may_be_silent: bool, out_of_reach: bool
) -> None:
    response = unreplicated_queues.describe_failure(answer) if isinstance(answer, Exception) else answer

    assert unreplicated_queues.is_out_of_reach(response, may_be_silent=may_be_silent) is out_of_reach


@pytest.mark.parametrize(
    ("output", "strategy"),
    [("pause_minority\n", "pause_minority"), ("{pause_if_all_down,[rabbit@a],ignore}\n", "pause_if_all_down")],
)
def test_partition_strategy_is_parsed_from_erlang_output(output: str, strategy: str) -> None:
    assert read_partition_strategy(lambda _: output) == strategy


def test_default_publishers_outage_is_measured_separately_from_the_fault() -> None:
    history = History(
        streams=(),
        gaps=(
            TrafficGap(PUBLISHER, "publish", 1.0, 9.0),
            TrafficGap(PUBLISHER, "publish", 100.0, 104.0),
            TrafficGap(CONSUMER, "deliver", 100.0, 140.0),
        ),
        connects=(Connect(PUBLISHER, 50.0, 0.1, True), Connect(PUBLISHER, 102.0, 0.1, True)),
    )

    def summarise(*, hits_leader: bool) -> Any:
        kill = Strike(title="killed", start=100.0, healed=110.0, gone=120.0, hits_leader=hits_leader)
        record = OrdinaryRecord(history=history, heartbeat=20, strikes=(kill,))
        stage = make_stage()
        stub(stage, "collect_ordinary_clients", return_value=record)
        return default_publisher.summarise(stage)

    summary = summarise(hits_leader=True)

    assert (summary.outage, summary.connected_again, summary.served_at_last) == (4.0, 1, True)
    assert summarise(hits_leader=False) is None
