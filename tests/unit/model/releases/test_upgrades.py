"""Which upgrades are accepted, the advice for the others, and how ``--rmq-upgrade-to`` is resolved."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import resolve_series
from pytest_rmqha.backends.containers.images import next_version, store
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.deployment import BrokerSoftware
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.releases.upgrades import PATHS, find_upgrade_path, refuse_upgrade
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin.runtest.notes import describe_series_assumptions
from pytest_rmqha.settings.settings import Settings, resolve
from tests.support.inputs.configurations import make_configuration

OFFICIAL = "rabbitmq:{}-management"


@pytest.fixture
def image_versions(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Maps each image on the fake engine to its RABBITMQ_VERSION."""
    versions: dict[str, str] = {}

    def expected(_client: object, image: str) -> str:
        if image not in versions:
            raise ToolFailed(f"no image {image}")
        return versions[image]

    monkeypatch.setattr(store, "_engine", lambda _timeout: None)
    monkeypatch.setattr(store, "_read_declared_version", expected)
    monkeypatch.setattr(store, "_exists", lambda _client, tag: tag in versions)
    return versions


@pytest.fixture
def load_three_nodes() -> Topology:
    return from_compose(yaml.safe_load(shipped.topology_file("3node").read_text()), "3node")


def make_settings(**overrides: str) -> Settings:
    options: dict[str, Any] = overrides
    folder = Path("/here")
    return resolve(lambda option: options.get(option.name), {}, lambda _: None, here=folder, beside_ini=folder)


def test_each_series_has_an_upgrade_path_to_the_newest() -> None:
    assert tuple(PATHS) == SERIES
    assert find_upgrade_path("3.8", "4.3") == ("3.9", "3.10", "3.11", "3.12", "3.13", "4.2", "4.3")
    assert all(find_upgrade_path(series, SERIES[-1]) for series in SERIES[:-1])


@pytest.mark.parametrize(
    ("running", "target"),
    [
        ("3.10", "4.3"),
        ("3.12", "3.13"),
        ("3.13.7", "4.1.3"),
        ("3.13", "4.2"),
        ("4.2.5", "4.3"),
        ("4.2.1", "4.2.5"),
        ("4.2", "4.2.5"),
    ],
)
def test_upgrade_to_a_later_series_or_patch_is_accepted(running: str, target: str) -> None:
    refuse_upgrade(running, target)


