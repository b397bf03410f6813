"""The agreement's load and what a run achieved of it, as the rows that the reports show."""

from __future__ import annotations

from dataclasses import asdict, astuple

from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.workload.load import Load


def list_load_rows(words: Words, manifest: Manifest) -> list[tuple[str, str]]:
    """Return the stated load, the lowest achieved value of each figure, and the scenarios. Empty without a stated load."""
    if (asked := manifest.agreement.load) is None:
        return []
    rows = [(words("load_asked"), _describe(words, asked))]
    achieved = [astuple(record.measured.load) for record in manifest.scenarios if record.measured.load]
    if not achieved:
        return [*rows, (words("load_achieved"), words("load_none"))]
    lowest = Load(*map(min, zip(*achieved, strict=True)))
    ids = " ".join(list_ids([record for record in manifest.scenarios if record.measured.load]))
    rows.append((words("load_achieved"), words("load_lowest", load=_describe(words, lowest))))
    return [*rows, (words("load_scenarios"), ids)]


def _describe(words: Words, load: Load) -> str:
    return words("load_figures", **{name: f"{value:,}" for name, value in asdict(load).items()})
