"""Which plugins a broker starts, as its file or its environment says. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.config.rabbitmq.broker_environment import variable_of
from pytest_rmqha.config.rabbitmq.erlang_terms import LIST, Unreadable, terms
from pytest_rmqha.config.source.config_file import ConfigFile, member_of, named
from pytest_rmqha.errors import UserInputError

WITH_MANAGEMENT = {
    "rabbitmq_management",
    "rabbitmq_federation_management",
    "rabbitmq_shovel_management",
    "rabbitmq_stream_management",
    "rabbitmq_top",
    "rabbitmq_tracing",
}
"""It, and those that need it and so start it (DEPS in their Makefiles)."""


def refuse_without_management(files: Sequence[ConfigFile]) -> None:
    """UserInputError where a broker starts without it. A file that can't be read is named by the broker's own check."""
    stated, place = variable_of("ENABLED_PLUGINS", files, member_of(files).environment)
    plugins = {name.strip() for name in stated.split(",")}
    if not stated:
        file = named(files, "enabled_plugins")
        try:
            found = terms(file.text) if file else []
        except Unreadable:
            return
        if not found or found[0].kind != LIST:
            return
        plugins, place = {part.text for part in found[0].parts}, file.where(found[0].line) if file else ""
    if plugins != {"ALL"} and plugins.isdisjoint(WITH_MANAGEMENT):
        raise UserInputError(
            f"plugins in {place}",
            ", ".join(sorted(filter(None, plugins))) or "none",
            "rabbitmq_management among them: a run asks the brokers through it",
            "add rabbitmq_management for this run",
        )
