"""Gives the copy the feature flags of the user's cluster, from which an upgrade starts.

A new cluster enables every stable flag, and a flag cannot be disabled. Up to 3.13, a broker accepts only the
complete list of flags to enable at its first boot. So a first cluster shows which flags exist, and is then replaced.
"""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UnsupportedSetting, UserInputError, suggest
from pytest_rmqha.importers.common.cluster_state import refuse_unknown_flags
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.stack.features import read_enabled, read_flags
from pytest_rmqha.stack.node import Node


def require_stated_flags_exist(node: Node, deployment: Deployment) -> None:
    """Raise UnsupportedSetting for a flag in ``rmqha.yaml`` that the user's own image does not know either."""
    try:
        refuse_unknown_flags(deployment, [flag.name for flag in read_flags(node)])
    except UserInputError as error:
        raise UnsupportedSetting(str(error)) from None


def choose_flags(node: Node, stated: Mapping[str, bool]) -> frozenset[str]:
    """Return the flags to enable: those of a new broker, amended by the ``stated`` ones."""
    flags = read_flags(node)
    known = [flag.name for flag in flags]
    for name, is_enabled in stated.items():
        if not is_enabled and name not in known:
            remedy = suggest(name, known, "correct the name, or name the image of your version with --rmq-image")
            raise UnsupportedSetting(f"RabbitMQ {node.version} has no feature flag {name} to disable. To do: {remedy}")
    return frozenset(flag.name for flag in flags if stated.get(flag.name, flag.is_enabled))


def require_flags(node: Node, wanted: frozenset[str]) -> None:
    """Raise UnsupportedSetting unless exactly these flags are enabled."""
    differing = sorted(read_enabled(node) ^ wanted)
    if differing:
        raise UnsupportedSetting(
            f"RabbitMQ {node.version} does not start with the stated state of {format_list(differing)}. It enables the "
            "flags that it requires, and those on which an enabled flag depends. "
            "To do: copy the states from 'rabbitmqctl list_feature_flags'"
        )
