"""Versions are read as people write them, wherever they are stated."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers.images.store import default_series
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.plugin.runtest import notes
from pytest_rmqha.plugin.stash import RUN, SETTINGS
from pytest_rmqha.settings.image_spec import image_specs
from pytest_rmqha.settings.settings import resolve
from tests.support.run_settings import make_settings


@pytest.mark.parametrize(
    ("text", "series", "patch"),
    [
        ("3.10", "3.10", ""),
        ("v4.3", "4.3", ""),
        ("V4.3.X", "4.3", ""),
        ("4.3.x", "4.3", ""),
        ("v4.3.6", "4.3", "4.3.6"),
    ],
)
def test_every_source_reads_a_version_alike(tmp_path, monkeypatch, text, series, patch):
    def read_ini(option):
        return text if option.name == "version" else None

    folders = {"here": tmp_path, "beside_ini": tmp_path}
    from_option = make_settings(version=text, upgrade_to=text, upgrade_via=f"{text},shop/mq:4.1.2")
    from_environment = resolve(lambda _: None, {"RMQ_VERSION": text}, lambda _: None, **folders)
    from_ini = resolve(lambda _: None, {}, read_ini, **folders)
    (tmp_path / "rmqha.yaml").write_text(f"version: {text}")
    monkeypatch.setenv("RMQ_VERSION", text)

    for settings in (from_option, from_environment, from_ini):
        assert (settings.version, settings.asked_patch) == (series, patch)
    assert (from_option.upgrade_to, from_option.upgrade_via) == (series, f"{series},shop/mq:4.1.2")
    assert read_overrides(tmp_path).version == (patch or series)
    assert default_series() == series


@pytest.mark.parametrize("option", ["version", "upgrade_to"])
@pytest.mark.parametrize("text", ["latest", "4", "v4.x", "4.3-management", "3.7.28"])
def test_text_that_names_no_series_is_refused_with_the_list(option, text):
    with pytest.raises(UserInputError, match=r"3\.8, 3\.9, 3\.10, .*4\.3"):
        make_settings(**{option: text})


@pytest.mark.parametrize("option", ["version", "upgrade_to", "upgrade_via"])
@pytest.mark.parametrize(
    ("text", "correction"), [("4,3", "4.3"), ("3,10", "3.10"), ("4-1", "4.1"), ("v4_2_5", "4.2.5")]
)
def test_version_with_another_separator_is_corrected(option, text, correction):
    with pytest.raises(UserInputError, match=rf"To do: write {correction}\b"):
        make_settings(**{option: text})


def test_images_of_a_version_with_a_comma_are_refused_with_the_correction():
    with pytest.raises(UserInputError, match=r"To do: write 4\.3"):
        image_specs("4,3", {})


def test_version_that_was_read_as_a_number_is_explained():
    with pytest.raises(UserInputError, match=r"write 3\.10, in quotes"):
        make_settings(version="3.1")


@pytest.mark.parametrize(("running", "count"), [("4.3.6", 1), ("4.3.2", 0)])
def test_report_names_the_patch_release_that_ran_if_it_is_another(running, count):
    run = SimpleNamespace(facts={"stack": {"rabbitmq": running}})
    config = SimpleNamespace(stash={SETTINGS: make_settings(version="4.3.2"), RUN: run})

    texts = [note.text for note in notes.collect_notes(SimpleNamespace(config=config, stash={}))]

    assert len(texts) == count
    assert all("4.3.2 was asked for, but the brokers ran 4.3.6" in text for text in texts)
