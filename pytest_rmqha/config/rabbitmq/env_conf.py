"""What a rabbitmq-env.conf and the files that it sources assign, as far as that can be told without a shell. Pure.

No command is run. The only condition that is decided is that a file of the folder exists.
"""

from __future__ import annotations

import os.path
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.config.source.config_file import ConfigFile, named
from pytest_rmqha.config.source.shell_words import commands_in, whole_lines

_ASSIGNS = re.compile(r"([A-Za-z_]\w*)=(.*)", re.DOTALL)
_USES = re.compile(r"\$(?:(\w+)|\{(\w+)(?:(:?[-=])((?:[^{}]|\{[^{}]*\})*))?\})")
_FILE_TEST = re.compile(r"(?:\[|test) -[efr] (\S+)(?: \])?")
_HERE_DOCUMENT = re.compile(r"(?<!<)<<-?\s*[\"'\\]?([A-Za-z_]\w*)")
_ENDS = {"if": "fi", "case": "esac", "for": "done", "while": "done", "until": "done", "{": "}"}
_KEYWORDS = {*_ENDS, *_ENDS.values(), "then", "elif", "else", "do"}


@dataclass(frozen=True)
class Assignment:
    """``value``: with the variables that are known; ``added``: the same without what its own variable held before."""

    name: str
    value: str
    added: str
    file: ConfigFile
    line: int


@dataclass
class EnvConf:
    """``made``: assignments in their order; ``doubtful``: those that a shell may or may not come to; ``sourced``: who names
    which path; ``unread``: file, line and why of what may assign anything; ``files``: target -> each file that was read.
    """

    made: list[Assignment] = field(default_factory=list)
    doubtful: list[Assignment] = field(default_factory=list)
    sourced: list[tuple[ConfigFile, str]] = field(default_factory=list)
    unread: list[tuple[ConfigFile, int, str]] = field(default_factory=list)
    files: dict[str, ConfigFile] = field(default_factory=dict)

    @property
    def last(self) -> dict[str, Assignment]:
        return {one.name: one for one in self.made}


def env_conf_of(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> EnvConf:
    """Of one broker's files. ``environment``: the variables of its container."""
    reader = _Reader({file.target: file for file in files}, dict(environment))
    if conf := named(files, "rabbitmq-env.conf"):
        reader.read(conf)
    return reader.found


@dataclass
class _Flow:
    """Where a shell is in one file. ``blocks``: the word that ends each open one, and whether it is entered for sure."""

    blocks: list[tuple[str, bool]] = field(default_factory=list)
    succeeded: bool = False
    may_have_left: bool = False

    def command(self, before: str, words: list[str]) -> tuple[list[str], bool]:
        """The words behind the keywords, and whether a shell comes to them for sure."""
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
class _Reader:
    """``variables``: None for one whose value only a shell can tell; ``within``: the files that are being read."""

    places: Mapping[str, ConfigFile]
    variables: dict[str, str | None]
    found: EnvConf = field(default_factory=EnvConf)
    within: list[ConfigFile] = field(default_factory=list)

    def read(self, file: ConfigFile, is_sure: bool = True) -> None:
        self.within.append(file)
        self.found.files[file.target] = file
        flow, waiting, document = _Flow(may_have_left=not is_sure), "", ""
        for number, line in whole_lines(file.lines):
            if document:
                document = "" if line.strip() == document else document
                continue
            for stated, everything, behind in commands_in(line):
                before = stated or waiting
                waiting = before if not everything and before in ("&&", "||", "|") else ""
                words, is_reached = flow.command(before, everything)
                if words:
                    self._take(words, file, number, is_reached and behind not in ("|", "&"))
                    tested = _FILE_TEST.fullmatch(self._filled(" ".join(words)))
                    is_true = tested[1] in self.places if tested else _cannot_fail(words)
                    flow.succeeded = is_reached and is_true
                    flow.may_have_left |= words[0] == "return"
                    is_redirected = any(word.startswith("<<") for word in words)
                    if is_redirected and (begun := _HERE_DOCUMENT.search(line)):
                        document = begun[1]
        self.within.pop()

    def _take(self, words: list[str], file: ConfigFile, line: int, is_sure: bool) -> None:
        if words[0] in (".", "source") and len(words) > 1:
            self._source(os.path.normpath(self._filled(words[1])), file, line, is_sure)
        elif words[0] == "eval" or (words[0] == "export" and any(word.startswith(("$", "`")) for word in words)):
            self.found.unread.append((file, line, f"only a shell can tell what this {words[0]} sets"))
        for name, text in _assigned(words):
            one = Assignment(name, self._filled(text), self._filled(text, but=name), file, line)
            self.variables[name] = one.value if is_sure else None
            if is_sure:
                self.found.made.append(one)
            else:
                self.found.doubtful.append(one)

    def _source(self, path: str, file: ConfigFile, line: int, is_sure: bool) -> None:
        if path.startswith("/") and "$" not in path:
            self.found.sourced.append((file, path))
        if path not in self.places:
            why = f"what {path} sets is not looked at here: put it into the folder, and name it by its absolute path"
            self.found.unread.append((file, line, why))
        elif self.places[path] in self.within:
            self.found.unread.append((file, line, f"{path} sources itself"))
        else:
            self.read(self.places[path], is_sure)

    def _filled(self, text: str, but: str = "") -> str:
        """A variable that nobody states stays as it is written, unless it has a default: the image may have it."""

        def value(use: re.Match[str]) -> str:
            name = use[1] or use[2]
            known = self.variables.get(name)
            if use[3] and (name not in self.variables or (known == "" and use[3].startswith(":"))):
                return self._filled(use[4], but)
            return "" if name == but else use[0] if known is None else known

        return _USES.sub(value, text)


def _assigned(words: Sequence[str]) -> list[tuple[str, str]]:
    """(name, text) of what a command leaves set. Assignments before a program's name are that program's alone."""
    if words[0] == "unset":
        return [(name, "") for name in words[1:]]
    if words[0] == ":":
        return [(use[2], use[0]) for word in words for use in _USES.finditer(word) if "=" in (use[3] or "")]
    found = [(one[1], one[2]) for one in map(_ASSIGNS.fullmatch, words) if one]
    return found if words[0] in ("export", "readonly") or len(found) == len(words) else []


def _cannot_fail(words: Sequence[str]) -> bool:
    return bool(_assigned(words)) and not re.search(r"\$\(|`", " ".join(words))
