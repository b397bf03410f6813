"""Checks definitions for problems that prevent their import, and for policies that have no effect."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from pytest_rmqha.config.loading.origin import Files, find_boot_definitions, find_imported_definitions
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.definitions import (
    Definitions,
    Entry,
    check_json,
    find_entry_line,
    parse_definitions,
    read_definitions,
)
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding, make_finding, select_errors
from pytest_rmqha.config.source.patterns import compile_policy_pattern
from pytest_rmqha.model import releases

SOURCE = "rabbit_definitions.erl"
REQUIRED_KEYS: Mapping[str, tuple[str, ...]] = {
    "users": ("name",),
    "vhosts": ("name",),
    "permissions": ("user", "vhost", "configure", "write", "read"),
    "policies": ("vhost", "name", "pattern", "definition"),
    "queues": ("vhost", "name", "durable", "auto_delete"),
    "exchanges": ("vhost", "name", "type", "durable", "auto_delete"),
    "bindings": ("vhost", "source", "destination", "destination_type", "routing_key"),
}

OPTIONAL_FLAGS = {"queues": releases.OPTIONAL_QUEUE_FLAGS, "exchanges": releases.OPTIONAL_EXCHANGE_FLAGS}
VHOST_SECTIONS = ("queues", "exchanges", "bindings")
STRICT_SECTIONS = ("permissions", "policies")
"""Sections in which a missing key aborts the import, and with it the boot."""


def check_definitions(files: Files, series: str = "") -> list[Finding]:
    """Report what prevents a broker of this release series from importing its definitions."""
    findings = []
    for file in find_imported_definitions(files):
        findings += check_importable(file, series)
    if not select_errors(findings):
        findings += _check_permissions(files, series)
    return findings


def check_importable(file: ConfigFile, series: str = "") -> list[Finding]:
    """Report what prevents this release series from importing a definitions file.

    RabbitMQ reads a missing key as ``undefined``, which is fatal only in some sections (rabbit_definitions.erl).
    """
    findings = list(check_json(file, series))
    if select_errors(findings):
        return findings
    body = parse_definitions(file)
    if not isinstance(body, dict):
        findings.append(make_finding(file, 0, "expected a JSON object at the top level", SOURCE, ERROR))
        return findings

    findings += _check_sections(file, body, series)
    users = body.get("users")
    if not isinstance(users, list):  # absent, or reported above
        return findings
    for user in users:
        if isinstance(user, dict):
            findings += _check_user(file, user)
    return findings


def _check_sections(file: ConfigFile, body: Mapping[str, Any], series: str) -> Iterator[Finding]:
    has_reported_export = False
    for section in REQUIRED_KEYS:
        entries = body.get(section, [])
        if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
            yield make_finding(file, 0, f"{section}: expected a list of objects", SOURCE, ERROR)
            continue
        lacks_vhost = section in VHOST_SECTIONS and any("vhost" not in entry for entry in entries)
        if lacks_vhost and not has_reported_export:
            yield _report_single_vhost_export(file, series)
            has_reported_export = True
        yield from _check_required_keys(file, section, entries, series)


def _check_required_keys(file: ConfigFile, section: str, entries: Sequence[Entry], series: str) -> Iterator[Finding]:
    optional = []
    if section in OPTIONAL_FLAGS and OPTIONAL_FLAGS[section].is_in(series):
        optional += ["durable", "auto_delete"]
    if section in VHOST_SECTIONS:
        optional.append("vhost")  # reported once for the whole file
    required = [key for key in REQUIRED_KEYS[section] if key not in optional]
    severity = ERROR if section in STRICT_SECTIONS else WARNING

    for entry in entries:
        missing = [key for key in required if key not in entry]
        if missing:
            name = entry.get("name", entry.get("user", "an entry"))
            text = f"{section}: {name} lacks {', '.join(missing)}"
            yield make_finding(file, find_entry_line(file, section, entry), text, SOURCE, severity)


def _report_single_vhost_export(file: ConfigFile, series: str) -> Finding:
    is_refused = not releases.VHOST_REQUIRED.is_missing_from(series)
    text = (
        "queues, exchanges or bindings have no vhost, as in an export of a single vhost, "
        "which cannot be imported at boot; export all vhosts"
    )
    return make_finding(file, 0, text, SOURCE, ERROR if is_refused else WARNING)


def _check_user(file: ConfigFile, user: Mapping[str, Any]) -> Iterator[Finding]:
    """Report users that ``put_user`` in rabbit_auth_backend_internal.erl rejects. A password is optional."""
    if "tags" not in user and "administrator" not in user:
        text = f'users: {user.get("name")} lacks tags; add "tags": "" for a user without any'
        yield make_finding(file, find_entry_line(file, "users", user), text, SOURCE, ERROR)
    if "password" in user and "password_hash" in user:
        text = f"users: {user.get('name')} has both password and password_hash; remove one"
        yield make_finding(file, find_entry_line(file, "users", user), text, SOURCE, ERROR)


def _check_permissions(files: Files, series: str) -> Iterator[Finding]:
    """Report permissions for undefined users and vhosts. A broker that loads definitions creates no defaults.

    Up to 3.9 it did create them if the management plugin loaded the definitions (``has_configured_definitions_to_load``
    in rabbit_definitions.erl).
    """
    if releases.NO_DEFAULT_USER.is_missing_from(series) and "load_definitions" not in read_settings(files).values:
        return
    bodies = {file: read_definitions(file) for file in find_boot_definitions(files)}
    definitions = Definitions(list(bodies.values()), default_queue_type=None)
    defined_names = {
        "user": {user.get("name") for user in definitions.list_entries("users")},
        "vhost": {vhost.get("name") for vhost in definitions.list_entries("vhosts")},
    }
    for file, body in bodies.items():
        for section in ("permissions", "topic_permissions"):
            for entry in body.get(section, []):
                yield from _check_references(file, section, entry, defined_names)


def _check_references(
    file: ConfigFile, section: str, entry: Entry, defined_names: Mapping[str, Collection[object]]
) -> Iterator[Finding]:
    for key, names in defined_names.items():
        name = entry.get(key)
        if name is not None and name not in names:
            text = f"{section}: {key} {name} is not defined under {key}s, so the import fails"
            yield make_finding(file, find_entry_line(file, section, entry, key), text, SOURCE, ERROR)


def check_policies(files: Files, imported: ConfigFile | None = None) -> list[Finding]:
    """Report policies that match no defined queue.

    ``imported`` holds the definitions imported after clustering. A policy in a vhost without queues may be meant for
    queues that clients declare, so it is reported only if a queue elsewhere has no policy.
    """
    bodies = {file: read_definitions(file) for file in find_imported_definitions(files)}
    if imported is not None:
        bodies[imported] = read_definitions(imported)
    definitions = Definitions(list(bodies.values()), default_queue_type=None)
    queues = definitions.list_entries("queues")
    vhosts_with_queues = {str(queue.get("vhost")) for queue in queues}
    matches = _match_policies(
        tuple((str(policy.get("vhost")), str(policy.get("pattern", ""))) for policy in definitions.policies),
        tuple((str(queue.get("vhost")), str(queue.get("name"))) for queue in queues),
    )

    findings: list[Finding] = []
    for file, body in bodies.items():
        for policy in body.get("policies", []):
            if matches.some_queue_lacks_policy or str(policy.get("vhost", "")) in vhosts_with_queues:
                findings += _check_policy_pattern(file, policy, matches)
    return findings


@dataclass(frozen=True)
class _PolicyMatches:
    vhosts_by_pattern: dict[str, list[str]]
    """The vhosts in which each pattern matches a queue."""
    some_queue_lacks_policy: bool


@lru_cache(maxsize=1)  # the brokers usually have the same definitions
def _match_policies(policies: tuple[tuple[str, str], ...], queues: tuple[tuple[str, str], ...]) -> _PolicyMatches:
    """Try each distinct pattern once on each queue. A policy is a vhost and a pattern, a queue a vhost and a name."""
    policy_vhosts: dict[str, set[str]] = {}
    for vhost, text in policies:
        policy_vhosts.setdefault(text, set()).add(vhost)

    vhosts_by_pattern = {}
    without_policy = set(queues)
    for text, vhosts in policy_vhosts.items():
        pattern = compile_policy_pattern(text)  # one that cannot be compiled is assumed to match
        matching = [(vhost, name) for vhost, name in queues if pattern is None or pattern.search(name)]
        vhosts_by_pattern[text] = list(dict.fromkeys(vhost for vhost, _ in matching))
        without_policy -= {(vhost, name) for vhost, name in matching if vhost in vhosts}
    return _PolicyMatches(vhosts_by_pattern, some_queue_lacks_policy=bool(without_policy))


def _check_policy_pattern(file: ConfigFile, policy: Entry, matches: _PolicyMatches) -> Iterator[Finding]:
    if policy.get("apply-to") == "exchanges":
        return
    pattern = compile_policy_pattern(str(policy.get("pattern", "")))
    if pattern is None:
        return
    matching_vhosts = matches.vhosts_by_pattern[pattern.pattern]
    vhost = str(policy.get("vhost", ""))
    if vhost in matching_vhosts:
        return

    name = policy.get("name", "")
    text = f"policy {name}: {pattern.pattern} matches no queue defined in vhost {vhost}"
    suspect_key = "pattern"
    if matching_vhosts:
        text += f"; it would match in vhost {', '.join(matching_vhosts)}"
        suspect_key = "vhost"
    number = find_entry_line(file, "policies", policy, suspect_key)
    yield make_finding(file, number, text, "rabbitmq.com/docs/parameters")
