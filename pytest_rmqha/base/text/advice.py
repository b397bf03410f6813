"""What to do about a refused input, as data that a test can follow. The user's message is rendered from it.

A word in capitals, such as ``SERIES`` or ``HOST``, stands for a value that only the user knows. The name of a file is
relative to the deployment's folder, except in a command, which runs in the current folder.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from pytest_rmqha.base.masking.known import exempt_path
from pytest_rmqha.base.text.escaping import Lines, concatenate, escape, has_control_character, join_lines

BLOCK_INDENT = "    "
"""Precedes each line that is meant to be copied."""


@dataclass(frozen=True)
class Draft:
    """Settings to add to ``rmqha.yaml``."""

    settings: Mapping[str, object]
    file: str = "rmqha.yaml"

    def __str__(self) -> str:
        entries = [f"'{key}: {_format_value(value)}'" for key, value in self.settings.items()]
        return escape(f"state {' and '.join(entries)} in {self.file}")


@dataclass(frozen=True)
class NewFile:
    """A file to create, to which a ``Draft`` or a ``Command`` then refers."""

    file: str
    text: str

    def __str__(self) -> str:
        return join_lines([f"create {self.file} with:", _format_block(self.text)])


@dataclass(frozen=True)
class Correction:
    """A replacement within one line. With ``copy_of``, the file is first created as a copy of that one."""

    file: str
    line: int
    old: str
    new: str
    copy_of: str = ""

    def __str__(self) -> str:
        start = f"copy {self.copy_of} to {self.file}, and " if self.copy_of else ""
        place = f"{self.file}:{self.line}"
        if "\n" in self.new:
            return join_lines([f"{start}replace '{self.old}' in {place} with:", _format_block(self.new)])
        return escape(f"{start}write {self.new} instead of {self.old} in {place}")


@dataclass(frozen=True)
class Command:
    """A command line for a POSIX shell."""

    line: str

    def __str__(self) -> str:
        return join_lines(["run:", _format_block(self.line)])


@dataclass(frozen=True)
class VerifyCommand(Command):
    """The command that tests a folder or a file. Unlike other commands, an importer can try it."""

    path: Path
    options: tuple[str, ...] = ()


@dataclass(frozen=True)
class Untestable:
    """The statement that nothing leads to a plan. It is only for an input in which no file describes the brokers."""

    reason: str

    def __str__(self) -> str:
        return f"this input cannot be tested, because {self.reason}"


Step = Draft | NewFile | Correction | Command | Untestable


@dataclass(frozen=True)
class Advice:
    """One way to a plan: the user takes all steps, and repeats the refused command unless a step replaces it.

    ``when`` tells it from the alternatives, as in "if the proxy is not deployed" or "to test the brokers alone".
    """

    steps: Sequence[Step]
    when: str = ""

    def __str__(self) -> str:
        text = f"{self.when}, " if self.when else ""
        for number, step in enumerate(self.steps):
            if number > 0:
                text = join_lines([text, "Then "]) if _ends_with_block(text) else concatenate(text, ", and ")
            text = concatenate(text, str(step))
        return text


def advise(*steps: Step, when: str = "") -> Advice:
    return Advice(steps, when)


def merge_advice(sequence: Sequence[Advice]) -> Advice:
    """Return consecutive advice as one, with one draft for each file and only the last command that tests."""
    if len(sequence) == 1:
        return sequence[0]
    edits: list[Step] = []
    drafts: dict[str, Draft] = {}
    commands: list[Step] = []
    for step in chain.from_iterable(advice.steps for advice in sequence):
        if isinstance(step, Draft):
            earlier = drafts[step.file].settings if step.file in drafts else {}
            drafts[step.file] = Draft(merge_settings(earlier, step.settings), step.file)
        elif isinstance(step, Command):
            if isinstance(step, VerifyCommand):
                commands = [command for command in commands if not isinstance(command, VerifyCommand)]
            if step not in commands:
                commands.append(step)
        elif step not in edits:
            edits.append(step)
    conditions = dict.fromkeys(advice.when for advice in sequence if advice.when)
    return Advice((*edits, *drafts.values(), *commands), ", and ".join(conditions))


def merge_settings(earlier: Mapping[str, object], later: Mapping[str, object]) -> dict[str, object]:
    """Return the settings of both. Mappings and lists are joined, and any other later value wins."""
    merged = dict(earlier)
    for key, value in later.items():
        previous = merged.get(key)
        if isinstance(previous, Mapping) and isinstance(value, Mapping):
            merged[key] = merge_settings(previous, value)
        elif isinstance(previous, list) and isinstance(value, list):
            merged[key] = list(dict.fromkeys([*previous, *value]))
        else:
            merged[key] = value
    return merged


def verify_command(path: Path, *options: str) -> VerifyCommand:
    """Return the command that tests a folder or a file."""
    return VerifyCommand(" ".join(["rmqha verify", quote_path(path), *options]), path, options)


def quote_path(path: Path) -> str:
    """Return a path as one word of a command."""
    return quote_word(format_path(path))


def join_words(words: Iterable[str]) -> str:
    """Return a command on one line, whatever its words contain."""
    return " ".join(quote_word(word) for word in words)


def quote_word(text: str) -> str:
    """Return any text as one word of a command, on one line."""
    if not has_control_character(text):
        return shlex.quote(text)
    # Only this form of quoting keeps a line break on the line, as in $'a\nb'.
    escaped_bytes = os.fsencode(text).decode("latin-1").encode("unicode_escape").decode()
    return "$'" + escaped_bytes.replace("'", "\\'") + "'"


def format_path(path: Path) -> str:
    """Return a path, relative if it is below the current folder. It stays readable even if it contains a password."""
    if path == Path.cwd():
        return "."
    shown_path = f"./{path.relative_to(Path.cwd())}" if Path.cwd() in path.parents else str(path)
    exempt_path(shown_path)
    return shown_path


def format_advice(alternatives: Sequence[Advice]) -> str:
    """Return the remedy of an error, with each alternative on a new line and without the last full stop."""
    text = str(alternatives[0])
    for advice in alternatives[1:]:
        text = join_lines([end_sentence(text), concatenate("Or, ", str(advice))])
    return text


def end_sentence(text: str) -> str:
    """Add a full stop, unless the user would copy it with a command or a file's text."""
    return text if _ends_with_block(text) else concatenate(text, ".")


def _ends_with_block(text: str) -> bool:
    _, newline, last_line = text.rpartition("\n")
    return isinstance(text, Lines) and bool(newline) and last_line.startswith(BLOCK_INDENT)


def _format_block(text: str) -> str:
    lines = text.rstrip("\n").replace("\r\n", "\n").split("\n")
    return join_lines(BLOCK_INDENT + line if line.strip() else line for line in lines)


def _format_value(value: object) -> str:
    """Return a value in YAML's flow style, as in ``{mq1: broker}``."""
    if isinstance(value, Mapping):
        entries = ", ".join(f"{_format_value(key)}: {_format_value(entry)}" for key, entry in value.items())
        return f"{{{entries}}}"
    if isinstance(value, list | tuple):
        items = ", ".join(_format_value(item) for item in value)
        return f"[{items}]"
    text = str(value)
    needs_quotes = has_control_character(text) or any(character in text for character in ",:#[]{}&*!|>%@'")
    return f'"{text}"' if needs_quotes else text
