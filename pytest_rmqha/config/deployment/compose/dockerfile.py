"""Reads what a Dockerfile shows without a build: its base image, the files that it copies, and how it starts."""

from __future__ import annotations

import contextlib
import copy
import json
import os
import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.config.compose.interpolation import NAME, InterpolationError, interpolate
from pytest_rmqha.config.deployment.compose.mounts import Copier
from pytest_rmqha.config.source.config_file import read_file
from pytest_rmqha.config.source.deployment import Build, ImageFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import learn
from pytest_rmqha.masking.words import find_secrets_in_data

_CONTINUATION = re.compile(r"\\[ \t]*\n(?:[ \t]*(?:#.*)?\n)*")
_INSTRUCTION = re.compile(rf"^[ \t]*([A-Za-z]+)[ \t]+((?:{_CONTINUATION.pattern}|.)*)", re.MULTILINE)
_HEREDOC = re.compile(r"""(?<!<)<<-?["']?([A-Za-z_]\w*)""")
_FROM = re.compile(r"(?:--\S+\s+|\\\s+)*(\S+)(?:[\s\\]+as\s+(\S+))?", re.IGNORECASE)
_WORD = re.compile(r"""(?:"[^"]*"|'[^']*'|\\.|\S)+""")
_QUOTING = re.compile(r""""([^"]*)"|'([^']*)'|\\(.)""")


@dataclass
class BuildStage:
    """A build stage, including the stages that it derives from. ``copies`` holds (source pattern, destination)."""

    build: Build
    environment: dict[str, str] = field(default_factory=dict)
    copies: list[tuple[str, str]] = field(default_factory=list)
    runs: list[str] = field(default_factory=list)
    exposed: list[str] = field(default_factory=list)
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)
    workdir: str = "/"


def read_dockerfile(service: str, declared: Mapping[str, Any], folder: Path) -> BuildStage:
    """Return the stage that a service's ``build`` section produces."""
    what, context = f"build of service {service}", Path(declared.get("context") or folder)
    path = context / str(declared.get("dockerfile") or "Dockerfile")
    if not declared.get("dockerfile") and not path.is_file() and path.with_name("dockerfile").is_file():
        path = path.with_name("dockerfile")
    if not context.is_absolute() or not (declared.get("dockerfile_inline") or path.is_file()):
        got = f"no file {path}" if context.is_absolute() else "a remote context"
        raise UserInputError(what, got, "a local Dockerfile", "add it, or name a built image with 'image:'")
    text = str(declared.get("dockerfile_inline") or read_file(path, "").text).replace("\r\n", "\n")
    learn(find_secrets_in_data(text))
    arguments = {key: str(value) for key, value in declared.get("args", {}).items() if value is not None}
    build = Build(context, text, "", (0, 0), arguments, str(declared.get("target") or ""))
    stages: dict[str, BuildStage] = {}
    stage, outer = None, dict[str, str]()
    known = outer
    for keyword, rest, at in _list_instructions(text):
        if keyword == "FROM" and (found := _FROM.match(text, at)):
            base = _expand(found[1], outer).strip("\"'")
            stage = copy.deepcopy(stages.get(base.lower())) or BuildStage(
                replace(build, base=base, base_span=found.span(1))
            )
            stages[(found[2] or f"#{at}").lower()], known = stage, {}
        elif keyword == "ARG":
            for key, _, value in (word.partition("=") for word in _split(rest, known)):
                known[key] = arguments.get(key, value or outer.get(key, ""))
        elif stage:
            _apply(stage, keyword, rest, {**known, **stage.environment})
    stage = stages.get(build.target.lower()) if build.target else stage
    if stage is None:
        expected = f"a stage named {build.target}" if build.target else "a FROM instruction"
        raise UserInputError(what, path, expected, "correct the Dockerfile")
    learn(find_secrets_in_data(stage.environment))
    return stage


