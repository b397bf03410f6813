"""Parses definitions files, locates their entries, and matches policies to queues.

RabbitMQ up to 3.10 decodes JSON with jsx, which accepts a byte order mark, comments, trailing commas, invalid UTF-8,
control characters in strings and unknown escapes such as "^amq\\.". Since 3.11 it uses thoas, which accepts none of
these (rabbit_json.erl, jsx's README). Since 4.2.5 it strips a byte order mark first (``decode/1`` in
rabbit_definitions.erl).
"""

from __future__ import annotations

import io
import json
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property, lru_cache
from itertools import accumulate
from typing import Any, NamedTuple

from pytest_rmqha.base.user_patterns import match_name
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.json_text import JsonSpan, locate_values, normalise_like_jsx
from pytest_rmqha.formats.limits import MAX_DEPTH
from pytest_rmqha.formats.rabbitmq.default_policies import DefaultPolicy

CLASSIC_QUEUE_TARGETS = ("all", "queues", "classic_queues")
"""The values of a policy's ``apply-to`` that include classic queues."""
CLASSIC = (None, "undefined", "classic", "rabbit_classic_queue")
"""The names of the classic queue type. The last is used in Erlang terms (rabbit.schema)."""
DEFAULT_SOURCE = "rmqha default policy"
"""The field of an operator policy that holds the ``DefaultPolicy`` from which it comes, if any."""
Entry = Mapping[str, Any]
"""One queue, policy, user or other object in a definitions file."""


@lru_cache(maxsize=16)
def parse_definitions(file: ConfigFile) -> Any:
    """Parse the file as the most lenient RabbitMQ does. Raise ValueError if no version accepts it.

    All callers share the result, so none may change it.
    """
    return parse_lenient_json(file.text)


def parse_lenient_json(text: str) -> Any:
    try:
        return parse_json(text)
    except ValueError:
        return parse_json(normalise_like_jsx(text), strict=False)


def parse_json(text: str, *, strict: bool = True) -> Any:
    """Raise JSONDecodeError also for deep nesting, in text that ``read_file`` has not recognised as definitions."""
    try:
        return json.loads(text, strict=strict)
    except RecursionError:
        raise json.JSONDecodeError(f"More than {MAX_DEPTH} levels of nesting", text, 0) from None


@lru_cache(maxsize=16)
def read_definitions(file: ConfigFile) -> Mapping[str, list[Mapping[str, Any]]]:
    """Return the sections of a definitions file as lists of objects, or nothing if the file is malformed."""
    try:
        body = parse_definitions(file)
    except ValueError:
        return {}
    if not isinstance(body, dict):
        return {}

    sections: dict[str, list[Entry]] = {}
    for name, entries in body.items():
        if isinstance(entries, list):
            sections[name] = [entry for entry in entries if isinstance(entry, dict)]
    return sections


def is_written_by_broker(file: ConfigFile) -> bool:
    """Return whether this is an export, which names the broker's release, as opposed to a file written by hand."""
    try:
        body = parse_definitions(file)
    except ValueError:
        return False
    return isinstance(body, dict) and ("rabbit_version" in body or "rabbitmq_version" in body)


def find_entry_line(file: ConfigFile, section: str, entry: Mapping[str, Any], key: str = "name") -> int:
    """Return the line of the entry's key, or else of the entry's start, or 0 if the entry is not in the file."""
    span = _index_entries(file, section).get(json.dumps(entry))
    if span is None:
        return 0
    member = span.find_nested(key) or span
    return find_line(file, member.start)


def find_entries_with(file: ConfigFile, section: str, line: int, member: str) -> list[Entry]:
    """Return the entries of a section that have a key and its value, such as ``"ha-mode": "all"``, on this line."""
    return _index_members(file, section).get((line, "".join(member.split())), [])


@lru_cache(maxsize=32)
def _index_members(file: ConfigFile, section: str) -> Mapping[tuple[int, str], list[Entry]]:
    """Return the entries of a section by the line and the text, without spaces, of each plain value within them."""
    text = file.text
    entries: dict[tuple[int, str], list[Entry]] = {}
    for entry in read_definitions(file).get(section, ()):
        entry_span = _index_entries(file, section).get(json.dumps(entry))
        spans = list(entry_span.children) if entry_span else []
        while spans:
            span = spans.pop()
            spans += span.children
            if not span.children:
                member = "".join(text[span.start : span.end].split())
                entries.setdefault((find_line(file, span.start), member), []).append(entry)
    return entries


