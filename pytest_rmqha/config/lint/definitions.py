"""Definitions, before a broker imports them: what keeps it from doing so, and policies that do nothing. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from pytest_rmqha.config.loading.origin import Files, boot_definitions, imported_definitions
from pytest_rmqha.config.rabbitmq.broker_settings import Settings, settings_of
from pytest_rmqha.config.rabbitmq.definitions import Defined, definitions_of, line_of, parsed, reaches, unreadable
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding, about, errors
from pytest_rmqha.config.source.patterns import of_policy
from pytest_rmqha.expectations.line import Line, numbered

DEFINITIONS = "rabbit_definitions.erl"
NEEDED: Mapping[str, tuple[str, ...]] = {
    "users": ("name",),
    "vhosts": ("name",),
    "permissions": ("user", "vhost", "configure", "write", "read"),
    "policies": ("vhost", "name", "pattern", "definition"),
    "queues": ("vhost", "name", "durable", "auto_delete"),
    "exchanges": ("vhost", "name", "type", "durable", "auto_delete"),
    "bindings": ("vhost", "source", "destination", "destination_type", "routing_key"),
}

SINCE: Mapping[str, tuple[int, int]] = {"queues": (3, 11), "exchanges": (4, 2)}
"""From then on they are durable and stay where nothing is said of it (``add_queue_int``; ``add_exchange_int`` of v4.2.2)."""
REFUSED_WITHOUT_VHOST, OF_A_VHOST = (3, 13), ("queues", "exchanges", "bindings")
"""``any_orphaned_in_doc``: an export of one vhost names none, and a broker that boots refuses it. 3.11 and 3.12 began to on the way."""
INCOMPLETE = ("permissions", "policies")
"""Of these every key is needed: what lacks ends the import, and with it the broker."""

SIZE_HINT = "cluster_formation.target_cluster_size_hint"
RAFT = ("quorum", "stream")
MOST = 4


def definitions_said(files: Files, line: str = "") -> list[Finding]:
    """What keeps a broker of that line from importing the definitions that its settings name."""
    found = [finding for file in imported_definitions(files) for finding in importable(file, line)]
    return found if errors(found) else [*found, *_unknown_names(files, line)]


def importable(file: ConfigFile, line: str = "") -> list[Finding]:
    """What keeps definitions from being imported by a RabbitMQ of that line; a key that lacks is a warning.

    A broker takes a key that isn't there as ``undefined``; what that leads to depends on the key (rabbit_definitions.erl).
    """
    found = list(unreadable(file, line))
    if errors(found):
        return found
    body = parsed(file)
    if not isinstance(body, dict):
        return [*found, about(file, 0, "a JSON object was expected at the top", DEFINITIONS, ERROR)]
    for section, needed in NEEDED.items():
        usual = ["durable", "auto_delete"] if numbered(line) >= SINCE.get(section, (99, 0)) else []
        entries = body.get(section, [])
        if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
            found.append(about(file, 0, f"{section}: a list of objects was expected", DEFINITIONS, ERROR))
            continue
        if section in OF_A_VHOST and any("vhost" not in entry for entry in entries):
            found += [] if any(_ONE_VHOST in one.text for one in found) else [_of_one_vhost(file, line)]
            usual.append("vhost")
        severity = ERROR if section in INCOMPLETE else WARNING
        for entry in entries:
            if lacking := [key for key in needed if key not in entry and key not in usual]:
                name = entry.get("name", entry.get("user", "one of them"))
                text = f"{section}: {name}: without {', '.join(lacking)}"
                found.append(about(file, line_of(file, section, entry), text, DEFINITIONS, severity))
    users = body.get("users", [])
    return [*found, *(one for user in users if isinstance(user, dict) for one in _refused_user(file, user))]


_ONE_VHOST = "name no vhost, as in the export of a single one"


def _of_one_vhost(file: ConfigFile, line: str) -> Finding:
    is_refused = not numbered(line) or numbered(line) >= REFUSED_WITHOUT_VHOST
    text = f"queues, exchanges or bindings {_ONE_VHOST}: a broker that boots can't import it; export all definitions"
    return about(file, 0, text, DEFINITIONS, ERROR if is_refused else WARNING)


def _refused_user(file: ConfigFile, user: Mapping[str, Any]) -> Iterator[Finding]:
    """``put_user`` in rabbit_auth_backend_internal.erl. One without a password is fine: it comes with a certificate."""
    if "tags" not in user and "administrator" not in user:
        text = f'users: {user.get("name")}: without tags; "tags": "" gives it none'
        yield about(file, line_of(file, "users", user), text, DEFINITIONS, ERROR)
    if "password" in user and "password_hash" in user:
        text = f"users: {user.get('name')}: has both password and password_hash; leave one"
        yield about(file, line_of(file, "users", user), text, DEFINITIONS, ERROR)


def _unknown_names(files: Files, line: str) -> Iterator[Finding]:
    """Users and vhosts that are named and declared nowhere: a broker that has definitions to load makes no default ones.

    Until 3.9 it made them where the management was to load these (``has_configured_definitions_to_load`` in rabbit_definitions.erl).
    """
    if () < numbered(line) < (3, 10) and "load_definitions" not in settings_of(files).values:
        return
    bodies = {file: definitions_of(file) for file in boot_definitions(files)}
    known = {s: {one.get("name") for body in bodies.values() for one in body.get(s, [])} for s in ("users", "vhosts")}
    for file, body in bodies.items():
        for section in ("permissions", "topic_permissions"):
            for entry in body.get(section, []):
                named = {"user": entry.get("user"), "vhost": entry.get("vhost")}
                for key in (key for key, name in named.items() if name is not None and name not in known[f"{key}s"]):
                    text = f"{section}: {key} {named[key]} is not among the {key}s of the definitions: the import fails"
                    yield about(file, line_of(file, section, entry, key), text, DEFINITIONS, ERROR)


def declares_alone(settings: Settings, brokers: int) -> bool:
    """Whether a broker that boots first declares the queues of its definitions, and not the last one (``apply_defs``)."""
    hint = settings.values.get(SIZE_HINT)
    return (int(hint.value) if hint and hint.value.isdecimal() else 1) < brokers


def replicas_said(files: Files, brokers: int) -> Iterator[Finding]:
    """Queues that get their members when they are declared, and are declared before the other brokers are there."""
    for file in boot_definitions(files) if declares_alone(settings_of(files), brokers) else ():
        queues = [q for q in definitions_of(file).get("queues", []) if _type_of(q) in RAFT]
        if queues:
            names = ", ".join(str(queue.get("name")) for queue in queues[:MOST])
            more = f" and {len(queues) - MOST} more" if len(queues) > MOST else ""
            text = f"{names}{more}: declared by the first broker while it is alone, and left with a single replica"
            number = line_of(file, "queues", queues[0], "x-queue-type")
            yield about(file, number, f"{text}; {SIZE_HINT} = {brokers} lets the last one declare them", DEFINITIONS)


def fleeting_said(files: Files) -> Iterator[Finding]:
    """Queues that somebody declares for good and that are not durable."""
    for file in imported_definitions(files):
        for queue in definitions_of(file).get("queues", []):
            if queue.get("durable") is False and queue.get("auto_delete") is not True:
                number = line_of(file, "queues", queue, "durable")
                text = f"queue {queue.get('name')} is not durable: its messages are gone when its broker stops"
                yield about(file, number, text, "rabbitmq.com/docs/queues")


def _type_of(queue: Mapping[str, object]) -> object:
    arguments = queue.get("arguments")
    return arguments.get("x-queue-type") if isinstance(arguments, dict) else None


def policies_said(files: Files, line: str, imported: ConfigFile | None = None) -> list[Finding]:
    """Policies that reach no queue of the same definitions, and keys that 4.0 removed together with mirroring.

    ``imported``: what is imported besides, once the cluster has formed. A policy of a vhost without queues may wait for those
    that clients declare, unless queues elsewhere are without a policy.
    """
    later = [imported] if imported is not None else []
    bodies = {file: definitions_of(file) for file in (*imported_definitions(files), *later)}
    queues = [(str(q.get("vhost")), str(q.get("name"))) for body in bodies.values() for q in body.get("queues", [])]
    defined = Defined(list(bodies.values()), None)
    is_each_reached = all(any(reaches(p, q) for p in defined.policies) for q in defined.every("queues"))
    found: list[Finding] = []
    for file, policy in ((file, policy) for file, body in bodies.items() for policy in body.get("policies", [])):
        name, vhost, pattern = (str(policy.get(key, "")) for key in ("name", "vhost", "pattern"))
        definition = policy.get("definition")
        gone = sorted(key for key in definition if key.startswith("ha-")) if isinstance(definition, dict) else []
        if gone and not Line(line).has_mirrors:
            text = f"policy {name}: {', '.join(gone)} were removed in 4.0: they make no copy, and 4.3 does not boot with them"
            found.append(about(file, line_of(file, "policies", policy, gone[0]), text, "RabbitMQ 4.0 release notes"))
        if not queues or policy.get("apply-to") == "exchanges":
            continue
        if is_each_reached and vhost not in (its for its, _ in queues):
            continue
        if (known := of_policy(pattern)) is None:
            continue
        reached = [where for where, queue in queues if known.search(queue)]
        if vhost not in reached:
            other = f"; in vhost {', '.join(dict.fromkeys(reached))} it would match" if reached else ""
            text = f"policy {name}: {pattern} matches none of the queues of vhost {vhost} here{other}"
            number = line_of(file, "policies", policy, "vhost" if reached else "pattern")
            found.append(about(file, number, text, "rabbitmq.com/docs/parameters"))
    return found
