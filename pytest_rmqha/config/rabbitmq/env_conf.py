"""Finds the assignments in rabbitmq-env.conf and the files it sources, without running a shell.

A file is joined into logical lines, and these are split into simple commands. ``_Flow`` decides whether a command is
*certain* to run, and ``_EnvConfReader`` records what it assigns. The only condition that is evaluated is whether a file
exists in the configuration folder::

    NODE_PORT=5673                                  # certain
    [ -f /etc/rabbitmq/local ] && NODE_PORT=5674    # certain if the folder has that file
    grep -q mq1 /etc/hosts && NODE_PORT=5675        # conditional
"""

from __future__ import annotations

import os.path
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_rmqha.config.source.config_file import ConfigFile, LineProblem, find_file

_ASSIGNMENT = re.compile(r"(?P<name>[A-Za-z_]\w*)=(?P<value>.*)", re.DOTALL)
"""Matches ``NODE_PORT=5673``."""
_VARIABLE = re.compile(
    r"""\$(?:
        (?P<bare>\w+)
      | \{ (?P<braced>\w+)
           (?: (?P<operator>:?[-=])                  # with the colon, an empty value counts as unset
               (?P<default>(?:[^{}]|\{[^{}]*\})*)    # may contain one level of braces
           )?
        \}
    )""",
    re.VERBOSE,
)
"""Matches ``$PORT``, ``${PORT}``, ``${PORT:-5672}`` and ``${PORT:=${OTHER}}``."""
_FILE_TEST = re.compile(r"(?:\[|test) -[efr] (\S+)(?: \])?")
"""Matches ``[ -f /etc/rabbitmq/local ]`` and ``test -r /etc/rabbitmq/local``."""
_HERE_DOCUMENT = re.compile(r"(?<!<)<<-?\s*[\"'\\]?([A-Za-z_]\w*)")
"""Matches ``<<EOF`` and ``<<-'EOF'``, but not the here-string ``<<<text``."""
_CLOSING_WORDS = {"if": "fi", "case": "esac", "for": "done", "while": "done", "until": "done", "{": "}"}
"""The word that closes a block, by the word that opens it."""
_KEYWORDS = {*_CLOSING_WORDS, *_CLOSING_WORDS.values(), "then", "elif", "else", "do"}

LITERAL = "\ue000"
"""A placeholder for a ``$`` or backquote that is single-quoted or escaped, and so starts no expansion."""
_EXPANSION = (
    r"\$\((?:[^()]|\([^()]*\))*\)"  # $(hostname -s), with up to one level of inner parentheses
    r"|`[^`]*`"  # `hostname -s`
    r"|\$\{[^}]*\}"  # ${NAME}
)
_QUOTED = (
    rf"\"(?:\\.|{_EXPANSION}|[^\"\\])*\""  # "a b"; an expansion in it may have quotes of its own
    r"|'[^']*'"  # 'a b'
    r"|\\."  # a character after a backslash
)
_TOKEN = re.compile(
    r"(&&|\|\||[;&|()])"  # an operator, which is the only group
    rf"|(?:{_EXPANSION}|{_QUOTED}"  # or a word, made of expansions, quoted parts,
    r"|[<>]&"  # redirections as in 2>&1,
    r"|[^\s;&|()\"'`\\])+"  # and ordinary characters
)
"""Matches an operator such as ``&&``, or a whole word such as ``NAME="a b"``."""
_PIECE = re.compile(rf"{_EXPANSION}|{_QUOTED}")
"""Matches the expansions and quoted parts within a word."""
_IN_DOUBLE_QUOTES = re.compile(rf"{_EXPANSION}|\\([$`\"\\])")
r"""Matches what is special in double quotes: an expansion, or an escape such as ``\$``."""
_NO_QUOTE = ""
_SPECIAL_CHARACTERS = {
    _NO_QUOTE: re.compile(r"\\.|[\\\"']|(?:^|(?<=[\s;]))#"),  # an escape, a final backslash, a quote or a comment
    '"': re.compile(r"\\.|[\\\"]"),  # an escape, a final backslash or the closing quote
    "'": re.compile("'"),
}
"""The characters that affect line continuation, by the quote that is open."""


