"""Hypothesis strategies that vary white space, comments and line endings, none of which may affect a parser."""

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
    """Generate white space and comments to put between tokens. ``comments`` has the characters that start one."""
    comment = st.builds(lambda mark, text: f"{mark}{text}\n", st.sampled_from(comments), COMMENT_TEXT)
    return st.lists(st.one_of(st.sampled_from((" ", "\t", "\n", "\r\n")), comment), max_size=3).map("".join)


@st.composite
def reformatted(draw: st.DrawFn, lines: Sequence[str], comments: str) -> str:
    """Generate a file with these lines, varied by spacing, comments and blank lines."""
    comment_lines = COMMENT_TEXT.map(lambda text: f"{comments[0]} {text}")
    trailing_comments = COMMENT_TEXT.map(lambda text: f" {comments[-1]}{text}")
    line_ending = draw(st.sampled_from(("\n", "\r\n")))

    output = []
    for line in lines:
        filler = draw(st.one_of(BLANKS, comment_lines))
        output += [filler] * draw(st.integers(0, 2))

        content, *other_words = line.split(" ")
        for word in other_words:
            content += draw(BLANKS) + " " + word
        suffix = draw(st.one_of(BLANKS, trailing_comments))
        indent = draw(BLANKS)
        output.append(indent + content + suffix)
    return line_ending.join(output) + draw(st.sampled_from(("", line_ending)))
