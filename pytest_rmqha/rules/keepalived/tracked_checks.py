"""Finds the VRRP instances that serve RabbitMQ, and the checks on which they depend."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.haproxy.binds import list_bind_addresses
from pytest_rmqha.formats.haproxy.parser import Section, get_word
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, list_sync_partners
from pytest_rmqha.model.balancer_system import BalancerSystem
from pytest_rmqha.rules.engine.context import Context

SENDS_A_REQUEST = re.compile(r"\b(?:curl|wget|socat)\b|\b(?:nc|ncat|netcat)\b(?!.*\s-\w*z)")  # curl URL, not nc -z
_PATH = re.compile(r"/[^\s\"';|&]+")  # each of the two paths in: script "/bin/sh /etc/keepalived/check.sh"


@dataclass(frozen=True)
class ScriptCheck:
    """A ``vrrp_script`` block."""

    name: str
    command: SourceLine
    """Its ``script`` line."""
    scripts: tuple[ConfigFile, ...]
    """The scripts that the command names."""
    tracked_by: dict[str, SourceLine]
    """By the name of an instance or a sync group, the line that tracks the check."""

    @property
    def lines(self) -> list[str]:
        """The command, and the code of its scripts."""
        return [self.command.text, *(text for script in self.scripts for _, text in script.bare_lines)]


def get_system(context: Context) -> BalancerSystem:
    systems = context.stack.facts.systems if context.stack.facts else {}
    return systems.get(context.member.address, BalancerSystem())


def find_block(file: ConfigFile | None, number: int, context: Context) -> Statement | None:
    """Return a statement of the outermost block that has this line."""
    for statement in reversed(context.keepalived.statements):
        if statement.heading.number <= number and statement.heading.file == file:
            return statement
    return None


@derived_once
def list_checks(context: Context) -> list[ScriptCheck]:
    statements = context.keepalived.statements
    trackers_by_check: dict[str, dict[str, SourceLine]] = {}
    for statement in statements:
        if statement.inner_blocks == ("track_script",):
            trackers_by_check.setdefault(statement.keyword, {})[statement.outer_name] = statement.line

    checks = []
    for statement in statements:
        if statement.outer_kind != "vrrp_script" or statement.keyword != "script":
            continue
        name = statement.outer_name
        paths = _PATH.findall(statement.line.text)
        checks.append(
            ScriptCheck(
                name=name,
                command=statement.line,
                scripts=tuple(file for file in context.files if file.is_script and file.target in paths),
                tracked_by=trackers_by_check.get(name, {}),
            )
        )
    return checks


def list_serving_instances(context: Context) -> list[VrrpInstance]:
    """Return the instances of the tested VIP, with those that move with them. If it is unknown, return all."""
    facts = context.stack.facts
    if facts is None or not facts.vip:
        return list(context.instances)
    names = set()
    for instance in context.instances:
        if facts.vip in instance.vips:
            names |= {instance.name, *list_sync_partners(instance.name, context.keepalived.statements)}
    return [instance for instance in context.instances if instance.name in names]


def list_foreign_instances(context: Context) -> set[str]:
    """Return the names of the instances that serve something else, such as a web server."""
    serving = {instance.name for instance in list_serving_instances(context)}
    return {instance.name for instance in context.instances} - serving if serving else set()


def find_password_include(instance: VrrpInstance, context: Context) -> SourceLine | None:
    """Return the include of a missing file that directly follows ``auth_type``, where the password belongs."""
    if "auth_type" not in instance.values:
        return None
    type_line = instance.values["auth_type"].line
    following = [number for number, text in type_line.file.bare_lines[type_line.number :] if text.strip()]
    for include in context.keepalived.unavailable_includes:
        if include.file == type_line.file and include.number in following[:1]:
            return include
    return None


def lacks_more_than_passwords(context: Context) -> bool:
    """Return whether a line could not be parsed, or a file is missing that holds more than a VRRP password."""
    password_includes = {find_password_include(instance, context) for instance in context.instances}
    loaded = context.keepalived
    return bool(loaded.unparsed) or not password_includes.issuperset(loaded.unavailable_includes)


def decides_on_haproxy(line: str, context: Context) -> bool:
    """Return whether the VIP may rely on this line of a check to leave a frozen HAProxy.

    It does not if only foreign instances run the line, or if another check asks HAProxy's own page.
    """
    if line in _list_foreign_lines(context):
        return False
    return all(line in check.lines for check in _list_checks_of_monitor_page(context))


def _list_serving_checks(context: Context) -> list[ScriptCheck]:
    foreign = list_foreign_instances(context)
    return [check for check in list_checks(context) if not foreign.issuperset(check.tracked_by)]


@derived_once
def _list_foreign_lines(context: Context) -> set[str]:
    tracked_lines = {line for check in list_checks(context) if check.tracked_by for line in check.lines}
    serving_lines = {line for check in _list_serving_checks(context) for line in check.lines}
    return tracked_lines - serving_lines


@derived_once
def _list_checks_of_monitor_page(context: Context) -> list[ScriptCheck]:
    return [check for check in _list_serving_checks(context) if asks_monitor_page(check, context)]


def asks_monitor_page(check: ScriptCheck, context: Context) -> bool:
    """Return whether the check requests one of the ``monitor-uri`` of this balancer's HAProxy."""
    return bool(list_requested_pages(check.lines, context))


def list_requested_pages(code: Sequence[str], context: Context) -> list[Section]:
    """Return the sections of this balancer's HAProxy whose ``monitor-uri`` these lines of a check request."""
    requests = [text for text in code if SENDS_A_REQUEST.search(text)]
    pages = []
    for section in context.sections:
        uri = section.find_last("monitor-uri")
        if uri is None:
            continue
        ports = [bind.address.rpartition(":")[2] for bind in list_bind_addresses(section)]
        ends_of_urls = [f":{port}{get_word(uri.words, 1)}" for port in ports]
        if any(end in request for end in ends_of_urls for request in requests):
            pages.append(section)
    return pages
