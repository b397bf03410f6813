"""Reads the settings of each program in one form, so that two stacks can be compared whatever their layout."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum, auto
from typing import NamedTuple

from pytest_rmqha.config.diagnosis.leads.vocabulary import COMPARED_BY_PRESENCE, IRRELEVANT, Component
from pytest_rmqha.config.haproxy import parser as haproxy
from pytest_rmqha.config.keepalived import parser as keepalived
from pytest_rmqha.config.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.config.rabbitmq.definitions import find_entry_line, iter_policies
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports
from pytest_rmqha.config.source.config_file import (
    BALANCER_TARGETS,
    BROKER_TARGETS,
    ConfigFile,
    find_haproxy_config,
    get_member,
    read_file,
)
from pytest_rmqha.config.source.shipped import compose_folder

_ADDRESS = re.compile(r"\b\d+(?:\.\d+){3}\b")  # "198.18.0.11"
_NUMBER_OR_SWITCH = re.compile(r"[\d.]+|true|false|infinity")  # "60", "0.4" or "true"
_OPTION_NAME = re.compile(r"[a-z][a-z0-9-]*")  # "send-proxy-v2", but not "2s" or "/etc/ca.pem"
_OPTION_WITH_WORD = re.compile(r"on-.*|observe|verify|track|resolve.*|init-addr|cookie|name|addr|alpn|.*sni|proto")
"""Matches an option of ``server`` or ``bind`` whose value looks like another option, as in ``observe layer4``."""
_FIRST_OPTION = {"bind": 2, "default-server": 1, "server": 3, "server-template": 4}
"""The index of the first option, for the lines of HAProxy that have several."""
_KEYWORD_GROUPS = ("option", "timeout", "stats", "tcp-check", "http-check", "tcp-request", "http-request")
"""The first words of HAProxy's keywords that have two."""
_ADDRESS_BLOCKS = ("virtual_ipaddress", "unicast_peer", "static_ipaddress", "notification_email", "group")


class Scope(StrEnum):
    """Where a setting is in effect. Only HAProxy has more than one scope."""

    PROGRAM = auto()
    DEFAULTS = auto()
    AMQP = auto()
    OTHER_PROXY = auto()


@dataclass(frozen=True, kw_only=True)
class ComparedSetting:
    """A setting with a normalised ``key`` and ``value``. ``text`` is its line, in which secrets are not masked."""

    program: Component
    scope: Scope = Scope.PROGRAM
    key: str
    value: str
    file: ConfigFile
    line: int
    text: str
    host: str = ""
    """Empty for a policy."""


class _ProxySetting(NamedTuple):
    key: str
    arguments: Sequence[str]
    text: str


def list_settings(
    members: Mapping[str, Sequence[ConfigFile]], definitions: Iterable[ConfigFile]
) -> list[ComparedSetting]:
    """Return the settings of a stack that can matter to a failure. Each host has its own."""
    ports = amqp_ports(members.values())
    settings: list[ComparedSetting] = []
    for host, files in members.items():
        of_host = [*_read_rabbitmq(files), *_read_haproxy(files, ports), *_read_keepalived(files)]
        settings += [replace(setting, host=host) for setting in of_host]
    for file in definitions:
        settings += _read_policies(file)
    return [setting for setting in settings if not IRRELEVANT[setting.program].fullmatch(setting.key)]


def list_reference_settings(series: str) -> list[ComparedSetting]:
    """Return the settings of the reference, with the files of this folder of ``compose/lines``."""
    broker = [_read_reference_file(name, series) for name in ("rabbitmq.conf", "advanced.config")]
    balancer = [_read_reference_file(name, series) for name in ("haproxy.cfg", "lb1/keepalived.conf")]
    definitions = _read_reference_file("definitions.json", series)
    return list_settings({"broker": broker, "balancer": balancer}, [definitions])


def _read_reference_file(name: str, series: str) -> ConfigFile:
    path = compose_folder() / "lines" / series / name
    if not path.is_file():
        path = compose_folder() / "reference" / name
    targets = {**BROKER_TARGETS, **BALANCER_TARGETS}
    return read_file(path, targets[path.name])


