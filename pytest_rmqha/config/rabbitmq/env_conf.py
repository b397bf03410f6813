"""Finds the assignments in rabbitmq-env.conf and the files it sources, without running a shell.

The only condition that is evaluated is whether a file exists in the configuration folder.
"""

from __future__ import annotations

import os.path
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.config.source.config_file import ConfigFile, find_file

_ASSIGNS = re.compile(r"([A-Za-z_]\w*)=(.*)", re.DOTALL)
_USES = re.compile(r"\$(?:(\w+)|\{(\w+)(?:(:?[-=])((?:[^{}]|\{[^{}]*\})*))?\})")
_FILE_TEST = re.compile(r"(?:\[|test) -[efr] (\S+)(?: \])?")
_HERE_DOCUMENT = re.compile(r"(?<!<)<<-?\s*[\"'\\]?([A-Za-z_]\w*)")
_ENDS = {"if": "fi", "case": "esac", "for": "done", "while": "done", "until": "done", "{": "}"}
_KEYWORDS = {*_ENDS, *_ENDS.values(), "then", "elif", "else", "do"}

LITERAL = "\ue000"
"""A placeholder for a ``$`` or backquote that is single-quoted or escaped, and so starts no expansion."""
_EXPANSION = r"\$\((?:[^()]|\([^()]*\))*\)|`[^`]*`|\$\{[^}]*\}"
_QUOTED = rf"\"(?:\\.|{_EXPANSION}|[^\"\\])*\"|'[^']*'|\\."
_TOKEN = re.compile(rf"(&&|\|\||[;&|()])|(?:{_EXPANSION}|{_QUOTED}|[<>]&|[^\s;&|()\"'`\\])+")
_PIECE = re.compile(rf"{_EXPANSION}|{_QUOTED}")
_IN_DOUBLE_QUOTES = re.compile(rf"{_EXPANSION}|\\([$`\"\\])")
_NEXT = {"": re.compile(r"\\.|[\\\"']|(?:^|(?<=[\s;]))#"), '"': re.compile(r"\\.|[\\\"]"), "'": re.compile("'")}
"""The characters that affect line continuation, by the quote that is open."""


@dataclass(frozen=True)
class Assignment:
    """An assignment. ``value`` has known variables expanded; ``added`` omits the variable's own previous value."""

    name: str
    value: str
    added: str
    file: ConfigFile
    line: int


@dataclass
class EnvConf:
    """The result of reading rabbitmq-env.conf.

    ``made`` holds the certain assignments in order, and ``conditional`` the conditional ones. ``sourced`` holds (file,
    sourced path). ``unparsed`` holds (file, line, reason) for commands that could assign anything.
    """

    made: list[Assignment] = field(default_factory=list)
    conditional: list[Assignment] = field(default_factory=list)
    sourced: list[tuple[ConfigFile, str]] = field(default_factory=list)
    unparsed: list[tuple[ConfigFile, int, str]] = field(default_factory=list)
    files: dict[str, ConfigFile] = field(default_factory=dict)

    @property
    def last(self) -> dict[str, Assignment]:
        return {one.name: one for one in self.made}


