"""Decides whether the scenarios may mirror their queues. A stack that mirrors nothing is not judged by mirrors."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.config.diagnosis.queue_settings import iter_policies
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.rabbitmq.definitions import is_mirroring_policy
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.stack.steady import VHOST_PREFIX


def detect_mirroring(stack: ManagedStack, settings: Settings) -> bool:
    """Return False if neither the user's files nor the brokers have a mirroring policy."""
    if settings.is_reference or not stack.series.has_mirrors:
        return True
    api = stack.cluster.any_answering().api
    policies = [*api.get("policies"), *api.get("operator-policies")]
    if declares_mirroring(stack.configuration):
        return True
    return any(is_mirroring_policy(policy) for policy in policies if not policy["vhost"].startswith(VHOST_PREFIX))


def declares_mirroring(files: Configuration) -> bool:
    """Return whether the definitions, a script or a command set a mirroring policy. This needs no broker."""
    for file in files.definitions:
        if any(is_mirroring_policy(policy) for _, _, policy in iter_policies(file)):
            return True
    return any("ha-mode" in command for command in _iter_commands(files))


def _iter_commands(files: Configuration) -> Iterator[str]:
    """Yield the lines of the brokers' scripts, without comments, and the Compose settings of every service."""
    for broker_files in files.brokers.values():
        for file in broker_files:
            if file.is_script:
                yield from (line for line in file.text.splitlines() if not line.lstrip().startswith("#"))
    for service in files.deployment.services.values():
        yield str(service.settings)
