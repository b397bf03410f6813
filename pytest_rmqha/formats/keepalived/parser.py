"""Parses keepalived.conf for one host: conditions, parameters, includes and blocks.

``read`` returns the lines that apply to the host, and their statements, which are placed in their blocks::

    $VIP=192.0.2.10          # defines a parameter
    include conf.d/*.conf    # is replaced by the lines of those files
    vrrp_instance VI_1 {     # the heading of a block
        @lb1 priority 150    # a statement with a condition: only the host lb1 reads it
    }

The rules follow keepalived.conf(5), "CONFIGURATION PARSER" to "Sequence blocks", and read_line in lib/parser.c.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.comments import strip_keepalived_comment
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, SourceLine, find_file, get_member
from pytest_rmqha.formats.keepalived.numbers import normalise_numbers
from pytest_rmqha.formats.patterns import WILDCARD, expand_braces, matches
from pytest_rmqha.formats.references import KEEPALIVED_INCLUDE, WITH_PARAMETER, find_paths, resolve_path

MAX_DEPTH = 10
"""The nesting limit for includes and for parameters that refer to other parameters."""
_EXECUTABLE_BY_ANYONE = 0o111

_CONDITION = re.compile(r"@(?P<negated>\^?)(?P<host>\S*)[ \t]+(?P<rest>.*)", re.DOTALL)
"""Matches ``@lb1 priority 150``, and ``@^lb1 priority 100`` for every other host."""
_DEFINITION = re.compile(r"\$([A-Za-z_]\w*)=[ \t]*(.*)", re.DOTALL | re.ASCII)
"""Matches ``$VIP=192.0.2.10``."""
_PARAMETER = re.compile(r"\$(?:\{(?P<braced>[A-Za-z_]\w*)\}|(?P<bare>[A-Za-z_]\w*)(?=[ \t,)]|$))", re.ASCII)
"""Matches ``${VIP}``, and ``$VIP`` at the end of a word."""
_WORD = re.compile(r"\"[^\"]*\"|[{}]|[^\s{}\"]+")
"""Matches ``"pidof haproxy"``, a brace or a bare word."""
_QUOTED_ARGUMENT = re.compile(r"\b(?P<keyword>\w+)\s+(?P<quote>[\"'])(?P<text>.*)(?P=quote)")
"""Matches ``script 'sh -c "pidof haproxy"'``, up to the last quote of the line."""


@dataclass(frozen=True)
class Statement:
    """A statement inside the blocks ``block``, such as ``("vrrp_instance VI_1", "virtual_ipaddress")``.

    ``heading`` is the first line of the outermost block, or the statement's own line. ``words`` has the numbers
    that keepalived uses, and ``line`` those that are written.
    """

    line: SourceLine
    block: tuple[str, ...]
    words: tuple[str, ...]
    heading: SourceLine

    @property
    def keyword(self) -> str:
        return self.words[0]

    @property
    def command(self) -> str:
        """Return the command of a statement such as ``script``. Unlike ``words``, it keeps its inner quotes."""
        quoted = _QUOTED_ARGUMENT.search(self.line.text)
        if quoted and quoted["keyword"] == self.keyword:
            return quoted["text"].replace("\\" + quoted["quote"], quoted["quote"])
        return " ".join(self.words[1:])

    @property
    def argument(self) -> str:
        """Return the word after the keyword, or "" if there is none."""
        return self.words[1] if len(self.words) > 1 else ""

    @property
    def outer_kind(self) -> str:
        """Return the keyword of the outermost block, such as ``vrrp_instance``, or "" at the top level."""
        return self.block[0].partition(" ")[0] if self.block else ""

    @property
    def outer_name(self) -> str:
        """Return the name of the outermost block, such as ``VI_1``, or "" if it has none."""
        return self.block[0].partition(" ")[2] if self.block else ""

    @property
    def inner_blocks(self) -> tuple[str, ...]:
        """Return the enclosing blocks below the outermost one."""
        return self.block[1:]


@dataclass(frozen=True)
class LoadedFiles:
    """The files and lines that keepalived reads, in order."""

    files: tuple[ConfigFile, ...]
    lines: tuple[SourceLine, ...]
    """They are without comments and conditions, and their parameters are expanded."""
    unparsed: tuple[SourceLine, ...]
    """The lines that could not be parsed."""
    skipped: tuple[tuple[SourceLine, str], ...]
    """The includes that keepalived ignores, each with the reason."""
    unavailable_includes: tuple[SourceLine, ...]
    """The includes of files that are not in the folder, but may be in the image."""
    included: tuple[tuple[SourceLine, str], ...]
    """Each include, with a path that it names."""

    @cached_property
    def statements(self) -> Sequence[Statement]:
        return tuple(parse_statements(self.lines))

    @cached_property
    def _positions_by_instance(self) -> Mapping[SourceLine | None, Sequence[int]]:
        """The positions of the statements, by the heading of their instance. The others are under None."""
        positions: dict[SourceLine | None, list[int]] = {None: []}
        for position, statement in enumerate(self.statements):
            is_global = statement.outer_kind != "vrrp_instance" or statement.keyword.startswith("vrrp_")
            positions.setdefault(None if is_global else statement.heading, []).append(position)
        return positions

    def select_for_instance(self, heading: SourceLine) -> list[Statement]:
        """Return the statements without those of other instances, which have no effect on this one."""
        positions = sorted([*self._positions_by_instance[None], *self._positions_by_instance.get(heading, ())])
        return [self.statements[position] for position in positions]

    @cached_property
    def line_positions(self) -> Mapping[SourceLine, int]:
        """The index of each line in ``lines``. Of a file that is included twice, the first reading counts."""
        return {line: position for position, line in reversed(list(enumerate(self.lines)))}

    @property
    def is_complete(self) -> bool:
        """Return whether every line that keepalived reads is available and was parsed."""
        return not self.unparsed and not self.unavailable_includes


def read(files: Sequence[ConfigFile], host: str | None = None) -> LoadedFiles:
    """Read a balancer's keepalived.conf and the files that it includes.

    ``@host`` conditions are compared with the short name ``host``. Without a host, all of them match.
    """
    return _read(get_member(files), host)


@derived_once
def _read(files: MemberFiles, host: str | None) -> LoadedFiles:
    parameters = {"_INSTANCE": host} if host else {}  # keepalived predefines this parameter
    reader = _IncludeReader({file.target: file for file in files}, host, parameters)
    if main := find_file(files, "keepalived.conf"):
        reader.read(main)
    return LoadedFiles(
        files=tuple(reader.files),
        lines=tuple(reader.lines),
        unparsed=tuple(reader.unparsed),
        skipped=tuple(reader.skipped),
        unavailable_includes=tuple(reader.unavailable_includes),
        included=tuple(reader.included),
    )


def find_expanded_paths(files: Sequence[ConfigFile], host: str = "") -> Iterator[tuple[ConfigFile, str]]:
    """Yield (file, path or pattern) for each reference after conditions and parameters are applied, includes first.

    Without a host, do so for every host that a condition names, and for any other host.
    """
    hosts = [host] if host else _list_possible_hosts(files)
    for name in hosts:
        loaded = read(files, name)
        for line, path in loaded.included:
            yield line.file, path
        for line in loaded.lines:
            for path in find_paths(WITH_PARAMETER.sub("", line.text)):
                yield line.file, path


def _list_possible_hosts(files: Sequence[ConfigFile]) -> list[str]:
    hosts = {"*"}  # stands for any host that no condition names
    for file in files:
        for line in file.lines:
            if condition := _CONDITION.match(line.strip()):
                hosts.add(condition["host"])
    return sorted(hosts)


@dataclass
class _IncludeReader:
    """Collects the lines that apply to one host from a file and those that it includes, for ``LoadedFiles``."""

    files_by_target: Mapping[str, ConfigFile]
    host: str | None
    parameters: dict[str, str]
    files: list[ConfigFile] = field(default_factory=list)
    lines: list[SourceLine] = field(default_factory=list)
    unparsed: list[SourceLine] = field(default_factory=list)
    skipped: list[tuple[SourceLine, str]] = field(default_factory=list)
    unavailable_includes: list[SourceLine] = field(default_factory=list)
    included: list[tuple[SourceLine, str]] = field(default_factory=list)
    continued_parameter: str | None = None
    """The parameter whose value continues on the next line."""

    def read(self, file: ConfigFile, depth: int = 0) -> None:
        if file not in self.files:
            self.files.append(file)
        for number, raw in enumerate(file.lines, 1):
            text = _strip_line(raw)
            if self.continued_parameter:
                value_so_far = self.parameters[self.continued_parameter]
                self._define(self.continued_parameter, f"{value_so_far}\n{text}")
            elif text:
                self._process_line(SourceLine(file, number, text), depth)

    def _define(self, name: str, value: str) -> None:
        """Set a parameter. A trailing backslash continues its value on the next line."""
        self.parameters[name] = value.removesuffix("\\").rstrip(" \t")
        self.continued_parameter = name if value.endswith("\\") else None

    def _process_line(self, line: SourceLine, depth: int, expansions: int = 0) -> None:
        """Apply conditions and expand parameters repeatedly. Only the final text can be recognised as an include."""
        self.parameters["_PWD"] = resolve_path(line.file, ".")  # predefined as the folder of the current file
        text = self._apply_condition(line.text)
        if text is None:
            return
        if definition := _DEFINITION.fullmatch(text):
            self._define(name=definition[1], value=definition[2])
            return
        if text.startswith("~"):  # sequence blocks such as ~SEQ(...) are not evaluated
            self.unparsed.append(line)
            return

        expanded = _PARAMETER.sub(self._get_parameter, text) if expansions < MAX_DEPTH else text
        if expanded != text:
            for raw in expanded.split("\n"):
                if part := _strip_line(raw):
                    self._process_line(SourceLine(line.file, line.number, part), depth, expansions + 1)
        elif include := KEEPALIVED_INCLUDE.fullmatch(text):
            self._include(SourceLine(line.file, line.number, text), include[1].strip("\"' \t"), depth)
        else:
            self.lines.append(SourceLine(line.file, line.number, text))

    def _apply_condition(self, text: str) -> str | None:
        """Return the text without its ``@host`` condition, or None if it does not apply to this host."""
        if not text.startswith("@"):
            return text
        condition = _CONDITION.fullmatch(text)
        if condition is None:
            return None
        if self.host is None:
            return condition["rest"]
        names_this_host = condition["host"] == self.host
        applies = not names_this_host if condition["negated"] else names_this_host
        return condition["rest"] if applies else None

    def _get_parameter(self, parameter: re.Match[str]) -> str:
        """Return a parameter's value. An undefined parameter is left as written."""
        name = parameter["braced"] or parameter["bare"]
        return self.parameters.get(name, parameter[0])

    def _include(self, line: SourceLine, pattern: str, depth: int) -> None:
        """Read the matching files in glob order, skipping executable ones (check_glob_file in lib/parser.c)."""
        try:
            paths = expand_braces(resolve_path(line.file, pattern))
        except ValueError:
            paths = []
        if depth >= MAX_DEPTH or not paths:
            self.unparsed.append(line)
            return
        self.included += [(line, path) for path in paths if "$" not in path]

        files = []
        for path in paths:
            files += [file for target, file in sorted(self.files_by_target.items()) if matches(target, path)]
        if not files:
            self._record_missing_include(line, pattern)
        for file in files:
            if file.mode & _EXECUTABLE_BY_ANYONE:
                reason = f"keepalived ignores {file.target} because it is executable; run chmod -x {file.name}"
                self.skipped.append((line, reason))
            else:
                self.read(file, depth + 1)

    def _record_missing_include(self, line: SourceLine, pattern: str) -> None:
        may_be_in_image = pattern.startswith("/") and not WILDCARD.search(pattern)
        if may_be_in_image:
            self.unavailable_includes.append(line)
        else:
            self.skipped.append((line, f"no file in the folder matches {pattern}, so nothing is included"))


