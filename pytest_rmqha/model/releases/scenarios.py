"""The expected outcome of each scenario on a release series, as shown by ``--rmq-plan``.

It holds for the reference stack, because a user's settings are only read once their stack is running.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from pytest_rmqha.model.releases.partitions import expect_partial_partition, expect_partition
from pytest_rmqha.model.releases.queues import expect_promotion
from pytest_rmqha.model.releases.series import Expectation, Series

# The mirroring policies that the scenarios use.
MIRRORED = {"ha-mode": "all", "ha-promote-on-failure": "when-synced", "ha-promote-on-shutdown": "when-synced"}
ALWAYS_PROMOTES = {"ha-mode": "nodes", "ha-promote-on-failure": "always", "ha-promote-on-shutdown": "always"}
DEFAULT_PROMOTION = {"ha-mode": "all"}
PROMOTES_ON_FAILURE = {"ha-mode": "all", "ha-promote-on-failure": "always"}
WAITS_ON_FAILURE = {"ha-mode": "all", "ha-promote-on-failure": "when-synced"}
PROMOTES_ON_SHUTDOWN = {"ha-mode": "all", "ha-promote-on-shutdown": "always"}

ExpectedParts = Mapping[str, Expectation]
"""The expectation for each part of a scenario, by the name under which the plan shows that part."""


def _expect_new_leader(series: Series, ends: str) -> ExpectedParts:
    """Return the outcome for replicated queues whose leader's node ``ends`` with a "crash" or a "shutdown"."""
    parts = {}
    if series.has_mirrors:
        parts["mirrored"] = expect_promotion(series, "classic", MIRRORED, ends=ends)
    parts["quorum"] = expect_promotion(series, "quorum", policy={}, ends=ends)
    return parts


def _expect_lost_majority(series: Series) -> ExpectedParts:
    return {"quorum": expect_promotion(series, "quorum", policy={}, majority=False)}


def _expect_unmirrored(series: Series) -> ExpectedParts:
    parts = {"durable": expect_promotion(series, "classic", policy={})}
    if series.allows_transient_queues:
        parts["not durable"] = expect_promotion(series, "classic", policy={}, durable=False)
    return parts


def _expect_synced_mirror(series: Series) -> ExpectedParts:
    return {"synced": expect_promotion(series, "classic", ALWAYS_PROMOTES, ends="shutdown")}


def _expect_unsynced_mirror(series: Series, policy: Mapping[str, object], ends: str) -> ExpectedParts:
    return {"unsynced": expect_promotion(series, "classic", policy, ends=ends, synced=False)}


def _expect_both_sides(series: Series, strategy: str) -> ExpectedParts:
    return {
        "the minority": expect_partition(series, strategy, "minority"),
        "the majority": expect_partition(series, strategy, "majority"),
    }


def _expect_separated_pair(series: Series) -> ExpectedParts:
    return {"the pair": expect_partial_partition(series, "pause_minority")}


EXPECTATIONS: Mapping[str, Callable[[Series], ExpectedParts]] = {
    # Node failures
    "leader_killed": partial(_expect_new_leader, ends="crash"),
    "leader_stopped": partial(_expect_new_leader, ends="shutdown"),
    "majority_lost": _expect_lost_majority,
    "unmirrored": _expect_unmirrored,
    # Synchronisation of mirrors
    "unsynced_restart": partial(_expect_unsynced_mirror, policy=ALWAYS_PROMOTES, ends="shutdown"),
    "synced_restart": _expect_synced_mirror,
    "promotes_on_failure": partial(_expect_unsynced_mirror, policy=PROMOTES_ON_FAILURE, ends="crash"),
    "waits_on_failure": partial(_expect_unsynced_mirror, policy=WAITS_ON_FAILURE, ends="crash"),
    "waits_on_shutdown": partial(_expect_unsynced_mirror, policy=DEFAULT_PROMOTION, ends="shutdown"),
    "promotes_on_shutdown": partial(_expect_unsynced_mirror, policy=PROMOTES_ON_SHUTDOWN, ends="shutdown"),
    "failure_overrides_shutdown": partial(
        _expect_unsynced_mirror, policy=PROMOTES_ON_SHUTDOWN | WAITS_ON_FAILURE, ends="shutdown"
    ),
    # Partitions
    "ignore": partial(_expect_both_sides, strategy="ignore"),
    "pause_minority": partial(_expect_both_sides, strategy="pause_minority"),
    "autoheal": partial(_expect_both_sides, strategy="autoheal"),
    "partial_partition": _expect_separated_pair,
}
"""The function that gives a scenario's expectations, by the name in its ``expects``."""


def split_parameters(nodeid: str) -> tuple[str, str]:
    """Split ``t.py::test_a[x]`` before ``[x]``. A parameter may contain ``::``, and a path may contain ``[``."""
    end_of_path = max(nodeid.find("::"), 0)
    bracket = nodeid.find("[", end_of_path)
    return (nodeid, "") if bracket < 0 else (nodeid[:bracket], nodeid[bracket:])


def describe_test(nodeid: str) -> str:
    """Return a test's name as a sentence, followed by its parameters."""
    function, parameters = split_parameters(nodeid)
    name = function.rpartition("::")[2]
    sentence = name.removeprefix("test_").replace("_", " ")
    return f"{sentence} {parameters}" if parameters else sentence


def describe_expectations(name: str, series: Series) -> list[str]:
    """Return the expected outcome and reason for each part of a scenario whose ``expects`` is ``name``."""
    if name not in EXPECTATIONS:
        return []

    descriptions = []
    for part, expectation in EXPECTATIONS[name](series).items():
        outcome = expectation.outcome.replace("_", " ")
        descriptions.append(f"{part}: {outcome} ({expectation.reason})")
    return descriptions
