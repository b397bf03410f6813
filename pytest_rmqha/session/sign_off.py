"""The sign-off document at the end of a session, beside the evidence."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.report.html import page
from pytest_rmqha.runs.manifest import manifest_of


def write(config: pytest.Config, folder: Path) -> None:
    """Of the manifest as it stands on disk. A document that can't be made takes no verdict away: a line says why."""
    try:
        page.write(manifest_of(folder, asked_by="the sign-off document"), folder)
    except Exception as error:
        reporter = config.pluginmanager.get_plugin("terminalreporter")
        if reporter is not None:
            said = f"{type(error).__name__}: {error}"
            reporter.write_line(
                f"\nrmqha: no sign-off document: {said}; try rmqha report verdict {folder}", yellow=True
            )
