"""A run that was stored before brokers had disks counts as one with ``--rmq-disks=off``."""

from pathlib import Path

import pytest

from pytest_rmqha.results.compare.comparison import compare_setups
from pytest_rmqha.results.model import Setting
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.resume import find_differences
from tests.support.run_settings import make_settings


@pytest.mark.parametrize(
    "folder", sorted(Path(__file__).with_name("old_runs").iterdir()), ids=lambda folder: folder.name
)
@pytest.mark.parametrize("disks", ["off", "auto"])
def test_run_stored_without_disks_is_incompatible_only_if_disks_are_enabled(folder, disks):
    old = read_manifest(folder, asked_by="a test")
    added = {"disks": Setting(disks), "campaign_disks": Setting(False)}
    new = old.model_copy(update={"settings": old.settings | added})

    refusals = [
        difference
        for difference in find_differences(old, make_settings(disks=disks), "", {}, {})
        if "disks" in difference
    ]

    assert compare_setups(old, new) == [("the setting disks", "off", "auto")] * (disks == "auto")
    assert refusals == ["disks was off, here auto"] * (disks == "auto")
