"""Edits of the definitions. Each covers every file and entry at once, whichever of them has matched.

A change to a policy needs no decision. One to a queue does: clients must declare it in the same way, and an import
does not alter a queue that exists.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue, get_name, get_object
from pytest_rmqha.formats.definitions.definitions import (
    Entry,
    is_mirroring_policy,
    matches_queue,
    parse_definitions,
    read_definitions,
)
from pytest_rmqha.formats.editing.changes import Change, NotEditable
from pytest_rmqha.formats.editing.json_values import (
    JsonPath,
    append_entries,
    remove_children,
    replace_member,
    set_members,
)
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.rules.definitions.password_edits import draft_password
from pytest_rmqha.rules.definitions.replication import CLASSIC_ARGUMENTS, find_ignored_type
from pytest_rmqha.rules.engine.rule import Match, edit
from pytest_rmqha.rules.engine.stack_context import GUEST
from pytest_rmqha.rules.rabbitmq.edits import NEW_USER

MIRRORING = {
    "ha-mode": "all",
    "ha-sync-mode": "automatic",
    "ha-promote-on-failure": "when-synced",
    "ha-promote-on-shutdown": "when-synced",
}
MIN_QUORUM_MEMBERS = 3
MIN_MIRRORED_COPIES = 2
_LONGEST_ABSENCE_SECONDS, _ = Objectives().longest_absence
MIN_TTL_MILLISECONDS = 1000 * _LONGEST_ABSENCE_SECONDS
"""What a queue must keep while its consumers reconnect."""
DRAFTED_TTL_MILLISECONDS = 3_600_000
MAX_NAMES_PER_POLICY = 50
"""PCRE refuses a pattern of much more than 30,000 characters, and a name can have 255."""

_REDECLARE = (
    "Can every client declare it in this way? An existing one must be emptied and deleted first, while its publishers "
    "are stopped."
)
_BLOCKS_WHILE_SYNCHRONISING = "A queue serves no client while a mirror copies its backlog."


class _Item(NamedTuple):
    """An entry of the definitions, and where it is."""

    file: ConfigFile
    section: str
    index_in_section: int
    entry: Entry

    @property
    def path(self) -> JsonPath:
        return self.section, self.index_in_section

    def get_object(self, key: str) -> Entry:
        return get_object(self.entry, key)


def _list_items(files: Configuration, section: str) -> Iterator[_Item]:
    for file in files.definitions:
        if section not in read_definitions(file):
            continue
        for index, entry in enumerate(parse_definitions(file)[section]):
            if isinstance(entry, dict):
                yield _Item(file, section, index, entry)


def _list_mirroring_policies(files: Configuration) -> list[_Item]:
    return [policy for policy in _list_items(files, "policies") if is_mirroring_policy(policy.entry)]


@edit("Synchronise a new or returning mirror at once, so that it can take over.", caution=_BLOCKS_WHILE_SYNCHRONISING)
def synchronise_automatically(_: Match, files: Configuration) -> Iterator[Change]:
    for policy in _list_mirroring_policies(files):
        if policy.get_object("definition").get("ha-sync-mode") != "automatic":
            yield from set_members(policy.file, (*policy.path, "definition"), {"ha-sync-mode": "automatic"})


@edit(
    "Promote only a mirror that has all messages.",
    caution="Without such a mirror, the queue is unavailable until its leader returns.",
)
def promote_when_synchronised(_: Match, files: Configuration) -> Iterator[Change]:
    for policy in _list_items(files, "policies"):
        definition = policy.get_object("definition")
        keys = [key for key, value in definition.items() if key.startswith("ha-promote-on-") and value == "always"]
        if keys:
            yield from set_members(policy.file, (*policy.path, "definition"), dict.fromkeys(keys, "when-synced"))


@edit("Keep a second copy of each mirrored queue.", caution=_BLOCKS_WHILE_SYNCHRONISING)
def keep_two_copies(_: Match, files: Configuration) -> Iterator[Change]:
    for policy in _list_mirroring_policies(files):
        definition = policy.get_object("definition")
        copies = definition.get("ha-params")
        if definition["ha-mode"] == "exactly" and isinstance(copies, int) and copies < MIN_MIRRORED_COPIES:
            yield from set_members(policy.file, (*policy.path, "definition"), {"ha-params": MIN_MIRRORED_COPIES})


@edit(
    "Mirror the durable classic queues that have a single copy.",
    caution=f"The policy names only the queues in the definitions. {_BLOCKS_WHILE_SYNCHRONISING}",
)
def mirror_queues(match: Match, files: Configuration) -> Iterator[Change]:
    """Add policies for exactly these queues. To widen an existing one could affect other queues and exchanges."""
    unmirrored = match.context.stack.unmirrored
    if unmirrored is None:
        raise NotEditable("the definitions have no queue, so only you know which to mirror")

    queues_by_vhost: dict[str, list[DeclaredQueue]] = {}
    for declared in sorted(unmirrored, key=lambda declared: declared.queue.name):
        queues_by_vhost.setdefault(declared.queue.vhost, []).append(declared)
    files_by_vhost = _group_files(files, "queues", "vhost") | _group_files(files, "vhosts", "name")
    policies_by_file: dict[ConfigFile, list[Entry]] = {}
    for vhost, queues in sorted(queues_by_vhost.items()):
        policies = _draft_policies(vhost, queues, match.context.stack.definitions.policies)
        for file in files_by_vhost.get(vhost, ()):
            policies_by_file.setdefault(file, []).extend(policies)
    for file, policies in policies_by_file.items():
        yield from append_entries(file, "policies", policies)


def _draft_policies(vhost: str, queues: Sequence[DeclaredQueue], all_policies: Sequence[Entry]) -> list[Entry]:
    """Return a policy for the queues of each present one. Only one policy applies, so it repeats that one's keys."""
    existing = [policy for policy in all_policies if policy.get("vhost") == vhost]
    priorities = [policy["priority"] for policy in existing if isinstance(policy.get("priority"), int)]
    taken_names = {policy.get("name") for policy in existing}
    candidates = itertools.chain(["mirrored"], (f"mirrored-{number}" for number in itertools.count(2)))
    free_names = (name for name in candidates if name not in taken_names)

    groups: dict[object, list[DeclaredQueue]] = {}
    for queue in queues:
        groups.setdefault(queue.policy.get("name"), []).append(queue)
    batches = []
    for group in groups.values():
        for start in range(0, len(group), MAX_NAMES_PER_POLICY):
            batches.append(group[start : start + MAX_NAMES_PER_POLICY])

    drafts: list[Entry] = []
    for group in batches:
        names = [re.escape(declared.queue.name).replace(r"\-", "-") for declared in group]
        present_keys = get_object(group[0].policy, "definition")
        drafts.append(
            {
                "vhost": vhost,
                "name": next(free_names),
                "pattern": f"^({'|'.join(names)})$",
                "apply-to": "queues",
                "priority": max(priorities, default=0) + 1,
                "definition": {**present_keys, **MIRRORING},
            }
        )
    return drafts


