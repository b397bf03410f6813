"""The agreement's load and what a run achieved of it, as the rows that the reports show."""

from __future__ import annotations

from dataclasses import asdict, fields

from pytest_rmqha.model.load import Load
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import Manifest


def list_load_rows(words: Words, manifest: Manifest) -> list[tuple[str, str]]:
    """Return the rows for the stated load, the achieved load and its scenarios, or none if no load is stated."""
    stated = manifest.agreement.load
    if stated is None:
        return []

    rows = [(words("load_asked"), describe_load(words, stated))]
    if lowest := find_lowest_load(manifest):
        ids = list_ids(record for record in manifest.scenarios if record.measured.load)
        rows.append((words("load_achieved"), words("load_lowest", load=describe_load(words, lowest))))
        rows.append((words("load_scenarios"), " ".join(ids)))
    else:
        rows.append((words("load_achieved"), words("load_none")))
    return rows


def find_lowest_load(manifest: Manifest) -> Load | None:
    """Return the lowest value that was achieved of each figure, or None if no scenario ran under the stated load."""
    loads = [record.measured.load for record in manifest.scenarios if record.measured.load]
    if not loads:
        return None
    lowest = {}
    for field in fields(Load):
        lowest[field.name] = min(getattr(load, field.name) for load in loads)
    return Load(**lowest)


def describe_load(words: Words, load: Load) -> str:
    figures = {name: f"{value:,}" for name, value in asdict(load).items()}
    return words("load_figures", **figures)
