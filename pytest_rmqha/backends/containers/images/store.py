"""Finds, pulls or builds images. Only ``ensure`` creates any."""

from __future__ import annotations

import contextlib
import copy
import os
import re
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from functools import partial

import docker
import docker.errors
import requests

from pytest_rmqha.backends.containers.docker import engine_check
from pytest_rmqha.backends.containers.docker.engine import run_once
from pytest_rmqha.backends.containers.images.building import MIRROR, build, build_base, prepare_base
from pytest_rmqha.backends.containers.images.jobs import Job, run_jobs
from pytest_rmqha.backends.containers.images.pulling import Log, Puller, is_exact
from pytest_rmqha.backends.containers.images.toxiproxy_source import toxiproxy_server
from pytest_rmqha.errors import MissingImages, ToolFailed, UserInputError
from pytest_rmqha.model.releases import EXPIRING_SUITES, PACKAGED, REFERENCE, SERIES
from pytest_rmqha.model.releases.series import (
    find_newest_series,
    find_series,
    find_unknown_series,
    normalise_version,
    remove_patch,
)
from pytest_rmqha.settings import parsers
from pytest_rmqha.settings.image_spec import (
    EXPERIMENTAL_BALANCER,
    TOXIPROXY_IMAGE,
    ImageSpec,
    image_specs,
    official_image,
)

ENGINE_ERRORS = (docker.errors.DockerException, requests.RequestException, OSError)
PROGRAMS: Mapping[str, str] = {
    "broker": (
        "rabbitmqctl version; erl -noshell -eval 'io:format(\"Erlang ~s\",[erlang:system_info(otp_release)]),halt().'"
    ),
    "balancer": "haproxy -v | head -n 1; keepalived --version 2>&1 | head -n 1; nft --version",
    "client": (
        "python3 -c 'import sys, pika, rmqha_client.session; print(sys.version.split()[0], \"pika\", pika.__version__)'"
    ),
}
"""The script that prints the versions of the programs in each role's image. Toxiproxy's image has no shell."""
OFFICIAL_NAME = re.compile(r"(?:^|/)rabbitmq:(\d+\.\d+)")
"""Captures the release series in ``docker.io/library/rabbitmq:4.1.2-management``."""

# Time limits of a call to the engine, in seconds.
INSPECT_TIMEOUT = 20
RUN_TIMEOUT = 60
BUILD_TIMEOUT = 600

_base_locks: dict[str, threading.Lock] = {}
"""One lock for each Debian suite, because images that are built side by side share their base."""


def _engine(timeout: int) -> docker.DockerClient:
    return engine_check.client(timeout)


@contextlib.contextmanager
def _report_errors(failure: str) -> Iterator[None]:
    """Turn an error of the engine into a ToolFailed that begins with ``failure``."""
    try:
        yield
    except ENGINE_ERRORS as error:
        raise ToolFailed(f"{failure}: {str(error)[:300]}") from error


def _exists(client: docker.DockerClient, tag: str) -> bool:
    with _report_errors(f"could not inspect image {tag}"):
        try:
            client.images.get(tag)
        except docker.errors.NotFound:
            return False
    return True


def find_missing(specs: Sequence[ImageSpec]) -> tuple[ImageSpec, ...]:
    """Return the images that are not on the engine."""
    client = _engine(INSPECT_TIMEOUT)
    return tuple(spec for spec in specs if not _exists(client, spec.tag))


def is_present(tag: str) -> bool:
    """Return whether an engine responds and has the image."""
    try:
        return _exists(_engine(INSPECT_TIMEOUT), tag)
    except (UserInputError, ToolFailed):
        return False  # a missing engine is reported by the code that needs it


def require_present(specs: Sequence[ImageSpec]) -> Mapping[str, str]:
    """Return the tag of each role. Raise MissingImages if any image is not on the engine."""
    absent = find_missing(specs)
    if absent:
        options = "".join(f" --{spec.role}-image {spec.override}" for spec in absent if spec.override)
        # The balancer is that of another series if the deployment states its version of HAProxy.
        all_series = list(dict.fromkeys(spec.series for spec in specs if spec.series)) or [default_series()]
        versions = ["" if series == default_series() else f" --version {series}" for series in all_series]
        commands = " and ".join(f"'rmqha images build{options}{version}'" for version in versions)
        if any(spec.tag.startswith(EXPERIMENTAL_BALANCER) for spec in absent):  # no release series selects it
            commands = f"'rmqha images build{options} --deployment DIR', with your folder,"
        absent_tags = ", ".join(spec.tag for spec in absent)
        raise MissingImages(
            "images",
            f"no {absent_tags} on the engine",
            "images that were pulled or built before the run",
            f"run {commands} first",
        )
    return {spec.role: spec.tag for spec in specs}


def read_registry() -> str | None:
    """Return the registry prefix in RMQ_REGISTRY, if there is one. Raise UserInputError if it is malformed."""
    prefix = os.environ.get("RMQ_REGISTRY", "").strip()
    return parsers.parse_value(parsers.registry, "environment RMQ_REGISTRY", prefix)