def _list_instructions(text: str) -> Iterator[tuple[str, str, int]]:
    """Yield each keyword, its arguments with any here-document, and their position."""
    at = 0
    while found := _INSTRUCTION.search(text, at):
        at = found.end()
        if (marker := _HEREDOC.search(found[2])) and (end := re.compile(rf"\n\s*{marker[1]}\b").search(text, at)):
            at = end.end()
        yield found[1].upper(), _CONTINUATION.sub("", text[found.start(2) : at]).strip(), found.start(2)


def _apply(stage: BuildStage, keyword: str, rest: str, known: Mapping[str, str]) -> None:
    if keyword == "ENV" and (words := _split(rest, known)):
        pairs = [word.partition("=")[::2] for word in words] if "=" in words[0] else [(words[0], " ".join(words[1:]))]
        stage.environment |= dict(pairs)
    elif keyword in ("COPY", "ADD") and "--from=" not in rest and "<<" not in rest:
        rest = re.sub(r"^(?:--\S+\s+)*", "", rest)
        *sources, target = _parse_array(_expand(rest, known)) or _split(rest, known) or [""]
        target += "/" if len(sources) > 1 or posixpath.basename(target) == "." else ""
        stage.copies += [(source, posixpath.join(stage.workdir, target)) for source in sources if "://" not in source]
    elif keyword == "WORKDIR":
        stage.workdir = posixpath.join(stage.workdir, "".join(_split(rest, known)))
    elif keyword == "RUN":
        stage.runs.append(rest)
    elif keyword == "EXPOSE":
        stage.exposed += _split(rest, known)
    elif keyword in ("ENTRYPOINT", "CMD"):
        array = _parse_array(rest)
        setattr(
            stage, "command" if keyword == "CMD" else "entrypoint", ["/bin/sh", "-c", rest] if array is None else array
        )


def _parse_array(text: str) -> list[str] | None:
    with contextlib.suppress(ValueError):
        return [str(word) for word in json.loads(text)] if text.startswith("[") else None
    return None


def _split(text: str, known: Mapping[str, str]) -> list[str]:
    return [_expand(_QUOTING.sub(lambda m: m[1] or m[2] or m[3] or "", word), known) for word in _WORD.findall(text)]


def _expand(text: str, known: Mapping[str, str]) -> str:
    """Replace variables. An unknown one without a default stays, because the base image may set it."""
    unknown = {name: f"${{{name}}}" for name in re.findall(rf"\$\{{?({NAME})\b(?!:?[-+])", text)}
    try:
        return interpolate(text, {**unknown, **known})
    except InterpolationError:
        return text


def list_image_files(stage: BuildStage, copier: Copier) -> list[ImageFile]:
    """Return the files that the stage copies from its context. What ``RUN`` does to them is not known."""
    found: dict[str, ImageFile] = {}
    context = stage.build.context
    for pattern, destination in stage.copies:
        relative = os.path.normpath(f"/{pattern}").lstrip("/")
        for source in sorted(context.glob(re.sub(r"\*+", "*", relative))) if relative else [context]:
            target = posixpath.normpath(destination)
            is_folder = destination.endswith("/") or _is_known_folder(target, stage)
            target = posixpath.join(target, source.name) if is_folder and not source.is_dir() else target
            for file in copier.read(source, target):
                found[file.target] = ImageFile(file.name, file.origin, file.target, file.content, file.mode)
    return [file for file in found.values() if file.name]


def _is_known_folder(path: str, stage: BuildStage) -> bool:
    """Return whether a destination without a final slash is a folder of the usual base images."""
    names = ("rabbitmq", "haproxy", "keepalived", "nginx", "conf.d", "bin", "sbin", "etc", "opt", "tmp", "plugins")
    return path == posixpath.normpath(stage.workdir) or posixpath.basename(path) in names


def replace_base(build: Build, image: str) -> Build:
    """Return the build with another base image."""
    start, end = build.base_span
    text = build.dockerfile[:start] + image + build.dockerfile[end:]
    return replace(build, dockerfile=text, base=image, base_span=(start, start + len(image)))
