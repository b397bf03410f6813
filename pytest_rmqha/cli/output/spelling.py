"""Spells an option as a command takes it.

Messages and stored runs name an option as pytest does, such as ``--rmq-upgrade-to``. Whatever a command prints passes
through ``spell_options``, which makes that ``--upgrade-to`` for ``rmqha verify``, and ``--to`` for ``rmqha upgrade``.
"""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

from pytest_rmqha.settings.options import OPTIONS, Option

RMQHA = "rmqha"
VERIFY = "rmqha verify"
ACCEPT = "rmqha accept"
UPGRADE = "rmqha upgrade"

OWN_SPELLINGS = {
    ACCEPT: {"servers": "DIR", "deployment": "DIR"},
    UPGRADE: {"upgrade_to": "--to", "upgrade_via": "--via"},
}
"""By command and by the name of an option, what that command takes in place of ``--NAME``."""
_MENTION = re.compile(r"(?<![\w/-])--rmq-\w+(?:-\w+)*")
"""Matches the option in ``add --rmq-config-base=DIR``, but no part of ``/srv/--rmq-plan``."""
_OPTIONS_BY_MENTION = {option.option: option for option in OPTIONS}


def spell_option(option: Option, command: str) -> str:
    return OWN_SPELLINGS.get(command, {}).get(option.name, option.short)


def spell_options(text: str, command: str = RMQHA) -> str:
    """Return the text with the command's spelling of each option that it mentions."""

    def spell(mention: re.Match[str]) -> str:
        option = _OPTIONS_BY_MENTION.get(mention[0])
        return spell_option(option, command) if option else mention[0]

    return _MENTION.sub(spell, text)


def print_remark(text: str, command: str = RMQHA) -> None:
    """Print an error or a remark on standard error, after the name of the command."""
    print(f"{command}: {spell_options(text, command)}", file=sys.stderr, flush=True)


def quote_operand(path: Path) -> str:
    """Return a path as one word of a command that can be pasted, and in which it is not taken for an option."""
    text = str(path)
    return shlex.quote(f"./{text}" if text.startswith(("-", "@")) else text)
