"""Makes the private copy of a Compose service of any kind, which can reach nothing outside the run."""

from __future__ import annotations

import itertools
import posixpath
import re
import shlex
import stat
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.deployment.deployment import ImageFile, Service
from pytest_rmqha.deployment.files.passwords import extract_secrets
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.shell.shell_syntax import list_pipelines, read_shell_call
from pytest_rmqha.importers.compose.container_settings import get_nested
from pytest_rmqha.importers.compose.images.dockerfile import BuildStage, list_image_files, read_dockerfile
from pytest_rmqha.importers.compose.members.mounts import (
    EXECUTABLE_MODE,
    SECRETS_FOLDER,
    Copier,
    classify_mounts,
    copy_mounts,
    is_within,
)
from pytest_rmqha.importers.compose.selection.files import EXAMPLES, FOLDER, MISSING
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.model.findings.difference import Effect

KEPT_KEYS = (
    "command",
    "entrypoint",
    "environment",
    "user",
    "working_dir",
    "healthcheck",
    "depends_on",
    "init",
    "ulimits",
    "mem_limit",
    "mem_reservation",
    "memswap_limit",
    "stop_signal",
    "tmpfs",
    "shm_size",
    "tty",
    "stdin_open",
)
"""The keys that the copy takes over."""
NOTED_KEYS = (
    "privileged",
    "cap_add",
    "cap_drop",
    "devices",
    "pid",
    "ipc",
    "security_opt",
    "network_mode",
    "dns",
    "read_only",
    "cpus",
    "pre_start",
    "post_start",
    "pre_stop",
    "stop_grace_period",
    "cpu_count",
    "cpu_percent",
    "cpu_quota",
    "cpu_shares",
    "cpuset",
    "pids_limit",
    "blkio_config",
    "deploy.resources.limits.cpus",
    "deploy.resources.limits.pids",
    "deploy.resources.reservations",
)
"""The keys that are dropped with a note, because they may change the behaviour. A dot separates nested keys."""
_TOPOLOGY_KEYS = ("image", "build", "hostname", "container_name", "networks", "ports", "volumes", "labels", "restart")
SERVICE_KEYS = (*_TOPOLOGY_KEYS, *KEPT_KEYS, *NOTED_KEYS, "env_file", "extra_hosts", "sysctls")
"""The usual keys of a service."""
_RESTART_BY_DEPLOY_CONDITION = {"any": "always", "on-failure": "on-failure", "none": "no"}

_CONFIG_FILE_NAME = re.compile(r"[^.]*|.*\.(?:cookie|conf|config|cfg|json|sh|env|ya?ml|toml|ini|properties|pem|key)")
"""Matches ``enabled_plugins`` or ``app.toml``, but not ``app.py``. Only these files are searched for secrets."""


def copy_service(name: str, body: Mapping[str, Any], project: Mapping[str, Any], notes: Notes) -> Service:
    """Return the copy of a service of ``read_project``. Raise UserInputError if something that it needs is missing."""
    if missing_env_files := body.get(MISSING):
        remedy = "create it, or remove the entry"
        raise UserInputError(f"env_file of service {name}", missing_env_files[0], "a file", remedy)
    stage = read_build(name, body, project)
    mounts = copy_mounts(name, body, project, notes)
    if not stage and not body.get("image"):
        raise UserInputError(
            f"service {name}", "neither image nor build", "an image or a build", "correct the Compose file"
        )

    settings = _copy_settings(name, body)
    if mounts.tmpfs:
        settings["tmpfs"] = [*settings.get("tmpfs", ()), *mounts.tmpfs]
    _note_differences(name, body, notes)

    built_files = _list_built_files(name, stage, Path(project[FOLDER]), notes) if stage else []
    files = [file for file in built_files if not mounts.covers(file.target)]
    programs = _list_programs(settings, stage)
    unexecutable_programs = _list_unexecutable([*files, *mounts.files.values()], programs, stage)
    files += _make_programs_executable(name, mounts.files.values(), programs, notes)
    _register_secrets(files)

    return Service(
        image="" if stage else str(body["image"]),
        build=stage.build if stage else None,
        settings=settings,
        files=tuple(files),
        volumes=tuple(mounts.volumes),
        hidden=tuple(mounts.hidden),
        restart=_read_restart(body),
        storage=classify_mounts(body, project),
        unexecutable_programs=unexecutable_programs,
    )


def read_build(name: str, body: Mapping[str, Any], project: Mapping[str, Any]) -> BuildStage | None:
    """Return the build of a service's image, which may be declared by another service with the same image."""
    possible_builders = [body]
    if image := body.get("image"):
        possible_builders += [other for other in project["services"].values() if other.get("image") == image]
    for builder in possible_builders:
        if "build" in builder:
            return read_dockerfile(name, builder["build"], Path(project[FOLDER]))
    return None


def rename_files(service: Service, name_by_target: Mapping[str, str], unused: Iterable[str] = ()) -> Service:
    """Give the files at these targets the standard names that the parsers look for.

    Any other file with such a name, or with an ``unused`` one, is named after its target, so that it is not parsed.
    """
    reserved_names = {name_by_target[file.target] for file in service.files if file.target in name_by_target}
    reserved_names.update(unused)
    files = []
    for file in service.files:
        if file.target in name_by_target:
            file = replace(file, name=name_by_target[file.target])
        elif file.name in reserved_names:
            file = replace(file, name=file.target)
        files.append(file)
    return replace(service, files=tuple(files))


