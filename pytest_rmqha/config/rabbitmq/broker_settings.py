"""Merges a broker's files into its effective settings, each with the line that sets it.

RabbitMQ reads rabbitmq.conf, then conf.d/*.conf in name order, then advanced.config; later values win. A
rabbitmq.config replaces both rabbitmq.conf and advanced.config (rabbit_prelaunch_conf.erl). All of them override Erlang
arguments such as ``SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 10"``.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache

from pytest_rmqha.config.rabbitmq.broker_environment import PREFIX, find_effective_assignment, read_compose_arguments
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.rabbitmq.erlang_settings import get_erlang_variable, parse_erlang_settings
from pytest_rmqha.config.rabbitmq.erlang_terms import ErlangSyntaxError
from pytest_rmqha.config.source.comments import strip_cuttlefish_comment
from pytest_rmqha.config.source.config_file import ConfigFile, MemberFiles, find_file, get_member, is_drop_in
from pytest_rmqha.config.source.patterns import matches
from pytest_rmqha.config.source.references import (
    CUTTLEFISH_INCLUDE,
    VALUE_IN_A_FILE,
    VARIABLE,
    find_includes,
    resolve_path,
)
from pytest_rmqha.topology import AMQP

_QUOTED = r""""[^\s"]*"|'[^\s']*'"""
_ARGUMENTS = re.compile(
    rf"""(?<![\w-])-(kernel|rabbit|rabbitmq_management)((?:\s+(?:{_QUOTED}|[^\s"'-])(?:{_QUOTED}|[^\s"'])*)+)"""
)
BY_VARIABLES = "listeners.tcp.by_variables"
MAX_INCLUDE_DEPTH = 10
CACHE_SIZE = 16
_KEY = r"[ \t]*((?:\\\.|[\w-])+(?:\.(?:\\\.|[\w-])+)*)[ \t]*=[ \t]*"
_SETTING = re.compile(rf"{_KEY}(?:'([^']*)'|(.*?))[ \t]*", re.ASCII)
_MULTILINE = re.compile(rf"{_KEY}'''(.*)", re.ASCII)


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

    ``unparsed`` holds (file, line, reason) for what could not be parsed, and ``skipped`` for what RabbitMQ ignores.
    """

    files: tuple[ConfigFile, ...]
    values: Mapping[str, BrokerSetting]
    unparsed: tuple[tuple[ConfigFile, int, str], ...] = ()
    skipped: tuple[tuple[ConfigFile, int, str], ...] = ()


@dataclass
class _SettingsReader:
    places: Sequence[ConfigFile]
    read: list[ConfigFile] = field(default_factory=list)
    values: dict[str, BrokerSetting] = field(default_factory=dict)
    unparsed: list[tuple[ConfigFile, int, str]] = field(default_factory=list)
    skipped: list[tuple[ConfigFile, int, str]] = field(default_factory=list)

    def read_conf(self, file: ConfigFile, depth: int = 0) -> None:
        """Read a file in rabbitmq.conf syntax. A later setting overrides an earlier one, even an included one."""
        self.read += [] if file in self.read else [file]
        entries: list[tuple[int, BrokerSetting | str]] = [
            (n, path) for n, path in find_includes(file, CUTTLEFISH_INCLUDE)
        ]
        for n, key, value in parse_settings(file):
            entries.append((n, BrokerSetting(key, self._resolve_value(file, n, value), file, n)))
        for number, what in sorted(entries, key=lambda one: one[0]):
            if isinstance(what, BrokerSetting):
                self.values.pop(what.key, None)
                self.values[what.key] = what
            elif depth >= MAX_INCLUDE_DEPTH:
                self.unparsed.append((file, number, f"includes are nested more than {MAX_INCLUDE_DEPTH} levels deep"))
            elif included := [other for other in self.places if matches(other.target, what)]:
                for other in sorted(included, key=lambda one: one.target):
                    self.read_conf(other, depth + 1)
            else:
                self.skipped.append((file, number, f"no file in the folder matches {what}, so nothing is included"))

    def _resolve_value(self, file: ConfigFile, line: int, value: str) -> str:
        """Replace ``$(<FILE)`` with the content of that file (cuttlefish_conf.erl)."""
        if not (elsewhere := VALUE_IN_A_FILE.fullmatch(value)):
            return value
        place = resolve_path(file, elsewhere[1])
        found = next((other for other in self.places if other.target == place), None)
        if found is None:
            self.unparsed.append((file, line, f"the value is read from {place}, which is not in the folder"))
        return found.text.removesuffix("\n").removesuffix("\r") if found else value

    def expand_references(self, environment: Mapping[str, str]) -> None:
        """Replace each ``$(NAME)`` with the setting of that name, or else the environment variable."""
        entries = {key: one for key, one in self.values.items() if one.file in self.read}
        for key, one in entries.items():
            if VARIABLE.search(one.value):
                self.values[key] = replace(one, value=self._expand(one, entries, environment, {key}))

    def _expand(
        self,
        setting: BrokerSetting,
        entries: Mapping[str, BrokerSetting],
        environment: Mapping[str, str],
        seen: Collection[str],
    ) -> str:
        def substitute(found: re.Match[str]) -> str:
            name = found[1]
            if name in entries and name not in seen:
                return self._expand(entries[name], entries, environment, {*seen, name})
            if name in environment and name not in entries:
                return environment[name]
            reason = f"the value uses the variable {name}, which the Compose file does not set"
            self.unparsed.append((setting.file, setting.line, reason))
            return found[0]

        return VARIABLE.sub(substitute, setting.value)

    def read_terms(self, file: ConfigFile) -> None:
        """Read a file of Erlang terms. Each variable replaces its earlier value, including all nested keys."""
        self.read.append(file)
        try:
            variables = parse_erlang_settings(file.text)
        except ErlangSyntaxError as error:
            self.unparsed.append((file, error.line, f"could not be parsed: {error.why}"))
            return
        for variable, entries in variables:
            self.values = {key: one for key, one in self.values.items() if get_erlang_variable(key) != variable}
            self.values |= {key: BrokerSetting(key, value, file, line) for key, value, line in entries}


def _parse_arguments(files: MemberFiles) -> Iterator[BrokerSetting]:
    """Yield the settings in Erlang arguments of the form ``-APPLICATION NAME TERM``, the Compose file's first."""
    given = read_compose_arguments(files)
    texts = [(given, number, line) for number, line in enumerate(given.lines, 1)] if given else []
    taken = {line.partition("=")[0].removeprefix(PREFIX) for _, _, line in texts}
    made = [one for one in read_env_conf(files, files.environment).made if "CTL_ERL_ARGS" not in one.name]
    texts += [(one.file, one.line, one.added) for one in made if one.name not in taken]
    for file, number, line in texts:
        for application, arguments in _ARGUMENTS.findall(line.replace('\\"', '"')):
            words = arguments.split()
            for name, value in zip(words[::2], words[1::2], strict=False):
                with contextlib.suppress(ErlangSyntaxError):
                    for _, entries in parse_erlang_settings(f"[{{{application}, [{{{name}, {value}}}]}}]."):
                        yield from (BrokerSetting(key, text, file, number) for key, text, _ in entries)