@dataclass(frozen=True)
class Assignment:
    """An assignment. ``value`` has known variables expanded; ``added`` omits the variable's own previous value."""

    name: str
    value: str
    added: str
    file: ConfigFile
    line: int

    @property
    def extends_previous_value(self) -> bool:
        """Return whether this has the form ``ARGS="$ARGS more"``."""
        return self.value != self.added


@dataclass
class EnvConf:
    """The result of reading rabbitmq-env.conf."""

    certain: list[Assignment] = field(default_factory=list)
    """The assignments that are certain to run, in order."""
    conditional: list[Assignment] = field(default_factory=list)
    sourced: list[tuple[ConfigFile, str]] = field(default_factory=list)
    """Each file that sources another, with the path that it sources."""
    unparsed: list[LineProblem] = field(default_factory=list)
    """The commands that could assign anything."""
    files: dict[str, ConfigFile] = field(default_factory=dict)
    """The files that were read, by their path in the container."""

    @property
    def last(self) -> dict[str, Assignment]:
        """Return the last certain assignment of each variable."""
        return {assignment.name: assignment for assignment in self.certain}


def read_env_conf(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> EnvConf:
    """Read one broker's rabbitmq-env.conf, given the variables of its container."""
    reader = _EnvConfReader({file.target: file for file in files}, dict(environment))
    if conf := find_file(files, "rabbitmq-env.conf"):
        reader.read(conf)
    return reader.result


class _SimpleCommand(NamedTuple):
    """The unquoted words between two operators such as ``&&``. At either end of a line the operator is ""."""

    operator_before: str
    words: list[str]
    operator_after: str


class _ShellBlock(NamedTuple):
    closing_word: str
    is_certain: bool


@dataclass
class _Flow:
    """Tracks the control flow in one file, to tell which commands are certain to run."""

    open_blocks: list[_ShellBlock] = field(default_factory=list)
    succeeded: bool = False
    """Whether the previous command is certain to have run and succeeded."""
    may_be_unreachable: bool = False
    """Whether the shell may never get here, as after a ``return``."""
    pending_operator: str = ""
    """An operator at the end of a line, which applies to the next command."""
    here_document_end: str | None = None
    """The word that ends the here-document being skipped."""

    def enter_command(self, command: _SimpleCommand) -> tuple[list[str], bool]:
        """Advance to a command. Return its words after any keywords, and whether it is certain to run."""
        operator = self._take_operator(command)
        is_reached = self._is_reached_after(operator)
        if operator == "(":  # a subshell's assignments do not persist
            self.open_blocks.append(_ShellBlock(")", is_certain=False))
        elif operator == ")":
            self._close_block(")")

        words = command.words
        while words and words[0] in _KEYWORDS:
            keyword, *words = words
            self._apply_keyword(keyword, is_reached)

        if not is_reached or self.may_be_unreachable:
            return words, False
        return words, all(block.is_certain for block in self.open_blocks)

    def leave_command(self, words: Sequence[str], line_text: str, succeeded: bool) -> None:
        """Record how a command affects those that follow it."""
        self.succeeded = succeeded
        if words[0] == "return":
            self.may_be_unreachable = True
        if any(word.startswith("<<") for word in words):
            here_document = _HERE_DOCUMENT.search(line_text)
            if here_document:
                self.here_document_end = here_document[1]

    def _take_operator(self, command: _SimpleCommand) -> str:
        """Return the operator before the command. If a line ends with one, as in ``a &&``, keep it for the next."""
        operator = command.operator_before or self.pending_operator
        continues_on_next_line = not command.words and operator in ("&&", "||", "|")
        self.pending_operator = operator if continues_on_next_line else ""
        return operator

    def _is_reached_after(self, operator: str) -> bool:
        """Return whether the operator certainly lets the next command run in this shell."""
        if operator == "&&":
            return self.succeeded
        return operator not in ("||", "|")

    def _apply_keyword(self, keyword: str, is_reached: bool) -> None:
        """Open or close a block. Only the condition of an ``if``, and ``then`` after a true one, count as certain."""
        self._close_block(keyword)
        if keyword in _CLOSING_WORDS:
            is_certain = keyword == "if" and is_reached
            self.open_blocks.append(_ShellBlock(_CLOSING_WORDS[keyword], is_certain))
        elif keyword in ("then", "elif", "else"):
            if self.open_blocks:
                self.open_blocks.pop()
            is_certain = keyword == "then" and self.succeeded
            self.open_blocks.append(_ShellBlock("fi", is_certain))

    def _close_block(self, word: str) -> None:
        if self.open_blocks and self.open_blocks[-1].closing_word == word:
            self.open_blocks.pop()


@dataclass
class _EnvConfReader:
    """Follows a file and those that it sources. A variable is None if only a shell could evaluate it."""

    files_by_target: Mapping[str, ConfigFile]
    variables: dict[str, str | None]
    result: EnvConf = field(default_factory=EnvConf)
    open_files: list[ConfigFile] = field(default_factory=list)

    def read(self, file: ConfigFile, is_certain: bool = True) -> None:
        self.open_files.append(file)
        self.result.files[file.target] = file
        flow = _Flow(may_be_unreachable=not is_certain)
        for line, text in join_logical_lines(file.lines):
            if flow.here_document_end is None:
                self._read_line(file, line, text, flow)
            elif text.strip() == flow.here_document_end:
                flow.here_document_end = None
        self.open_files.pop()

    def _read_line(self, file: ConfigFile, line: int, text: str, flow: _Flow) -> None:
        for command in _split_commands(text):
            words, is_certain = flow.enter_command(command)
            if not words:
                continue
            is_in_subshell = command.operator_after in ("|", "&")
            self._record(words, file, line, is_certain and not is_in_subshell)
            flow.leave_command(words, text, succeeded=is_certain and self._must_succeed(words))

    def _must_succeed(self, words: Sequence[str]) -> bool:
        """Return whether the command tests for a file that is in the folder, or only assigns variables."""
        text = " ".join(words)
        if file_test := _FILE_TEST.fullmatch(self._expand(text)):
            return file_test[1] in self.files_by_target
        runs_a_program = "$(" in text or "`" in text
        return bool(_find_assignments(words)) and not runs_a_program

    def _record(self, words: list[str], file: ConfigFile, line: int, is_certain: bool) -> None:
        """Add a command's assignments to the result, including those of a file that it sources."""
        program = words[0]
        exports_computed_names = program == "export" and any(word.startswith(("$", "`")) for word in words)
        if program in (".", "source") and len(words) > 1:
            self._source(os.path.normpath(self._expand(words[1])), file, line, is_certain)
        elif program == "eval" or exports_computed_names:
            reason = f"cannot determine without a shell what this {program} sets"
            self.result.unparsed.append(LineProblem(file, line, reason))

        for name, text in _find_assignments(words):
            value = self._expand(text)
            assignment = Assignment(name=name, value=value, added=self._expand(text, omit=name), file=file, line=line)
            if is_certain:
                self.variables[name] = value
                self.result.certain.append(assignment)
            else:
                self.variables[name] = None
                self.result.conditional.append(assignment)

    def _source(self, path: str, file: ConfigFile, line: int, is_certain: bool) -> None:
        if path.startswith("/") and "$" not in path:
            self.result.sourced.append((file, path))
        if path not in self.files_by_target:
            reason = f"{path} is not in the folder, so it is not checked; add it, and source it by its absolute path"
            self.result.unparsed.append(LineProblem(file, line, reason))
        elif self.files_by_target[path] in self.open_files:
            self.result.unparsed.append(LineProblem(file, line, f"{path} sources itself"))
        else:
            self.read(self.files_by_target[path], is_certain)

    def _expand(self, text: str, omit: str = "") -> str:
        """Expand variables, and remove the one named ``omit``.

        An unknown variable without a default is left as written, because the image may set it.
        """

        def substitute(variable: re.Match[str]) -> str:
            name = variable["bare"] or variable["braced"]
            value = self.variables.get(name)
            if operator := variable["operator"]:
                counts_as_unset = name not in self.variables or (value == "" and operator.startswith(":"))
                if counts_as_unset:
                    return self._expand(variable["default"], omit)
            if name == omit:
                return ""
            return variable[0] if value is None else value

        return _VARIABLE.sub(substitute, text)


def _find_assignments(words: Sequence[str]) -> list[tuple[str, str]]:
    """Return the (name, value) pairs that a command sets."""
    if words[0] == "unset":
        return [(name, "") for name in words[1:]]
    if words[0] == ":":
        return list(_find_assigned_defaults(words))

    assignments = []
    for word in words:
        if match := _ASSIGNMENT.fullmatch(word):
            assignments.append((match["name"], match["value"]))
    if words[0] in ("export", "readonly") or len(assignments) == len(words):
        return assignments
    return []  # assignments before a program name do not persist


def _find_assigned_defaults(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the (name, value) pairs of the idiom ``: ${NAME:=default}``."""
    for word in words:
        for variable in _VARIABLE.finditer(word):
            if variable["operator"] in ("=", ":="):
                yield variable["braced"], variable[0]


def join_logical_lines(lines: Iterable[str]) -> Iterator[tuple[int, str]]:
    """Yield the first line number and the text, without comments, of each logical line.

    A line continues after a trailing backslash and while a quote is open.
    """
    parts: list[str] = []
    first_number = 0
    open_quote = _NO_QUOTE
    for number, line in enumerate(lines, 1):
        if not parts:
            first_number = number
        scanned = _scan_line(line, open_quote)
        open_quote = scanned.open_quote
        parts.append(scanned.text)
        if not scanned.continues:
            yield first_number, "".join(parts)
            parts = []
    if parts:
        yield first_number, "".join(parts)


class _ScannedLine(NamedTuple):
    text: str
    open_quote: str
    continues: bool


def _scan_line(line: str, open_quote: str) -> _ScannedLine:
    """Return the line without its comment, the quote still open at its end, and whether it continues."""
    position = 0
    while match := _SPECIAL_CHARACTERS[open_quote].search(line, position):
        position = match.end()
        mark = match[0]
        if mark == "#":
            return _ScannedLine(line[: match.start()], open_quote=_NO_QUOTE, continues=False)
        if mark == "\\":
            return _ScannedLine(line[: match.start()], open_quote, continues=True)
        if mark in ("'", '"'):
            open_quote = mark if open_quote == _NO_QUOTE else _NO_QUOTE
    if open_quote != _NO_QUOTE:
        return _ScannedLine(line + "\n", open_quote, continues=True)
    return _ScannedLine(line, open_quote=_NO_QUOTE, continues=False)


def _split_commands(line: str) -> Iterator[_SimpleCommand]:
    """Yield each command of a line, even an empty one."""
    previous_operator = ""
    words: list[str] = []
    for token in _TOKEN.finditer(line):
        if operator := token[1]:
            yield _SimpleCommand(previous_operator, words, operator)
            previous_operator = operator
            words = []
        else:
            words.append(_PIECE.sub(_unquote, token[0]))
    yield _SimpleCommand(previous_operator, words, "")


def _unquote(piece: re.Match[str]) -> str:
    """Remove quotes and escapes, leaving expansions as they are written."""
    text = piece[0]
    if text.startswith('"'):
        return _IN_DOUBLE_QUOTES.sub(_unescape_in_double_quotes, text[1:-1])
    if text.startswith("'"):
        return _mark_literal(text.strip("'"))
    if text.startswith("\\"):
        return _mark_literal(text[1:])
    return text


def _unescape_in_double_quotes(match: re.Match[str]) -> str:
    escaped_character = match[1]
    return _mark_literal(escaped_character) if escaped_character else match[0]


def _mark_literal(text: str) -> str:
    return text.replace("$", LITERAL).replace("`", LITERAL)
