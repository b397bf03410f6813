"""Spells the options in a message as the command that the user typed takes them."""

from __future__ import annotations

import re

from pytest_rmqha.settings.options import OPTIONS

VERIFY = "rmqha verify"
ACCEPT = "rmqha accept"
UPGRADE = "rmqha upgrade"
FOLDER_OPTION = re.compile(r"--rmq-(?:servers|deployment)(?![\w-])")
"""Matches ``--rmq-servers``, for which ``rmqha accept`` takes DIR."""


def format_message(command: str, text: str) -> str:
    """Return an error or a remark, after the name of the command."""
    if command == ACCEPT:
        text = FOLDER_OPTION.sub("DIR", text)
    return f"{command}: {spell_options(command, text)}"


def spell_options(command: str, text: str) -> str:
    if command == UPGRADE:
        text = shorten_upgrade_options(text)
    return shorten_options(text)


def shorten_options(text: str) -> str:
    for option in OPTIONS:
        text = text.replace(option.option, option.short)
    return text


def shorten_upgrade_options(text: str) -> str:
    return text.replace("--rmq-upgrade-to", "--to").replace("--rmq-upgrade-via", "--via")