def _find_variable_listener(files: MemberFiles) -> BrokerSetting | None:
    """Return the default listener that NODE_IP_ADDRESS and NODE_PORT define (rabbit_env.erl)."""
    address = find_effective_assignment("NODE_IP_ADDRESS", files, files.environment)
    port = find_effective_assignment("NODE_PORT", files, files.environment)
    port = port if port and port.value.isdecimal() else None
    number = port.value if port else str(AMQP.port)
    if address and address.value != "auto" and re.fullmatch(r"[\w.:-]+", address.value):
        return BrokerSetting(BY_VARIABLES, f"{address.value}:{number}", address.file, address.line)
    return BrokerSetting(BY_VARIABLES, number, port.file, port.line) if port else None


def is_settings_file(file: ConfigFile) -> bool:
    """Return whether this is a main settings file or a drop-in, as opposed to advanced.config."""
    return file.name in ("rabbitmq.conf", "rabbitmq.config") or is_drop_in(file, "broker")


def read_settings(files: Sequence[ConfigFile]) -> BrokerSettings:
    """Return the effective settings of one broker. The result is cached."""
    return _read_settings(tuple(files), tuple(get_member(files).environment.items()))


@lru_cache(maxsize=CACHE_SIZE)
def _read_settings(own: tuple[ConfigFile, ...], environment: tuple[tuple[str, str], ...]) -> BrokerSettings:
    files = MemberFiles(own, environment=dict(environment))
    arguments = {one.key: one for one in _parse_arguments(files)}
    reading = _SettingsReader(files, values=dict(arguments))
    classic = find_file(files, "rabbitmq.config")
    main = None if classic else find_file(files, "rabbitmq.conf")
    drop_ins = sorted((file for file in files if is_drop_in(file, "broker")), key=lambda file: file.target)
    for file in (*([main] if main else []), *drop_ins):
        reading.read_conf(file)
    reading.expand_references(files.environment)
    if terms := classic or find_file(files, "advanced.config"):
        reading.read_terms(terms)
    if not any(key.startswith("listeners.tcp") for key in reading.values) and (one := _find_variable_listener(files)):
        reading.values[one.key] = arguments[one.key] = one
    reading.read += dict.fromkeys(one.file for one in arguments.values())
    return BrokerSettings(tuple(reading.read), reading.values, tuple(reading.unparsed), tuple(reading.skipped))


def parse_settings(file: ConfigFile) -> Iterator[tuple[int, str, str]]:
    """Yield (line, key, value) for each setting of a file in rabbitmq.conf syntax. Keys and values are case-sensitive.

    Double quotes are part of a value and single quotes are not. A value in triple single quotes may span lines
    (cuttlefish's conf_parse.peg).
    """
    lines = enumerate(file.lines, 1)
    for number, line in lines:
        if opened := _MULTILINE.fullmatch(line):
            value = opened[2]
            while "'''" not in value and (more := next(lines, None)):
                value += f"\n{more[1]}"
            yield number, _unescape_key(opened), value.partition("'''")[0].strip("\r\n")
        elif setting := _SETTING.fullmatch(strip_cuttlefish_comment(line)):
            yield number, _unescape_key(setting), setting[2] if setting[2] is not None else setting[3]


def find_quoted_values(file: ConfigFile) -> Iterator[tuple[int, str]]:
    """Yield (line, quotation mark) for each value that is enclosed in quotes."""
    for number, line in enumerate(file.lines, 1):
        if setting := _SETTING.fullmatch(strip_cuttlefish_comment(line)):
            if setting[2] is not None:
                yield number, "'"
            elif re.fullmatch(r'".*"', setting[3]):
                yield number, '"'


def _unescape_key(found: re.Match[str]) -> str:
    return found[1].replace("\\.", ".")
