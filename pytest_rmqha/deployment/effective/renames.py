"""Recognises a renamed section, server, instance or script, so that only its name differs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.deployment.effective.haproxy import SERVER
from pytest_rmqha.deployment.effective.setting import Quote, Scope, Setting
from pytest_rmqha.model.setting_changes import DECLARED, Program

NAME = "name"
"""The key of the difference that a rename leaves."""

_PROGRAMS = (Program.HAPROXY, Program.KEEPALIVED)
_IDENTIFYING_KEYS = ("bind", SERVER, "virtual_router_id", "script")
_REFERRING_KEYS = ("default_backend", "use_backend", "track_script", "group")
"""Their values begin with the name of a scope."""
_KEYS_ON_SERVER_NAMES = ("use-server", "server track")


def follow_renames(
    old: Sequence[Setting], new: Sequence[Setting], commands: str
) -> tuple[Sequence[Setting], Sequence[Setting]]:
    """Return one member's settings, with the old ones under their new names, unless ``commands`` mention either."""
    rules = [setting.value for setting in new if setting.key in _KEYS_ON_SERVER_NAMES]
    text = "\n".join([commands, *rules])
    for of_servers in (False, True):
        if renames := _find_renames(_identify(old, of_servers), _identify(new, of_servers), text):
            old_names = _state_names(old, renames.keys())
            old = [_rename(setting, renames) for setting in (*old, *old_names)]
            new = [*new, *_state_names(new, renames.values())]
    return old, new


def mentions(text: str, name: str) -> bool:
    """Return whether a name or a port is in the text, and not only as a part of a longer one."""
    if not name or name not in text:  # compiling a pattern for each name is slow
        return False
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", text) is not None


def _identify(settings: Sequence[Setting], of_servers: bool) -> dict[Scope, object]:
    """Return what tells each scope from the others, apart from its name."""
    values: dict[Scope, list[str]] = {}
    for setting in settings:
        if setting.program in _PROGRAMS and (setting.scope.parent or not of_servers):
            its_values = values.setdefault(setting.scope if of_servers else setting.scope.outermost, [])
            if setting.key in _IDENTIFYING_KEYS:
                its_values.append(setting.value.partition(" ")[0] if setting.key == "bind" else setting.value)
    return {scope: (scope.kind, scope.parent, *sorted(its_values)) for scope, its_values in values.items()}


def _find_renames(old: Mapping[Scope, object], new: Mapping[Scope, object], text: str) -> dict[Scope, Scope]:
    removed = {scope: identity for scope, identity in old.items() if scope not in new}
    added = {scope: identity for scope, identity in new.items() if scope not in old}
    counts = Counter([*removed.values(), *added.values()])
    added_by_identity = {identity: scope for scope, identity in added.items()}
    renames = {}
    for scope, identity in removed.items():
        successor = added_by_identity.get(identity)
        is_unique = counts[identity] == 2
        if successor and is_unique and not mentions(text, scope.name) and not mentions(text, successor.name):
            renames[scope] = successor
    return renames


def _state_names(settings: Sequence[Setting], scopes: Collection[Scope]) -> list[Setting]:
    declarations = [setting for setting in settings if setting.key == DECLARED and setting.scope in scopes]
    return [replace(each, key=NAME, value=each.scope.name, quote=Quote(each.scope.name)) for each in declarations]


def _rename(setting: Setting, renames: Mapping[Scope, Scope]) -> Setting:
    scope = renames.get(setting.scope, setting.scope)
    if scope.parent and scope.parent in renames:
        scope = scope._replace(parent=renames[scope.parent])
    value = setting.value
    if setting.key in _REFERRING_KEYS:
        new_names = {old.name: new.name for old, new in renames.items() if old.kind not in ("frontend", SERVER)}
        name, space, rest = value.partition(" ")
        value = new_names.get(name, name) + space + rest
    return replace(setting, scope=scope, value=value)
