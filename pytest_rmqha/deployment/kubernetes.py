"""Reads enough of Kubernetes resources to say how their broker settings can be tested."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

import yaml

from pytest_rmqha.config.source.yaml_loader import TabTolerantLoader
from pytest_rmqha.deployment.compose_file.container_settings import get_nested
from pytest_rmqha.deployment.overrides import StatedRole, format_roles

OPERATOR_DEFAULTS = (
    "cluster_partition_handling = pause_minority",
    "queue_master_locator = min-masters",
    "disk_free_limit.absolute = 2GB",
)
"""The operator's 10-operatorDefaults.conf without discovery ("Using the RabbitMQ Cluster Kubernetes Operator")."""
MAX_REPLICAS = 15
_OPERATOR_RESOURCE = re.compile(r"^kind:\s*[\"']?RabbitmqCluster\b", re.MULTILINE)
"""Matches ``kind: RabbitmqCluster``, also in a template that is not valid YAML."""
_BROKER_IMAGE = re.compile(r"(?:.*/)?rabbitmq(?:[:@].*)?")
"""Matches ``docker.io/library/rabbitmq:4.1``, which tells the brokers from the other workloads."""


def format_advice(texts: Sequence[str]) -> str:
    """Return how to test the broker settings of these files, with as many brokers as they state."""
    first_step = (
        "to test the broker settings alone, save them (additionalConfig of a RabbitmqCluster, or the ConfigMap that "
        "helm template prints) as rabbitmq.conf in a new folder, without the cluster_formation lines"
    )
    sentences = [first_step]
    if any(_OPERATOR_RESOURCE.search(text) for text in texts):
        defaults = ", ".join(f"'{line}'" for line in OPERATOR_DEFAULTS)
        sentences.append(f"Add those of the operator's defaults that additionalConfig does not set: {defaults}")

    if count := _count_brokers(texts):
        brokers = [f"mq{number}" for number in range(1, count + 1)]
        roles = f"'{format_roles(brokers, StatedRole.BROKER)}'"
    else:
        roles = "an entry such as 'mq1: broker' under roles for each replica"
    sentences.append(f"Add an rmqha.yaml with 'version: SERIES' and {roles}, and name that folder")
    return ". ".join(sentences)


def _count_brokers(texts: Sequence[str]) -> int | None:
    """Return the number of replicas, if all resources with brokers state the same one."""
    counts: set[int | None] = set()
    for text in texts:
        try:
            counts.update(_list_replicas(text))
        except (yaml.YAMLError, ValueError, RecursionError):
            return None
    if len(counts) != 1:
        return None
    count = counts.pop()
    return count if count is not None and count <= MAX_REPLICAS else None


def _list_replicas(text: str) -> Iterator[int | None]:
    """Yield the replicas of each resource that runs brokers, or None where another file may decide them."""
    for resource in yaml.load_all(text, TabTolerantLoader):
        if get_nested(resource, "kind") in ("Kustomization", "HelmRelease"):
            yield None
        elif _runs_brokers(resource):
            replicas = get_nested(resource, "spec", "replicas")
            if replicas is None:
                replicas = 1  # the default of both the operator and Kubernetes
            yield replicas if isinstance(replicas, int) and replicas > 0 else None


def _runs_brokers(resource: Any) -> bool:
    kind = get_nested(resource, "kind")
    containers = get_nested(resource, "spec", "template", "spec", "containers")
    if kind in ("StatefulSet", "Deployment") and isinstance(containers, list):
        return any(_BROKER_IMAGE.fullmatch(str(get_nested(container, "image"))) for container in containers)
    return bool(kind == "RabbitmqCluster")
