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
from pytest_rmqha.runs.identity import USER_BUILD


def build_images(builds: Mapping[str, Build], bases: Mapping[str, str]) -> dict[str, str]:
    """Build each service's image, on the base in ``bases`` if there is one, and return the tags by service."""
    sections = {name: _render(build, bases.get(name, build.base)) for name, build in builds.items()}
    tags = {
        name: f"{USER_BUILD}{hashlib.sha256(repr(one).encode()).hexdigest()[:16]}" for name, one in sections.items()
    }
    distinct = {tag: name for name, tag in tags.items()}
    services = {name: (tag, sections[name]) for tag, name in distinct.items()}
    if services:
        try:
            with _lock(min(build.context for build in builds.values())):
                _build(services)
        except StackNotUp as error:
            expected = "a Dockerfile that builds on this engine"
            remedy = "correct it, or build the image yourself and name it in the Compose file"
            raise UserInputError(f"build of {', '.join(services)}", str(error), expected, remedy) from None
    return tags


def _build(builds: Mapping[str, tuple[str, Mapping[str, object]]]) -> None:
    """Build from saved Dockerfiles: the classic builder ignores an inline one, and bake expands ``%{`` in it.

    Compose runs in their folder, because bake reads only the context and its working directory without asking.
    """
    services = {}
    with tempfile.TemporaryDirectory(prefix="rmqha-build-") as folder:
        for number, (name, (tag, section)) in enumerate(builds.items()):
            file = Path(folder).resolve() / f"{number}.Dockerfile"
            file.write_text(str(section["dockerfile"]), encoding="utf-8")
            services[name] = {"image": tag, "build": escape({**section, "dockerfile": str(file)})}
        ComposeProject("rmqha-build", Path(folder), lambda: {"services": services}).build()


@contextlib.contextmanager
def _lock(context: Path) -> Iterator[None]:
    """Let runs build one after another. Simultaneous builds would give one tag two images; a later one finds the cache."""
    with contextlib.ExitStack() as held:
        with contextlib.suppress(OSError):
            descriptor = os.open(context, os.O_RDONLY)
            held.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


def _render(build: Build, base: str) -> dict[str, object]:
    start, end = build.base_span
    text = build.dockerfile if base == build.base else build.dockerfile[:start] + base + build.dockerfile[end:]
    target = {"target": build.target} if build.target else {}
    return {"context": str(build.context), "dockerfile": text, "args": dict(build.arguments), **target}
