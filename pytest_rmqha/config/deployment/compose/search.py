"""Finds the Compose projects with RabbitMQ in a folder, and chooses one if the choice is obvious."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.config.compose.env_files import load_variables
from pytest_rmqha.config.deployment.compose import roles
from pytest_rmqha.config.deployment.compose.files import (
    READ,
    STANDARD_NAMES,
    add_override_file,
    load_file,
    read_project,
)
from pytest_rmqha.config.deployment.compose.peers import PER_SERVER, find_strangers, is_called, list_peers
from pytest_rmqha.config.deployment.compose.roles import Candidate
from pytest_rmqha.config.deployment.listing import MAX_ENTRIES, list_near_top, read_head, search_folder
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import exempt_path
from pytest_rmqha.topology import AMQP

_WITHOUT_EFFECT = ("ports", "logging", "labels", "container_name")


@dataclass
class _Project:
    """Compose files in merge order. ``absent`` holds the peers that are none of the brokers."""

    files: tuple[Path, ...]
    brokers: list[Candidate] = field(default_factory=list)
    proxies: list[Candidate] = field(default_factory=list)
    absent: list[str] = field(default_factory=list)
    error: UserInputError | None = None

    @property
    def is_readable(self) -> bool:
        return self.error is None

    @property
    def size(self) -> int:
        """Return the least number of brokers that the files describe."""
        return len(self.brokers) + len(self.absent) + sum(one.replicas != "1" for one in self.brokers)

    @property
    def has_broker(self) -> bool:
        """Return whether there is a broker. A project that cannot be read counts if it mentions RabbitMQ."""
        if self.is_readable:
            return bool(self.brokers)
        return any(not os.access(file, os.R_OK) or "rabbit" in read_head(file).lower() for file in self.files)

    @property
    def members(self) -> dict[str, object]:
        members = (*self.brokers, *self.proxies)
        return {one.name: {k: v for k, v in one.body.items() if k not in _WITHOUT_EFFECT} for one in members}

    def describe(self, folder: Path) -> str:
        names = " + ".join(os.path.relpath(file, folder) for file in self.files)
        parts = [f"{format_count(len(self.brokers), 'broker')} ({', '.join(one.name for one in self.brokers)})"]
        parts += [f"behind {', '.join(one.name for one in self.proxies)}"] * bool(self.proxies)
        parts += [f"without the peers {', '.join(self.absent)}"] * bool(self.absent)
        return f"{names}: {' '.join(parts) if self.is_readable else 'has errors'}"


def _read(files: tuple[Path, ...], overrides: Overrides) -> _Project:
    try:
        project = read_project(files, strict=False)
        services = [*roles.list_candidates(project), *roles.list_inactive(project)]
        brokers = roles.find_brokers(services, overrides.roles)
        proxies = [
            one for one in services if brokers and one not in brokers and roles.is_proxy(one, brokers, [AMQP.port])
        ]
        absent = find_strangers((peer for one in brokers for peer in list_peers(one)), brokers)
    except UserInputError as error:
        return _Project(files, error=error)
    return _Project(files, brokers=brokers, proxies=proxies, absent=list(absent))


def format_command(path: Path) -> str:
    """Return the command that tests a folder or a Compose file."""
    shown = f"./{path.relative_to(Path.cwd())}" if Path.cwd() in path.parents else str(path)
    exempt_path(shown)
    return f"rmqha verify {shlex.quote(shown)}"


def add_related_files(file: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the file, after its base if it is an overlay, or among the other servers' if it is one server's."""
    if servers := _list_server_files(file, overrides):
        return servers
    stem = re.sub(r"[._-][^._-]+$", "", file.stem)
    stems = (stem, *(f"{stem}{sign}{word}" for word in ("base", "common") for sign in ".-"))
    names = (*(f"{one}{suffix}" for one in stems for suffix in (".yml", ".yaml")), *STANDARD_NAMES)
    bases = (base for name in dict.fromkeys(names) if (base := file.with_name(name)) != file and os.path.isfile(base))  # noqa: PTH113 - never raises
    for base in () if file.name in STANDARD_NAMES else bases:
        with contextlib.suppress(UserInputError):
            if file.stem == f"{base.stem}.override" or _is_overlay(file, base, overrides):
                return base, file
    return (file,)


