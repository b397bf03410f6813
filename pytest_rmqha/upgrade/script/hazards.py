"""Turns the reasons for which upgrade.sh refuses to replace queues into findings at the lines of the user's files."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.definitions.definitions import get_default_type, get_priority, get_queue_type, matches_queue
from pytest_rmqha.model.queues.effective import select_doubtful_keys
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.stack.state import NAMES, Entry
from pytest_rmqha.upgrade.corrections import plan_corrections
from pytest_rmqha.upgrade.script.plan import ScriptPlan
from pytest_rmqha.upgrade.sources import Sources

FIELD_COUNT = 5
REFUSAL = "upgrade.sh refuses to start, because messages could be lost"
EXPIRES = "expires with all its messages while it has no consumer"
AUTO_DELETES = "is deleted with all its messages when its last consumer leaves"
MIGRATE_BY_HAND = "Migrate this queue by hand, as the manual describes."
LEAVE_OUT = "Leave this out of the new definitions."
SUSPEND_EXPIRY = "Remove expires from the policy until the upgrade is over, in the cluster and in both sets of files."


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
        text = f"{REFUSAL}: {subject} {problem}"
        findings.append(UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location))
    return findings


def predict_hazards(old: Sources, new: Sources) -> Iterator[UpgradeFinding]:
    """Yield those findings of ``list_hazards`` that the files prove: a replaced queue that deletes itself."""
    queues = {
        name: definition.attributes for name, definition in old.definitions.items() if definition.section == "queues"
    }
    queue_types = {description: _find_type(old, queue) for description, queue in queues.items()}
    for replacement in plan_corrections(old, new, queue_types).replacements:
        yield from _check_lifetime(old, queues[replacement.description], "the old", MIGRATE_BY_HAND)
        if replacement.successor:
            yield from _check_lifetime(new, replacement.successor, "the new", LEAVE_OUT)


def _check_lifetime(sources: Sources, queue: Entry, subject: str, advice: str) -> Iterator[UpgradeFinding]:
    description = describe("queue", queue["vhost"], queue["name"])
    problems = []
    if "x-expires" in (queue["arguments"] or {}):
        problems.append((sources.locate_object(description, advice, key="x-expires"), EXPIRES))
    elif policy := _find_expiring_policy(sources, queue):
        problems.append((sources.locate_object(policy, SUSPEND_EXPIRY, key="expires"), EXPIRES))
    if queue.get("auto_delete") is True:
        problems.append((sources.locate_object(description, advice, key="auto_delete"), AUTO_DELETES))

    for location, problem in problems:
        yield UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, f"{REFUSAL}: {subject} {description} {problem}", location)


def _find_type(sources: Sources, queue: Entry) -> str:
    """Return the type that the queue states, or else the default of its vhost or of the brokers."""
    vhost = sources.definitions.get(NAMES["vhosts"].format(name=queue["vhost"]))
    vhost_default = get_default_type(vhost.entry) if vhost else None
    if vhost_default == "undefined":  # as in an export
        vhost_default = None
    return str(get_queue_type(queue) or vhost_default or sources.configuration.site.default_queue_type or "classic")


def _find_expiring_policy(sources: Sources, queue: Entry) -> str | None:
    """Return the description of a policy or an operator policy that is certain to make the queue expire."""
    queue_type = _find_type(sources, queue)
    if queue_type not in ("classic", "quorum"):
        return None
    matching = _find_matching_policies(sources, queue["vhost"], queue["name"], queue_type)
    for section in ("policies", "parameters"):  # one of each applies
        policies = {name: policy for name, policy in matching.items() if policy["section"] == section}
        highest = max(map(get_priority, policies.values()), default=0)
        candidates = {name: policy for name, policy in policies.items() if get_priority(policy) == highest}
        if candidates and all(_sets_expiry(policy, queue_type) for policy in candidates.values()):
            return next(iter(candidates))
    return None


def _sets_expiry(policy: Entry, queue_type: str) -> bool:
    """Return whether the policy has ``expires``, and no other key for which a broker may pass over it."""
    keys = set(policy.get("definition") or {})
    return "expires" in keys and not select_doubtful_keys(queue_type, keys - {"expires"})


def _find_matching_policies(sources: Sources, vhost: str, name: str, queue_type: object) -> dict[str, Entry]:
    """Return the policies and operator policies that match the queue, by their description."""
    policies = {}
    for description, definition in sources.definitions.items():
        policy = definition.attributes
        if policy.get("component") == "operator_policy" and isinstance(policy.get("value"), dict):
            policy = {**policy, **policy["value"]}
        covers_type = policy.get("apply-to", "all") in ("all", "queues", f"{queue_type}_queues")
        is_policy = isinstance(policy.get("definition"), dict)
        if is_policy and covers_type and matches_queue(policy, {"vhost": vhost, "name": name}):
            policies[description] = policy
    return policies


def _locate(sources: Sources, vhost: str, name: str, key: str, fix: str) -> Location:
    """Return the line that sets the key for the queue: its own, or else that of a policy, or else its name."""
    description = describe("queue", vhost, name)
    queue = sources.definitions.get(description)
    if queue and key in queue.entry:
        return sources.locate_object(description, fix, key=key)
    if queue and f"x-{key}" in (queue.entry.get("arguments") or {}):
        return sources.locate_object(description, fix, key=f"x-{key}")

    queue_type = (get_queue_type(queue.entry) if queue else None) or "classic"
    policies = _find_matching_policies(sources, vhost, name, queue_type)
    priorities = {name: get_priority(policy) for name, policy in policies.items() if key in policy["definition"]}
    if priorities:
        return sources.locate_object(max(priorities, key=priorities.__getitem__), fix, key=key)
    return sources.locate_object(description, fix)
