"""The rule for policies that have no effect."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache

from pytest_rmqha.base.user_patterns import is_checked, select_names
from pytest_rmqha.deployment.origin import find_imported_definitions
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import group_queue_names, match_policies
from pytest_rmqha.formats.definitions.definitions import Definitions, Entry, find_entry_line, read_definitions
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import Example, policy_json
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.subjects import name_entry


@finder_rule(
    id="definitions.unused-policy",
    title="A policy applies to no queue",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source="rabbitmq.com/docs/parameters",
    message="a policy has no effect on the defined queues if it matches none in its own vhost",
    fix=f"Correct the policy's pattern or its vhost. {remedies.SET_POLICY}",
    example=Example(
        before=policy_json({"max-length": 100000}, pattern="^order$"),
        after=policy_json({"max-length": 100000}, pattern="^orders$"),
    ),
)
def find_unused_policies(context: Context) -> Iterator[Place]:
    """Yield the policies that match no defined queue.

    A policy in a vhost without queues may be meant for queues that clients declare, so it is reported only if a queue
    elsewhere has no policy.
    """
    if context.member.is_broker:
        files = tuple(dict.fromkeys(_list_definitions(context)))
        yield from _list_unused(Definitions(files, default_queue_type=None))


def _list_definitions(broker: Context) -> list[ConfigFile]:
    """Return a broker's definitions, and those that are imported after clustering, which belong to no broker."""
    files = find_imported_definitions(broker.files)
    for member_files in broker.stack.members:
        other = Context(broker.stack, member_files)
        if not other.member.is_broker:
            files += other.definition_files
    return files


@lru_cache(maxsize=1)  # the brokers usually have the same definitions
def _list_unused(definitions: Definitions) -> list[Place]:
    names_by_vhost = group_queue_names(definitions)
    covered_queues = match_policies(definitions.policies, names_by_vhost)
    some_queue_lacks_policy = len(covered_queues) < sum(map(len, names_by_vhost.values()))

    places: list[Place] = []
    for file in definitions.files:
        for policy in read_definitions(file).get("policies", []):
            if some_queue_lacks_policy or str(policy.get("vhost", "")) in names_by_vhost:
                places += _check_policy_pattern(file, policy, names_by_vhost)
    return places


def _check_policy_pattern(file: ConfigFile, policy: Entry, names_by_vhost: dict[str, set[str]]) -> Iterator[Place]:
    pattern = str(policy.get("pattern", ""))
    if policy.get("apply-to") == "exchanges" or not is_checked(pattern):
        return
    vhost = str(policy.get("vhost", ""))
    matching = select_names(pattern, names_by_vhost.get(vhost, set()))
    if matching is None or matching:
        return

    matching_vhosts = [other for other, names in names_by_vhost.items() if select_names(pattern, names)]
    name = policy.get("name", "")
    text = f"policy {name}: {pattern} matches no queue defined in vhost {vhost}"
    suspect_key = "pattern"
    if matching_vhosts:
        text += f"; it would match in vhost {', '.join(matching_vhosts)}"
        suspect_key = "vhost"
    number = find_entry_line(file, "policies", policy, suspect_key)
    yield Place(file=file, number=number, text=f"policy {name}", detail=text, subject=name_entry("policy", policy))
