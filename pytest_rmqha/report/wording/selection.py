"""Words what ``--rmq-affected`` has left out, and why."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.model.change_selection import Area, ChangeSelection
from pytest_rmqha.report.locales.translator import Words


def describe_selection(words: Words, selection: ChangeSelection) -> str:
    areas = _name_areas(words, selection.areas)
    if areas and not selection.left_out:
        return words("selection_all", areas=areas)
    sentences = [words("selection_changed", areas=areas) if areas else words("selection_same")]
    if selection.left_out:
        sentences.append(words("selection_left_out", ids=" ".join(selection.left_out)))
    if selection.not_compared:
        sentences.append(words("selection_not_compared", areas=_name_areas(words, selection.not_compared)))
    return " ".join(sentences)


def _name_areas(words: Words, areas: Sequence[Area]) -> str:
    return words("semicolon").join(words(f"area_{area}") for area in areas)
