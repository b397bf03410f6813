"""Reports what cannot be checked in the members' files.

A defect in the files is a diagnosis rule instead. ``diagnosis.stack_check`` reports both.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.base.user_patterns import SIMPLIFY, has_timed_out, select_names
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, get_member
from pytest_rmqha.formats.definitions.declared_queues import group_queue_names
from pytest_rmqha.formats.definitions.definitions import Definitions, find_entry_line, iter_policies, read_definitions
from pytest_rmqha.formats.findings import report_unchecked
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.rabbitmq.broker_environment import find_unevaluated
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.rules.preflight.vrrp import check_vrrp

_NONSTANDARD_SETTINGS_PATH = re.compile(
    r"""
    (?:^|[\s;]) (?:RABBITMQ_)? (?:CONFIG_FILES?|ADVANCED_CONFIG_FILE) = ["']?
    (?! /etc/rabbitmq/                       # not one of the standard paths:
        (?: rabbitmq(?:\.conf(?:ig)?)?       #   rabbitmq, rabbitmq.conf, rabbitmq.config
          | advanced(?:\.config)?            #   advanced, advanced.config
          | conf\.d(?:/(?:\*\.conf)?)?       #   conf.d, conf.d/, conf.d/*.conf
        )
        (?:["'\s;]|$)
    )
    ([^"'\s;]+)                              # the path
    """,
    re.VERBOSE,
)
"""Matches ``CONFIG_FILE=/opt/mq/main.conf``, but not ``CONFIG_FILE=/etc/rabbitmq/rabbitmq.conf``."""


def list_unchecked(brokers: Mapping[str, Files], balancers: Mapping[str, Files], vip: str) -> list[Finding]:
    """Return what the static checks cannot judge in these members' files. ``vip`` is the VIP under test, if any."""
    findings: list[Finding] = []
    for files in brokers.values():
        findings += check_settings(files)
    for files in balancers.values():
        if haproxy := find_haproxy_config(files):
            findings += _check_conditions(haproxy)
        findings += check_vrrp(files, vip)
    return findings


def list_unchecked_patterns(brokers: Mapping[str, Files], definitions: Sequence[ConfigFile]) -> Iterator[Finding]:
    """Report the regular expressions that have timed out. Call this after the rules, which try them."""
    problem = f"takes too long to match, so what it applies to is not checked; {SIMPLIFY}"
    queue_names = group_queue_names(Definitions(tuple(definitions), default_queue_type=None))
    for file in definitions:
        for section, entry, policy in iter_policies(file):
            pattern = str(policy.get("pattern", ""))
            matching = select_names(pattern, queue_names.get(str(policy.get("vhost")), set()))
            if matching is None and has_timed_out(pattern):
                line = find_entry_line(file, section, entry, "pattern")
                yield report_unchecked(file, line, f"the pattern of policy {policy.get('name')} {problem}")
        for entry in read_definitions(file).get("permissions", []):
            for right in ("configure", "write", "read"):
                if has_timed_out(str(entry.get(right, ""))):
                    line = find_entry_line(file, "permissions", entry, right)
                    yield report_unchecked(file, line, f"the {right} permission of user {entry.get('user')} {problem}")
    for files in brokers.values():
        for setting in read_settings(files).with_prefix("default_"):
            if setting.key.endswith(".pattern") and has_timed_out(setting.value):
                yield report_unchecked(setting.file, setting.line, f"{setting.key} {problem}")


def check_settings(broker: Files) -> Iterator[Finding]:
    """Report settings that could not be checked."""
    settings = read_settings(broker)
    for file, number, reason in (*settings.unparsed, *find_unevaluated(broker)):
        yield report_unchecked(file, number, reason)
    if address := settings.values.get("definitions.https.url"):
        text = "remote definitions are not checked and may be unreachable in a run; use load_definitions with a file"
        yield report_unchecked(address.file, address.line, text)
    yield from _check_settings_paths(broker)


def _check_settings_paths(broker: Files) -> Iterator[Finding]:
    for env_conf in read_env_conf(broker, get_member(broker).environment).files.values():
        for number, line in env_conf.bare_lines:
            for path in _NONSTANDARD_SETTINGS_PATH.findall(line):
                text = f"the settings in {path} are not checked; use the standard file name in /etc/rabbitmq"
                yield report_unchecked(env_conf, number, text)


def _check_conditions(haproxy: ConfigFile) -> Iterator[Finding]:
    """Report HAProxy's conditional blocks, which are not evaluated here."""
    for section in read_sections(haproxy):
        for line in section.lines:
            if line.starts_with(".if"):
                text = f"{line.text.strip()} is not evaluated; all lines up to its .endif are assumed to apply"
                yield report_unchecked(haproxy, line.number, text)
