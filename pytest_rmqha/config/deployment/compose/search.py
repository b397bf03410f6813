"""Finds the Compose projects with RabbitMQ in a folder, and chooses one if the choice is obvious."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.config.compose.env_files import load_variables
from pytest_rmqha.config.deployment.compose.candidate import (
    Candidate,
    join_names,
    list_candidates,
    list_inactive,
    split_image,
)
from pytest_rmqha.config.deployment.compose.files import FILES_READ, STANDARD_NAMES, add_override_file, read_project
from pytest_rmqha.config.deployment.compose.peers import (
    FILE_PER_SERVER_UNSUPPORTED,
    find_strangers,
    is_called,
    list_peers,
)
from pytest_rmqha.config.deployment.compose.roles import find_brokers, is_proxy
from pytest_rmqha.config.deployment.compose.syntax import load_file
from pytest_rmqha.config.deployment.listing import MAX_ENTRIES, is_file, list_near_top, read_head, search_folder
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import exempt_path
from pytest_rmqha.topology import AMQP

_KEYS_WITHOUT_EFFECT = ("ports", "logging", "labels", "container_name")
"""An overlay that changes only these keys describes the same stack as its base."""

_LAST_NAME_PART = re.compile(r"[._-][^._-]+$")
"""Matches ``.prod`` in ``stack.prod``. An overlay is usually named after its base, with such an addition."""
_NUMBER = re.compile(r"\d+")
"""Matches ``2`` in ``node2.yml``, the only part in which the names of several servers' files differ."""
_PATH_SEPARATOR = re.compile("[:;]")
"""Matches the colon in ``COMPOSE_FILE=a.yml:b.yml``, or the semicolon that Windows uses instead."""
_TOP_LEVEL_KEY = re.compile(r"^\W?(?:services|include)\W?:", re.MULTILINE)
"""Matches ``services:``, also in quotes. It saves parsing every YAML file of a repository."""


@dataclass
class _Project:
    """Compose files in merge order. ``absent_peers`` holds the peers that are none of the brokers."""

    files: tuple[Path, ...]
    brokers: list[Candidate] = field(default_factory=list)
    proxies: list[Candidate] = field(default_factory=list)
    absent_peers: list[str] = field(default_factory=list)
    error: UserInputError | None = None

    @property
    def main_file(self) -> Path:
        return self.files[0]

    @property
    def is_readable(self) -> bool:
        return self.error is None

    @property
    def is_default(self) -> bool:
        """Return whether these are the files that Compose reads in their folder when none is named."""
        return self.main_file.name in STANDARD_NAMES and self.files == add_override_file(self.main_file)

    @property
    def size(self) -> int:
        """Return the least number of brokers that the files describe."""
        replicated = [broker for broker in self.brokers if broker.replicas != "1"]  # each counts as two
        return len(self.brokers) + len(replicated) + len(self.absent_peers)

    @property
    def has_broker(self) -> bool:
        """Return whether there is a broker. A project that cannot be read counts if it mentions RabbitMQ."""
        if self.is_readable:
            return bool(self.brokers)
        return any(_may_mention_rabbitmq(file) for file in self.files)

    @property
    def member_definitions(self) -> dict[str, object]:
        """Return the keys of each broker and proxy that affect a run."""
        definitions: dict[str, object] = {}
        for member in self.brokers + self.proxies:
            definitions[member.name] = {
                key: value for key, value in member.body.items() if key not in _KEYS_WITHOUT_EFFECT
            }
        return definitions

    def defines_any_broker(self, hosts: Sequence[str]) -> bool:
        return any(is_called(host, broker.names) for host in hosts for broker in self.brokers)

    def format_name(self, folder: Path) -> str:
        return " + ".join(os.path.relpath(file, folder) for file in self.files)

    def describe(self, folder: Path) -> str:
        name = self.format_name(folder)
        if not self.is_readable:
            return f"{name}: has errors"
        broker_count = format_count(len(self.brokers), "broker")
        description = f"{name}: {broker_count} ({join_names(self.brokers)})"
        if self.proxies:
            description += f" behind {join_names(self.proxies)}"
        if self.absent_peers:
            description += f" without the peers {', '.join(self.absent_peers)}"
        return description


