"""Parses definitions files, locates their entries, and matches policies to queues.

RabbitMQ up to 3.10 decodes JSON with jsx, which accepts a byte order mark, comments, trailing commas, invalid UTF-8,
control characters in strings and unknown escapes such as "^amq\\.". Since 3.11 it uses thoas, which accepts none of
these (rabbit_json.erl, jsx's README). Since 4.2.5 it strips a byte order mark first (``decode/1`` in
rabbit_definitions.erl).
"""

from __future__ import annotations

import contextlib
import json
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Any

from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding, make_finding
from pytest_rmqha.config.source.patterns import compile_policy_pattern
from pytest_rmqha.expectations.line import parse_version

STRICT_JSON_SINCE, ACCEPTS_BOM_SINCE = (3, 11), (4, 3)
SOURCE = "rabbit_json.erl"
_STRING_OR_COMMENT = re.compile(r'"(?:\\.|[^"\\])*"|//[^\n]*|/\*.*?\*/', re.DOTALL)
_STRING_OR_COMMA = re.compile(r'"(?:\\.|[^"\\])*"|,(?=\s*[\]}])', re.DOTALL)
_ESCAPE = re.compile(r'\\(?:["\\/bfnrt]|u[0-9A-Fa-f]{4})?')
_PIECE = re.compile(r'"(?:\\.|[^"\\])*"|//[^\n]*|/\*.*?\*/|[{}\[\]:\n]', re.DOTALL)
_IN_AN_ENTRY = ["{", "[", "{"]
CLASSIC = (None, "undefined", "classic", "rabbit_classic_queue")
"""The names of the classic queue type. The last is used in Erlang terms (rabbit.schema)."""
Entry = Mapping[str, Any]
"""One queue, policy, user or other object in a definitions file."""
Keys = dict[str, int]
"""The line of each key in an entry, including nested keys. The empty key marks the start of the entry."""


def parse_definitions(file: ConfigFile) -> Any:
    """Parse the file as the most lenient RabbitMQ does. Raise ValueError if no version accepts it."""
    return parse_lenient_json(file.text)


def parse_lenient_json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return json.loads(_normalise_like_jsx(text), strict=False)


def read_definitions(file: ConfigFile) -> Mapping[str, list[Mapping[str, Any]]]:
    """Return the sections of a definitions file as lists of objects, or nothing if the file is malformed."""
    try:
        body = parse_definitions(file)
    except ValueError:
        return {}
    if not isinstance(body, dict):
        return {}
    return {k: [o for o in v if isinstance(o, dict)] for k, v in body.items() if isinstance(v, list)}


def check_json(file: ConfigFile, series: str) -> Iterator[Finding]:
    """Report encoding and JSON problems for a release series. An unknown series is treated as a recent one."""
    is_lenient = () < parse_version(series) < STRICT_JSON_SINCE
    severity = WARNING if is_lenient else ERROR
    note = "RabbitMQ up to 3.10 still imports it, but 3.11 and later do not"
    encoding = json.detect_encoding(file.content)
    if encoding not in ("utf-8", "utf-8-sig"):
        text = f"the file is encoded in {encoding.upper()}, but RabbitMQ reads only UTF-8; save it as UTF-8"
        yield make_finding(file, 1, text, SOURCE, ERROR)
        return
    if encoding == "utf-8-sig" and () < parse_version(series) < ACCEPTS_BOM_SINCE:
        text = "begins with a byte order mark (BOM), which RabbitMQ 3.11 to 4.2.4 reject; save it as UTF-8 without BOM"
        yield make_finding(file, 1, text, SOURCE, WARNING if parse_version(series) == (4, 2) else severity)
    try:
        file.content.decode()
    except UnicodeDecodeError as error:
        at = file.content.count(b"\n", 0, error.start) + 1
        reason = f"invalid UTF-8: {error.reason} at byte {error.start}"
        text = f"{reason}; RabbitMQ up to 3.10 substitutes �, and later versions reject the file"
        yield make_finding(file, at, text, SOURCE, severity)
    try:
        json.loads(file.text)
    except json.JSONDecodeError as error:
        is_read = False
        with contextlib.suppress(ValueError):
            parse_definitions(file)
            is_read = is_lenient
        reason = f"invalid JSON: {error.msg} (column {error.colno})" + (f"; {note}" if is_read else "")
        yield make_finding(file, error.lineno, reason, SOURCE if is_read else "JSON", WARNING if is_read else ERROR)


