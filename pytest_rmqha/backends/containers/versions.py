"""Checks the running RabbitMQ version, and collects image tags and program versions for the manifest."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping

from pytest_rmqha.backends.containers.adapters.engine import ENGINE_ERRORS, Engine
from pytest_rmqha.backends.containers.adapters.engine_check import require_compose
from pytest_rmqha.backends.containers.images.spec import PACKAGED
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.expectations.line import SERIES, find_newest_series, find_series
from pytest_rmqha.runs.settings import Settings, image_overrides


def check_running_version(stack: Parts, settings: Settings) -> None:
    """Raise UserInputError unless every broker runs the selected release series.

    A user-supplied image of a known series may also be tested as the nearest packaged series, as in ``require_series``.
    """
    image, expected = stack.images["broker"], settings.broker_series
    for node in stack.nodes:
        running = str(node.api.get("overview")["rabbitmq_version"])
        series = match[0] if (match := re.search(r"\d+\.\d+", running)) else ""
        if series == expected:
            continue
        if "broker" in image_overrides(settings, stack.topology):
            if series in SERIES and expected == find_newest_series(PACKAGED, series):
                continue
            remedy = f"use an image of RabbitMQ {SERIES[0]} or later"
            if find_series(series):
                remedy = f"set --rmq-version={series}"
        else:
            down = f"'rmqha down {settings.reuse}', " if settings.reuse else ""
            remedy = f"run {down}'docker image rm {image}' and 'rmqha images build --version {expected}'"
        raise UserInputError("RabbitMQ version", f"{running} on {node.service} ({image})", f"{expected}.x", remedy)


def image_tags(engine: Engine) -> Mapping[str, str]:
    """Return each service's image tag. The tags of images built by rmqha end with a digest of their sources."""
    return {service: str(c.attrs["Config"]["Image"]) for service, c in engine.members().items()}


def read_versions(stack: Parts) -> dict[str, str]:
    """Return the versions of the stack's programs, Docker and Compose, with the names of the topology and run."""
    found = {"topology": stack.topology.name, "run": stack.run, "vip": stack.topology.vip or "none"}
    for node in stack.nodes[:1]:
        overview = node.api.get("overview")
        found["rabbitmq"], found["erlang"] = str(overview["rabbitmq_version"]), str(overview["erlang_version"])
    for balancer in stack.balancers[:1]:
        found["haproxy"] = stack.engine.must(balancer.service, "haproxy", "-v").splitlines()[0]
        if stack.vip is not None:
            result = stack.engine.exec(balancer.service, "keepalived", "--version")
            found["keepalived"] = (result.err or result.out).splitlines()[0]
    if stack.proxies is not None:
        found["toxiproxy"] = stack.proxies.version()
    return found | read_docker_versions(stack.engine)


def read_docker_versions(engine: Engine) -> dict[str, str]:
    """Return the versions of Docker and Compose, omitting any that cannot be determined."""
    found: dict[str, str] = {}
    with contextlib.suppress(*ENGINE_ERRORS, KeyError):
        found["engine"] = str(engine.client.version()["Version"])
    with contextlib.suppress(HarnessError, UserInputError, OSError):
        found["compose"] = require_compose()
    return found
