"""Reads HAProxy's settings. A proxy has those that it inherits, and a server those of ``default-server``."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.effective.setting import Quote, Scope, Setting, declare
from pytest_rmqha.deployment.files.opaque import find_in_setting
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, SourceLine, find_haproxy_config
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.options import UNKNOWN_OPTION, get_opposite, split_options
from pytest_rmqha.formats.haproxy.parser import (
    PROXIES,
    BackendServer,
    Directive,
    Section,
    get_word,
    join_words,
    parse_duration,
    parse_server_line,
    read_sections,
)
from pytest_rmqha.model.setting_changes import Program

SERVER = "server"
"""The kind of a server's scope, and the key of its address. The key of an option is ``server OPTION``."""
SERVER_ORDER = "server order"
CONDITIONAL_LINES = Scope("lines of a file with conditions")

_TWO_WORD_KEYS = ("option", "timeout", "stats", "monitor")
_LAST_ONE_COUNTS = re.compile(r"timeout .*|option .*|mode|balance|retries|maxconn|fullconn|default_backend")
_CHECK_OPTION = re.compile(r"option \w+(chk|-check)")
"""Matches ``option httpchk`` and ``option tcp-check``, which replace each other."""
_HAS_DURATION = re.compile(r"timeout .*|server (fast|down)?inter")
_UNORDERED = ("bind", "acl", "log")


@derived_once
def read_haproxy(files: MemberFiles, member: str) -> Sequence[Setting]:
    config = find_haproxy_config(files)
    if config is None:
        return ()
    return tuple(_Reader(member, config, read_sections(config, files.environment)).read())


def get_scope(section: Section) -> Scope:
    return Scope(section.kind, section.name)


@dataclass(frozen=True)
class _Reader:
    member: str
    config: ConfigFile
    sections: Sequence[Section]

    def read(self) -> Iterator[Setting]:
        for section in self.sections:
            if section.kind in PROXIES:
                yield declare(Program.HAPROXY, get_scope(section), self._cite(section.lines[0].number), self.member)
                yield from self._read_lines(section, select_effective_lines([section], self.sections))
                yield from self._read_servers(section)
            elif section.kind != "defaults":
                yield from self._read_lines(section, [Directive(line.number, line.words) for line in section.lines])

        lines = [line for section in self.sections for line in section.lines if line.words]
        if any(line.words[0].startswith(".") for line in lines):  # under ".if", a line may be void
            for line in lines:
                yield self._make(CONDITIONAL_LINES, "line", line.words, line.number, context="")

    def _read_lines(self, section: Section, directives: Iterable[Directive]) -> Iterator[Setting]:
        by_key: dict[str, list[Setting]] = {}
        for number, words in directives:
            key, arguments = _split_directive(section, words)
            if not key:
                continue
            setting = self._make(get_scope(section), key, arguments, number)
            if _LAST_ONE_COUNTS.fullmatch(key):
                is_check = _CHECK_OPTION.fullmatch(key) and arguments[:1] != ["no"]
                by_key["health check" if is_check else key] = [setting]
            else:
                by_key.setdefault(key, []).append(setting)
        for key, settings in by_key.items():
            yield from sorted(settings, key=lambda setting: setting.value) if key in _UNORDERED else settings

    def _read_servers(self, proxy: Section) -> Iterator[Setting]:
        for server in proxy.servers:
            yield from self._read_server(proxy, server)

        balance = proxy.find_last("balance")
        has_backup = any(server.is_backup for server in proxy.servers)
        if proxy.servers and (has_backup or (balance and "first" in balance.words)):
            addresses = [server.address for server in proxy.servers]
            yield self._make(get_scope(proxy), SERVER_ORDER, addresses, proxy.servers[0].line)

    def _read_server(self, proxy: Section, server: BackendServer) -> Iterator[Setting]:
        scope = Scope(SERVER, server.words[1], get_scope(proxy))
        first_option = 3 if server.words[0] == SERVER else 4  # a template has a count before its address
        yield declare(Program.HAPROXY, scope, self._cite(server.line), self.member)
        yield self._make(scope, SERVER, server.words[2:first_option], server.line)

        options: dict[str, Setting] = {}
        for number, words in (*server.defaults, Directive(server.line, server.words)):
            line = parse_server_line(words)
            for name, arguments in split_options(line.options if line else ()):
                setting = self._make(scope, f"{SERVER} {name}", arguments, number)
                if name == UNKNOWN_OPTION:
                    yield setting
                else:
                    options.pop(get_opposite(name), None)
                    options[name] = setting
        yield from options.values()

    def _make(
        self, scope: Scope, key: str, arguments: Sequence[str], number: int, context: str | None = None
    ) -> Setting:
        return Setting(
            member=self.member,
            program=Program.HAPROXY,
            scope=scope,
            key=key,
            value=_normalise(key, arguments),
            line=self._cite(number),
            quote=Quote(join_words(arguments), find_in_setting, f"{key} " if context is None else context),
        )

    def _cite(self, number: int) -> SourceLine:
        return SourceLine(self.config, number, self.config.bare_lines[number - 1][1])


def _split_directive(section: Section, words: Sequence[str]) -> tuple[str, list[str]]:
    """Return the key and the arguments. The key is empty for a heading, and for a line that is read elsewhere."""
    keyword = get_word(words, 0)
    if keyword in PROXIES and get_word(words, 2) not in ("", "from"):  # the address of a former syntax
        return "bind", list(words[2:])
    is_about_servers = section.kind in PROXIES and keyword in (SERVER, "server-template", "default-server")
    if keyword in ("", "defaults", section.kind) or is_about_servers:
        return "", []
    switches = [keyword] if keyword in ("no", "default") and len(words) > 1 else []
    words = words[len(switches) :]
    key_length = 2 if words[0] in _TWO_WORD_KEYS else 1
    return " ".join(words[:key_length]), [*switches, *words[key_length:]]


def _normalise(key: str, arguments: Sequence[str]) -> str:
    """Return the arguments with a duration in seconds, so that ``50000`` equals ``50s``."""
    if arguments and _HAS_DURATION.fullmatch(key) and (seconds := parse_duration(arguments[-1])) is not None:
        return join_words([*arguments[:-1], f"{seconds:.6f}"])
    return join_words(arguments)
