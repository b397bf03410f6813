"""Reads the settings of each program in one form, whatever the layout of its files."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum, auto
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, get_member
from pytest_rmqha.formats.definitions.definitions import find_entry_line, iter_policies, read_definitions
from pytest_rmqha.formats.haproxy import parser as haproxy
from pytest_rmqha.formats.keepalived import parser as keepalived
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.rules.leads.quoting import OMITTED, is_quantity, quote_setting, quote_value
from pytest_rmqha.rules.leads.vocabulary import (
    OPTION_WITH_VALUE,
    OPTION_WITHOUT_VALUE,
    Component,
)

_BROKER_COMMAND = re.compile(
    r"force_?(?:load|boot)|\b(?:force_)?reset\b|forget_cluster_node|join_cluster"
    r"|\brm -\w+|tmpfs|MNESIA_\w*(?:DIR|BASE)",
    re.IGNORECASE,
)
"""Matches what changes a broker's data or membership, such as "force_load" in ``touch $DIR/force_load``."""
_BALANCER_COMMAND = re.compile(
    r"\b(?:curl|wget|socat|nc|ncat|killall|pkill|pgrep|pidof|kill|ps|ss|systemctl|service)\b"
)
"""Matches a command that asks or stops a program, such as "pidof" in ``pidof haproxy || exit 1``."""
_FIRST_OPTION = {"bind": 2, "default-server": 1, "server": 3, "server-template": 4}
"""The index of the first option, for the lines of HAProxy that have several."""
_KEYWORD_GROUPS = ("option", "timeout", "stats", "monitor", "tcp-check", "http-check", "tcp-request", "http-request")
"""The first words of HAProxy's keywords that have two."""
_LIST_BLOCKS = (
    "track_",
    "virtual_r",
    "virtual_ipaddress",
    "unicast_peer",
    "static_ipaddress",
    "notification_email",
    "group",
)
"""How the names of keepalived's blocks begin whose entries are names or addresses."""


class Scope(StrEnum):
    """Where a setting is in effect. Only HAProxy has more than one scope."""

    PROGRAM = auto()
    DEFAULTS = auto()
    AMQP = auto()
    OTHER_PROXY = auto()


@dataclass(frozen=True, kw_only=True)
class ComparedSetting:
    """A setting with a normalised ``key`` and ``value``. Only ``quote`` may be shown: the rest can hold secrets."""

    program: Component
    scope: Scope = Scope.PROGRAM
    key: str
    value: str
    file: ConfigFile
    line: int
    text: str
    """What tells it from the same setting elsewhere on its host, such as its line."""
    quote: str
    host: str = ""
    """Empty for the definitions and for a Compose file."""
    queue: str = ""
    """The queue that has it as an argument."""


class _ProxySetting(NamedTuple):
    key: str
    arguments: Sequence[str]
    quote: str


def list_settings(
    members: Mapping[str, Sequence[ConfigFile]], definitions: Iterable[ConfigFile], projects: Iterable[ConfigFile] = ()
) -> list[ComparedSetting]:
    """Return the settings of a stack. Each host has its own. ``projects`` are the Compose files of its brokers."""
    ports = amqp_ports(members.values())
    settings: list[ComparedSetting] = []
    for host, files in members.items():
        of_host = [
            *_read_rabbitmq(files),
            *_read_haproxy(files, ports),
            *_read_keepalived(files),
            *_read_scripts(files),
        ]
        settings += [replace(setting, host=host) for setting in of_host]
    for file in definitions:
        settings += [*_read_policies(file), *_read_queues(file)]
    for file in projects:
        settings += _read_commands(file, Component.BROKER_SCRIPTS, _BROKER_COMMAND)
    return settings


def _read_scripts(files: Sequence[ConfigFile]) -> Iterator[ComparedSetting]:
    is_broker = get_member(files).is_broker
    for file in files:
        if is_broker and (file.is_script or file.name.endswith("-env.conf")):
            yield from _read_commands(file, Component.BROKER_SCRIPTS, _BROKER_COMMAND)
        elif file.is_script:
            yield from _read_commands(file, Component.BALANCER_SCRIPTS, _BALANCER_COMMAND)


def _read_commands(file: ConfigFile, program: Component, commands: re.Pattern[str]) -> Iterator[ComparedSetting]:
    """Yield the lines with one of these commands. Only the command is quoted."""
    for number, text in file.bare_lines:
        if command := commands.search(text):
            quote = f"{OMITTED} {command[0]} {OMITTED}"
            key = command[0].lower()
            yield ComparedSetting(program=program, key=key, value=text, file=file, line=number, text=text, quote=quote)


def _read_rabbitmq(files: Sequence[ConfigFile]) -> Iterator[ComparedSetting]:
    for key, setting in read_settings(files).values.items():
        yield ComparedSetting(
            program=Component.RABBITMQ,
            key=key,
            value=setting.value,
            file=setting.file,
            line=setting.line,
            text=f"{key} = {setting.value}",
            quote=_quote_broker_setting(setting),
        )


def _quote_broker_setting(setting: BrokerSetting) -> str:
    """Quote a setting. In Erlang terms, the parts of a key below the application and the variable can be data."""
    file_name = setting.file.name
    is_in_conf_file = file_name.endswith(".conf") and not file_name.endswith("-env.conf")
    variable = ".".join(setting.key.split(".")[:2])
    if is_in_conf_file or variable == setting.key or is_quantity(setting.key):
        return quote_setting(setting.key, [setting.value], separator=" = ")
    return quote_setting(variable, [OMITTED], separator=" = ")


