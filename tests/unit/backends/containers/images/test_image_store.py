"""Missing images are pulled or built, or else named with a remedy."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pytest_rmqha.backends.containers.images import store
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.model.releases import PACKAGED
from pytest_rmqha.settings.image_spec import image_specs
from tests.support.doubles.fake_images import NO_HOST, FakeImageEngine


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeImageEngine:
    return FakeImageEngine(monkeypatch)


def test_official_image_is_pulled_and_keeps_its_name(engine: FakeImageEngine) -> None:
    registry = engine.make_puller()

    provided = store.ensure(image_specs("3.13", {})[:1], registry=None, say=print, puller=registry)

    assert (provided, engine.asked) == ({"broker": "rabbitmq:3.13-management"}, ["rabbitmq:3.13-management"])


def test_unavailable_official_image_is_reported_with_a_remedy(engine: FakeImageEngine) -> None:
    empty_registry = engine.make_puller(None, {"rabbitmq:4.1-management": NO_HOST})

    with pytest.raises(UserInputError) as caught:
        store.ensure(image_specs("4.1", {})[:1], registry=None, say=print, puller=empty_registry)

    assert "rabbitmq:4.1-management" in caught.value.got
    for alternative in ("RMQ_REGISTRY", "docker load", *PACKAGED):
        assert alternative in caught.value.remedy


def test_series_without_images_is_reported_with_the_build_command(monkeypatch: pytest.MonkeyPatch) -> None:
    specs = image_specs("4.1", {})
    monkeypatch.setattr(store, "find_missing", lambda _specs: specs[:1])

    with pytest.raises(
        UserInputError, match=r"no rabbitmq:4\.1-management on the engine; .*'rmqha images build --version 4\.1'"
    ):
        store.require_present(specs)


def test_base_image_is_found_in_the_library_of_a_mirror(engine: FakeImageEngine) -> None:
    puller = engine.make_puller("mirror.example", {"mirror.example/debian:forky-slim": "manifest unknown"})

    base = store.ensure_base(engine.client, image_specs("4.3", {})[0], puller, print)

    assert base == "mirror.example/library/debian:forky-slim"


def test_missing_images_are_named_with_the_command_that_makes_them(monkeypatch: pytest.MonkeyPatch) -> None:
    specs = image_specs("3.10", {})
    monkeypatch.setattr(store, "find_missing", lambda _specs: specs[:1])
    with pytest.raises(UserInputError, match=r"no rmqha/broker:3\.10-\w{12} on the engine; .*'rmqha images build'"):
        store.require_present(specs)


def test_a_missing_override_is_named_with_its_option(monkeypatch: pytest.MonkeyPatch) -> None:
    specs = image_specs("3.10", {"broker": "rabbitmq:4.2"})
    monkeypatch.setattr(store, "find_missing", lambda _specs: specs[:1])
    with pytest.raises(UserInputError, match=r"'rmqha images build --broker-image rabbitmq:4\.2'"):
        store.require_present(specs)


def test_suite_with_a_newer_version_is_rejected_for_its_former_series(engine: FakeImageEngine) -> None:
    engine.set_output(0, "4.4.0\nErlang 29")
    with pytest.raises(ToolFailed, match=r"expected version 4\.3, found 4\.4\.0"):
        store.check_programs(image_specs("4.3", {})[:1])


def test_matching_version_is_accepted_and_reported(engine: FakeImageEngine) -> None:
    engine.set_output(0, "3.10.8\nErlang 25")
    assert store.check_programs(image_specs("3.10", {})[:1]) == {"broker": "3.10.8 / Erlang 25"}


def test_programs_that_do_not_start_are_an_error(engine: FakeImageEngine) -> None:
    engine.set_output(127, "rabbitmqctl: not found")
    with pytest.raises(ToolFailed, match="exited with code 127: rabbitmqctl: not found"):
        store.check_programs([replace(image_specs("3.10", {})[0], version=None)])


@pytest.mark.parametrize("version", ["4.3.6", "4.4.0", "4.30.1", None])
def test_the_official_image_is_used_if_debian_lacks_the_series(engine: FakeImageEngine, version: str | None) -> None:
    broker = image_specs("4.3", {})[0]
    engine.set_output(0, f"{version}\nErlang 29")
    if version is None:
        engine.broken_suite = broker.suite
    store.ensure([broker], registry=None, say=print, puller=engine.make_puller("mirror.example", {}))
    origin = broker.context["Dockerfile"] if version == "4.3.6" else b"FROM mirror.example/rabbitmq:4.3-management\n"
    assert engine.images == {broker.tag: origin}


def test_without_a_registry_no_image_of_another_series_remains(engine: FakeImageEngine) -> None:
    engine.set_output(0, "4.4.0")
    puller = engine.make_puller(None, {"rabbitmq:4.3-management": NO_HOST})
    with pytest.raises(ToolFailed, match=r"(?s)forky.*--registry.*4\.4\.0"):
        store.ensure(image_specs("4.3", {})[:1], registry=None, say=print, puller=puller)
    assert engine.images == {}


@pytest.mark.parametrize("series", PACKAGED)
def test_advice_for_a_balancer_that_cannot_be_built_provides_one(engine: FakeImageEngine, series: str) -> None:
    balancer = image_specs(series, {})[1]
    engine.broken_suite = balancer.suite
    with pytest.raises(ToolFailed, match="no Release file") as caught:
        store.ensure([balancer], registry=None, say=print, puller=engine.make_puller())
    [advised_series] = re.findall(r"'rmqha images build --version (\S+)'", str(caught.value))

    advised = image_specs(advised_series, {})[1]
    store.ensure([advised], registry=None, say=print, puller=engine.make_puller())

    assert f"--rmq-balancer-image={advised.tag}" in str(caught.value)
    assert advised.suite != "forky"
