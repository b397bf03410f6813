"""Finds what prevents a release series from importing a definitions file.

One problem can hide the others, so they are found together. ``importing.py`` has a rule for each kind.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import StrEnum
from functools import lru_cache
from typing import Any

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import Entry, find_entry_line, parse_definitions, parse_json
from pytest_rmqha.model import releases
from pytest_rmqha.rules.engine.rule import WHOLE_FILE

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


class ImportDefect(StrEnum):
    """A kind of problem. Its value is the id of its rule."""

    WRONG_ENCODING = "definitions.wrong-encoding"
    INVALID_JSON = "definitions.invalid-json"
    LENIENT_JSON = "definitions.lenient-json"
    WRONG_STRUCTURE = "definitions.wrong-structure"
    SINGLE_VHOST_EXPORT = "definitions.single-vhost-export"
    MISSING_KEY = "definitions.missing-key"
    TWO_PASSWORDS = "definitions.two-passwords"


@dataclass(frozen=True)
class ImportProblem:
    defect: ImportDefect
    line: int
    text: str
    _: KW_ONLY
    is_fatal: bool = True  # otherwise this release series still imports the file


@lru_cache(maxsize=8)  # each rule asks for each broker, and the brokers usually have the same definitions
def list_import_problems(file: ConfigFile, series: str) -> tuple[ImportProblem, ...]:
    """Return the problems of a file on a release series. An unknown series is treated as a recent one."""
    problems = list(_check_json(file, series))
    if not any(problem.is_fatal for problem in problems):
        problems += _check_body(file, series)
    return tuple(problems)


def _check_json(file: ConfigFile, series: str) -> Iterator[ImportProblem]:
    is_strict = not releases.STRICT_JSON.is_missing_from(series)

    encoding = json.detect_encoding(file.content)
    if encoding not in ("utf-8", "utf-8-sig"):
        text = f"the file is encoded in {encoding.upper()}, but RabbitMQ reads only UTF-8; save it as UTF-8"
        yield ImportProblem(ImportDefect.WRONG_ENCODING, 1, text)
        return
    if encoding == "utf-8-sig" and releases.BOM_ACCEPTED.is_missing_from(series):
        text = "begins with a byte order mark (BOM), which RabbitMQ 3.11 to 4.2.4 reject; save it as UTF-8 without BOM"
        is_fatal = is_strict and not releases.BOM_ACCEPTED_BY_LATE_PATCHES.is_in(series)
        yield ImportProblem(ImportDefect.WRONG_ENCODING, 1, text, is_fatal=is_fatal)

    yield from _check_utf8(file, is_strict)
    yield from _check_syntax(file, is_strict)


def _check_utf8(file: ConfigFile, is_strict: bool) -> Iterator[ImportProblem]:
    try:
        file.content.decode()
    except UnicodeDecodeError as error:
        line = file.content.count(b"\n", 0, error.start) + 1
        reason = f"invalid UTF-8: {error.reason} at byte {error.start}"
        text = f"{reason}; RabbitMQ up to 3.10 substitutes \ufffd, and later versions reject the file"
        yield ImportProblem(ImportDefect.WRONG_ENCODING, line, text, is_fatal=is_strict)


def _check_syntax(file: ConfigFile, is_strict: bool) -> Iterator[ImportProblem]:
    try:
        parse_json(file.text)
    except json.JSONDecodeError as error:
        reason = f"invalid JSON: {error.msg} (column {error.colno})"
        if not is_strict and _is_accepted_by_jsx(file):
            text = f"{reason}; RabbitMQ up to 3.10 still imports it, but 3.11 and later do not"
            yield ImportProblem(ImportDefect.LENIENT_JSON, error.lineno, text, is_fatal=False)
        else:
            yield ImportProblem(ImportDefect.INVALID_JSON, error.lineno, reason)


def _is_accepted_by_jsx(file: ConfigFile) -> bool:
    try:
        parse_definitions(file)
    except ValueError:
        return False
    return True


def _check_body(file: ConfigFile, series: str) -> Iterator[ImportProblem]:
    body = parse_definitions(file)
    if not isinstance(body, dict):
        yield ImportProblem(ImportDefect.WRONG_STRUCTURE, WHOLE_FILE, "expected a JSON object at the top level")
        return

    yield from _check_sections(file, body, series)
    users = body.get("users")
    if not isinstance(users, list):  # absent, or reported above
        return
    for user in users:
        if isinstance(user, dict):
            yield from _check_user(file, user)


def _check_sections(file: ConfigFile, body: Mapping[str, Any], series: str) -> Iterator[ImportProblem]:
    has_reported_export = False
    for section in REQUIRED_KEYS:
        entries = body.get(section, [])
        if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
            yield ImportProblem(ImportDefect.WRONG_STRUCTURE, WHOLE_FILE, f"{section}: expected a list of objects")
            continue
        lacks_vhost = section in VHOST_SECTIONS and any("vhost" not in entry for entry in entries)
        if lacks_vhost and not has_reported_export:
            yield _report_single_vhost_export(series)
            has_reported_export = True
        yield from _check_required_keys(file, section, entries, series)


def _check_required_keys(
    file: ConfigFile, section: str, entries: Sequence[Entry], series: str
) -> Iterator[ImportProblem]:
    """RabbitMQ reads a missing key as ``undefined``, which is fatal only in some sections (rabbit_definitions.erl)."""
    optional = []
    if section in OPTIONAL_FLAGS and OPTIONAL_FLAGS[section].is_in(series):
        optional += ["durable", "auto_delete"]
    if section in VHOST_SECTIONS:
        optional.append("vhost")  # reported once for the whole file
    required = [key for key in REQUIRED_KEYS[section] if key not in optional]

    for entry in entries:
        missing = [key for key in required if key not in entry]
        if missing:
            name = entry.get("name", entry.get("user", "an entry"))
            text = f"{section}: {name} lacks {', '.join(missing)}"
            line = find_entry_line(file, section, entry)
            yield ImportProblem(ImportDefect.MISSING_KEY, line, text, is_fatal=section in STRICT_SECTIONS)


def _report_single_vhost_export(series: str) -> ImportProblem:
    is_refused = not releases.VHOST_REQUIRED.is_missing_from(series)
    text = (
        "queues, exchanges or bindings have no vhost, as in an export of a single vhost, "
        "which cannot be imported at boot; export all vhosts"
    )
    return ImportProblem(ImportDefect.SINGLE_VHOST_EXPORT, WHOLE_FILE, text, is_fatal=is_refused)


def _check_user(file: ConfigFile, user: Mapping[str, Any]) -> Iterator[ImportProblem]:
    """Report users that ``put_user`` in rabbit_auth_backend_internal.erl rejects. A password is optional."""
    if "tags" not in user and "administrator" not in user:
        text = f'users: {user.get("name")} lacks tags; add "tags": "" for a user without any'
        yield ImportProblem(ImportDefect.MISSING_KEY, find_entry_line(file, "users", user), text)
    if "password" in user and "password_hash" in user:
        text = f"users: {user.get('name')} has both password and password_hash; remove one"
        yield ImportProblem(ImportDefect.TWO_PASSWORDS, find_entry_line(file, "users", user), text)
