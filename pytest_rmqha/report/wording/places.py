"""Words the title and the remedy of a cause that joins the findings of one place."""

from __future__ import annotations

from typing import NamedTuple

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.location import MAX_SHOWN
from pytest_rmqha.model.findings.replacement import Block
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.verdict.places import JoinedCause
from pytest_rmqha.rules.catalogue import RULES_BY_ID

TAB_WIDTH = 4


class BlockText(NamedTuple):
    """Lines that must be shown as they are, below the sentence that says where they belong."""

    instruction: str
    lines: list[str]


def describe_title(words: Words, cause: JoinedCause) -> str:
    worst, _ = words.cause(cause.rule)
    sections = words.format_list(cause.replacement.sections, MAX_SHOWN)
    return sanitise(words("joined_title", worst=worst, n=len(cause.parts) - 1, sections=sections))


def describe_remedy(words: Words, cause: JoinedCause) -> str:
    """Return what the lines cannot say. That includes the conditions of a rule that this run has not blamed."""
    fixes = {part.rule: part.fix for part in cause.parts}
    rules = cause.replacement.conditional_rules
    remedies = [words.remedy(rule, fixes.get(rule, RULES_BY_ID[rule].fix)) for rule in rules]
    if not remedies:
        return words("fix_paste")
    conditions = words("fix_paste_includes", remedy=" ".join(remedies))
    return f"{conditions} {words('fix_paste')}"


def describe_blocks(words: Words, cause: JoinedCause) -> list[BlockText]:
    return [_describe_block(words, block) for block in cause.replacement.blocks]


def _describe_block(words: Words, block: Block) -> BlockText:
    files = words.format_list(block.files, len(block.files))
    key = "block_line" if block.first == block.last else "block_lines"
    if block.is_appended:
        key = "block_appended"
    instruction = words(key, files=files, section=block.section, first=block.first, last=block.last)
    if block.omits_comments:
        instruction = words("block_without_comments", instruction=instruction)
    return BlockText(sanitise(instruction), [sanitise(line.expandtabs(TAB_WIDTH)) for line in block.lines])
