"""An image's RabbitMQ version determines the series, and must agree with a stated one."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.backends.containers.backend import resolve_series
from pytest_rmqha.backends.containers.images import store
from pytest_rmqha.backends.containers.images.store import detect_version, require_series
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings.settings import Settings, resolve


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
    return versions


@pytest.fixture
def load_three_nodes() -> Topology:
    return from_compose(yaml.safe_load(shipped.topology_file("3node").read_text()), "3node")


def make_settings(**overrides: str) -> Settings:
    options: dict[str, Any] = overrides
    here = Path("/here")
    return resolve(lambda setting: options.get(setting.name), {}, lambda _: None, here=here, beside_ini=here)


@pytest.mark.parametrize(
    ("version", "line", "metadata_store"),
    [("3.9.29", "3.9", "mnesia"), ("3.13.7", "3.13", "mnesia"), ("4.1.8", "4.1", "mnesia"), ("4.2.8", "4.2", "khepri")],
)
def test_series_is_read_from_the_image(
    image_versions: dict[str, str], load_three_nodes: Topology, version: str, line: str, metadata_store: str
) -> None:
    image_versions["team/rabbit:1"] = version

    settings = resolve_series(make_settings(image="team/rabbit:1"), load_three_nodes)

    assert (settings.series.name, settings.series.store) == (line, metadata_store)
    assert settings.sources["version"] == "detected from team/rabbit:1"
    assert settings.is_series_detected


def test_image_without_a_version_uses_the_requested_series(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    image_versions["team/rabbit:1"] = ""

    assert resolve_series(make_settings(image="team/rabbit:1"), load_three_nodes).version == "3.10"
    assert resolve_series(make_settings(image="team/rabbit:1", version="4.1"), load_three_nodes).version == "4.1"


def test_formerly_accepted_series_setting_yields_the_images_real_series(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    image_versions["rabbitmq:4.2-management"] = "4.2.8"

    settings = resolve_series(make_settings(image="rabbitmq:4.2-management", version="4.0"), load_three_nodes)

    assert (settings.version, settings.sources["version"]) == ("4.2", "option")
    assert not settings.is_series_detected


@pytest.mark.parametrize("stated", ["3.10", "4.1", "4.3"])
def test_series_that_contradicts_the_image_is_refused(
    image_versions: dict[str, str], load_three_nodes: Topology, stated: str
) -> None:
    image_versions["rabbitmq:4.2-management"] = "4.2.8"

    with pytest.raises(UserInputError, match=rf"{stated}.*4\.2\.8.*--rmq-version=4\.2,") as refusal:
        resolve_series(make_settings(image="rabbitmq:4.2-management", version=stated), load_three_nodes)

    assert refusal.value.code == "image_of_other_series"


def test_image_older_than_every_series_is_refused(image_versions: dict[str, str], load_three_nodes: Topology) -> None:
    image_versions["rabbitmq:3.7"] = "3.7.28"

    with pytest.raises(
        UserInputError,
        match=r"got 3\.7\.28, which is not supported; expected .* 3\.8, 3\.9.*--rmq-image.*'version: 3\.8'",
    ):
        resolve_series(make_settings(image="rabbitmq:3.7"), load_three_nodes)


def test_store_must_be_supported_by_the_images_series(
    image_versions: dict[str, str], load_three_nodes: Topology
) -> None:
    image_versions["team/rabbit:1"] = "4.1.8"

    assert (
        str(resolve_series(make_settings(image="team/rabbit:1", store="khepri"), load_three_nodes).series)
        == "4.1 (khepri)"
    )
    image_versions["team/rabbit:1"] = "3.13.7"
    with pytest.raises(UserInputError, match=r"--rmq-store: got khepri with RabbitMQ 3\.13; expected mnesia, the only"):
        resolve_series(make_settings(image="team/rabbit:1", store="khepri"), load_three_nodes)


@pytest.mark.parametrize(
    ("image", "version"),
    [
        ("rabbitmq:4.2-management", "4.2"),
        ("mirror.example.org/library/rabbitmq:3.13.7-alpine", "3.13"),
        ("team/my-rabbitmq:4.1", ""),
        ("rabbitmq", ""),
    ],
)
def test_official_tag_gives_the_series_of_an_absent_image(
    image_versions: dict[str, str], image: str, version: str
) -> None:
    assert image_versions == {}
    assert detect_version(image) == version


@pytest.mark.parametrize(("version", "line"), [("3.13.7", "3.13"), ("3.13.7", "3.10"), ("", "3.10"), ("4.2.8", "4.2")])
def test_matching_and_unversioned_images_are_accepted(version: str, line: str) -> None:
    require_series("rabbitmq:x", version, line)
