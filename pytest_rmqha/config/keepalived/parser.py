"""A keepalived.conf as keepalived takes it on one host: conditions, parameters, included files and blocks. Pure.

Rules: keepalived.conf(5), sections "CONFIGURATION PARSER" to "Sequence blocks", and read_line in its lib/parser.c.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.config.source.comments import of_keepalived
from pytest_rmqha.config.source.config_file import ConfigFile, named
from pytest_rmqha.config.source.patterns import WILD, matches, without_braces
from pytest_rmqha.config.source.references import KEEPALIVED_INCLUDE, WITH_PARAMETER, paths_in, resolved

DEEPEST = 10
"""Files that include one another, and parameters that name one another, are followed so far."""
_CONDITION = re.compile(r"@(\^?)(\S*)[ \t]+(.*)", re.DOTALL)
_DEFINES = re.compile(r"\$([A-Za-z_]\w*)=[ \t]*(.*)", re.DOTALL | re.ASCII)
_USES = re.compile(r"\$(?:\{([A-Za-z_]\w*)\}|([A-Za-z_]\w*)(?=[ \t,)]|$))", re.ASCII)
_WORDS = re.compile(r"\"[^\"]*\"|[{}]|[^\s{}\"]+")


@dataclass(frozen=True)
class ReadLine:
    """``text``: what keepalived reads there, without comment and condition, parameters replaced."""

    file: ConfigFile
    number: int
    text: str


@dataclass(frozen=True)
class Statement:
    """``block``: the headings around it, as ``("vrrp_instance VI_1", "virtual_ipaddress")``; ``heading``: the line of the
    outermost one, or its own.
    """

    line: ReadLine
    block: tuple[str, ...]
    words: tuple[str, ...]
    heading: ReadLine


@dataclass
class Reading:
    """``files`` in the order in which they are read; ``unread``: lines that are not understood here;
    ``passed_over``: lines whose files keepalived does not read, and why; ``elsewhere``: includes that are none of the files;
    ``included``: each include with an absolute path or pattern that it asks for.
    """

    files: list[ConfigFile] = field(default_factory=list)
    lines: list[ReadLine] = field(default_factory=list)
    unread: list[ReadLine] = field(default_factory=list)
    passed_over: list[tuple[ReadLine, str]] = field(default_factory=list)
    elsewhere: list[ReadLine] = field(default_factory=list)
    included: list[tuple[ReadLine, str]] = field(default_factory=list)

    @property
    def is_whole(self) -> bool:
        """Whether all that keepalived reads is here and understood."""
        return not self.unread and not self.elsewhere


def read(files: Sequence[ConfigFile], host: str | None = None) -> Reading:
    """A balancer's keepalived.conf and what it includes of ``files``.

    ``host`` is its name up to the first dot, which ``@host`` lines are compared with; without one every such line counts.
    """
    reader = _Reader({file.target: file for file in files}, host)
    if main := named(files, "keepalived.conf"):
        reader.read(main)
    return reader.found


def paths_read(files: Sequence[ConfigFile], host: str = "") -> Iterator[tuple[ConfigFile, str]]:
    """(file, path or pattern) of what is named once conditions and parameters are applied, includes first.

    Without a host: on each one that a condition names, and on any other.
    """
    conditions = (_CONDITION.match(line.strip()) for file in files for line in file.lines)
    for name in [host] if host else sorted({"*", *(found[2] for found in conditions if found)}):
        reading = read(files, name)
        yield from ((line.file, path) for line, path in reading.included)
        yield from ((line.file, path) for line in reading.lines for path in paths_in(WITH_PARAMETER.sub("", line.text)))


@dataclass
class _Reader:
    places: Mapping[str, ConfigFile]
    host: str | None
    found: Reading = field(default_factory=Reading)
    parameters: dict[str, str] = field(default_factory=dict)
    unfinished: str = ""
    """The parameter whose value goes on in the next line."""

    def __post_init__(self) -> None:
        self.parameters |= {"_INSTANCE": self.host} if self.host else {}

    def read(self, file: ConfigFile, depth: int = 0) -> None:
        self.found.files += [] if file in self.found.files else [file]
        for number, raw in enumerate(file.lines, 1):
            text = of_keepalived(raw).strip(" \t")
            if self.unfinished:
                self.parameters[self.unfinished] += "\n" + text.removesuffix("\\").rstrip(" \t")
                self.unfinished = self.unfinished if text.endswith("\\") else ""
            elif text:
                self._take(ReadLine(file, number, text), depth)

    def _include(self, line: ReadLine, pattern: str, depth: int) -> None:
        """What a pattern finds, in glob's order. Files that may be executed are passed over (check_glob_file in lib/parser.c)."""
        try:
            wanted = without_braces(resolved(line.file, pattern))
        except ValueError:
            wanted = []
        if depth >= DEEPEST or not wanted:
            self.found.unread.append(line)
            return
        self.found.included += [(line, one) for one in wanted if "$" not in one]
        found = [other for one in wanted for target, other in sorted(self.places.items()) if matches(target, one)]
        if not found and not WILD.search(pattern) and pattern.startswith("/"):  # it is looked for in the image
            self.found.elsewhere.append(line)
        elif not found:
            self.found.passed_over.append((line, f"the folder has no file that is {pattern}, so nothing is included"))
        for other in found:
            if other.mode & 0o111:
                why = f"{other.target} may be executed, and keepalived reads no such file: chmod -x {other.name}"
                self.found.passed_over.append((line, why))
            else:
                self.read(other, depth + 1)

    def _take(self, line: ReadLine, depth: int, turns: int = 0) -> None:
        """A line's conditions and parameters, until there is nothing left to replace; only then is it seen to be an include."""
        self.parameters["_PWD"] = resolved(line.file, ".")
        text = line.text
        if text.startswith("@"):
            condition = _CONDITION.fullmatch(text)
            if condition is None or not self._is_meant(condition[2], bool(condition[1])):
                return
            text = condition[3]
        if text.startswith("$") and (defines := _DEFINES.fullmatch(text)):
            name, value = defines[1], defines[2]
            self.parameters[name] = value.removesuffix("\\").rstrip(" \t")
            self.unfinished = name if value.endswith("\\") else ""
        elif text.startswith("~"):
            self.found.unread.append(line)
        elif turns < DEEPEST and (replaced := _USES.sub(self._value, text)) != text:
            for part in filter(None, (of_keepalived(part).strip(" \t") for part in replaced.split("\n"))):
                self._take(ReadLine(line.file, line.number, part), depth, turns + 1)
        elif include := KEEPALIVED_INCLUDE.fullmatch(text):
            self._include(ReadLine(line.file, line.number, text), include[1].strip("\"' \t"), depth)
        else:
            self.found.lines.append(ReadLine(line.file, line.number, text))

    def _is_meant(self, name: str, is_other: bool) -> bool:
        return self.host is None or (name == self.host) != is_other

    def _value(self, use: re.Match[str]) -> str:
        """What is not defined stays as it is."""
        return self.parameters.get(use[1] or use[2], use[0])


def statements(lines: Iterable[ReadLine]) -> Iterator[Statement]:
    """Each with the blocks around it. A block's brace may stand on the next line."""
    block: list[str] = []
    heading: ReadLine | None = None
    waiting: Statement | None = None
    for line in lines:
        words: list[str] = []
        for word in _WORDS.findall(line.text):
            if word == "{":
                begins = Statement(line, (), tuple(words), line) if words or waiting is None else waiting
                if words and waiting:
                    yield waiting
                heading = heading if block and heading else begins.line
                block.append(" ".join(begins.words))
            elif word == "}":
                yield from [waiting] if waiting else []
                yield from [Statement(line, tuple(block), tuple(words), heading or line)] if words else []
                del block[-1:]
            else:
                words.append(word.strip('"'))
                continue
            words, waiting = [], None
        if words:
            yield from [waiting] if waiting else []
            waiting = Statement(line, tuple(block), tuple(words), heading if block and heading else line)
    yield from [waiting] if waiting else []
