"""Finds the queues that stay, and protect their messages less. ``cut_routes`` has the lost dead-letter routes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE
from pytest_rmqha.formats.definitions.declared_queues import (
    DeclaredQueue,
    EntryName,
    get_name,
    resolve_entries,
    resolve_queues,
)
from pytest_rmqha.formats.definitions.definitions import Entry, get_default_type
from pytest_rmqha.formats.definitions.permissions import get_pattern
from pytest_rmqha.formats.definitions.users import get_tags
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.example_names import list_examples
from pytest_rmqha.model.queues.queue import Queue, quote_name
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.changes.definitions.broker_fed import is_delay_queue
from pytest_rmqha.rules.changes.definitions.default_types import is_weaker, map_default_types
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.definitions.weakenings import RunningQueue, Weakening, list_weakenings
from pytest_rmqha.rules.changes.revision import quote_line
from pytest_rmqha.rules.changes.subjects import name_all
from pytest_rmqha.rules.engine.stack_check import match_configuration

_TYPES_BY_TARGET = {"classic_queues": "classic", "quorum_queues": "quorum", "streams": "stream"}


class _Change(NamedTuple):
    """One queue before and after the change. After it, a transient one is None."""

    old: DeclaredQueue
    new: DeclaredQueue | None


def compare_protections(old: Defined, new: Defined) -> Iterator[Loss]:
    """Yield one loss for all queues of a vhost that undergo the same change."""

    @cache
    def list_new_defects(rule: str) -> set[str]:
        return _list_defects(rule, new) - _list_defects(rule, old)

    changes: dict[tuple[str, Weakening], dict[str, _Change]] = defaultdict(dict)
    for change in _list_changes(old, new):
        queue = change.old.queue
        for weakening in _list_weakenings(change, old, new):
            if not any(str(queue) in list_new_defects(rule) for rule in weakening.rules):
                changes[queue.vhost, weakening][queue.name] = change

    for (vhost, weakening), by_name in changes.items():
        first = by_name[min(by_name)]
        names = sorted(map(quote_name, by_name))
        place = f"in vhost {quote_name(vhost)}"
        queues = f"queue {names[0]}" if len(names) == 1 else f"each of the queues {format_list(names)}"
        if get_name(first.old.entry) not in old.queues:
            queues = f"a queue that a client declares with a name such as {names[0]}"
        setting = weakening.label or weakening.key
        yield Loss(
            subject=f"{setting} of queue {name_all(by_name)} {place}: {weakening.before} -> {weakening.after}",
            text=f"{queues} {place} {weakening.effect}",
            example=weakening.example,
            before=cite_setting(old, first.old, weakening.key),
            after=_cite_new_setting(new, first, weakening.key),
        )


def _list_defects(rule: str, side: Defined) -> set[str]:
    matches = match_configuration([RULES_BY_ID[rule]], side.revision.files, side.revision.series)
    return {match.subject for match in matches if match.kind is FindingKind.DEFECT}


def _list_changes(old: Defined, new: Defined) -> Iterator[_Change]:
    """Yield each queue that stays, once for each of the new policies among which the broker may choose."""
    examples = _make_example_queues(old, new)
    old_queues = resolve_queues(old.definitions) + resolve_entries(old.definitions, examples)
    new_queues = resolve_queues(new.definitions) + resolve_entries(new.definitions, examples)
    successors = {declared.queue: declared for declared in new_queues}
    for before in old_queues:
        after = successors.get(before.queue)
        if after is None:
            if get_name(before.entry) in new.queues:
                yield _Change(before, None)
            continue
        old_policies = [queue.effective_policy for queue in before.possible_queues]
        possible = [queue for queue in after.possible_queues if queue.effective_policy not in old_policies]
        if not possible:
            yield _Change(before, replace(after, queue=_keep_policy(after.queue, before.queue)))
        for queue in possible:
            yield _Change(before, replace(after, queue=queue))


def _keep_policy(queue: Queue, former: Queue) -> Queue:
    """Return the queue under its former policy, of which the broker's choice does not depend on the order in a file."""
    return replace(queue, effective_policy=former.effective_policy)


