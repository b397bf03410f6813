"""Finds the variables that RabbitMQ ignores, and with which the official image exits since 3.9."""

from __future__ import annotations

import re
from collections.abc import Mapping

_REMOVED_VARIABLE = re.compile(
    r"RABBITMQ_(MANAGEMENT_)?SSL_(CACERTFILE|CERTFILE|DEPTH|FAIL_IF_NO_PEER_CERT|KEYFILE|VERIFY)"
    r"|RABBITMQ_DEFAULT_(USER|PASS)_FILE"
    r"|RABBITMQ_VM_MEMORY_HIGH_WATERMARK"
)
"""Matches ``RABBITMQ_SSL_CERTFILE`` and the other ``deprecatedEnvVars`` of the image's docker-entrypoint.sh."""


def list_removed_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the removed variables. The image accepts one that is empty."""
    return [name for name, value in environment.items() if value and _REMOVED_VARIABLE.fullmatch(name)]
