"""Words the assumptions that only the changed files need, each once for all of its hosts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.model.findings.difference import Difference, group_differences
from pytest_rmqha.report.locales.translator import Words

MAX_SHOWN = 8
"""Of those that do not block. The plan's JSON and the manifest have all."""
MAX_PLACES = 4


@dataclass(frozen=True)
class AssumptionText:
    statement: str
    command: str = ""
    """The command that the statement ends by announcing. It is never wrapped, so that it can be copied."""


@dataclass(frozen=True)
class AssumptionList:
    heading: str
    items: list[AssumptionText]
    advice: str = ""


def describe_assumptions(words: Words, assumptions: Sequence[Difference]) -> list[AssumptionList]:
    """Return those that leave ``--fail-on-new`` undecided, and then the others."""
    lists = []
    if blocking := [assumption for assumption in assumptions if assumption.is_blocking]:
        items = [describe_assumption(words, group) for group in group_differences(blocking)]
        can_confirm = any(not assumption.remedy for assumption in blocking)
        advice = words("assumptions_advice") if can_confirm else ""
        lists.append(AssumptionList(words("assumptions_blocking"), items, advice))

    if groups := group_differences(assumption for assumption in assumptions if not assumption.is_blocking):
        items = [describe_assumption(words, group) for group in groups[:MAX_SHOWN]]
        if len(groups) > MAX_SHOWN:
            items.append(AssumptionText(words("known_more", n=len(groups) - MAX_SHOWN)))
        lists.append(AssumptionList(words("assumptions_shown"), items))
    return lists


def describe_assumption(words: Words, group: Sequence[Difference], *, with_places: bool = True) -> AssumptionText:
    first = group[0]
    statement = f"{first.text}."
    places = words.join_copies(assumption.position for assumption in group if assumption.position)
    if places and with_places:
        statement = f"{words.format_list(places, MAX_PLACES)}: {statement}"

    if first.confirmed_by:
        return AssumptionText(sanitise(f"{statement} {words('assumption_confirmed', owner=first.confirmed_by)}"))
    if not first.command:
        return AssumptionText(sanitise(f"{statement} {first.remedy}".rstrip()))
    where = name_hosts(group)
    if first.precondition:
        where += f" ({first.precondition})"
    return AssumptionText(sanitise(f"{statement} {words('assumption_command', hosts=where)}"), sanitise(first.command))


def name_hosts(group: Sequence[Difference]) -> str:
    return ", ".join(dict.fromkeys(assumption.host for assumption in group))
