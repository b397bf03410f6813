"""Lists the commands of a shell script, a makefile or a README, without running anything.

Only literal variables, loops over literal words and a makefile's pattern rules are expanded. Any other expansion stays
in its word, which ``is_literal`` then rejects.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.deployment.listing import read_head

MAX_LINES = 5000
MAX_LOOP_ITEMS = 15
MAX_VALUE_LENGTH = 1000
LEADING_WORDS = ("sudo", "then", "else", "do", "exec", "time", "$", ">")
"""What may precede a program, including the prompt in a README."""
_MAKEFILE_NAME = re.compile(r"(?i)(?:gnu)?makefile|.*\.mk")
_SCRIPT_NAME = re.compile(r"[^.]*|.*\.(?:(?:ba)?sh|md)")
"""Matches ``start-cluster``, ``up.sh`` or ``README.md``."""
_CONTINUATION = re.compile(r"[ \t][\\`][ \t]*\n|\\\n")
"""Matches the backslash, or PowerShell's backtick, at the end of a line."""
_CURRENT_FOLDER = re.compile(r"`pwd`|\$\((?:shell )?pwd\)|\$[({](?:PWD|CURDIR)[)}]|\$PWD\b")
_ARITHMETIC = re.compile(r"\$\(\((?:[^()]|\([^()]*\))*\)\)")
"""Matches ``$((5671 + $i))``, whose spaces and parentheses would split a word."""
_SUBSTITUTION = re.compile(r"\$\([^()]*\)|`[^`]*`")
_UNKNOWN = "$?"
_ASSIGNMENT = re.compile(r"\s*(?:export |readonly |local )?(?P<name>\w+)=(?P<value>.*)")
_VARIABLE = re.compile(r"\$\{(?P<braced>\w+)(?:\[[@*]\])?(?::?-(?P<default>[^${}]*))?\}|\$(?P<bare>\w+)")
"""Matches ``$name``, ``${names[@]}`` or ``${TAG:-4.1}``."""
_LOOP_START = re.compile(r"\s*(?:for\s+(?P<name>\w+)\s+in\s+(?P<items>[^;]*)|for\s*\(\(|(?:while|until)\s.*;\s*do\b)")
_LOOP_END = re.compile(r"\s*done\b")
_INLINE_LOOP = re.compile(r"(;\s*do)\s|;\s*(?=done\b)")
"""Matches the places at which a loop on one line is split into lines."""
_RANGE = re.compile(r"\{(\d{1,3})\.\.(\d{1,3})\}|(?:\$\(|`)seq (?:(\d{1,3}) )?(\d{1,3})[)`]")
"""Matches ``{1..3}`` or ``$(seq 1 3)``."""
_MAKE_ASSIGNMENT = re.compile(r"^(\w+)[ \t]*[:?]?=[ \t]*(.*)", re.MULTILINE)
_MAKE_RULE = re.compile(r"^(?P<target>[\w%.-]+):(?!=).*\n(?P<recipe>(?:[ ]*\t.*\n?)*)", re.MULTILINE)
_MAKE_VARIABLE = re.compile(r"(?<!\$)\$[({](\w+)[)}]")


def is_literal(word: str) -> bool:
    return "$" not in word and "`" not in word


def list_commands(path: Path) -> list[list[str]]:
    """Return the words of each simple command. A file of another kind has none."""
    is_makefile = _MAKEFILE_NAME.fullmatch(path.name)
    if not is_makefile and not _SCRIPT_NAME.fullmatch(path.name):
        return []
    text = _CONTINUATION.sub(" ", read_head(path).replace("\r\n", "\n"))
    if is_makefile:
        text = "\n".join(_list_recipes(text))
    text = _INLINE_LOOP.sub(lambda match: f"{match[1] or ''}\n", _CURRENT_FOLDER.sub(".", text))

    commands: list[list[str]] = []
    for line in _Expander().expand(text.splitlines()):
        commands += _split_commands(line)
    return commands


