"""The expected outcome of each scenario on a release series, as shown by ``--rmq-plan``.

It holds for the reference stack, because a user's settings are only read once their stack is running.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pytest_rmqha.expectations import Expectation, Series, expect_partial_partition, expect_partition, expect_promotion

MIRRORED = {"ha-mode": "all", "ha-promote-on-failure": "when-synced", "ha-promote-on-shutdown": "when-synced"}
UNSAFE = {"ha-mode": "nodes", "ha-promote-on-failure": "always", "ha-promote-on-shutdown": "always"}
PLAIN = {"ha-mode": "all"}
TO_UNSYNCED: Mapping[str, tuple[Mapping[str, object], str]] = {
    "S1": (UNSAFE, "shutdown"),
    "S4": ({**PLAIN, "ha-promote-on-failure": "always"}, "crash"),
    "S5": ({**PLAIN, "ha-promote-on-failure": "when-synced"}, "crash"),
    "S6": (PLAIN, "shutdown"),
    "S7": ({**PLAIN, "ha-promote-on-shutdown": "always"}, "shutdown"),
    "S8": ({**PLAIN, "ha-promote-on-shutdown": "always", "ha-promote-on-failure": "when-synced"}, "shutdown"),
}
"""The scenarios in which no mirror is synchronised, each with its policy and with how the leader's node ends."""

Expect = Callable[[Series], Mapping[str, Expectation]]
"""Returns the expectation for each part of a scenario, by the name under which the plan shows that part."""


def _expect_new_leader(how: str) -> Expect:
    def expect(series: Series) -> Mapping[str, Expectation]:
        parts = {}
        if series.has_mirrors:
            parts["mirrored"] = expect_promotion(series, "classic", MIRRORED, ends=how)
        parts["quorum"] = expect_promotion(series, "quorum", {}, ends=how)
        return parts

    return expect


def _expect_unsynced(policy: Mapping[str, object], how: str) -> Expect:
    return lambda series: {"unsynced": expect_promotion(series, "classic", policy, ends=how, synced=False)}


def _expect_both_sides(strategy: str) -> Expect:
    return lambda series: {f"the {side}": expect_partition(series, strategy, side) for side in ("minority", "majority")}


def _expect_unmirrored(series: Series) -> Mapping[str, Expectation]:
    parts = {"durable": expect_promotion(series, "classic", {})}
    if series.allows_transient_queues:
        parts["not durable"] = expect_promotion(series, "classic", {}, durable=False)
    return parts


EXPECTATIONS: Mapping[str, Expect] = {
    **{name: _expect_new_leader("crash") for name in ("N1", "N4", "N5", "N7")},
    **{name: _expect_new_leader("shutdown") for name in ("N2", "N14")},
    **{name: _expect_unsynced(policy, how) for name, (policy, how) in TO_UNSYNCED.items()},
    "N13": lambda series: {"quorum": expect_promotion(series, "quorum", {}, majority=False)},
    "N15": _expect_unmirrored,
    "S2": lambda series: {"synced": expect_promotion(series, "classic", UNSAFE, ends="shutdown")},
    "P1": _expect_both_sides("ignore"),
    "P2": _expect_both_sides("pause_minority"),
    "P3": _expect_both_sides("pause_minority"),
    "P4": _expect_both_sides("autoheal"),
    "P5": _expect_both_sides("autoheal"),
    "P7": lambda series: {"the pair": expect_partial_partition(series, "pause_minority")},
}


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
