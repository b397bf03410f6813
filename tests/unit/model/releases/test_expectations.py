"""The expected behaviour of each release series. Each case comes from the catalogue or a cited document."""

from __future__ import annotations

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.releases.partitions import PartitionOutcome, expect_partial_partition, expect_partition
from pytest_rmqha.model.releases.queues import QueueOutcome, expect_promotion
from pytest_rmqha.model.releases.scenarios import describe_expectations, describe_test
from pytest_rmqha.model.releases.series import Series, find_series
from pytest_rmqha.scenarios.catalogue import CATALOGUE

ALL = {"ha-mode": "all"}


@pytest.mark.parametrize(
    ("series", "mirrors", "ram", "store", "limit", "strategies"),
    [
        ("3.8", True, True, "mnesia", None, True),
        ("3.10", True, True, "mnesia", None, True),
        ("3.13", True, True, "mnesia", None, True),
        ("4.0", False, True, "mnesia", 20, True),
        ("4.1", False, True, "mnesia", 20, True),
        ("4.2", False, False, "khepri", 20, False),
        ("4.3", False, False, "khepri", 20, False),
    ],
)
def test_supported_series_are_listed(
    series: str, mirrors: bool, ram: bool, store: str, limit: int | None, strategies: bool
) -> None:
    parsed = Series(series)

    assert (parsed.has_mirrors, parsed.has_ram_nodes, parsed.store) == (mirrors, ram, store)
    assert (parsed.delivery_limit, parsed.has_partition_strategies) == (limit, strategies)
    assert parsed.metadata_needs_majority is (store == "khepri")


@pytest.mark.parametrize(
    ("series", "answers"), [("3.8", True), ("3.10", True), ("3.11", False), ("3.12", False), ("4.3", False)]
)
def test_request_for_a_classic_queue_of_a_dead_broker_may_block_from_3_11(series: str, answers: bool) -> None:
    assert Series(series).answers_for_dead_homes is answers


def test_every_fact_of_every_series_has_a_source() -> None:
    for name in SERIES:
        for fact, entry in Series(name).facts.items():
            assert entry.source.startswith(("https://", "inferred", "measured")), (name, fact)


def test_full_version_maps_to_its_series() -> None:
    assert Series("3.10.8").name == "3.10"
    assert str(Series("4.0.5")) == "4.0 (mnesia)"


@pytest.mark.parametrize(
    ("version", "line"),
    [
        ("3.8.9", "3.8"),
        ("3.9.29", "3.9"),
        ("3.13.7", "3.13"),
        ("4.1.0-beta.2", "4.1"),
        ("4.2.8", "4.2"),
        ("5.0.0-rc.1", SERIES[-1]),
        ("3.7.28", None),
        ("main", None),
        ("", None),
    ],
)
def test_version_maps_to_its_own_or_the_nearest_older_series(version: str, line: str | None) -> None:
    assert find_series(version) == line


def test_each_series_and_store_has_a_matching_configuration() -> None:
    outcomes = {
        str(line): line.configured_like for name in SERIES for line in (Series(name, s) for s in Series(name).stores)
    }

    assert outcomes == {
        "3.8 (mnesia)": "3.8",
        **{f"3.{minor} (mnesia)": "3.10" for minor in range(9, 14)},
        **{f"4.{minor} (mnesia)": "4.0" for minor in range(3)},
        **{f"{name} (khepri)": "4.3" for name in SERIES[SERIES.index("4.0") :]},
    }


def test_khepri_is_optional_from_4_0_to_4_2_without_ram_nodes_or_strategies() -> None:
    opted_in = Series("4.0", "khepri")

    assert (opted_in.has_ram_nodes, opted_in.has_partition_strategies, opted_in.metadata_needs_majority) == (
        False,
        False,
        True,
    )
    assert opted_in.withholds_confirms_in_minority
    assert not Series("4.3").withholds_confirms_in_minority
    assert Series("4.2").store == "khepri"
    assert Series("4.2", "mnesia").has_partition_strategies


