"""Strategies for text as other people type it: what a reader understands may not change with white space, comments or line ends."""

from __future__ import annotations

from collections.abc import Sequence

from hypothesis import settings
from hypothesis import strategies as st

QUICK = settings(derandomize=True, database=None, deadline=None, max_examples=60)
"""The same examples in every run."""
COMMENT_TEXT = st.text(
    st.characters(exclude_characters="\n\r", max_codepoint=0x17F, exclude_categories=["Cc"]), max_size=8
)
BLANKS = st.text(" \t", max_size=3)
ENCODINGS = st.sampled_from(("utf-8", "utf-8-sig"))


def separators(comments: str) -> st.SearchStrategy[str]:
    """White space where a language has free form: blanks, line ends and comments up to the end of their line."""
    comment = st.builds(lambda mark, text: f"{mark}{text}\n", st.sampled_from(comments), COMMENT_TEXT)
    return st.lists(st.one_of(st.sampled_from((" ", "\t", "\n", "\r\n")), comment), max_size=3).map("".join)


@st.composite
def reformatted(draw: st.DrawFn, lines: Sequence[str], comments: str) -> str:
    """Lines of a language in which each says something by itself, with others in between that say nothing."""
    end = draw(st.sampled_from(("\n", "\r\n")))
    text = []
    for line in lines:
        nothing = draw(st.one_of(BLANKS, COMMENT_TEXT.map(lambda said: f"{comments[0]} {said}")))
        text += [nothing] * draw(st.integers(0, 2))
        words = line.split(" ")
        gaps = [draw(BLANKS) + " " for _ in words[1:]]
        behind = draw(st.one_of(BLANKS, COMMENT_TEXT.map(lambda said: f" {comments[-1]}{said}")))
        text.append(draw(BLANKS) + words[0] + "".join(g + w for g, w in zip(gaps, words[1:], strict=True)) + behind)
    return end.join(text) + draw(st.sampled_from(("", end)))
