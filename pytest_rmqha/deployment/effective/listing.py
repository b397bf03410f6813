"""Turns differences into records that may be shown and stored."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace

from pytest_rmqha.base.masking.known import masked
from pytest_rmqha.base.masking.words import MASKED, sanitise
from pytest_rmqha.deployment.effective.comparison import SettingDifference
from pytest_rmqha.deployment.effective.setting import Setting, mask_value
from pytest_rmqha.deployment.files.opaque import find_in_setting, mask_line
from pytest_rmqha.model.setting_changes import ListedDifference, Program

_TOKEN = re.compile(r"[^.\s]*(?:[A-Za-z]\d+[A-Za-z][^.\s]*){2}")
"""Matches a part of a key in which letters and digits alternate, such as ``x9Qe7L``."""


def list_differences(differences: Iterable[SettingDifference]) -> tuple[ListedDifference, ...]:
    """Return the differences by program, with secrets masked. Members that differ alike share a record."""
    groups: dict[object, list[SettingDifference]] = {}
    for difference in differences:
        setting = difference.setting
        groups.setdefault((setting.program, setting.scope, setting.key, difference.values), []).append(difference)

    listed = []
    for group in groups.values():
        members = dict.fromkeys(difference.setting.member for difference in group if difference.setting.member)
        listed.append(replace(_describe(group[0]), members=tuple(members)))
    return tuple(sorted(listed, key=lambda difference: list(Program).index(difference.program)))


def _describe(difference: SettingDifference) -> ListedDifference:
    setting = difference.setting
    file, number = setting.line.file.place(setting.line.number) if setting.line else (None, 0)
    return ListedDifference(
        program=setting.program,
        scope=sanitise(masked(str(setting.scope))),
        key=sanitise(masked(_mask_key(setting))),
        before=mask_value(difference.old) if difference.old else None,
        after=mask_value(difference.new) if difference.new else None,
        file=file.shown_path if file and not file.is_generated else "",
        line=number or None,
    )


def _mask_key(setting: Setting) -> str:
    """In a damaged line, or in nested data, a secret can stand where a key is expected."""
    if setting.program is Program.DEFINITIONS:
        return setting.key
    if setting.program in (Program.HAPROXY, Program.KEEPALIVED):
        return mask_line(setting.key, find_in_setting)
    source = setting.line.file.text if setting.line and setting.program is Program.RABBITMQ else ""
    parts = [MASKED if f"'{part}'" in source else part for part in setting.key.split(".")]  # a quoted atom is data
    return _TOKEN.sub(MASKED, ".".join(parts))
