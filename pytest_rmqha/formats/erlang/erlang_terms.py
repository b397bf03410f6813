"""Parses Erlang terms as ``file:consult/1`` does, for rabbitmq.config and enabled_plugins.

Atoms, strings, binaries, numbers, tuples, lists, maps and ``fun M:F/A`` are supported.
Sizes in binaries are ignored.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass

MAX_LENGTH = 1_000_000
MAX_DEPTH = 100

# The kinds of term.
ATOM = "atom"
STRING = "string"
BINARY = "binary"
NUMBER = "number"
TUPLE = "tuple"
LIST = "list"
MAP = "map"
FUN = "fun"
UNKNOWN = "unknown"  # an expression that only the broker can evaluate

_BLANK = "\x00-\x20\x80-\xa0"
_ESCAPE = r"\\(?:x\{[0-9a-fA-F]+\}|x[0-9a-fA-F]{2}|[0-7]{1,3}|\^.|.)"
r"""Matches ``\x{20AC}``, ``\x41``, ``\101``, ``\^A`` and ``\n``."""
_TOKEN = re.compile(
    rf"""(?P<gap>(?:[{_BLANK}]+|%[^\n]*)+)
    |(?P<end>\.(?=[{_BLANK}%]|\Z))
    |(?P<based>[0-9][0-9_]*\#[0-9a-zA-Z_]+)
    |(?P<float>[0-9][0-9_]*\.[0-9][0-9_]*(?:[eE][-+]?[0-9]+)?)
    |(?P<integer>[0-9][0-9_]*)
    |(?P<char>\$(?:{_ESCAPE}|[^\\]))
    |(?P<atom>[a-z\xdf-\xf6\xf8-\xff][0-9A-Za-z_@\xc0-\xd6\xd8-\xf6\xf8-\xff]*)
    |(?P<quoted>'(?:[^'\\]|\\.)*')
    |(?P<string>(?!\"\"\")\"(?:[^\"\\]|\\.)*\")
    |(?P<mark><<|>>|=>|\#\{{|[{{}}\[\],|/+:-])""",
    re.VERBOSE | re.DOTALL,
)
"""Matches one token. The group names its kind: ``16#ff`` is based, ``$a`` a char, ``'a b'`` quoted, ``{`` a mark."""
_ESCAPED = re.compile(_ESCAPE, re.DOTALL)
_NAMED = {"n": "\n", "t": "\t", "r": "\r", "b": "\b", "d": "\x7f", "e": "\x1b", "f": "\f", "s": " ", "v": "\v"}
_NOUNS = {"atom": "a word", "variable": "a word with a capital letter", "quoted": "a word", "string": "a string"}
_UNSUPPORTED = ("(", "~", '"""')  # parentheses, sigils and triple-quoted strings
_CLOSED_BY = {"{": ("}", TUPLE), "[": ("]", LIST), "#{": ("}", MAP), "<<": (">>", BINARY)}


class ErlangSyntaxError(ValueError):
    """A text cannot be parsed. ``line`` is 0 if the error concerns the entire text."""

    def __init__(self, line: int, why: str) -> None:
        super().__init__(line, why)
        self.line = line
        self.why = why


class UnsupportedTermError(ErlangSyntaxError):
    """This parser cannot read a text that Erlang may accept."""


@dataclass(frozen=True)
class Term:
    """A term. A scalar has ``text``; a tuple, list or map has ``parts``, which for a map are its pairs."""

    kind: str
    line: int
    text: str = ""
    parts: tuple[Term, ...] = ()


@dataclass(frozen=True)
class Token:
    kind: str  # a group name of _TOKEN, or "" at the end of the file
    text: str
    line: int

    def __str__(self) -> str:
        """Describe the token without its text, which may be a password."""
        return self.text if self.kind in ("", "mark", "end") else _NOUNS.get(self.kind, "a number")


def parse_terms(text: str) -> list[Term]:
    """Parse a sequence of terms, each ending with a full stop."""
    return TermReader(tokenise(text)).read_all()


def tokenise(text: str, further_token: re.Pattern[str] | None = None) -> Iterator[Token]:
    """Yield the tokens of terms, and those that ``further_token`` matches."""
    if len(text) > MAX_LENGTH:
        raise UnsupportedTermError(0, f"more than {MAX_LENGTH // 1_000_000} MB of Erlang terms")
    position = 0
    line = 1
    while position < len(text):
        match = further_token.match(text, position) if further_token else None
        match = match or _TOKEN.match(text, position)
        if match is None:
            error = UnsupportedTermError if text.startswith(_UNSUPPORTED, position) else ErlangSyntaxError
            raise error(line, "a character that begins no term, or a quote that does not end")
        if match.lastgroup != "gap":
            yield Token(str(match.lastgroup), match[0], line)
        line += match[0].count("\n")
        position = match.end()
    yield Token("", "the end of the file", line)


class TermReader:
    def __init__(self, tokens: Iterator[Token]) -> None:
        self.tokens = tokens
        self.next = next(tokens)

    def take(self, kind: str = "", wanted: str = "", text: str = "") -> Token:
        """Consume the next token, which must have the given kind or text."""
        token = self.next
        if (kind and token.kind != kind) or (text and token.text != text):
            expected = wanted or text
            raise ErlangSyntaxError(token.line, f"expected {expected} before {token}")
        self.next = next(self.tokens, token)
        return token

    def read_all(self) -> list[Term]:
        terms = []
        while self.next.kind:
            terms.append(self.read_term(0))
            self.take("end", "a full stop")
        return terms

    def limit_depth(self, depth: int) -> None:
        if depth > MAX_DEPTH:
            raise UnsupportedTermError(self.next.line, f"lists and tuples are nested more than {MAX_DEPTH} levels deep")

    def read_term(self, depth: int) -> Term:
        return self.read_operand(depth)

    def read_segment(self, depth: int) -> Term:
        return self.read_operand(depth)

    def read_operand(self, depth: int) -> Term:
        self.limit_depth(depth)
        token = self.take()
        if token.kind == "mark" and token.text in _CLOSED_BY:
            return self._read_parts(token, depth + 1)
        if token.text in ("-", "+"):
            number = self.read_operand(depth + 1)
            if number.kind == UNKNOWN:
                return number
            if number.kind == NUMBER:
                return Term(NUMBER, token.line, token.text.replace("+", "") + number.text)
        elif token.text == "fun" and (self.next.kind in ("atom", "quoted") or self.next.text == "("):
            return self.read_fun(token)
        elif token.kind == "atom":
            return Term(ATOM, token.line, token.text)
        elif token.kind == "quoted":
            return Term(ATOM, token.line, _unescape(token.text[1:-1]))
        elif token.kind == "string":
            return self._read_string(token)
        elif token.kind in ("integer", "float", "based", "char"):
            return Term(NUMBER, token.line, _format_number(token))
        raise ErlangSyntaxError(token.line, f"expected a term before {token}")

    def _read_string(self, first: Token) -> Term:
        pieces = [first.text[1:-1]]
        while self.next.kind == "string":  # "a" "b" is one string
            pieces.append(self.take().text[1:-1])
        return Term(STRING, first.line, _unescape("".join(pieces)))

    def read_fun(self, keyword: Token) -> Term:
        """Read the rest of a term such as ``fun logger_filters:progress/2``."""
        module = self._take_atom("a module")
        self.take("mark", text=":")
        function = self._take_atom("a function")
        self.take("mark", text="/")
        arity = self.take("integer", "an arity")
        return Term(FUN, keyword.line, f"fun {module.text}:{function.text}/{arity.text}")

    def _take_atom(self, wanted: str) -> Token:
        return self.take("quoted" if self.next.kind == "quoted" else "atom", wanted)

    def _read_parts(self, opened: Token, depth: int) -> Term:
        closing, kind = _CLOSED_BY[opened.text]
        parts: list[Term] = []
        while self.next.text != closing or self.next.kind != "mark":
            if parts:
                separator = "|" if kind == LIST and self.next.text == "|" else ","
                self.take("mark", f"a comma or {closing}", text=separator)
            part = self.read_segment(depth) if kind == BINARY else self.read_term(depth)
            if kind == MAP:
                self.take("mark", text="=>")
                part = Term(TUPLE, part.line, parts=(part, self.read_term(depth)))
            elif kind == BINARY:
                while self.next.text in (":", "/", "-"):  # <<"ä"/utf8>>, <<5000:64/native-unsigned>>
                    self.take()
                    self.take("integer" if self.next.kind == "integer" else "atom", "a size or a type")
            parts.append(part)
        self.take()
        unknown_parts = [part for part in parts if part.kind == UNKNOWN]
        if kind == BINARY and unknown_parts:
            return unknown_parts[0]
        if kind == BINARY:
            return Term(BINARY, opened.line, "".join(_decode_segment(part) for part in parts))
        return Term(kind, opened.line, parts=tuple(parts))


def _decode_segment(part: Term) -> str:
    if part.kind == STRING:
        return part.text
    if part.kind != NUMBER or not part.text.isdecimal():
        raise UnsupportedTermError(part.line, "expected text or bytes in a binary")
    return chr(int(part.text) % 256)


def _format_number(token: Token) -> str:
    """Format a number such as ``16#ff``, ``$a`` or ``1_000`` in decimal, as rabbitmq.conf has it."""
    if token.kind == "char":
        return str(ord(_unescape(token.text[1:])))
    if token.kind == "based":
        base, _, digits = token.text.replace("_", "").partition("#")
        try:
            return str(int(digits, int(base)))
        except ValueError:
            raise ErlangSyntaxError(token.line, "invalid number for its base") from None
    return token.text.replace("_", "")


def _unescape(text: str) -> str:
    return _ESCAPED.sub(lambda match: _decode_escape(match[0].removeprefix("\\")), text)


def _decode_escape(escape: str) -> str:
    if escape[0] == "x" and len(escape) > 1:
        code_point = int(escape[1:].strip("{}"), 16)
        return chr(min(code_point, sys.maxunicode))
    if escape[0] in "01234567":
        return chr(int(escape, 8))
    if escape[0] == "^" and len(escape) > 1:
        return chr(ord(escape[1]) % 32)  # ^A is the control character 1
    return _NAMED.get(escape, escape)
