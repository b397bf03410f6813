"""The estimated duration of an experiment, and the source of the estimate."""

from __future__ import annotations

import pytest

from pytest_rmqha.results.runs.estimates import (
    BRING_UP,
    BY_PROFILE,
    Adjustment,
    Estimate,
    Estimates,
    estimate_without_history,
    minutes,
)
from pytest_rmqha.scenarios.experiment import experiment, get_declaration
from pytest_rmqha.settings.options import PROFILES
from tests.support.manifests import manifest, parse, scenario


def estimate_from(
    *manifests: dict[str, object], declared: float | None = None, nodeids: tuple[str, ...] = ("a", "b")
) -> Estimate:
    return Estimates([parse(document) for document in manifests], topology="3node", version="3.10").of(
        nodeids, estimate_without_history(declared, "gate")
    )


def test_estimate_sums_the_tests_of_an_experiment_without_the_bring_up() -> None:
    run = manifest(
        "run-1", scenario("a", seconds=80), scenario("c", seconds=5), scenario("b", seconds=1), bring_up_seconds=45
    )
    assert estimate_from(run) == Estimate(36, "measured in run-1")
    assert estimate_from(run, nodeids=("c",)) == Estimate(5, "measured in run-1")


def test_estimate_comes_from_the_newest_run_with_the_experiment() -> None:
    newest, older = manifest("new", scenario("c")), manifest("old", scenario("z"), scenario("b", seconds=7))
    assert estimate_from(newest, older) == Estimate(7, "measured in old")


def test_failed_experiments_and_other_stacks_are_ignored() -> None:
    failing = manifest("red", scenario("a", "failed", seconds=300))
    other = manifest("other", scenario("a", seconds=300), settings={"version": "4.3"})
    assert estimate_from(failing, other) == Estimate(BY_PROFILE["gate"], "default")
    assert estimate_from(failing, other, declared=10) == Estimate(10, "declared")


def test_bring_up_is_measured_or_from_the_table() -> None:
    assert Estimates([], topology="3node", version="4.3").bring_up() == Estimate(BRING_UP, "default")
    assert Estimates([], topology="3node", version="3.10").bring_up() == Estimate(1.2 * BRING_UP, "default")
    runs = [manifest("up", bring_up_seconds=31.0)]
    assert Estimates([parse(document) for document in runs], topology="3node", version="3.10").bring_up() == Estimate(
        31, "measured in up"
    )


def test_every_profile_has_a_default() -> None:
    assert {name: estimate_without_history(None, name).seconds for name in PROFILES} == BY_PROFILE


def test_duration_decorator_returns_the_same_function() -> None:
    def restart(stage: object) -> None: ...

    assert get_declaration(restart).get_seconds(None) is None
    assert experiment(seconds=60, variant_seconds={"slow": 73})(restart) is restart
    assert [get_declaration(restart).get_seconds(variant) for variant in (None, "other", "slow")] == [60, 60, 73]


def test_minutes_are_formatted_consistently() -> None:
    assert [minutes(33), minutes(541)] == ["0.6 min", "9.0 min"]


def test_only_shipped_durations_are_longer_before_4_0():
    declared = estimate_without_history(40, "gate")
    estimates_3_13, estimates_4_3 = (Estimates([], topology="3node", version=version) for version in ("3.13", "4.3"))

    assert estimates_3_13.of(["suites/test_1.py::test_a"], declared).seconds == 48
    assert estimates_4_3.of(["suites/test_1.py::test_a"], declared).seconds == 40
    assert estimates_3_13.of(["tests/test_mine.py::test_a"], declared).seconds == 40


def test_waits_are_added_to_shipped_durations_and_are_not_scaled():
    estimates = Estimates([], topology="3node", version="3.13")
    declared = estimate_without_history(40, "gate")

    assert estimates.of(["suites/a"], declared, Adjustment(waits=60)) == Estimate(108, "adjusted to this run")
    assert estimates.of(["tests/a"], declared, Adjustment(waits=60)) == declared


@pytest.mark.parametrize(
    ("outcome", "digest", "is_expected_to_fail", "is_used"),
    [
        ("failed", "abc", False, True),
        ("failed", "edited", True, True),
        ("failed", "edited", False, False),
        ("passed", "abc", True, True),
        ("passed", "edited", True, False),
        ("undecided", "abc", True, False),
    ],
)
def test_earlier_run_counts_on_the_same_files_or_with_the_expected_outcome(
    outcome, digest, is_expected_to_fail, is_used
):
    run = parse(manifest("earlier", scenario("a", outcome, seconds=300), config_digest="abc"))
    estimates = Estimates([run], topology="3node", version="3.10", config_digest=digest)

    adjustment = Adjustment(is_expected_to_fail=is_expected_to_fail)
    estimate = estimates.of(["a"], estimate_without_history(10, "gate"), adjustment)

    assert estimate.seconds == (300 if is_used else 10)


def test_earlier_run_is_ignored_if_the_test_that_ran_the_experiment_did_not_apply():
    left_out = [{"nodeid": "a", "ids": ["G22"], "reason": "requires an MQTT port", "code": "not_applicable"}]
    run = manifest("earlier", scenario("b", seconds=0.01), left_out=left_out)

    assert estimate_from(run, declared=12) == Estimate(12, "declared")


@pytest.mark.parametrize(("folder", "source"), [("suites", "measured in old"), ("tests", "default")])
def test_only_a_shipped_test_keeps_its_duration_when_its_file_moves(folder: str, source: str) -> None:
    run = manifest("old", scenario(f"{folder}/test_1_node_failure.py::test_kill"))

    assert estimate_from(run, nodeids=(f"{folder}/node_failure/test_kill.py::test_kill",)).source == source