@pytest.mark.parametrize(
    ("version", "store", "message"),
    [
        ("3.7", "", "RabbitMQ version: got 3.7; expected one of the release series 3.8, "),
        ("latest", "", "RabbitMQ version: got latest"),
        ("3.13", "khepri", "metadata store of RabbitMQ 3.13: got khepri; expected mnesia"),
        ("4.3", "mnesia", "expected khepri. To do: omit it to use the default."),
    ],
)
def test_unknown_series_or_store_is_refused(version: str, store: str, message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        Series(version, store)


@pytest.mark.parametrize(
    ("policy", "ends", "outcome"),
    [
        (ALL, "crash", QueueOutcome.PROMOTED_UNSYNCED),
        (ALL, "shutdown", QueueOutcome.UNAVAILABLE),
        ({**ALL, "ha-promote-on-failure": "when-synced"}, "crash", QueueOutcome.UNAVAILABLE),
        ({**ALL, "ha-promote-on-shutdown": "always"}, "shutdown", QueueOutcome.PROMOTED_UNSYNCED),
        (
            {**ALL, "ha-promote-on-shutdown": "always", "ha-promote-on-failure": "when-synced"},
            "shutdown",
            QueueOutcome.UNAVAILABLE,
        ),
    ],
)
def test_promotion_of_unsynced_mirrors_follows_the_policy(
    policy: dict[str, object], ends: str, outcome: QueueOutcome
) -> None:
    assert expect_promotion(Series("3.10"), "classic", policy, ends=ends, synced=False).outcome == outcome
    assert expect_promotion(Series("3.10"), "classic", policy, ends=ends, synced=True).outcome == QueueOutcome.PROMOTED


@pytest.mark.parametrize("policy", [{}, {"ha-mode": "exactly", "ha-params": 1}, {"max-length": 5}])
def test_unmirrored_queue_is_unavailable_or_deleted_without_its_broker(policy: dict[str, object]) -> None:
    series = Series("3.10")

    assert expect_promotion(series, "classic", policy).outcome == QueueOutcome.UNAVAILABLE
    assert expect_promotion(series, "classic", policy, durable=False).outcome == QueueOutcome.GONE


def test_mirroring_policies_have_no_effect_from_4_0() -> None:
    expected = expect_promotion(Series("4.0"), "classic", ALL)

    assert expected.outcome == QueueOutcome.UNAVAILABLE
    assert expected.reason == "4.0 ignores ha-mode: the only replica is on the lost node"
    assert expected.source.endswith("4.0.1.md")


@pytest.mark.parametrize("series", SERIES)
def test_quorum_queues_elect_while_they_have_a_majority(series: str) -> None:
    assert expect_promotion(Series(series), "quorum", {}).outcome == QueueOutcome.ELECTED
    assert expect_promotion(Series(series), "quorum", ALL, majority=False).outcome == QueueOutcome.NO_MAJORITY


def test_unknown_queue_case_is_refused() -> None:
    with pytest.raises(UserInputError, match="queue type: got stream; expected classic or quorum"):
        expect_promotion(Series("3.10"), "stream", {})
    with pytest.raises(UserInputError, match="got SIGKILL; expected crash or shutdown"):
        expect_promotion(Series("3.10"), "classic", {}, ends="SIGKILL")
    with pytest.raises(UserInputError, match="policy key ha-promote-on-failure: got never"):
        expect_promotion(Series("3.10"), "classic", {"ha-promote-on-failure": "never"})


@pytest.mark.parametrize(
    ("series", "strategy", "position", "outcome"),
    [
        ("3.10", "ignore", "minority", PartitionOutcome.SPLITS),
        ("3.10", "pause_minority", "minority", PartitionOutcome.PAUSES),
        ("3.10", "pause_minority", "half", PartitionOutcome.PAUSES),
        ("3.10", "pause_minority", "majority", PartitionOutcome.SERVES),
        ("3.10", "autoheal", "minority", PartitionOutcome.SERVES_UNTIL_HEALED),
        ("4.0", "pause_minority", "minority", PartitionOutcome.PAUSES),
        ("4.3", "pause_minority", "minority", PartitionOutcome.WITHOUT_MAJORITY),
        ("4.3", "ignore", "majority", PartitionOutcome.SERVES),
        ("4.3", "pause_if_all_down", "half", PartitionOutcome.WITHOUT_MAJORITY),
    ],
)
def test_partition_outcome_follows_the_strategy(
    series: str, strategy: str, position: str, outcome: PartitionOutcome
) -> None:
    assert expect_partition(Series(series), strategy, position).outcome == outcome


def test_pause_if_all_down_depends_on_the_listed_nodes_only() -> None:
    without_listed_nodes = expect_partition(Series("3.10"), "pause_if_all_down", "majority", sees_listed=False)

    assert without_listed_nodes.outcome == PartitionOutcome.PAUSES
    assert expect_partition(Series("3.10"), "pause_if_all_down", "minority").outcome == PartitionOutcome.SERVES


def test_partial_partition_outcome_follows_the_strategy() -> None:
    assert expect_partial_partition(Series("3.10"), "pause_minority").outcome == PartitionOutcome.PAUSES
    assert expect_partial_partition(Series("3.10"), "ignore").outcome == PartitionOutcome.PARTIAL_BECOMES_FULL
    assert expect_partial_partition(Series("4.3"), "pause_minority").outcome == PartitionOutcome.SERVES


def test_khepri_with_pause_minority_is_marked_as_unconfirmed() -> None:
    assert "not yet verified" in expect_partition(Series("4.0", "khepri"), "pause_minority", "minority").reason
    assert "not yet verified" not in expect_partition(Series("4.3"), "pause_minority", "minority").reason


def test_unknown_partition_case_is_refused() -> None:
    with pytest.raises(UserInputError, match="cluster_partition_handling: got pause; expected ignore, "):
        expect_partition(Series("3.10"), "pause", "minority")
    with pytest.raises(UserInputError, match="position in the partition: got left"):
        expect_partition(Series("3.10"), "ignore", "left")


@pytest.mark.parametrize(("series", "expected"), [("4.2", ["durable", "not durable"]), ("4.3", ["durable"])])
def test_queue_that_the_series_refuses_has_no_expectation(series: str, expected: list[str]) -> None:
    descriptions = describe_expectations(CATALOGUE["N15"].expects, Series(series))

    assert [text.partition(":")[0] for text in descriptions] == expected


@pytest.mark.parametrize(
    ("nodeid", "description"),
    [
        ("t.py::test_a_b", "a b"),
        ("t.py::test_a_b[fd00::1]", "a b [fd00::1]"),
        ("t.py::TestGroup::test_a_b[[::1]:5672-x_y]", "a b [[::1]:5672-x_y]"),
        ("site[1]/t.py::test_a_b[x]", "a b [x]"),
        ("test_a_b[x]", "a b [x]"),
    ],
)
def test_description_of_a_test_keeps_its_parameters_whole(nodeid, description):
    assert describe_test(nodeid) == description
