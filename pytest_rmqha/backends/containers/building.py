"""Builds the images of services that have a ``build:`` section, under tags of the harness's own."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from pytest_rmqha.backends.containers.adapters.compose import ComposeProject
from pytest_rmqha.backends.containers.project import escape
from pytest_rmqha.config.source.deployment import Build
from pytest_rmqha.errors import StackNotUp, UserInputError
from pytest_rmqha.results.runs.identity import USER_BUILD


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
    try:
        with _lock(first_context):
            _build(distinct_sections, tags)
    except StackNotUp as error:
        expected = "a Dockerfile that builds on this engine"
        remedy = "correct it, or build the image yourself and name it in the Compose file"
        raise UserInputError(f"build of {', '.join(distinct_sections)}", str(error), expected, remedy) from None
    return tags


def _make_tag(section: Mapping[str, object]) -> str:
    digest = hashlib.sha256(repr(section).encode()).hexdigest()
    return USER_BUILD + digest[:16]


def _build(sections: Mapping[str, Mapping[str, object]], tags: Mapping[str, str]) -> None:
    """Build from saved Dockerfiles: the classic builder ignores an inline one, and bake expands ``%{`` in it.

    Compose runs in their folder, because bake reads only the context and its working directory without asking.
    """
    services = {}
    with tempfile.TemporaryDirectory(prefix="rmqha-build-") as folder:
        for number, (name, section) in enumerate(sections.items()):
            file = Path(folder).resolve() / f"{number}.Dockerfile"
            file.write_text(str(section["dockerfile"]), encoding="utf-8")
            services[name] = {"image": tags[name], "build": escape({**section, "dockerfile": str(file)})}
        ComposeProject("rmqha-build", Path(folder), lambda: {"services": services}).build()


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