def _strip_line(line: str) -> str:
    return strip_keepalived_comment(line).strip(" \t")


def parse_statements(lines: Iterable[SourceLine]) -> Iterator[Statement]:
    """Yield each statement with its enclosing blocks. An opening brace may be on the line after its heading."""
    parser = _BlockParser()
    for line in lines:
        yield from parser.parse_line(line)
    yield from parser.release_pending()


@dataclass
class _BlockParser:
    """Tracks the open blocks from line to line. Each method yields the statements that it completes."""

    open_blocks: list[str] = field(default_factory=list)
    outer_heading: SourceLine | None = None
    pending: Statement | None = None
    """The last statement, held back because a brace on the next line would make it a heading."""

    def parse_line(self, line: SourceLine) -> Iterator[Statement]:
        words: list[str] = []
        for word in _WORD.findall(line.text):
            if word == "{":
                yield from self._open_block(line, words)
                words = []
            elif word == "}":
                yield from self._close_block(line, words)
                words = []
            else:
                words.append(word.strip('"'))
        if words:
            yield from self.release_pending()
            heading = self.outer_heading if self.open_blocks else None
            self.pending = self._make_statement(line, words, heading)

    def release_pending(self) -> Iterator[Statement]:
        if self.pending:
            yield self.pending
            self.pending = None

    def _open_block(self, line: SourceLine, words: Sequence[str]) -> Iterator[Statement]:
        if self.pending and not words:  # the previous line was the heading
            line = self.pending.line
            words = self.pending.words
            self.pending = None
        yield from self.release_pending()
        if not self.open_blocks:
            self.outer_heading = line
        self.open_blocks.append(" ".join(words))

    def _close_block(self, line: SourceLine, words: Sequence[str]) -> Iterator[Statement]:
        yield from self.release_pending()
        if words:
            yield self._make_statement(line, words, self.outer_heading)
        if self.open_blocks:
            self.open_blocks.pop()

    def _make_statement(self, line: SourceLine, words: Sequence[str], heading: SourceLine | None) -> Statement:
        outer_kind = self.open_blocks[0].partition(" ")[0] if self.open_blocks else ""
        words = normalise_numbers(outer_kind, words)
        return Statement(line=line, block=tuple(self.open_blocks), words=words, heading=heading or line)
