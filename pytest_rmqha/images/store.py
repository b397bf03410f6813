"""Images on the engine: present, else pulled, else built from packages. At run time nothing is made: ``present`` only looks."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Mapping, Sequence

import docker
import docker.errors
import requests

from pytest_rmqha.adapters import engine_check
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.expectations.line import LINES, REFERENCE, line_for, newest_of
from pytest_rmqha.images.building import base_from_packages, build, toxiproxy_server
from pytest_rmqha.images.pulling import Puller
from pytest_rmqha.images.registry import is_exact
from pytest_rmqha.images.spec import PACKAGED, TOXIPROXY_IMAGE, ImageSpec, official

Say = Callable[[str], None]
TROUBLE = (docker.errors.DockerException, requests.RequestException, OSError)


def _engine(timeout: int) -> docker.DockerClient:
    return engine_check.client(timeout)


def _exists(client: docker.DockerClient, tag: str) -> bool:
    try:
        client.images.get(tag)
    except docker.errors.NotFound:
        return False
    except TROUBLE as error:
        raise ToolFailed(f"the engine was asked for image {tag} and failed: {str(error)[:300]}") from error
    return True


def missing(specs: Sequence[ImageSpec]) -> tuple[ImageSpec, ...]:
    """Those that are not on the engine. Only looks."""
    client = _engine(20)
    return tuple(spec for spec in specs if not _exists(client, spec.tag))


def present(specs: Sequence[ImageSpec]) -> Mapping[str, str]:
    """role -> tag, all of them on the engine already; otherwise UserInputError naming the missing ones. Only looks."""
    absent = missing(specs)
    if absent:
        options = "".join(f" --{spec.role}-image {spec.override}" for spec in absent if spec.override)
        lines = dict.fromkeys(spec.line for spec in specs if spec.line)
        line = "".join(f" --version {name}" for name in [*lines][:1] if name != default_line())
        raise UserInputError(
            "images",
            f"not there: {', '.join(spec.tag for spec in absent)}",
            "images that were pulled or built before the run",
            f"run 'rmqha images build{options}{line}' first",
        )
    return {spec.role: spec.tag for spec in specs}


def default_line() -> str:
    """The line that ``rmqha images`` takes unless it is told another."""
    return os.environ.get("RMQ_VERSION") or REFERENCE


def version_in(image: str) -> str:
    """Which RabbitMQ an image says it holds (official ones do, in RABBITMQ_VERSION), or else its official name; empty if
    neither tells. Only looks, and does without an engine: whoever needs one says that it lacks.
    """
    try:
        told = _told_version(_engine(20), image)
    except (UserInputError, ToolFailed):
        told = ""
    named = re.search(r"(?:^|/)rabbitmq:(\d+\.\d+)", image)
    return told or (named[1] if named else "")


def _told_version(client: docker.DockerClient, image: str) -> str:
    try:
        variables = (client.images.get(image).attrs.get("Config") or {}).get("Env") or []
    except TROUBLE as error:
        raise ToolFailed(f"image {image} can't be looked at: {str(error)[:300]}") from error
    return str(dict(v.partition("=")[::2] for v in variables).get("RABBITMQ_VERSION", ""))


def check_line(image: str, version_line: str) -> None:
    """An image that says which RabbitMQ it holds is judged as that line or not at all: another line's configuration and
    expectations would be blamed on it. Only looks.
    """
    refuse_another_line(image, _told_version(_engine(20), image), version_line)


def refuse_another_line(image: str, version_found: str, version_line: str) -> None:
    """``version_found``: empty where the image says nothing.

    The nearest older line that has packages is accepted, too: an image was once to be called by that one.
    """
    fitting = line_for(version_found)
    if version_found and version_line not in (fitting, newest_of(PACKAGED, version_found)):
        raise UserInputError(
            "RabbitMQ line",
            f"{version_line}, but {image} holds {version_found}",
            f"the line of the image ({fitting or 'it is older than every line'})",
            f"add --rmq-version={fitting}, or leave it out: it is read off the image"
            if fitting
            else f"take an image of one of the lines {', '.join(LINES)}",
        )


def ensure(
    specs: Sequence[ImageSpec], *, registry: str | None, say: Say, puller: Puller | None = None
) -> Mapping[str, str]:
    """Have each image on the engine: present, pulled, or built; says what takes longer than a moment."""
    client = _engine(600)
    puller = puller or Puller(registry, say)
    for spec in specs:
        if _exists(client, spec.tag):
            say(f"{spec.role}: {spec.tag} is here")
            continue
        began = time.monotonic()
        if spec.override is not None or spec.is_official:
            _take(client, spec, puller)
        elif spec.role == "toxiproxy":
            _toxiproxy(client, spec, puller, say)
        elif spec.role == "broker":
            _build_broker(client, spec, puller, say)
        else:
            _build_from_debian(client, spec, puller, say)
        say(f"{spec.role}: {spec.tag} made in {time.monotonic() - began:.0f} s")
    return {spec.role: spec.tag for spec in specs}


def _build_from_debian(client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Say) -> None:
    try:
        arguments = {"BASE": _base(client, spec, puller, say), "APT_OPTIONS": spec.apt_options}
        say(f"{spec.role}: {spec.tag} is built on {arguments['BASE']}")
        build(client, spec, {}, arguments, say)
    except ToolFailed as error:
        if spec.role != "balancer":
            raise
        raise ToolFailed(
            f"{error}\nTo do: if Debian no longer serves {spec.suite}, build the images of a newer series and name "
            "its balancer with --rmq-balancer-image."
        ) from error


def _build_broker(client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Say) -> None:
    """Build the broker from Debian's packages, or from the official image if they do not provide the release series."""
    try:
        _build_from_debian(client, spec, puller, say)
        programs([spec])
    except ToolFailed as error:
        _remove(client, spec.tag)
        problem = f"Debian {spec.suite} did not provide RabbitMQ {spec.line}"
        pulled = puller.pull(official(spec.line))
        if pulled is None:
            raise ToolFailed(
                f"{problem}, and {official(spec.line)} could not be pulled. To do: name a registry that has it "
                f"(--registry, RMQ_REGISTRY), or load it with 'docker load' and name it with --rmq-image.\n{error}"
            ) from error
        say(f"broker: using {pulled} because {problem}: {error}")
        build(client, spec, {"Dockerfile": f"FROM {pulled}\n".encode()}, {}, say)


