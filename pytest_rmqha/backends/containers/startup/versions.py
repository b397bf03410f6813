"""Checks the versions of the running programs, and collects image tags and program versions for the manifest."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping

from pytest_rmqha.backends.common.replaced_releases import list_replaced_releases
from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS, Engine
from pytest_rmqha.backends.containers.docker.engine_check import require_compose
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note
from pytest_rmqha.model.haproxy_series import get_packages
from pytest_rmqha.model.releases import PACKAGED, SERIES, parse_version
from pytest_rmqha.model.releases.series import find_newest_series, find_series
from pytest_rmqha.settings.image_spec import find_haproxy_series
from pytest_rmqha.settings.settings import Settings, image_overrides

RELEASE_SERIES = re.compile(r"\d+\.\d+")
"""Matches ``4.1`` in ``4.1.2``."""
_VERSION = re.compile(r"\d+(?:\.\d+)+")
"""Matches ``2.2.7`` in ``Keepalived v2.2.7 (01/16,2022)``."""


def check_running_version(stack: Parts, settings: Settings) -> None:
    """Raise UserInputError unless every broker runs the selected release series, and record what differs.

    A user-supplied image of a known series may also be tested as the nearest packaged series, as in ``require_series``.
    """
    image = stack.images["broker"]
    expected = settings.version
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
    banners = _read_balancer_banners(stack)
    stack.notes += _note_balancer_versions(stack, banners)
    haproxy = _VERSION.search(banners.get("haproxy", ""))
    for part in list_replaced_releases(stack.configuration.deployment, settings, haproxy[0] if haproxy else ""):
        if part not in stack.missing_parts:
            stack.missing_parts.append(part)


def _advise_on_user_image(running_series: str) -> str:
    if find_series(running_series):
        return f"set --rmq-version={running_series}"
    return f"use an image of RabbitMQ {SERIES[0]} or later"


def _advise_rebuild(image: str, settings: Settings) -> str:
    rebuild = f"'docker image rm {image}' and 'rmqha images build --version {settings.version}'"
    if settings.reuse:
        return f"run 'rmqha down {settings.reuse}', {rebuild}"
    return f"run {rebuild}"


def _note_balancer_versions(stack: Parts, banners: Mapping[str, str]) -> list[Note]:
    """Return a note for each program of the balancers that is not of the series which the plan has named.

    Debian's testing suite moves, and an image that is built on a shipped one keeps its tag.
    """
    if not stack.balancers:
        return []
    image = stack.images["balancer"]
    planned = {"haproxy": stack.topology.haproxy_version}
    if series := find_haproxy_series(image):
        planned = {"haproxy": series, "keepalived": get_packages(series).keepalived}

    notes = []
    for program, banner in banners.items():
        expected = planned.get(program, "")
        running = _VERSION.search(banner)
        if expected and running and parse_version(running[0]) != parse_version(expected):
            name = "HAProxy" if program == "haproxy" else program
            text = f"{name} {running[0]} runs in the image {image}, although the plan assumed {expected}"
            notes.append(Note(ASSUMPTION, f"{text}. The results are those of {running[0]}"))
    return notes


def _read_balancer_banners(stack: Parts) -> dict[str, str]:
    """Return the first line that HAProxy and keepalived print about their versions."""
    if not stack.balancers:
        return {}
    service = stack.balancers[0].service
    banners = {"haproxy": stack.engine.must(service, "haproxy", "-v").splitlines()[0]}
    if stack.vip is not None:
        result = stack.engine.exec(service, "keepalived", "--version")
        banners["keepalived"] = (result.err or result.out).splitlines()[0]
    return banners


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
    versions |= _read_balancer_banners(stack)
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
