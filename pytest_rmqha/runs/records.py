"""The state of the current run, and the standard reasons for deselecting a test."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.results.model import Deselected, Measured, Reason, ScenarioRecord

__all__ = ["NOT_CHOSEN", "Deselected", "Measured", "Run", "ScenarioRecord", "requires_profile"]

NOT_CHOSEN = Reason("not chosen on the command line (-k, -m or --deselect)", "not_selected")
ONLY_SCHEDULES = Reason("a campaign or replay runs instead of the profile", "campaign")


@dataclass
class Run:
    """One session. ``folder`` is created on the first write. ``facts`` are manifest fields that fixtures supply."""

    name: str
    folder: Path
    started: float
    rerun: str
    facts: dict[str, object] = field(default_factory=dict)


def requires_profile(profile: str) -> Reason:
    return Reason(f"requires --rmq-profile={profile}", "profile", profile=profile)
