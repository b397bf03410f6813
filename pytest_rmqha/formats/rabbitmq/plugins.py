"""Checks which plugins a broker enables, in its file or its environment."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, find_file, get_member
from pytest_rmqha.formats.erlang.erlang_terms import LIST, ErlangSyntaxError, parse_terms
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable

WITH_MANAGEMENT = {
    "rabbitmq_management",
    "rabbitmq_federation_management",
    "rabbitmq_shovel_management",
    "rabbitmq_stream_management",
    "rabbitmq_top",
    "rabbitmq_tracing",
}
"""The management plugin and the plugins that depend on it (DEPS in their Makefiles)."""


def require_management_plugin(files: Sequence[ConfigFile]) -> None:
    """Raise UserInputError if the management plugin is disabled. Syntax errors are left to the broker's own check."""
    enabled = read_enabled_plugins(files)
    if enabled is None:
        return
    plugins, place = enabled
    if plugins != {"ALL"} and plugins.isdisjoint(WITH_MANAGEMENT):
        got = ", ".join(sorted(name for name in plugins if name)) or "none"
        expected = "a list that includes rabbitmq_management, because the tests use its HTTP API"
        raise UserInputError(f"plugins in {place}", got, expected, "add rabbitmq_management for this run")


def read_enabled_plugins(files: Sequence[ConfigFile]) -> tuple[set[str], str] | None:
    """Return the enabled plugins and where they are listed, or None if there is no valid list."""
    value, place = get_variable("ENABLED_PLUGINS", files, get_member(files).environment)
    if value:
        return {name.strip() for name in value.split(",")}, place

    file = find_file(files, "enabled_plugins")
    if file is None:
        return None
    try:
        terms = parse_terms(file.text)
    except ErlangSyntaxError:
        return None
    if not terms or terms[0].kind != LIST:
        return None
    return {plugin.text for plugin in terms[0].parts}, file.where(terms[0].line)
