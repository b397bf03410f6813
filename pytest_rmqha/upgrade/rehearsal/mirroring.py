"""Finds the mirroring policies that an upgrade to 4.x would leave without effect, and removes them from the copy."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from urllib.parse import quote

from pytest_rmqha.formats.definitions.definitions import is_mirroring_policy, matches_queue
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.model.queues.queue import Queue, describe
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.stack.steady import VHOST_PREFIX
from pytest_rmqha.upgrade.sources import Sources

KINDS = {"policies": "policy", "operator-policies": "operator_policy parameter"}
"""Maps each collection of the management API to the words with which a ``State`` describes its entries."""
TIMEOUT = 30
MIGRATE = (
    "Move the queues to quorum queues (see 'Upgrading' in the manual). "
    "Then remove the ha-* keys, and the policy if it has no others."
)


def is_mirrored(queue: Queue) -> bool:
    return queue.type == "classic" and "ha-mode" in queue.effective_policy


def find_mirroring(api: BrokerApi, queues: Sequence[Queue], sources: Sources) -> Iterator[UpgradeFinding]:
    """Yield a finding for each mirroring policy. One that matches no queue may match those of an application."""
    mirrored = [queue for queue in queues if is_mirrored(queue)]
    for collection, kind in KINDS.items():
        for policy in api.get(collection, TIMEOUT):
            if not is_mirroring_policy(policy) or policy["vhost"].startswith(VHOST_PREFIX):
                continue
            description = describe(kind, policy["vhost"], policy["name"])
            matching = [
                queue for queue in mirrored if matches_queue(policy, {"vhost": queue.vhost, "name": queue.name})
            ]
            affected = format_list(matching) or "each classic queue that it matches"
            text = f"RabbitMQ 4 has no mirrored queues, so despite {description}, {affected} would keep one replica"
            location = sources.locate_object(description, MIGRATE, key="ha-mode")
            yield UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location)


def find_unmirrored(
    mirroring: Sequence[tuple[str, str, str]], queues: Sequence[Queue], sources: Sources
) -> Iterator[UpgradeFinding]:
    """Yield a finding for each queue from which the corrections have taken its mirrors, without replacing it."""
    was_mirrored = set(mirroring)
    for queue in queues:
        if ("queue", queue.vhost, queue.name) in was_mirrored and queue.type == "classic" and not is_mirrored(queue):
            text = f"the corrections remove the mirrors of {queue}, but leave it a classic queue with one replica"
            location = sources.locate_object(str(queue), 'Give it the argument "x-queue-type": "quorum".')
            yield UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location)


def list_mirroring(api: BrokerApi, queues: Sequence[Queue]) -> list[tuple[str, str, str]]:
    """Return the kind, vhost and name of each mirroring policy and each mirrored queue."""
    rows = []
    for collection in KINDS:
        policies = filter(is_mirroring_policy, api.get(collection, TIMEOUT))
        rows += [("policy", policy["vhost"], policy["name"]) for policy in policies]
    return rows + [("queue", queue.vhost, queue.name) for queue in queues if is_mirrored(queue)]


def remove_mirroring(api: BrokerApi) -> None:
    """Remove the ha-* keys from every policy, and delete a policy that has no others."""
    for collection in KINDS:
        for policy in filter(is_mirroring_policy, api.get(collection, TIMEOUT)):
            path = "/".join(quote(part, safe="") for part in (collection, policy["vhost"], policy["name"]))
            remaining = {key: value for key, value in policy["definition"].items() if not key.startswith("ha-")}
            if remaining:
                api.ask("PUT", path, {**policy, "definition": remaining}, timeout=TIMEOUT)
            else:
                api.ask("DELETE", path, timeout=TIMEOUT)
