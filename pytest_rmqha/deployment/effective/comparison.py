"""Compares two lists of settings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from itertools import zip_longest

from pytest_rmqha.deployment.effective.setting import Scope, Setting
from pytest_rmqha.model.setting_changes import Program

_Identity = tuple[str, Program, Scope, str]


@dataclass(frozen=True)
class SettingDifference:
    """A setting that was added, removed or given another value."""

    old: Setting | None
    new: Setting | None

    @property
    def setting(self) -> Setting:
        """The new setting, or else the one that was removed."""
        setting = self.new or self.old
        assert setting is not None
        return setting

    @property
    def values(self) -> tuple[str | None, str | None]:
        return self.old.value if self.old else None, self.new.value if self.new else None


def compare_settings(old: Iterable[Setting], new: Iterable[Setting]) -> list[SettingDifference]:
    """Return the differences in the order of the new settings. Those whose key has gone come last."""
    old_by_identity = _group(old)
    new_by_identity = _group(new)
    differences: list[SettingDifference] = []
    for identity in new_by_identity | old_by_identity:
        before = old_by_identity.get(identity, [])
        after = new_by_identity.get(identity, [])
        if before != after:
            differences += _align(before, after)
    return differences


def _group(settings: Iterable[Setting]) -> dict[_Identity, list[Setting]]:
    groups: dict[_Identity, list[Setting]] = {}
    for setting in settings:
        groups.setdefault((setting.member, setting.program, setting.scope, setting.key), []).append(setting)
    return groups


def _align(before: Sequence[Setting], after: Sequence[Setting]) -> Iterator[SettingDifference]:
    """Pair the values of one key. A value that has moved is removed in one place, and added in another."""
    matcher = SequenceMatcher(a=[setting.value for setting in before], b=[setting.value for setting in after])
    for kind, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        if kind != "equal":
            pairs = zip_longest(before[old_start:old_end], after[new_start:new_end])
            yield from (SettingDifference(old, new) for old, new in pairs if old != new)
