"""Works out which timers of the proxies govern what a step changes. A line that is not known here reaches them all."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import compare_settings
from pytest_rmqha.deployment.effective.definitions import EntryLine, compare_declarations
from pytest_rmqha.deployment.effective.members import read_member
from pytest_rmqha.deployment.effective.setting import Setting
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.haproxy.parser import PROXIES as PROXY_KINDS
from pytest_rmqha.formats.haproxy.parser import Section, read_balancer_sections
from pytest_rmqha.model.setting_changes import DECLARED, Program
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, RolloutStep

CLIENT_SETTINGS = re.compile(
    r"balance|description|log|log-format|maxconn|retries|option (clitcpka|dontlognull|redispatch|srvtcpka|tcpka|tcplog)"
    r"|timeout (client|client-fin|queue|server|server-fin|tunnel)"
)
"""The keys of HAProxy that concern only the connections of clients, and the log."""
ROUTING_SECTIONS = ("exchanges", "queues", "bindings", "policies")
"""Only a check that asks about queues depends on these sections of the definitions."""
GRANTING_SECTIONS = ("users", "vhosts", "permissions", "topic_permissions")
"""A further entry in these takes nothing from a check that logs in. In another section, it may be a limit."""
ASKS_ABOUT_QUEUES = re.compile(r"aliveness-test|api/queues|(quorum|sync)[-_]critical")
"""For example, "GET /api/health/checks/node-is-quorum-critical"."""
ON_SAME_HOST = re.compile(r"(ipv[46]@)?(127\.|localhost|\[?::1\b)|/|unix@|abnsz?@")
"""For example, "127.0.0.1:5673" or "abns@tls"."""


@dataclass(frozen=True, kw_only=True)
class Reach:
    """What may react to a step after a delay."""

    backends: frozenset[str] = frozenset()
    """The backends whose health checks may get another result."""
    has_tracked_checks: bool = False
    """Whether keepalived's checks may."""
    has_election: bool = False
    """Whether the balancers may elect another holder of a VIP, although those checks pass."""


def find_reach(step: RolloutStep, old: Configuration, new: Configuration) -> Reach:
    """Return the reach of a step from the ``old`` release to the ``new`` one, which is also that of its rollback."""
    all_backends = _list_backends([*old.balancers.values(), *new.balancers.values()])
    if step.phase == BROKERS:
        return Reach(backends=all_backends)
    if step.phase == DEFINITIONS:
        return Reach(backends=all_backends, has_tracked_checks=True) if _may_fail_checks(old, new) else Reach()

    before = old.members[step.member]
    after = new.members[step.member]
    differences = compare_settings(read_member(before), read_member(after))
    settings = [difference.setting for difference in differences]
    programs = {setting.program for setting in settings}
    if not step.reloads or Program.FILE in programs:  # a script, a certificate, or a file that is not understood
        return Reach(backends=all_backends, has_tracked_checks=True, has_election=True)

    has_election = Program.KEEPALIVED in programs
    changed = {setting.scope.outermost for setting in settings if _may_concern_checks(setting)}
    if all(scope.kind in PROXY_KINDS for scope in changed):
        backends = all_backends.intersection(scope.name for scope in changed)
        if changed:
            backends |= _list_chained_backends([*_read_sections(before), *_read_sections(after)])
    else:
        backends = all_backends
    return Reach(backends=backends, has_tracked_checks=has_election or bool(changed), has_election=has_election)


def _may_concern_checks(setting: Setting) -> bool:
    return setting.program is Program.HAPROXY and not CLIENT_SETTINGS.fullmatch(setting.key)


def _read_sections(balancer: Sequence[ConfigFile]) -> list[Section]:
    return read_balancer_sections(balancer, get_member(balancer).environment)


def _list_backends(balancers: Iterable[Sequence[ConfigFile]]) -> frozenset[str]:
    names: set[str] = set()
    for balancer in balancers:
        names.update(section.name for section in _read_sections(balancer) if section.is_backend)
    return frozenset(names)


def _list_chained_backends(sections: Iterable[Section]) -> set[str]:
    """Return the backends whose checks may pass through another section of the same HAProxy."""
    names = set()
    for section in sections:
        if any(ON_SAME_HOST.match(server.value_of("addr") or server.address) for server in section.servers):
            names.add(section.name)
    return names


def _may_fail_checks(old: Configuration, new: Configuration) -> bool:
    """Return whether a check of HAProxy or of keepalived can depend on what the new definitions change."""
    if _asks_about_queues(old) or _asks_about_queues(new):
        return True
    differences = compare_declarations(old.definitions, new.definitions)
    added = {each.setting.scope for each in differences if each.old is None and each.setting.key == DECLARED}
    for difference in differences:
        line = difference.setting.line
        assert isinstance(line, EntryLine)
        only_grants = line.section in GRANTING_SECTIONS and difference.setting.scope in added
        if line.section not in ROUTING_SECTIONS and not only_grants:
            return True
    return False


def _asks_about_queues(configuration: Configuration) -> bool:
    for balancer in configuration.balancers.values():
        if any(ASKS_ABOUT_QUEUES.search(file.bare_text) for file in balancer):
            return True
    return False
