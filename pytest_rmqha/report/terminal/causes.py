"""Formats the numbered list of causes with which the summary of a run begins."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.causes import CauseText
from pytest_rmqha.report.wording.places import BlockText
from pytest_rmqha.report.wording.repeated_advice import omit_repeated_advice

INDENT = "    "
HANGING = "  "
LABEL_WIDTH = len("Seen:")


def format_causes(causes: Sequence[CauseText], width: int) -> list[list[str]]:
    """Return a block for each cause. Advice that several of them share stands under the first."""
    shortened = omit_repeated_advice(ENGLISH, causes)
    return [format_cause(number, cause, width) for number, cause in enumerate(shortened, 1)]


def format_cause(number: int, cause: CauseText, width: int) -> list[str]:
    lines = wrap(cause.title, width, first=f"{number:>2}. ", rest=INDENT)
    for line in cause.lines:
        quote = f"{line.text} ({line.why})" if line.why else line.text
        lines += format_quote(line.positions, quote, width)
    if cause.more_lines:
        lines.append(f"{INDENT}{cause.more_lines} (-v)")

    for label, texts in cause.rows:
        prefix = f"{INDENT}{ENGLISH(label):<{LABEL_WIDTH}} "
        margin = " " * len(prefix)
        continuation = margin + HANGING if len(texts) > 1 else margin
        for text in texts:
            lines += wrap(text, width, first=prefix, rest=continuation)
            prefix = margin
    return lines + format_blocks(cause.blocks, width)


def format_blocks(blocks: Sequence[BlockText], width: int) -> list[str]:
    """Format lines to paste. They are never wrapped, because the program would then refuse them."""
    lines = []
    for block in blocks:
        lines += wrap(block.instruction, width, first=INDENT, rest=INDENT)
        lines += [f"{INDENT}{HANGING}{line}".rstrip() for line in block.lines]
    return lines


def format_quote(positions: str, text: str, width: int) -> list[str]:
    """Format a text after the places that have it. A long list of places is wrapped too, but never a single path."""
    continuation = INDENT + HANGING
    if len(positions) > width // 2 and ", " in positions:
        return wrap(f"{positions}: {text}", width, first=INDENT, rest=continuation)
    return wrap(text, width, first=f"{INDENT}{sanitise(positions)}   ", rest=continuation)
