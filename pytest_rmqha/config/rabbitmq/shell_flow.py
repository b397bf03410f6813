"""Follows the control flow of a shell script, to tell which of its commands are certain to run.

A command is not certain to run in a loop, a function or a subshell, after ``||`` or ``return``, or if it depends on a
command that may fail. The caller says which commands must succeed.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_rmqha.config.rabbitmq.shell_syntax import SimpleCommand

_HERE_DOCUMENT = re.compile(r"(?<!<)<<-?\s*[\"'\\]?([A-Za-z_]\w*)")
"""Matches ``<<EOF`` and ``<<-'EOF'``, but not the here-string ``<<<text``."""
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
    pending_operator: str = ""
    """An operator at the end of a line, which applies to the next command."""
    here_document_end: str | None = None
    """The word that ends the here-document being skipped."""

    def enter_command(self, command: SimpleCommand) -> EnteredCommand:
        """Advance to a command, opening and closing blocks as its operator and keywords require."""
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
            return EnteredCommand(words, is_certain=False)
        return EnteredCommand(words, is_certain=all(block.is_certain for block in self.open_blocks))

    def leave_command(self, words: Sequence[str], line_text: str, succeeded: bool) -> None:
        """Record how a command affects those that follow it."""
        self.succeeded = succeeded
        if words[0] == "return":
            self.may_be_unreachable = True
        if any(word.startswith("<<") for word in words):
            here_document = _HERE_DOCUMENT.search(line_text)
            if here_document:
                self.here_document_end = here_document[1]

    def _take_operator(self, command: SimpleCommand) -> str:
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