def _remove(client: docker.DockerClient, tag: str) -> None:
    try:
        if _exists(client, tag):
            client.images.remove(tag, force=True)
    except TROUBLE as error:
        raise ToolFailed(f"the unusable image {tag} could not be removed: {str(error)[:300]}") from error


def _take(client: docker.DockerClient, spec: ImageSpec, puller: Puller) -> None:
    """Somebody's own image, or an official one, through the prefix unless it says itself where it is; called as they call it."""
    pulled = puller.pull(spec.tag, exactly=is_exact(spec.tag))
    if pulled is None and spec.is_official:
        raise UserInputError(
            f"image of RabbitMQ {spec.line}",
            f"{spec.tag}, which can't be pulled",
            "the official one, for no package carries that line",
            f"name a registry that has it (--registry), load it with 'docker load', or take one of the lines {', '.join(PACKAGED)}",
        )
    if pulled is None:
        raise UserInputError(
            f"{spec.role} image",
            spec.tag,
            "an image on this engine or in a registry that can be reached",
            "check its name, or load it with 'docker load'",
        )
    if pulled != spec.tag:
        try:
            client.images.get(pulled).tag(spec.tag)
        except TROUBLE as error:
            raise ToolFailed(f"{pulled} was pulled and can't be called {spec.tag}: {str(error)[:300]}") from error


def _toxiproxy(client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Say) -> None:
    """Its makers' image with our label, or one of the same shape around a server built here."""
    pulled = puller.pull(TOXIPROXY_IMAGE)
    if pulled is None:
        build(client, spec, {"toxiproxy": toxiproxy_server(say)}, {}, say)
    else:
        build(client, spec, {"Dockerfile": f"FROM {pulled}\n".encode()}, {}, say)


def _base(client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Say) -> str:
    assert spec.base is not None
    for name in (spec.own_base, puller.name(spec.base)):
        if _exists(client, name):
            return name
    return puller.pull(spec.base) or base_from_packages(client, spec, say)


PROGRAMS: Mapping[str, str] = {
    "broker": "rabbitmqctl version; erl -noshell -eval 'io:format(\"Erlang ~s\",[erlang:system_info(otp_release)]),halt().'",
    "balancer": "haproxy -v | head -n 1; keepalived --version 2>&1 | head -n 1; nft --version",
    "runner": "python3 --version; docker --version; docker compose version",
    "client": "python3 -c 'import sys, pika, rmqha_client.session; print(sys.version.split()[0], \"pika\", pika.__version__)'",
}


def programs(specs: Sequence[ImageSpec]) -> Mapping[str, str]:
    """role -> what the programs in its image say of their versions.

    An image whose programs do not start, or are of another version than its line says, raises ToolFailed: a suite that
    moves on (forky does) must not pass for the line it left.
    """
    client = _engine(60)
    found = {}
    for spec in specs:
        command = ["sh", "-c", PROGRAMS[spec.role]] if spec.role in PROGRAMS else ["/toxiproxy", "-version"]
        code, said = _run(client, spec, command)
        text = " / ".join(part.strip() for part in said.split("\n") if part.strip())
        if code != 0:
            raise ToolFailed(f"{spec.tag}: {' '.join(command)[:80]} ended with {code}: {text[-300:]}")
        if spec.version and f" {spec.version}" not in f" {text}":
            raise ToolFailed(f"{spec.tag}: {spec.version} was expected, it says: {text[:200]}")
        found[spec.role] = text
    return found


def _run(client: docker.DockerClient, spec: ImageSpec, command: list[str]) -> tuple[int, str]:
    """One short program in a container without a network, which goes with the volumes it made."""
    labels = {"rmqha.image": spec.role}
    try:
        container = client.containers.create(
            spec.tag, entrypoint=command[:1], command=command[1:], network_mode="none", labels=labels
        )
        try:
            container.start()
            code = int(container.wait(timeout=60)["StatusCode"])
            return code, bytes(container.logs()).decode(errors="replace")
        finally:
            container.remove(force=True, v=True)
    except TROUBLE as error:
        raise ToolFailed(f"{spec.tag}: its programs can't be run: {str(error)[:300]}") from error
