"""Which results a resumed run inherits, and which runs cannot be resumed."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.model import Manifest, Reason
from pytest_rmqha.results.runs import identity
from pytest_rmqha.results.runs.digests import compute_config_digest
from pytest_rmqha.results.runs.folder import find_run_folder
from pytest_rmqha.results.runs.resume import find_differences, inherit_seed, resume
from pytest_rmqha.settings.parsers import BadValue, read_run
from tests.support import manifests
from tests.support.manifests import CODE, left_out, scenario
from tests.support.run_settings import make_settings

IMAGES = {"broker": "rmqha/broker:3.10-0123456789ab", "balancer": "mine/balancer:latest"}


def manifest(run: str, *scenarios: dict[str, Any], **fields: Any) -> Manifest:
    fields["settings"] = {"disks": "auto", **fields.get("settings", {})}
    return manifests.parse(manifests.manifest(run, *scenarios, **{"images_asked": IMAGES, **fields}))


@pytest.fixture(autouse=True)
def one_version(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(identity, "our_version", lambda: "0.1.0")


def test_passed_and_failed_tests_are_settled_and_undecided_ones_are_not() -> None:
    scenarios = [
        scenario("a"),
        scenario("b", "failed", ids=("N2",)),
        scenario("c", "undecided"),
        scenario("d", "harness"),
    ]
    resumed = resume(manifest("one", *scenarios), make_settings(seed="5"), "abc", CODE, IMAGES)
    assert resumed.settled == {
        "a": Reason("passed already in one", "passed_earlier", run="one"),
        "b": Reason("failed already in one: a verdict is never retried", "failed_earlier", run="one"),
    }
    assert resumed.lines() == ["failed already in one (a verdict is never retried): N2"]


def test_results_are_inherited_through_a_chain_of_resumes() -> None:
    wording = [
        left_out("a", "passed already in zero"),
        left_out("b", "FAILED already in zero: a verdict is never retried"),
    ]
    others = [left_out("c", "profile gate has it not, nightly has"), left_out("d", "belongs to shard 2/3")]
    resumed = resume(manifest("one", left_out=wording + others), make_settings(seed="5"), "abc", CODE, IMAGES)
    assert resumed.settled == {
        "a": Reason(wording[0]["reason"], "passed_earlier", run="zero"),
        "b": Reason(wording[1]["reason"], "failed_earlier", run="zero"),
    }
    assert resumed.failed == {"b": ("N2",)}


def test_pass_in_another_run_does_not_settle_a_failure_or_gap_of_a_merge() -> None:
    wording = left_out("a", "FAILED already in zero: a verdict is never retried")
    resumed = resume(
        manifest("whole", scenario("a"), scenario("b"), left_out=[wording], not_reached=["b"]),
        make_settings(seed="5"),
        "abc",
        CODE,
        IMAGES,
    )
    assert (resumed.settled, resumed.failed) == (
        {"a": Reason(wording["reason"], "failed_earlier", run="zero")},
        {"a": ("N2",)},
    )
    assert resumed.pending == {"b"}


@pytest.mark.parametrize(
    ("options", "fields", "wording"),
    [
        ({"seed": "6"}, {}, "seed was 5, here 6"),
        ({"seed": "5", "version": "4.3"}, {}, "version was 3.10, here 4.3"),
        ({"seed": "5", "profile": "nightly"}, {}, "profile was gate, here nightly"),
        ({"seed": "5", "budget_scale": "2"}, {}, "budget_scale was 1.0, here 2.0"),
        ({"seed": "5"}, {"config_digest": "other"}, "the configuration files or the agreement differ"),
        ({"seed": "5"}, {"config_digest": None}, "it recorded no digest of its files"),
        ({"seed": "5"}, {"code_sha256": {**CODE, "suites/test_a.py": "4"}}, "the code differs: suites/test_a.py"),
        ({"seed": "5"}, {"code_sha256": {**CODE, "pytest-rmqha": "4"}}, "the code differs: pytest-rmqha"),
        ({"seed": "5"}, {"code_sha256": None}, "it recorded no digest of its code"),
        ({"seed": "5"}, {"images_asked": None}, "it recorded no images"),
        (
            {"seed": "5"},
            {"images_asked": {"broker": "rmqha/broker:3.10-ba9876543210"}},
            "the broker image was rmqha/broker:3.10-ba9876543210, here rmqha/broker:3.10-0123456789ab",
        ),
        ({"seed": "5"}, {"versions": {"pytest-rmqha": "0.2"}}, "pytest-rmqha was 0.2, here 0.1.0"),
    ],
)
def test_incompatible_run_is_refused(options: dict[str, str], fields: dict[str, Any], wording: str) -> None:
    assert find_differences(manifest("one"), make_settings(seed="5"), "abc", CODE, IMAGES) == []
    with pytest.raises(UserInputError, match=f"--rmq-resume: got one; .*{wording}"):
        resume(manifest("one", **fields), make_settings(**options), "abc", CODE, IMAGES)


def test_seed_defaults_to_that_of_the_resumed_run() -> None:
    drawn = inherit_seed(make_settings(), manifest("one"))
    assert (drawn.seed, drawn.sources["seed"]) == (5, "resumed from one")
    assert "seed 5 (resumed from one)" in drawn.header()[0]
    assert drawn.rerun_command([]).endswith("--rmq-seed=5")
    assert inherit_seed(make_settings(seed="6"), manifest("one")).seed == 6
    assert inherit_seed(make_settings(), None).seed == 9


def test_run_is_found_by_name_or_path(tmp_path: Path) -> None:
    assert read_run("", tmp_path) is None
    assert read_run("20250101-000000-ab12", tmp_path) == "20250101-000000-ab12"
    assert read_run("../x/run", tmp_path / "y") == str(tmp_path / "x" / "run")
    with pytest.raises(BadValue):
        read_run("two words", tmp_path)
    assert find_run_folder("run", tmp_path) == tmp_path / "run"
    assert find_run_folder("/x/run/manifest.json", tmp_path) == find_run_folder("/x/run", tmp_path) == Path("/x/run")


def test_the_digest_follows_the_files_that_members_read(tmp_path: Path) -> None:
    (tmp_path / "haproxy.cfg").write_text("global\n")
    own = make_settings(config=str(tmp_path))
    shape = declared_topology(own, with_docker=False)

    digest = compute_config_digest(own, load_configuration(own, shape))
    assert digest == compute_config_digest(own, load_configuration(own, shape))
    assert digest != compute_config_digest(make_settings(), load_configuration(make_settings(), shape))
    (tmp_path / "haproxy.cfg").write_text("global\n  daemon\n")
    assert digest != compute_config_digest(own, load_configuration(own, shape))
    on_newer_series = dataclasses.replace(own, version="4.3")
    assert compute_config_digest(on_newer_series, load_configuration(on_newer_series, shape)) != compute_config_digest(
        own, load_configuration(own, shape)
    )
