"""A run is resumed only on a stack whose images have the same content, whatever their names."""

from __future__ import annotations

import dataclasses
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin.collection import resumed_run
from pytest_rmqha.plugin.collection.resumed_run import refuse_another_stack
from pytest_rmqha.plugin.stash import RUN
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs import identity
from pytest_rmqha.results.runs.records import Facts, Run
from pytest_rmqha.settings.settings import resolve
from tests.support import manifests

THREE = Topology("three", (), (), None, "10.0.0.0/24", "10.0.0.1", "stack")
TAGS = {"rmq1": "rmqha/broker:3.10-0123456789ab", "lb1": "mine:latest"}
IDS = {"rmq1": "sha256:a", "lb1": "sha256:c"}
STACK = {"rabbitmq": "3.10.8", "haproxy": "2.6.12", "run": "one", "engine": "20"}
STACK_FACTS = {"images": IDS, "image_tags": TAGS, "stack": STACK, "made_of": {"compose": "d1"}}


def manifest(run: str, **more: Any) -> Manifest:
    return manifests.parse(manifests.manifest(run, **more))


def session(earlier: Manifest | None, **facts: Any) -> Any:
    stash = pytest.Stash()
    stash[RUN] = Run("two", Path("two"), 0.0, "", {"config_digest": "abc", **STACK_FACTS, **facts}, earlier=earlier)
    return SimpleNamespace(stash=stash)


def refused(config: Any) -> str:
    with pytest.raises(
        UserInputError, match="--rmq-resume: got one; expected a run whose stack had the same"
    ) as caught:
        refuse_another_stack(config)
    assert config.stash[RUN].facts.keys().isdisjoint(STACK_FACTS), "nothing was judged on this stack"
    return str(caught.value)


@pytest.mark.parametrize(
    ("here", "message"),
    [
        ({"images": {**IDS, "lb1": "sha256:d"}}, "the image id of lb1 was sha256:c, here sha256:d"),
        ({"image_tags": {**TAGS, "lb1": "other"}}, "the image of lb1 was mine:latest, here other"),
        ({"stack": {**STACK, "haproxy": "3.0"}}, "haproxy was 2.6.12, here 3.0"),
        ({"made_of": {"compose": "d2"}}, "the compose file with what it includes was d1, here d2"),
    ],
)
def test_stack_with_different_images_or_programs_is_refused(here: dict[str, Any], message: str) -> None:
    assert message in refused(session(manifest("one", **STACK_FACTS), **here))


def test_identical_stack_is_accepted() -> None:
    """A rebuilt image, the run's name and the engine do not affect a verdict."""
    config = session(
        manifest("one", **STACK_FACTS),
        images={**IDS, "rmq1": "sha256:b"},
        stack={**STACK, "run": "two", "engine": "21"},
    )
    refuse_another_stack(config)
    assert config.stash[RUN].facts["images"]["rmq1"] == "sha256:b"


def test_nothing_is_compared_without_an_earlier_stack() -> None:
    refuse_another_stack(session(None))
    refuse_another_stack(session(manifest("one")))


@pytest.mark.parametrize("second_facts", [{}, STACK_FACTS, {"images": {**IDS, "lb1": "sha256:d"}, "image_tags": TAGS}])
def test_stack_facts_are_inherited_through_a_chain_of_runs(second_facts: dict[str, Any]) -> None:
    """The second run never started a stack, so its inherited results come from the first run's stack."""
    first = identity.inherited_stack(manifest("zero", **STACK_FACTS))
    second = manifest("one", settled_on=first, **second_facts)
    assert identity.inherited_stack(second) == first
    assert "the image id of lb1 was sha256:c, here sha256:e" in refused(
        session(second, images={**IDS, "lb1": "sha256:e"})
    )
    assert "was sha256:c, here sha256:d" in refused(session(second, images={**IDS, "lb1": "sha256:d"}))


def test_image_sources_are_compared_before_the_stack_starts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def option(knob: Any) -> str | None:
        return "mine/rabbit:1" if knob.name == "image" else None

    settings = resolve(option, {}, lambda _: None, here=tmp_path, beside_ini=tmp_path, draw=lambda: 9)
    before = identity.requested_images(settings, THREE)
    assert before["broker"] == "mine/rabbit:1"
    stated = dataclasses.replace(THREE, images=(("broker", "their/rabbit:2"), ("balancer", "their/lb:2")))
    assert identity.requested_images(settings, stated) == before | {"balancer": "their/lb:2"}
    shutil.copytree(shipped.compose_folder() / "images", tmp_path / "images")
    monkeypatch.setattr(shipped, "compose_folder", lambda: tmp_path)
    assert identity.requested_images(settings, THREE) == before
    with next((tmp_path / "images" / "balancer").glob("start-*")).open("a") as script:
        script.write("# later\n")
    changed = {role for role, tag in identity.requested_images(settings, THREE).items() if tag != before[role]}
    assert changed == {"balancer"}


def test_resume_without_scenarios_is_refused() -> None:
    assert not resumed_run.is_requested(session(None))
    with pytest.raises(UserInputError, match="--rmq-resume: got one, and no scenario is selected; "):
        resumed_run.refuse_empty_selection(session(manifest("one")))


def test_every_fact_is_a_field_of_the_manifest():
    assert Facts.__annotations__.keys() <= Manifest.model_fields.keys()
