"""Spells the options in a message as the command that the user typed takes them."""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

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


def print_remark(text: str, command: str = "rmqha") -> None:
    """Print an error or a remark of a command on standard error."""
    print(format_message(command, text), file=sys.stderr, flush=True)


def quote_operand(path: Path) -> str:
    """Return a path as one word of a command that can be pasted, and in which it is not taken for an option."""
    text = str(path)
    return shlex.quote(f"./{text}" if text.startswith(("-", "@")) else text)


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
