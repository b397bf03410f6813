"""Merges a broker's files into its effective settings, each with the line that sets it.

RabbitMQ reads rabbitmq.conf, then conf.d/*.conf in name order, then advanced.config; later values win. A
rabbitmq.config replaces both rabbitmq.conf and advanced.config (rabbit_prelaunch_conf.erl). All of them override Erlang
arguments such as ``SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 10"``.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.comments import strip_cuttlefish_comment
from pytest_rmqha.formats.config_file import (
    ConfigFile,
    LineProblem,
    MemberFiles,
    SourceLine,
    find_file,
    find_file_at,
    get_member,
    is_drop_in,
)
from pytest_rmqha.formats.erlang.erlang_expressions import UNKNOWN_VALUE
from pytest_rmqha.formats.erlang.erlang_settings import get_erlang_variable, parse_erlang_settings
from pytest_rmqha.formats.erlang.erlang_terms import ErlangSyntaxError, UnsupportedTermError
from pytest_rmqha.formats.patterns import matches
from pytest_rmqha.formats.rabbitmq.broker_environment import PREFIX, find_effective_assignment, read_compose_arguments
from pytest_rmqha.formats.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.formats.references import (
    CUTTLEFISH_INCLUDE,
    VALUE_IN_A_FILE,
    VARIABLE,
    find_includes,
    resolve_path,
)
from pytest_rmqha.model.topology import AMQP

BY_VARIABLES = "listeners.tcp.by_variables"
"""A made-up key for the listener that environment variables define."""
MAX_INCLUDE_DEPTH = 10

_QUOTED = r""""[^\s"]*"|'[^\s']*'"""  # "text" or 'text', without spaces
_ARGUMENTS = re.compile(
    rf"""
    (?<![\w-]) -(kernel|rabbit|rabbitmq_management)
    ((?:
        \s+ (?:{_QUOTED}|[^\s"'-])    # the start of a word; a hyphen would start the next option
        (?:{_QUOTED}|[^\s"'])*        # the rest of the word
    )+)
    """,
    re.VERBOSE,
)
"""Matches ``-kernel net_ticktime 10``, up to the next option. The groups are the application and the rest."""
_KEY = (
    r"[ \t]*(?P<key>(?:\\\.|[\w-])+"  # the first segment of a key, in which a dot may be escaped
    r"(?:\.(?:\\\.|[\w-])+)*)"  # further segments
    r"[ \t]*=[ \t]*"
)
_SETTING = re.compile(rf"{_KEY}(?:'(?P<quoted>[^']*)'|(?P<bare>.*?))[ \t]*", re.ASCII)
"""Matches ``log.console = true`` and ``cluster_name = 'a b'``."""
_MULTILINE = re.compile(rf"{_KEY}'''(?P<start>.*)", re.ASCII)
"""Matches ``motd = '''first line``."""
_QUOTED_SETTING = re.compile(rf"{_KEY}(?:'{{3}}.*?'{{3}}|'[^']*')", re.ASCII | re.DOTALL)
"""Matches ``motd = 'a b'`` up to its closing single or triple quotes, which may be on a later line."""
_WELL_FORMED = re.compile(rf"{_KEY}|\s*(?:#|include\s|$)", re.ASCII)
"""Matches the start of ``heartbeat = 20``, of a comment, of an include and of a blank line."""
_DOUBLE_QUOTED = re.compile(r'".*"')
_LITERAL_ADDRESS = re.compile(r"[\w.:-]+")
"""Matches ``192.0.2.1`` and ``::1``, but not ``$(hostname -i)``."""


class ConfLine(NamedTuple):
    """A setting as it is written in rabbitmq.conf, before its references are expanded."""

    line: int
    key: str
    value: str


@dataclass(frozen=True)
class BrokerSetting:
    """A setting in the notation of rabbitmq.conf, whatever the syntax of its file."""

    key: str
    value: str
    file: ConfigFile
    line: int


