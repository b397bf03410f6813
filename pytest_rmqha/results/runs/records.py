"""The state of the current run, and the standard reasons for deselecting a test."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypedDict

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.change_selection import ChangeSelection
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.findings.replacement import Replacement
from pytest_rmqha.model.setting_changes import ListedDifference
from pytest_rmqha.results import model
from pytest_rmqha.results.model import Deselected, Manifest, Measured, Reason, ScenarioRecord, requires_profile

__all__ = ["NOT_CHOSEN", "Deselected", "Measured", "Run", "ScenarioRecord", "requires_profile"]

NOT_CHOSEN = Reason("not chosen on the command line (-k, -m or --deselect)", "not_selected")
UNAFFECTED = Reason("cannot tell the change from the deployed files (--rmq-affected)", "unaffected")
ONLY_SCHEDULES = Reason("a campaign or replay runs instead of the profile", "campaign")


class Facts(TypedDict, total=False):
    """The fields of the manifest that a session learns as it runs. ``Manifest`` describes and validates them."""

    agreement: dict[str, object]
    baseline: Baseline
    replacements: list[Replacement]
    own_scenarios: dict[str, str]
    narrowed: list[str]
    uncollected: list[str]
    shard: model.Shard
    layout: model.StackLayout
    deployment: Description
    servers: model.ServersReport
    missing_parts: list[Difference]
    unconfirmed: list[Difference]
    config_digest: str
    config_sha256: dict[str, dict[str, str]]
    keyed_digests: dict[str, dict[str, str]]
    imported_sha256: dict[str, str]
    code_sha256: dict[str, str]
    config_commit: dict[str, object]
    config_changes: list[model.FileChange]
    differences: list[ListedDifference]
    selection: ChangeSelection
    losses: list[Loss]
    unused_confirmations: list[str]
    images_asked: dict[str, str]
    settled_on: model.StackIdentity
    preflight: list[str]
    refused: list[str]
    refused_locations: Sequence[Location]
    bring_up: dict[str, float]
    bring_up_seconds: float
    keepalived_checks: dict[str, dict[str, bool]]
    images: dict[str, str]
    image_tags: dict[str, str]
    stack: dict[str, str]
    made_of: dict[str, str]
    outages: dict[str, list[model.FaultOutage]]
    kept: list[str]
    ended_by: str
    gaps: list[model.Gap]
    lacking: list[str]


@dataclass
class Run:
    """One session. ``folder`` is created on the first write, and ``rerun`` is the command that repeats the run."""

    name: str
    folder: Path
    started: float
    rerun: str
    facts: Facts = field(default_factory=Facts)
    records: list[ScenarioRecord] = field(default_factory=list)
    """The results so far."""
    deselected: list[Deselected] = field(default_factory=list)
    """The deselected scenarios, each with its reason. A running test can still add itself."""
    earlier: Manifest | None = None
    """The run that this one resumes."""
