"""Finds the differences between two states of a stack, and the objects that may disappear by themselves."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.formats.definitions.definitions import matches_queue
from pytest_rmqha.stack.state import HIDDEN_VALUE, NAMES, Entry, State, format_value


@dataclass(frozen=True)
class StateDifference:
    """Something that is not as after a fresh boot. ``found`` or ``expected`` is None where it does not exist."""

    name: str
    found: Entry | None
    expected: Entry | None

    def __str__(self) -> str:
        if self.found is None:
            return f"{self.name} is missing"
        if self.expected is None:
            return f"{self.name} still exists"

        details = []
        for key in sorted({*self.found, *self.expected}):
            actual = self.found.get(key)
            expected = self.expected.get(key)
            if actual == expected:
                continue
            if key == HIDDEN_VALUE:
                details.append(f"another {key}")
            else:
                details.append(f"{key} {format_value(actual)} instead of {format_value(expected)}")
        return f"{self.name} has {', '.join(details)}"


def list_differences(names: Collection[str], found: State, wanted: State) -> Iterator[StateDifference]:
    """Yield a difference for each of the named entries that is not the same in both states."""
    for name in sorted(names):
        if found.get(name) != wanted.get(name):
            yield StateDifference(name, found.get(name), wanted.get(name))


def find_temporary(states: Sequence[State], age: float, deleted: Collection[tuple[str, str]] = ()) -> set[str]:
    """Return the objects that a broker may remove by itself within ``age`` seconds, and the ``deleted`` queues."""
    objects = []
    for state in states:
        objects += [(name, entry) for name, entry in state.items() if "section" in entry]
    policies = _list_policies([entry for _, entry in objects])
    expiring_policies = [policy for policy in policies if _is_due(policy["definition"].get("expires"), age)]

    def is_removed_queue(entry: Entry) -> bool:
        if entry["section"] != "queues":
            return False
        arguments = entry.get("arguments") or {}
        return (
            (entry["vhost"], entry["name"]) in deleted
            or _is_due(arguments.get("x-expires"), age)
            or any(matches_queue(policy, entry) for policy in expiring_policies)
        )

    temporary = {name for name, entry in objects if is_removed_queue(entry) or _deletes_itself(entry)}
    # A binding disappears with either of its ends.
    bindings = [(name, entry) for name, entry in objects if entry["section"] == "bindings"]
    temporary_bindings = {name for name, binding in bindings if list_ends(binding) & temporary}
    return temporary | temporary_bindings


def _list_policies(entries: Sequence[Entry]) -> list[Entry]:
    """Return the policies, and in the same form the operator policies, which are exported as parameters."""
    policies = [entry for entry in entries if entry["section"] == "policies"]
    for entry in entries:
        if entry.get("component") == "operator_policy" and isinstance(entry["value"], dict):
            policies.append({**entry, **entry["value"]})
    return policies


def _is_due(milliseconds: object, age: float) -> bool:
    """Return whether an expiry is set, and runs out within ``age`` seconds."""
    return isinstance(milliseconds, int) and milliseconds <= age * 1000


def _deletes_itself(entry: Entry) -> bool:
    if entry.get("component") == "shovel" and isinstance(entry["value"], dict):
        settings = entry["value"]
        delete_after = settings.get("src-delete-after", settings.get("delete-after", "never"))
        return bool(delete_after != "never")
    return bool(entry.get("auto_delete") or not entry.get("durable", True))


def list_ends(binding: Entry) -> set[str]:
    """Return the descriptions of a binding's source and destination."""
    destination_section = binding["destination_type"] + "s"
    return {
        NAMES["exchanges"].format(name=binding["source"], vhost=binding["vhost"]),
        NAMES[destination_section].format(name=binding["destination"], vhost=binding["vhost"]),
    }
