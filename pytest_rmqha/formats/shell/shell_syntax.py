"""Splits a shell script into commands and words. Nothing is expanded or run.

For example, ``[ -f a ] && NAME="b c"`` has two commands. The second is the single word ``NAME=b c``.
"""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

UNCLOSED_QUOTE = "a command with an unclosed quote"
"""Stands for the program of such a command, so that no caller takes it for one that it knows."""
_PLACEHOLDERS = "\ue000\ue001"
"""Stand for a ``$`` and a backquote that are single-quoted or escaped, and so start no expansion."""
_SHELLS = ("sh", "bash", "ash", "dash")

_NO_PARENTHESIS = r"(?>'[^']*'|\"(?:\\.|[^\"\\])*\"|\\.|\s#[^\n]*|[^()])"
"""Matches a character other than a parenthesis, or a string, escape or comment that may hold one, such as ``')'``."""
_IN_PARENTHESES = rf"(?:{_NO_PARENTHESIS}|\({_NO_PARENTHESIS}*\))*"  # with up to one level of inner parentheses
_EXPANSION = (
    rf"\$\({_IN_PARENTHESES}\)"  # $(hostname -s)
    r"|`[^`]*`"  # `hostname -s`
    r"|\$\{[^}]*\}"  # ${NAME}
)
_QUOTED = (
    rf"\"(?>\\.|{_EXPANSION}|[^\"\\])*\""  # "a b"; an expansion in it may have quotes of its own
    r"|'[^']*'"  # 'a b'
    r"|\\."  # a character after a backslash
)
_WORD = rf"(?:{_EXPANSION}|{_QUOTED}|[^\s;&|()<>\"'`\\])+"  # NAME="a b"
_TOKEN = re.compile(
    r"(?P<ignored>#[^\n]*|\\\n)"  # a comment, or the continuation of a line
    rf"|(?P<redirection>(?:\d*|&)(?:<<-|[<>]+[&|]?))(?:[ \t]|\\\n)*(?P<target>{_WORD}|)"  # 2>&1
    r"|(?P<operator>&&|\|\||[;&|()\n])"
    rf"|(?P<word>{_WORD})"
    r"|(?P<unclosed>[\"'`].*)",
    re.DOTALL,
)
_PIECE = re.compile(rf"{_EXPANSION}|{_QUOTED}", re.DOTALL)
"""Matches the expansions and quoted parts within a word."""
_IN_DOUBLE_QUOTES = re.compile(rf"{_EXPANSION}|\\([$`\"\\\n])")
r"""Matches what is special in double quotes: an expansion, or an escape such as ``\$``."""
_SUBSTITUTION = re.compile(rf"\$\(({_IN_PARENTHESES}(?=\))|.*)|`([^`]*)`", re.DOTALL)
"""Captures the command in ``$(pgrep -c haproxy)``, or the rest of the word if it is nested too deeply."""
_PREFIX = re.compile(r"(?:if|then|elif|else|fi|exec|sudo|[!{}])$|\w+=")
"""Matches a word that can precede a program, such as ``then`` or ``count=0``."""
_COMMAND_OPTION = re.compile(r"-[A-Za-z]*c[A-Za-z]*")  # -c, -ec
_OPTION_WITH_VALUE = re.compile(r"[-+][A-Za-z]*[oO][A-Za-z]*|--rcfile|--init-file")  # -euo, before pipefail


@dataclass
class Redirection:
    """An operator such as ``2>``, and its file. The target of a here-document is its text."""

    operator: str
    target: str


@dataclass
class SimpleCommand:
    """What stands between two operators, such as ``&&`` or a newline."""

    line: int
    operator_before: str
    operator_after: str = "\n"
    marked_words: list[str] = field(default_factory=list)
    """The words without their quotes, in which every ``$`` and backquote starts an expansion."""
    redirections: list[Redirection] = field(default_factory=list)

    @property
    def words(self) -> list[str]:
        return [restore_literals(word) for word in self.marked_words]

    @property
    def tokens(self) -> list[str]:
        """The words, and then the operator and the target of each redirection."""
        tokens = self.words
        for redirection in self.redirections:
            tokens += [redirection.operator, restore_literals(redirection.target)]
        return tokens


class ShellCall(NamedTuple):
    """What a shell is told to run: the ``script`` of ``sh -c SCRIPT``, or the ``file`` of ``sh FILE``."""

    script: str = ""
    file: str = ""


