"""The expected outcome of each scenario on a release series, as shown by ``--rmq-plan``.

It holds for the reference stack, because a user's settings are only read once their stack is running.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from pytest_rmqha.model.expectations import (
    Expectation,
    Series,
    expect_partial_partition,
    expect_partition,
    expect_promotion,
)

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
    "N1": partial(_expect_new_leader, ends="crash"),
    "N2": partial(_expect_new_leader, ends="shutdown"),
    "N4": partial(_expect_new_leader, ends="crash"),
    "N5": partial(_expect_new_leader, ends="crash"),
    "N7": partial(_expect_new_leader, ends="crash"),
    "N13": _expect_lost_majority,
    "N14": partial(_expect_new_leader, ends="shutdown"),
    "N15": _expect_unmirrored,
    # Synchronisation of mirrors
    "S1": partial(_expect_unsynced_mirror, policy=ALWAYS_PROMOTES, ends="shutdown"),
    "S2": _expect_synced_mirror,
    "S4": partial(_expect_unsynced_mirror, policy=PROMOTES_ON_FAILURE, ends="crash"),
    "S5": partial(_expect_unsynced_mirror, policy=WAITS_ON_FAILURE, ends="crash"),
    "S6": partial(_expect_unsynced_mirror, policy=DEFAULT_PROMOTION, ends="shutdown"),
    "S7": partial(_expect_unsynced_mirror, policy=PROMOTES_ON_SHUTDOWN, ends="shutdown"),
    "S8": partial(_expect_unsynced_mirror, policy=PROMOTES_ON_SHUTDOWN | WAITS_ON_FAILURE, ends="shutdown"),
    # Partitions
    "P1": partial(_expect_both_sides, strategy="ignore"),
    "P2": partial(_expect_both_sides, strategy="pause_minority"),
    "P3": partial(_expect_both_sides, strategy="pause_minority"),
    "P4": partial(_expect_both_sides, strategy="autoheal"),
    "P5": partial(_expect_both_sides, strategy="autoheal"),
    "P7": _expect_separated_pair,
}
"""The function that gives a scenario's expectations, by the scenario's id in the catalogue."""


def describe_test(nodeid: str) -> str:
    """Return a test's name as a sentence, followed by its parameters."""
    name, _, parameters = nodeid.rpartition("::")[2].partition("[")
    sentence = name.removeprefix("test_").replace("_", " ")
    return f"{sentence} [{parameters}" if parameters else sentence


def describe_expectations(name: str, series: Series) -> list[str]:
    """Return the expected outcome and reason for each part of a scenario, or nothing if it has no expectation."""
    if name not in EXPECTATIONS:
        return []

    descriptions = []
    for part, expectation in EXPECTATIONS[name](series).items():
        outcome = expectation.outcome.replace("_", " ")
        descriptions.append(f"{part}: {outcome} ({expectation.reason})")
    return descriptions