def _group_files(files: Configuration, section: str, key: str) -> dict[str, set[ConfigFile]]:
    """Return the files by the values that their entries have for a key. Each broker may have a file of its own."""
    groups: dict[str, set[ConfigFile]] = {}
    for item in _list_items(files, section):
        groups.setdefault(str(item.entry.get(key)), set()).add(item.file)
    return groups


@edit(
    "Remove the mirroring keys, which this release series does not support.",
    caution="A policy without other keys is removed, so one with a lower priority may then apply.",
    question="Are these files only for RabbitMQ 4? On 3.x, the queues would lose their mirrors.",
)
def remove_mirroring(_: Match, files: Configuration) -> Iterator[Change]:
    emptied: dict[ConfigFile, list[int]] = {}
    for policy in _list_items(files, "policies"):
        definition = policy.get_object("definition")
        keys = [key for key in definition if key.startswith("ha-")]
        if keys and len(keys) == len(definition):
            emptied.setdefault(policy.file, []).append(policy.index_in_section)
        elif keys:
            yield from remove_children(policy.file, (*policy.path, "definition"), keys)
    for file, indexes in emptied.items():
        yield from remove_children(file, ("policies",), indexes)


@edit("Make the classic queues quorum queues, which are replicated.", question=_REDECLARE)
def use_quorum_queues(match: Match, files: Configuration) -> Iterator[Change]:
    unmirrored = match.context.stack.unmirrored or []
    policies = {get_name(declared.entry): declared.policy for declared in unmirrored}
    for queue in _list_items(files, "queues"):
        key = get_name(queue.entry)
        if key not in policies:
            continue
        if _read_overflow(queue, policies[key]) == "reject-publish-dlx":
            name = queue.entry.get("name")
            raise NotEditable(f"the queue {name} has reject-publish-dlx, with which a quorum queue drops messages")
        _require_no_classic_features(queue)
        yield from _set_queue_type(queue, find_ignored_type(queue.entry) or "quorum")


@edit("Give each queue the type that its definition names.", question=_REDECLARE)
def state_queue_types(_: Match, files: Configuration) -> Iterator[Change]:
    for queue in _list_items(files, "queues"):
        if meant_type := find_ignored_type(queue.entry):
            _require_no_classic_features(queue)
            yield from _set_queue_type(queue, meant_type)


def _require_no_classic_features(queue: _Item) -> None:
    if queue.entry.get("auto_delete") or not queue.get_object("arguments").keys().isdisjoint(CLASSIC_ARGUMENTS):
        raise NotEditable(f"the queue {queue.entry.get('name')} uses features that quorum queues lack")


def _set_queue_type(queue: _Item, queue_type: str) -> Iterator[Change]:
    if isinstance(queue.entry.get("arguments"), dict):
        yield from set_members(queue.file, (*queue.path, "arguments"), {"x-queue-type": queue_type})
    else:
        yield from set_members(queue.file, queue.path, {"arguments": {"x-queue-type": queue_type}})


