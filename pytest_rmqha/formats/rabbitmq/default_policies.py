"""Reads ``default_policies``: the operator policies that a broker gives to each vhost when it creates that."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings

PREFIX = "default_policies.operator."
_SELECTORS = ("vhost-pattern", "queue-pattern", "apply-to")
_DURATION_KEYS = ("expires", "message-ttl")
_MILLISECONDS = {"f": 1_209_600_000, "w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_DURATION_PART = re.compile(r"(\d{1,15}(?:\.\d{1,15})?)(ms|[fwdhms])", re.ASCII)
"""Matches ``1h`` and ``0.5s`` in ``1h0.5s`` (cuttlefish_duration_parse.peg)."""
_INTEGER = re.compile(r"-?\d{1,18}", re.ASCII)
"""Matches ``5000`` and ``-1``."""


@dataclass(frozen=True)
class DefaultPolicy:
    """The settings with one name. It has the priority 0 (rabbit_db_vhost_defaults.erl)."""

    name: str
    settings: tuple[BrokerSetting, ...]
    is_on_every_broker: bool
    """Otherwise, it matters which broker creates a vhost."""

    def find_setting(self, key: str) -> BrokerSetting | None:
        """Return the line for a policy's key, such as ``message-ttl``."""
        return next((setting for setting in self.settings if _get_policy_key(setting) == key), None)

    @property
    def vhost_pattern(self) -> str:
        return self._get_value("vhost-pattern", default=".*")

    @cached_property
    def definition(self) -> dict[str, Any]:
        values = {_get_policy_key(setting): setting.value for setting in self.settings}
        return {key: _parse_value(key, value) for key, value in values.items() if key not in _SELECTORS}

    def build_policy(self, vhost: str) -> dict[str, Any]:
        """Return the operator policy that a vhost gets, in the form of a policy in the definitions."""
        return {
            "vhost": vhost,
            "name": self.name,
            "pattern": self._get_value("queue-pattern", default=".*"),
            "apply-to": self._get_value("apply-to", default="all"),
            "priority": 0,
            "definition": self.definition,
        }

    def _get_value(self, key: str, *, default: str) -> str:
        setting = self.find_setting(key)
        return setting.value if setting else default


def read_default_policies(brokers: Sequence[BrokerSettings]) -> tuple[DefaultPolicy, ...]:
    """Return the default policies of all brokers. One on which they differ is listed once for each of its forms."""
    copies: dict[frozenset[tuple[str, str]], list[list[BrokerSetting]]] = {}
    for broker in brokers:
        by_name: dict[str, list[BrokerSetting]] = {}
        for setting in broker.with_prefix(PREFIX):
            by_name.setdefault(_get_name(setting), []).append(setting)
        for settings in by_name.values():
            content = frozenset((setting.key, setting.value) for setting in settings)
            copies.setdefault(content, []).append(settings)

    policies = []
    for first, *others in copies.values():
        is_on_every_broker = 1 + len(others) == len(brokers)
        policies.append(DefaultPolicy(_get_name(first[0]), tuple(first), is_on_every_broker))
    return tuple(policies)


def _get_name(setting: BrokerSetting) -> str:
    name_and_group, _, _ = setting.key.removeprefix(PREFIX).rpartition(".")
    return name_and_group.removesuffix(".classic_queues")


def _get_policy_key(setting: BrokerSetting) -> str:
    _, _, last_word = setting.key.rpartition(".")
    return last_word.replace("_", "-")


def _parse_value(key: str, text: str) -> Any:
    if _INTEGER.fullmatch(text):
        return int(text)
    if key in _DURATION_KEYS and text and not _DURATION_PART.sub("", text):
        return sum(round(float(number) * _MILLISECONDS[unit]) for number, unit in _DURATION_PART.findall(text))
    if key == "ha-params":
        return [node.strip() for node in text.split(",")]
    return text
