"""The checks at bring-up, and the ownership of the files that it installs."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.backends.containers.members.member_setup import parse_user_ids
from pytest_rmqha.backends.containers.startup.bring_up import require_statistics, select_metadata_store
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases.series import Series
from tests.support.doubles.fakes import FakeClock


def test_brokers_that_report_statistics_are_accepted() -> None:
    require_statistics({"rmq1": {"disable_stats": False}, "rmq2": {}}, "rmqha/broker:3.10")


def test_broker_without_statistics_is_reported_with_its_image_and_remedies() -> None:
    with pytest.raises(UserInputError) as caught:
        require_statistics(
            {"rmq1": {"disable_stats": False}, "rmq2": {"disable_stats": True}, "rmq3": {"disable_stats": True}},
            "rabbitmq:3.13",
        )

    message = str(caught.value)
    assert message.startswith(
        "management API statistics: got disabled on rmq2, rmq3 (image rabbitmq:3.13); expected brokers"
    )
    assert "use the -management variant" in message
    assert "{disable_metrics_collector, false}" in message
    assert "\n" not in message


@pytest.mark.parametrize(
    ("passwd", "ids"),
    [
        ("root:x:0:0:root:/root:/bin/bash\nrabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh\n", (999, 999)),
        ("rabbitmq:x:100:101:Linux User,,,:/var/lib/rabbitmq:/sbin/nologin", (100, 101)),
        ("rabbitmq2:x:7:7::/:/bin/sh\n\nrabbitmq:x::", (0, 0)),
        ("", (0, 0)),
    ],
)
def test_the_cookie_belongs_to_the_images_own_user(passwd: str, ids: tuple[int, int]) -> None:
    assert parse_user_ids("rabbitmq", passwd) == ids


class Brokers:
    """Two brokers with the feature flag khepri_db. The second sees a change with a delay."""

    def __init__(self, series: Series, state: str) -> None:
        self.series, self.states, self.commands = series, [state, state], list[tuple[str, ...]]()
        self.nodes = [SimpleNamespace(service=f"rmq{n + 1}", api=SimpleNamespace(get=self._flags(n))) for n in range(2)]
        self.engine = self

    def _flags(self, number: int) -> Any:
        def get(path: str) -> list[dict[str, str]]:
            assert path == "feature-flags"
            flag = {"name": "khepri_db", "state": self.states[number]}
            if "enabled" in self.states:
                self.states[1] = "enabled"
            return [{"name": "quorum_queue", "state": "enabled"}, flag]

        return get

    def must(self, *command: str) -> str:
        self.commands.append(command)
        self.states[0] = "enabled"
        return ""


ENABLED = ("rmq1", "rabbitmqctl", "enable_feature_flag", "--experimental", "khepri_db")


@pytest.mark.parametrize(
    ("series", "state", "expected"),
    [
        (Series("3.13"), "disabled", []),
        (Series("4.0"), "disabled", []),
        (Series("4.0", "khepri"), "disabled", [ENABLED]),
        (Series("4.1", "khepri"), "disabled", [ENABLED]),
        (Series("4.1", "khepri"), "enabled", []),
        (Series("4.2"), "enabled", []),
        (Series("4.2", "mnesia"), "disabled", []),
        (Series("4.3"), "enabled", []),
    ],
    ids=str,
)
def test_cluster_is_migrated_to_khepri_if_that_is_not_its_default(
    monkeypatch: pytest.MonkeyPatch, series: Series, state: str, expected: list[tuple[str, ...]]
) -> None:
    FakeClock().hold(monkeypatch, "backends.containers.startup.bring_up")
    brokers: Any = Brokers(series, state)

    select_metadata_store(brokers)

    assert brokers.commands == expected
    assert set(brokers.states) == {"enabled" if series.store == "khepri" and len(series.stores) > 1 else state}


@pytest.mark.parametrize(
    ("series", "state", "message"),
    [
        (
            Series("4.1"),
            "enabled",
            r"got khepri on the running brokers; expected mnesia, the default of RabbitMQ 4\.1\. .*=khepri",
        ),
        (
            Series("4.2"),
            "disabled",
            r"got mnesia on the running brokers; expected khepri, the default of RabbitMQ 4\.2\. .*=mnesia",
        ),
        (Series("4.2", "mnesia"), "enabled", r"expected mnesia, as selected for RabbitMQ 4\.2"),
    ],
    ids=str,
)
def test_store_chosen_by_the_files_or_image_must_match_the_requested_one(
    monkeypatch: pytest.MonkeyPatch, series: Series, state: str, message: str
) -> None:
    FakeClock().hold(monkeypatch, "backends.containers.startup.bring_up")
    brokers: Any = Brokers(series, state)

    with pytest.raises(UserInputError, match=message):
        select_metadata_store(brokers)

    assert brokers.commands == []
