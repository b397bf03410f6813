"""Finds the settings that turn the management statistics off, and says how to turn them on again."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, read_settings

COLLECTOR_KEY = "management_agent.disable_metrics_collector"
ENABLING_VALUES = {
    "management.disable_stats": "false",
    COLLECTOR_KEY: "false",
    "deprecated_features.permit.management_metrics_collection": "true",
}
"""The statistics are on only if no key has the opposite value (are_stats_enabled in rabbit_mgmt_features.erl)."""
_OPPOSITE = {"true": "false", "false": "true"}
_DISABLING_TERM = re.compile(rb"(\{\s*'?(?:disable_management_stats|disable_metrics_collector)'?\s*,\s*)true\b")
"""Matches ``{disable_metrics_collector, true``, and captures all but the value."""


def find_disabling_settings(files: Sequence[ConfigFile]) -> list[BrokerSetting]:
    """Return the effective settings of one broker that turn the statistics off."""
    settings = read_settings(files)
    return [
        settings.values[key] for key, value in ENABLING_VALUES.items() if settings.get_value(key) == _OPPOSITE[value]
    ]


def enable_in_terms(content: bytes) -> bytes:
    """Return a file of Erlang terms with the statistics turned on. Its lines keep their numbers."""
    return _DISABLING_TERM.sub(rb"\1false", content)
