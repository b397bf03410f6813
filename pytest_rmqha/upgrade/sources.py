"""Finds the lines of the user's files to which a finding refers."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import chain

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.formats.config_file import ConfigFile, find_file
from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.importers import collected, overrides
from pytest_rmqha.stack.state import NAMES, Entry, describe_entry

SETTINGS_FILES = (".conf", ".config", "enabled_plugins")
STATE_FILES = (overrides.FILE_NAME, collected.FILE_NAME)
HEALTH_CHECK = re.compile(r"\s*option\s+(?:httpchk|tcp-check|external-check)\b")  # option httpchk GET /api/...
RESERVED_PREFIX = "amq."
"""Only a broker may give a name that begins with this."""
COLLECT_AGAIN = "Once the servers no longer have this queue, collect again."
IMPORT_DEFAULTS = {"vhost": "/", "routing_key": "", "destination_type": "queue", "arguments": {}}
"""The keys that describe an entry, but that a handwritten file may omit."""


@dataclass(frozen=True)
class Definition:
    """An entry of a definitions file."""

    file: ConfigFile
    section: str
    entry: Entry

    @property
    def attributes(self) -> Entry:
        """The entry in the form that it has in a ``State``."""
        return {**IMPORT_DEFAULTS, **self.entry, "section": self.section}


class Sources:
    """An index of one configuration.

    ``definitions`` is keyed by description, like a ``State``. So is ``transient_queues``, which has the queues that
    ``rmqha collect`` has recorded in servers.yaml.
    """

    def __init__(self, configuration: Configuration) -> None:
        self.configuration = configuration
        self.definitions: dict[str, Definition] = {}
        for definition in _iter_definitions(configuration):
            try:
                description = describe_entry(definition.section, definition.attributes)
            except KeyError:  # the broker rejects an incomplete entry, and says why
                continue
            self.definitions[description] = definition

        self.transient_queues: dict[str, Entry] = {}
        self._recorded_lines: dict[str, int] = {}
        for line, queue in collected.read_transient_queues(configuration.own) if configuration.own else ():
            entry = {**queue.entry, "section": "queues"}
            if queue.name.startswith(RESERVED_PREFIX):
                entry["name"] = f"copy-of-{queue.name}"
            description = describe_entry("queues", entry)
            self.transient_queues[description] = entry
            self._recorded_lines[description] = line

    def locate_object(self, description: str, fix: str, key: str = "name") -> Location:
        """Return the line of an object's key, or of a key of its arguments or its policy definition."""
        definition = self.definitions.get(description)
        if definition is None and description in self._recorded_lines:
            file = self._read_state_file(collected.FILE_NAME)
            return locate(file, self._recorded_lines[description], description, why="", fix=f"{fix} {COLLECT_AGAIN}")
        if definition is None:
            return Location("definitions", text=f"{description} is not declared in a file", fix=fix)

        text = description
        arguments = definition.entry.get("arguments") or {}
        if key in arguments:
            text = f"{json.dumps(key)}: {json.dumps(arguments[key])}"
        line = find_entry_line(definition.file, definition.section, definition.entry, key)
        return locate(definition.file, line, text, why="", fix=fix)

    def find_setting(self, key: str, fix: str) -> Location | None:
        """Return the line that names an Erlang key or a plugin. rabbitmq.conf may write ``a_b`` as ``a.b``."""
        spellings = re.escape(key).replace("_", "[_.]")
        mention = re.compile(rf"\b{spellings}\b")
        return _find_line(self._iter_settings_files(), mention.search, fix)

    def find_health_check(self, fix: str) -> Location | None:
        """Return the line at which the first health check in HAProxy's files begins."""
        return _find_line(chain.from_iterable(self.configuration.balancers.values()), HEALTH_CHECK.match, fix)

    def find_mention(self, text: str, fix: str) -> Location | None:
        """Return the first line in the files of any member that has this text outside a comment."""
        files = chain.from_iterable(self.configuration.members.values())
        candidates = (file for file in files if text.encode() in file.content)
        return _find_line(candidates, lambda line: text in line, fix)

    def locate_cluster_state(self, word: str, fix: str) -> Location:
        """Return the line of rmqha.yaml or servers.yaml that names a store, a feature flag or a deprecated feature."""
        folder = self.configuration.own
        names = [name for name in STATE_FILES if folder and (folder / name).is_file()]
        for file in map(self._read_state_file, names):
            for number, line in enumerate(file.lines, 1):
                statement, _, _comment = line.partition("#")
                if word in statement.lower():
                    return locate_line(file, number, fix=fix)
        return self.locate_main_file(f"no line names {word}", fix)

    def locate_main_file(self, text: str, fix: str) -> Location:
        """Return rabbitmq.conf as a whole, for a finding that no line causes."""
        file = find_file(list(self._iter_settings_files()), "rabbitmq.conf")
        return Location(file.shown_path if file else "rabbitmq.conf", text=text, fix=fix)

    def _read_state_file(self, name: str) -> ConfigFile:
        assert self.configuration.own is not None
        path = self.configuration.own / name
        return ConfigFile(
            name=name, origin=path, target="", content=path.read_bytes(), mode=0, folder=self.configuration.own
        )

    def _iter_settings_files(self) -> Iterator[ConfigFile]:
        for files in self.configuration.brokers.values():
            yield from (file for file in files if file.target.endswith(SETTINGS_FILES))


def _iter_definitions(configuration: Configuration) -> Iterator[Definition]:
    for file in configuration.definitions:
        for section, entries in read_definitions(file).items():
            if section in NAMES:
                yield from (Definition(file, section, entry) for entry in entries)


def _find_line(files: Iterable[ConfigFile], matches: Callable[[str], object], fix: str) -> Location | None:
    """Return the first line that matches without its comment."""
    for file in files:
        for number, line in file.bare_lines:
            if matches(line):
                return locate_line(file, number, fix=fix)
    return None
