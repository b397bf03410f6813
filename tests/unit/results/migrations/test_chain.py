"""The chain brings a run of any age up to date once, and no other code knows about it."""

import json
import re
from pathlib import Path

import pytest

import pytest_rmqha
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.runs.manifest import read_manifest, serialise

PACKAGE = Path(pytest_rmqha.__file__).parent
OLD_RUNS = sorted((Path(__file__).parents[1] / "runs" / "old_runs").glob("format-*"))
KNOWS_AGE = re.compile(
    r"migrations(?: import|\.(?!chain\b)\w+)|\.(?:judges_every_loss|outages_under_load|rates_problems)"
)
"""Matches the import of a single step, and the use of a field that only says how old a run is."""


@pytest.mark.parametrize("folder", OLD_RUNS, ids=lambda folder: folder.name)
def test_migrated_run_is_not_changed_again(folder):
    stored = json.loads(json.dumps(serialise(read_manifest(folder, asked_by="a test"))))

    again = json.loads(json.dumps(serialise(parse_manifest(stored))))

    assert again == stored
    assert "file_stems" not in stored


def test_setting_that_did_not_exist_has_the_value_that_the_run_behaved_like():
    data = {"format": 3, "run": "r", "scenarios": [], "left_out": [], "settings": {"upgrade_first": {"value": True}}}

    manifest = parse_manifest(data)

    assert manifest.setting("disks") == "off"
    assert manifest.setting("upgrade_first") is True


def test_no_other_code_asks_how_old_a_run_is():
    files = [file for file in PACKAGE.rglob("*.py") if file.parent.name != "migrations"]

    assert [file for file in files if KNOWS_AGE.search(file.read_text(encoding="utf-8"))] == []
