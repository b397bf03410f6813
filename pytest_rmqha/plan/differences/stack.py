"""Compares all settings of two stacks."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import SettingDifference, compare_settings
from pytest_rmqha.deployment.effective.definitions import compare_declarations
from pytest_rmqha.deployment.effective.hosts import read_hosts
from pytest_rmqha.deployment.effective.keepalived import read_commands
from pytest_rmqha.deployment.effective.members import read_member
from pytest_rmqha.deployment.effective.renames import follow_renames
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.model.setting_changes import DECLARED, Program
from pytest_rmqha.plan.differences.other_files import compare_other_files
from pytest_rmqha.plan.differences.queues import compare_effects
from pytest_rmqha.rules.changes.revision import Revision

_DECIDE_ON_QUEUES = (Program.DEFINITIONS, Program.RABBITMQ, Program.HOST)


def compare_stacks(before: Revision, after: Revision, our_files: Collection[str] = ()) -> list[SettingDifference]:
    """Return every difference. ``our_files`` names those in the folder that are no part of the stack."""
    old = before.files
    new = after.files
    differences = []
    for member in {**new.members, **old.members}:
        differences += _compare_member(old, new, member)

    hosts = compare_settings(read_hosts(old), read_hosts(new))
    differences += _merge_sources(hosts, compare_other_files(old, new, our_files))

    differences += compare_declarations(old.definitions, new.definitions)
    if any(difference.setting.program in _DECIDE_ON_QUEUES for difference in differences):
        differences += compare_effects(before, after)
    return differences


def _compare_member(old: Configuration, new: Configuration, member: str) -> list[SettingDifference]:
    new_files = get_member(new.members.get(member, ()))
    old_settings = read_member(old.members.get(member, ()), member, old.definitions)
    new_settings = read_member(new_files, member, new.definitions)
    return compare_settings(*follow_renames(old_settings, new_settings, read_commands(new_files)))


def _merge_sources(hosts: Sequence[SettingDifference], files: Sequence[SettingDifference]) -> list[SettingDifference]:
    """List once what an importer has read from another file, such as ``/etc/hosts``: for the host, with that line."""
    sources = {_identify(difference): difference for difference in files[::-1] if difference.setting.key != DECLARED}
    merged = []
    for difference in hosts:
        source = sources.get(_identify(difference))
        merged.append(_cite(difference, source) if source else difference)
    imported = {_identify(difference) for difference in hosts if difference.setting.key != DECLARED}
    return merged + [difference for difference in files if _identify(difference) not in imported]


def _identify(difference: SettingDifference) -> tuple[str, str | None, str | None]:
    return difference.setting.key, *difference.values


def _cite(difference: SettingDifference, source: SettingDifference) -> SettingDifference:
    cited = replace(difference.setting, line=source.setting.line)
    return replace(difference, new=cited) if difference.new else replace(difference, old=cited)
