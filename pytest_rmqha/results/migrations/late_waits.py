"""Corrects the outages of runs that counted a consumer's wait after the end of the load.

Those runs have two figures for one outage: the one that their checks judged, and a longer one that includes the wait.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.results.metrics.phases import PhaseKind
from pytest_rmqha.results.model import STALL_CHECKS, FaultOutage, Manifest, ScenarioRecord

LATE_PHASES = frozenset({PhaseKind.FIRST_DELIVERY, PhaseKind.MISSING_MESSAGES})
ROUNDING = 0.25
"""In seconds. An outage that exceeds the judged stall by no more than this is the same one."""


def remove_late_waits(manifest: Manifest) -> Manifest:
    """Return the manifest with the judged stall in place of each outage that was only such a wait."""
    if manifest.outages_under_load:
        return manifest

    outages = dict(manifest.outages)
    corrected_seconds: dict[str, float] = {}
    for experiment, faults in manifest.outages.items():
        judged = _find_judged_stall([test for test in manifest.scenarios if test.measured.experiment == experiment])
        if judged is not None and any(_is_late_wait(fault, judged) for fault in faults):
            outages[experiment] = _replace_late_waits(faults, judged)
            corrected_seconds[experiment] = max(judged, *(fault.seconds for fault in outages[experiment]))
    if not corrected_seconds:
        return manifest

    records = []
    for record in manifest.scenarios:
        if record.measured.experiment in corrected_seconds:
            measured = replace(record.measured, outage=corrected_seconds[record.measured.experiment], dominating="")
            records.append(replace(record, measured=measured))
        else:
            records.append(record)
    return manifest.model_copy(update={"scenarios": records, "outages": outages})


def _find_judged_stall(records: Sequence[ScenarioRecord]) -> float | None:
    """Return the longest stall that the checks measured, or None unless they cover publishing and delivery."""
    seconds_by_check: dict[str, float] = {}
    for record in records:
        for check in record.checks:
            if check.name in STALL_CHECKS and check.value is not None:
                seconds_by_check[check.name] = max(check.value, seconds_by_check.get(check.name, 0.0))
    return max(seconds_by_check.values()) if seconds_by_check.keys() == STALL_CHECKS else None


def _is_late_wait(fault: FaultOutage, judged: float) -> bool:
    has_only_late_phases = bool(fault.phases) and all(phase.label in LATE_PHASES for phase in fault.phases)
    return has_only_late_phases and fault.seconds > judged + ROUNDING


def _replace_late_waits(faults: Sequence[FaultOutage], judged: float) -> list[FaultOutage]:
    """Give the judged stall to such a fault, unless another fault explains it. Its phases were not recorded."""
    is_explained = any(abs(fault.seconds - judged) <= ROUNDING for fault in faults)
    seconds = 0.0 if is_explained else judged
    return [replace(fault, seconds=seconds, phases=()) if _is_late_wait(fault, judged) else fault for fault in faults]