def read_shell_call(words: Sequence[str]) -> ShellCall:
    """Return what a command passes to a shell. Both parts are empty if it starts another program."""
    if not words or posixpath.basename(words[0]) not in _SHELLS:
        return ShellCall()
    is_inline = False
    for previous, word in itertools.pairwise(words):
        if _COMMAND_OPTION.fullmatch(word):
            is_inline = True
        elif not word.startswith(("-", "+")) and not _OPTION_WITH_VALUE.fullmatch(previous):
            return ShellCall(script=word) if is_inline else ShellCall(file=word)
    return ShellCall()


def read_commands(script: str) -> list[SimpleCommand]:
    """Return the commands as they are written, with their keywords. One may be empty, as before ``(``."""
    script = script.replace("\r\n", "\n")
    commands = [SimpleCommand(line=1, operator_before="\n")]
    here_documents: list[Redirection] = []
    position = 0
    start_of_line = 0
    while token := _TOKEN.search(script, position):
        position = token.end()
        command = commands[-1]
        if token["word"]:
            command.marked_words.append(_PIECE.sub(_unquote, token["word"]))
        elif token["unclosed"]:
            command.marked_words = [UNCLOSED_QUOTE, *command.marked_words, token["unclosed"]]
        elif token["redirection"]:
            redirection = Redirection(token["redirection"], _PIECE.sub(_unquote, token["target"]))
            command.redirections.append(redirection)
            if redirection.operator in ("<<", "<<-"):
                here_documents.append(redirection)
        elif token["operator"] == "\n":
            while here_documents:
                position = _read_here_document(here_documents.pop(0), script, position)
            line = command.line + script.count("\n", start_of_line, position)
            start_of_line = position
            if command.operator_before in ("&&", "||", "|") and not command.tokens:  # it is on the next line
                command.line = line
            else:
                commands.append(SimpleCommand(line, operator_before="\n"))
        elif operator := token["operator"]:
            command.operator_after = operator
            commands.append(SimpleCommand(command.line, operator_before=operator))
    return commands


def _read_here_document(redirection: Redirection, script: str, start: int) -> int:
    """Replace the delimiter with the text that it ends, and return the position after both."""
    delimiter_line = re.compile(rf"^[ \t]*{re.escape(redirection.target)}$", re.MULTILINE)
    end = delimiter_line.search(script, start)
    if end is None:  # as after the shift in ((a << 2))
        return start
    redirection.target = script[start : end.start()]
    return end.end()


def list_pipelines(script: str) -> Iterator[list[SimpleCommand]]:
    """Yield all that a script may run, also in ``$(...)`` and ``sh -c``.

    Each command begins with its program, unless it has only redirections.
    """
    pipeline = []
    for written in read_commands(script):
        targets = [redirection.target for redirection in written.redirections]
        for word in [*written.marked_words, *targets]:
            for in_parentheses, in_backquotes in _SUBSTITUTION.findall(word):
                yield from list_pipelines(in_parentheses or in_backquotes)

        command = replace(written, marked_words=list(itertools.dropwhile(_PREFIX.match, written.marked_words)))
        if inner_script := read_shell_call(command.words).script:
            yield from list_pipelines(inner_script)
            command.marked_words = []
        if command.tokens:
            pipeline.append(command)
        if pipeline and command.operator_after != "|":
            yield pipeline
            pipeline = []


def strip_script_comments(script: str) -> str:
    """Return the logical lines. Whole comment lines go first, as a here-document can seem to leave a quote open."""
    lines = [line for line in script.splitlines() if not line.lstrip().startswith("#")]
    return _TOKEN.sub(lambda token: "" if token["ignored"] else token[0].replace("\\\n", ""), "\n".join(lines))


def _unquote(piece: re.Match[str]) -> str:
    """Remove quotes and escapes, leaving expansions as they are written."""
    text = piece[0]
    if text.startswith('"'):
        return _IN_DOUBLE_QUOTES.sub(_unescape_in_double_quotes, text[1:-1])
    if text.startswith("'"):
        return _mark_literal(text.strip("'"))
    if text.startswith("\\"):
        return _unescape(text[1])
    return text


def _unescape_in_double_quotes(match: re.Match[str]) -> str:
    escaped_character = match[1]
    return _unescape(escaped_character) if escaped_character else match[0]


def _unescape(character: str) -> str:
    return "" if character == "\n" else _mark_literal(character)


def _mark_literal(text: str) -> str:
    return text.translate(str.maketrans("$`", _PLACEHOLDERS))


def restore_literals(marked_text: str) -> str:
    return marked_text.translate(str.maketrans(_PLACEHOLDERS, "$`"))
