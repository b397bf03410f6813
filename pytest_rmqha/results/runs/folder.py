"""Locates the folder of a run, and checks that the reports folder is writable."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from pytest_rmqha.base.outputs import find_nearest_existing
from pytest_rmqha.errors import UserInputError

MIB = 2**20
REQUIRED_SPACE = 100 * MIB
"""This covers a complete run with the evidence of many failures."""
PROBE_BYTES = 64 * 1024

MANIFEST = "manifest.json"
OPTION = "--rmq-reports"


def find_run_folder(run: str, reports: Path) -> Path:
    """Return the folder of a run that is given by its name in ``reports``, or by the path of its folder or manifest."""
    path = Path(run)
    is_name = "/" not in run and run != ".."
    # A name refers to the current folder only if the run exists there and not in the reports.
    if is_name and ((reports / run).exists() or not path.exists()):
        return reports / run
    return path.parent if path.name == MANIFEST else path


def refuse_unwritable(reports: Path) -> None:
    """Raise UserInputError unless a file can be written in the folder or its nearest existing parent."""
    existing = find_nearest_existing(reports)
    if not existing.is_dir():
        remedy = f"{existing} is a file: name another place"
        raise UserInputError(OPTION, str(reports), "a folder that can be made", remedy)

    try:
        free_bytes = shutil.disk_usage(existing).free
        if free_bytes >= REQUIRED_SPACE:
            _write_probe(existing)
    except OSError as error:
        raise UserInputError(
            OPTION,
            f"{reports}, where nothing can be written ({error.strerror} in {existing})",
            f"a folder that user id {os.geteuid()} can write to",
            "give this user the right to write there, or name another place",
        ) from None

    if free_bytes < REQUIRED_SPACE:
        raise UserInputError(
            OPTION,
            f"{reports} on a disk with {free_bytes / MIB:.1f} MiB free",
            f"{REQUIRED_SPACE // MIB} MiB for the evidence of a run",
            "free some space, or name a place on another disk",
        )


def _write_probe(folder: Path) -> None:
    """Write a temporary file through to the disk. Nothing is left behind."""
    with tempfile.TemporaryFile(dir=folder) as probe:
        probe.write(b"\0" * PROBE_BYTES)
        probe.flush()
        os.fsync(probe.fileno())
