"""The promise that the declared objects have survived all the faults of the run."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from pytest_rmqha.probes.definitions.declared_resources import judge_resources
from pytest_rmqha.testing import (
    Event,
    EventKind,
    require,
    scenario,
)

pytestmark = pytest.mark.rmq_requires("two_nodes")


@scenario(
    "G11",
    title="the declared definitions survive all faults of the run",
    situation="all faults healed (end of the run)",
    runs_with="end",
    traits=["after_faults", "every_shard", "no_fault"],
    on_servers=True,
    seconds=1,
    faults=[],
)
def test_declared_objects_remain_on_every_node_after_the_faults(resources, rmq_stack, rmq_diagnose):
    """After the faults, each node must see all its peers and have every permanent object in the definitions files."""
    faults = find_faults_since_build(rmq_stack.timeline.events)
    require(faults, "no fault has been injected into this stack; run this test after scenarios that inject one")
    judge_resources(resources, rmq_diagnose)


def find_faults_since_build(events: Sequence[Event]) -> list[Event]:
    """Return an event for each fault that has ended since the stack was last built."""
    build_times = [event.at for event in events if event.kind == EventKind.NOTE and event.subject == "stack"]
    built_at = max(build_times, default=0.0)
    return [event for event in events if event.kind == EventKind.FAULT_GONE and event.at > built_at]