def _read_policies(file: ConfigFile) -> Iterator[ComparedSetting]:
    for section, entry, policy in iter_policies(file):
        selectors = {key: policy[key] for key in ("pattern", "apply-to", "vhost") if key in policy}
        for key, value in {**policy["definition"], **selectors}.items():
            written = json.dumps(value, ensure_ascii=False)
            place = f"in the policy {policy.get('name')}"
            yield ComparedSetting(
                program=Component.POLICIES,
                key=key,
                value=written,
                file=file,
                line=find_entry_line(file, section, entry, key if key in selectors else "name"),
                text=f"{key} {place}",
                quote=f'"{key}": {_quote_json(key, written)} {place}',
            )


def _read_queues(file: ConfigFile) -> Iterator[ComparedSetting]:
    """Yield the arguments of the queues, and the flags with which a queue does not last."""
    for queue in read_definitions(file).get("queues", ()):
        arguments = queue.get("arguments")
        values = dict(arguments) if isinstance(arguments, Mapping) else {}
        if queue.get("durable") is False:
            values["durable"] = False
        if queue.get("auto_delete") is True:
            values["auto_delete"] = True
        for key, value in values.items():
            written = json.dumps(value, ensure_ascii=False)
            place = f"of the queue {queue.get('name')}"
            yield ComparedSetting(
                program=Component.QUEUES,
                key=key,
                value=written,
                file=file,
                line=find_entry_line(file, "queues", queue),
                text=f"{key} {place}",
                quote=f'"{key}": {_quote_json(key, written)} {place}',
                queue=str(queue.get("name")),
            )


def _quote_json(key: str, written: str) -> str:
    is_harmless = quote_value(key, [written.strip('"')]) != OMITTED
    return written if is_harmless else OMITTED


def _read_haproxy(files: Sequence[ConfigFile], ports: Sequence[int]) -> Iterator[ComparedSetting]:
    file = find_haproxy_config(files)
    if file is None:
        return
    sections = haproxy.read_sections(file, get_member(files).environment)
    amqp_sections = haproxy.find_amqp_sections(sections, ports)
    unused_backends = haproxy.find_unused_backends(sections)
    for section in sections:
        if section in unused_backends or section.kind == "userlist":
            continue
        scope = _find_scope(section, amqp_sections)
        for line in section.lines[1:]:
            _, written = file.bare_lines[line.number - 1]
            for key, words, quote in _split_directive(line.words):
                yield ComparedSetting(
                    program=Component.HAPROXY,
                    scope=scope,
                    key=key,
                    value=" ".join(map(_normalise_duration, words)),
                    file=file,
                    line=line.number,
                    text=written,
                    quote=quote,
                )


def _find_scope(section: haproxy.Section, amqp_sections: Sequence[haproxy.Section]) -> Scope:
    if section.kind == "defaults":
        return Scope.DEFAULTS
    if section in amqp_sections:
        return Scope.AMQP
    return Scope.OTHER_PROXY if section.kind in haproxy.PROXIES else Scope.PROGRAM


def _split_directive(words: Sequence[str]) -> Iterator[_ProxySetting]:
    """Yield the settings in a line. Each option of a server or a bind is one."""
    if not words or words[0].startswith("."):  # ".if" and its kind
        return
    keyword = words[0]
    if keyword in _FIRST_OPTION:
        kind = "bind" if keyword == "bind" else "server"
        if address := words[1 : _FIRST_OPTION[keyword]]:
            yield _ProxySetting(keyword, address, quote=f"{keyword} {OMITTED}")
        for name, *arguments in group_options(words[_FIRST_OPTION[keyword] :]):
            yield _ProxySetting(f"{kind} {name}", arguments, quote=f"{keyword} ... {quote_setting(name, arguments)}")
        return

    key_length = 2 if keyword == "no" else 1
    if haproxy.get_word(words, key_length - 1) in _KEYWORD_GROUPS:
        key_length += 1
    key = " ".join(words[:key_length])
    arguments = list(words[key_length:])
    yield _ProxySetting(key, arguments, quote=quote_setting(key, arguments))


def group_options(words: Sequence[str]) -> list[list[str]]:
    """Return each option with its arguments. An unknown option counts as an argument, unless it is the first."""
    options: list[list[str]] = []
    awaits_value = False
    for word in words:
        takes_value = bool(OPTION_WITH_VALUE.fullmatch(word))
        is_option = takes_value or OPTION_WITHOUT_VALUE.fullmatch(word)
        if options and (awaits_value or not is_option):
            options[-1].append(word)
            awaits_value = False
        else:
            options.append([word])
            awaits_value = takes_value
    return options


def _normalise_duration(word: str) -> str:
    seconds = haproxy.parse_duration(word)
    return word if seconds is None else str(round(seconds, 6))


def _read_keepalived(files: Sequence[ConfigFile]) -> Iterator[ComparedSetting]:
    loaded = keepalived.read(files, get_member(files).host)
    for statement in loaded.statements:
        innermost = statement.block[-1] if statement.block else ""
        key = statement.keyword.removeprefix("vrrp_")  # global_defs has an instance's defaults under this prefix
        quote = _quote_statement(statement)
        if innermost.startswith(_LIST_BLOCKS):
            key = innermost
            quote = quote_setting(innermost, [OMITTED])
        yield ComparedSetting(
            program=Component.KEEPALIVED,
            key=key,
            value=" ".join(statement.words),
            file=statement.line.file,
            line=statement.line.number,
            text=statement.line.text,
            quote=quote,
        )


def _quote_statement(statement: keepalived.Statement) -> str:
    """Quote a statement that begins its line. A later one may be a script's argument that follows a brace."""
    first_word = statement.line.text.split()[0]
    if first_word != statement.keyword:
        return quote_setting(first_word, [OMITTED])
    return quote_setting(statement.keyword, statement.words[1:])