def split_command(name: str, command: object) -> list[str]:
    """Return a command or an entrypoint as words. Compose splits a string like a shell, but runs no shell."""
    if isinstance(command, list):
        return [str(word) for word in command]
    try:
        return shlex.split(str(command))
    except ValueError:
        what = f"command or entrypoint of service {name}"
        raise UserInputError(what, "an unterminated quote", "balanced quotes", "correct the Compose file") from None


def _register_secrets(files: Sequence[ConfigFile]) -> None:
    """Register the secrets in configuration files. In source code, what follows ``password =`` is rarely one."""
    text_files = [file for file in files if _CONFIG_FILE_NAME.fullmatch(file.name) and "\0" not in file.text]
    learn(extract_secrets(text_files))
    secret_files = [file for file in files if is_within(file.target, [SECRETS_FOLDER])]
    learn(file.text.strip() for file in secret_files if len(file.lines) == 1)


def _copy_settings(name: str, body: Mapping[str, Any]) -> dict[str, Any]:
    """Return the kept keys in their long syntax, with what ``links`` and ``deploy`` imply for them."""
    settings = {key: body[key] for key in KEPT_KEYS if key in body}
    for key in ("command", "entrypoint"):
        if key in settings:
            settings[key] = split_command(name, settings[key])
    health_test = get_nested(settings, "healthcheck", "test")
    if isinstance(health_test, str):
        settings["healthcheck"] = {**settings["healthcheck"], "test": ["CMD-SHELL", health_test]}
    if "user" in settings:
        settings["user"] = str(settings["user"])

    linked_services = [str(link).partition(":")[0] for link in body.get("links", ())]  # SERVICE[:ALIAS]
    if linked_services:
        implied = {service: {"condition": "service_started"} for service in linked_services}
        settings["depends_on"] = {**implied, **settings.get("depends_on", {})}
    if memory := get_nested(body, "deploy", "resources", "limits", "memory"):
        settings["mem_limit"] = memory
    return settings


def _note_differences(name: str, body: Mapping[str, Any], notes: Notes) -> None:
    for example in body.get(EXAMPLES, ()):
        notes.assume(f"the values in {Path(example).name} stand in for an env file that is missing.", name)
    dropped_keys = [key for key in NOTED_KEYS if get_nested(body, *key.split("."))]
    if dropped_keys:
        notes.substitute(f"the copy runs without {', '.join(dropped_keys)}.", name)
    if platform := body.get("platform"):
        notes.substitute(f"the copy runs on the engine's own platform, whether or not that is {platform}.", name)
    if body.get("ports"):
        notes.substitute("no port is published.", name, effect=Effect.ROUTINE)


def _read_restart(body: Mapping[str, Any]) -> str:
    condition = str(get_nested(body, "deploy", "restart_policy", "condition"))
    if condition in _RESTART_BY_DEPLOY_CONDITION:
        return _RESTART_BY_DEPLOY_CONDITION[condition]
    return str(body.get("restart") or "no")


def _list_built_files(name: str, stage: BuildStage, folder: Path, notes: Notes) -> Iterable[ConfigFile]:
    """Return the files of the image. The engine copies them, so too many of them do not prevent a run."""
    try:
        return list_image_files(stage, Copier(name, folder, Notes()))
    except UserInputError as error:
        notes.assume(f"the files that the Dockerfile copies are not examined ({error.got}).", name)
        return []


def _list_programs(settings: Mapping[str, Any], stage: BuildStage | None) -> set[str]:
    """Return the names and paths of what the service executes directly, as opposed to passing it to a shell."""
    entrypoint = settings.get("entrypoint", stage.entrypoint if stage else [])
    command = settings.get("command", stage.command if stage else [])
    image_workdir = stage.workdir if stage else "/"
    workdir = str(settings.get("working_dir") or image_workdir)

    programs = set()
    for program in _list_command_names(entrypoint, command):
        if "/" in program:
            program = posixpath.normpath(posixpath.join(workdir, program))
        programs.add(program)
    return programs


def _list_command_names(entrypoint: list[str], command: list[str]) -> list[str]:
    call = read_shell_call(entrypoint + command)
    if call.file:  # it need not be executable
        return []
    if call.script:
        inner_commands = itertools.chain.from_iterable(list_pipelines(call.script))
        return [inner.words[0] for inner in inner_commands if inner.words]
    return [words[0] for words in (entrypoint, command) if words]  # an entrypoint usually executes the command


def _lacks_permission(file: ConfigFile, programs: Collection[str]) -> bool:
    is_found_by_name = "bin/" in file.target and file.name in programs
    is_program = file.target in programs or is_found_by_name
    return is_program and not file.mode & stat.S_IXUSR


def _list_unexecutable(files: list[ConfigFile], programs: Collection[str], stage: BuildStage | None) -> tuple[str, ...]:
    """Return the names of the programs that cannot be executed, unless the command or the build may correct that."""
    if "chmod" in programs:
        return ()
    if stage and "chmod" in stage.build.dockerfile:
        files = [file for file in files if not isinstance(file, ImageFile)]
    return tuple(file.origin.name for file in files if _lacks_permission(file, programs))


def _make_programs_executable(
    name: str, files: Iterable[ConfigFile], programs: Collection[str], notes: Notes
) -> Iterator[ConfigFile]:
    """Yield the files, with the permission to execute those that need it. A checkout or an archive may have lost it."""
    for file in files:
        if _lacks_permission(file, programs):
            notes.assume(f"{file.target} is executable, although {file.origin.name} lacks that permission.", name)
            file = replace(file, mode=EXECUTABLE_MODE)
        yield file
