"""Makes the files that a run needs but that are not in the user's folder."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.rabbitmq.erlang_terms import LIST, ErlangSyntaxError, parse_terms
from pytest_rmqha.config.rabbitmq.plugins import WITH_MANAGEMENT
from pytest_rmqha.config.source.config_file import ConfigFile

MANAGEMENT, PLUGINS = "rabbitmq_management", "enabled_plugins"


def make_file(target: str, text: str, mode: int = 0o644, name: str = "") -> ConfigFile:
    """Return a file, or a folder if ``target`` ends with a slash."""
    name = name or PurePosixPath(target).name + "/" * target.endswith("/")
    return ConfigFile(name, Path("(generated)", name), target, text.encode(errors="surrogateescape"), mode)


def make_plugins_file(target: str, own: ConfigFile | None, more: Iterable[str] = ()) -> ConfigFile | None:
    """Return a list of ``own``'s plugins, ``more`` and the management plugin, or None if ``own`` is to stay.

    A malformed file stays, because a repaired copy would start a broker that does not start in the deployment.
    """
    try:
        terms = parse_terms(own.text) if own else []
    except ErlangSyntaxError:
        return None
    names = [part.text for term in terms for part in term.parts]
    if any(term.kind != LIST for term in terms) or WITH_MANAGEMENT & {*names}:
        return None
    return make_file(target, f"[{','.join(dict.fromkeys([*names, *more, MANAGEMENT]))}].\n", name=PLUGINS)
