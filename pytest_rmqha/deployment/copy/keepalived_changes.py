"""Finds the lines of a keepalived.conf that work on the user's server, but not in its copy."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_rmqha.deployment.copy.process_checks import replace_process_tracking
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.keepalived import hmac
from pytest_rmqha.formats.keepalived.fragile_commands import (
    BEFORE_LINKED_FOLDER,
    BEFORE_PIDOF,
    list_disabled_checks,
    list_linked_commands,
    list_pidof_checks,
)
from pytest_rmqha.formats.keepalived.parser import Statement, read
from pytest_rmqha.formats.keepalived.vrrp import CHECK_BLOCKS
from pytest_rmqha.formats.line_changes import LineChange
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import BalancerSpec

DEBIAN_12_HAPROXY = (2, 6)
_WORD = re.compile(r"[^\s{}\"]+")
"""Matches ``eth1`` in ``track_interface { eth1 }``."""
_ROUTE_THROUGH_ROUTER = re.compile(r"[^{}]*\s(?:via|gw)\s[^{}]*")
"""Matches what is between the braces of ``virtual_routes { 198.18.9.0/24 via 198.18.7.1 }``."""
_NO_ROUTER = (
    "this route is left out and NOT TESTED, because the copy has no router, and its hosts reach each other directly"
)
_NO_SIGNATURES = (
    f"{hmac.BLOCK} is left out and NOT TESTED, because the copy's keepalived is older than {hmac.FIRST_VERSION}. "
    "Only the keys in these files are compared"
)
_LINKED_FOLDER = (
    "the path is written with /usr, because keepalived 2.3 refuses a command below the links /bin and /sbin"
)
_DISABLED_CHECK = "this check never objects, because your keepalived disables a command below the links /bin and /sbin"
_ONE_NETWORK = (
    "the copy has one network, so the interface of the clients' VIP takes the place of this one, which the server is "
    "assumed to have ('ip link' shows it)"
)
_PIDOF = "pidof is run through env, because some builds of keepalived would run Debian's pidof under another name"
_BROKEN_PIDOF = "this check always fails, because your keepalived runs pidof under another name"


def list_keepalived_changes(
    balancer: BalancerSpec, files: Sequence[ConfigFile], replaced_checks: Collection[str] = (), series: str = ""
) -> list[LineChange]:
    """Return the changes for a balancer's copy, in which none of the ``replaced_checks`` ever objects.

    ``series`` is that of HAProxy in the shipped image, which also decides keepalived's. It is empty for another image.
    """
    loaded = read(files, balancer.hostname.partition(".")[0])
    statements = loaded.statements
    changes: list[LineChange] = []
    if refuses_linked_folders(series):
        changes += _resolve_linked_folders(statements)
    if balancer.server is not None:
        changes += _merge_interfaces(statements, dict(balancer.server.merged_interfaces))
        changes += replace_process_tracking(loaded.lines, statements)
    if balancer.server is not None or series:  # otherwise the user's own keepalived runs
        changes += _imitate_own_keepalived(balancer, statements)
    changes += _omit_routes_through_routers(statements)
    own_version = parse_version(balancer.system.keepalived)
    if series and (not own_version or own_version >= parse_version(hmac.FIRST_VERSION)):
        changes += _omit_signatures(loaded.lines)

    for statement in statements:
        is_command = statement.outer_kind in CHECK_BLOCKS and statement.keyword in ("script", "process")
        if is_command and statement.outer_name in replaced_checks:
            changes.append(_change(statement.line, _never_object(statement, statements), "user root"))
    return changes


def _imitate_own_keepalived(balancer: BalancerSpec, statements: Sequence[Statement]) -> Iterator[LineChange]:
    """Yield the checks as the user's keepalived runs them, whichever the copy has. If that is not known, they work."""
    for check in list_pidof_checks(statements):
        if balancer.system.breaks_pidof:
            yield _change(check.line, 'script "/usr/bin/env false"', reason=_BROKEN_PIDOF)
        else:
            yield _change(check.line, BEFORE_PIDOF.sub(r"\g<0>/usr/bin/env ", check.line.text), reason=_PIDOF)
    for check in list_disabled_checks(statements, balancer.system, balancer.has_script_account):
        yield _change(check.line, _never_object(check, statements), reason=_DISABLED_CHECK)


def _never_object(check: Statement, statements: Sequence[Statement]) -> str:
    program = "false" if _is_reversed(check.outer_name, statements) else "true"
    return f'script "/usr/bin/env {program}"'


def _is_reversed(check: str, statements: Sequence[Statement]) -> bool:
    """Return whether the check stands for a healthy balancer while it fails."""
    own_statements = [statement for statement in statements if check in (statement.outer_name, statement.keyword)]
    return any("reverse" in statement.words for statement in own_statements)


def _change(line: SourceLine, *replacement: str, reason: str = "") -> LineChange:
    return LineChange(line.file, line.number, replacement, reason)


def refuses_linked_folders(series: str) -> bool:
    """Return whether this shipped image has keepalived 2.3, which disables a script if its path is through a link."""
    return parse_version(series) > DEBIAN_12_HAPROXY


def _resolve_linked_folders(statements: Sequence[Statement]) -> Iterator[LineChange]:
    for statement in list_linked_commands(statements):
        text = BEFORE_LINKED_FOLDER.sub(r"\g<0>/usr", statement.line.text)
        yield _change(statement.line, text, reason=_LINKED_FOLDER)


def _merge_interfaces(statements: Sequence[Statement], replacements: Mapping[str, str]) -> Iterator[LineChange]:
    for statement in statements:
        names = replacements.keys() & statement.words
        if names and statement.outer_kind not in (*CHECK_BLOCKS, "global_defs"):
            text = _WORD.sub(lambda word: replacements.get(word[0], word[0]), statement.line.text)
            yield _change(statement.line, text, reason=_ONE_NETWORK)


def _omit_signatures(lines: Sequence[SourceLine]) -> Iterator[LineChange]:
    """An older keepalived would take the end of the block for that of the instance, and ignore the rest."""
    for line in hmac.list_block_lines(lines):
        yield _change(line, reason=_NO_SIGNATURES if hmac.BLOCK in line.text else "")


def _omit_routes_through_routers(statements: Sequence[Statement]) -> Iterator[LineChange]:
    """Such a route leads nowhere in the copy, where it could cut a balancer off from its brokers or its clients."""
    for statement in statements:
        is_route = statement.inner_blocks == ("virtual_routes",) or statement.outer_kind == "static_routes"
        if is_route and not {"via", "gw"}.isdisjoint(statement.words):
            braces = _ROUTE_THROUGH_ROUTER.sub(" ", statement.line.text).strip()
            yield _change(statement.line, braces, reason=_NO_ROUTER)
