"""Reads what a Dockerfile shows without a build: its base image, the files that it copies, and how it starts."""

from __future__ import annotations

import copy
import json
import os
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.masking.words import find_secrets_in_data
from pytest_rmqha.deployment.deployment import Build, ImageFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.interpolation import VARIABLE_NAME, InterpolationError, interpolate
from pytest_rmqha.formats.config_file import read_file
from pytest_rmqha.importers.compose.members.mounts import Copier

_KNOWN_FOLDERS = ("rabbitmq", "haproxy", "keepalived", "nginx", "conf.d", "bin", "sbin", "etc", "opt", "tmp", "plugins")
"""Folders of the usual base images. Docker copies into an existing folder even if no slash follows its name."""

_CONTINUATION = re.compile(r"\\[ \t]*\n(?:[ \t]*(?:#.*)?\n)*")
"""Matches a backslash at the end of a line, with the comments and blank lines that Docker skips after it."""
_INSTRUCTION = re.compile(
    rf"^[ \t]*(?P<keyword>[A-Za-z]+)[ \t]+(?P<arguments>(?:{_CONTINUATION.pattern}|.)*)", re.MULTILINE
)
"""Matches ``RUN apt-get update``, with its continuation lines."""
_HEREDOC_START = re.compile(r"""(?<!<)<<-?["']?(?P<delimiter>[A-Za-z_]\w*)""")
"""Matches ``<<EOF`` or ``<<-"EOF``. The lines that follow are not instructions."""
_FROM_ARGUMENTS = re.compile(
    r"(?:--\S+\s+|\\\s+)*"  # options and line continuations
    r"(?P<base>\S+)"
    r"(?:[\s\\]+as\s+(?P<name>\S+))?",  # AS NAME
    re.IGNORECASE,
)
"""Matches ``--platform=linux/amd64 rabbitmq:4.2 AS broker`` in the original text, where the base may be replaced."""
_LEADING_OPTIONS = re.compile(r"^(?:--\S+\s+)*")
"""Matches ``--chown=rabbitmq`` before the sources of a COPY."""
_WORD = re.compile(r"""(?:"[^"]*"|'[^']*'|\\.|\S)+""")
"""Matches ``NAME="two words"``. Unlike ``shlex``, it tolerates an unbalanced quote."""
_QUOTING = re.compile(r""""([^"]*)"|'([^']*)'|\\(.)""")
"""Matches ``"text"``, ``'text'`` or an escaped character. Exactly one group holds the content."""
_VARIABLE_WITHOUT_DEFAULT = re.compile(rf"\$\{{?({VARIABLE_NAME})\b(?!:?[-+])")
"""Captures the name in ``$PATH`` or ``${PATH}``, but not in ``${TAG:-4.2}``."""
_ASTERISKS = re.compile(r"\*+")
"""Matches ``**``, which ``Path.glob`` would take as a recursive search."""


class CopyStep(NamedTuple):
    """One source of a COPY or ADD: a pattern in the build context, and its absolute destination."""

    pattern: str
    destination: str


@dataclass
class BuildStage:
    """A build stage, including the stages that it derives from."""

    build: Build
    environment: dict[str, str] = field(default_factory=dict)
    copies: list[CopyStep] = field(default_factory=list)
    run_commands: list[str] = field(default_factory=list)
    exposed_ports: list[str] = field(default_factory=list)
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)
    workdir: str = "/"
    path: Path | None = None  # of the Dockerfile, unless that is inline


@dataclass(frozen=True)
class _Instruction:
    """An instruction. ``arguments`` include any here-document, and start at ``position`` in the Dockerfile."""

    keyword: str
    arguments: str
    position: int


