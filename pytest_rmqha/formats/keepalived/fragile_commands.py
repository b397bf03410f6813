"""Finds the commands in keepalived.conf that work with some builds of keepalived, and not with others."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.model.balancer_system import BalancerSystem

ROOT = "root"
DEFAULT_USER = ""
"""Stands for keepalived_script if the host has that account, and otherwise for root."""
BEFORE_PIDOF = re.compile(r"""^script\s+["'](?=(?:/\S*/)?pidof\s)""")
"""Matches up to the command in ``script "/usr/bin/pidof haproxy"``. Without quotes, pidof gets no argument."""
BEFORE_LINKED_FOLDER = re.compile(r"""^(?:script|notify\w*)\s+["']?(?=/s?bin/)""")
"""Matches up to the path in ``script "/bin/bash check.sh"``."""
_OPENS_SOCKET_IN_SH = re.compile(
    r"""(?:(?:/\S*/)?timeout\s+\S+\s+)?(?:/\S*/)?(?:da)?sh\s+-c\s+["']?[\w\s:]*[<>]+\s*/dev/tcp/[^;&|]*"""
    r"|<\s*/dev/tcp/.*"
)
"""Matches ``sh -c 'echo >/dev/tcp/localhost/80'``, and ``</dev/tcp/localhost/80``, which keepalived gives to sh."""


def list_checks_that_need_bash(statements: Sequence[Statement]) -> list[Statement]:
    """Return the checks that fail unless sh is bash, because no other shell knows /dev/tcp."""
    checks = [statement for statement in statements if statement.keyword == "script"]
    return [check for check in checks if _OPENS_SOCKET_IN_SH.fullmatch(check.command)]


def list_pidof_checks(statements: Sequence[Statement]) -> list[Statement]:
    return [statement for statement in statements if BEFORE_PIDOF.match(statement.line.text)]


def list_linked_commands(statements: Sequence[Statement]) -> list[Statement]:
    return [statement for statement in statements if BEFORE_LINKED_FOLDER.match(statement.line.text)]


def list_linked_checks(statements: Sequence[Statement], users: Sequence[str]) -> list[Statement]:
    """Return the checks in /bin or /sbin that run as one of these users."""
    checks = [statement for statement in list_linked_commands(statements) if statement.keyword == "script"]
    return [check for check in checks if _find_user(check, statements) in users]


def list_disabled_checks(
    statements: Sequence[Statement], system: BalancerSystem, has_script_account: bool | None
) -> list[Statement]:
    """Return the checks that the user's keepalived is known to disable. It inspects a path only if root runs it."""
    if not system.refuses_linked_folders:
        return []
    return list_linked_checks(statements, [ROOT, DEFAULT_USER] if has_script_account is False else [ROOT])


def _find_user(check: Statement, statements: Sequence[Statement]) -> str:
    user = DEFAULT_USER
    for statement in statements:
        if statement.keyword == "user" and statement.heading == check.heading:
            return statement.argument
        if statement.keyword == "script_user":
            user = statement.argument
    return user
