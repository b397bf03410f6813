"""Completes the description of a deployment with what the options and the stack itself put in place of its parts."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.containers.broker_image import describe_broker_image
from pytest_rmqha.backends.containers.images.spec import image_specs
from pytest_rmqha.backends.containers.project import reads_log_file
from pytest_rmqha.backends.containers.restart_loop import MAX_RESTARTS, is_start_script
from pytest_rmqha.config.deployment.describe import Description, describe
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.expectations.line import parse_version
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.topology import BY_SCRIPT, HAPROXY

OPTIONS = {"broker": "--rmq-image", "balancer": "--rmq-balancer-image"}


def describe_as_run(deployment: Deployment, settings: Settings) -> Description:
    """Describe the deployment as it runs with these settings, whose release series must be resolved."""
    found, topology = describe(deployment), deployment.topology
    given = {"broker": settings.image, "balancer": settings.balancer_image if topology.balancers else None}
    obsolete = {text for role, image in given.items() if image for text in deployment.image_notes.get(role, ())}
    assumptions = [text for text in found.assumptions if text not in obsolete]
    substitutions = [text for text in found.substitutions if text not in obsolete]
    stated = dict(topology.images)
    is_other_series = parse_version(deployment.version) != parse_version(settings.broker_series)
    if is_other_series and "broker" in stated and not settings.image:
        assumptions = [text for text in assumptions if text not in deployment.image_notes.get("broker", ())]
        assumptions.append(f"{stated['broker']} is RabbitMQ {settings.broker_series}. The run stops if it is not.")
    elif is_other_series and deployment.version:
        substitutions.append(
            f"RabbitMQ {settings.broker_series} replaces the deployment's version, {deployment.version}."
        )
    for role, image in given.items():
        if image and image != stated.get(role):
            replaced = f"replaces {stated[role]}" if role in stated else f"is the image of the {role}s"
            substitutions.append(f"{image} {replaced} ({OPTIONS[role]}).")
    substitutions += describe_broker_image(settings, topology, deployment)
    for spec in image_specs(settings.version, {}):
        if spec.role == "balancer" and topology.balancers and not (settings.balancer_image or spec.role in stated):
            programs = "HAProxy and keepalived run" if topology.vip else "HAProxy runs"
            substitutions.append(f"{programs} from Debian's packages, in the image {spec.tag}.")
    return replace(
        found,
        version="" if settings.image or is_other_series else found.version,
        assumptions=tuple(assumptions),
        substitutions=(*substitutions, *_list_additions(deployment)),
    )


def _list_additions(deployment: Deployment) -> Iterator[str]:
    topology = deployment.topology
    brokers = [deployment.services[broker.service] for broker in topology.brokers]
    if deployment.needs_cookie:
        yield "The brokers share an Erlang cookie that is generated for the run."
    yield f"The run adds the administrator {ADMIN}, and users and virtual hosts for its load."
    if not all(map(reads_log_file, brokers)):
        yield "The brokers log to the console (RABBITMQ_LOGS=-), where the run reads their logs."
    if any(proxy.program == HAPROXY for proxy in topology.balancers):
        yield "HAProxy loads one more file, with the statistics page from which the run reads its state."
    if topology.links:
        yield "Connections between the brokers pass through Toxiproxy."
    if any(broker.restart != "no" for broker in brokers):
        yield f"A broker that fails by itself is restarted after 10 s, at most {MAX_RESTARTS} times. A killed one is not."
    if topology.joined_by == BY_SCRIPT or any(one.build or is_start_script(one.settings, {}) for one in brokers):
        yield "Where a script starts a broker, a clean stop sends SIGTERM to the broker itself, not to the script."
        yield "Brokers that join by a script are first started one after another, and later all at once."