def read_dockerfile(service: str, declared: Mapping[str, Any], folder: Path) -> BuildStage:
    """Return the stage that a service's ``build`` section produces."""
    what = f"build of service {service}"
    context = Path(declared.get("context") or folder)
    path = _locate_dockerfile(context, declared.get("dockerfile"))
    inline_text = declared.get("dockerfile_inline")
    remedy = "add it, or name a built image with 'image:'"
    if not context.is_absolute():
        raise UserInputError(what, "a remote context", "a local Dockerfile", remedy)
    if not inline_text and not path.is_file():
        raise UserInputError(what, f"no file {path}", "a local Dockerfile", remedy)

    text = str(inline_text or read_file(path, "").text).replace("\r\n", "\n")
    learn(find_secrets_in_data(text))
    build = Build(
        context=context,
        dockerfile=text,
        base="",  # each stage has its own
        base_span=(0, 0),
        arguments={key: str(value) for key, value in declared.get("args", {}).items() if value is not None},
        target=str(declared.get("target") or ""),
    )

    stage = _read_target_stage(build)
    if stage is None:
        expected = f"a stage named {build.target}" if build.target else "a FROM instruction"
        raise UserInputError(what, path, expected, "correct the Dockerfile")
    stage.path = None if inline_text else path
    learn(find_secrets_in_data(stage.environment))
    return stage


def _locate_dockerfile(context: Path, declared_name: object) -> Path:
    if declared_name:
        return context / str(declared_name)
    for name in ("Dockerfile", "dockerfile"):
        if (context / name).is_file():
            return context / name
    return context / "Dockerfile"


def _read_target_stage(build: Build) -> BuildStage | None:
    """Return the stage that the build names as its target, or else the last one."""
    reader = _StageReader(build)
    for instruction in _list_instructions(build.dockerfile):
        reader.read(instruction)
    if build.target:
        return reader.named_stages.get(build.target.lower())
    return reader.stage


class _StageReader:
    """Follows the instructions of a Dockerfile through its stages.

    An ARG before the first FROM is global: every FROM may use it, but a stage sees it only after declaring it again.
    """

    def __init__(self, build: Build) -> None:
        self.build = build
        self.stage: BuildStage | None = None  # the current one
        self.named_stages: dict[str, BuildStage] = {}
        self._global_arguments: dict[str, str] = {}
        self._stage_arguments: dict[str, str] = {}

    def read(self, instruction: _Instruction) -> None:
        if instruction.keyword == "FROM":
            self._start_stage(instruction)
        elif instruction.keyword == "ARG":
            self._declare_arguments(instruction)
        elif self.stage:
            _apply(instruction, self.stage, {**self._stage_arguments, **self.stage.environment})

    def _start_stage(self, instruction: _Instruction) -> None:
        header = _FROM_ARGUMENTS.match(self.build.dockerfile, instruction.position)
        if header is None:
            return
        base = _expand(header["base"], self._global_arguments).strip("\"'")
        if base.lower() in self.named_stages:
            self.stage = copy.deepcopy(self.named_stages[base.lower()])
        else:
            self.stage = BuildStage(replace(self.build, base=base, base_span=header.span("base")))
        if header["name"]:
            self.named_stages[header["name"].lower()] = self.stage
        self._stage_arguments = {}

    def _declare_arguments(self, instruction: _Instruction) -> None:
        """Give each argument its value from the Compose file, or else its default, or else its global value."""
        scope = self._stage_arguments if self.stage else self._global_arguments
        for word in _split_words(instruction.arguments, scope):
            name, _, default = word.partition("=")
            default = default or self._global_arguments.get(name, "")
            scope[name] = self.build.arguments.get(name, default)


def _list_instructions(text: str) -> Iterator[_Instruction]:
    end = 0
    while match := _INSTRUCTION.search(text, end):
        start = match.start("arguments")
        end = _find_instruction_end(text, match)
        arguments = _CONTINUATION.sub("", text[start:end]).strip()
        yield _Instruction(match["keyword"].upper(), arguments, start)


def _find_instruction_end(text: str, instruction: re.Match[str]) -> int:
    """Return the position after an instruction's arguments, or after its here-document if it has a complete one."""
    end = instruction.end("arguments")
    heredoc = _HEREDOC_START.search(instruction["arguments"])
    if heredoc is None:
        return end
    delimiter_line = re.compile(rf"\n\s*{heredoc['delimiter']}\b")  # EOF at the start of a line
    closing = delimiter_line.search(text, end)
    return closing.end() if closing else end


def _apply(instruction: _Instruction, stage: BuildStage, variables: Mapping[str, str]) -> None:
    arguments = instruction.arguments
    match instruction.keyword:
        case "ENV":
            stage.environment.update(_parse_env(_split_words(arguments, variables)))
        case "COPY" | "ADD":
            stage.copies += _parse_copy(arguments, stage.workdir, variables)
        case "WORKDIR":
            folder = "".join(_split_words(arguments, variables))
            stage.workdir = posixpath.join(stage.workdir, folder)
        case "RUN":
            stage.run_commands.append(arguments)
        case "EXPOSE":
            stage.exposed_ports += _split_words(arguments, variables)
        case "ENTRYPOINT":
            stage.entrypoint = _parse_command(arguments)
        case "CMD":
            stage.command = _parse_command(arguments)


