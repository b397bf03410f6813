"""Estimated durations of experiments: from an earlier run, else from ``@experiment``, else the profile's default."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.results.model import PASSED, Manifest

BRING_UP = 32.0
FACTOR_FROM_4 = 0.75
"""The shipped durations were measured on 3.10. From 4.0 on, brokers boot and rejoin sooner."""
REQUESTED = "requested"
BY_PROFILE: Mapping[str, float] = {"gate": 40, "nightly": 75, "weekly": 100}


@dataclass(frozen=True)
class Estimate:
    """A duration and its source: "measured in RUN", "declared", "requested" or "default"."""

    seconds: float
    source: str


def estimate_without_history(declared: float | None, profile: str) -> Estimate:
    """Return an estimate that is the same on every machine, as sharding requires."""
    return Estimate(BY_PROFILE[profile], "default") if declared is None else Estimate(declared, "declared")


class Estimates:
    """Durations measured in earlier runs of the same topology or deployment, and series. ``manifests`` are newest first."""

    def __init__(self, manifests: Sequence[Manifest], *, topology: str, version: str) -> None:
        self._runs = [m for m in manifests if (m.subject, m.setting("version")) == (topology, version)]
        self._factor = 1.0 if version.startswith("3.") else FACTOR_FROM_4

    def of(self, nodeids: Sequence[str], fallback: Estimate) -> Estimate:
        """Return the duration of an experiment in the newest run in which its tests passed.

        The experiment runs inside whichever of its tests comes first, so their durations are added up.
        """
        for manifest in self._runs if fallback.source != REQUESTED else ():
            records = manifest.scenarios
            matching = [record for record in records if record.nodeid in nodeids]
            if not matching or any(record.outcome != PASSED for record in matching):
                continue
            spent = sum(record.seconds for record in matching)
            if records[0] in matching:  # the first test of a session includes the start-up of the stack
                spent -= manifest.bring_up_seconds
            return Estimate(max(spent, 1.0), f"measured in {manifest.run}")
        is_shipped = fallback.source == "declared" and all(nodeid.startswith("suites/") for nodeid in nodeids)
        return Estimate(fallback.seconds * self._factor, fallback.source) if is_shipped else fallback

    def bring_up(self) -> Estimate:
        for manifest in self._runs:
            if manifest.bring_up_seconds:
                return Estimate(manifest.bring_up_seconds, f"measured in {manifest.run}")
        return Estimate(BRING_UP * self._factor, "default")


def minutes(seconds: float) -> str:
    """Format a duration as ``0.6 min``, always in minutes so that a column is easy to compare."""
    return f"{seconds / 60:.1f} min"
