"""Erlang terms, as rabbitmq.config and advanced.config have them."""

from __future__ import annotations

import itertools
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_rmqha.formats.erlang.erlang_terms import (
    ATOM,
    BINARY,
    LIST,
    MAP,
    NUMBER,
    STRING,
    TUPLE,
    ErlangSyntaxError,
    Term,
    parse_terms,
)
from tests.support.inputs.file_variants import QUICK, separators


@pytest.mark.parametrize(
    ("text", "kind", "expected"),
    [
        ("rabbit@host", ATOM, "rabbit@host"),
        ("'rabbit@a-b'", ATOM, "rabbit@a-b"),
        (r'"a\n\"\x41\x{e4}\101"', STRING, 'a\n"AäA'),
        ('"a" % one\n "b"', STRING, "ab"),
        ('<<"ä"/utf8, 66>>', BINARY, "äB"),
        ("<<>>", BINARY, ""),
        ("<<65:8/native-unsigned, 66:8>>", BINARY, "AB"),
        ("-0.4", NUMBER, "-0.4"),
        ("1_000", NUMBER, "1000"),
        ("16#ff", NUMBER, "255"),
        ("$a", NUMBER, "97"),
        ("fun logger_filters:progress/2", "fun", "fun logger_filters:progress/2"),
        ("fun 'Elixir.Log' : 'a b' / 0", "fun", "fun 'Elixir.Log':'a b'/0"),
        ("1.0e-3", NUMBER, "1.0e-3"),
    ],
)
def test_term_is_parsed(text: str, kind: str, expected: str) -> None:
    assert parse_terms(f"{text}.") == [Term(kind, 1, expected)]


def test_lists_tuples_and_maps_record_their_line_numbers() -> None:
    terms = parse_terms("%% ours\n{a, [1,\n 2 | b]}.\n#{a => {}}.")

    expected_list = Term(LIST, 2, "", (Term(NUMBER, 2, "1"), Term(NUMBER, 3, "2"), Term(ATOM, 3, "b")))
    pair = Term(TUPLE, 4, "", (Term(ATOM, 4, "a"), Term(TUPLE, 4)))
    assert terms == [Term(TUPLE, 2, "", (Term(ATOM, 2, "a"), expected_list)), Term(MAP, 4, "", (pair,))]


@pytest.mark.parametrize(
    ("text", "line", "reason"),
    [
        ("[a,\n b", 2, "expected a comma or ] before the end of the file"),
        ("[a,\n].", 2, "expected a term before ]"),
        ("{a,,b}.", 1, "expected a term before ,"),
        ('[{default_pass "hunter2x"}].', 1, "expected a comma or } before a string"),
        ("[]\n", 2, "expected a full stop before the end of the file"),
        ("\nName.", 2, "a character that begins no term, or a quote that does not end"),
        ('"""\na\n""".', 1, "a character that begins no term, or a quote that does not end"),
        ("<<a>>.", 1, "expected text or bytes in a binary"),
        ("fun a:b/c.", 1, "expected an arity before a word"),
        ("2#9.", 1, "invalid number for its base"),
        ("[" * 102, 1, "lists and tuples are nested more than 100 levels deep"),
        (" " * 1_000_001, 0, "more than 1 MB of Erlang terms"),
    ],
)
def test_syntax_error_names_its_line_and_shows_no_password(text: str, line: int, reason: str) -> None:
    with pytest.raises(ErlangSyntaxError) as raised:
        parse_terms(text)
    assert (raised.value.line, raised.value.why) == (line, reason)


def test_parsing_takes_linear_time() -> None:
    def time_parsing(times: int) -> float:
        started_at = time.process_time()
        parse_terms(f"[{','.join(['{rabbit, [{heartbeat, 20}]}'] * times)}].")
        return time.process_time() - started_at

    assert time_parsing(4000) < 40 * max(time_parsing(500), 0.005)


LEAVES = st.one_of(
    st.sampled_from(("a", "'x y'", "rabbit@h", "0", "-1", "0.5", '"a%b"', '"}"', '<<"c">>', "$%", "$ ")).map(
        lambda leaf: [leaf]
    )
)
TOKENS = st.recursive(
    LEAVES,
    lambda inner: st.tuples(st.sampled_from(("[]", "{}")), st.lists(inner, max_size=3)).map(
        lambda parts: [
            parts[0][0],
            *[token for n, part in enumerate(parts[1]) for token in ([","] * bool(n) + part)],
            parts[0][1],
        ]
    ),
    max_leaves=12,
)


def strip_lines(term: Term) -> object:
    return term.kind, term.text, [strip_lines(part) for part in term.parts]


@pytest.mark.slow
@QUICK
@given(tokens=TOKENS, data=st.data())
def test_white_space_comments_and_line_ends_change_nothing(tokens: list[str], data: st.DataObject) -> None:
    gaps = itertools.cycle(data.draw(st.lists(separators("%"), min_size=1, max_size=4)))
    typed = "".join(gap + token for gap, token in zip(gaps, tokens, strict=False))

    assert list(map(strip_lines, parse_terms(f"{typed}.\r\n"))) == list(
        map(strip_lines, parse_terms(f"{''.join(tokens)}."))
    )
