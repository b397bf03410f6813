"""Explains why Compose has not started every service: one that others wait for has exited, or is not healthy."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from pytest_rmqha.backends.common.quotes import format_message, pick_last_message
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.protocols import ServiceState

FIX_UNHEALTHY = (
    "If the service waits for its peers, start them together, with 'condition: service_started'. "
    "If it is only slow, lengthen the start_period of its healthcheck. Otherwise correct what it reports."
)
FIX_EXITED = "Correct the error with which the service has exited."


def diagnose_dependencies(stack: Parts) -> Diagnosis:
    """Return what each service that blocks another has reported, and the ``depends_on`` that waits for it."""
    deployment = stack.configuration.deployment
    findings = []
    locations: list[Location] = []
    for service in deployment.services:
        waiting = [name for name in _list_dependants(deployment, service) if _has_not_started(stack, name)]
        if not waiting:
            continue
        state = stack.engine.container(service).attrs["State"]
        problem = _describe_problem(state)
        if not problem:
            continue

        finding = f"{service} {problem}"
        if last_message := pick_last_message(stack.engine.logs(service)):
            finding += f"; it last logged “{last_message}”"
        findings.append(finding)
        fix = FIX_EXITED if state["Status"] == ServiceState.STOPPED else FIX_UNHEALTHY
        locations += _locate_waits(deployment, waiting, service, fix)
    return Diagnosis(tuple(locations), tuple(findings))


def _list_dependants(deployment: Deployment, service: str) -> Iterator[str]:
    """Yield the services that wait for more than the start of this one."""
    for name, other in deployment.services.items():
        dependency = other.settings.get("depends_on", {}).get(service)
        if dependency and dependency.get("condition", "service_started") != "service_started":
            yield name


def _has_not_started(stack: Parts, service: str) -> bool:
    return stack.engine.state(service) == ServiceState.CREATED


def _describe_problem(state: Mapping[str, Any]) -> str:
    """Return what the engine's ``State`` of a container shows to be wrong, or an empty string."""
    if state["Status"] == ServiceState.STOPPED:
        return f"has exited with code {state['ExitCode']}"
    health = state.get("Health") or {}
    if health.get("Status") not in ("starting", "unhealthy"):
        return ""

    problem = "is unhealthy" if health["Status"] == "unhealthy" else "is not healthy yet"
    results = health.get("Log")
    if results and (output := format_message(results[-1]["Output"])):
        problem += f"; its healthcheck printed “{output}”"
    return problem


def _locate_waits(deployment: Deployment, waiting: list[str], awaited: str, fix: str) -> Iterator[Location]:
    for name in waiting:
        container = deployment.containers.get(name)
        if container is not None:
            line = container.depends_on_line or container.line
            why = f"this service is not started, because it waits for {awaited}"
            yield locate(line.file, line.number, f"depends_on: {awaited}", why, fix)