def default_series() -> str:
    """Return the default release series of ``rmqha images``."""
    written = os.environ.get("RMQ_VERSION") or REFERENCE
    return remove_patch(normalise_version(written)) or written


def detect_version(image: str) -> str:
    """Return the RabbitMQ version from the image's RABBITMQ_VERSION or official name, or an empty string."""
    try:
        declared = _read_declared_version(_engine(INSPECT_TIMEOUT), image)
    except (UserInputError, ToolFailed):
        declared = ""  # a missing engine is reported by the code that needs it
    if declared:
        return declared
    official_name = OFFICIAL_NAME.search(image)
    return official_name[1] if official_name else ""


def _read_declared_version(client: docker.DockerClient, image: str) -> str:
    with _report_errors(f"could not inspect image {image}"):
        config = client.images.get(image).attrs.get("Config") or {}
    environment: dict[str, str] = {}
    for assignment in config.get("Env") or []:
        name, _, value = assignment.partition("=")
        environment[name] = value
    return environment.get("RABBITMQ_VERSION", "")


def check_series(image: str, series: str) -> None:
    """Raise UserInputError if the image declares another series, whose configuration and expectations differ."""
    require_series(image, _read_declared_version(_engine(INSPECT_TIMEOUT), image), series)


def require_series(image: str, version_found: str, series: str) -> None:
    """Raise UserInputError unless ``version_found`` is empty or belongs to the release series.

    For compatibility, the nearest older series that has packages is also accepted.
    """
    if not version_found:
        return
    image_series = find_series(version_found)
    if image_series is None:
        expected = f"one of the release series {', '.join(SERIES)}"
        remedy = (
            "upgrade the brokers. To test the same files on a supported series, name its image with --rmq-image, or "
            f"replace a deployment's official image with 'version: {SERIES[0]}' in rmqha.yaml"
        )
        raise UserInputError(
            f"RabbitMQ version of {image}", f"{version_found}, which is not supported", expected, remedy
        )
    image_series = find_unknown_series(version_found) or image_series
    if series not in (image_series, find_series(version_found), find_newest_series(PACKAGED, version_found)):
        raise UserInputError(
            "RabbitMQ release series",
            f"{series}, but {image} contains {version_found}",
            f"the series of the image ({image_series})",
            f"use --rmq-version={image_series}, or omit the option to detect the series from the image",
            code="image_of_other_series",
        )


def ensure(
    specs: Sequence[ImageSpec],
    *,
    registry: str | None,
    say: Log,
    puller: Puller | None = None,
    may_install: bool = False,
) -> Mapping[str, str]:
    """Pull or build the missing images side by side, reporting progress, and return the tag of each role.

    ``may_install`` lets root install a build tool that is missing from the system's packages.
    """
    output_lock = threading.Lock()

    def say_in_turn(text: str) -> None:
        with output_lock:
            say(text)

    client = _engine(INSPECT_TIMEOUT)
    puller = puller or Puller(registry, say_in_turn)
    jobs: dict[str, Job] = {}
    for spec in specs:
        if _exists(client, spec.tag):
            say(f"{spec.role}: {spec.tag} is present")
        else:
            own_puller = copy.copy(puller)  # it remembers the advice for its last pull
            jobs[spec.tag] = Job(spec.role, partial(_create, spec, own_puller, say_in_turn, may_install=may_install))
    run_jobs(list(jobs.values()), say_in_turn)
    return {spec.role: spec.tag for spec in specs}


def _create(spec: ImageSpec, puller: Puller, say: Log, *, may_install: bool) -> None:
    client = _engine(BUILD_TIMEOUT)
    began = time.monotonic()
    with puller.advising():
        if spec.override is not None or spec.is_official:
            say(f"{spec.role}: pulling {spec.tag}")
            _pull_and_tag(client, spec, puller)
        elif spec.role == "toxiproxy":
            _build_toxiproxy(client, spec, puller, say, may_install=may_install)
        elif spec.role == "broker":
            _build_broker(client, spec, puller, say)
        else:
            _build_from_debian(client, spec, puller, say)
    say(f"{spec.role}: {spec.tag} ready after {time.monotonic() - began:.0f} s")


def _build_from_debian(client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Log) -> None:
    try:
        arguments = {"BASE": ensure_base(client, spec, puller, say), "APT_OPTIONS": spec.apt_options}
        if spec.tag.startswith(EXPERIMENTAL_BALANCER):
            arguments["MIRROR"] = MIRROR
        say(f"{spec.role}: building {spec.tag} from {arguments['BASE']}")
        build(client, spec, {}, arguments)
    except ToolFailed as error:
        if spec.role != "balancer":
            raise
        raise ToolFailed(f"{error}\nTo do: {_advise_other_balancer(spec.suite)}.") from error


