"""Turns the bytes of a user's file into text."""

import pytest

from pytest_rmqha.base.text.decoding import decode_text

SETTING = "cluster_name = Zürich 东京\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("text", ["", "a", "[].\n", "x = a+AGE-\n", SETTING])
def test_unicode_is_read_exactly_however_short_it_is(text, encoding):
    assert decode_text(text.encode(encoding)) == text


@pytest.mark.parametrize(
    ("comment", "encoding"), [("café", "latin-1"), ("it’s – so", "cp1252"), ("設定表", "shift_jis"), ("配置", "gbk")]
)
def test_comment_in_an_older_encoding_leaves_the_other_lines_intact(comment, encoding):
    content = f"# {comment}\n".encode(encoding) + SETTING.encode()

    assert decode_text(content).split("\n", 1)[1] == SETTING


def test_start_of_a_file_may_end_within_a_character():
    assert decode_text(SETTING.encode()[:-2]).startswith("cluster_name = Zürich 东")
