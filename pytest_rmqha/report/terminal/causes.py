"""Formats the numbered list of causes with which the summary of a run begins."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.causes import CauseText
from pytest_rmqha.report.wording.places import BlockText

INDENT = "    "
HANGING = "  "
LABEL_WIDTH = len("Seen:")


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
