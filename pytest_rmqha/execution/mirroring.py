"""Decides whether the scenarios may mirror their queues. A stack that mirrors nothing is not judged by mirrors."""

from __future__ import annotations

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.formats.definitions.definitions import is_mirroring_policy
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring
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
