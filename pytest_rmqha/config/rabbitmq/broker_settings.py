"""What is in force of all files that one broker reads its settings from, each with the line that states it. Pure.

RabbitMQ reads rabbitmq.conf, then conf.d/*.conf in the order of the names, a later one winning, and puts advanced.config on
top. A rabbitmq.config takes the place of both rabbitmq.conf and advanced.config (rabbit_prelaunch_conf.erl). All of them win
over Erlang's arguments in rabbitmq-env.conf or the compose file, as ``SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 10"``.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache

from pytest_rmqha.config.rabbitmq.broker_environment import PREFIX, arguments_given, in_force
from pytest_rmqha.config.rabbitmq.env_conf import env_conf_of
from pytest_rmqha.config.rabbitmq.erlang_settings import settings_of_terms, variable_of
from pytest_rmqha.config.rabbitmq.erlang_terms import Unreadable
from pytest_rmqha.config.rabbitmq.rabbitmq_conf import settings_in
from pytest_rmqha.config.source.config_file import ConfigFile, MemberFiles, is_drop_in, member_of, named
from pytest_rmqha.config.source.patterns import matches
from pytest_rmqha.config.source.references import CUTTLEFISH_INCLUDE, VALUE_IN_A_FILE, VARIABLE, includes, resolved
from pytest_rmqha.topology import AMQP

_QUOTED = r""""[^\s"]*"|'[^\s']*'"""
_ARGUMENTS = re.compile(
    rf"""(?<![\w-])-(kernel|rabbit|rabbitmq_management)((?:\s+(?:{_QUOTED}|[^\s"'-])(?:{_QUOTED}|[^\s"'])*)+)"""
)
BY_VARIABLES = "listeners.tcp.by_variables"
DEEPEST = 10
"""Files that include one another are followed so far."""
MEMBERS = 16
"""Whose settings are kept in memory."""


@dataclass(frozen=True)
class Setting:
    """``key`` and ``value`` as rabbitmq.conf has them, whatever the language of the file."""

    key: str
    value: str
    file: ConfigFile
    line: int


@dataclass(frozen=True)
class Settings:
    """``files``: those that were read, in their order; ``unread``: file, line and why of what was not read here;
    ``passed_over``: of what RabbitMQ does not read either."""

    files: tuple[ConfigFile, ...]
    values: Mapping[str, Setting]
    unread: tuple[tuple[ConfigFile, int, str], ...] = ()
    passed_over: tuple[tuple[ConfigFile, int, str], ...] = ()


@dataclass
class _Reading:
    places: Sequence[ConfigFile]
    read: list[ConfigFile] = field(default_factory=list)
    values: dict[str, Setting] = field(default_factory=dict)
    unread: list[tuple[ConfigFile, int, str]] = field(default_factory=list)
    passed_over: list[tuple[ConfigFile, int, str]] = field(default_factory=list)

    def conf(self, file: ConfigFile, depth: int = 0) -> None:
        """A later setting wins, also over one of a file that was included before it."""
        self.read += [] if file in self.read else [file]
        stated: list[tuple[int, Setting | str]] = [(n, path) for n, path in includes(file, CUTTLEFISH_INCLUDE)]
        stated += [(n, Setting(key, self._value(file, n, value), file, n)) for n, key, value in settings_in(file)]
        for number, what in sorted(stated, key=lambda one: one[0]):
            if isinstance(what, Setting):
                self.values.pop(what.key, None)
                self.values[what.key] = what
            elif depth >= DEEPEST:
                self.unread.append((file, number, f"more than {DEEPEST} files that include one another"))
            elif included := self._included(what):
                for other in included:
                    self.conf(other, depth + 1)
            else:
                self.passed_over.append(
                    (file, number, f"the folder has no file that is {what}, so nothing is included")
                )

    def _value(self, file: ConfigFile, line: int, value: str) -> str:
        """What a file has, where ``$(<FILE)`` stands for it (cuttlefish_conf.erl)."""
        if not (elsewhere := VALUE_IN_A_FILE.fullmatch(value)):
            return value
        place = resolved(file, elsewhere[1])
        found = next((other for other in self.places if other.target == place), None)
        if found is None:
            self.unread.append((file, line, f"its value is in {place}, and the folder has no such file"))
        return found.text.removesuffix("\n").removesuffix("\r") if found else value

    def fill_in(self, environment: Mapping[str, str]) -> None:
        """``$(NAME)`` stands for another setting, else for a variable of the environment."""
        stated = {key: one for key, one in self.values.items() if one.file in self.read}
        for key, one in stated.items():
            if VARIABLE.search(one.value):
                self.values[key] = replace(one, value=self._filled(one, stated, environment, {key}))

    def _filled(
        self, setting: Setting, stated: Mapping[str, Setting], environment: Mapping[str, str], seen: Collection[str]
    ) -> str:
        def meant(found: re.Match[str]) -> str:
            name = found[1]
            if name in stated and name not in seen:
                return self._filled(stated[name], stated, environment, {*seen, name})
            if name in environment and name not in stated:
                return environment[name]
            why = f"its value is in the variable {name}, which the compose file does not state"
            self.unread.append((setting.file, setting.line, why))
            return found[0]

        return VARIABLE.sub(meant, setting.value)

    def _included(self, pattern: str) -> list[ConfigFile]:
        return sorted((f for f in self.places if matches(f.target, pattern)), key=lambda file: file.target)

    def terms(self, file: ConfigFile) -> None:
        """Each variable replaces what was said of it before, with all that is within it."""
        self.read.append(file)
        try:
            variables = settings_of_terms(file.text)
        except Unreadable as error:
            self.unread.append((file, error.line, f"not understood here: {error.why}"))
            return
        for variable, stated in variables:
            self.values = {key: one for key, one in self.values.items() if variable_of(key) != variable}
            self.values |= {key: Setting(key, value, file, line) for key, value, line in stated}


