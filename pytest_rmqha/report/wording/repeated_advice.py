"""Lets a numbered list of causes give each paragraph of advice once, under the first cause that needs it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.base.text.text_width import count_columns
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.report.wording.causes import CauseText

MAX_REPEATED_COLUMNS = 100
"""A remedy of one line is quicker to read again than to look up."""
SHARED_TEXTS = {"fix_paste": "again_paste", "fix_try_leads": "again_no_remedy", "fix_read_logs": "again_no_remedy"}
"""The keys of the reports' own paragraphs, each with the key of its short form."""


class _Paragraph(NamedTuple):
    topic: str
    """Paragraphs with the same topic give the same advice."""
    text: str
    short_key: str


def omit_repeated_advice(words: Words, causes: Sequence[CauseText]) -> list[CauseText]:
    """Return the causes, with a reference to its number in place of the advice that an earlier one has given."""
    numbers_by_topic: dict[str, int] = {}
    shortened = []
    for number, cause in enumerate(causes, 1):
        fix = cause.fix
        for paragraph in _list_paragraphs(words, cause):
            first_number = numbers_by_topic.setdefault(paragraph.topic, number)
            if first_number != number:
                fix = fix.replace(paragraph.text, words(paragraph.short_key, n=first_number))
        shortened.append(replace(cause, fix=fix))
    return shortened


def _list_paragraphs(words: Words, cause: CauseText) -> Iterator[_Paragraph]:
    """Yield the parts of the remedy that another cause may have too. The whole comes before its parts."""
    if count_columns(cause.fix) > MAX_REPEATED_COLUMNS:
        yield _Paragraph(f"all of {cause.fix}", cause.fix, "again_fix")
    if cause.step:
        yield _Paragraph(cause.step.scenario, cause.step.advice, "again_step")

    own_paragraphs = {words(key): short_key for key, short_key in SHARED_TEXTS.items()}
    for text, short_key in {**own_paragraphs, **words.shared_advice}.items():
        if text in cause.fix:
            yield _Paragraph(text, text, short_key)
