"""The rule for policies that have no effect."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.examples import Example, policy_json
from pytest_rmqha.config.diagnosis.rule import FIRST, Place, finder_rule
from pytest_rmqha.config.diagnosis.subjects import name_entry
from pytest_rmqha.config.loading.origin import find_imported_definitions
from pytest_rmqha.config.rabbitmq.definitions import Definitions, Entry, find_entry_line, read_definitions
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.patterns import compile_policy_pattern


@finder_rule(
    id="definitions.unused-policy",
    title="A policy applies to no queue",
    warns=True,
    rank=FIRST,
    source="rabbitmq.com/docs/parameters",
    message="a policy has no effect on the defined queues if it matches none in its own vhost",
    fix="Correct the policy's pattern or its vhost.",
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
    if not context.member.is_broker:
        return
    bodies = {file: read_definitions(file) for file in _list_definitions(context)}
    definitions = Definitions(list(bodies.values()), default_queue_type=None)
    queues = definitions.list_entries("queues")
    vhosts_with_queues = {str(queue.get("vhost")) for queue in queues}
    matches = _match_policies(
        tuple((str(policy.get("vhost")), str(policy.get("pattern", ""))) for policy in definitions.policies),
        tuple((str(queue.get("vhost")), str(queue.get("name"))) for queue in queues),
    )

    for file, body in bodies.items():
        for policy in body.get("policies", []):
            if matches.some_queue_lacks_policy or str(policy.get("vhost", "")) in vhosts_with_queues:
                yield from _check_policy_pattern(file, policy, matches)


def _list_definitions(broker: Context) -> list[ConfigFile]:
    """Return a broker's definitions, and those that are imported after clustering, which belong to no broker."""
    files = find_imported_definitions(broker.files)
    for member_files in broker.stack.members:
        other = Context(broker.stack, member_files)
        if not other.member.is_broker:
            files += other.definition_files
    return files


@dataclass(frozen=True)
class _PolicyMatches:
    vhosts_by_pattern: dict[str, list[str]]
    """The vhosts in which each pattern matches a queue."""
    some_queue_lacks_policy: bool


@lru_cache(maxsize=1)  # the brokers usually have the same definitions
def _match_policies(policies: tuple[tuple[str, str], ...], queues: tuple[tuple[str, str], ...]) -> _PolicyMatches:
    """Try each distinct pattern once on each queue. A policy is a vhost and a pattern, a queue a vhost and a name."""
    policy_vhosts: dict[str, set[str]] = {}
    for vhost, text in policies:
        policy_vhosts.setdefault(text, set()).add(vhost)

    vhosts_by_pattern = {}
    without_policy = set(queues)
    for text, vhosts in policy_vhosts.items():
        pattern = compile_policy_pattern(text)  # one that cannot be compiled is assumed to match
        matching = [(vhost, name) for vhost, name in queues if pattern is None or pattern.search(name)]
        vhosts_by_pattern[text] = list(dict.fromkeys(vhost for vhost, _ in matching))
        without_policy -= {(vhost, name) for vhost, name in matching if vhost in vhosts}
    return _PolicyMatches(vhosts_by_pattern, some_queue_lacks_policy=bool(without_policy))


def _check_policy_pattern(file: ConfigFile, policy: Entry, matches: _PolicyMatches) -> Iterator[Place]:
    if policy.get("apply-to") == "exchanges":
        return
    pattern = compile_policy_pattern(str(policy.get("pattern", "")))
    if pattern is None:
        return
    matching_vhosts = matches.vhosts_by_pattern[pattern.pattern]
    vhost = str(policy.get("vhost", ""))
    if vhost in matching_vhosts:
        return

    name = policy.get("name", "")
    text = f"policy {name}: {pattern.pattern} matches no queue defined in vhost {vhost}"
    suspect_key = "pattern"
    if matching_vhosts:
        text += f"; it would match in vhost {', '.join(matching_vhosts)}"
        suspect_key = "vhost"
    number = find_entry_line(file, "policies", policy, suspect_key)
    yield Place(file=file, number=number, text=f"policy {name}", detail=text, subject=name_entry("policy", policy))
