"""Lists the users and groups that a balancer's files name, and that its host must therefore have."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, get_member
from pytest_rmqha.formats.haproxy.parser import find_option_value, read_sections
from pytest_rmqha.formats.keepalived import parser as keepalived

_NOTIFY_KEYWORDS = (
    "notify",
    "notify_master",
    "notify_backup",
    "notify_fault",
    "notify_stop",
    "notify_deleted",
    "notify_master_rx_lower_pri",
    "notify_up",
    "notify_down",
    "notify_fifo_script",
    "vrrp_notify_fifo_script",
    "lvs_notify_fifo_script",
    "startup_script",
    "shutdown_script",
)
"""The statements of keepalived that have the form ``KEYWORD COMMAND [USER [GROUP]]``."""
_STATES = ("MASTER", "BACKUP", "FAULT", "STOP")
"""Outside the command's quotes, keepalived takes such an argument for a user. No host is assumed to have that one."""


class NamedAccount(NamedTuple):
    """A user or a group, and a line that names it."""

    name: str
    is_group: bool
    program: str  # "haproxy" or "keepalived"
    file: ConfigFile
    line: int


def list_named_accounts(files: Sequence[ConfigFile]) -> list[NamedAccount]:
    """Return each mention of an account in one balancer's files, except root, numeric ids and unknown variables.

    keepalived's default user is included only if a line names it.
    """
    accounts = [*_list_haproxy_accounts(files), *_list_keepalived_accounts(files)]
    return [account for account in accounts if _needs_entry(account.name)]


def _needs_entry(name: str) -> bool:
    return name not in ("", "root") and not name.isdecimal() and "$" not in name


def _list_haproxy_accounts(files: Sequence[ConfigFile]) -> Iterator[NamedAccount]:
    config = find_haproxy_config(files)
    if config is None:
        return
    for section in read_sections(config, get_member(files).environment):
        for line in section.lines:
            options = _select_ownership_options(section.kind, line.words)
            if not options:
                continue
            for keyword in ("user", "group"):
                if name := find_option_value(options, keyword):
                    file, number = config.find_part(line.number)
                    yield NamedAccount(name, is_group=keyword == "group", program="haproxy", file=file, line=number)


def _select_ownership_options(section_kind: str, words: Sequence[str]) -> Sequence[str]:
    """Return the words among which ``user`` and ``group`` name an account of the host, unlike those in a userlist."""
    match words:
        case ["user" | "group", *_] if section_kind in ("global", "program"):
            return words
        case ["bind", _, *options] | ["stats", "socket", _, *options] | ["unix-bind", *options]:
            return options
    return ()


def _list_keepalived_accounts(files: Sequence[ConfigFile]) -> Iterator[NamedAccount]:
    loaded = keepalived.read(files, get_member(files).host)
    for statement in loaded.statements:
        line = statement.line
        for name, is_group in zip(_read_user_and_group(statement), (False, True), strict=False):
            yield NamedAccount(name, is_group=is_group, program="keepalived", file=line.file, line=line.number)


def _read_user_and_group(statement: keepalived.Statement) -> Sequence[str]:
    """Return the user that the statement names and then the group, as far as it has them."""
    if statement.keyword == "script_user" or (statement.keyword == "user" and statement.outer_kind == "vrrp_script"):
        return statement.words[1:]
    if statement.keyword not in _NOTIFY_KEYWORDS:
        return ()
    _, _, arguments = statement.line.text.partition(statement.keyword)
    try:  # unlike other statements, these also accept single quotes and escapes (notify_script_init in lib/notify.c)
        words = shlex.split(arguments)
    except ValueError:
        return ()
    return [word for word in words[1:] if word != "}" and word.upper() not in _STATES]
