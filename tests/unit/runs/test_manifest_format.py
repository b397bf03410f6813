"""Manifests have a format: today's is described by a schema, older ones stay readable, newer ones are refused."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.runs import manifest as manifests
from pytest_rmqha.runs.merge import merge
from tests.support.json_schema import faults
from tests.support.run_folders import folder_of, older

SCHEMA = json.loads(manifests.SCHEMA.read_text(encoding="utf-8"))


def test_a_merge_of_older_runs_is_of_todays_format(tmp_path: Path) -> None:
    whole = merge([older("one"), older("two")], "whole")
    manifests.write(tmp_path, whole)
    assert list(faults(json.loads((tmp_path / "manifest.json").read_text()), SCHEMA)) == []


def test_the_schema_holds_something() -> None:
    whole = json.loads(json.dumps(merge([older("one"), older("two")], "whole")))
    wrong = {**whole, "format": 1, "seed": "5", "scenarios": [{**whole["scenarios"][0], "outcome": "green", "x": 1}]}
    wrong.pop("again")
    assert sorted(faults(wrong, SCHEMA)) == [
        " lacks again",
        "/format is 1, not 2",
        "/scenarios[0] has x, which is not known",
        "/scenarios[0]/outcome is 'green', none of ['passed', 'failed', 'undecided', 'harness', 'skipped', 'accepted']",
        "/seed is no integer: '5'",
    ]


def test_a_manifest_without_a_number_is_of_the_first_format(tmp_path: Path) -> None:
    found = manifests.manifest_of(folder_of(tmp_path, older()), asked_by="a test")
    assert (manifests.format_of(found), len(manifests.records_of(found))) == (1, 12)


def test_a_newer_format_is_refused_with_the_remedy(tmp_path: Path) -> None:
    folder = folder_of(tmp_path, older(format=3))
    with pytest.raises(UserInputError, match=r"has format 3; expected a format up to 2. To do: read it with the newer"):
        manifests.manifest_of(folder, asked_by="a test")
    assert manifests.newest_first(tmp_path) == []
