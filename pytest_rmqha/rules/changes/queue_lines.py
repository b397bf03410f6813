"""Finds the changed lines that give a queue other settings or other routes."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from pytest_rmqha.deployment.copy.site_settings import QUORUM_SIZE_KEY
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import get_name
from pytest_rmqha.formats.definitions.definitions import Definitions, Entry, find_entry_line, read_definitions
from pytest_rmqha.model.queues.changes import DEAD_LETTERS, REPLICAS, SOURCE, TYPE, UNROUTABLE, CitedLine
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues
from pytest_rmqha.rules.engine.entries import DefinedEntry

SECTIONS = ("vhosts", "queues", "exchanges", "policies", "parameters", "bindings")
DEFAULT_TYPE_KEY = "default_queue_type"
BROKER_KEYS = {TYPE: DEFAULT_TYPE_KEY, REPLICAS: QUORUM_SIZE_KEY}
"""The key of rabbitmq.conf that has the default of a setting."""


class _EntryId(NamedTuple):
    """Identifies an entry in both versions of the definitions. A binding has no name, so its content does."""

    section: str
    vhost: str
    name: str


class QueueLines:
    """The lines in which two stacks differ, by the queues that they concern."""

    def __init__(self, deployed: EffectiveQueues, tested: EffectiveQueues) -> None:
        self._deployed = deployed
        self._tested = tested
        self._lines: dict[_EntryId, list[CitedLine]] = {}
        self._bindings_by_source: dict[_EntryId, list[Entry]] = defaultdict(list)
        self._bindings_by_queue: dict[_EntryId, list[Entry]] = defaultdict(list)

        old_entries = _index_entries(deployed.stack.definitions)
        new_entries = _index_entries(tested.stack.definitions)
        self._new_entries = new_entries
        for entry_id, defined in (old_entries | new_entries).items():
            lines = _cite_differences(old_entries.get(entry_id), new_entries.get(entry_id))
            self._lines[entry_id] = lines
            if lines and entry_id.section == "bindings":
                self._index_binding(entry_id.vhost, defined.entry)

    def _index_binding(self, vhost: str, binding: Entry) -> None:
        self._bindings_by_source[_EntryId("exchanges", vhost, str(binding.get("source")))].append(binding)
        if binding.get("destination_type") == "queue":
            self._bindings_by_queue[_EntryId("queues", vhost, str(binding.get("destination")))].append(binding)

    def cite_declaration(self, queue: Queue) -> list[CitedLine]:
        return self._lines[_identify_queue(queue)]

    def cite_settings(self, queue: Queue, settings: Collection[str]) -> list[CitedLine]:
        """Return the lines that change these settings of a queue that both stacks have."""
        entry_ids: list[_EntryId] = []
        for stack in (self._deployed, self._tested):
            if not set(settings) <= {SOURCE, UNROUTABLE}:
                entry_ids += _list_setting_entries(stack, queue)
            if DEAD_LETTERS in settings:
                entry_ids += self._list_dead_letter_entries(stack, queue)
            if UNROUTABLE in settings:
                entry_ids += _list_alternate_entries(stack, queue)
        if SOURCE in settings or UNROUTABLE in settings:
            bindings = self._bindings_by_queue[_identify_queue(queue)]
            entry_ids += [_identify("bindings", binding) for binding in bindings]
        if TYPE in settings:
            entry_ids.append(_identify("vhosts", {"name": queue.vhost}))

        lines = []
        for entry_id in entry_ids:
            lines += self._lines.get(entry_id, [])
        for setting, key in BROKER_KEYS.items():
            if setting in settings:
                lines += self._cite_broker_setting(key)
        return lines

    def locate_change(self, queue: Queue, settings: Collection[str]) -> CitedLine:
        """Return the first of those lines that is in the queue's file under test, or else the queue's own line."""
        own_line = _cite_key(self._new_entries[_identify_queue(queue)], "name")
        lines = [line for line in self.cite_settings(queue, settings) if line.file == own_line.file]
        return lines[0] if lines else own_line

    def _list_dead_letter_entries(self, stack: EffectiveQueues, queue: Queue) -> Iterator[_EntryId]:
        """Yield the exchanges and the changed bindings on the way of its dead letters, and the queues at the end."""
        reach = stack.trace_dead_letters(queue)
        destinations = reach.exchanges | {receiver.name for receiver in reach.queues}
        for name in reach.exchanges:
            exchange = _EntryId("exchanges", queue.vhost, name)
            yield exchange
            for binding in self._bindings_by_source[exchange]:
                if str(binding.get("destination")) in destinations:
                    yield _identify("bindings", binding)
        for receiver in reach.queues:
            if receiver not in self._deployed.declared or receiver not in self._tested.declared:
                yield _identify_queue(receiver)

    def _cite_broker_setting(self, key: str) -> list[CitedLine]:
        old_settings = [broker.values[key] for broker in self._deployed.stack.brokers if key in broker.values]
        new_settings = [broker.values[key] for broker in self._tested.stack.brokers if key in broker.values]
        if {setting.value for setting in old_settings} == {setting.value for setting in new_settings}:
            return []
        return [_cite(setting.file, setting.line) for setting in new_settings or old_settings]


def _list_setting_entries(stack: EffectiveQueues, queue: Queue) -> list[_EntryId]:
    declared = stack.declared[queue]
    entry_ids = [_identify_queue(queue), _EntryId("parameters", queue.vhost, declared.operator_policy)]
    return entry_ids + [_identify("policies", policy) for policy in declared.candidates]


def _list_alternate_entries(stack: EffectiveQueues, queue: Queue) -> Iterator[_EntryId]:
    for alternate in stack.list_alternates(queue):
        yield _EntryId("exchanges", queue.vhost, alternate.exchange)
        yield from (_identify("policies", policy) for policy in alternate.policies)


def _identify_queue(queue: Queue) -> _EntryId:
    return _EntryId("queues", queue.vhost, queue.name)


def _identify(section: str, entry: Entry) -> _EntryId:
    vhost, name = get_name(entry)
    if section == "bindings":
        name = json.dumps(entry, sort_keys=True)
    return _EntryId(section, vhost, name)


def _index_entries(definitions: Definitions) -> dict[_EntryId, DefinedEntry]:
    entries = {}
    for file in definitions.files:
        for section in SECTIONS:
            for entry in read_definitions(file).get(section, []):
                if section != "parameters" or entry.get("component") == "operator_policy":
                    entries[_identify(section, entry)] = DefinedEntry(file, section, entry)
    return entries


def _cite_differences(old: DefinedEntry | None, new: DefinedEntry | None) -> list[CitedLine]:
    """Return the lines of the keys that differ, or one line for an entry that was added or removed."""
    if old is None or new is None:
        return [_cite_key(defined, "name") for defined in (old, new) if defined]
    if old.entry == new.entry:
        return []
    old_values = _flatten(old.entry)
    new_values = _flatten(new.entry)
    lines = [_cite_key(new, key) for key, value in new_values.items() if old_values.get(key) != value]
    return lines + [_cite_key(old, key) for key in old_values if key not in new_values]


def _flatten(entry: Entry) -> dict[str, Any]:
    """Return the fields of an entry together with those of the objects within it, such as its arguments."""
    values = {}
    pending = [entry]
    while pending:
        for key, value in pending.pop().items():
            if isinstance(value, dict):
                pending.append(value)
            else:
                values[key] = value
    return values


def _cite_key(defined: DefinedEntry, key: str) -> CitedLine:
    return _cite(defined.file, find_entry_line(defined.file, defined.section, defined.entry, key))


def _cite(file: ConfigFile, line: int) -> CitedLine:
    source, number = file.place(line)
    return CitedLine(str(source.origin), number)