def find_line(file: ConfigFile, offset: int) -> int:
    """Return the number of the line that has this character of the file's text."""
    return bisect_right(_list_line_starts(file), offset)


@lru_cache(maxsize=32)
def _index_entries(file: ConfigFile, section: str) -> Mapping[str, JsonSpan]:
    """Return the position of each entry of a section, by the entry's JSON text."""
    span = locate_values(file.text).find(section) if section in read_definitions(file) else None
    if span is None:
        return {}
    texts = map(json.dumps, parse_definitions(file)[section])
    return dict(zip(texts, span.children, strict=False))


@lru_cache(maxsize=8)
def _list_line_starts(file: ConfigFile) -> list[int]:
    lines = io.StringIO(file.text, newline="")
    return list(accumulate(map(len, lines), initial=0))


@dataclass(frozen=True)
class Definitions:
    """A stack's definitions, and what else decides how its brokers apply them."""

    files: tuple[ConfigFile, ...]
    default_queue_type: str | None
    default_policies: tuple[DefaultPolicy, ...] = ()
    release: str = ""
    """The brokers' patch release, or else their series. If neither is known, the newest is assumed."""

    def list_entries(self, section: str) -> list[Entry]:
        """Return the entries of this section in all files."""
        return [entry for file in self.files for entry in read_definitions(file).get(section, [])]

    @cached_property
    def policies(self) -> list[Entry]:
        """Return the policies, highest priority first."""
        policies = [policy for file in self.files for policy in _keep_last(read_definitions(file).get("policies", []))]
        return sorted(policies, key=get_priority, reverse=True)

    def list_operator_policies(self, vhosts: Iterable[str]) -> list[Entry]:
        """Return the operator policies, with the default ones of these vhosts that no namesake replaces."""
        policies: list[Entry] = []
        for file in self.files:
            policies += _keep_last(found.policy for found in iter_policies(file) if found.section == "parameters")
        defined = {(str(policy.get("vhost")), str(policy.get("name"))) for policy in policies}
        for vhost in vhosts:
            for default in self.default_policies:
                if (vhost, default.name) not in defined and match_name(default.vhost_pattern, vhost) is not False:
                    policies.append({**default.build_policy(vhost), DEFAULT_SOURCE: default})
        return policies


def _keep_last(policies: Iterable[Entry]) -> list[Entry]:
    """Return the policies that remain after an import, in which each replaces an earlier one of its name."""
    return list({(str(policy.get("vhost")), str(policy.get("name"))): policy for policy in policies}.values())


class DefinedPolicy(NamedTuple):
    """A policy, and the entry that holds it. An operator policy is the value of an entry in ``parameters``."""

    section: str
    entry: Entry
    policy: Entry


def iter_policies(file: ConfigFile) -> Iterator[DefinedPolicy]:
    """Yield the policies and operator policies that have a definition."""
    definitions = read_definitions(file)
    for entry in definitions.get("policies", []):
        if _has_definition(entry):
            yield DefinedPolicy("policies", entry, policy=entry)
    for entry in definitions.get("parameters", []):
        if entry.get("component") == "operator_policy" and isinstance(entry.get("value"), dict):
            policy = {**entry, **entry["value"]}
            if _has_definition(policy):
                yield DefinedPolicy("parameters", entry, policy)


def _has_definition(policy: Entry) -> bool:
    return isinstance(policy.get("definition"), dict)


def matches_queue(policy: Entry, queue: Entry) -> bool:
    """Return whether the policy matches the queue. A pattern that cannot be checked is assumed to match."""
    if policy.get("vhost") != queue.get("vhost"):
        return False
    return match_name(str(policy.get("pattern", "")), str(queue.get("name"))) is not False


def is_mirroring_policy(policy: Entry) -> bool:
    definition = policy.get("definition")
    return isinstance(definition, dict) and "ha-mode" in definition


def get_queue_type(queue: Entry) -> object:
    arguments = queue.get("arguments")
    return arguments.get("x-queue-type") if isinstance(arguments, dict) else None


def get_priority(policy: Entry) -> int:
    priority = policy.get("priority")
    return priority if isinstance(priority, int) else 0


def get_default_type(vhost: Entry) -> str | None:
    """Return the vhost's default queue type (``add_vhost`` in rabbit_definitions.erl)."""
    metadata = vhost.get("metadata")
    return metadata.get("default_queue_type") if isinstance(metadata, dict) else None
