"""Compares the cluster before and after a step, and reports what was dropped or now means something else."""

from __future__ import annotations

import base64
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model import releases
from pytest_rmqha.model.queues.queue import Queue, describe
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.rollout.state_differences import StateDifference, list_differences
from pytest_rmqha.rules.definitions.queue_settings import locate_settings
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.state import SHOWN_VALUE, Entry, State
from pytest_rmqha.upgrade.sources import Sources

# Erlang that prints base64-encoded JSON, with one row per quorum queue: [vhost, name, limit or "undefined"].
# The limit is the one in the queue's state machine, which includes the broker's default.
LIST_DELIVERY_LIMITS = """
Limit = fun(Queue) ->
    {ok, #{machine := #{config := Config}}, _} = ra:member_overview(amqqueue:get_pid(Queue)),
    maps:get(delivery_limit, Config)
end,
Rows = [[Vhost, Name, Limit(Queue)] || Queue <- rabbit_amqqueue:list(),
        amqqueue:get_type(Queue) =:= rabbit_quorum_queue,
        {resource, Vhost, queue, Name} <- [amqqueue:get_name(Queue)]],
base64:encode(iolist_to_binary(rabbit_json:encode(Rows))).
"""


@dataclass(frozen=True)
class ClusterSnapshot:
    """The cluster between two steps."""

    state: State
    queues: Sequence[Queue]
    delivery_limits: Mapping[str, int]
    """The limit of each quorum queue that has one, by the queue's description."""


def read_delivery_limits(node: Node, queues: Sequence[Queue]) -> dict[str, int]:
    """Return the delivery limits in effect. Older brokers cannot be asked, but have no default either."""
    if not releases.READABLE_DELIVERY_LIMITS.is_in(node.version):
        limits = {str(queue): queue.limit("delivery-limit") for queue in queues if queue.type == "quorum"}
    else:
        encoded = node.evaluate(LIST_DELIVERY_LIMITS).strip().strip('<">')
        rows = json.loads(base64.b64decode(encoded))
        limits = {describe("queue", vhost, name): limit for vhost, name, limit in rows}
    return {name: limit for name, limit in limits.items() if isinstance(limit, int) and limit >= 0}


def find_changes(
    before: ClusterSnapshot, after: ClusterSnapshot, sources: Sources, temporary: Collection[str]
) -> list[UpgradeFinding]:
    """Return the findings of one step. The ``temporary`` objects may disappear by themselves."""
    findings: list[UpgradeFinding] = []
    lasting = before.state.keys() - temporary
    for difference in list_differences(lasting, after.state, before.state):
        entry = before.state[difference.name]
        if "broker" in entry:
            findings += _explain_setting(entry, difference.found, sources)
        else:
            findings += _explain_object(difference, sources)

    old_queues = {str(queue): queue for queue in before.queues}
    for queue in after.queues:
        if old_queue := old_queues.get(str(queue)):
            findings += _compare_replicas(old_queue, queue, sources)
            findings += _compare_policies(old_queue, queue, sources)
            findings += _compare_delivery_limits(queue, before, after, sources)
    return list(dict.fromkeys(findings))  # every broker reports the same setting


def _explain_setting(old: Entry, new: Entry | None, sources: Sources) -> Iterator[UpgradeFinding]:
    """Report a changed value, and the loss of something that the user's files ask for.

    Compound values are not reported: they are read only as hashes, and many contain the path of the installation.
    """
    key = old["key"]
    name = f"{old['application']}.{key}"
    if new is None and old["application"] == "plugins":
        if key.startswith("rabbit"):  # a broker lists libraries such as cowlib among its plugins
            yield _explain_lost_plugin(key, sources)
    elif new is None:
        if location := sources.find_setting(key, "Remove the setting after this step."):
            yield UpgradeFinding(
                UpgradeImpact.CHANGES_BEHAVIOUR, f"the brokers no longer have the setting {name}", location
            )
    elif SHOWN_VALUE in old and SHOWN_VALUE in new:
        fix = "State the old value if you depend on it."
        location = sources.find_setting(key, fix) or sources.locate_main_file(f"{key} is not set", fix)
        text = f"the setting {name} changes from {old[SHOWN_VALUE]} to {new[SHOWN_VALUE]}"
        yield UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, location)


