"""Turns a stored manifest of any age into today's model, so that no other code asks how old a run is.

To change what a run stores, append a step to ``STEPS`` that derives the new form from the old one. A step leaves a run
unchanged if it has the new form already. Nothing is written back to the run's folder.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from pytest_rmqha.results.migrations import former_names, late_waits, legacy, missing_fields
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.verdict import repairs

STEPS: tuple[Callable[[Manifest], Manifest], ...] = (
    missing_fields.add_implied_settings,
    missing_fields.infer_layout,
    missing_fields.fail_unjudged_losses,
    missing_fields.mark_missing_disks,
    late_waits.remove_late_waits,
    former_names.rename,
    missing_fields.rate_problems,
    missing_fields.infer_waits_until_repair,
)
"""The steps within format 3, in order. Each may rely on those before it."""


def parse_manifest(data: Mapping[str, Any], folder: Path | None = None) -> Manifest:
    """Return the model of a manifest of any known format, or raise ValidationError.

    If the manifest has no outages, they are read from the ledgers in the run's ``folder``.
    """
    is_legacy = data.get("format", 1) in legacy.FORMATS  # format 1 had no number
    manifest = legacy.upgrade(data, folder) if is_legacy else Manifest.model_validate(_drop_former_leads(data))
    for step in STEPS:
        manifest = step(manifest)
    return repairs.mark_run(manifest)


def _drop_former_leads(data: Mapping[str, Any]) -> Mapping[str, Any]:
    """Leave out the leads that were differences from the reference. They have no link, and mostly misled."""
    kept = dict(data)
    for key in ("scenarios", "displaced"):
        if isinstance(data.get(key), list):
            kept[key] = [_without_former_leads(record) for record in data[key]]
    return kept


def _without_former_leads(record: Any) -> Any:
    if not isinstance(record, dict) or not isinstance(record.get("leads"), list):
        return record
    return record | {
        "leads": [lead for lead in record["leads"] if not (isinstance(lead, dict) and "reference" in lead)]
    }
