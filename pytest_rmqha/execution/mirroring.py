"""Decides whether the scenarios may mirror their queues. A stack that mirrors nothing is not judged by mirrored queues."""

from __future__ import annotations

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.config.diagnosis.queue_settings import iter_policies
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.rabbitmq.definitions import is_mirroring_policy
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.steady import VHOST_PREFIX


def detect_mirroring(stack: ManagedStack, settings: Settings) -> bool:
    """Return False if neither the user's files nor the brokers have a mirroring policy."""
    if settings.is_reference or not stack.line.has_mirrors:
        return True
    api = stack.cluster.any_answering().api
    policies = [*api.get("policies"), *api.get("operator-policies")]
    return declares_mirroring(stack.configuration) or any(
        is_mirroring_policy(p) for p in policies if not p["vhost"].startswith(VHOST_PREFIX)
    )


def declares_mirroring(files: Configuration) -> bool:
    """Return whether the definitions, a script or a command set a mirroring policy. The selection has no broker to ask."""
    if any(is_mirroring_policy(policy) for file in files.definitions for _, _, policy in iter_policies(file)):
        return True
    scripts = (file.text for own in files.brokers.values() for file in own if file.is_script)
    lines = (line for text in scripts for line in text.splitlines() if not line.lstrip().startswith("#"))
    commands = (str(service.settings) for service in files.deployment.services.values()) if files.deployment else ()
    return any("ha-mode" in text for text in (*lines, *commands))
