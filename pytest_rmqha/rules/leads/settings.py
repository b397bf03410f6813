"""Selects the settings that can be leads, and gives each the key that a governor looks for, and a harmless quote."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum, auto

from pytest_rmqha.deployment.effective.definitions import list_entries, read_declarations
from pytest_rmqha.deployment.effective.haproxy import CONDITIONAL_LINES, SERVER, SERVER_ORDER, get_scope, read_haproxy
from pytest_rmqha.deployment.effective.keepalived import GAPS, read_keepalived
from pytest_rmqha.deployment.effective.rabbitmq import PLUGINS, is_in_conf_syntax, read_rabbitmq
from pytest_rmqha.deployment.effective.setting import Scope, Setting
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, SourceLine, get_member
from pytest_rmqha.formats.haproxy import parser as haproxy
from pytest_rmqha.formats.haproxy.options import split_options
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.setting_changes import DECLARED, Program
from pytest_rmqha.rules.leads.quoting import OMITTED, is_quantity, quote_setting, quote_value
from pytest_rmqha.rules.leads.vocabulary import Component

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
_RULE_KEYWORDS = ("tcp-check", "http-check", "tcp-request", "http-request")
"""HAProxy's keywords whose first argument says what the rule does."""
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


class Use(StrEnum):
    """What a setting serves. Only HAProxy has more than one use."""

    PROGRAM = auto()
    AMQP = auto()
    OTHER_PROXY = auto()


@dataclass(frozen=True, kw_only=True)
class Candidate:
    """A setting that may become a lead. Only ``quote`` may be shown: the rest can hold secrets."""

    setting: Setting
    program: Component
    key: str
    quote: str
    use: Use = Use.PROGRAM

    @property
    def host(self) -> str:
        """Empty for the definitions and for a Compose file."""
        return self.setting.member

    @property
    def file(self) -> ConfigFile:
        assert self.setting.line is not None
        return self.setting.line.file

    @property
    def line(self) -> int:
        assert self.setting.line is not None
        return self.setting.line.number

    @property
    def queue(self) -> str:
        """The queue that has it as an argument."""
        return self.setting.scope.name if self.program is Component.QUEUES else ""


def list_candidates(
    members: Mapping[str, Sequence[ConfigFile]], definitions: Iterable[ConfigFile], projects: Iterable[ConfigFile] = ()
) -> list[Candidate]:
    """Return the candidates of a stack. Each host has its own. ``projects`` are the Compose files of its brokers."""
    ports = amqp_ports(members.values())
    candidates: list[Candidate] = []
    for host, files in members.items():
        member = get_member(files)
        candidates += [_describe_rabbitmq(each) for each in read_rabbitmq(member, host) if each.scope != PLUGINS]
        candidates += _describe_haproxy(member, host, ports)
        statements = [each for each in read_keepalived(member, host) if each.scope != GAPS]
        candidates += [_describe_keepalived(each) for each in statements if each.key != DECLARED]
        candidates += _read_scripts(member, host)
    entries = [line for line in list_entries(definitions) if line.section in ("policies", "parameters", "queues")]
    candidates += filter(None, map(_describe_definition, read_declarations(entries)))
    for file in projects:
        candidates += _read_commands(file, "", Component.BROKER_SCRIPTS, _BROKER_COMMAND)
    return candidates


def _read_scripts(files: MemberFiles, host: str) -> Iterator[Candidate]:
    for file in files:
        if files.is_broker and (file.is_script or file.name.endswith("-env.conf")):
            yield from _read_commands(file, host, Component.BROKER_SCRIPTS, _BROKER_COMMAND)
        elif file.is_script:
            yield from _read_commands(file, host, Component.BALANCER_SCRIPTS, _BALANCER_COMMAND)


def _read_commands(file: ConfigFile, host: str, program: Component, commands: re.Pattern[str]) -> Iterator[Candidate]:
    """Yield the lines with one of these commands. Only the command is quoted."""
    for number, text in file.bare_lines:
        if command := commands.search(text):
            key = command[0].lower()
            line = SourceLine(file, number, text)
            setting = Setting(member=host, program=Program.FILE, key=key, value=text, line=line)
            yield Candidate(setting=setting, program=program, key=key, quote=f"{OMITTED} {command[0]} {OMITTED}")


