"""Parses advanced.config, which RabbitMQ evaluates since 3.10.6 (rabbit_prelaunch_file.erl).

Arithmetic on integers is computed. Any other expression, such as a call, becomes a term of the kind ``UNKNOWN``.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import pairwise

from pytest_rmqha.formats.erlang.erlang_terms import (
    ATOM,
    NUMBER,
    UNKNOWN,
    ErlangSyntaxError,
    Term,
    TermReader,
    Token,
    tokenise,
)

UNKNOWN_VALUE = "(an expression)"
MAX_DIGITS = 40
"""Longer integers are not computed, so that a chain of products stays cheap."""

_FURTHER_TOKEN = re.compile(
    r"(?P<variable>[A-Z_][0-9A-Za-z_@]*)"
    r"|(?P<mark>\+\+|--|\|\||->|<-|=:=|=/=|==|/=|=<(?!<)|>=|:=|<(?!<)|>(?!>)|=(?!>)|[()*;])"
)
"""Matches what an expression has beyond a term, such as ``Name``, ``*`` and ``++``."""
_ARITHMETIC: Mapping[str, Callable[[int, int], int]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "div": operator.floordiv,
}
_MULTIPLYING = ("*", "/", "div", "rem", "band", "and")
_OTHER_OPERATORS = ("+", "-", "++", "--", "bor", "bxor", "bsl", "bsr", "or", "xor", "andalso", "orelse")
_COMPARING = ("==", "/=", "=:=", "=/=", "<", ">", "=<", ">=", "=", "<-", "||")
_BLOCKS = ("begin", "case", "if", "try", "receive")


def parse_expressions(text: str) -> list[Term]:
    """Parse a sequence of expressions, each ending with a full stop."""
    tokens = list(tokenise(text, _FURTHER_TOKEN))
    has_generator = any(token.kind == "mark" and token.text == "<-" for token in tokens)
    # A generator can bind the variables of a whole pattern.
    bound = {token.text for token, following in pairwise(tokens) if following.text == "=" or has_generator}
    return _ExpressionReader(iter(tokens), bound_variables=bound).read_all()


class _ExpressionReader(TermReader):
    def __init__(self, tokens: Iterator[Token], *, bound_variables: Collection[str]) -> None:
        super().__init__(tokens)
        self._bound_variables = bound_variables

    def read_term(self, depth: int) -> Term:
        term = self._read_product(depth)
        while self._is_next(*_OTHER_OPERATORS, *_COMPARING):
            sign = self.take().text
            term = _compute(term, sign, self._read_product(depth))
        return term

    def _read_product(self, depth: int) -> Term:
        term = self.read_operand(depth)
        while self._is_next(*_MULTIPLYING):
            sign = self.take().text
            term = _compute(term, sign, self.read_operand(depth))
        return term

    def read_segment(self, depth: int) -> Term:
        """Read a part of a binary, in which ``/`` and ``:`` begin its type and size."""
        return self._read_primary(depth)

    def read_operand(self, depth: int) -> Term:
        term = self._read_primary(depth)
        if self._is_next(":"):  # os:getenv("NAME")
            self.take()
            self._read_primary(depth)
            self.take("mark", text="(")
            return self._skip_arguments(term.line, depth)
        if self._is_next("("):
            self.take()
            return self._skip_arguments(term.line, depth)
        return term

    def _read_primary(self, depth: int) -> Term:
        self.limit_depth(depth)
        token = self.next
        if self._is_next("("):
            self.take()
            term = self.read_term(depth + 1)
            self.take("mark", text=")")
            return term
        if token.kind == "variable" and token.text in self._bound_variables:
            return _make_unknown(self.take().line)
        if self._is_next("not", "bnot"):
            self.take()
            return _make_unknown(self.read_operand(depth + 1).line)
        if self._is_next(*_BLOCKS):
            return self._skip_block(self.take())
        return super().read_operand(depth)

    def read_fun(self, keyword: Token) -> Term:
        return self._skip_block(keyword) if self._is_next("(") else super().read_fun(keyword)

    def _skip_arguments(self, line: int, depth: int) -> Term:
        while not self._is_next(")"):
            self.read_term(depth + 1)
            if not self._is_next(")"):
                self.take("mark", "a comma or )", text=",")
        self.take()
        return _make_unknown(line)

    def _skip_block(self, keyword: Token) -> Term:
        """Skip the rest of a block such as ``case ... end``."""
        open_blocks = 1
        while open_blocks:
            if self.next.kind in ("", "end"):
                raise ErlangSyntaxError(keyword.line, f"{keyword.text} has no end")
            if self._is_next(*_BLOCKS):
                open_blocks += 1
            elif self._is_next("end"):
                open_blocks -= 1
            is_fun = self._is_next("fun")
            self.take()
            if is_fun and self._is_next("("):
                open_blocks += 1
        return _make_unknown(keyword.line)

    def _is_next(self, *texts: str) -> bool:
        return self.next.kind in ("mark", "atom") and self.next.text in texts


def _compute(left: Term, sign: str, right: Term) -> Term:
    if sign in _ARITHMETIC and not {left.kind, right.kind} <= {NUMBER, UNKNOWN}:
        raise ErlangSyntaxError(left.line, f"expected numbers on both sides of {sign}")
    if sign == "=" and left.kind == ATOM:
        raise ErlangSyntaxError(left.line, "expected a comma in place of =")
    if sign not in _ARITHMETIC or not (_is_natural(left) and _is_natural(right)):
        return _make_unknown(left.line)
    if sign == "div" and int(right.text) == 0:
        raise ErlangSyntaxError(left.line, "a division by zero")
    return Term(NUMBER, left.line, str(_ARITHMETIC[sign](int(left.text), int(right.text))))


def _is_natural(term: Term) -> bool:
    return term.kind == NUMBER and term.text.isdecimal() and len(term.text) <= MAX_DIGITS


def _make_unknown(line: int) -> Term:
    return Term(UNKNOWN, line, UNKNOWN_VALUE)
