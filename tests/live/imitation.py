"""Builds the *imitation* of the official RabbitMQ image; ``official/README.md`` says what it keeps.

``python tests/live/imitation.py 4.2`` makes one with the real broker of a line that our own images do not have, and prints what
``--rmq-image`` takes. It needs micromamba, which fetches conda-forge's build of that broker.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from pathlib import Path

import docker

from pytest_rmqha.images.building import build
from pytest_rmqha.images.spec import ImageSpec, image_specs
from pytest_rmqha.images.store import check_programs, require_present

OFFICIAL = Path(__file__).parent / "official"
OURS = "3.10"
OTHERS = {"3.9": "3.9.9", "3.12": "3.12.13", "3.13": "3.13.7", "4.1": "4.1.3", "4.2": "4.2.5"}
"""Line -> the newest version that conda-forge has. It has none of 3.11."""
PLACE = "/opt/from-conda-forge"


def plain(line: str) -> str:
    return f"rmqha/imitation-of-official:{line}"


def management(line: str) -> str:
    return f"{plain(line)}-management"


def imitate(client: docker.DockerClient, line: str) -> None:
    """Both variants on the engine, made of the broker image that is here; layers of an earlier run are taken."""
    packages = next(spec for spec in image_specs(OURS, {}) if spec.role == "broker")
    require_present([packages])
    if line == OURS:
        tag, version = packages.tag, check_programs([packages])["broker"].split()[0]
    else:
        tag, version = f"rmqha/packages:{line}", OTHERS[line]
        _put_another_broker_in(client, packages.tag, tag, version)
    context = {file.name: file.read_bytes() for file in OFFICIAL.iterdir() if file.is_file()}
    _build(client, plain(line), packages.suite, context, {"PACKAGES": tag, "RABBITMQ_VERSION": version})
    more = {"Dockerfile": (OFFICIAL / "management" / "Dockerfile").read_bytes()}
    _build(client, management(line), packages.suite, more, {"PLAIN": plain(line)})


def _put_another_broker_in(client: docker.DockerClient, packages: str, tag: str, version: str) -> None:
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
    build(client, ImageSpec("imitation-of-official", tag, suite, context), {}, arguments, print)


if __name__ == "__main__":
    if not sys.argv[1:] or set(sys.argv[1:]) - {OURS, *OTHERS}:
        sys.exit(f"usage: python tests/live/imitation.py LINE ..., each of {', '.join((OURS, *OTHERS))}")
    for wished in sys.argv[1:]:
        imitate(docker.from_env(timeout=120), wished)
        sys.stdout.write(f"{management(wished)}\n")
