"""Checks definitions for problems that prevent their import, and for policies that have no effect."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.loading.origin import Files, find_boot_definitions, find_imported_definitions
from pytest_rmqha.config.rabbitmq.broker_settings import BrokerSettings, read_settings
from pytest_rmqha.config.rabbitmq.definitions import (
    Definitions,
    check_json,
    find_entry_line,
    get_queue_type,
    matches_queue,
    parse_definitions,
    read_definitions,
)
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding, make_finding, select_errors
from pytest_rmqha.config.source.patterns import compile_policy_pattern
from pytest_rmqha.expectations.line import Line, parse_version

DEFINITIONS = "rabbit_definitions.erl"
REQUIRED_KEYS: Mapping[str, tuple[str, ...]] = {
    "users": ("name",),
    "vhosts": ("name",),
    "permissions": ("user", "vhost", "configure", "write", "read"),
    "policies": ("vhost", "name", "pattern", "definition"),
    "queues": ("vhost", "name", "durable", "auto_delete"),
    "exchanges": ("vhost", "name", "type", "durable", "auto_delete"),
    "bindings": ("vhost", "source", "destination", "destination_type", "routing_key"),
}

DEFAULTS_SINCE: Mapping[str, tuple[int, int]] = {"queues": (3, 11), "exchanges": (4, 2)}
"""From here on ``durable`` and ``auto_delete`` are optional (``add_queue_int``; ``add_exchange_int`` in 4.2.2)."""
REFUSED_WITHOUT_VHOST, VHOST_SECTIONS = (3, 13), ("queues", "exchanges", "bindings")
"""A single-vhost export is rejected at boot (``any_orphaned_in_doc``), also by later patches of 3.11 and 3.12."""
STRICT_SECTIONS = ("permissions", "policies")
"""Sections in which a missing key aborts the import, and with it the boot."""

SIZE_HINT = "cluster_formation.target_cluster_size_hint"
RAFT = ("quorum", "stream")
MAX_SHOWN = 4
_ONE_VHOST = "have no vhost, as in an export of a single vhost"


def check_definitions(files: Files, series: str = "") -> list[Finding]:
    """Report what prevents a broker of this release series from importing its definitions."""
    found = [finding for file in find_imported_definitions(files) for finding in check_importable(file, series)]
    return found if select_errors(found) else [*found, *_check_permissions(files, series)]


def check_importable(file: ConfigFile, series: str = "") -> list[Finding]:
    """Report what prevents this release series from importing a definitions file.

    RabbitMQ reads a missing key as ``undefined``, which is fatal only in some sections (rabbit_definitions.erl).
    """
    found = list(check_json(file, series))
    if select_errors(found):
        return found
    body = parse_definitions(file)
    if not isinstance(body, dict):
        return [*found, make_finding(file, 0, "expected a JSON object at the top level", DEFINITIONS, ERROR)]
    for section, needed in REQUIRED_KEYS.items():
        optional = ["durable", "auto_delete"] if parse_version(series) >= DEFAULTS_SINCE.get(section, (99, 0)) else []
        entries = body.get(section, [])
        if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
            found.append(make_finding(file, 0, f"{section}: expected a list of objects", DEFINITIONS, ERROR))
            continue
        if section in VHOST_SECTIONS and any("vhost" not in entry for entry in entries):
            found += [] if any(_ONE_VHOST in one.text for one in found) else [_report_single_vhost_export(file, series)]
            optional.append("vhost")
        severity = ERROR if section in STRICT_SECTIONS else WARNING
        for entry in entries:
            if missing := [key for key in needed if key not in entry and key not in optional]:
                name = entry.get("name", entry.get("user", "an entry"))
                text = f"{section}: {name} lacks {', '.join(missing)}"
                found.append(make_finding(file, find_entry_line(file, section, entry), text, DEFINITIONS, severity))
    users = body.get("users", [])
    return [*found, *(one for user in users if isinstance(user, dict) for one in _check_user(file, user))]


def _report_single_vhost_export(file: ConfigFile, series: str) -> Finding:
    is_refused = not parse_version(series) or parse_version(series) >= REFUSED_WITHOUT_VHOST
    text = f"queues, exchanges or bindings {_ONE_VHOST}, which cannot be imported at boot; export all vhosts"
    return make_finding(file, 0, text, DEFINITIONS, ERROR if is_refused else WARNING)


def _check_user(file: ConfigFile, user: Mapping[str, Any]) -> Iterator[Finding]:
    """Report users that ``put_user`` in rabbit_auth_backend_internal.erl rejects. A password is optional."""
    if "tags" not in user and "administrator" not in user:
        text = f'users: {user.get("name")} lacks tags; add "tags": "" for a user without any'
        yield make_finding(file, find_entry_line(file, "users", user), text, DEFINITIONS, ERROR)
    if "password" in user and "password_hash" in user:
        text = f"users: {user.get('name')} has both password and password_hash; remove one"
        yield make_finding(file, find_entry_line(file, "users", user), text, DEFINITIONS, ERROR)


def _check_permissions(files: Files, series: str) -> Iterator[Finding]:
    """Report permissions for undefined users and vhosts. A broker that loads definitions creates no defaults.

    Up to 3.9 it did create them if the management plugin loaded the definitions (``has_configured_definitions_to_load``
    in rabbit_definitions.erl).
    """
    if () < parse_version(series) < (3, 10) and "load_definitions" not in read_settings(files).values:
        return
    bodies = {file: read_definitions(file) for file in find_boot_definitions(files)}
    known = {s: {one.get("name") for body in bodies.values() for one in body.get(s, [])} for s in ("users", "vhosts")}
    for file, body in bodies.items():
        for section in ("permissions", "topic_permissions"):
            for entry in body.get(section, []):
                named = {"user": entry.get("user"), "vhost": entry.get("vhost")}
                for key in (key for key, name in named.items() if name is not None and name not in known[f"{key}s"]):
                    text = f"{section}: {key} {named[key]} is not defined under {key}s, so the import fails"
                    yield make_finding(file, find_entry_line(file, section, entry, key), text, DEFINITIONS, ERROR)


def declares_alone(settings: BrokerSettings, brokers: int) -> bool:
    """Return whether queues are declared at boot before the last broker has joined (``apply_defs``)."""
    hint = settings.values.get(SIZE_HINT)
    return (int(hint.value) if hint and hint.value.isdecimal() else 1) < brokers


def check_replicas(files: Files, brokers: int) -> Iterator[Finding]:
    """Report quorum queues and streams that are declared before the other brokers join, and so get one replica."""
    for file in find_boot_definitions(files) if declares_alone(read_settings(files), brokers) else ():
        queues = [q for q in read_definitions(file).get("queues", []) if get_queue_type(q) in RAFT]
        if queues:
            names = format_list([queue.get("name") for queue in queues], MAX_SHOWN)
            text = f"{names}: declared by the first broker before the others join, and so left with a single replica"
            number = find_entry_line(file, "queues", queues[0], "x-queue-type")
            yield make_finding(
                file, number, f"{text}; set {SIZE_HINT} = {brokers} to wait for all brokers", DEFINITIONS
            )


def check_transient(files: Files) -> Iterator[Finding]:
    """Report queues that are neither durable nor auto-delete."""
    for file in find_imported_definitions(files):
        for queue in read_definitions(file).get("queues", []):
            if queue.get("durable") is False and queue.get("auto_delete") is not True:
                number = find_entry_line(file, "queues", queue, "durable")
                text = f"queue {queue.get('name')} is not durable, so its messages are lost when its broker stops"
                yield make_finding(file, number, text, "rabbitmq.com/docs/queues")


def check_policies(files: Files, series: str, imported: ConfigFile | None = None) -> list[Finding]:
    """Report policies that match no defined queue, and mirroring keys that RabbitMQ 4.0 removed.

    ``imported`` holds the definitions imported after clustering. A policy in a vhost without queues may be meant for
    queues that clients declare, so it is reported only if a queue elsewhere has no policy.
    """
    later = [imported] if imported is not None else []
    bodies = {file: read_definitions(file) for file in (*find_imported_definitions(files), *later)}
    queues = [(str(q.get("vhost")), str(q.get("name"))) for body in bodies.values() for q in body.get("queues", [])]
    defined = Definitions(list(bodies.values()), None)
    is_each_reached = all(any(matches_queue(p, q) for p in defined.policies) for q in defined.every("queues"))
    found: list[Finding] = []
    for file, policy in ((file, policy) for file, body in bodies.items() for policy in body.get("policies", [])):
        name, vhost, pattern = (str(policy.get(key, "")) for key in ("name", "vhost", "pattern"))
        definition = policy.get("definition")
        removed = sorted(key for key in definition if key.startswith("ha-")) if isinstance(definition, dict) else []
        if removed and not Line(series).has_mirrors:
            text = f"policy {name} sets {', '.join(removed)}, but mirroring was removed in 4.0: queues are not replicated, and 4.3 does not boot"
            number = find_entry_line(file, "policies", policy, removed[0])
            found.append(make_finding(file, number, text, "RabbitMQ 4.0 release notes"))
        if not queues or policy.get("apply-to") == "exchanges":
            continue
        if is_each_reached and vhost not in (queue_vhost for queue_vhost, _ in queues):
            continue
        if (known := compile_policy_pattern(pattern)) is None:
            continue
        reached = [where for where, queue in queues if known.search(queue)]
        if vhost not in reached:
            other = f"; it would match in vhost {', '.join(dict.fromkeys(reached))}" if reached else ""
            text = f"policy {name}: {pattern} matches no queue defined in vhost {vhost}{other}"
            number = find_entry_line(file, "policies", policy, "vhost" if reached else "pattern")
            found.append(make_finding(file, number, text, "rabbitmq.com/docs/parameters"))
    return found