def _explain_lost_plugin(plugin: str, sources: Sources) -> UpgradeFinding:
    """Return a blocking finding if the user's files name the plugin. Otherwise it may be a mere dependency."""
    text = f"the plugin {plugin} no longer runs"
    fix = "Install and enable a release of the plugin for this version, or do without it."
    if location := sources.find_setting(plugin, fix):
        return UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, text, location)
    location = Location("enabled_plugins", text="the image or another plugin had enabled it", fix=fix)
    return UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, location)


def _explain_object(difference: StateDifference, sources: Sources) -> Iterator[UpgradeFinding]:
    if difference.found is None:
        location = sources.locate_object(difference.name, "Create it again after this step, or stop relying on it.")
        yield UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, str(difference), location)
        return

    # Which attributes an export has depends on the version, so only those in both are compared.
    old = difference.expected or {}
    new = difference.found
    changed = {key: new[key] for key in old if key in new and not _is_preserved(old[key], new[key])}
    if changed:
        text = str(replace(difference, found={**old, **changed}))
        location = sources.locate_object(difference.name, "Check that the new value suits the applications.")
        yield UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, location)


def _is_preserved(old: object, new: object) -> bool:
    """Return whether ``new`` has all of ``old``. A newer export adds attributes, and fills in those that were unset."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        return all(_is_preserved(value, new.get(key)) for key, value in old.items())
    if (old, new) == ("classic", "undefined"):  # 4.2 exports the default queue type of a vhost that has none
        return True
    return old == new or old in (None, "undefined", "", [], {})


def _compare_replicas(old: Queue, new: Queue, sources: Sources) -> Iterator[UpgradeFinding]:
    old_count = len(old.replicas.members)
    new_count = len(new.replicas.members)
    if new_count < old_count:
        location = sources.locate_object(str(new), "Use a quorum queue or a stream, and restore its replicas.")
        yield UpgradeFinding(
            UpgradeImpact.STOPS_UPGRADE, f"{new} keeps {new_count} of its {old_count} replicas", location
        )


def _compare_policies(old: Queue, new: Queue, sources: Sources) -> Iterator[UpgradeFinding]:
    for key in sorted({*old.effective_policy, *new.effective_policy}):
        old_value = old.effective_policy.get(key, "unset")
        new_value = new.effective_policy.get(key, "unset")
        if old_value == new_value:
            continue
        fix = "Check that the policy still suits the queue."
        affected = old if key in old.effective_policy else new
        locations = locate_settings(sources.configuration.definitions, affected, [key], why="", fix=fix)
        location = locations[0] if locations else sources.locate_object(str(new), fix)
        text = f"in the effective policy of {new}, {key} changes from {old_value} to {new_value}"
        yield UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, location)


def _compare_delivery_limits(
    queue: Queue, before: ClusterSnapshot, after: ClusterSnapshot, sources: Sources
) -> Iterator[UpgradeFinding]:
    old_limit = before.delivery_limits.get(str(queue), "none")
    new_limit = after.delivery_limits.get(str(queue), "none")
    if old_limit == new_limit:
        return
    text = f"the delivery limit of {queue} changes from {old_limit} to {new_limit}"
    fix = "Set delivery-limit in a policy."
    if str(queue) in after.delivery_limits and queue.setting("dead-letter-exchange") is None:
        text += ", and without a dead-letter exchange it drops a message that exceeds the limit"
        fix = "Set dead-letter-exchange and delivery-limit in a policy."
    yield UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, sources.locate_object(str(queue), fix))