@dataclass(frozen=True)
class BrokerSettings:
    """A broker's effective settings, and the files they came from in reading order.

    ``unparsed`` holds what could not be parsed, ``skipped`` what RabbitMQ ignores, and ``malformed`` what it rejects.
    """

    files: tuple[ConfigFile, ...]
    values: Mapping[str, BrokerSetting]
    unparsed: tuple[LineProblem, ...] = ()
    skipped: tuple[LineProblem, ...] = ()
    malformed: tuple[SourceLine, ...] = ()

    def get_value(self, key: str) -> str | None:
        setting = self.values.get(key)
        return setting.value if setting else None

    def with_prefix(self, prefix: str) -> list[BrokerSetting]:
        """Return the settings whose key starts with ``prefix``."""
        return [setting for key, setting in self.values.items() if key.startswith(prefix)]


@dataclass
class _SettingsReader:
    """Accumulates settings file by file. Includes and ``$(<FILE)`` are looked up in ``available_files``."""

    available_files: Sequence[ConfigFile]
    files_read: list[ConfigFile] = field(default_factory=list)
    values: dict[str, BrokerSetting] = field(default_factory=dict)
    unparsed: list[LineProblem] = field(default_factory=list)
    skipped: list[LineProblem] = field(default_factory=list)
    malformed: list[SourceLine] = field(default_factory=list)

    def read_conf(self, file: ConfigFile, depth: int = 0) -> None:
        """Read a file in rabbitmq.conf syntax. A later setting overrides an earlier one, even an included one."""
        if file not in self.files_read:
            self.files_read.append(file)
            for number, text in _find_malformed_lines(tuple(file.lines)):
                self.malformed.append(SourceLine(file, number, text))

        includes_by_line = dict(find_includes(file, CUTTLEFISH_INCLUDE))
        settings_by_line = {}
        for line, key, written_value in parse_settings(file):
            value = self._resolve_value(file, line, written_value)
            settings_by_line[line] = BrokerSetting(key=key, value=value, file=file, line=line)

        for line in sorted(includes_by_line.keys() | settings_by_line.keys()):
            if line in includes_by_line:
                self._include(file, line, includes_by_line[line], depth)
            else:
                setting = settings_by_line[line]
                self.values.pop(setting.key, None)  # keeps the values in the order of their effective lines
                self.values[setting.key] = setting

    def _include(self, file: ConfigFile, line: int, pattern: str, depth: int) -> None:
        if depth >= MAX_INCLUDE_DEPTH:
            reason = f"includes are nested more than {MAX_INCLUDE_DEPTH} levels deep"
            self.unparsed.append(LineProblem(file, line, reason))
            return

        matching_files = [candidate for candidate in self.available_files if matches(candidate.target, pattern)]
        if not matching_files:
            reason = f"no file in the folder matches {pattern}, so nothing is included"
            self.skipped.append(LineProblem(file, line, reason))
        for included in sorted(matching_files, key=lambda candidate: candidate.target):
            self.read_conf(included, depth + 1)

    def _resolve_value(self, file: ConfigFile, line: int, value: str) -> str:
        """Replace ``$(<FILE)`` with the content of that file (cuttlefish_conf.erl)."""
        reference = VALUE_IN_A_FILE.fullmatch(value)
        if reference is None:
            return value
        path = resolve_path(file, reference[1])
        value_file = find_file_at(self.available_files, path)
        if value_file is None:
            self.unparsed.append(LineProblem(file, line, f"the value is read from {path}, which is not in the folder"))
            return value
        return value_file.text.removesuffix("\n").removesuffix("\r")

    def expand_references(self, environment: Mapping[str, str]) -> None:
        """Replace each ``$(NAME)`` with the setting of that name, or else the environment variable."""
        settings = {key: setting for key, setting in self.values.items() if setting.file in self.files_read}
        for key, setting in settings.items():
            if VARIABLE.search(setting.value):
                self.values[key] = replace(setting, value=self._expand(setting, settings, environment, {key}))

    def _expand(
        self,
        setting: BrokerSetting,
        settings: Mapping[str, BrokerSetting],
        environment: Mapping[str, str],
        keys_being_expanded: Collection[str],
    ) -> str:
        """Return the value with its references expanded. ``keys_being_expanded`` stops circular references."""

        def substitute(reference: re.Match[str]) -> str:
            name = reference[1]
            if name in settings and name not in keys_being_expanded:
                return self._expand(settings[name], settings, environment, {*keys_being_expanded, name})
            if name in environment and name not in settings:
                return environment[name]
            reason = f"the value uses the variable {name}, which the Compose file does not set"
            self.unparsed.append(LineProblem(setting.file, setting.line, reason))
            return reference[0]

        return VARIABLE.sub(substitute, setting.value)

    def read_terms(self, file: ConfigFile) -> None:
        """Read a file of Erlang terms. Each variable replaces its earlier value, including all nested keys."""
        self.files_read.append(file)
        try:
            variables = parse_erlang_settings(file.text)
        except ErlangSyntaxError as error:
            self.unparsed.append(LineProblem(file, error.line, f"could not be parsed: {error.why}"))
            return
        keys_by_variable: dict[str, list[str]] = {}
        for key in self.values:
            keys_by_variable.setdefault(get_erlang_variable(key), []).append(key)

        for variable, entries in variables:
            for key in keys_by_variable.pop(variable, ()):
                self.values.pop(key, None)
            for key, value, line in entries:
                keys_by_variable.setdefault(get_erlang_variable(key), []).append(key)
                self.values[key] = BrokerSetting(key=key, value=value, file=file, line=line)
                if UNKNOWN_VALUE in value:
                    self.unparsed.append(LineProblem(file, line, f"only the broker can evaluate the value of {key}"))


