"""Places the differences of the definitions. A queue counts with what it gets from policies and defaults."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import SettingDifference
from pytest_rmqha.deployment.effective.definitions import BINDING, EntryLine
from pytest_rmqha.deployment.effective.setting import Scope, Setting
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.formats.definitions.declared_queues import EntryName, build_inventory, get_name, get_object
from pytest_rmqha.formats.definitions.definitions import Entry, read_definitions
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.model.queues.plan import build_kind_key, make_plan
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.setting_changes import DECLARED
from pytest_rmqha.plan.differences.queues import EFFECTIVE
from pytest_rmqha.plan.impact.placing import Placement, place
from pytest_rmqha.rules.engine.stack_check import list_searched_members
from pytest_rmqha.rules.engine.stack_context import StackContext

_QUEUE_KEYS = (
    r"queue-(type|mode|version|(leader|master)-locator)|dead-letter-(exchange|routing-key|strategy)|message-ttl|expires"
    r"|max-(length|length-bytes|age|priority|in-memory-(length|bytes))|overflow|delivery-limit|consumer-timeout"
    r"|single-active-consumer|(quorum-)?(initial|target)-(group|cluster)-size|stream-[\w-]+-bytes"
    r"|ha-[\w-]+|alternate-exchange|federation-upstream(-set)?|delayed-retry-\w+"
)
"""The arguments and the keys of policies whose effects end at their queue."""
_POLICY_FIELDS = rf"{DECLARED}|pattern|apply-to|priority|definition\.({_QUEUE_KEYS})"
SETTINGS: Placement = {
    rf"\w+ {EFFECTIVE} .*": [],
    r"vhost (metadata\.)?default_queue_type": [Area.QUEUES],
    r"(vhost|user) limits\b.*|vhost-limits .*": [Area.CAPACITY],
    r"vhost (metadata\.)?(description|tags)": [Area.ACCESS],
    rf"user ({DECLARED}|password|password_hash|hashing_algorithm|tags)": [Area.ACCESS],
    rf"(topic )?permissions of ({DECLARED}|configure|read|write|exchange)": [Area.ACCESS],
    rf"exchange ({DECLARED}|type|durable|auto_delete|internal|arguments\.alternate-exchange)": [Area.ROUTES],
    rf"exchange {BINDING} .*": [Area.ROUTES],
    rf"queue ({DECLARED}|type|durable|auto_delete|arguments\.x-({_QUEUE_KEYS}))": [Area.TESTED_QUEUES],
    rf"policy ({_POLICY_FIELDS})": [Area.TESTED_QUEUES],
    rf"operator_policy ({_POLICY_FIELDS})|(shovel|federation-upstream(-set)?) .*": [Area.QUEUES],
}
"""A key is the kind of the object and its field. An entry that ``_needs_queue_faults`` finds has that area as well."""
_WITHOUT_EFFECT = Scope("global parameter", "internal_cluster_id")
_BUILT_IN_EXCHANGES = ("direct", "fanout", "topic", "headers")


class _Definitions:
    """The definitions of one stack, as far as a fault can tell them from others."""

    def __init__(self, files: Configuration, series: Series, agreement: AgreementTerms) -> None:
        self._files = files
        self._has_mirrors = Series(series.name).has_mirrors
        self._agreement = agreement
        self._stack = StackContext(list_searched_members(files), series)

    @cached_property
    def loaded_at_boot(self) -> set[EntryName]:
        """The queues that each boot declares again, so that they fare differently in a restart."""
        files = {file for broker in self._files.brokers.values() for file in find_boot_definitions(broker)}
        return {get_name(entry) for file in files for entry in read_definitions(file).get("queues", ())}

    @cached_property
    def queues(self) -> dict[EntryName, Queue]:
        """The durable queues, without the settings that the series ignores."""
        queues = {}
        for declared in self._stack.queues:
            policy = self.omit_ignored(declared.queue.effective_policy)
            queues[get_name(declared.entry)] = replace(declared.queue, effective_policy=policy)
        return queues

    def omit_ignored(self, policy: Entry) -> Entry:
        return {key: value for key, value in policy.items() if self._has_mirrors or not key.startswith("ha-")}

    @cached_property
    def kinds(self) -> dict[EntryName, tuple[str, bool]]:
        """The kind of each queue that the scenarios load, or for which they load another one."""
        definitions = self._stack.definitions
        inventory = build_inventory(definitions, list(self.queues.values()))
        kinds = {}
        for kind in make_plan(inventory, self._agreement.lossy_queues).kinds:
            for target in kind:
                name = target.queue.vhost, target.queue.name
                kinds[name] = build_kind_key(target), name in self.loaded_at_boot
        return kinds

    @cached_property
    def vouched_kinds(self) -> set[tuple[str, bool]]:
        """The kinds without a known failure. An entry names its queues, so a further queue would be a new failure."""
        subjects = {entry.key.subject for entry in self._agreement.known_failures if entry.key.scenario}
        failing = {kind for name, kind in self.kinds.items() if str(self.queues[name]) in subjects}
        return set(self.kinds.values()) - failing

    @cached_property
    def behaviours(self) -> dict[EntryName, object]:
        """All that decides how each declared queue fares in a fault."""
        behaviours: dict[EntryName, object] = {}
        for entry in self._stack.definitions.list_entries("queues"):
            behaviours[get_name(entry)] = _to_text(entry)
        for declared in self._stack.queues:
            name = get_name(declared.entry)
            queue = self.queues[name]
            # A policy's own definition has the lists that ``effective_policy`` lacks, such as the nodes of mirrors.
            policies = [self.omit_ignored(get_object(policy, "definition")) for policy in declared.candidates]
            settings = [queue.type, queue.auto_delete, get_object(declared.entry, "arguments"), queue.effective_policy]
            behaviours[name] = settings, [policy for policy in policies if policy], self.kinds.get(name)
        return behaviours

    @cached_property
    def applied_policies(self) -> set[EntryName]:
        return {get_name(declared.policy) for declared in self._stack.queues if declared.policy}


def place_definitions(
    differences: Sequence[SettingDifference],
    old: Configuration,
    new: Configuration,
    series: Series,
    agreement: AgreementTerms,
) -> set[Area]:
    before = _Definitions(old, series, agreement)
    after = _Definitions(new, series, agreement)
    areas: set[Area] = set()
    added_or_removed = {difference.setting.scope for difference in differences if difference.setting.key == DECLARED}
    for difference in differences:
        setting = difference.setting
        if setting.scope.kind == "vhost" and setting.scope in added_or_removed:  # its queues are placed by themselves
            areas.add(Area.ACCESS)
        elif setting.scope != _WITHOUT_EFFECT:
            areas |= place(f"{setting.scope.kind} {setting.key}", SETTINGS, otherwise=Area.OTHER_RABBITMQ)
        if _needs_queue_faults(difference.old, before) or _needs_queue_faults(difference.new, after):
            areas.add(Area.QUEUES)
    if _has_untested_queue(before, after):
        areas.add(Area.QUEUES)
    if Area.QUEUES in areas:
        areas.discard(Area.TESTED_QUEUES)
    return areas


def _needs_queue_faults(setting: Setting | None, definitions: _Definitions) -> bool:
    """Return whether a changed entry can matter in a fault, although no declared queue shows it."""
    if setting is None or not isinstance(setting.line, EntryLine):
        return False
    section = setting.line.section
    entry = setting.line.entry
    if section == "exchanges":
        may_vanish = entry.get("durable") is False or bool(entry.get("auto_delete"))
        return may_vanish or entry.get("type") not in _BUILT_IN_EXCHANGES
    if section == "policies":
        has_effect = bool(definitions.omit_ignored(get_object(entry, "definition")))
        return has_effect and get_name(entry) not in definitions.applied_policies
    # Without queues to load, the scenarios assume some in the user's vhosts.
    return section == "vhosts" and not definitions.kinds


def _has_untested_queue(before: _Definitions, after: _Definitions) -> bool:
    """Return whether a queue behaves differently now, or is new and unlike those that the deployed files have."""
    if before.kinds and not after.kinds:  # the scenarios now assume their queues
        return True
    for name, behaviour in after.behaviours.items():
        if name in before.behaviours:
            if behaviour != before.behaviours[name]:
                return True
        elif after.kinds.get(name) not in before.vouched_kinds:
            return True
    return False


def _to_text(entry: Entry) -> str:
    return json.dumps(entry, sort_keys=True)
