"""Reads a schedule file."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from pytest_rmqha.campaign.schedule import Repertoire, Schedule
from pytest_rmqha.formats.yaml_reader import YamlReader

MAX_BYTES = 64_000


def read_schedule(file: Path, repertoire: Repertoire, checks: Collection[str] | None = None) -> Schedule:
    """Read a schedule, and check that the stack has its faults and roles. Raise UserInputError with all mistakes.

    If ``checks`` is given, the schedule's ``check`` must be one of them.
    """
    from pytest_rmqha.campaign.schedule_model import ScheduleFile
    from pytest_rmqha.formats.yaml_models import YamlDocument

    reader = YamlReader(f"schedule {file.name}", MAX_BYTES)
    document = YamlDocument(reader, reader.parse(reader.read_bytes(file)))
    return document.validate(ScheduleFile, repertoire=repertoire, checks=checks).to_schedule()
