"""Compares the state after a rollout with the state after a fresh boot of the same files."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from pytest_rmqha.rollout.retirement import list_retired
from pytest_rmqha.rollout.state_differences import StateDifference, list_differences
from pytest_rmqha.stack.state import State


@dataclass(frozen=True)
class StateComparison:
    """The result of a comparison with a fresh boot. Settings and objects are listed by their descriptions."""

    changed: tuple[str, ...]
    """What the new files change."""
    same_settings: tuple[str, ...]
    """The settings that they leave alone."""
    same_objects: tuple[str, ...]
    """The objects that they leave alone."""
    differences: tuple[StateDifference, ...]
    """What is not as after a fresh boot."""
    retired: tuple[str, ...]
    """The names of those differences that are only objects which the new files no longer have."""
    varying: tuple[str, ...]
    """The settings that differ on every boot, which were not compared."""
    unread: tuple[str, ...]
    """The brokers whose settings could not be read."""


def compare_states(
    before: State,
    wanted: State,
    found: State,
    *,
    restarted: Collection[str] = (),
    temporary: Collection[str] = (),
    restored: State | None = None,
) -> StateComparison:
    """Compare the state after a rollout with the state that the new files should give.

    - ``before`` is the state with the old files.
    - ``wanted`` is the state after a fresh boot of the new files.
    - ``found`` is the state after the rollout.
    - ``restored`` is the state after a return to the old files. It reveals the settings that differ on every boot.

    Settings are compared only on the ``restarted`` brokers. ``temporary`` objects may be missing.
    """
    readable_brokers = _find_readable_brokers(restarted, (before, wanted, found))
    entries = {**before, **wanted}
    settings = {name for name, entry in entries.items() if entry.get("broker") in readable_brokers}
    expired = {name for name in temporary if name not in found}
    objects = {name for name, entry in entries.items() if "broker" not in entry} - expired

    varying: set[str] = set()
    if restored:
        varying = {name for name in settings if _differs_on_every_boot(name, (before, wanted, found, restored))}
    compared = (settings | objects) - varying
    changed = {name for name in compared if before.get(name) != wanted.get(name)}
    same_settings = settings - varying - changed
    same_objects = objects - changed

    # A restart may fill in the defaults of an unchanged object, so it only has to exist.
    surviving_objects = same_objects.intersection(found)
    differences = tuple(list_differences(compared - surviving_objects, found, wanted))

    return StateComparison(
        changed=tuple(sorted(changed)),
        same_settings=tuple(sorted(same_settings)),
        same_objects=tuple(sorted(same_objects)),
        differences=differences,
        retired=tuple(list_retired(differences, found, wanted)),
        varying=tuple(sorted(varying)),
        unread=tuple(sorted(set(restarted) - readable_brokers)),
    )


def _find_readable_brokers(brokers: Collection[str], states: Sequence[State]) -> set[str]:
    """Return those of the brokers whose settings are in every state."""
    readable = set(brokers)
    for state in states:
        readable &= {entry.get("broker") for entry in state.values()}
    return readable


def _differs_on_every_boot(name: str, boots: Sequence[State]) -> bool:
    values = {str(state.get(name)) for state in boots}
    return len(values) == len(boots)
