"""Lists the ports on which Services offer the brokers' pods. The copy has no Services."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.deployment.deployment import PublishedPort
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.kubernetes.pod.workload import BrokerWorkload
from pytest_rmqha.importers.kubernetes.resources.resources import Manifests, Resource
from pytest_rmqha.importers.kubernetes.resources.values import Value

LOAD_BALANCER = "LoadBalancer"
OUTER_KINDS = ("NodePort", LOAD_BALANCER)
NODES = "the nodes"


def list_service_ports(workload: BrokerWorkload, manifests: Manifests) -> tuple[PublishedPort, ...]:
    ports: list[PublishedPort] = []
    for resource in [workload.resource, *manifests.list_documents("Service")]:
        try:
            ports += _read_resource(resource, workload)
        except UserInputError:  # a template, for example
            continue
    return tuple(ports)


def _read_resource(resource: Resource, workload: BrokerWorkload) -> Iterator[PublishedPort]:
    if resource is workload.resource and workload.is_operated:
        # The operator's Service has a port for each listener.
        kind = resource.spec["service"]["type"]
        for entry in _name_entries(resource.name, kind.text):
            yield PublishedPort(entry=entry, port=None, target=None, line=kind.cite())
        return
    if resource.kind != "Service" or not resource.may_be_in(workload.resource.namespace):
        return
    selector = {key: value.text for key, value in resource.spec["selector"].entries.items()}
    if not selector or not selector.items() <= workload.labels.items():
        return

    if resource.spec["clusterIP"].text == "None":  # its name resolves to the pods, whatever ports it lists
        line = resource.body["metadata"]["name"].cite()
        yield PublishedPort(entry=f"the Service {resource.name}", port=None, target=None, line=line)
        return

    kind = resource.spec["type"]
    for port in resource.spec["ports"].items:
        target = _find_target(port, workload)
        if target is None or port["protocol"].text not in ("", "TCP"):
            continue
        for entry in _name_entries(resource.name, kind.text):
            number = port["port"].read_integer(0)
            yield PublishedPort(entry=entry, port=number, target=target, line=port["port"].cite())
        if kind.text in OUTER_KINDS and (number := port["nodePort"].read_integer(0)):
            yield PublishedPort(entry=NODES, port=number, target=target, line=port["nodePort"].cite())


def _name_entries(service: str, kind: str) -> list[str]:
    entries = [f"the Service {service}"]
    if kind in OUTER_KINDS:
        entries.append(f"the Service {service} through its node port")
    if kind == LOAD_BALANCER:
        entries.append(f"the load balancer of the Service {service}")
    return entries


def _find_target(port: Value, workload: BrokerWorkload) -> int | None:
    target = port["targetPort"].text or port["port"].text
    if named_port := workload.container["ports"].find_item(target):
        target = named_port["containerPort"].text
    return int(target) if target.isdecimal() else None
