"""Decides which lines of HAProxy's ``defaults`` sections take effect in a proxy.

A default has no effect if the proxy overrides it, or if it is meant for the other side: a backend ignores
``timeout client``, and a frontend ignores ``balance``.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.haproxy.parser import Directive, Section, get_word

_SWITCHES = ("no", "default")
"""Prefixes that disable or reset a setting, as in ``no option redispatch``."""
_TWO_WORD_SETTINGS = ("timeout", "option")
"""Keywords whose setting is identified by the next word."""
_ONE_WORD_SETTINGS = ("mode", "balance", "retries", "maxconn", "fullconn")
_IGNORED_DEFAULTS: Mapping[str, Collection[tuple[str, ...]]] = {
    "backend": {("maxconn",), ("timeout", "client"), ("timeout", "client-fin"), ("timeout", "client-hs")},
    "frontend": {
        ("balance",),
        ("fullconn",),
        ("retries",),
        ("option", "httpchk"),
        ("option", "redispatch"),
        ("option", "tcp-check"),
        ("timeout", "check"),
        ("timeout", "connect"),
        ("timeout", "queue"),
        ("timeout", "server"),
        ("timeout", "server-fin"),
        ("timeout", "tunnel"),
    },
}
"""The defaults that each side of a proxy ignores (HAProxy manual, 4.1)."""


def select_effective_lines(serving: Sequence[Section], sections: Sequence[Section]) -> list[Directive]:
    """Return the lines of the ``serving`` sections, and each default that at least one of them inherits.

    If ``serving`` is empty, return the lines of all ``sections``. Lines without a word are left out.
    """
    effective = []
    for section in serving or sections:
        effective += [Directive(line.number, line.words) for line in section.lines if line.words]

    children_by_defaults: dict[Section, list[Section]] = {}
    for section in serving:
        for defaults in section.ancestors():
            children_by_defaults.setdefault(defaults, []).append(section)
    for defaults, children in children_by_defaults.items():
        for line in defaults.lines:
            if line.words and any(_inherits_default(child, line.words, defaults) for child in children):
                effective.append(Directive(line.number, line.words))
    return sorted(_apply_server_origins(effective, serving) if serving else effective)


def _apply_server_origins(lines: Sequence[Directive], serving: Sequence[Section]) -> list[Directive]:
    """Leave out each named ``default-server`` that no server uses, and add those that servers take from elsewhere."""
    by_number = {line.number: line for line in lines if tuple(line.words[:2]) != ("default-server", "name")}
    for section in serving:
        for server in section.servers:
            by_number.update({line.number: line for line in server.defaults if line.words[0] == "default-server"})
    return list(by_number.values())


def _inherits_default(child: Section, words: Sequence[str], defaults: Section) -> bool:
    """Return whether a line of ``defaults`` takes effect in ``child``."""
    key = _get_setting_key(words)
    if key is None:
        return True
    if key in _IGNORED_DEFAULTS.get(child.side, ()):
        return False

    # The child may override the setting, and so may any defaults between the two.
    for section in (child, *child.ancestors()):
        if section is defaults:
            break
        if key in _collect_setting_keys(section):
            return False
    return True


@derived_once
def _collect_setting_keys(section: Section) -> Collection[tuple[str, ...] | None]:
    return {_get_setting_key(line.words) for line in section.lines if line.words}


def _get_setting_key(words: Sequence[str]) -> tuple[str, ...] | None:
    """Return the setting that a line assigns, such as ("timeout", "client"), or None if nothing overrides it."""
    if get_word(words, 0) in _SWITCHES:
        words = words[1:]
    keyword = get_word(words, 0)
    if keyword in _TWO_WORD_SETTINGS:
        return tuple(words[:2])
    if keyword in _ONE_WORD_SETTINGS:
        return (keyword,)
    return None