def _read_overflow(queue: _Item, policy: Entry) -> object:
    from_policy = get_object(policy, "definition").get("overflow")
    return queue.get_object("arguments").get("x-overflow", from_policy)


@edit(
    "Give each quorum queue three members.",
    question=(
        "Can every client declare it passively? An existing queue keeps its old argument, and its size until you run "
        "'rabbitmq-queues add_member -p VHOST QUEUE NODE'."
    ),
)
def enlarge_quorum(_: Match, files: Configuration) -> Iterator[Change]:
    key = "x-quorum-initial-group-size"
    for queue in _list_items(files, "queues"):
        size = queue.get_object("arguments").get(key)
        if isinstance(size, int) and size < MIN_QUORUM_MEMBERS:
            yield from set_members(queue.file, (*queue.path, "arguments"), {key: MIN_QUORUM_MEMBERS})


@edit("Make the transient queues and exchanges durable, so that they outlive a restart.", question=_REDECLARE)
def make_durable(_: Match, files: Configuration) -> Iterator[Change]:
    for item in (*_list_items(files, "queues"), *_list_items(files, "exchanges")):
        if item.entry.get("durable") is False and item.entry.get("auto_delete") is not True:
            yield from set_members(item.file, item.path, {"durable": True})


@edit(
    "Keep messages for an hour, so that they outlast an outage of their consumers.",
    caution="An existing queue keeps its arguments until it is emptied, deleted and declared again.",
    question="Are messages of that age still wanted? If not, list the queue under lossy_queues in an agreement.",
)
def keep_messages_longer(_: Match, files: Configuration) -> Iterator[Change]:
    """Raise short TTLs, except beside a dead-letter exchange: there they set a delay, and lose nothing."""
    queues = list(_list_items(files, "queues"))
    policies = list(_list_items(files, "policies"))
    dead_lettering_queues = [queue for queue in queues if "x-dead-letter-exchange" in queue.get_object("arguments")]
    dead_lettering_policies = [
        policy for policy in policies if "dead-letter-exchange" in policy.get_object("definition")
    ]

    for queue in queues:
        has_policy = any(matches_queue(policy.entry, queue.entry) for policy in dead_lettering_policies)
        if "x-dead-letter-exchange" not in queue.get_object("arguments") and not has_policy:
            yield from _raise_ttl(queue, "arguments", "x-message-ttl")
    for policy in policies:
        has_queue = any(matches_queue(policy.entry, queue.entry) for queue in dead_lettering_queues)
        if policy not in dead_lettering_policies and not has_queue:
            yield from _raise_ttl(policy, "definition", "message-ttl")


def _raise_ttl(item: _Item, part: str, key: str) -> Iterator[Change]:
    ttl = item.get_object(part).get(key)
    if isinstance(ttl, int) and ttl < MIN_TTL_MILLISECONDS:
        yield from set_members(item.file, (*item.path, part), {key: DRAFTED_TTL_MILLISECONDS})


@edit(
    f"Replace guest with the user {NEW_USER}, which has the same rights and a random password.",
    question="Can your applications log in as that user? On an existing cluster, also delete guest by hand.",
)
def replace_guest(_: Match, files: Configuration) -> Iterator[Change]:
    users = list(_list_items(files, "users"))
    guests = [user for user in users if user.entry.get("name") == GUEST]
    if guests and any(user.entry.get("name") == NEW_USER for user in users):
        raise NotEditable(f"the user {NEW_USER} exists. Move the applications to it, and remove guest")
    for user in guests:
        yield from set_members(user.file, user.path, {"name": NEW_USER})
        key = "password_hash" if "password_hash" in user.entry else "password"
        yield from replace_member(user.file, user.path, key, "password", draft_password(NEW_USER))
    for permission in (*_list_items(files, "permissions"), *_list_items(files, "topic_permissions")):
        if guests and permission.entry.get("user") == GUEST:
            yield from set_members(permission.file, permission.path, {"user": NEW_USER})


@edit(
    "Let the users of the definitions use their vhosts.",
    question="Should each of these users have full access to each of these vhosts?",
)
def grant_permissions(_: Match, files: Configuration) -> Iterator[Change]:
    for file in files.definitions:
        body = read_definitions(file)
        users = [user["name"] for user in body.get("users", []) if user.get("name", GUEST) != GUEST]
        vhosts = [vhost["name"] for vhost in body.get("vhosts", []) if "name" in vhost]
        permitted = {permission.get("user") for permission in body.get("permissions", [])}
        if users and vhosts and permitted.isdisjoint(users):
            access = {"configure": ".*", "write": ".*", "read": ".*"}
            grants = [{"user": user, "vhost": vhost, **access} for user, vhost in itertools.product(users, vhosts)]
            yield from append_entries(file, "permissions", grants)
