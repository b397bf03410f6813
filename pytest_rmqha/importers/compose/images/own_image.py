"""Relates an image that the owners of a Compose project build by hand to its Dockerfile and its RabbitMQ version."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.deployment.deployment import ImageFile
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.common.versions import NamedVersion, find_named_version, is_too_old
from pytest_rmqha.importers.compose.candidate import Candidate, mentions, split_image
from pytest_rmqha.importers.compose.container_settings import BITNAMI, SHIPPED_IMAGE_PREFIX
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.images.broker_image import is_official, read_version
from pytest_rmqha.importers.compose.members.mounts import is_within
from pytest_rmqha.importers.compose.roles import is_broker
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.model.releases import parse_version

_OFFICIAL_IMAGES = ("haproxy", "nginx", "rabbitmq")
_MEMBER_PROGRAM = re.compile("haproxy|nginx|rabbit")
"""Matches the name of an image that may be a broker's or a proxy's."""
_PROXY_PROGRAM = re.compile("haproxy|nginx")
"""Matches ``haproxy`` in ``rabbit-haproxy``, which is the image of a proxy although it mentions RabbitMQ."""
_SCRIPT_NAME = re.compile(r"(?i)makefile|.*\.(?:(?:ba)?sh|ps1|bat|cmd)")
"""Matches ``Makefile`` or ``build.sh``."""
_BUILD_COMMAND = re.compile(r"\b(?:docker|podman) (?:image |buildx )?build\b")
"""Matches ``docker image build``."""


def find_local_dockerfile(service: Candidate, paths: Sequence[Path]) -> Path | None:
    """Return the Dockerfile from which the service's image is built, if exactly one fits it.

    An image such as ``our-haproxy`` is in no registry. One such as ``acme/rabbitmq`` may be someone else's, so a file
    with a build command must name it.
    """
    if service.stage or service.is_tool or not _may_be_built_here(service, paths):
        return None
    builds = {}
    for path in paths:
        if path.name == "Dockerfile":
            builds[path] = replace(service, body={"build": {"context": str(path.parent)}})

    dockerfiles = [path for path, build in builds.items() if _fits(build, service)]
    if len(dockerfiles) > 1:  # one that copies nothing is the base of the other
        dockerfiles = [path for path in dockerfiles if builds[path].targets]
    return dockerfiles[0] if len(dockerfiles) == 1 else None


def _may_be_built_here(service: Candidate, paths: Sequence[Path]) -> bool:
    image = service.image
    if "/" not in image:
        return service.program not in _OFFICIAL_IMAGES and _MEMBER_PROGRAM.search(service.program) is not None
    namespace, _, program = split_image(image).repository.rpartition("/")
    owner = namespace.rpartition("/")[2]
    is_public = owner == "library" or is_official(image) or BITNAMI.search(image)
    if is_public or image.startswith(SHIPPED_IMAGE_PREFIX) or not _MEMBER_PROGRAM.search(program):
        return False

    # A script may take the owner and the program from variables that another one sets.
    scripts = "\n".join(read_head(path) for path in paths if _SCRIPT_NAME.fullmatch(path.name))
    readmes = [read_head(path) for path in paths if path.name.lower().startswith("readme")]
    texts = [text for text in (scripts, *readmes) if _BUILD_COMMAND.search(text)]
    return any(mentions(text, [owner]) and mentions(text, [program]) for text in texts)


def _fits(build: Candidate, service: Candidate) -> bool:
    """Return whether the build makes an image of the service's kind."""
    if proxy_program := _PROXY_PROGRAM.search(service.program):
        return proxy_program[0] in build.program
    if "/" not in service.image and "rabbit" in build.program:
        return True
    versions = [read_version(service.image), read_version(build.image)]
    series = {parse_version(version)[:2] for version in versions if version}
    return len(series) <= 1 and is_broker(service) and is_broker(build)


def find_installed_version(context: ImportContext, broker: Candidate) -> NamedVersion | None:
    """Return the version that the broker's Dockerfile, or that of its base, installs, unless the tag shows one."""
    if read_version(broker.image) or not broker.stage:
        return None
    paths = [broker.stage.path] if broker.stage.path else []
    for path in context.project_files:
        if path.name == "Dockerfile" and _is_built_from(broker.image, path, context.project_files):
            paths.append(path)
    return find_named_version({os.path.relpath(path, context.absolute_folder): path for path in paths})


def _is_built_from(image: str, dockerfile: Path, paths: Sequence[Path]) -> bool:
    """Return whether a private image is named after the Dockerfile's folder, or a build command names both."""
    program = split_image(image).program
    folder = dockerfile.parent
    is_private = "/" in image or "rabbit" in program  # unlike ubuntu, which ubuntu/Dockerfile would only build upon
    if is_private and (program == folder.name or program.endswith(f"-{folder.name}")):
        return True

    for path in paths:
        if not _SCRIPT_NAME.fullmatch(path.name) and not path.name.lower().startswith("readme"):
            continue
        for line in read_head(path).splitlines():
            if _BUILD_COMMAND.search(line) and _names_build(line, path.parent, program, dockerfile):
                return True
    return False


def _names_build(command: str, working_folder: Path, program: str, dockerfile: Path) -> bool:
    """Return whether a command names an image of this program, and the Dockerfile or its folder."""
    words = [word.strip("\"'`") for word in command.split()]
    names_image = any(split_image(word).program == program for word in words)
    named_paths = [Path(os.path.normpath(working_folder / word)) for word in words if word]
    return names_image and (dockerfile in named_paths or dockerfile.parent in named_paths)


def replace_old_image(context: ImportContext, broker: Candidate) -> Candidate:
    """Return the broker with the official image of the stated version, if its own image is too old to be tested.

    The image's scripts rely on its paths and its release, so only the files that it has in /etc/rabbitmq are kept.
    """
    stated_version = context.overrides.version
    if not stated_version or is_official(broker.image):
        return broker
    installed = find_installed_version(context, broker)
    if not is_too_old(installed.version if installed else read_version(broker.image)):
        return broker
    if installed:
        sentence = f"RabbitMQ {stated_version} replaces {installed.version}, which {installed.place} names."
        context.notes.substitute(sentence)

    mounts = broker.mounts
    for file in broker.files:
        if isinstance(file, ImageFile) and is_within(file.target, ["/etc/rabbitmq"]):
            mounts.append({"type": "bind", "source": str(file.origin), "target": file.target})
    lost_parts = "scripts, variables and plugins" if broker.stage else "settings, scripts and plugins"
    context.notes.substitute(
        f"The {lost_parts} that are built into the brokers' old image are NOT TESTED.", effect=Effect.UNTESTED
    )
    if broker.stage:
        context.notes.substitute(
            "Any settings that a RUN step or the base of that image writes are NOT TESTED.", effect=Effect.UNTESTED
        )
    if broker.body.keys() & {"command", "entrypoint"}:
        context.notes.substitute("the copy runs without the service's command and entrypoint.", broker.name)

    return broker.replace_keys(volumes=mounts).replace_image(stated_version)
