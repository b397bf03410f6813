"""Changes a broker's settings where they take effect: in the syntax of rabbitmq.conf, or in Erlang terms."""

from __future__ import annotations

import re
from collections.abc import Mapping

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.changes import NotEditable, Splice
from pytest_rmqha.formats.editing.lines import append_lines, read_code, remove_line, replace_words
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, is_settings_file

_PLAIN_VALUE = r"^[^=]*=[ \t]*(?P<old>[^$'\s][^$']*)$"  # the 60 in "heartbeat = 60", but no $(VARIABLE)
_RABBIT_LIST = r"\{\s*rabbit\s*,\s*\[(?P<old>)"  # the start of the list in "{rabbit, ["
_SAME_IN_TERMS = ("heartbeat", "cluster_partition_handling")
"""The settings that have the same name and value in the Erlang terms of the application ``rabbit``."""


def set_settings(settings: BrokerSettings, values: Mapping[str, object]) -> list[Splice]:
    """Change the settings that a broker has, and add the others to its main file."""
    splices = []
    missing = {}
    for key, value in values.items():
        setting = settings.values.get(key)
        if setting is not None and setting.value == str(value):
            continue
        if setting is None or setting.file.is_generated:  # a default of the operator, which a later line overrides
            missing[key] = value
        else:
            splices.append(_replace_value(setting, str(value)))
    if missing:
        splices.append(_add_settings(settings, missing))
    return splices


def remove_setting(setting: BrokerSetting) -> Splice:
    if _is_in_terms(setting.file) or not _is_whole_line(setting):
        raise NotEditable(f"{setting.key} is not on a line of its own in {setting.file.shown_path}")
    return remove_line(setting.file, setting.line)


def _is_in_terms(file: ConfigFile) -> bool:
    return file.name.endswith(".config")


def _is_whole_line(setting: BrokerSetting) -> bool:
    """Return whether the line is ``KEY = VALUE``, and not an argument of Erlang in a variable."""
    return read_code(setting.file, setting.line).partition("=")[0].strip() == setting.key


def _replace_value(setting: BrokerSetting, value: str) -> Splice:
    if _is_whole_line(setting):
        return replace_words(setting.file, setting.line, _PLAIN_VALUE, value)
    # {heartbeat, 0} in Erlang terms, or "-kernel net_ticktime 60" among Erlang's arguments
    after_name = rf"\b{re.escape(setting.key)}\b[\s,]+(?P<old>{re.escape(setting.value)})(?![\w.])"
    return replace_words(setting.file, setting.line, after_name, value)


def _add_settings(settings: BrokerSettings, values: Mapping[str, object]) -> Splice:
    main_files = [file for file in settings.files if is_settings_file(file) and not file.is_generated]
    for file in main_files:
        if not _is_in_terms(file):
            return append_lines(file, [f"{key} = {value}" for key, value in values.items()])
    if not main_files:
        raise NotEditable("a broker has no rabbitmq.conf")
    return _add_terms(main_files[0], values)


def _add_terms(file: ConfigFile, values: Mapping[str, object]) -> Splice:
    """Add settings at the start of the list of the application ``rabbit``."""
    headings = [number for number, text in file.bare_lines if re.search(_RABBIT_LIST, text)]
    if len(headings) != 1 or not set(values) <= set(_SAME_IN_TERMS):
        raise NotEditable(f"the setting cannot be added automatically to the Erlang terms of {file.shown_path}")

    terms = ", ".join(f"{{{key}, {value}}}" for key, value in values.items())
    all_code = " ".join(text for _, text in file.bare_lines)
    if not re.search(rf"{_RABBIT_LIST}\s*\]", all_code):  # the list is not empty
        terms += "," if read_code(file, headings[0]).endswith("[") else ", "
    return replace_words(file, headings[0], _RABBIT_LIST, terms)
