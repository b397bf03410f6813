"""Finds the checks of keepalived to which an edit gives more power over the VIP, by comparing the files.

A check that always fails is harmless while it is ignored or has a weight. Otherwise no balancer holds the VIP.

An edit that gives a check more power is therefore made only if that check has passed on every balancer. If it has
failed on any, the edit is not drafted, and without a logged result it is a decision. A check that runs only with the
edit is tried in the copy, and the edit is withdrawn unless it passes there.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.edits.reach import read_balancer_contexts
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.keepalived.instance_inventory import ScriptState, Words, take_inventory
from pytest_rmqha.rules.keepalived.tracked_checks import list_checks, list_serving_instances

_DECISIVE_SETTINGS = ("script", "process", "user", "script_user", "enable_script_security", "timeout", "interval")
"""The settings that decide whether a check passes. The interval is also the default of the timeout."""


class CheckPower(IntEnum):
    """What the failure of a check does."""

    NONE = 0
    CHANGES_PRIORITY = 1
    RELEASES_VIP = 2


@dataclass(frozen=True, kw_only=True)
class BalancerCheck:
    """A check as one balancer runs it. What a run has seen holds only for an equal one."""

    balancer: str
    name: str
    settings: frozenset[Words] = field(repr=False)
    scripts: tuple[ScriptState, ...] = field(repr=False)
    may_always_fail: bool = field(compare=False)

    @property
    def is_script(self) -> bool:
        """Whether it is a ``vrrp_script``. A run records the results of no other kind."""
        return any(words[0] == "script" for words in self.settings)


def read_powers(files: Configuration) -> dict[BalancerCheck, CheckPower]:
    """Return each check that has any power over the tested VIP."""
    powers: dict[BalancerCheck, CheckPower] = {}
    for balancer, context in read_balancer_contexts(files).items():
        for instance in list_serving_instances(context):
            inventory = take_inventory(instance, context)
            for tracked in inventory.checks:
                if tracked.name in instance.tracked.ignored or tracked.name in instance.tracked.unknown:
                    continue
                settings = (*tracked.statements, *inventory.global_settings)
                check = BalancerCheck(
                    balancer=balancer,
                    name=tracked.name,
                    settings=frozenset(words for words in settings if words[0] in _DECISIVE_SETTINGS),
                    scripts=tracked.scripts,
                    may_always_fail=tracked.may_always_fail,
                )
                power = CheckPower.CHANGES_PRIORITY if tracked.weight else CheckPower.RELEASES_VIP
                powers[check] = max(power, powers.get(check, CheckPower.NONE))
    return powers


def list_empowered(before: Configuration, after: Configuration) -> tuple[BalancerCheck, ...]:
    """Return the checks that gain power on any balancer, as each balancer has them. A changed check is a new one."""
    old_powers = read_powers(before)
    new_powers = read_powers(after)
    names = {check.name for check, power in new_powers.items() if power > old_powers.get(check, CheckPower.NONE)}
    return tuple(check for check in new_powers if check.name in names)


def refuse_dead_checks(empowered: Sequence[BalancerCheck]) -> None:
    """Raise NotEditable if the files already show what a run would."""
    for check in empowered:
        if check.may_always_fail:
            raise NotEditable(f"the check {check.name} may never pass on {check.balancer}. Correct that check first")


def is_written_by_edit(check: BalancerCheck, original: Configuration, edited: Configuration) -> bool:
    """Return whether the check's commands come from an edit, and not from the user."""
    old_code = _list_code(check.name, read_balancer_contexts(original)[check.balancer])
    return old_code != _list_code(check.name, read_balancer_contexts(edited)[check.balancer])


def _list_code(name: str, context: Context) -> list[list[str]]:
    return [check.lines for check in list_checks(context) if check.name == name]
