"""Looks up the settings of a Compose service, and names the values that have a special meaning in them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

PROJECT = "rmqha-reading"
"""The project name used to read Compose files. A volume without this prefix has a fixed name and outlives the run."""
ENGINE_SOCKETS = ("docker.sock", "podman.sock", "containerd.sock")
"""Access to an engine socket allows any change on the engine, even through a read-only mount."""
PLACEHOLDER_ADDRESS = "192.0.2.1"
"""A placeholder (RFC 5737) for an address not assigned yet. File checks only need the name to resolve."""
SHIPPED_IMAGE_PREFIX = "rmqha/"
BITNAMI = re.compile(r"(^|/)bitnami[a-z]*/rabbitmq\b")
"""Matches ``bitnamilegacy/rabbitmq:4.1``. These images are configured by variables and read their files from
/opt/bitnami (rabbitmq-env.sh)."""


def get_nested(value: Any, *keys: str) -> Any:
    """Return the value at a path of keys, or None if any level is missing or is not a mapping."""
    for key in keys:
        if not isinstance(value, Mapping):
            return None
        value = value.get(key)
    return value