def _normalise_like_jsx(text: str) -> str:
    """Remove comments and trailing commas, and keep unknown escapes literally. Line numbers are preserved."""
    bare = _STRING_OR_COMMENT.sub(lambda m: m[0] if m[0][0] == '"' else " " + "\n" * m[0].count("\n"), text)
    escaped = _ESCAPE.sub(lambda m: m[0] if len(m[0]) > 1 else r"\\", bare)
    return _STRING_OR_COMMA.sub(lambda m: m[0] if m[0][0] == '"' else "", escaped)


def find_entry_line(file: ConfigFile, section: str, entry: Mapping[str, Any], key: str = "name") -> int:
    """Return the line of the entry's key, or else of the entry's start, or 0 if the entry is not in the file."""
    keys = _index_entries(file).get((section, json.dumps(entry)), {})
    return keys.get(key, keys.get("", 0))


@lru_cache(maxsize=8)
def _index_entries(file: ConfigFile) -> Mapping[tuple[str, str], Keys]:
    found = _scan_sections("\n".join(file.lines))
    return {
        (section, json.dumps(entry)): keys
        for section, entries in read_definitions(file).items()
        for entry, keys in zip(entries, found.get(section, ()), strict=False)
    }


def _scan_sections(text: str) -> Mapping[str, list[Keys]]:
    found: dict[str, list[Keys]] = defaultdict(list)
    inside: list[str] = []
    number, section, last, last_at = 1, "", "", 0
    for piece in (match[0] for match in _PIECE.finditer(text)):
        if piece[0] == '"':
            last, last_at = piece[1:-1], number
        elif piece in ("{", "["):
            inside.append(piece)
            if inside == _IN_AN_ENTRY:
                found[section].append({"": number})
        elif piece in ("}", "]"):
            del inside[-1:]
        elif piece == ":" and len(inside) == 1:
            section, found[last] = last, []
        elif piece == ":" and inside[:3] == _IN_AN_ENTRY:
            keys = found[section][-1]
            if inside == _IN_AN_ENTRY or last not in keys:  # a top-level key wins over a nested one
                keys[last] = last_at
        number += piece.count("\n")
    return found


@dataclass(frozen=True)
class Definitions:
    """A stack's definitions. ``bodies`` has the sections of each file; ``usual_type`` is the default queue type."""

    bodies: Sequence[Mapping[str, list[Entry]]]
    usual_type: str | None

    def every(self, section: str) -> list[Entry]:
        return [entry for body in self.bodies for entry in body.get(section, [])]

    @cached_property
    def policies(self) -> list[Entry]:
        """Return the policies, highest priority first."""
        return sorted(self.every("policies"), key=_rank_policy)

    @cached_property
    def unmirrored(self) -> list[tuple[Entry, Entry | None]] | None:
        """Return each unmirrored durable classic queue with its effective policy, or None if no queues are defined."""
        default = {str(vhost.get("name")): _get_default_type(vhost) for vhost in self.every("vhosts")}
        types = [(queue, default.get(str(queue.get("vhost"))) or self.usual_type) for queue in self.every("queues")]
        queues = [queue for queue, default_type in types if _is_classic(queue, default_type)]
        policies = [one for one in self.policies if one.get("apply-to", "all") in ("all", "queues", "classic_queues")]
        reached = [(queue, next((p for p in policies if matches_queue(p, queue)), None)) for queue in queues]
        return [(q, p) for q, p in reached if p is None or not is_mirroring_policy(p)] if types else None


def matches_queue(policy: Entry, queue: Entry) -> bool:
    """Return whether the policy matches the queue. A pattern that cannot be compiled is assumed to match."""
    if policy.get("vhost") != queue.get("vhost"):
        return False
    pattern = compile_policy_pattern(str(policy.get("pattern", "")))
    return pattern is None or pattern.search(str(queue.get("name"))) is not None


def is_mirroring_policy(policy: Entry) -> bool:
    definition = policy.get("definition")
    return isinstance(definition, dict) and "ha-mode" in definition


def get_queue_type(queue: Entry) -> object:
    arguments = queue.get("arguments")
    return arguments.get("x-queue-type") if isinstance(arguments, dict) else None


def _rank_policy(policy: Entry) -> int:
    priority = policy.get("priority")
    return -priority if isinstance(priority, int) else 0


def _get_default_type(vhost: Entry) -> str | None:
    """Return the vhost's default queue type (``add_vhost`` in rabbit_definitions.erl)."""
    metadata = vhost.get("metadata")
    return metadata.get("default_queue_type") if isinstance(metadata, dict) else None


def _is_classic(queue: Entry, default: str | None) -> bool:
    """Return whether this is a durable classic queue. Queues are durable by default."""
    return bool(queue.get("durable", True)) and (get_queue_type(queue) or default) in CLASSIC
