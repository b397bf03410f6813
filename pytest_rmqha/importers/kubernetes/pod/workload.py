"""Describes the pods of a resource that runs brokers, be it a StatefulSet, a Deployment or the operator's."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.compose.candidate import split_image
from pytest_rmqha.importers.compose.container_settings import BITNAMI
from pytest_rmqha.importers.compose.images.broker_image import is_official
from pytest_rmqha.importers.kubernetes.resources.resources import Resource
from pytest_rmqha.importers.kubernetes.resources.values import Value

BITNAMI_FOLDER = "/bitnami/rabbitmq"
OPERATOR_GROUP = "rabbitmq.com"
OPERATOR_KIND = "RabbitmqCluster"
STATEFUL_SET = "StatefulSet"
WORKLOAD_KINDS = (OPERATOR_KIND, STATEFUL_SET, "Deployment")
DEFAULT_NAMESPACE = "default"
CLUSTER_DOMAIN = "svc.cluster.local"
MAX_REPLICAS = 15
AMQP_PORT = "5672"
ERLANG_PORTS = ("4369", "25672")
"""Those of epmd and of the distribution, which a broker opens and a proxy does not."""
_BROKER_REPOSITORY = re.compile(r"(?:.*/)?rabbitmq(?:[-_](?:server|management))?")
"""Matches ``registry.example/tools/rabbitmq``, but not ``rabbitmq-exporter``."""
_PUBLIC_REGISTRY = re.compile(r"docker\.io/|(?:.*/)?library/")
"""Matches the start of ``docker.io/rabbitmq`` or ``mirror.example/library/rabbitmq``."""
_DNS_LABEL = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,51}[a-z0-9])?")
"""Matches ``bus-2``. The operator appends ten characters, and a label may have 63."""


@dataclass(frozen=True, kw_only=True)
class BrokerWorkload:
    """The pods of one cluster. For the operator, the values are those of ``override``, and may be absent."""

    resource: Resource
    pod_prefix: str
    service_name: str
    """The headless Service, which gives each pod its name in DNS."""
    replicas: Value
    image: str
    controller: Value
    """The ``spec`` of the StatefulSet or the Deployment."""
    container: Value
    """The broker's container."""
    variables: Mapping[str, str] = field(default_factory=dict)
    """Those that the operator sets, before the container's own. They may refer to ``$(MY_POD_NAME)``."""
    files: tuple[ConfigFile, ...] = ()
    """Those that the operator generates."""
    memory_limit: int = 0
    """The bytes to which the operator limits the broker's container, or 0. The container's own limit replaces it."""

    @property
    def is_operated(self) -> bool:
        return self.resource.kind == OPERATOR_KIND

    @property
    def is_bitnami(self) -> bool:
        """Whether Bitnami's scripts start the broker. The operator replaces all that they would generate.

        A copy of the image in another registry may have any name, but its pod still mounts Bitnami's folders.
        """
        if self.is_operated or is_official(self.image):
            return False
        mounts = [mount["mountPath"].text for mount in self.container["volumeMounts"].items]
        return BITNAMI.search(self.image) is not None or any(path.startswith(BITNAMI_FOLDER) for path in mounts)

    @property
    def pod(self) -> Value:
        return self.controller["template"]["spec"]

    @property
    def namespace(self) -> str:
        return self.resource.namespace or DEFAULT_NAMESPACE

    @property
    def labels(self) -> dict[str, str]:
        """The labels that all pods have."""
        labels = {key: value.text for key, value in self.controller["template"]["metadata"]["labels"].entries.items()}
        if self.is_operated:
            labels["app.kubernetes.io/name"] = self.resource.name
            labels["app.kubernetes.io/component"] = "rabbitmq"
            labels["app.kubernetes.io/part-of"] = "rabbitmq"
        return labels

    @property
    def pod_names(self) -> list[str]:
        return [f"{self.pod_prefix}-{ordinal}" for ordinal in range(count_replicas(self.replicas))]

    @property
    def claim_names(self) -> list[str]:
        return [claim["metadata"]["name"].text for claim in self.controller["volumeClaimTemplates"].items]

    def find_volume(self, name: str) -> Value | None:
        """Return one of the pod's volumes, unless a claim template of the same name takes its place."""
        return None if name in self.claim_names else self.pod["volumes"].find_item(name)

    def list_dns_names(self, pod_name: str) -> list[str]:
        """Return the names by which the other pods find this one, the fully qualified one last."""
        in_namespace = f"{pod_name}.{self.service_name}.{self.namespace}"
        return [
            f"{pod_name}.{self.service_name}",
            in_namespace,
            f"{in_namespace}.svc",
            f"{in_namespace}.{CLUSTER_DOMAIN}",
        ]


def is_private_build(image: str) -> bool:
    """Return whether the image is the user's own, and its tag no version. A mirror would keep the official tag."""
    repository, tag = split_image(image)
    return "/" in repository and not _PUBLIC_REGISTRY.match(repository) and not tag[:1].isdecimal()


def may_be_own_image(image: str) -> bool:
    is_public = BITNAMI.search(image) or (is_official(image) and not is_private_build(image))
    return bool(image) and not is_public


def count_replicas(replicas: Value) -> int:
    count = replicas.read_integer(default=1)  # the default of both Kubernetes and the operator
    if not 1 <= count <= MAX_REPLICAS:
        raise replicas.reject(f"1 to {MAX_REPLICAS}", "state the number of brokers that run in production")
    return count


def read_label(value: Value, default: str = "") -> str:
    """Return a name that becomes part of host names."""
    name = value.text or default
    if not _DNS_LABEL.fullmatch(name):
        raise value.reject("a name of at most 53 lower-case letters, digits and hyphens, without a placeholder")
    return name


def runs_brokers(resource: Resource) -> bool:
    if resource.kind == OPERATOR_KIND:
        return resource.group == OPERATOR_GROUP
    return find_broker_container(resource) is not None


def find_broker_container(resource: Resource) -> Value | None:
    """Return the container with RabbitMQ's image, or with an image of the user's that opens a broker's ports."""
    for container in resource.spec["template"]["spec"]["containers"].items:
        repository = split_image(container["image"].text).repository
        ports = {port["containerPort"].text for port in container["ports"].items}
        has_second_sign = "rabbit" in repository.lower() or not ports.isdisjoint(ERLANG_PORTS)
        if _BROKER_REPOSITORY.fullmatch(repository) or (AMQP_PORT in ports and has_second_sign):
            return container
    return None


def read_plain_workload(resource: Resource) -> BrokerWorkload:
    """Describe a StatefulSet or a Deployment that ``runs_brokers``."""
    container = find_broker_container(resource)
    assert container is not None
    name = read_label(resource.body["metadata"]["name"])
    read_label(resource.body["metadata"]["namespace"], DEFAULT_NAMESPACE)
    return BrokerWorkload(
        resource=resource,
        pod_prefix=name,
        service_name=read_label(resource.spec["serviceName"], name),
        replicas=resource.spec["replicas"],
        image=container["image"].text,
        controller=resource.spec,
        container=container,
    )