def read_env_conf(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> EnvConf:
    """Read one broker's rabbitmq-env.conf, given the variables of its container."""
    reader = _EnvConfReader({file.target: file for file in files}, dict(environment))
    if conf := find_file(files, "rabbitmq-env.conf"):
        reader.read(conf)
    return reader.found


@dataclass
class _Flow:
    """The control flow in a file. ``blocks`` has each open block's closing word, and whether it is certain to run."""

    blocks: list[tuple[str, bool]] = field(default_factory=list)
    succeeded: bool = False
    may_have_left: bool = False

    def enter_command(self, before: str, words: list[str]) -> tuple[list[str], bool]:
        """Return the words after any keywords, and whether the command is certain to run."""
        is_reached = before not in ("||", "|") and (before != "&&" or self.succeeded)
        if before == "(":
            self.blocks.append((")", False))
        self._close(before)
        while words and words[0] in _KEYWORDS:
            keyword, *words = words
            self._close(keyword)
            if keyword in _ENDS:
                self.blocks.append((_ENDS[keyword], keyword == "if" and is_reached))
            elif keyword in ("then", "elif", "else"):
                self.blocks[-1:] = [("fi", keyword == "then" and self.succeeded)]
        return words, is_reached and not self.may_have_left and all(is_sure for _, is_sure in self.blocks)

    def _close(self, word: str) -> None:
        if self.blocks and self.blocks[-1][0] == word:
            self.blocks.pop()


@dataclass
class _EnvConfReader:
    """A reader. A variable is None if only a shell could evaluate it; ``within`` is the stack of open files."""

    places: Mapping[str, ConfigFile]
    variables: dict[str, str | None]
    found: EnvConf = field(default_factory=EnvConf)
    within: list[ConfigFile] = field(default_factory=list)

    def read(self, file: ConfigFile, is_sure: bool = True) -> None:
        self.within.append(file)
        self.found.files[file.target] = file
        flow, waiting, document = _Flow(may_have_left=not is_sure), "", ""
        for number, line in join_logical_lines(file.lines):
            if document:
                document = "" if line.strip() == document else document
                continue
            for operator, all_words, after in split_commands(line):
                before = operator or waiting
                waiting = before if not all_words and before in ("&&", "||", "|") else ""
                words, is_reached = flow.enter_command(before, all_words)
                if words:
                    self._record(words, file, number, is_reached and after not in ("|", "&"))
                    tested = _FILE_TEST.fullmatch(self._expand(" ".join(words)))
                    is_true = tested[1] in self.places if tested else _cannot_fail(words)
                    flow.succeeded = is_reached and is_true
                    flow.may_have_left |= words[0] == "return"
                    is_redirected = any(word.startswith("<<") for word in words)
                    if is_redirected and (begun := _HERE_DOCUMENT.search(line)):
                        document = begun[1]
        self.within.pop()

    def _record(self, words: list[str], file: ConfigFile, line: int, is_sure: bool) -> None:
        if words[0] in (".", "source") and len(words) > 1:
            self._source(os.path.normpath(self._expand(words[1])), file, line, is_sure)
        elif words[0] == "eval" or (words[0] == "export" and any(word.startswith(("$", "`")) for word in words)):
            self.found.unparsed.append((file, line, f"cannot determine without a shell what this {words[0]} sets"))
        for name, text in _find_assignments(words):
            one = Assignment(name, self._expand(text), self._expand(text, but=name), file, line)
            self.variables[name] = one.value if is_sure else None
            if is_sure:
                self.found.made.append(one)
            else:
                self.found.conditional.append(one)

    def _source(self, path: str, file: ConfigFile, line: int, is_sure: bool) -> None:
        if path.startswith("/") and "$" not in path:
            self.found.sourced.append((file, path))
        if path not in self.places:
            reason = f"{path} is not in the folder, so it is not checked; add it, and source it by its absolute path"
            self.found.unparsed.append((file, line, reason))
        elif self.places[path] in self.within:
            self.found.unparsed.append((file, line, f"{path} sources itself"))
        else:
            self.read(self.places[path], is_sure)

    def _expand(self, text: str, but: str = "") -> str:
        """Expand variables. An unknown one without a default is left as written, because the image may set it."""

        def value(use: re.Match[str]) -> str:
            name = use[1] or use[2]
            known = self.variables.get(name)
            if use[3] and (name not in self.variables or (known == "" and use[3].startswith(":"))):
                return self._expand(use[4], but)
            return "" if name == but else use[0] if known is None else known

        return _USES.sub(value, text)


def _find_assignments(words: Sequence[str]) -> list[tuple[str, str]]:
    """Return the (name, value) pairs that a command sets. Assignments before a program name do not persist."""
    if words[0] == "unset":
        return [(name, "") for name in words[1:]]
    if words[0] == ":":
        return [(use[2], use[0]) for word in words for use in _USES.finditer(word) if "=" in (use[3] or "")]
    found = [(one[1], one[2]) for one in map(_ASSIGNS.fullmatch, words) if one]
    return found if words[0] in ("export", "readonly") or len(found) == len(words) else []


def _cannot_fail(words: Sequence[str]) -> bool:
    return bool(_find_assignments(words)) and not re.search(r"\$\(|`", " ".join(words))


def join_logical_lines(lines: Iterable[str]) -> Iterator[tuple[int, str]]:
    """Yield the first line number and the text, without comments, of each logical line.

    A line continues after a trailing backslash and while a quote is open.
    """
    parts: list[str] = []
    first, quote = 0, ""
    for number, line in enumerate(lines, 1):
        first = first or number
        text, quote, continues = _scan_line(line, quote)
        parts.append(text)
        if not continues:
            yield first, "".join(parts)
            parts, first = [], 0
    if parts:
        yield first, "".join(parts)


def _scan_line(line: str, quote: str) -> tuple[str, str, bool]:
    """Return the line without its comment, the quote still open at its end, and whether it continues."""
    at = 0
    while found := _NEXT[quote].search(line, at):
        at, mark = found.end(), found[0]
        if mark == "#":
            return line[: found.start()], "", False
        if mark == "\\":
            return line[: found.start()], quote, True
        if len(mark) == 1:
            quote = "" if quote else mark
    return line + "\n" * bool(quote), quote, bool(quote)


def split_commands(line: str) -> Iterator[tuple[str, list[str], str]]:
    """Yield (preceding operator, unquoted words, following operator) for each command of a line, even an empty one."""
    before, words = "", list[str]()
    for found in _TOKEN.finditer(line):
        if found[1]:
            yield before, words, found[1]
            before, words = found[1], []
        else:
            words.append(_PIECE.sub(_unquote, found[0]))
    yield before, words, ""


def _unquote(piece: re.Match[str]) -> str:
    """Remove quotes and escapes, leaving expansions as they are written."""
    text = piece[0]
    if text[0] == '"':
        return _IN_DOUBLE_QUOTES.sub(lambda found: _mark_literal(found[1]) if found[1] else found[0], text[1:-1])
    return _mark_literal(text.strip("'") if text[0] == "'" else text[1:]) if text[0] in "'\\" else text


def _mark_literal(text: str) -> str:
    return re.sub(r"[$`]", LITERAL, text)
