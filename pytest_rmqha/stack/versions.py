"""Checks the running RabbitMQ version, and collects image tags and program versions for the manifest."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping

from pytest_rmqha.adapters.engine import TROUBLE, Engine
from pytest_rmqha.adapters.engine_check import require_compose
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.expectations.line import LINES, line_for, newest_of
from pytest_rmqha.images.spec import PACKAGED
from pytest_rmqha.runs.settings import Settings, image_overrides
from pytest_rmqha.stack.parts import Parts


def check_running_version(stack: Parts, settings: Settings) -> None:
    """Raise UserInputError unless every broker runs the selected release series.

    A user-supplied image may also be tested as the nearest known or packaged series, as in ``refuse_another_line``.
    """
    image, expected = stack.images["broker"], settings.version
    for node in stack.nodes:
        running = str(node.api.get("overview")["rabbitmq_version"])
        series = match[0] if (match := re.search(r"\d+\.\d+", running)) else ""
        if series == expected:
            continue
        if "broker" in image_overrides(settings, stack.topology):
            nearest = line_for(series)
            if expected in (nearest, newest_of(PACKAGED, series)):
                continue
            remedy = f"set --rmq-version={nearest}" if nearest else f"use an image of RabbitMQ {LINES[0]} or later"
        else:
            down = f"'rmqha down {settings.reuse}', " if settings.reuse else ""
            remedy = f"run {down}'docker image rm {image}' and 'rmqha images build --version {expected}'"
        raise UserInputError("RabbitMQ version", f"{running} on {node.service} ({image})", f"{expected}.x", remedy)


def image_tags(engine: Engine) -> Mapping[str, str]:
    """service -> tag; those of our own images end with a digest of what they are built from."""
    return {service: str(c.attrs["Config"]["Image"]) for service, c in engine.members().items()}


def of_the_stack(stack: Parts) -> dict[str, str]:
    """Versions of the programs in it, as they tell them, and of what runs it."""
    return {**_of_the_programs(stack), **of_the_machine(stack.engine)}


def _of_the_programs(stack: Parts) -> dict[str, str]:
    """As the first broker, the first balancer and the link proxies tell them, with what the stack is called."""
    found = {"topology": stack.topology.name, "run": stack.run, "vip": stack.topology.vip or "none"}
    for node in stack.nodes[:1]:
        overview = node.api.get("overview")
        found["rabbitmq"], found["erlang"] = str(overview["rabbitmq_version"]), str(overview["erlang_version"])
    for balancer in stack.balancers[:1]:
        found["haproxy"] = stack.engine.must(balancer.service, "haproxy", "-v").splitlines()[0]
        said = stack.engine.exec(balancer.service, "keepalived", "--version")
        found["keepalived"] = (said.err or said.out).splitlines()[0]
    if stack.proxies is not None:
        found["toxiproxy"] = stack.proxies.version()
    return found


def of_the_machine(engine: Engine) -> dict[str, str]:
    """``engine`` and ``compose``: their versions, as far as they are known."""
    found: dict[str, str] = {}
    with contextlib.suppress(*TROUBLE, KeyError):
        found["engine"] = str(engine.client.version()["Version"])
    with contextlib.suppress(HarnessError, UserInputError, OSError):
        found["compose"] = require_compose()
    return found
