"""Makes the private copy of a Compose service of any kind, which can reach nothing outside the run."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pytest_rmqha.config.deployment.compose.dockerfile import BuildStage, list_image_files, read_dockerfile
from pytest_rmqha.config.deployment.compose.files import EXAMPLES, FOLDER, MISSING
from pytest_rmqha.config.deployment.compose.mounts import Copier, copy_mounts, is_within
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.loading.passwords import extract_secrets
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import learn

KEPT = (
    *("command", "entrypoint", "environment", "user", "working_dir", "healthcheck", "depends_on", "init", "ulimits"),
    *("mem_limit", "mem_reservation", "memswap_limit", "stop_signal", "tmpfs", "shm_size", "tty", "stdin_open"),
)
MENTIONED = (
    *("privileged", "cap_add", "cap_drop", "devices", "pid", "ipc", "security_opt", "network_mode", "dns"),
    *("read_only", "cpus", "post_start", "pre_stop", "stop_grace_period"),
    *("cpu_count", "cpu_percent", "cpu_quota", "cpu_shares", "cpuset", "pids_limit", "blkio_config"),
    *("deploy.resources.limits.cpus", "deploy.resources.limits.pids", "deploy.resources.reservations"),
)
"""Dropped keys that may change how the service behaves. A dot separates nested keys."""
_CONFIGURATION = re.compile(r"[^.]*|.*\.(?:cookie|conf|config|cfg|json|sh|env|ya?ml|toml|ini|properties|pem|key)")
_SHELL = re.compile(r"(?:\S*/)?(?:ba|da|a)?sh")


def copy_service(name: str, body: Mapping[str, Any], project: Mapping[str, Any], notes: Notes) -> Service:
    """Return the copy of a service of ``read_project``. Raise UserInputError if something that it needs is missing."""
    if body.get(MISSING):
        raise UserInputError(
            f"env_file of service {name}", body[MISSING][0], "a file", "create it, or remove the entry"
        )
    stage, mounts = read_build(name, body, project), copy_mounts(name, body, project, notes)
    if not stage and not body.get("image"):
        raise UserInputError(f"service {name}", "neither image nor build", "one of them", "correct the Compose file")
    settings = _copy_settings(name, body)
    for example in body.get(EXAMPLES, ()):
        notes.assume(f"the values in {Path(example).name} stand in for an env file that is missing.", name)
    if mounts.tmpfs:
        settings["tmpfs"] = [*settings.get("tmpfs", ()), *mounts.tmpfs]
    if dropped := [key for key in MENTIONED if get_nested(body, *key.split("."))]:
        notes.substitute(f"the copy runs without {', '.join(dropped)}.", name)
    if platform := body.get("platform"):
        notes.substitute(f"the copy runs on the engine's own platform, whether or not that is {platform}.", name)
    if body.get("ports"):
        notes.substitute("no port is published.", name)
    built = _list_built_files(name, stage, Path(project[FOLDER]), notes) if stage else []
    files = [file for file in built if file.target not in mounts.files and not is_within(file.target, mounts.hidden)]
    programs = _list_programs(settings, stage)
    for file in mounts.files.values():
        if not file.mode & 0o100 and (file.target in programs or ("bin/" in file.target and file.name in programs)):
            notes.assume(f"{file.target} is executable, although {file.origin.name} lacks that permission.", name)
            file = replace(file, mode=0o755)
        files.append(file)
    _register_secrets(files)
    image, build = ("", stage.build) if stage else (str(body["image"]), None)
    return Service(
        image, build, settings, tuple(files), tuple(mounts.volumes), tuple(mounts.hidden), _read_restart(body)
    )


def read_build(name: str, body: Mapping[str, Any], project: Mapping[str, Any]) -> BuildStage | None:
    """Return the build of a service's image, which may be declared by another service with the same image."""
    sharing = (one for one in project["services"].values() if body.get("image") and one.get("image") == body["image"])
    declared = next((one["build"] for one in (body, *sharing) if "build" in one), None)
    return None if declared is None else read_dockerfile(name, declared, Path(project[FOLDER]))


def split_command(name: str, command: object) -> list[str]:
    """Return a command or an entrypoint as words. Compose splits a string like a shell, but runs no shell."""
    try:
        return [str(word) for word in command] if isinstance(command, list) else shlex.split(str(command))
    except ValueError:
        what = f"command or entrypoint of service {name}"
        raise UserInputError(what, "an unterminated quote", "balanced quotes", "correct the Compose file") from None


def _register_secrets(files: Sequence[ConfigFile]) -> None:
    """Register the secrets in configuration files. In source code, what follows ``password =`` is rarely one."""
    texts = [file for file in files if _CONFIGURATION.fullmatch(file.name) and "\0" not in file.text]
    learn(extract_secrets(texts))
    learn(file.text.strip() for file in files if is_within(file.target, ["/run/secrets"]) and len(file.lines) == 1)


def _copy_settings(name: str, body: Mapping[str, Any]) -> dict[str, Any]:
    settings = {key: body[key] for key in KEPT if key in body}
    for key in settings.keys() & {"command", "entrypoint"}:
        settings[key] = split_command(name, settings[key])
    if isinstance(test := settings.get("healthcheck", {}).get("test"), str):
        settings["healthcheck"] = {**settings["healthcheck"], "test": ["CMD-SHELL", test]}
    if "user" in settings:
        settings["user"] = str(settings["user"])
    linked = {str(link).partition(":")[0]: {"condition": "service_started"} for link in body.get("links", ())}
    if linked:
        settings["depends_on"] = {**linked, **settings.get("depends_on", {})}
    if memory := get_nested(body, "deploy", "resources", "limits", "memory"):
        settings["mem_limit"] = memory
    return settings


def _read_restart(body: Mapping[str, Any]) -> str:
    condition = str(get_nested(body, "deploy", "restart_policy", "condition"))
    return {"any": "always", "on-failure": "on-failure", "none": "no"}.get(condition, str(body.get("restart") or "no"))


def get_nested(value: Any, *keys: str) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, Mapping) else None
    return value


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
    words = [*entrypoint, *command]
    if words and _SHELL.fullmatch(words[0]):
        first = (
            re.findall(r"(?:^|[;&|\n])\s*(?:exec\s+)?([^\s;&|]+)", words[2]) if words[2:] and "c" in words[1] else []
        )
    else:
        first = [*entrypoint[:1], *command[:1]]
    folder = str(settings.get("working_dir") or (stage.workdir if stage else "/"))
    return {posixpath.normpath(posixpath.join(folder, word)) if "/" in word else word for word in first}