@pytest.mark.parametrize(
    ("running", "target", "message"),
    [
        ("4.1.3", "3.13.7", "downgrades are not supported"),
        (SERIES[-1], "4.2", f"a series after {SERIES[-1]}.*downgrades are not supported"),
        ("4.2.5", "4.2.5", "a later release than 4.2.5"),
        ("4.2.5", "4.2.1", "a later release than 4.2.5"),
        ("3.13", "3.99.1", "expected 4.0 or .* To do: choose a supported series"),
        ("5.1", "5.0", "downgrades are not supported"),
        ("3.13", "3.12", "expected 4.0 or 4.1 or 4.2 or 4.3.* To do: downgrades"),
    ],
)
def test_unsupported_upgrade_is_refused_with_advice(running: str, target: str, message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        refuse_upgrade(running, target)


def test_upgrade_option_takes_a_series_or_an_image() -> None:
    assert make_settings().upgrade_to is None
    assert make_settings(upgrade_to="4.3").upgrade_to == "4.3"
    assert make_settings(upgrade_to=OFFICIAL.format("4.2")).upgrade_to == "rabbitmq:4.2-management"
    with pytest.raises(UserInputError, match=r"--rmq-upgrade-to: got 3.99; expected one of the series 3.8, "):
        make_settings(upgrade_to="3.99")


@pytest.mark.parametrize(
    ("running", "target", "path"),
    [
        ("3.13", "4.4", ("4.2", "4.4")),
        ("4.3", "4.4", ("4.4",)),
        ("4.2", "9.0", (*find_upgrade_path("4.2", SERIES[-1]), "9.0")),
        ("9.0", "9.1", ("9.1",)),
    ],
)
def test_path_to_recent_and_unknown_series(running: str, target: str, path: tuple[str, ...]) -> None:
    assert find_upgrade_path(running, target) == path


def test_upgrade_to_an_unknown_series_runs_its_image_and_is_an_assumption(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    settings = resolve_series(make_settings(version=SERIES[-1], upgrade_to="9.0"), load_three_nodes)

    [image] = next_version.list_broker_images(settings, BrokerSoftware.SHIPPED_IMAGE)
    [assumption] = describe_series_assumptions(settings)
    assert image.tag == OFFICIAL.format("9.0")
    assert assumption.startswith(f"one rolling upgrade leads from RabbitMQ {SERIES[-1]} to 9.0. ")


def test_image_that_is_not_of_the_series_in_its_tag_is_refused(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    image_versions[OFFICIAL.format("4.4")] = "4.3.6"
    settings = resolve_series(make_settings(version="4.2", upgrade_to="4.4"), load_three_nodes)

    with pytest.raises(UserInputError, match=r"rabbitmq:4.4-management, which contains 4.3.6; expected RabbitMQ 4.4"):
        next_version.require_upgrade_images(settings, BrokerSoftware.SHIPPED_IMAGE)


@pytest.mark.parametrize(("reported", "series"), [("4.3.6", "4.3"), ("4.4.2", "4.4"), ("4.99.0", "4.99")])
def test_floating_tag_means_what_the_image_reports(
    image_versions: dict[str, str], load_three_nodes: Topology, reported: str, series: str
) -> None:
    image_versions[OFFICIAL.format("4")] = reported

    assert resolve_series(make_settings(image=OFFICIAL.format("4")), load_three_nodes).series.name == series


def test_series_of_the_target_image_is_known_before_the_start(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    image_versions |= {"team/rabbit:old": "3.13.7", "team/rabbit:new": "4.1.3"}

    settings = resolve_series(make_settings(image="team/rabbit:old", upgrade_to="team/rabbit:new"), load_three_nodes)

    assert (settings.version, settings.upgrade_line) == ("3.13", "4.1")
    images = next_version.list_broker_images(settings, BrokerSoftware.SHIPPED_IMAGE)
    assert [spec.tag for spec in images] == ["team/rabbit:new"]
    next_version.require_upgrade_images(settings, BrokerSoftware.SHIPPED_IMAGE)


def test_without_an_engine_only_an_official_tag_gives_the_series(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    official = resolve_series(make_settings(version="3.10", upgrade_to=OFFICIAL.format("4.2")), load_three_nodes)
    assert official.upgrade_line == "4.2"

    settings = resolve_series(make_settings(version="3.10", upgrade_to="team/rabbit:new"), load_three_nodes)
    assert settings.upgrade_line == ""
    with pytest.raises(UserInputError, match="run 'rmqha images build --broker-image team/rabbit:new' first"):
        next_version.require_upgrade_images(settings, BrokerSoftware.SHIPPED_IMAGE)


def test_image_without_a_version_is_refused_in_a_run(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    image_versions["team/rabbit:new"] = ""
    settings = resolve_series(make_settings(upgrade_to="team/rabbit:new"), load_three_nodes)

    with pytest.raises(UserInputError, match=r"team/rabbit:new, which does not declare .*ENV RABBITMQ_VERSION"):
        next_version.require_upgrade_images(settings, BrokerSoftware.SHIPPED_IMAGE)


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"version": "4.2", "upgrade_to": "4.2"}, "a version other than the initial one"),
        ({"version": "4.2", "upgrade_to": "4.3", "reuse": "run-1"}, "4.3 with --rmq-reuse=run-1"),
    ],
)
def test_same_version_and_a_reused_stack_are_refused(
    image_versions: dict[str, str], load_three_nodes: Topology, overrides: dict[str, str], message: str
) -> None:
    assert not image_versions
    with pytest.raises(UserInputError, match=message):
        resolve_series(make_settings(**overrides), load_three_nodes)


def files_of(settings: Settings, load_three_nodes: Topology) -> str:
    """Return the files that rmq1 reads after the upgrade."""
    path = next_version.prepare_path(settings, load_configuration(settings, load_three_nodes), {})
    assert path is not None
    return "".join(file.content.decode() for file in path.target.files.members["rmq1"])


def test_target_version_gets_the_reference_of_its_series(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    assert not image_versions
    assert next_version.prepare_path(make_settings(), make_configuration(load_three_nodes, {}), {}) is None

    mirrored = resolve_series(make_settings(version="3.12", upgrade_to="3.13"), load_three_nodes)
    assert mirrored.files_like == "3.10"
    assert '"ha-mode"' in files_of(mirrored, load_three_nodes)

    last = resolve_series(make_settings(version="3.13", upgrade_to="4.2"), load_three_nodes)
    assert last.files_like == "4.0", "mirrored queues are moved before the upgrade"
    assert '"ha-mode"' not in files_of(last, load_three_nodes)

    assert "\ncluster_partition_handling" not in files_of(
        resolve_series(make_settings(version="4.2", upgrade_to="4.3"), load_three_nodes), load_three_nodes
    )


@pytest.mark.usefixtures("image_versions")
def test_reference_keeps_its_partition_strategy_while_it_runs_on_mnesia(load_three_nodes: Topology) -> None:
    settings = resolve_series(make_settings(version="3.13", upgrade_to="4.2"), load_three_nodes)

    assert "cluster_partition_handling = pause_minority" in files_of(settings, load_three_nodes)


def test_users_files_are_unchanged_by_an_upgrade(
    image_versions: dict[str, str], load_three_nodes: Topology, tmp_path: Path
) -> None:
    assert not image_versions
    (tmp_path / "rabbitmq.conf").write_text("heartbeat = 17\n")

    settings = resolve_series(make_settings(version="3.13", upgrade_to="4.1", config=str(tmp_path)), load_three_nodes)

    assert "heartbeat = 17\n" in files_of(settings, load_three_nodes)
