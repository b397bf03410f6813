"""Finds the policies that match a running queue, but that the broker does not apply to it.

The broker reports which policy it applies, and it never applies two. Any other policy that matches is either *voided*
by a key that the queue's type does not support, or *hidden* by the applied one.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import Entry, find_entry_line, matches_queue, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.queues.effective import select_doubtful_keys
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rules.engine.remedies import SET_POLICY
from pytest_rmqha.rules.engine.subjects import name_entry

HIDDEN_POLICY = "definitions.hidden-policy"
"""The ``rule`` of the line that names the applied policy, or the hidden one if no file defines the applied one."""
VOIDED_POLICY = "definitions.voided-policy"
"""The ``rule`` of the line with the unsupported key."""


@dataclass(frozen=True)
class _Policy:
    """A policy, and the file that defines it."""

    file: ConfigFile
    entry: Entry

    @property
    def name(self) -> str:
        return str(self.entry.get("name"))

    @property
    def priority(self) -> int:
        priority = self.entry.get("priority")
        return priority if isinstance(priority, int) else 0

    @property
    def definition(self) -> Entry:
        definition = self.entry.get("definition")
        return definition if isinstance(definition, dict) else {}

    def matches(self, queue: Queue) -> bool:
        covers_type = self.entry.get("apply-to", "all") in ("all", "queues", f"{queue.type}_queues")
        return covers_type and matches_queue(self.entry, {"vhost": queue.vhost, "name": queue.name})

    def locate_key(self, key: str, why: str, fix: str, rule: str) -> Location:
        """Return the location of a field such as ``name``, or of a key of the definition."""
        value = self.entry.get(key, self.definition.get(key))
        line = find_entry_line(self.file, "policies", self.entry, key)
        text = f'"{key}": {json.dumps(value, ensure_ascii=False)}'
        return replace(locate(self.file, line, text, why, fix=fix, rule=rule), subject=name_entry("policy", self.entry))


def locate_unapplied(files: Sequence[ConfigFile], queue: Queue, key: str, values: Iterable[str] = ()) -> list[Location]:
    """Return the lines that keep a policy key from a queue that lacks it. Given ``values``, only those count."""
    if queue.type == "stream" or queue.setting(key) is not None:  # a stream neither dead-letters nor mirrors
        return []
    wanted_values = list(values)
    policies = _read_policies(files, queue.vhost)
    applied = policies.get(queue.policy)

    locations = []
    for policy in policies.values():
        if policy is applied or key not in policy.definition or not policy.matches(queue):
            continue
        if wanted_values and policy.definition[key] not in wanted_values:
            continue
        locations += _explain_unapplied(policy, applied, queue, key)
    return locations


def _read_policies(files: Sequence[ConfigFile], vhost: str) -> dict[str, _Policy]:
    """Return the vhost's policies by name. As in an import, a later one replaces an earlier one."""
    policies = {}
    for file in files:
        for entry in read_definitions(file).get("policies", []):
            if entry.get("vhost") == vhost:
                policy = _Policy(file, entry)
                policies[policy.name] = policy
    return policies


def _explain_unapplied(policy: _Policy, applied: _Policy | None, queue: Queue, key: str) -> list[Location]:
    """Return the lines that void or hide the policy, or none if the files do not explain the broker's choice."""
    if applied is not None and applied.priority > policy.priority:
        return [_locate_hiding(policy, applied, queue, key)]

    unsupported_keys = select_doubtful_keys(queue.type, policy.definition)
    if unsupported_keys:
        return [_locate_voiding(policy, name, queue, key) for name in unsupported_keys]

    is_applied_policy_unknown = bool(queue.policy) and applied is None  # a script may have set it
    has_lost_a_tie = applied is not None and applied.priority == policy.priority
    if is_applied_policy_unknown or has_lost_a_tie:
        return [_locate_hiding(policy, applied, queue, key)]
    return []


def _locate_hiding(hidden: _Policy, applied: _Policy | None, queue: Queue, key: str) -> Location:
    why = f"the broker applies only the policy {queue.policy} to {queue}, which hides the {key} of {hidden.name}"
    fix = (
        f"Only one policy applies to a queue. Combine the keys of {hidden.name} and {queue.policy} in a policy that "
        f"matches only the queues that need both, and give it a higher priority than {queue.policy}. {SET_POLICY}"
    )
    defined_policy = applied or hidden
    return defined_policy.locate_key("name", why, fix, HIDDEN_POLICY)


def _locate_voiding(policy: _Policy, unsupported_key: str, queue: Queue, key: str) -> Location:
    why = (
        f"{queue.type} queues do not support this key, so the broker ignores the whole policy {policy.name} for "
        f"{queue}, including its {key}"
    )
    fix = f"Remove {unsupported_key} from the policy {policy.name}, or give {queue.type} queues a policy without it."
    return policy.locate_key(unsupported_key, why, f"{fix} {SET_POLICY}", VOIDED_POLICY)
