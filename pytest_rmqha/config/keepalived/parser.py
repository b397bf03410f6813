"""Parses keepalived.conf for one host: conditions, parameters, includes and blocks.

The rules follow keepalived.conf(5), "CONFIGURATION PARSER" to "Sequence blocks", and read_line in lib/parser.c.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.config.source.comments import strip_keepalived_comment
from pytest_rmqha.config.source.config_file import ConfigFile, find_file
from pytest_rmqha.config.source.patterns import WILDCARD, expand_braces, matches
from pytest_rmqha.config.source.references import KEEPALIVED_INCLUDE, WITH_PARAMETER, find_paths, resolve_path

MAX_DEPTH = 10
"""The nesting limit for includes and for parameters that refer to other parameters."""
_CONDITION = re.compile(r"@(\^?)(\S*)[ \t]+(.*)", re.DOTALL)
_DEFINES = re.compile(r"\$([A-Za-z_]\w*)=[ \t]*(.*)", re.DOTALL | re.ASCII)
_USES = re.compile(r"\$(?:\{([A-Za-z_]\w*)\}|([A-Za-z_]\w*)(?=[ \t,)]|$))", re.ASCII)
_WORDS = re.compile(r"\"[^\"]*\"|[{}]|[^\s{}\"]+")


@dataclass(frozen=True)
class ReadLine:
    """A line as keepalived reads it: without comment and condition, and with parameters expanded."""

    file: ConfigFile
    number: int
    text: str


@dataclass(frozen=True)
class Statement:
    """A statement inside the blocks ``block``, such as ``("vrrp_instance VI_1", "virtual_ipaddress")``.

    ``heading`` is the first line of the outermost block, or the statement's own line.
    """

    line: ReadLine
    block: tuple[str, ...]
    words: tuple[str, ...]
    heading: ReadLine


@dataclass
class LoadedFiles:
    """The files and lines that keepalived reads, in order.

    ``unparsed`` holds lines that could not be parsed, ``skipped`` the includes that keepalived ignores (with the
    reason), ``elsewhere`` the includes that are not in the folder, and ``included`` each include with its path.
    """

    files: list[ConfigFile] = field(default_factory=list)
    lines: list[ReadLine] = field(default_factory=list)
    unparsed: list[ReadLine] = field(default_factory=list)
    skipped: list[tuple[ReadLine, str]] = field(default_factory=list)
    elsewhere: list[ReadLine] = field(default_factory=list)
    included: list[tuple[ReadLine, str]] = field(default_factory=list)

    @property
    def is_complete(self) -> bool:
        """Return whether every line that keepalived reads is available and was parsed."""
        return not self.unparsed and not self.elsewhere


def read(files: Sequence[ConfigFile], host: str | None = None) -> LoadedFiles:
    """Read a balancer's keepalived.conf and the files that it includes.

    ``@host`` conditions are compared with the short name ``host``. Without a host, all of them match.
    """
    reader = _IncludeReader({file.target: file for file in files}, host, {"_INSTANCE": host} if host else {})
    if main := find_file(files, "keepalived.conf"):
        reader.read(main)
    return reader.found


def find_expanded_paths(files: Sequence[ConfigFile], host: str = "") -> Iterator[tuple[ConfigFile, str]]:
    """Yield (file, path or pattern) for each reference after conditions and parameters are applied, includes first.

    Without a host, do so for every host that a condition names, and for any other host.
    """
    conditions = (_CONDITION.match(line.strip()) for file in files for line in file.lines)
    for name in [host] if host else sorted({"*", *(found[2] for found in conditions if found)}):
        reading = read(files, name)
        yield from ((line.file, path) for line, path in reading.included)
        for line in reading.lines:
            yield from ((line.file, path) for path in find_paths(WITH_PARAMETER.sub("", line.text)))


@dataclass
class _IncludeReader:
    places: Mapping[str, ConfigFile]
    host: str | None
    parameters: dict[str, str]
    found: LoadedFiles = field(default_factory=LoadedFiles)
    unfinished: str = ""
    """The parameter whose value continues on the next line."""

    def read(self, file: ConfigFile, depth: int = 0) -> None:
        self.found.files += [] if file in self.found.files else [file]
        for number, raw in enumerate(file.lines, 1):
            text = strip_keepalived_comment(raw).strip(" \t")
            if self.unfinished:
                self.parameters[self.unfinished] += "\n" + text.removesuffix("\\").rstrip(" \t")
                self.unfinished = self.unfinished if text.endswith("\\") else ""
            elif text:
                self._process_line(ReadLine(file, number, text), depth)

    def _include(self, line: ReadLine, pattern: str, depth: int) -> None:
        """Read the matching files in glob order, skipping executable ones (check_glob_file in lib/parser.c)."""
        try:
            wanted = expand_braces(resolve_path(line.file, pattern))
        except ValueError:
            wanted = []
        if depth >= MAX_DEPTH or not wanted:
            self.found.unparsed.append(line)
            return
        self.found.included += [(line, one) for one in wanted if "$" not in one]
        found = [other for one in wanted for target, other in sorted(self.places.items()) if matches(target, one)]
        if not found and not WILDCARD.search(pattern) and pattern.startswith("/"):  # it may be in the image
            self.found.elsewhere.append(line)
        elif not found:
            self.found.skipped.append((line, f"no file in the folder matches {pattern}, so nothing is included"))
        for other in found:
            if other.mode & 0o111:
                reason = f"keepalived ignores {other.target} because it is executable; run chmod -x {other.name}"
                self.found.skipped.append((line, reason))
            else:
                self.read(other, depth + 1)

    def _process_line(self, line: ReadLine, depth: int, expansions: int = 0) -> None:
        """Apply conditions and expand parameters repeatedly. Only the final text can be recognised as an include."""
        self.parameters["_PWD"] = resolve_path(line.file, ".")
        text = line.text
        if text.startswith("@"):
            condition = _CONDITION.fullmatch(text)
            if condition is None or (self.host is not None and (condition[2] == self.host) == bool(condition[1])):
                return
            text = condition[3]
        if text.startswith("$") and (defines := _DEFINES.fullmatch(text)):
            name, value = defines[1], defines[2]
            self.parameters[name] = value.removesuffix("\\").rstrip(" \t")
            self.unfinished = name if value.endswith("\\") else ""
        elif text.startswith("~"):
            self.found.unparsed.append(line)
        elif expansions < MAX_DEPTH and (replaced := _USES.sub(self._get_parameter, text)) != text:
            for part in filter(None, (strip_keepalived_comment(part).strip(" \t") for part in replaced.split("\n"))):
                self._process_line(ReadLine(line.file, line.number, part), depth, expansions + 1)
        elif include := KEEPALIVED_INCLUDE.fullmatch(text):
            self._include(ReadLine(line.file, line.number, text), include[1].strip("\"' \t"), depth)
        else:
            self.found.lines.append(ReadLine(line.file, line.number, text))

    def _get_parameter(self, use: re.Match[str]) -> str:
        """Return a parameter's value. An undefined parameter is left as written."""
        return self.parameters.get(use[1] or use[2], use[0])


def parse_statements(lines: Iterable[ReadLine]) -> Iterator[Statement]:
    """Yield each statement with its enclosing blocks. An opening brace may be on the line after its heading."""
    block: list[str] = []
    heading: ReadLine | None = None
    pending: Statement | None = None
    for line in lines:
        words: list[str] = []
        for word in _WORDS.findall(line.text):
            if word == "{":
                begins = Statement(line, (), tuple(words), line) if words or pending is None else pending
                if words and pending:
                    yield pending
                heading = heading if block and heading else begins.line
                block.append(" ".join(begins.words))
            elif word == "}":
                yield from [pending] if pending else []
                yield from [Statement(line, tuple(block), tuple(words), heading or line)] if words else []
                del block[-1:]
            else:
                words.append(word.strip('"'))
                continue
            words, pending = [], None
        if words:
            yield from [pending] if pending else []
            pending = Statement(line, tuple(block), tuple(words), heading if block and heading else line)
    yield from [pending] if pending else []
