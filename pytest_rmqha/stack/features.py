"""Reads a cluster's feature flags, and the deprecated features that it uses."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.model.releases.series import KHEPRI_FLAG
from pytest_rmqha.stack.node import Node

TIMEOUT = 30  # seconds; the broker asks its peers
LIST_DEPRECATED_IN_USE = "try maps:keys(rabbit_deprecated_features:list(used)) catch error:undef -> unsupported end."
FEATURE_NAME = re.compile(r"\w+")  # each name in [global_qos,ram_node_type]


@dataclass(frozen=True)
class FeatureFlag:
    name: str
    is_enabled: bool
    is_experimental: bool
    is_core: bool = True
    """Whether the broker itself provides it, and not a plugin."""


def read_flags(node: Node) -> list[FeatureFlag]:
    """Return the flags that the broker knows. One that is still being enabled counts as disabled."""
    flags = []
    for entry in node.api.get("feature-flags", TIMEOUT):
        is_enabled = entry["state"] == "enabled"
        is_experimental = entry.get("stability") == "experimental"
        is_core = entry.get("provided_by", "rabbit") == "rabbit"
        flags.append(
            FeatureFlag(name=entry["name"], is_enabled=is_enabled, is_experimental=is_experimental, is_core=is_core)
        )
    return sorted(flags, key=lambda flag: flag.name)


def read_enabled(node: Node) -> set[str]:
    return {flag.name for flag in read_flags(node) if flag.is_enabled}


def list_pending(flags: Sequence[FeatureFlag]) -> list[str]:
    """Return the stable flags that are disabled, except that of Khepri, which has a step of its own."""
    disabled = [flag for flag in flags if not flag.is_enabled and not flag.is_experimental]
    return [flag.name for flag in disabled if flag.name != KHEPRI_FLAG]


def read_deprecated_in_use(node: Node) -> list[str] | None:
    """Return the deprecated features that the cluster uses, or None if the broker cannot tell, as before 3.13."""
    answer = node.evaluate(LIST_DEPRECATED_IN_USE).strip()
    if answer == "unsupported":
        return None
    return sorted(FEATURE_NAME.findall(answer))


def is_permitted(node: Node, feature: str) -> bool:
    """Return whether the broker, which must be 3.13 or later, permits a deprecated feature."""
    characters = list(feature.encode())  # unlike an atom, these need no escaping
    return node.evaluate(f"rabbit_deprecated_features:is_permitted(list_to_atom({characters})).").strip() == "true"