def _read_rabbitmq(files: Sequence[ConfigFile]) -> Iterator[ComparedSetting]:
    for key, setting in read_settings(files).values.items():
        yield ComparedSetting(
            program=Component.RABBITMQ,
            key=key,
            value=setting.value,
            file=setting.file,
            line=setting.line,
            text=f"{key} = {_show_value(setting)}",
        )


def _show_value(setting: BrokerSetting) -> str:
    """Leave out the texts in Erlang terms and variables, among which a secret cannot be recognised."""
    name = setting.file.name
    is_in_conf_file = name.endswith(".conf") and not name.endswith("-env.conf")
    return setting.value if is_in_conf_file or _NUMBER_OR_SWITCH.fullmatch(setting.value) else "..."


def _read_policies(file: ConfigFile) -> Iterator[ComparedSetting]:
    for section, entry, policy in iter_policies(file):
        line = find_entry_line(file, section, entry)
        for key, value in policy["definition"].items():
            written = json.dumps(value, ensure_ascii=False)
            text = f'"{key}": {written} in the policy {policy.get("name")}'
            yield ComparedSetting(program=Component.POLICIES, key=key, value=written, file=file, line=line, text=text)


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
            for key, words, text in _split_directive(line.words, written):
                yield ComparedSetting(
                    program=Component.HAPROXY,
                    scope=scope,
                    key=key,
                    value=_normalise(Component.HAPROXY, key, map(_normalise_duration, words)),
                    file=file,
                    line=line.number,
                    text=text,
                )


def _find_scope(section: haproxy.Section, amqp_sections: Sequence[haproxy.Section]) -> Scope:
    if section.kind == "defaults":
        return Scope.DEFAULTS
    if section in amqp_sections:
        return Scope.AMQP
    return Scope.OTHER_PROXY if section.kind in haproxy.PROXIES else Scope.PROGRAM


def _split_directive(words: Sequence[str], written: str) -> Iterator[_ProxySetting]:
    """Yield the settings in a line. Each option of a server or a bind is one."""
    if not words or words[0].startswith("."):  # ".if" and its kind
        return
    keyword = words[0]
    if keyword in _FIRST_OPTION:
        kind = "bind" if keyword == "bind" else "server"
        for name, *arguments in _group_options(words[_FIRST_OPTION[keyword] :]):
            option = " ".join([name, *arguments])
            yield _ProxySetting(f"{kind} {name}", arguments, text=f"{keyword} ... {option}")
        return

    key_length = 2 if keyword == "no" else 1
    if haproxy.get_word(words, key_length - 1) in _KEYWORD_GROUPS:
        key_length += 1
    yield _ProxySetting(" ".join(words[:key_length]), words[key_length:], text=written)


def _group_options(words: Sequence[str]) -> list[list[str]]:
    """Return each option with its arguments."""
    options: list[list[str]] = []
    awaits_value = False
    for word in words:
        if options and (awaits_value or not _OPTION_NAME.fullmatch(word)):
            options[-1].append(word)
            awaits_value = False
        else:
            options.append([word])
            awaits_value = bool(_OPTION_WITH_WORD.fullmatch(word))
    return options


def _normalise_duration(word: str) -> str:
    seconds = haproxy.parse_duration(word)
    return word if seconds is None else str(round(seconds, 6))


def _read_keepalived(files: Sequence[ConfigFile]) -> Iterator[ComparedSetting]:
    lines = keepalived.read(files, get_member(files).host).lines
    for statement in keepalived.parse_statements(lines):
        innermost = statement.block[-1] if statement.block else ""
        if innermost.startswith(_ADDRESS_BLOCKS):
            continue
        key = statement.keyword.removeprefix("vrrp_")  # global_defs has an instance's defaults under this prefix
        text = statement.line.text
        if innermost.startswith(("track_", "virtual_r")):  # its entries begin with a name or an address
            key = innermost
            text = f"{innermost} {{ {' '.join(statement.words)} }}"
        yield ComparedSetting(
            program=Component.KEEPALIVED,
            key=key,
            value=_normalise(Component.KEEPALIVED, key, statement.words[1:]),
            file=statement.line.file,
            line=statement.line.number,
            text=text,
        )


def _normalise(program: Component, key: str, arguments: Iterable[str]) -> str:
    """Return the part of a value that does not depend on a site's names and addresses."""
    if COMPARED_BY_PRESENCE[program].fullmatch(key):
        return ""
    return _ADDRESS.sub("ADDRESS", " ".join(arguments))