def read_arguments(files: MemberFiles) -> Iterator[BrokerSetting]:
    """Yield the settings in the broker's Erlang arguments, the Compose file's first."""
    overridden_names = set()
    if compose_arguments := read_compose_arguments(files):
        for line, text in enumerate(compose_arguments.lines, 1):
            variable = text.partition("=")[0]
            overridden_names.add(variable.removeprefix(PREFIX))
            yield from _parse_arguments(compose_arguments, line, text)

    for assignment in read_env_conf(files, files.environment).certain:
        is_for_cli_tools = "CTL_ERL_ARGS" in assignment.name
        if not is_for_cli_tools and assignment.name not in overridden_names:
            yield from _parse_arguments(assignment.file, assignment.line, assignment.added)


def _parse_arguments(file: ConfigFile, line: int, text: str) -> Iterator[BrokerSetting]:
    """Yield the settings in Erlang arguments of the form ``-APPLICATION NAME TERM [NAME TERM ...]``."""
    for application, arguments in _ARGUMENTS.findall(text.replace('\\"', '"')):
        words = arguments.split()
        for name, term in zip(words[::2], words[1::2], strict=False):
            for key, value in _translate_argument(application, name, term):
                yield BrokerSetting(key=key, value=value, file=file, line=line)


def _translate_argument(application: str, name: str, term: str) -> Iterator[tuple[str, str]]:
    """Yield the keys and values of rabbitmq.conf that an Erlang argument stands for, or nothing if it is invalid.

    ``-kernel net_ticktime 10`` means the same as ``[{kernel, [{net_ticktime, 10}]}].`` in advanced.config.
    """
    as_advanced_config = f"[{{{application}, [{{{name}, {term}}}]}}]."
    try:
        variables = parse_erlang_settings(as_advanced_config)
    except ErlangSyntaxError:
        return
    for _, entries in variables:
        for entry in entries:
            yield entry.key, entry.value


def _find_variable_listener(files: MemberFiles) -> BrokerSetting | None:
    """Return the default listener that NODE_IP_ADDRESS and NODE_PORT define (rabbit_env.erl)."""
    address = find_effective_assignment("NODE_IP_ADDRESS", files, files.environment)
    port = find_effective_assignment("NODE_PORT", files, files.environment)
    if port and not port.value.isdecimal():
        port = None

    if address and address.value != "auto" and _LITERAL_ADDRESS.fullmatch(address.value):
        number = port.value if port else AMQP.port
        return BrokerSetting(key=BY_VARIABLES, value=f"{address.value}:{number}", file=address.file, line=address.line)
    if port:
        return BrokerSetting(key=BY_VARIABLES, value=port.value, file=port.file, line=port.line)
    return None


@derived_once
def has_computed_structure(file: ConfigFile) -> bool:
    """Return whether this is a file of Erlang terms that may be valid, but whose settings we cannot list."""
    if not file.target.endswith(".config"):
        return False
    try:
        parse_erlang_settings(file.text)
    except ErlangSyntaxError as error:
        return isinstance(error, UnsupportedTermError)
    return False


def is_settings_file(file: ConfigFile) -> bool:
    """Return whether this is a main settings file or a drop-in, as opposed to advanced.config."""
    return file.name in ("rabbitmq.conf", "rabbitmq.config") or is_drop_in(file, "broker")


