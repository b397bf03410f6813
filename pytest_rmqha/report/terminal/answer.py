"""Formats the answer to a pull request for the terminal."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.text_layout import wrap, wrap_all
from pytest_rmqha.model.setting_changes import ListedDifference
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.causes import format_causes
from pytest_rmqha.report.wording.answer import Answer
from pytest_rmqha.report.wording.assumptions import AssumptionList
from pytest_rmqha.report.wording.differences import TERMINAL, describe_differences
from pytest_rmqha.report.wording.known_failures import format_groups
from pytest_rmqha.report.wording.losses import LossList
from pytest_rmqha.results.runbook import RETIRED_REMAINS


def format_answer(answer: Answer, differences: Sequence[ListedDifference] | None, width: int) -> list[list[str]]:
    """Return the headline, each cause, what else changes, and the entries to remove, as blocks of lines."""
    blocks = [wrap(answer.headline, width)]
    blocks += format_causes(answer.causes, width)
    blocks += [format_losses(listed, width) for listed in answer.losses]
    blocks += [format_assumptions([listed], width) for listed in answer.assumptions]
    blocks.append(format_differences(differences))
    blocks.append(format_queue_changes(answer.queue_changes, width))
    if answer.retired:
        retired = _format_list(ENGLISH("retired_remains"), answer.retired, width)
        blocks.append([*retired, *wrap(RETIRED_REMAINS, width)])
    blocks.append(format_groups(answer.to_remove, width))
    return blocks


def format_losses(listed: LossList, width: int) -> list[str]:
    lines = wrap(f"{listed.heading}:", width)
    for item in listed.items:
        lines += wrap(item.statement, width, first="  ", rest="  ")
        lines += wrap_all(item.details, width, first="    ", rest="      ")
    if listed.advice:
        lines += wrap(listed.advice, width)
    return [*lines, "", *listed.confirmations] if listed.confirmations else lines


def format_assumptions(lists: Sequence[AssumptionList], width: int) -> list[str]:
    lines = []
    for listed in lists:
        lines += wrap(f"{listed.heading}:", width)
        for item in listed.items:
            lines += wrap(item.statement, width, first="  ", rest="    ")
            if item.command:
                lines.append(f"      {item.command}")
        if listed.advice:
            lines += wrap(listed.advice, width)
    return lines


def format_differences(differences: Sequence[ListedDifference] | None, *, verbose: bool = False) -> list[str]:
    """Return the list of differences. Its lines are not wrapped, so that each keeps its sign."""
    lines = describe_differences(ENGLISH, differences, None if verbose else TERMINAL)
    if not differences:
        return lines
    return [f"{ENGLISH('differences')}:", *(f"  {escape(line)}" for line in lines)]


def format_queue_changes(texts: Sequence[str], width: int) -> list[str]:
    return _format_list(ENGLISH("queue_changes"), texts, width)


def _format_list(heading: str, texts: Sequence[str], width: int) -> list[str]:
    lines = wrap(f"{heading}:", width) if texts else []
    for text in texts:
        lines += wrap(sanitise(text), width, first="  ", rest="    ")
    return lines
