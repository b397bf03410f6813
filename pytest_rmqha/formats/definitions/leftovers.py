"""Leaves out of an export what a broker exports, but refuses to import.

These are keys that it has kept through an upgrade, and bindings whose queue is missing, as an exclusive queue is.
The cluster that exported them runs, so its copy must too. Each refusal was observed on 4.0.5 or 4.3.6.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.formats.definitions.declared_queues import UNNAMED, EntryName, get_name, get_object
from pytest_rmqha.formats.definitions.definitions import Entry
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSettings
from pytest_rmqha.model import releases

MASTER_LOCATOR = "queue-master-locator"
PERMITS_MASTER_LOCATOR = "deprecated_features.permit.queue_master_locator"
CLASSIC_ONLY_KEY = {"queue-mode": "default"}
"""It has no effect of its own. Like the keys that it replaces, it keeps a policy from applying to other queue types."""


@dataclass(frozen=True, kw_only=True)
class Leftovers:
    """What the brokers refuse."""

    mirroring: bool = False
    master_locator: bool = False
    queue_version_1: bool = False
    known_queues: frozenset[EntryName] | None = None
    """If set, a binding to any other queue is refused."""

    @classmethod
    def refused_by(cls, version: str, brokers: Iterable[BrokerSettings], queues: Iterable[Entry]) -> Leftovers:
        """Return what these brokers refuse. ``queues`` are those of all definitions files."""
        refuses_arguments = releases.CLASSIC_ARGUMENTS_REFUSED.is_in(version)
        permits_locator = all(broker.get_value(PERMITS_MASTER_LOCATOR) == "true" for broker in brokers)
        return cls(
            mirroring=releases.MIRRORS_REMOVED.is_in(version),
            master_locator=refuses_arguments and not permits_locator,
            queue_version_1=refuses_arguments,
            known_queues=frozenset(map(get_name, queues)),
        )

    def omit_from(self, definitions: Mapping[str, Any]) -> dict[str, Any]:
        """Return the definitions without that. All else in their policies and queues stays."""
        result = dict(definitions)
        if definitions.get("policies"):
            result["policies"] = [self._omit_from_policy(policy) for policy in definitions["policies"]]
        if definitions.get("queues"):
            result["queues"] = [self._omit_from_queue(queue) for queue in definitions["queues"]]
        if definitions.get("parameters"):
            parameters = [self._omit_from_parameter(parameter) for parameter in definitions["parameters"]]
            result["parameters"] = [parameter for parameter in parameters if parameter is not None]
        if definitions.get("bindings"):
            result["bindings"] = [binding for binding in definitions["bindings"] if not self._lacks_queue(binding)]
        return result

    def describe(self, definitions: Mapping[str, list[Entry]]) -> Iterator[str]:
        """Yield a phrase for each entry that has such keys, such as "ha-mode of policy ha-all in vhost shop"."""
        entries = [("policy", policy, get_object(policy, "definition")) for policy in definitions.get("policies", ())]
        for parameter in definitions.get("parameters", ()):
            entries.append(("operator policy", parameter, _get_operator_keys(parameter)))
        for queue in definitions.get("queues", ()):
            entries.append(("queue", queue, get_object(queue, "arguments")))

        for kind, entry, settings in entries:
            if keys := sorted(settings.keys() - self._keep(settings).keys()):
                yield f"{' and '.join(keys)} of {kind} {entry.get('name', UNNAMED)} in vhost {entry.get('vhost')}"
        for binding in filter(self._lacks_queue, definitions.get("bindings", ())):
            yield f"the binding to the undefined queue {binding.get('destination')} in vhost {binding.get('vhost')}"

    def _lacks_queue(self, binding: Entry) -> bool:
        if self.known_queues is None or binding.get("destination_type") != "queue":
            return False
        return (str(binding.get("vhost")), str(binding.get("destination"))) not in self.known_queues

    def _keep(self, settings: Entry) -> dict[str, Any]:
        return {key: value for key, value in settings.items() if not self._is_refused(key, value)}

    def _is_refused(self, key: str, value: object) -> bool:
        if key.startswith("ha-"):
            return self.mirroring
        if key in (MASTER_LOCATOR, f"x-{MASTER_LOCATOR}"):
            return self.master_locator
        return self.queue_version_1 and key == "x-queue-version" and value == 1

    def _omit_from_policy(self, policy: Entry) -> Entry:
        """Keep the policy even if nothing else is in it, because it still hides those of a lower priority."""
        keys = get_object(policy, "definition")
        kept = self._keep(keys)
        return policy if kept == keys else {**policy, "definition": CLASSIC_ONLY_KEY | kept}

    def _omit_from_queue(self, queue: Entry) -> Entry:
        arguments = get_object(queue, "arguments")
        kept = self._keep(arguments)
        return queue if kept == arguments else {**queue, "arguments": kept}

    def _omit_from_parameter(self, parameter: Entry) -> Entry | None:
        """Return None for an operator policy that has no other key. A broker refuses an empty one."""
        keys = _get_operator_keys(parameter)
        kept = self._keep(keys)
        if kept == keys:
            return parameter
        return {**parameter, "value": {**parameter["value"], "definition": kept}} if kept else None


NO_LEFTOVERS = Leftovers()


def _get_operator_keys(parameter: Entry) -> Entry:
    if parameter.get("component") != "operator_policy":
        return {}
    return get_object(get_object(parameter, "value"), "definition")
