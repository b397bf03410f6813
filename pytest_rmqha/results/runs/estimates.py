"""Estimated durations of experiments: from an earlier run, else from ``@experiment``, else the profile's default."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.model import releases
from pytest_rmqha.results.model import PASSED, Manifest

BRING_UP = 32.0
"""The seconds that a stack takes to start, if no earlier run measured them."""
BY_PROFILE: Mapping[str, float] = {"gate": 40, "nightly": 75, "weekly": 100}
"""The seconds of an experiment that declares no duration."""
SHORTEST_SECONDS = 1.0

# These fit the shipped durations to whole runs on two slow cores. From 4.0 on, brokers boot and rejoin sooner.
FACTOR_BEFORE_4 = 1.2
FACTOR_FROM_4 = 1.0

# The sources of an estimate that was not measured.
REQUESTED = "requested"
FROM_STEPS = "from the steps"
DECLARED = "declared"
DEFAULT = "default"


@dataclass(frozen=True)
class Estimate:
    """A duration and its source: "measured in RUN", "declared", "requested" or "default"."""

    seconds: float
    source: str


def estimate_without_history(declared: float | None, profile: str) -> Estimate:
    """Return an estimate that is the same on every machine, as sharding requires."""
    if declared is None:
        return Estimate(BY_PROFILE[profile], DEFAULT)
    return Estimate(declared, DECLARED)


class Estimates:
    """Durations measured in earlier runs of the same topology or deployment, and series.

    ``manifests`` are newest first.
    """

    def __init__(self, manifests: Sequence[Manifest], *, topology: str, version: str) -> None:
        self._runs = [run for run in manifests if run.subject == topology and run.setting("version") == version]
        self._factor = FACTOR_BEFORE_4 if releases.FASTER_BOOT.is_missing_from(version) else FACTOR_FROM_4

    def of(self, nodeids: Sequence[str], fallback: Estimate) -> Estimate:
        """Return the duration of an experiment in the newest run in which its tests passed, or else ``fallback``."""
        if fallback.source in (REQUESTED, FROM_STEPS):  # an earlier run may have had other options
            return fallback

        for manifest in self._runs:
            seconds = _measure_experiment(manifest, nodeids)
            if seconds is not None:
                return Estimate(seconds, f"measured in {manifest.run}")

        is_shipped = all(nodeid.startswith("suites/") for nodeid in nodeids)
        if is_shipped and fallback.source == DECLARED:
            return Estimate(fallback.seconds * self._factor, DECLARED)
        return fallback

    def bring_up(self) -> Estimate:
        """Return the time that the stack takes to start."""
        for manifest in self._runs:
            if manifest.bring_up_seconds:
                return Estimate(manifest.bring_up_seconds, f"measured in {manifest.run}")
        return Estimate(BRING_UP * self._factor, DEFAULT)


def _measure_experiment(manifest: Manifest, nodeids: Sequence[str]) -> float | None:
    """Return the seconds that the tests of an experiment took, or None unless they ran and passed."""
    records = [record for record in manifest.scenarios if record.nodeid in nodeids]
    if not records or any(record.outcome != PASSED for record in records):
        return None

    # The experiment runs inside whichever of its tests comes first.
    seconds = sum(record.seconds for record in records)
    if manifest.scenarios[0] in records:  # the first test of a session includes the start-up of the stack
        seconds -= manifest.bring_up_seconds
    return max(seconds, SHORTEST_SECONDS)


def minutes(seconds: float) -> str:
    """Format a duration as ``0.6 min``, always in minutes so that a column is easy to compare."""
    return f"{seconds / 60:.1f} min"