def _list_server_files(file: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the files whose names differ only in a number, if each holds another broker or none."""
    pattern = re.sub(r"\d+", r"\\d+", re.escape(file.name))
    files = tuple(sorted(path for path in file.parent.glob("*.y*ml") if re.fullmatch(pattern, path.name)))
    each = [_read((path,), overrides).brokers for path in files] if len(files) > 1 else []
    names = [one.name for brokers in each for one in brokers]
    tags = {roles.split_image(one.image)[1] for brokers in each for one in brokers}  # the number may be a version
    return files if len(tags) == 1 < len(names) == len({*names}) == sum(map(bool, each)) else ()


def _is_overlay(file: Path, base: Path, overrides: Overrides) -> bool:
    """Return whether the file is incomplete without the base."""
    own, below = (load_file(path)[0].get("services") for path in (file, base))
    if not isinstance(own, dict) or not isinstance(below, dict):
        return False
    for name, body in ((name, body) for name, body in own.items() if isinstance(body, dict)):
        is_partial = name in below and not body.keys() & {"image", "build", "extends"}
        is_new_image = body.keys() <= {"image", "restart", "deploy"} and "hostname" in str(below.get(name))
        needs = body.get("depends_on")
        if (
            is_partial
            or is_new_image
            or (isinstance(needs, list | dict) and {*map(str, needs)} & below.keys() - own.keys())
        ):
            return True
    alone, lower = _read((file,), overrides), _read((base,), overrides)
    if not alone.brokers:
        return alone.is_readable and bool(lower.brokers)
    pairs = ((alone, lower), (lower, alone)) if own.keys().isdisjoint(below) else ((alone, lower),)
    return any(is_called(host, one.names) for a, b in pairs for host in a.absent for one in b.brokers) and (
        len(_read((base, file), overrides).absent) < max(len(alone.absent), len(lower.absent))
    )


def find_compose_files(folder: Path, overrides: Overrides, notes: Notes | None = None) -> tuple[Path, ...]:
    """Return the files of the folder's Compose project in merge order, or nothing if it has none with RabbitMQ.

    Raise UserInputError with all candidates if the choice is not obvious.
    """
    if overrides.compose:
        return tuple(folder / name for name in overrides.compose)
    standard = next((folder / name for name in STANDARD_NAMES if (folder / name).is_file()), None)
    if standard and (listed := load_variables(standard, {}, folder).get("COMPOSE_FILE")):
        stated = _read(tuple(folder / name for name in re.split("[:;]", listed)), overrides)
        if stated.has_broker:
            return stated.files
    notes, (paths, is_complete) = notes or Notes(), search_folder(folder)
    found = _list_projects(paths, overrides) or _list_projects({*list_near_top(folder)} - {*paths}, overrides)
    for project in found:
        for file in project.files:
            exempt_path(file)
            exempt_path(os.path.relpath(file, folder))
    chosen = _choose(found)
    if not is_complete:
        if not chosen or chosen.files[0] != standard:
            got, remedy = f"a search that stopped after {MAX_ENTRIES} files", "name a sub-folder or a Compose file"
            raise UserInputError(f"deployment {folder}", got, "a smaller folder", remedy)
        notes.assume(f"The search for other Compose files stopped after {MAX_ENTRIES} files.")
    if found and not chosen:
        raise _ask(found, folder)
    if chosen and (len(found) > 1 or chosen.files[0] != standard):
        others = format_list([one.describe(folder) for one in found if one is not chosen])
        name = " + ".join(os.path.relpath(file, folder) for file in chosen.files)
        notes.assume(f"The project is {name}." + (f" Not tested: {others}." if len(found) > 1 else ""))
    return chosen.files if chosen else ()


def _list_projects(paths: Iterable[Path], overrides: Overrides) -> list[_Project]:
    """Return the projects with a broker, except parts of another and overlays that change no member."""
    rank = {name: at - len(STANDARD_NAMES) for at, name in enumerate(STANDARD_NAMES)}
    files = sorted(filter(_is_compose_file, paths), key=lambda path: (len(path.parts), rank.get(path.name, 0), path))
    groups = (add_override_file(file) if file.name in rank else add_related_files(file, overrides) for file in files)
    found = [one for group in dict.fromkeys(groups) if (one := _read(group, overrides)).has_broker]
    parts = {path for one in found if one.brokers for path in {*map(Path, one.brokers[0].project[READ])} - {*one.files}}

    def is_redundant(one: _Project) -> bool:
        if one.is_readable and one.files != add_override_file(one.files[0]) and len(one.files) > 1:
            return one.members == _read(one.files[:1], overrides).members
        return one.files[0] in parts and not (one is found[0] and one.files[0].name in rank)

    return [one for one in found if not is_redundant(one)] or found


def _is_compose_file(path: Path) -> bool:
    if path.suffix not in (".yml", ".yaml") or path.name == FILE_NAME:
        return False
    head = read_head(path)
    is_named = "compose" in path.name
    if not is_named and not re.search(r"^\W?(?:services|include)\W?:", head, re.MULTILINE):
        return False
    try:
        config = load_file(path)[0]
    except UserInputError:
        return is_named and "{%" not in head
    return (
        isinstance(config.get("services"), dict)
        or ("include" in config and (is_named or path.name[0] != "."))
        or path.name in STANDARD_NAMES
    )


def _choose(found: Sequence[_Project]) -> _Project | None:
    """Return the only project, or the one that Compose would start unless another is larger or modifies it."""
    if len(found) < 2:
        return next(iter(found), None)
    first, *others = found
    is_default = first.files[0].name in STANDARD_NAMES and first.files == add_override_file(first.files[0])
    is_obvious = is_default and all(
        one.files[0] != first.files[0]
        and one.files[0].is_relative_to(first.files[0].parent)
        and (one.size, len(one.proxies)) <= (first.size, len(first.proxies))
        and (one.is_readable or first.size > 1)
        for one in others
    )
    return first if is_obvious else None


def _ask(found: Sequence[_Project], folder: Path) -> UserInputError:
    """Return the error that offers each project, except those that are one server of a cluster."""
    absent = [host for one in found if len(one.brokers) == 1 for host in one.absent]
    singles = (one for one in found if len(one.brokers) == 1)
    servers = [one for one in singles if one.absent or any(is_called(host, one.brokers[0].names) for host in absent)]
    ranked = sorted(
        (one for one in found if one not in servers), key=lambda one: (bool(one.absent), -one.size, -len(one.proxies))
    )
    lines = [f"  {one.describe(folder)}\n    {format_command(one.files[-1])}" for one in ranked]
    if ranked:
        names = ", ".join(os.path.relpath(file, folder) for file in ranked[0].files)
        lines = [
            "choose one:",
            *lines,
            *_format_errors(ranked, folder),
            f"To keep a choice, or to merge other files, list them in {FILE_NAME}, as in 'compose: [{names}]'",
        ]
    if servers:
        each = "; ".join(one.describe(folder) for one in servers)
        lines += [f"{PER_SERVER} ({each}): combine them in a new Compose file with 'include', and name that file"]
    remedy = "\n".join(lines)
    return UserInputError(f"Compose projects with RabbitMQ in {folder}", len(found), "one", remedy)


def _format_errors(projects: Sequence[_Project], folder: Path) -> Iterator[str]:
    """Yield each reason for which projects cannot be read, once."""
    errors_by_reason: dict[tuple[str, str], dict[str, UserInputError]] = {}
    for project in projects:
        if project.error is not None:
            reason = (str(project.error.got), project.error.remedy)
            name = os.path.relpath(project.files[-1], folder)
            errors_by_reason.setdefault(reason, {})[name] = project.error
    for errors in errors_by_reason.values():
        error = next(iter(errors.values()))
        if len(errors) > 1:
            error = UserInputError(format_list(list(errors)), error.got, error.allowed, error.remedy)
        yield f"Error in {error}"
