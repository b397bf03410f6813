"""Makes the files that a run needs but that are not in the user's folder."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import PurePosixPath

from pytest_rmqha.formats.config_file import GENERATED, AmendedFile, ConfigFile
from pytest_rmqha.formats.erlang.erlang_terms import LIST, ErlangSyntaxError, parse_terms
from pytest_rmqha.formats.rabbitmq.plugins import WITH_MANAGEMENT

MANAGEMENT_PLUGIN = "rabbitmq_management"
PLUGINS_FILE = "enabled_plugins"


def make_file(target: str, text: str, mode: int = 0o644, name: str = "") -> ConfigFile:
    """Return a file, or a folder if ``target`` ends with a slash."""
    if not name:
        name = PurePosixPath(target).name
        if target.endswith("/"):
            name += "/"
    content = text.encode(errors="surrogateescape")
    return ConfigFile(name=name, origin=GENERATED / name, target=target, content=content, mode=mode)


def make_plugins_file(target: str, original: ConfigFile | None, extra_plugins: Iterable[str] = ()) -> ConfigFile | None:
    """Return an ``enabled_plugins`` file with the original plugins, the extra ones and the management plugin.

    Return None if the original is to stay, because it enables the management plugin or is malformed. A repaired copy
    would start a broker that does not start in the deployment.
    """
    try:
        terms = parse_terms(original.text) if original else []
    except ErlangSyntaxError:
        return None

    plugins: list[str] = []
    for term in terms:
        if term.kind != LIST:
            return None
        plugins.extend(part.text for part in term.parts)
    if WITH_MANAGEMENT.intersection(plugins):
        return None

    plugins += [*extra_plugins, MANAGEMENT_PLUGIN]
    plugin_list = ",".join(dict.fromkeys(plugins))
    file = make_file(target, f"[{plugin_list}].\n", name=PLUGINS_FILE)
    if original is None:
        return file
    return AmendedFile(
        name=file.name,
        origin=file.origin,
        target=target,
        content=file.content,
        mode=file.mode,
        original=original.origin,
    )
