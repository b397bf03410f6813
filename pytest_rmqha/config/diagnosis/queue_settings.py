"""Finds the lines of the definitions that give a running queue its settings."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.rabbitmq.definitions import Entry, find_entry_line, matches_queue, read_definitions
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.location import Location
from pytest_rmqha.queues.queue import Queue


def locate_settings(
    files: Sequence[ConfigFile], queue: Queue, keys: Sequence[str], why: str, fix: str
) -> list[Location]:
    """Return the location of each key: a field of the queue such as ``name``, or a policy key without ``x-``."""
    sources = [(file, *source) for file in files for source in _sources(file, queue)]
    return [
        locate(file, find_entry_line(file, section, entry, spelling), _quote(spelling, settings), why, fix)
        for key in keys
        for file, section, entry, settings in sources
        for spelling in (key, f"x-{key}")
        if spelling in settings
    ]


def _quote(key: str, settings: Entry) -> str:
    return json.dumps({key: settings[key]}, ensure_ascii=False)[1:-1]


def iter_policies(file: ConfigFile) -> Iterator[tuple[str, Entry, Entry]]:
    """Yield section, entry and policy. An operator policy is the value of a runtime parameter."""
    definitions = read_definitions(file)
    found = [("policies", entry, entry) for entry in definitions.get("policies", [])]
    for entry in definitions.get("parameters", []):
        if entry.get("component") == "operator_policy" and isinstance(entry.get("value"), dict):
            found.append(("parameters", entry, {**entry, **entry["value"]}))
    yield from (one for one in found if isinstance(one[2].get("definition"), dict))


def _sources(file: ConfigFile, queue: Queue) -> Iterator[tuple[str, Entry, Entry]]:
    for entry in read_definitions(file).get("queues", []):
        if (entry.get("vhost"), entry.get("name")) == (queue.vhost, queue.name):
            yield "queues", entry, {**entry, **(entry.get("arguments") or {})}
    for section, entry, policy in iter_policies(file):
        is_applied = section == "parameters" or policy.get("name") == queue.policy
        if is_applied and matches_queue(policy, {"vhost": queue.vhost, "name": queue.name}):
            yield section, entry, {k: v for k, v in policy["definition"].items() if queue.effective_policy.get(k) == v}
