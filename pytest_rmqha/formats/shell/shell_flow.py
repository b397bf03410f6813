"""Follows the control flow of a shell script, to tell which of its commands are certain to run.

A command is not certain to run in a loop, a function or a subshell, after ``||`` or ``return``, or if it depends on a
command that may fail. The caller says which commands must succeed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_rmqha.formats.shell.shell_syntax import SimpleCommand

_CLOSING_WORDS = {"if": "fi", "case": "esac", "for": "done", "while": "done", "until": "done", "{": "}"}
"""The word that closes a block, by the word that opens it."""
_KEYWORDS = {*_CLOSING_WORDS, *_CLOSING_WORDS.values(), "then", "elif", "else", "do"}


class EnteredCommand(NamedTuple):
    """A command's words after any keywords such as ``then``, and whether it is certain to run."""

    words: list[str]
    is_certain: bool


class _ShellBlock(NamedTuple):
    """An open block, such as ``if ... fi``, and whether its current branch is certain to run."""

    closing_word: str
    is_certain: bool


@dataclass
class ControlFlow:
    """The position in one file. Call ``enter_command`` for each command, then ``leave_command`` if it has words."""

    open_blocks: list[_ShellBlock] = field(default_factory=list)
    succeeded: bool = False
    """Whether the previous command is certain to have run and succeeded."""
    may_be_unreachable: bool = False
    """Whether the shell may never get here, as after a ``return``."""

    def enter_command(self, command: SimpleCommand) -> EnteredCommand:
        """Advance to a command, opening and closing blocks as its operator and keywords require."""
        operator = command.operator_before
        is_reached = self._is_reached_after(operator)
        if operator == "(":  # a subshell's assignments do not persist
            self.open_blocks.append(_ShellBlock(")", is_certain=False))
        elif operator == ")":
            self._close_block(")")

        words = command.marked_words
        while words and words[0] in _KEYWORDS:
            keyword, *words = words
            self._apply_keyword(keyword, is_reached)

        if not is_reached or self.may_be_unreachable:
            return EnteredCommand(words, is_certain=False)
        return EnteredCommand(words, is_certain=all(block.is_certain for block in self.open_blocks))

    def leave_command(self, words: Sequence[str], succeeded: bool) -> None:
        """Record how a command affects those that follow it."""
        self.succeeded = succeeded
        if words[0] == "return":
            self.may_be_unreachable = True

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