def _describe_rabbitmq(setting: Setting) -> Candidate:
    """In Erlang terms, the parts of a key below the application and the variable can be data."""
    assert setting.line is not None
    variable = ".".join(setting.key.split(".")[:2])
    if is_in_conf_syntax(setting.line.file) or variable == setting.key or is_quantity(setting.key):
        quote = quote_setting(setting.key, [setting.value], separator=" = ")
    else:
        quote = quote_setting(variable, [OMITTED], separator=" = ")
    return Candidate(setting=setting, program=Component.RABBITMQ, key=setting.key, quote=quote)


def _describe_definition(setting: Setting) -> Candidate | None:
    """Describe a key or a selector of a policy, or an argument or a flag of a queue."""
    scope = setting.scope
    field, _, inner_key = setting.key.partition(".")
    if scope.kind == "queue" and field in ("arguments", "durable", "auto_delete"):
        program = Component.QUEUES
        place = f"of the queue {scope.name}"
    elif scope.kind in ("policy", "operator_policy") and field in ("definition", "pattern", "apply-to"):
        program = Component.POLICIES
        place = f"in the policy {scope.name}"
    else:
        return None
    key, _, nested_key = (inner_key or field).partition(".")
    is_harmless = not nested_key and quote_value(key, [setting.value.strip('"')]) != OMITTED
    quote = f'"{key}": {setting.value if is_harmless else OMITTED} {place}'
    return Candidate(setting=setting, program=program, key=key, quote=quote)


def _describe_haproxy(files: MemberFiles, host: str, ports: Sequence[int]) -> Iterator[Candidate]:
    sections = haproxy.read_balancer_sections(files, files.environment)
    amqp_scopes = set(map(get_scope, haproxy.find_amqp_sections(sections, ports)))
    unused_scopes = {CONDITIONAL_LINES, *map(get_scope, haproxy.find_unused_backends(sections))}
    for setting in read_haproxy(files, host):
        section = setting.scope.outermost
        is_derived = setting.key in (DECLARED, SERVER_ORDER) or setting.key.startswith(".")  # ".if" and its kind
        if is_derived or section in unused_scopes or section.kind == "userlist":
            continue
        use = Use.AMQP if section in amqp_scopes else _choose_other_use(section)
        for key, quote in _split_haproxy_setting(setting):
            yield Candidate(setting=setting, program=Component.HAPROXY, key=key, quote=quote, use=use)


def _choose_other_use(section: Scope) -> Use:
    return Use.OTHER_PROXY if section.kind in haproxy.PROXIES else Use.PROGRAM


def _split_haproxy_setting(setting: Setting) -> Iterator[tuple[str, str]]:
    """Yield the key and the quote of each candidate. Each option of a bind is one."""
    assert setting.quote is not None
    assert isinstance(setting.line, SourceLine)
    key = setting.key
    words = haproxy.split_as_written(setting.quote.text)
    if key in (SERVER, "bind"):
        yield key, f"{key} {OMITTED}"
        for name, arguments in split_options(words[1:]) if key == "bind" else ():
            yield f"bind {name}", f"bind {OMITTED} {quote_setting(name, arguments)}"
    elif setting.scope.kind == SERVER:
        keyword = setting.line.text.split()[0]  # it may be "default-server"
        yield key, f"{keyword} {OMITTED} {quote_setting(key.removeprefix(f'{SERVER} '), words)}"
    else:
        if words[:1] == ["no"]:
            key = f"{words.pop(0)} {key}"
        elif key in _RULE_KEYWORDS and words:
            key = f"{key} {words.pop(0)}"
        yield key, quote_setting(key, words)


def _describe_keepalived(setting: Setting) -> Candidate:
    """Quote only a statement that begins its line. A later one may be a script's argument that follows a brace."""
    assert isinstance(setting.line, SourceLine)
    first_word = setting.line.text.split()[0]
    words = [setting.key, *setting.value.split()]
    if block := next((name for name in (setting.key, setting.scope.kind) if name.startswith(_LIST_BLOCKS)), ""):
        is_statement = first_word == block and "{" not in setting.line.text  # such as "virtual_router_id 51"
        key = block
        quote = quote_setting(block, words[1:] if is_statement else [OMITTED])
    elif first_word in words and "{" not in setting.line.text:
        key = first_word
        quote = quote_setting(first_word, words[words.index(first_word) + 1 :])
    else:
        key = setting.key
        quote = quote_setting(first_word, [OMITTED])
    # global_defs has an instance's defaults under this prefix.
    return Candidate(setting=setting, program=Component.KEEPALIVED, key=key.removeprefix("vrrp_"), quote=quote)
