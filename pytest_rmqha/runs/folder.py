"""Locates the folder of a run, and checks that the reports folder is writable."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from pytest_rmqha.errors import UserInputError

REQUIRED_SPACE = 100 * 2**20
"""In bytes. It covers a complete run with the evidence of many failures."""
PROBE = 64 * 2**10

MANIFEST = "manifest.json"


def find_run_folder(run: str, reports: Path) -> Path:
    """Return the folder of a run that is given by its name in ``reports``, or by the path of its folder or manifest."""
    place = Path(run)
    if "/" not in run and run != ".." and ((reports / run).exists() or not place.exists()):
        return reports / run
    return place.parent if place.name == MANIFEST else place


def refuse_unwritable(reports: Path) -> None:
    """Raise UserInputError unless a file can be written in the folder or its nearest existing parent. Nothing is left behind."""
    place = next(one for one in (reports, *reports.parents) if os.path.lexists(one))
    what = "--rmq-reports"
    if not place.is_dir():
        raise UserInputError(what, str(reports), "a folder that can be made", f"{place} is a file: name another place")
    try:
        free = shutil.disk_usage(place).free
        if free >= REQUIRED_SPACE:
            with tempfile.TemporaryFile(dir=place) as probe:
                probe.write(b"\0" * PROBE)
                probe.flush()
                os.fsync(probe.fileno())
    except OSError as error:
        raise UserInputError(
            what,
            f"{reports}, where nothing can be written ({error.strerror} in {place})",
            f"a folder that user id {os.geteuid()} can write to",
            "give this user the right to write there, or name another place",
        ) from None
    if free < REQUIRED_SPACE:
        raise UserInputError(
            what,
            f"{reports} on a disk with {free / 2**20:.1f} MiB free",
            f"{REQUIRED_SPACE // 2**20} MiB for the evidence of a run",
            "free some space, or name a place on another disk",
        )
