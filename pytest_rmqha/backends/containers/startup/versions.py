"""Checks the running RabbitMQ version, and collects image tags and program versions for the manifest."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping

from pytest_rmqha.backends.containers.adapters.engine import ENGINE_ERRORS, Engine
from pytest_rmqha.backends.containers.adapters.engine_check import require_compose
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.model.expectations.series import SERIES, find_newest_series, find_series
from pytest_rmqha.settings.image_spec import PACKAGED
from pytest_rmqha.settings.settings import Settings, image_overrides

RELEASE_SERIES = re.compile(r"\d+\.\d+")
"""Matches ``4.1`` in ``4.1.2``."""


def check_running_version(stack: Parts, settings: Settings) -> None:
    """Raise UserInputError unless every broker runs the selected release series.

    A user-supplied image of a known series may also be tested as the nearest packaged series, as in ``require_series``.
    """
    image = stack.images["broker"]
    expected = settings.broker_series
    for node in stack.nodes:
        running = str(node.api.get("overview")["rabbitmq_version"])
        match = RELEASE_SERIES.search(running)
        series = match[0] if match else ""
        if series == expected:
            continue
        if "broker" in image_overrides(settings, stack.topology):
            if series in SERIES and expected == find_newest_series(PACKAGED, series):
                continue
            remedy = _advise_on_user_image(series)
        else:
            remedy = _advise_rebuild(image, settings)
        raise UserInputError("RabbitMQ version", f"{running} on {node.service} ({image})", f"{expected}.x", remedy)


def _advise_on_user_image(running_series: str) -> str:
    if find_series(running_series):
        return f"set --rmq-version={running_series}"
    return f"use an image of RabbitMQ {SERIES[0]} or later"


def _advise_rebuild(image: str, settings: Settings) -> str:
    rebuild = f"'docker image rm {image}' and 'rmqha images build --version {settings.broker_series}'"
    if settings.reuse:
        return f"run 'rmqha down {settings.reuse}', {rebuild}"
    return f"run {rebuild}"


def image_tags(engine: Engine) -> Mapping[str, str]:
    """Return each service's image tag. The tags of images built by rmqha end with a digest of their sources."""
    return {service: str(container.attrs["Config"]["Image"]) for service, container in engine.members().items()}


def read_versions(stack: Parts) -> dict[str, str]:
    """Return the versions of the stack's programs, Docker and Compose, the machine's size, and the stack's names."""
    versions = {"topology": stack.topology.name, "run": stack.run, "vip": stack.topology.vip or "none"}
    if stack.nodes:
        overview = stack.nodes[0].api.get("overview")
        versions["rabbitmq"] = str(overview["rabbitmq_version"])
        versions["erlang"] = str(overview["erlang_version"])
    if stack.balancers:
        balancer = stack.balancers[0]
        versions["haproxy"] = stack.engine.must(balancer.service, "haproxy", "-v").splitlines()[0]
        if stack.vip is not None:
            result = stack.engine.exec(balancer.service, "keepalived", "--version")
            versions["keepalived"] = (result.err or result.out).splitlines()[0]
    if stack.proxies is not None:
        versions["toxiproxy"] = stack.proxies.version()
    return versions | read_docker_versions(stack.engine) | read_machine_size(stack.engine)


def read_machine_size(engine: Engine) -> dict[str, str]:
    """Return the cores and the memory of the engine's machine, or nothing if the engine does not tell them."""
    try:
        info = engine.client.info()
        return {"cores": str(info["NCPU"]), "memory": f"{info['MemTotal'] / 2**30:.1f} GiB"}
    except (*ENGINE_ERRORS, KeyError):
        return {}


def read_docker_versions(engine: Engine) -> dict[str, str]:
    """Return the versions of Docker and Compose, omitting any that cannot be determined."""
    versions: dict[str, str] = {}
    with contextlib.suppress(*ENGINE_ERRORS, KeyError):
        versions["engine"] = str(engine.client.version()["Version"])
    with contextlib.suppress(HarnessError, UserInputError, OSError):
        versions["compose"] = require_compose()
    return versions
