"""Builds the images of services that have a ``build:`` section, under tags of the harness's own."""

from __future__ import annotations

import contextlib
import fcntl
import os
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.compose import ComposeProject
from pytest_rmqha.backends.containers.docker.engine_check import read_buildx_version
from pytest_rmqha.backends.containers.members.project import escape
from pytest_rmqha.base.masking.keyed_digest import compute_keyed_digest
from pytest_rmqha.deployment.deployment import Build
from pytest_rmqha.errors import StackNotUp, UserInputError
from pytest_rmqha.results.runs.identity import USER_BUILD

OLDEST_BUILDX = (0, 17)
"""Compose refuses an older buildx from 2.40.2 on. Debian 13 has 0.13, and conda-forge's reports 0.0."""
CLASSIC_BUILDER = {"DOCKER_BUILDKIT": "0"}
BUILD_YOURSELF = "build the image yourself and name it in the Compose file"


def build_images(builds: Mapping[str, Build], bases: Mapping[str, str]) -> dict[str, str]:
    """Build each service's image, on the base in ``bases`` if there is one, and return the tags by service."""
    if not builds:
        return {}
    sections = {name: _render(build, bases.get(name, build.base)) for name, build in builds.items()}
    tags = {name: _make_tag(section) for name, section in sections.items()}

    # Services with equal build sections share a tag, so only one of them is built.
    service_by_tag = {tag: name for name, tag in tags.items()}
    distinct_sections = {name: sections[name] for name in service_by_tag.values()}
    first_context = min(build.context for build in builds.values())
    with _lock(first_context):
        _build_with_usable_builder(distinct_sections, tags)
    return tags


def _build_with_usable_builder(sections: Mapping[str, Mapping[str, object]], tags: Mapping[str, str]) -> None:
    """Build with the engine's own BuildKit, or with the classic builder if Compose refuses the installed buildx.

    Compose is tried first, because an older one has BuildKit built in, and not every one states its version.
    """
    subject = f"build of {', '.join(sections)}"
    # A selected builder of another kind does not see the engine's images. The engine's own is named after its context.
    engine_builder = {"BUILDX_BUILDER": endpoint.resolve().context or "default"}
    try:
        _build(sections, tags, variables=engine_builder)
        return
    except StackNotUp as error:
        if not _is_refusal_of_buildx(error):
            expected = "a Dockerfile that builds on this engine"
            raise UserInputError(subject, str(error), expected, f"correct it, or {BUILD_YOURSELF}") from None

    try:
        _build(sections, tags, variables=CLASSIC_BUILDER)
    except StackNotUp as error:
        major, minor = OLDEST_BUILDX
        got = f"a buildx that Compose refuses as too old, and with the classic builder, {error}"
        expected = f"buildx {major}.{minor} or later, or a Dockerfile that builds without BuildKit"
        remedy = f"update buildx if the Dockerfile needs BuildKit; otherwise correct it, or {BUILD_YOURSELF}"
        raise UserInputError(subject, got, expected, remedy) from None


def _is_refusal_of_buildx(error: StackNotUp) -> bool:
    if "buildx" not in str(error).lower():
        return False
    version = read_buildx_version()
    return version is not None and version < OLDEST_BUILDX


def _make_tag(section: Mapping[str, object]) -> str:
    digest = compute_keyed_digest(repr(section))  # the manifest has the tag, and an argument may be a secret
    return USER_BUILD + digest[:16]


def _build(sections: Mapping[str, Mapping[str, object]], tags: Mapping[str, str], variables: Mapping[str, str]) -> None:
    """Build from saved Dockerfiles: the classic builder ignores an inline one, and bake expands ``%{`` in it.

    Compose runs in their folder, because bake reads only the context and its working directory without asking.
    """
    services = {}
    with tempfile.TemporaryDirectory(prefix="rmqha-build-") as folder:
        for number, (name, section) in enumerate(sections.items()):
            file = Path(folder).resolve() / f"{number}.Dockerfile"
            file.write_text(str(section["dockerfile"]), encoding="utf-8")
            services[name] = {"image": tags[name], "build": escape({**section, "dockerfile": str(file)})}
        ComposeProject("rmqha-build", Path(folder), lambda: {"services": services}, variables).build()


@contextlib.contextmanager
def _lock(context: Path) -> Iterator[None]:
    """Let runs build one after another. Simultaneous builds would give one tag two images."""
    with contextlib.ExitStack() as held:
        with contextlib.suppress(OSError):
            descriptor = os.open(context, os.O_RDONLY)
            held.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


def _render(build: Build, base: str) -> dict[str, object]:
    """Return a Compose ``build:`` section for this base image, with the Dockerfile's text in place of its path."""
    dockerfile = build.dockerfile
    if base != build.base:
        start, end = build.base_span
        dockerfile = dockerfile[:start] + base + dockerfile[end:]
    section: dict[str, object] = {
        "context": str(build.context),
        "dockerfile": dockerfile,
        "args": dict(build.arguments),
    }
    if build.target:
        section["target"] = build.target
    return section