def read_settings(files: Sequence[ConfigFile]) -> BrokerSettings:
    """Return the effective settings of one broker."""
    return _merge_settings(get_member(files))


@derived_once
def _merge_settings(files: MemberFiles) -> BrokerSettings:
    from_variables = {setting.key: setting for setting in read_arguments(files)}
    reader = _SettingsReader(files, values=dict(from_variables))
    _read_files_in_order(reader, files)

    has_explicit_listener = any(key.startswith("listeners.tcp") for key in reader.values)
    if not has_explicit_listener:
        listener = _find_variable_listener(files)
        if listener:
            reader.values[listener.key] = listener
            from_variables[listener.key] = listener

    variable_files = dict.fromkeys(setting.file for setting in from_variables.values())
    return BrokerSettings(
        files=(*reader.files_read, *variable_files),
        values=reader.values,
        unparsed=tuple(reader.unparsed),
        skipped=tuple(reader.skipped),
        malformed=tuple(reader.malformed),
    )


def _read_files_in_order(reader: _SettingsReader, files: MemberFiles) -> None:
    """Read the settings files in RabbitMQ's order, so that later values win."""
    classic = find_file(files, "rabbitmq.config")
    main = find_file(files, "rabbitmq.conf")
    if main and not classic:
        reader.read_conf(main)
    drop_ins = [file for file in files if is_drop_in(file, "broker")]
    for drop_in in sorted(drop_ins, key=lambda file: file.target):
        reader.read_conf(drop_in)
    reader.expand_references(files.environment)  # before the Erlang terms, in which $(NAME) is plain text

    terms_file = classic or find_file(files, "advanced.config")
    if terms_file:
        reader.read_terms(terms_file)


def parse_settings(file: ConfigFile) -> Sequence[ConfLine]:
    """Return each setting of a file in rabbitmq.conf syntax. Keys and values are case-sensitive.

    Double quotes are part of a value and single quotes are not. A value in triple single quotes may span lines
    (cuttlefish's conf_parse.peg).
    """
    return _parse_lines(tuple(file.lines))


@lru_cache(maxsize=32)  # brokers usually have the same files
def _parse_lines(texts: tuple[str, ...]) -> tuple[ConfLine, ...]:
    settings = []
    lines = enumerate(texts, 1)
    for number, line in lines:
        if opened := _MULTILINE.fullmatch(line):
            settings.append(ConfLine(number, _unescape_key(opened), _read_multiline_value(opened["start"], lines)))
        elif setting := _SETTING.fullmatch(strip_cuttlefish_comment(line)):
            value = setting["bare"] if setting["quoted"] is None else setting["quoted"]
            settings.append(ConfLine(number, _unescape_key(setting), value))
    return tuple(settings)


def _read_multiline_value(start: str, following_lines: Iterator[tuple[int, str]]) -> str:
    """Consume the lines up to the closing triple quotes, and return the whole value."""
    value = start
    if "'''" not in start:
        for _, line in following_lines:
            value += f"\n{line}"
            if "'''" in line:
                break
    return value.partition("'''")[0].strip("\r\n")


@lru_cache(maxsize=32)
def _find_malformed_lines(lines: tuple[str, ...]) -> tuple[tuple[int, str], ...]:
    """Return the number and text of each line that is no setting, part of a quoted value, include or comment."""
    malformed = []
    text = "\n".join(lines)
    start_of_line = 0
    end_of_value = 0
    for number, line in enumerate(lines, 1):
        if start_of_line >= end_of_value:
            if quoted := _QUOTED_SETTING.match(text, start_of_line):
                end_of_value = quoted.end()
            elif not _WELL_FORMED.match(line):
                malformed.append((number, line))
        start_of_line += len(line) + 1
    return tuple(malformed)


def find_quoted_values(file: ConfigFile) -> Iterator[tuple[int, str]]:
    """Yield (line, quotation mark) for each value that is enclosed in quotes."""
    for number, line in enumerate(file.lines, 1):
        if setting := _SETTING.fullmatch(strip_cuttlefish_comment(line)):
            if setting["quoted"] is not None:
                yield number, "'"
            elif _DOUBLE_QUOTED.fullmatch(setting["bare"]):
                yield number, '"'


def _unescape_key(setting: re.Match[str]) -> str:
    return setting["key"].replace("\\.", ".")
