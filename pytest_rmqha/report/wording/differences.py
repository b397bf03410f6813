"""Words the differences from the deployed files as a diff: ``+`` is new, ``-`` is removed and ``~`` is changed."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.model.setting_changes import DECLARED, ListedDifference, Program
from pytest_rmqha.report.locales.translator import Words

ADDED = "+"
REMOVED = "-"
CHANGED = "~"
_PROGRAM_NAMES = {Program.RABBITMQ: "RabbitMQ", Program.HAPROXY: "HAProxy", Program.KEEPALIVED: "keepalived"}


class Limits(NamedTuple):
    """How much a short output shows. What it leaves out, it counts."""

    lines: int
    lines_of_block: int
    scopes: int
    value_length: int


TERMINAL = Limits(lines=80, lines_of_block=15, scopes=4, value_length=300)
SUMMARY = Limits(lines=600, lines_of_block=60, scopes=20, value_length=300)


class _Row(NamedTuple):
    key: str
    before: str | None
    after: str | None


@dataclass
class _Block:
    """The scopes that undergo the same change, each with its differences."""

    sign: str
    differences: list[Sequence[ListedDifference]] = field(default_factory=list)


def describe_differences(
    words: Words, differences: Sequence[ListedDifference] | None, limits: Limits | None = None
) -> list[str]:
    """Return the lines of the list, all of them unless there are ``limits``. None stands for no comparison."""
    if not differences:
        return [] if differences is None else [words("differences_none")]
    lines: list[str] = []
    omitted = 0
    for block in _group(differences):
        if limits and len(lines) >= limits.lines:
            omitted += sum(map(len, block.differences))
        else:
            lines += _describe_block(words, block, limits)
    return [*lines, words("differences_more", n=omitted)] if omitted else lines


def _group(differences: Sequence[ListedDifference]) -> list[_Block]:
    """Return the blocks. Those of new definitions come last, because a change may have hundreds."""
    by_scope: dict[tuple[Program, tuple[str, ...], str], list[ListedDifference]] = {}
    for difference in differences:
        by_scope.setdefault((difference.program, difference.members, difference.scope), []).append(difference)

    blocks: dict[object, _Block] = {}
    for (program, members, _scope), of_scope in by_scope.items():
        sign = next((_choose_sign(each) for each in of_scope if each.key == DECLARED), CHANGED)
        rows = tuple(_Row(each.key, each.before, each.after) for each in of_scope)
        blocks.setdefault((program, members, rows), _Block(sign)).differences.append(of_scope)
    return sorted(blocks.values(), key=_is_new_definition)


def _is_new_definition(block: _Block) -> bool:
    return block.sign == ADDED and block.differences[0][0].program is Program.DEFINITIONS


def _choose_sign(difference: ListedDifference) -> str:
    if difference.before is None:
        return ADDED
    return REMOVED if difference.after is None else CHANGED


def _describe_block(words: Words, block: _Block, limits: Limits | None) -> list[str]:
    first = block.differences[0]
    heading = f"{block.sign} {_name_block(words, block, limits)}"
    is_cited_once = block.sign != CHANGED
    lines = [heading + _cite(words, first[0]) if is_cited_once else heading]
    rows = [difference for difference in first if difference.key != DECLARED]
    shown = rows[: limits.lines_of_block] if limits else rows
    for difference in shown:
        place = "" if is_cited_once else _cite(words, difference)
        lines.append(f"    {_describe_row(words, difference, limits)}{place}")
    if len(shown) < len(rows):
        lines.append("    " + words("differences_more", n=len(rows) - len(shown)))
    return lines


def _name_block(words: Words, block: _Block, limits: Limits | None) -> str:
    first = block.differences[0][0]
    scopes = [of_scope[0].scope for of_scope in block.differences if of_scope[0].scope]
    names = words.format_list(scopes, limits.scopes if limits else len(scopes)) if scopes else ""
    owner = _PROGRAM_NAMES.get(first.program, "")
    members = ", ".join(first.members)
    if owner:
        owner = words("differences_on", subject=owner, members=members)
    elif first.program is Program.HOST:
        owner = members or words("differences_stack")
    elif members:
        return words("differences_on", subject=names, members=members)
    return ": ".join(part for part in (owner, names) if part)


def _describe_row(words: Words, difference: ListedDifference, limits: Limits | None) -> str:
    values = [value for value in (difference.before, difference.after) if value is not None]
    is_masked = difference.before == difference.after
    if limits and all(len(value) > limits.value_length for value in values) and not is_masked:
        values = _omit_common_start(values)
    if limits:
        values = [truncate(value, limits.value_length) for value in values]
    sign = _choose_sign(difference)
    if values == [""]:  # a switch, such as "check"
        return f"{sign} {difference.key}"
    text = f"{sign} {difference.key}: " + " → ".join(value or '""' for value in values)
    return f"{text}, {words('differences_masked')}" if is_masked else text


def _omit_common_start(values: Sequence[str]) -> list[str]:
    """Keep the part in which two long values differ from being cut off."""
    if len(values) == 1:
        return list(values)
    before, after = (value.split(" ") for value in values)
    common = 0
    while common < min(len(before), len(after)) - 1 and before[common] == after[common]:
        common += 1
    return [" ".join(["...", *value[common:]] if common else value) for value in (before, after)]


def _cite(words: Words, difference: ListedDifference) -> str:
    if not difference.file:
        return ""
    place = f"{difference.file}:{difference.line}" if difference.line else difference.file
    return f"  ({words('differences_deployed', place=place) if difference.after is None else place})"
