"""Reads a unit's ``EnvironmentFile`` as systemd does (parse_env_file_internal in src/basic/env-file.c).

It is not a shell script: nothing is expanded, ``#`` starts a comment only at the start of a line, a value runs to the
end of its line, and ``export NAME`` is an invalid name, whose assignment is dropped.
"""

from __future__ import annotations

import re
from typing import NamedTuple

_QUOTED = r"""[ \t]*(?:'(?P<single>[^']*)'?|"(?P<double>(?:\\.|[^"\\])*)"?)"""
_QUOTED_PART = re.compile(_QUOTED, re.DOTALL)
"""Matches ``'a b'`` and ``"a b"``. A quote that is not closed runs to the end of the file."""
_ENTRY = re.compile(
    rf"""\s*(?:
        [#;][^\r\n]*
      | (?P<name>[^=\r\n]*) (?: = (?P<quoted>(?:{_QUOTED})*) [ \t]* (?P<plain>(?:\\.|[^\\\r\n])*) )?
    )""",
    re.VERBOSE | re.DOTALL,
)
"""Matches a comment, a line without ``=``, or an assignment. Quotes count only at the start of a value."""
_PLAIN_ESCAPE = re.compile(r"\\(?:[\r\n]|(.))")  # "\ ", or a backslash at the end of a line
_QUOTED_ESCAPE = re.compile(r'\\(?:\n|(["\\`$]))')  # \"
_NAME = re.compile(r"(?P<export>export\s+)?(?P<name>[A-Za-z_]\w*)", re.ASCII)  # PORT, export PORT


class UnitEnvironment(NamedTuple):
    variables: dict[str, str]
    exported: frozenset[str]
    """The names of the assignments that systemd drops because they begin with ``export``."""


def read_environment_file(text: str) -> UnitEnvironment:
    variables = {}
    exported = set()
    for entry in _ENTRY.finditer(text):
        name = _NAME.fullmatch(entry["name"].rstrip()) if entry["plain"] is not None else None
        if name is None:
            continue
        if name["export"]:
            exported.add(name["name"])
        else:
            variables[name["name"]] = _unquote(entry["quoted"]) + _unescape(entry["plain"])
    return UnitEnvironment(variables, frozenset(exported))


def _unquote(quoted: str) -> str:
    parts = _QUOTED_PART.finditer(quoted)
    return "".join(part["single"] or _QUOTED_ESCAPE.sub(r"\1", part["double"] or "") for part in parts)


def _unescape(plain: str) -> str:
    """Remove the escapes, and the trailing spaces that follow the last of them."""
    end_of_escapes = max((escape.end() for escape in _PLAIN_ESCAPE.finditer(plain)), default=0)
    return _PLAIN_ESCAPE.sub(r"\1", plain[:end_of_escapes]) + plain[end_of_escapes:].rstrip(" \t")