def _advise_other_balancer(suite: str) -> str:
    """Return how to use the balancer from the newest other suite that Debian has released."""
    candidates = [name for name, packages in PACKAGED.items() if packages.suite not in (suite, *EXPIRING_SUITES)]
    [balancer] = [spec for spec in image_specs(candidates[-1], {}) if spec.role == "balancer"]
    return (
        f"if Debian {suite} cannot provide the packages, run 'rmqha images build --version {balancer.series}', "
        f"and then pass --rmq-balancer-image={balancer.tag}, which has HAProxy {PACKAGED[balancer.series].haproxy}"
    )


def _build_broker(client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Log) -> None:
    """Build the broker from Debian's packages, or from the official image if they do not provide the release series."""
    try:
        _build_from_debian(client, spec, puller, say)
        check_programs([spec])
    except ToolFailed as error:
        with _report_errors(f"the unusable image {spec.tag} could not be removed"):
            if _exists(client, spec.tag):
                client.images.remove(spec.tag, force=True)
        problem = f"Debian {spec.suite} did not provide RabbitMQ {spec.series}"
        pulled = puller.pull(official_image(spec.series))
        if pulled is None:
            raise ToolFailed(
                f"{problem}, and {official_image(spec.series)} could not be pulled. To do: name a registry that has it "
                f"(--registry, RMQ_REGISTRY), or load it with 'docker load' and name it with --rmq-image.\n{error}"
            ) from error
        say(f"broker: using {pulled} because {problem}: {error}")
        _relabel(client, spec, pulled)


def _pull_and_tag(client: docker.DockerClient, spec: ImageSpec, puller: Puller) -> None:
    """Pull a user-supplied or official image, through the registry prefix if that applies, and tag it as specified."""
    pulled = puller.pull(spec.tag, exactly=is_exact(spec.tag))
    if pulled is None and spec.is_official and spec.series not in PACKAGED:
        raise UserInputError(
            f"image of RabbitMQ {spec.series}",
            f"{spec.tag}, which could not be pulled",
            "the official image, because no Debian package provides that release series",
            "name a registry that has it (RMQ_REGISTRY), load it with 'docker load', "
            f"or use one of the series {', '.join(PACKAGED)} (--rmq-version). "
            "If that is older than the series of your files, the run is INCOMPLETE at best",
        )
    if pulled is None:
        raise UserInputError(
            f"{spec.role} image",
            spec.tag,
            "an image on this engine or in a reachable registry",
            "check its name, or load it with 'docker load'",
        )
    if pulled != spec.tag:
        with _report_errors(f"could not tag {pulled} as {spec.tag}"):
            client.images.get(pulled).tag(spec.tag)


def _build_toxiproxy(
    client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Log, *, may_install: bool
) -> None:
    """Label the official Toxiproxy image or, if it cannot be pulled, build an equivalent from source."""
    pulled = puller.pull(TOXIPROXY_IMAGE)
    if pulled is None:
        build(client, spec, {"toxiproxy": toxiproxy_server(say, may_install=may_install)}, {})
    else:
        _relabel(client, spec, pulled)


def _relabel(client: docker.DockerClient, spec: ImageSpec, pulled: str) -> None:
    """Give a pulled image the tag and the label of ``spec``. Only a build can add a label."""
    files = {"Dockerfile": f"FROM {pulled}\n".encode()}
    build(client, spec, files, {})


def ensure_base(client: docker.DockerClient, spec: ImageSpec, puller: Puller, say: Log) -> str:
    """Return the base image of the spec's Debian suite, which is pulled or built if it is missing."""
    assert spec.base is not None
    with _base_locks.setdefault(spec.suite, threading.Lock()):
        if _exists(client, spec.own_base):
            return spec.own_base
        present = [name for name in puller.list_names(spec.base) if _exists(client, name)]
        name = present[0] if present else puller.pull(spec.base)
        if name:
            return prepare_base(client, spec, name, say)
        return build_base(client, spec, say)


def check_programs(specs: Sequence[ImageSpec]) -> Mapping[str, str]:
    """Return the version output of the programs in each role's image.

    Raise ToolFailed if a program fails or has another version, as happens when a suite such as forky moves on.
    """
    client = _engine(RUN_TIMEOUT)
    versions = {}
    for spec in specs:
        command = ["sh", "-c", PROGRAMS[spec.role]] if spec.role in PROGRAMS else ["/toxiproxy", "-version"]
        code, output = _run(client, spec, command)
        text = " / ".join(line.strip() for line in output.split("\n") if line.strip())
        if code != 0:
            raise ToolFailed(f"{spec.tag}: the version check exited with code {code}: {text[-300:]}")
        if spec.version and f" {spec.version}" not in f" {text}":  # it must begin a word
            raise ToolFailed(f"{spec.tag}: expected version {spec.version.rstrip('.')}, found {text[:200]}")
        versions[spec.role] = text
    return versions


def _run(client: docker.DockerClient, spec: ImageSpec, command: list[str]) -> tuple[int, str]:
    """Run a command in a temporary container without a network, and return its exit code and output."""
    program, *arguments = command
    labels = {"rmqha.image": spec.role}
    with _report_errors(f"{spec.tag}: could not run its programs"):
        return run_once(client, spec.tag, within=RUN_TIMEOUT, entrypoint=[program], command=arguments, labels=labels)