def _in_arguments(files: MemberFiles) -> Iterator[Setting]:
    """What the server's Erlang is told as ``-APPLICATION NAME VALUE``, where that is an Erlang term; the compose file's first."""
    given = arguments_given(files)
    texts = [(given, number, line) for number, line in enumerate(given.lines, 1)] if given else []
    taken = {line.partition("=")[0].removeprefix(PREFIX) for _, _, line in texts}
    made = [one for one in env_conf_of(files, files.environment).made if "CTL_ERL_ARGS" not in one.name]
    texts += [(one.file, one.line, one.added) for one in made if one.name not in taken]
    for file, number, line in texts:
        for application, said in _ARGUMENTS.findall(line.replace('\\"', '"')):
            words = said.split()
            for name, value in zip(words[::2], words[1::2], strict=False):
                with contextlib.suppress(Unreadable):
                    for _, stated in settings_of_terms(f"[{{{application}, [{{{name}, {value}}}]}}]."):
                        yield from (Setting(key, text, file, number) for key, text, _ in stated)


def _listener_by_variables(files: MemberFiles) -> Setting | None:
    """The one that NODE_IP_ADDRESS and NODE_PORT stand for, where no setting states another (rabbit_env.erl)."""
    address, port = (in_force(name, files, files.environment) for name in ("NODE_IP_ADDRESS", "NODE_PORT"))
    port = port if port and port.value.isdecimal() else None
    number = port.value if port else str(AMQP.port)
    if address and address.value != "auto" and re.fullmatch(r"[\w.:-]+", address.value):
        return Setting(BY_VARIABLES, f"{address.value}:{number}", address.file, address.line)
    return Setting(BY_VARIABLES, number, port.file, port.line) if port else None


def states_settings(file: ConfigFile) -> bool:
    """Whether a broker has its settings there, and not only what it puts on top."""
    return file.name in ("rabbitmq.conf", "rabbitmq.config") or is_drop_in(file, "broker")


def settings_of(files: Sequence[ConfigFile]) -> Settings:
    """Of one broker's files. They are read once, however many ask."""
    return _settings_of(tuple(files), tuple(member_of(files).environment.items()))


@lru_cache(maxsize=MEMBERS)
def _settings_of(own: tuple[ConfigFile, ...], environment: tuple[tuple[str, str], ...]) -> Settings:
    files = MemberFiles(own, environment=dict(environment))
    arguments = {one.key: one for one in _in_arguments(files)}
    reading = _Reading(files, values=dict(arguments))
    classic = named(files, "rabbitmq.config")
    main = None if classic else named(files, "rabbitmq.conf")
    drop_ins = sorted((file for file in files if is_drop_in(file, "broker")), key=lambda file: file.target)
    for file in (*([main] if main else []), *drop_ins):
        reading.conf(file)
    reading.fill_in(files.environment)
    if terms := classic or named(files, "advanced.config"):
        reading.terms(terms)
    if not any(key.startswith("listeners.tcp") for key in reading.values) and (one := _listener_by_variables(files)):
        reading.values[one.key] = arguments[one.key] = one
    reading.read += dict.fromkeys(one.file for one in arguments.values())
    return Settings(tuple(reading.read), reading.values, tuple(reading.unread), tuple(reading.passed_over))
