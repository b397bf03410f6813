"""Finds the lines of the definitions that give a running queue its settings."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import (
    Entry,
    find_entry_line,
    is_mirroring_policy,
    iter_policies,
    matches_queue,
    read_definitions,
)
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rules import catalogue
from pytest_rmqha.rules.definitions.dropping import DROPS_MESSAGES
from pytest_rmqha.rules.definitions.replication import UNMIRRORED_QUEUE
from pytest_rmqha.rules.engine.entries import DefinedEntry

DROPPING_LIMITS = ("message-ttl", "expires", "max-length", "max-length-bytes")
"""A location of one of these names the rule for them, so that ``rmqha fix`` finds its edit."""
_BLAMED_KEYS = ("name", "queue-type", "quorum-initial-group-size", *DROPPING_LIMITS)
"""The keys of a queue's own entry at which rules report."""
_NOT_SHOWN = ""
"""The fix of a location that is only compared with the suspects."""


@dataclass(frozen=True)
class _SettingsSource:
    """An entry of the definitions, and the settings that it gives the queue."""

    file: ConfigFile
    section: str
    entry: Entry
    settings: Entry

    def locate_key(self, key: str, why: str, fix: str) -> Location:
        line = find_entry_line(self.file, self.section, self.entry, key)
        json_object = json.dumps({key: self.settings[key]}, ensure_ascii=False)
        text = json_object.removeprefix("{").removesuffix("}")
        rule = DROPS_MESSAGES if key.removeprefix("x-") in DROPPING_LIMITS else ""
        subject = DefinedEntry(self.file, self.section, self.entry).subject
        return replace(locate(self.file, line, text, why, fix=fix, rule=rule), subject=subject)


def locate_settings(
    files: Sequence[ConfigFile], queue: Queue, keys: Sequence[str], why: str, fix: str
) -> list[Location]:
    """Return the location of each key: a field of the queue such as ``name``, or a policy key without ``x-``."""
    sources: list[_SettingsSource] = []
    for file in files:
        sources += _find_sources(file, queue)

    locations = []
    for key in keys:
        for source in sources:
            for spelling in (key, f"x-{key}"):
                if spelling in source.settings:
                    locations.append(source.locate_key(spelling, why, fix))
    return locations


def omit_other_queues(
    suspects: Sequence[Location], files: Sequence[ConfigFile], queues: Sequence[Queue]
) -> list[Location]:
    """Leave out the lines of the definitions that give none of these queues a setting.

    All stay if the files say nothing about the queues, because a test queue copies one of the user's policies.
    """
    own_positions: set[str] = set()
    declared_queues: set[str] = set()
    for queue in queues:
        lines = locate_settings(files, queue, [*_BLAMED_KEYS, *queue.effective_policy], why="", fix=_NOT_SHOWN)
        own_positions.update(line.position for line in lines)
        declared_queues.update(line.subject for line in lines if line.subject == str(queue))

    kept = []
    for suspect in suspects:
        is_in_definitions = suspect.rule.startswith("definitions.")
        # In an export of one line, only its name tells a queue from the others.
        names_queue = bool(declared_queues) and suspect.subject.startswith("queue ")
        is_other_queue = names_queue and suspect.subject not in declared_queues
        is_own = suspect.position in own_positions and not is_other_queue
        if not is_in_definitions or not own_positions or is_own:
            kept.append(suspect)
    return kept


def is_about_missing_policy(suspect: Location) -> bool:
    rule = catalogue.RULES_BY_ID.get(suspect.rule)
    return rule is not None and rule.cause == UNMIRRORED_QUEUE


def omit_working_policies(suspects: Sequence[Location], files: Sequence[ConfigFile]) -> list[Location]:
    """Leave out the pattern and the vhost of each policy that mirrors a declared queue: they are right for that one."""
    queues: list[Entry] = []
    for file in files:
        queues += read_definitions(file).get("queues", [])

    working = set()
    for file in files:
        for policy in read_definitions(file).get("policies", []):
            if not is_mirroring_policy(policy) or not any(matches_queue(policy, queue) for queue in queues):
                continue
            source = _SettingsSource(file=file, section="policies", entry=policy, settings=policy)
            for key in policy.keys() & {"pattern", "vhost"}:
                line = source.locate_key(key, why="", fix=_NOT_SHOWN)
                working.add((line.position, line.text))
    return [suspect for suspect in suspects if (suspect.position, suspect.text) not in working]


def _find_sources(file: ConfigFile, queue: Queue) -> Iterator[_SettingsSource]:
    """Yield the queue's own entry, and then the policies that apply to it."""
    for entry in read_definitions(file).get("queues", []):
        if entry.get("vhost") == queue.vhost and entry.get("name") == queue.name:
            arguments = entry.get("arguments") or {}
            yield _SettingsSource(file=file, section="queues", entry=entry, settings={**entry, **arguments})

    for section, entry, policy in iter_policies(file):
        is_applied = section == "parameters" or policy.get("name") == queue.policy
        if is_applied and matches_queue(policy, {"vhost": queue.vhost, "name": queue.name}):
            definition = policy["definition"]
            effective = {key: value for key, value in definition.items() if queue.effective_policy.get(key) == value}
            yield _SettingsSource(file=file, section=section, entry=entry, settings=effective)
