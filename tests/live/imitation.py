"""Builds *imitations* of the official RabbitMQ, HAProxy and nginx images; ``official/README.md`` says what they keep.

``python tests/live/imitation.py haproxy nginx 4.3`` builds those named and prints their tags. A release series that
Debian does not package, such as 4.2, needs micromamba, which fetches conda-forge's build of that broker.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import docker

from pytest_rmqha.backends.containers.images.building import build
from pytest_rmqha.backends.containers.images.pulling import Puller
from pytest_rmqha.backends.containers.images.store import check_programs, ensure_base, require_present
from pytest_rmqha.model.releases import PACKAGED
from pytest_rmqha.settings.image_spec import ImageSpec, image_specs

OFFICIAL = Path(__file__).parent / "official"
BALANCERS = ("haproxy", "nginx")
HOST_SERIES = "3.10"
"""The series whose image takes in conda-forge's brokers, and whose Debian suite provides the balancers."""
OTHERS = {"3.9": "3.9.9", "3.12": "3.12.13", "3.13": "3.13.7", "4.1": "4.1.3", "4.2": "4.2.5"}
"""Series -> the newest version that conda-forge has. It has none of 3.11."""
PLACE = "/opt/from-conda-forge"


def plain(line: str) -> str:
    return f"rmqha/imitation-of-official:{line}"


def management(line: str) -> str:
    return f"{plain(line)}-management"


def imitate(client: docker.DockerClient, line: str) -> None:
    """Both variants on the engine, made of the broker image that is here; layers of an earlier run are taken."""
    series = line if line in PACKAGED else HOST_SERIES
    packages = next(spec for spec in image_specs(series, {}) if spec.role == "broker")
    require_present([packages])
    if line in PACKAGED:
        tag, version = packages.tag, check_programs([packages])["broker"].split()[0]
    else:
        tag, version = f"rmqha/packages:{line}", OTHERS[line]
        _replace_broker_version(client, packages.tag, tag, version)
    _build(client, plain(line), packages.suite, _read_context(OFFICIAL), {"PACKAGES": tag, "RABBITMQ_VERSION": version})
    extra_files = {"Dockerfile": (OFFICIAL / "management" / "Dockerfile").read_bytes()}
    _build(client, management(line), packages.suite, extra_files, {"PLAIN": plain(line)})


def imitate_balancer(client: docker.DockerClient, program: str) -> None:
    """Build the imitation of the official image of HAProxy or nginx from Debian's package."""
    context = _read_context(OFFICIAL / program)
    spec = ImageSpec("imitation-of-official", plain(program), PACKAGED[HOST_SERIES].suite, context)
    base = ensure_base(client, spec, Puller(os.environ.get("RMQ_REGISTRY"), print), print)
    build(client, spec, {}, {"BASE": base})


def _read_context(folder: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in folder.iterdir() if file.is_file()}


def _replace_broker_version(client: docker.DockerClient, packages: str, tag: str, version: str) -> None:
    with tempfile.TemporaryDirectory() as place:
        tree = Path(place) / "tree"
        fetch = ["micromamba", "create", "-y", "-q", "-p", str(tree), "--relocate-prefix", PLACE, "-c", "conda-forge"]
        subprocess.run([*fetch, "--override-channels", f"rabbitmq-server={version}"], check=True, timeout=600)
        client.images.build(
            path=str(tree),
            dockerfile=str(OFFICIAL / "packages" / "Dockerfile"),
            tag=tag,
            buildargs={"PACKAGES": packages, "VERSION": version},
            rm=True,
            timeout=600,
        )


def _build(
    client: docker.DockerClient, tag: str, suite: str, context: dict[str, bytes], arguments: dict[str, str]
) -> None:
    build(client, ImageSpec("imitation-of-official", tag, suite, context), {}, arguments)


if __name__ == "__main__":
    known = (*BALANCERS, *PACKAGED, *OTHERS)
    if not sys.argv[1:] or set(sys.argv[1:]) - set(known):
        sys.exit(f"usage: python tests/live/imitation.py NAME ..., each of {', '.join(known)}")
    engine = docker.from_env(timeout=120)
    for wished in sys.argv[1:]:
        if wished in BALANCERS:
            imitate_balancer(engine, wished)
            sys.stdout.write(f"{plain(wished)}\n")
        else:
            imitate(engine, wished)
            sys.stdout.write(f"{management(wished)}\n")