def _make_example_queues(old: Defined, new: Defined) -> list[Entry]:
    """Return queues that stand for those which clients declare.

    There is one for each policy of a vhost that has no others, and one for each user who is affected by a default type.
    """
    vhosts = (old.vhosts | {vhost for vhost, _name in old.policies}) - {vhost for vhost, _name in old.queues}
    vhosts -= old.vhosts - new.vhosts
    entries: dict[EntryName, Entry] = {}
    for policy in old.definitions.policies + new.definitions.policies:
        vhost, _name = get_name(policy)
        queue_type = _TYPES_BY_TARGET.get(str(policy.get("apply-to")))
        for name in list_examples(str(policy.get("pattern", ""))) if vhost in vhosts else ():
            entries.setdefault((vhost, name), {"vhost": vhost, "name": name, "arguments": {"x-queue-type": queue_type}})
    for vhost, name in _list_queues_of_default_type(old, new):
        entries.setdefault((vhost, name), {"vhost": vhost, "name": name})
    return [entry for name, entry in entries.items() if name not in old.queues and name not in new.queues]


def _list_queues_of_default_type(old: Defined, new: Defined) -> Iterator[EntryName]:
    """Yield names that applications may declare in the vhosts whose default type changes, and is no loss in itself."""
    old_types = map_default_types(old)
    new_types = map_default_types(new)
    changed = {vhost for vhost in old_types.keys() & new_types.keys() if old_types[vhost] != new_types[vhost]}
    changed = {vhost for vhost in changed if not is_weaker(old_types[vhost], new_types[vhost])}
    populated = {vhost for vhost, _name in old.queues}
    administrators = {name for (name,), user in old.index("users", "name").items() if _is_administrator(user.entry)}
    for (user, vhost), permission in old.index("permissions", "user", "vhost").items():
        if vhost in changed and (user not in administrators or vhost not in populated):
            yield from ((vhost, name) for name in list_examples(get_pattern(permission.entry, "configure")))


def _is_administrator(user: Entry) -> bool:
    return "administrator" in get_tags(user)


def _list_weakenings(change: _Change, old: Defined, new: Defined) -> Iterator[Weakening]:
    if change.new is None:
        yield Weakening(
            key="durable",
            before="true",
            after="false",
            effect="is no longer durable",
            example="its messages are gone after a restart of its broker",
            rules=("definitions.not-durable",),
        )
        return

    before = RunningQueue(change.old.queue, old.revision.queues)
    after = RunningQueue(change.new.queue, new.revision.queues)
    if after.queue.auto_delete and not before.queue.auto_delete:
        yield Weakening(
            key="auto_delete",
            before="false",
            after="true",
            effect="is deleted when its last consumer leaves",
            example="its messages are gone after a restart of that consumer",
        )

    is_declared = get_name(change.old.entry) in old.queues
    if not is_declared and before.dead_letters and not after.dead_letters:  # a rule reports it for a declared queue
        yield Weakening(
            key=EXCHANGE,
            before=quote_name(before.queue.setting(EXCHANGE)),
            after="none",
            effect="gets no dead-letter exchange from a policy any more",
            example="a message that a consumer rejects is dropped",
        )
    is_delaying = is_declared and after.dead_letters and is_delay_queue(before.queue, old)
    yield from list_weakenings(before, after, is_delay_queue=is_delaying)


def cite_setting(side: Defined, declared: DeclaredQueue, key: str) -> QuotedLine | None:
    """Cite the field, the argument, the policy or the operator policy that decides a setting of the queue."""
    queue = declared.queue
    entry = side.queues.get((queue.vhost, queue.name))
    if entry and key in entry.entry:
        return cite(entry, key)

    sources = [
        (entry, f"x-{key}"),
        (side.operator_policies.get((queue.vhost, declared.operator_policy)), key),
        (side.policies.get((queue.vhost, queue.policy)), key),
    ]
    stated = [(source, name) for source, name in sources if source and name in source.settings]
    for source, name in stated:
        if source.settings[name] == queue.setting(key):
            return cite(source, name)
    if declared.default_policy and (setting := declared.default_policy.find_setting(key)):
        return quote_line(setting.file, setting.line, f"{setting.key} = {setting.value}")
    return cite(*stated[0]) if stated else None


def _cite_new_setting(new: Defined, change: _Change, key: str) -> QuotedLine | None:
    """Cite the setting, or else what has displaced it: another policy or another default."""
    name = get_name(change.old.entry)
    if change.new is None:
        entry = new.queues[name]
        return cite(entry, "exclusive" if entry.entry.get("exclusive") else "durable")
    if line := cite_setting(new, change.new, key):
        return line
    queue = change.new.queue
    if queue.type != change.old.queue.type:
        return cite_setting(new, change.new, "queue-type") or _cite_default_type(new, queue.vhost)
    if queue.policy and queue.policy != change.old.queue.policy:
        return cite(new.policies[queue.vhost, queue.policy], "name")
    return None


def _cite_default_type(side: Defined, vhost: str) -> QuotedLine | None:
    entry = side.vhost_entries.get((vhost,))
    return cite(entry, "default_queue_type") if entry and get_default_type(entry.entry) else None