def _list_recipes(text: str) -> Iterator[str]:
    """Yield each recipe as shell commands. That of ``mq%`` is yielded for each of the prerequisites mq1 and mq2."""
    variables = dict(_MAKE_ASSIGNMENT.findall(text))
    text = _MAKE_VARIABLE.sub(lambda match: variables.get(match[1], match[0])[:MAX_VALUE_LENGTH], text)
    rules = list(_MAKE_RULE.finditer(text))
    prerequisites: list[str] = []
    for rule in rules:
        prerequisites += rule[0].partition("\n")[0].partition(":")[2].split()

    for rule in rules:
        lines = [line.strip().lstrip("@-") for line in rule["recipe"].splitlines()]
        recipe = "\n".join(lines).replace("$$", "$")
        prefix, is_pattern, suffix = rule["target"].partition("%")
        if not is_pattern:
            yield recipe.replace("$@", rule["target"])
            continue
        for name in dict.fromkeys(prerequisites):
            if name.startswith(prefix) and name.endswith(suffix):
                yield recipe.replace("$*", name.removeprefix(prefix).removesuffix(suffix)).replace("$@", name)


class _Expander:
    """Replaces the variables whose values are known, and repeats the bodies of loops."""

    def __init__(self) -> None:
        self._variables: dict[str, str] = {}
        self._line_count = 0

    def expand(self, lines: Sequence[str]) -> Iterator[str]:
        index = 0
        while index < len(lines) and self._line_count < MAX_LINES:
            self._line_count += 1
            line = _VARIABLE.sub(self._look_up, lines[index])
            index += 1
            loop = _LOOP_START.match(line)
            end = _find_loop_end(lines, index) if loop else None
            if loop and end is not None:
                for item in _list_items(loop["items"] or _UNKNOWN):
                    self._variables[loop["name"] or ""] = item
                    yield from self.expand(lines[index:end])
                index = end + 1
            elif assignment := _ASSIGNMENT.fullmatch(line):
                self._variables[assignment["name"]] = _read_value(assignment["value"])
            else:
                yield line

    def _look_up(self, reference: re.Match[str]) -> str:
        return self._variables.get(reference["braced"] or reference["bare"], reference["default"] or reference[0])


def _find_loop_end(lines: Sequence[str], start: int) -> int | None:
    depth = 1
    for index in range(start, len(lines)):
        if _LOOP_START.match(lines[index]):
            depth += 1
        elif _LOOP_END.match(lines[index]):
            depth -= 1
        if depth == 0:
            return index
    return None


def _list_items(text: str) -> list[str]:
    if numbers := _RANGE.fullmatch(text.strip()):
        first = int(numbers[1] or numbers[3] or 1)
        last = int(numbers[2] or numbers[4])
        items = [str(number) for number in range(first, last + 1)]
    else:
        items = text.replace('"', "").replace("'", "").split()
    is_known = len(items) <= MAX_LOOP_ITEMS and all(is_literal(item) and "*" not in item for item in items)
    return items if is_known else [_UNKNOWN]


def _read_value(text: str) -> str:
    """Return the value of an assignment. The items of an array are joined by spaces."""
    is_array = text.startswith("(")
    try:
        words = shlex.split(text.strip("() ") if is_array else text, comments=True)
    except ValueError:
        return _UNKNOWN
    value = " ".join(words)
    is_known = (is_array or len(words) <= 1) and is_literal(value) and len(value) <= MAX_VALUE_LENGTH
    return value if is_known else _UNKNOWN


def _split_commands(line: str) -> Iterator[list[str]]:
    if line.lstrip().startswith("#"):
        return
    line = _SUBSTITUTION.sub(_UNKNOWN, _ARITHMETIC.sub(_UNKNOWN, line))
    lexer = shlex.shlex(line, posix=True, punctuation_chars=";&|")
    lexer.whitespace_split = True
    try:
        tokens = list(lexer)
    except ValueError:  # a quotation mark is not closed, so the last word is unknown
        tokens = [*line.split(), _UNKNOWN]

    words: list[str] = []
    for token in [*tokens, ";"]:
        if token and not token.strip(";&|"):
            if words:
                yield words
            words = []
        elif words or token not in LEADING_WORDS:
            words.append(token)