def _parse_env(words: Sequence[str]) -> dict[str, str]:
    """Parse ``A=1 B=2``, or the older form ``NAME some value``."""
    if words and "=" not in words[0]:
        name, *value_words = words
        return {name: " ".join(value_words)}
    variables = {}
    for word in words:
        name, _, value = word.partition("=")
        variables[name] = value
    return variables


def _parse_copy(arguments: str, workdir: str, variables: Mapping[str, str]) -> list[CopyStep]:
    """Return what is copied from the build context, as opposed to another stage, a here-document or a URL."""
    if "--from=" in arguments or "<<" in arguments:
        return []
    arguments = _LEADING_OPTIONS.sub("", arguments)
    paths = _parse_array(_expand(arguments, variables)) or _split_words(arguments, variables)
    if not paths:
        return []

    *sources, destination = paths
    if len(sources) > 1 or posixpath.basename(destination) == ".":
        destination += "/"
    destination = posixpath.join(workdir, destination)
    return [CopyStep(source, destination) for source in sources if "://" not in source]


def _parse_command(arguments: str) -> list[str]:
    """Parse the exec form, which is a JSON array, or else the shell form."""
    words = _parse_array(arguments)
    return ["/bin/sh", "-c", arguments] if words is None else words


def _parse_array(text: str) -> list[str] | None:
    if not text.startswith("["):
        return None
    try:
        return [str(word) for word in json.loads(text)]
    except ValueError:
        return None


def _split_words(text: str, variables: Mapping[str, str]) -> list[str]:
    unquoted_words = [_QUOTING.sub(r"\1\2\3", word) for word in _WORD.findall(text)]
    return [_expand(word, variables) for word in unquoted_words]


def _expand(text: str, variables: Mapping[str, str]) -> str:
    """Replace variables. An unknown one without a default stays, because the base image may set it."""
    unexpanded = {name: "${" + name + "}" for name in _VARIABLE_WITHOUT_DEFAULT.findall(text)}
    try:
        return interpolate(text, {**unexpanded, **variables})
    except InterpolationError:
        return text


def list_image_files(stage: BuildStage, copier: Copier) -> list[ImageFile]:
    """Return the files that the stage copies from its context. What ``RUN`` does to them is not known."""
    files_by_target = {}
    for step in stage.copies:
        for source in _find_sources(stage.build.context, step.pattern):
            target = _choose_target(source, step.destination, stage.workdir)
            for file in copier.read(source, target):
                files_by_target[file.target] = file
    return [
        ImageFile.copy_of(file)
        for file in files_by_target.values()
        if file.name  # an empty folder has none
    ]


def list_missing_copies(stage: BuildStage) -> list[CopyStep]:
    """Return the steps whose source is a plain name that does not exist, so that the build fails."""
    plain_steps = [step for step in stage.copies if not set("*?[$").intersection(step.pattern)]
    return [step for step in plain_steps if not _find_sources(stage.build.context, step.pattern)]


def _find_sources(context: Path, pattern: str) -> list[Path]:
    relative_pattern = os.path.normpath(f"/{pattern}").lstrip("/")  # ".." cannot leave the context
    if not relative_pattern:
        return [context]
    return sorted(context.glob(_ASTERISKS.sub("*", relative_pattern)))


def _choose_target(source: Path, destination: str, workdir: str) -> str:
    """Return the path of a source in the image. A file keeps its name if the destination is a folder."""
    target = posixpath.normpath(destination)
    is_known_folder = target == posixpath.normpath(workdir) or posixpath.basename(target) in _KNOWN_FOLDERS
    if (destination.endswith("/") or is_known_folder) and not source.is_dir():
        return posixpath.join(target, source.name)
    return target


def replace_base(build: Build, image: str) -> Build:
    """Return the build with another base image."""
    start, end = build.base_span
    text = build.dockerfile[:start] + image + build.dockerfile[end:]
    return replace(build, dockerfile=text, base=image, base_span=(start, start + len(image)))
