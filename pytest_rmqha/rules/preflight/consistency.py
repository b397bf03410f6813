"""Reports what cannot be checked in the members' files.

A defect in the files is a diagnosis rule instead. ``diagnosis.stack_check`` reports both.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, get_member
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
