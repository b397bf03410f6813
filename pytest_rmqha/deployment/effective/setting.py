"""Defines ``Setting``, the one form in which all programs' configurations are compared."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.words import MASKED, sanitise
from pytest_rmqha.deployment.files.opaque import Syntax, mask_line
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.setting_changes import DECLARED, Program

_NAMES_SECRET = re.compile(
    r"(?!.*(?:file|path|dir)\W*$).*(?:pass(?!word_hashing|ive)|secret|token|cookie|credential)", re.IGNORECASE
)
"""Matches ``"password": `` and ``client_secret.1 = ``, but not ``password_file = ``."""
_NAMES_NO_AMOUNT = re.compile(r"(?!.*(?:PORT|TIME|MAX|MIN|LIMIT|SIZE|COUNT|INTERVAL))[A-Z_][A-Z\d_]*[ =]+")
"""Matches a variable whose number may be a PIN, such as ``SHOP_CODE=``."""


class Scope(NamedTuple):
    """What a setting belongs to, such as a section, a server in a section, or a queue in a vhost."""

    kind: str = ""
    name: str = ""
    parent: Scope | None = None

    def __str__(self) -> str:
        text = f"{self.kind} {self.name}".strip()
        return f"{text} in {self.parent}" if self.parent else text

    @property
    def outermost(self) -> Scope:
        return self.parent.outermost if self.parent else self


WHOLE_PROGRAM = Scope()


class Line(Protocol):
    """A line of a file. Its number may be found only when it is asked for."""

    @property
    def file(self) -> ConfigFile: ...

    @property
    def number(self) -> int: ...


class Quote(NamedTuple):
    """A value as it is written, with what is needed to mask it."""

    text: str
    syntax: Syntax | None = None
    """None for a name, or for our own words."""
    context: str = ""
    """What precedes the value in that syntax, such as ``heartbeat = ``."""


@dataclass(frozen=True, kw_only=True)
class Setting:
    """One value that is in effect. A key may have several, whose order then matters."""

    member: str = ""
    """Empty for what the whole stack shares, such as the definitions."""
    program: Program
    scope: Scope = WHOLE_PROGRAM
    key: str
    value: str = field(repr=False)
    """It is equal for equal effects. It can hold a secret or a digest of one, so only ``mask_value`` may be shown."""
    line: Line | None = field(default=None, compare=False, repr=False)
    quote: Quote | None = field(default=None, compare=False, repr=False)
    """None if nothing of the value may be shown."""


def declare(program: Program, scope: Scope, line: Line | None, member: str = "") -> Setting:
    """Return the setting which says that a scope exists, even if it has no other."""
    return Setting(member=member, program=program, scope=scope, key=DECLARED, value="", line=line, quote=Quote(""))


def mask_value(setting: Setting) -> str:
    """Return the value on one line, without what is not known to be harmless."""
    quote = setting.quote
    if quote is None or _NAMES_SECRET.match(quote.context):
        return MASKED
    if len(quote.text) > 1 and quote.text.isdecimal() and _NAMES_NO_AMOUNT.fullmatch(quote.context):
        return MASKED
    return " ".join(_mask_line(line, quote) for line in quote.text.split("\n"))


def _mask_line(text: str, quote: Quote) -> str:
    if quote.syntax is None:
        return sanitise(clean(text))
    context = mask_line(quote.context, quote.syntax)
    statement = mask_line(quote.context + text, quote.syntax)
    if not statement.startswith(context):
        return MASKED
    return sanitise(clean(statement.removeprefix(context)))
