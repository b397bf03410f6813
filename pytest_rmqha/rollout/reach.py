"""Works out which timers of the proxies govern what a step changes. A line that is not known here reaches them all."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, get_member, is_drop_in
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.formats.haproxy.parser import PROXIES as PROXY_KINDS
from pytest_rmqha.formats.haproxy.parser import Section, read_balancer_sections
from pytest_rmqha.formats.keepalived.parser import read
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, RolloutStep

CLIENT_KEYWORDS = (
    ("balance",),
    ("description",),
    ("log",),
    ("log-format",),
    ("maxconn",),
    ("retries",),
    ("option", "clitcpka"),
    ("option", "dontlognull"),
    ("option", "redispatch"),
    ("option", "srvtcpka"),
    ("option", "tcpka"),
    ("option", "tcplog"),
    ("timeout", "client"),
    ("timeout", "client-fin"),
    ("timeout", "queue"),
    ("timeout", "server"),
    ("timeout", "server-fin"),
    ("timeout", "tunnel"),
)
"""The lines of haproxy.cfg that concern only the connections of clients, and the log."""
ROUTING_SECTIONS = ("exchanges", "queues", "bindings", "policies")
"""Only a check that asks about queues depends on these sections of the definitions."""
GRANTING_SECTIONS = ("users", "vhosts", "permissions", "topic_permissions")
"""A further entry in these takes nothing from a check that logs in. In another section, it may be a limit."""
ASKS_ABOUT_QUEUES = re.compile(r"aliveness-test|api/queues|(quorum|sync)[-_]critical")
"""For example, "GET /api/health/checks/node-is-quorum-critical"."""
ON_SAME_HOST = re.compile(r"(ipv[46]@)?(127\.|localhost|\[?::1\b)|/|unix@|abnsz?@")
"""For example, "127.0.0.1:5673" or "abns@tls"."""

_Lines = list[Sequence[str]]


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
    if not step.reloads or _changes_other_files(step, before, after):
        return Reach(backends=all_backends, has_tracked_checks=True, has_election=True)

    has_election = _list_keepalived_statements(before) != _list_keepalived_statements(after)
    old_sections = _describe_sections(before)
    new_sections = _describe_sections(after)
    changed = {key for key in old_sections | new_sections if old_sections.get(key) != new_sections.get(key)}
    if all(kind in PROXY_KINDS for kind, _name in changed):
        backends = all_backends.intersection(name for _kind, name in changed)
        if changed:
            backends |= _list_chained_backends([*_read_sections(before), *_read_sections(after)])
    else:
        backends = all_backends
    return Reach(backends=backends, has_tracked_checks=has_election or bool(changed), has_election=has_election)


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
    before = _list_entries(old)
    after = _list_entries(new)
    removed_from = {section for section, _entry in before - after}
    added_to = {section for section, _entry in after - before}
    changed_sections = removed_from | added_to.difference(GRANTING_SECTIONS)
    return not changed_sections.issubset(ROUTING_SECTIONS)


def _asks_about_queues(configuration: Configuration) -> bool:
    for balancer in configuration.balancers.values():
        if any(ASKS_ABOUT_QUEUES.search(file.bare_text) for file in balancer):
            return True
    return False


def _list_entries(configuration: Configuration) -> set[tuple[str, str]]:
    """Return the section and the text of each entry of the definitions."""
    entries: set[tuple[str, str]] = set()
    for file in configuration.definitions:
        for section, objects in read_definitions(file).items():
            entries.update((section, str(sorted(entry.items()))) for entry in objects)
    return entries


def _changes_other_files(step: RolloutStep, before: Sequence[ConfigFile], after: Sequence[ConfigFile]) -> bool:
    """Return whether the step changes a script, a certificate or another file that is not parsed here."""
    parsed: set[str] = set()
    for balancer in (before, after):
        parsed.update(file.target for file in read(balancer).files)
        parsed.update(file.target for file in balancer if is_drop_in(file, "balancer"))
        if haproxy_config := find_haproxy_config(balancer):
            parsed.add(haproxy_config.target)
    return not parsed.issuperset([*step.removed, *(file.target for file in step.files)])


def _list_keepalived_statements(balancer: Sequence[ConfigFile]) -> _Lines:
    loaded = read(balancer)
    statements: _Lines = [(*statement.block, *statement.words) for statement in loaded.statements]
    return statements + [(line.text,) for line in loaded.unparsed]


def _describe_sections(balancer: Sequence[ConfigFile]) -> dict[tuple[str, str], _Lines]:
    """Return the lines that a check may depend on, by kind and name of section. A proxy has those of its defaults."""
    sections: dict[tuple[str, str], _Lines] = {}
    for section in _read_sections(balancer):
        if section.kind != "defaults":
            lines = sections.setdefault((section.kind, section.name), [])
            lines += [line.words for line in section.find_all() if line.words and not _concerns_clients(line.words)]
    return sections


def _concerns_clients(words: Sequence[str]) -> bool:
    return any(tuple(words[: len(keyword)]) == keyword for keyword in CLIENT_KEYWORDS)
