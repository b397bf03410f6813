"""Lists the entries of a member's definitions, and makes the places at which rules report them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue, get_name, get_object
from pytest_rmqha.formats.definitions.definitions import Entry, find_entry_line, read_definitions
from pytest_rmqha.formats.rabbitmq.default_policies import DefaultPolicy, read_default_policies
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import Certainty, Place
from pytest_rmqha.rules.engine.subjects import name_entry

_KINDS = {
    "queues": "queue",
    "exchanges": "exchange",
    "policies": "policy",
    "parameters": "operator policy",
    "users": "user",
    "bindings": "binding",
}


@dataclass(frozen=True)
class DefinedEntry:
    """An entry, and where it is defined."""

    file: ConfigFile
    section: str
    entry: Entry

    @property
    def subject(self) -> str:
        return name_entry(_KINDS[self.section], self.entry)

    @property
    def settings(self) -> Entry:
        """The definition of a policy or an operator policy, or else the arguments."""
        if self.section == "parameters":
            return get_object(get_object(self.entry, "value"), "definition")
        return get_object(self.entry, "definition" if self.section == "policies" else "arguments")

    def place(self, key: str, detail: str = "", *, at_most: Certainty = Certainty.FATAL, depends_on: str = "") -> Place:
        """Return the place of one of its fields or settings. A list or an object is quoted by its key alone."""
        value = self.entry.get(key, self.settings.get(key))
        return Place(
            file=self.file,
            number=find_entry_line(self.file, self.section, self.entry, key),
            text=f'"{key}"' if isinstance(value, list | dict) else quote_member(key, value),
            detail=detail,
            at_most=at_most,
            subject=self.subject,
            depends_on=depends_on,
        )

    def list_queues(self, context: Context) -> list[DeclaredQueue]:
        """Return the declared durable queues that get its settings."""
        return context.stack.queues_by_source.get((self.section, *get_name(self.entry)), [])


@dataclass(frozen=True)
class DefaultPolicyEntry(DefinedEntry):
    """An operator policy that ``default_policies`` gives to new vhosts. Its lines are in the broker's settings."""

    policy: DefaultPolicy

    @property
    def subject(self) -> str:
        return f"default operator policy {quote_name(self.policy.name)}"

    @property
    def settings(self) -> Entry:
        return self.policy.definition

    def place(self, key: str, detail: str = "", *, at_most: Certainty = Certainty.FATAL, depends_on: str = "") -> Place:
        setting = self.policy.find_setting(key) or self.policy.settings[0]
        return replace(Place.at_setting(setting, detail, at_most=at_most), subject=self.subject, depends_on=depends_on)

    def list_queues(self, context: Context) -> list[DeclaredQueue]:
        queues = [declared for declared in context.stack.queues if declared.default_policy]
        return [declared for declared in queues if declared.operator_policy == self.policy.name]


def list_default_policies(context: Context) -> Iterator[DefinedEntry]:
    """Yield the default operator policies in the member's settings."""
    for policy in read_default_policies([context.settings]):
        yield DefaultPolicyEntry(file=policy.settings[0].file, section="parameters", entry={}, policy=policy)


def list_defined(context: Context, *sections: str) -> Iterator[DefinedEntry]:
    """Yield the entries of these sections in the member's definitions."""
    for file in dict.fromkeys(context.definition_files):
        body = read_definitions(file)
        for section in sections:
            for entry in body.get(section, []):
                yield DefinedEntry(file, section, entry)


def quote_member(key: str, value: object) -> str:
    return f'"{key}": {json.dumps(value, ensure_ascii=False)}'


def find_policy_doubt(declared: DeclaredQueue, context: Context) -> str:
    """Return what keeps the files from showing the queue's policy, or an empty string."""
    if context.stack.may_have_further_policies:
        return "the policies that your scripts or jobs set"
    return "" if declared.is_settled else "which of the policies the broker applies"