def _may_mention_rabbitmq(file: Path) -> bool:
    if not os.access(file, os.R_OK):
        return True
    return "rabbit" in read_head(file).lower()


def _inspect(files: tuple[Path, ...], overrides: Overrides) -> _Project:
    """Find the members in the files, whatever their profiles. An error becomes part of the result."""
    try:
        config = read_project(files, strict=False)
        services = list_candidates(config) + list_inactive(config)
        brokers = find_brokers(services, overrides.roles)
        if not brokers:
            return _Project(files)
        other_services = [service for service in services if service not in brokers]
        proxies = [service for service in other_services if is_proxy(service, brokers, [AMQP.port])]
        peers = (peer for broker in brokers for peer in list_peers(broker))
        absent_peers = list(find_strangers(peers, brokers))
    except UserInputError as error:
        return _Project(files, error=error)
    return _Project(files=files, brokers=brokers, proxies=proxies, absent_peers=absent_peers)


def format_command(path: Path) -> str:
    """Return the command that tests a folder or a Compose file."""
    shown_path = f"./{path.relative_to(Path.cwd())}" if Path.cwd() in path.parents else str(path)
    exempt_path(shown_path)
    return f"rmqha verify {shlex.quote(shown_path)}"


def add_related_files(file: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the file with those that it needs: its base if it is an overlay, or the files of the other servers."""
    if server_files := _list_server_files(file, overrides):
        return server_files
    if file.name in STANDARD_NAMES:
        return (file,)
    for base in _list_possible_bases(file):
        with contextlib.suppress(UserInputError):  # an unreadable file is reported when it is imported
            if file.stem == f"{base.stem}.override" or _is_overlay(file, base, overrides):
                return (base, file)
    return (file,)


def _list_possible_bases(file: Path) -> list[Path]:
    stem = _LAST_NAME_PART.sub("", file.stem)
    names = []
    for addition in ("", ".base", "-base", ".common", "-common"):
        names += [f"{stem}{addition}.yml", f"{stem}{addition}.yaml"]
    names += STANDARD_NAMES
    paths = [file.with_name(name) for name in dict.fromkeys(names)]
    return [path for path in paths if path != file and is_file(path)]


def _list_server_files(file: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the files whose names differ only in a number, if each holds another broker or none."""
    name_parts = _NUMBER.split(file.name)
    files = sorted(path for path in file.parent.glob("*.y*ml") if _NUMBER.split(path.name) == name_parts)
    if len(files) <= 1:
        return ()
    projects = [_inspect((path,), overrides) for path in files]
    if any(len(project.brokers) > 1 for project in projects):
        return ()

    brokers = [project.brokers[0] for project in projects if project.brokers]
    names = {broker.name for broker in brokers}
    tags = {split_image(broker.image).tag for broker in brokers}  # if they differ, the number is a version
    has_distinct_names = len(names) == len(brokers)
    is_one_cluster = len(brokers) > 1 and has_distinct_names and len(tags) == 1
    return tuple(files) if is_one_cluster else ()


def _is_overlay(file: Path, base: Path, overrides: Overrides) -> bool:
    """Return whether the file is incomplete without the base."""
    services = _load_services(file)
    base_services = _load_services(base)
    if services is None or base_services is None:
        return False
    if any(_service_needs_base(name, services, base_services) for name in services):
        return True

    project = _inspect((file,), overrides)
    base_project = _inspect((base,), overrides)
    if not project.brokers:
        return project.is_readable and bool(base_project.brokers)

    # The two belong together if one supplies peers that the other lacks.
    base_supplies_peer = base_project.defines_any_broker(project.absent_peers)
    only_adds_services = services.keys().isdisjoint(base_services)
    file_supplies_peer = only_adds_services and project.defines_any_broker(base_project.absent_peers)
    if not base_supplies_peer and not file_supplies_peer:
        return False
    merged = _inspect((base, file), overrides)
    return len(merged.absent_peers) < max(len(project.absent_peers), len(base_project.absent_peers))


def _load_services(file: Path) -> dict[str, Any] | None:
    config, _ = load_file(file)
    services = config.get("services")
    return services if isinstance(services, dict) else None


def _service_needs_base(name: str, services: Mapping[str, Any], base_services: Mapping[str, Any]) -> bool:
    """Return whether a service only amends one of the base, or depends on one that only the base has."""
    body = services[name]
    if not isinstance(body, dict):
        return False
    if name in base_services:
        lacks_image = body.keys().isdisjoint({"image", "build", "extends"})
        only_swaps_image = body.keys() <= {"image", "restart", "deploy"} and "hostname" in str(base_services[name])
        if lacks_image or only_swaps_image:
            return True

    dependencies = body.get("depends_on")
    if not isinstance(dependencies, list | dict):
        return False
    only_in_base = base_services.keys() - services.keys()
    return any(str(dependency) in only_in_base for dependency in dependencies)


def find_compose_files(folder: Path, overrides: Overrides, notes: Notes | None = None) -> tuple[Path, ...]:
    """Return the files of the folder's Compose project in merge order, or nothing if it has none with RabbitMQ.

    Raise UserInputError with all candidates if the choice is not obvious.
    """
    if overrides.compose:
        return tuple(folder / name for name in overrides.compose)
    if files := _read_files_from_env(folder, overrides):
        return files
    return _search_for_files(folder, overrides, notes or Notes())


def _find_standard_file(folder: Path) -> Path | None:
    for name in STANDARD_NAMES:
        if (folder / name).is_file():
            return folder / name
    return None


def _read_files_from_env(folder: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the files that COMPOSE_FILE lists in the folder's ``.env``, if they have a broker."""
    standard_file = _find_standard_file(folder)
    if standard_file is None:
        return ()
    names = load_variables(standard_file, {}, folder).get("COMPOSE_FILE")
    if not names:
        return ()
    files = tuple(folder / name for name in _PATH_SEPARATOR.split(names))
    return files if _inspect(files, overrides).has_broker else ()


def _search_for_files(folder: Path, overrides: Overrides, notes: Notes) -> tuple[Path, ...]:
    """Return the files of the obvious project below the folder, and note which others are not tested."""
    paths, is_complete = search_folder(folder)
    projects = _list_projects(paths, overrides)
    if not projects:  # try what the search left out, such as the files that Git ignores
        projects = _list_projects(set(list_near_top(folder)) - set(paths), overrides)
    for project in projects:
        for file in project.files:
            exempt_path(file)
            exempt_path(os.path.relpath(file, folder))

    chosen = _choose_obvious(projects)
    is_standard = chosen is not None and chosen.main_file == _find_standard_file(folder)
    if not is_complete:
        if not is_standard:
            got = f"a search that stopped after {MAX_ENTRIES} files"
            raise UserInputError(f"deployment {folder}", got, "a smaller folder", "name a sub-folder or a Compose file")
        notes.assume(f"The search for other Compose files stopped after {MAX_ENTRIES} files.")
    if not projects:
        return ()
    if chosen is None:
        raise _explain_choices(projects, folder)

    untested = [project.describe(folder) for project in projects if project is not chosen]
    if untested:
        notes.assume(f"The project is {chosen.format_name(folder)}. Not tested: {format_list(untested)}.")
    elif not is_standard:
        notes.assume(f"The project is {chosen.format_name(folder)}.")
    return chosen.files


def _list_projects(paths: Iterable[Path], overrides: Overrides) -> list[_Project]:
    """Return the distinct projects with a broker, the most likely one first."""
    compose_files = [path for path in paths if _is_compose_file(path)]
    file_groups = []
    for file in sorted(compose_files, key=_rank_file):
        if file.name in STANDARD_NAMES:
            file_groups.append(add_override_file(file))
        else:
            file_groups.append(add_related_files(file, overrides))

    projects = [_inspect(files, overrides) for files in dict.fromkeys(file_groups)]
    with_broker = [project for project in projects if project.has_broker]
    return _remove_redundant(with_broker, overrides) or with_broker


def _rank_file(path: Path) -> tuple[int, int, Path]:
    """Sort files by depth, then by Compose's preference, and then by path."""
    preference = STANDARD_NAMES.index(path.name) if path.name in STANDARD_NAMES else len(STANDARD_NAMES)
    return len(path.parts), preference, path


def _remove_redundant(projects: Sequence[_Project], overrides: Overrides) -> list[_Project]:
    """Leave out the overlays that change no member, and the files that another project includes or extends."""
    included_files: set[Path] = set()
    for project in projects:
        if project.brokers:
            files_read = {Path(name) for name in project.brokers[0].project[FILES_READ]}
            included_files.update(files_read.difference(project.files))

    distinct = []
    for project in projects:
        has_overlay = len(project.files) > 1 and not project.is_default
        if project.is_readable and has_overlay:
            base_project = _inspect((project.main_file,), overrides)
            is_redundant = project.member_definitions == base_project.member_definitions
        else:
            is_preferred = project is projects[0] and project.main_file.name in STANDARD_NAMES
            is_redundant = project.main_file in included_files and not is_preferred
        if not is_redundant:
            distinct.append(project)
    return distinct


def _is_compose_file(path: Path) -> bool:
    if path.suffix not in (".yml", ".yaml") or path.name == FILE_NAME:
        return False
    head = read_head(path)
    has_compose_name = "compose" in path.name
    if not has_compose_name and not _TOP_LEVEL_KEY.search(head):
        return False

    try:
        config, _ = load_file(path)
    except UserInputError:
        is_template = "{%" in head
        return has_compose_name and not is_template
    if path.name in STANDARD_NAMES or isinstance(config.get("services"), dict):
        return True
    is_other_tools_file = path.name.startswith(".") and not has_compose_name  # .gitlab-ci.yml also has 'include'
    return "include" in config and not is_other_tools_file


def _choose_obvious(projects: Sequence[_Project]) -> _Project | None:
    """Return the only project, or the one that Compose would start if no other competes with it."""
    if not projects:
        return None
    first, *others = projects
    if not others:
        return first
    if first.is_default and not any(_competes(other, first) for other in others):
        return first
    return None


def _competes(other: _Project, default: _Project) -> bool:
    """Return whether the user may well mean the other project."""
    modifies_default = other.main_file == default.main_file
    is_elsewhere = not other.main_file.is_relative_to(default.main_file.parent)
    is_larger = (other.size, len(other.proxies)) > (default.size, len(default.proxies))
    may_be_the_cluster = not other.is_readable and default.size <= 1
    return modifies_default or is_elsewhere or is_larger or may_be_the_cluster


def _explain_choices(projects: Sequence[_Project], folder: Path) -> UserInputError:
    """Return the error that offers each project, except those that are one server of a cluster."""
    servers = _select_single_servers(projects)
    choices = [project for project in projects if project not in servers]
    choices.sort(key=_rank_choice)

    lines = []
    if choices:
        lines.append("choose one:")
        for project in choices:
            lines.append(f"  {project.describe(folder)}")
            lines.append(f"    {format_command(project.files[-1])}")
        lines.extend(_format_errors(choices, folder))
        names = ", ".join(os.path.relpath(file, folder) for file in choices[0].files)
        lines.append(f"To keep a choice, or to merge other files, list them in {FILE_NAME}, as in 'compose: [{names}]'")
    if servers:
        descriptions = "; ".join(project.describe(folder) for project in servers)
        advice = "combine them in a new Compose file with 'include', and name that file"
        lines.append(f"{FILE_PER_SERVER_UNSUPPORTED} ({descriptions}): {advice}")
    return UserInputError(f"Compose projects with RabbitMQ in {folder}", len(projects), "one", "\n".join(lines))


def _select_single_servers(projects: Sequence[_Project]) -> list[_Project]:
    """Return the projects whose only broker lacks a peer, or is the peer that another such broker lacks."""
    singles = [project for project in projects if len(project.brokers) == 1]
    absent_peers = [host for project in singles for host in project.absent_peers]
    return [project for project in singles if project.absent_peers or project.defines_any_broker(absent_peers)]


def _rank_choice(project: _Project) -> tuple[bool, int, int]:
    """Sort complete clusters first, and then larger projects before smaller ones."""
    return bool(project.absent_peers), -project.size, -len(project.proxies)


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
