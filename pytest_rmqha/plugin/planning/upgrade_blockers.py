"""The last lines of the plan of an upgrade: what the files show will stop it."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from pytest_rmqha.backends.common.upgrade_files import find_software_at
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.text_layout import get_width, wrap_all
from pytest_rmqha.plugin.stash import CONFIGURATION, NEW_FILES, SETTINGS
from pytest_rmqha.upgrade.blockers import UpgradeBlocker, predict_blockers

HEADING = "The upgrade is expected to stop at these lines. The rehearsal may find more:"


def list_blockers(config: pytest.Config) -> list[UpgradeBlocker]:
    """Return what will stop the session's upgrade, or nothing if it has none."""
    steps = config.stash[SETTINGS].upgrade_steps
    if not steps or CONFIGURATION not in config.stash:
        return []
    deployed = config.stash[CONFIGURATION]
    corrected = config.stash.get(NEW_FILES, deployed)
    software = find_software_at(steps[-1].after, steps, corrected.deployment.software)
    return predict_blockers(deployed, corrected, steps, software)


def format_blockers(blockers: Sequence[UpgradeBlocker]) -> list[str]:
    if not blockers:
        return []
    texts = [escape(f"{blocker.location.position}: {blocker.id}: {blocker.message}") for blocker in blockers]
    return [HEADING, *wrap_all(texts, get_width(), first="  ", rest="    ")]
