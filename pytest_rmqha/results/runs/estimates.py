"""Estimated durations of experiments: from an earlier run, else from ``@experiment``, else the profile's default."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.model import releases
from pytest_rmqha.results.known.observations import name_test
from pytest_rmqha.results.model import FAILED, PASSED, Manifest, ScenarioRecord

BRING_UP = 32.0
"""The seconds that a stack takes to start, if no earlier run measured them."""
BRING_UP_OF_OWN_FILES = 62.0
"""The same for a user's stack, which has more to check, to prepare and to import. Short runs consist mostly of this."""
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
ADJUSTED = "adjusted to this run"
DEFAULT = "default"


@dataclass(frozen=True)
class Estimate:
    """A duration and its source: "measured in RUN", or one of the names above."""

    seconds: float
    source: str


@dataclass(frozen=True, kw_only=True)
class Adjustment:
    """How a shipped experiment differs from its declaration in one session."""

    waits: float = 0.0
    """The further seconds that it waits for the stack. They do not depend on the machine."""
    share: float = 1.0
    """The share of all its seconds that it needs."""
    is_expected_to_fail: bool = False


AS_DECLARED = Adjustment()


def estimate_without_history(declared: float | None, profile: str) -> Estimate:
    """Return an estimate that is the same on every machine, as sharding requires."""
    if declared is None:
        return Estimate(BY_PROFILE[profile], DEFAULT)
    return Estimate(declared, DECLARED)


class Estimates:
    """Durations measured in earlier runs of the same topology or deployment, and series.

    ``manifests`` are newest first. ``config_digest`` is that of the files which are to be tested now.
    """

    def __init__(self, manifests: Sequence[Manifest], *, topology: str, version: str, config_digest: str = "") -> None:
        self._runs = [run for run in manifests if run.subject == topology and run.setting("version") == version]
        self._factor = FACTOR_BEFORE_4 if releases.FASTER_BOOT.is_missing_from(version) else FACTOR_FROM_4
        self._config_digest = config_digest

    def of(self, nodeids: Sequence[str], fallback: Estimate, adjustment: Adjustment = AS_DECLARED) -> Estimate:
        """Return the duration of an experiment in the newest comparable run, or else the adjusted ``fallback``."""
        if fallback.source in (REQUESTED, FROM_STEPS):  # an earlier run may have had other options
            return fallback

        for manifest in self._runs:
            if self._is_comparable(manifest, nodeids, is_expected_to_fail=adjustment.is_expected_to_fail):
                return Estimate(_measure_experiment(manifest, nodeids), f"measured in {manifest.run}")

        is_shipped = all(_is_shipped(nodeid) for nodeid in nodeids)
        if not is_shipped or fallback.source != DECLARED:
            return fallback
        declared = fallback.seconds * self._factor
        adjusted = (declared + adjustment.waits) * adjustment.share
        return Estimate(adjusted, DECLARED if adjusted == declared else ADJUSTED)

    def bring_up(self, default: float = BRING_UP) -> Estimate:
        """Return the time that the stack takes to start."""
        for manifest in self._runs:
            if manifest.bring_up_seconds:
                return Estimate(manifest.bring_up_seconds, f"measured in {manifest.run}")
        return Estimate(default * self._factor, DEFAULT)

    def _is_comparable(self, manifest: Manifest, nodeids: Sequence[str], *, is_expected_to_fail: bool) -> bool:
        """Return whether the run has timed the experiment, either on the same files or with the expected outcome."""
        outcomes = {record.outcome for record in _select_records(manifest, nodeids)}
        if not outcomes or not outcomes <= {PASSED, FAILED}:
            return False
        # The first test may have run the experiment before it turned out not to apply. Its time is then not stored.
        inapplicable = [_identify(test.nodeid) for test in manifest.left_out if test.code == "not_applicable"]
        if _identify(nodeids[0]) in inapplicable:
            return False

        has_same_files = bool(self._config_digest) and manifest.config_digest == self._config_digest
        has_failed = FAILED in outcomes
        return has_same_files or has_failed == is_expected_to_fail


def _is_shipped(nodeid: str) -> bool:
    return nodeid.startswith("suites/")


def _identify(nodeid: str) -> str:
    """Leave out the file of a shipped test, which may have moved. The name of its function is unique."""
    return name_test(nodeid) if _is_shipped(nodeid) else nodeid


def _select_records(manifest: Manifest, nodeids: Sequence[str]) -> list[ScenarioRecord]:
    tests = {_identify(nodeid) for nodeid in nodeids}
    return [record for record in manifest.scenarios if _identify(record.nodeid) in tests]


def _measure_experiment(manifest: Manifest, nodeids: Sequence[str]) -> float:
    """Return the seconds that the tests of an experiment took."""
    records = _select_records(manifest, nodeids)

    # The experiment runs inside whichever of its tests comes first.
    seconds = sum(record.seconds for record in records)
    if manifest.scenarios[0] in records:  # the first test of a session includes the start-up of the stack
        seconds -= manifest.bring_up_seconds
    return max(seconds, SHORTEST_SECONDS)


def minutes(seconds: float) -> str:
    """Format a duration as ``0.6 min``, always in minutes so that a column is easy to compare."""
    return f"{seconds / 60:.1f} min"
