"""Turns the reasons for which upgrade.sh refuses to replace queues into findings at the lines of the user's files."""

from __future__ import annotations

from pytest_rmqha.base.location import Location
from pytest_rmqha.config.rabbitmq.definitions import get_priority, get_queue_type, matches_queue
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.procedures.upgrade.findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.procedures.upgrade.script.plan import ScriptPlan
from pytest_rmqha.procedures.upgrade.sources import Sources

FIELD_COUNT = 5


def explain_hazards(lines: str, plan: ScriptPlan) -> list[UpgradeFinding]:
    """Return a finding for each line of the script's function ``list_hazards``, whose comment names the fields."""
    findings = []
    for line in filter(None, lines.split("\n")):
        number, side, key, advice, problem = line.split("\t", FIELD_COUNT - 1)
        replacement = plan.corrections.replacements[int(number)]
        if side == "new" and replacement.successor:
            location = _locate(Sources(plan.tested), replacement.vhost, replacement.successor["name"], key, advice)
            subject = "the new"
        else:
            location = _locate(Sources(plan.deployed), replacement.vhost, replacement.name, key, advice)
            subject = "the old"
        text = f"upgrade.sh refuses to start, because messages could be lost: {subject} {problem}"
        findings.append(UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location))
    return findings


def _locate(sources: Sources, vhost: str, name: str, key: str, fix: str) -> Location:
    """Return the line that sets the key for the queue: its own, or else that of a policy, or else its name."""
    description = describe("queue", vhost, name)
    queue = sources.definitions.get(description)
    if queue and key in queue.entry:
        return sources.locate_object(description, fix, key=key)
    if queue and f"x-{key}" in (queue.entry.get("arguments") or {}):
        return sources.locate_object(description, fix, key=f"x-{key}")

    queue_type = (get_queue_type(queue.entry) if queue else None) or "classic"
    priorities = {}
    for policy_description, definition in sources.definitions.items():
        policy = definition.attributes
        if policy.get("component") == "operator_policy" and isinstance(policy.get("value"), dict):
            policy = {**policy, **policy["value"]}
        covers_type = policy.get("apply-to", "all") in ("all", "queues", f"{queue_type}_queues")
        has_key = key in (policy.get("definition") or {})
        if covers_type and has_key and matches_queue(policy, {"vhost": vhost, "name": name}):
            priorities[policy_description] = get_priority(policy)
    if priorities:
        return sources.locate_object(max(priorities, key=priorities.__getitem__), fix, key=key)
    return sources.locate_object(description, fix)
