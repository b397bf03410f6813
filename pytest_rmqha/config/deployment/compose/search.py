"""Finds the Compose projects with RabbitMQ in a folder, and chooses one if the choice is obvious.

A *project* is a group of files that Compose merges: a single file, a *base* with an *overlay* that amends it
(``stack.yml`` and ``stack.prod.yml``), or one file for each server (``node1.yml`` and ``node2.yml``).
``find_compose_files`` starts from a folder, and ``add_related_files`` from a file that the user has named.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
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
    """A group of Compose files, and what they contain."""

    files: tuple[Path, ...]  # in merge order
    files_read: set[Path] = field(default_factory=set)  # also those that they include or extend
    brokers: list[Candidate] = field(default_factory=list)
    proxies: list[Candidate] = field(default_factory=list)
    absent_peers: list[str] = field(default_factory=list)  # hosts that a broker wants to join, but no file defines
    error: UserInputError | None = None  # why the files cannot be read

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
    def min_broker_count(self) -> int:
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

    def includes(self, file: Path) -> bool:
        """Return whether the project reads the file through ``include`` or ``extends``."""
        return file in self.files_read and file not in self.files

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
    files_read = {Path(name) for name in config[FILES_READ]}
    return _Project(files=files, files_read=files_read, brokers=brokers, proxies=proxies, absent_peers=absent_peers)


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
    """Return the files that ``stack.prod.yml`` may amend: ``stack.yml``, ``stack.base.yml``, ``compose.yaml``..."""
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

    brokers = [broker for project in projects for broker in project.brokers]
    return tuple(files) if _form_one_cluster(brokers) else ()


def _form_one_cluster(brokers: Sequence[Candidate]) -> bool:
    """Return whether the brokers are partners, unlike the alternatives in ``rabbit3.yml`` and ``rabbit4.yml``."""
    names = {broker.name for broker in brokers}
    tags = {split_image(broker.image).tag for broker in brokers}
    have_distinct_names = len(names) == len(brokers)
    have_same_version = len(tags) == 1
    return len(brokers) > 1 and have_distinct_names and have_same_version


def _is_overlay(file: Path, base: Path, overrides: Overrides) -> bool:
    """Return whether the file is incomplete without the base."""
    services = _load_services(file)
    base_services = _load_services(base)
    if services is None or base_services is None:
        return False
    only_in_base = base_services.keys() - services.keys()
    for name, body in services.items():
        if not isinstance(body, dict):
            continue
        if name in base_services and _only_amends(body, base_services[name]):
            return True
        if _depends_on_any(body, only_in_base):
            return True

    project = _inspect((file,), overrides)
    base_project = _inspect((base,), overrides)
    if not project.brokers:  # it may add a proxy to the base's brokers
        return project.is_readable and bool(base_project.brokers)
    only_adds_services = services.keys().isdisjoint(base_services)
    return _complete_each_other(project, base_project, overrides, only_adds_services=only_adds_services)


def _complete_each_other(overlay: _Project, base: _Project, overrides: Overrides, *, only_adds_services: bool) -> bool:
    """Return whether one file defines a peer that the other lacks, so that fewer are absent after a merge."""
    base_supplies_peer = base.defines_any_broker(overlay.absent_peers)
    overlay_supplies_peer = only_adds_services and overlay.defines_any_broker(base.absent_peers)
    if not base_supplies_peer and not overlay_supplies_peer:
        return False
    absent_before = max(len(overlay.absent_peers), len(base.absent_peers))
    merged = _inspect((base.main_file, overlay.main_file), overrides)
    return len(merged.absent_peers) < absent_before


def _load_services(file: Path) -> dict[str, Any] | None:
    config, _ = load_file(file)
    services = config.get("services")
    return services if isinstance(services, dict) else None


def _only_amends(body: Mapping[str, Any], base_body: object) -> bool:
    """Return whether a service's definition makes sense only on top of the base's definition of that service."""
    lacks_image = body.keys().isdisjoint({"image", "build", "extends"})
    if lacks_image:
        return True
    # A bare image could run by itself, but it would lose the host name by which its peers know it.
    only_swaps_image = body.keys() <= {"image", "restart", "deploy"}
    return only_swaps_image and _mentions_hostname(base_body)


def _mentions_hostname(body: object) -> bool:
    """Return whether the word occurs anywhere in a definition, which is not validated and may have any shape."""
    return "hostname" in str(body)


def _depends_on_any(body: Mapping[str, Any], services: Collection[str]) -> bool:
    dependencies = body.get("depends_on")
    if not isinstance(dependencies, list | dict):
        return False
    return any(str(dependency) in services for dependency in dependencies)


def find_compose_files(folder: Path, overrides: Overrides, notes: Notes | None = None) -> tuple[Path, ...]:
    """Return the files of the folder's Compose project in merge order, or nothing if it has none with RabbitMQ.

    Raise UserInputError with all candidates if the choice is not obvious.
    """
    if overrides.compose:
        return tuple(folder / name for name in overrides.compose)
    if files := _read_files_named_in_env(folder, overrides):
        return files
    return _search_for_files(folder, overrides, notes or Notes())


def _find_standard_file(folder: Path) -> Path | None:
    for name in STANDARD_NAMES:
        if (folder / name).is_file():
            return folder / name
    return None


def _read_files_named_in_env(folder: Path, overrides: Overrides) -> tuple[Path, ...]:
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
    _exempt_from_masking(projects, folder)

    chosen = _choose_obvious(projects)
    is_standard = chosen is not None and chosen.main_file == _find_standard_file(folder)
    if not is_complete and not is_standard:  # the right project may be among the files that were not reached
        got = f"a search that stopped after {MAX_ENTRIES} files"
        raise UserInputError(f"deployment {folder}", got, "a smaller folder", "name a sub-folder or a Compose file")
    if not is_complete:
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


def _exempt_from_masking(projects: Sequence[_Project], folder: Path) -> None:
    """Keep the files' names readable in messages, even if a part of one is also a password."""
    for project in projects:
        for file in project.files:
            exempt_path(file)
            exempt_path(os.path.relpath(file, folder))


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
    distinct = [project for project in with_broker if not _is_redundant(project, with_broker, overrides)]
    return distinct or with_broker  # a redundant project is better than none


def _rank_file(path: Path) -> tuple[int, int, Path]:
    """Sort files by depth, then by Compose's preference, and then by path."""
    preference = STANDARD_NAMES.index(path.name) if path.name in STANDARD_NAMES else len(STANDARD_NAMES)
    return len(path.parts), preference, path


def _is_redundant(project: _Project, ranked_projects: Sequence[_Project], overrides: Overrides) -> bool:
    """Return whether another project already stands for this one."""
    has_optional_overlay = len(project.files) > 1 and not project.is_default
    if project.is_readable and has_optional_overlay:
        return _has_members_of_base(project, overrides)

    is_preferred_by_compose = project is ranked_projects[0] and project.main_file.name in STANDARD_NAMES
    if is_preferred_by_compose:
        return False
    return any(other.includes(project.main_file) for other in ranked_projects)


def _has_members_of_base(project: _Project, overrides: Overrides) -> bool:
    """Return whether the overlay leaves the brokers and proxies as they are, as one that adds monitoring does."""
    base_project = _inspect((project.main_file,), overrides)
    return project.member_definitions == base_project.member_definitions


def _is_compose_file(path: Path) -> bool:
    """Return whether the content is that of a Compose file. If it cannot be parsed, the name decides."""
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
    is_larger = (other.min_broker_count, len(other.proxies)) > (default.min_broker_count, len(default.proxies))
    may_be_the_cluster = not other.is_readable and default.min_broker_count <= 1
    return modifies_default or is_elsewhere or is_larger or may_be_the_cluster


def _explain_choices(projects: Sequence[_Project], folder: Path) -> UserInputError:
    """Return the error that offers each project, except those that are one server of a cluster."""
    servers = _select_single_servers(projects)
    choices = [project for project in projects if project not in servers]
    choices.sort(key=_rank_choice)

    lines = _format_choices(choices, folder) if choices else []
    if servers:
        descriptions = "; ".join(project.describe(folder) for project in servers)
        advice = "combine them in a new Compose file with 'include', and name that file"
        lines.append(f"{FILE_PER_SERVER_UNSUPPORTED} ({descriptions}): {advice}")
    return UserInputError(f"Compose projects with RabbitMQ in {folder}", len(projects), "one", "\n".join(lines))


def _format_choices(choices: Sequence[_Project], folder: Path) -> list[str]:
    """Return the lines that show each project with the command that tests it."""
    lines = ["choose one:"]
    for project in choices:
        command = format_command(project.files[-1])  # given an overlay, the command finds its base
        lines.append(f"  {project.describe(folder)}")
        lines.append(f"    {command}")
    lines.extend(_format_errors(choices, folder))

    names = ", ".join(os.path.relpath(file, folder) for file in choices[0].files)
    lines.append(f"To keep a choice, or to merge other files, list them in {FILE_NAME}, as in 'compose: [{names}]'")
    return lines


def _select_single_servers(projects: Sequence[_Project]) -> list[_Project]:
    """Return the projects whose only broker lacks a peer, or is the peer that another such broker lacks."""
    singles = [project for project in projects if len(project.brokers) == 1]
    absent_peers = [host for project in singles for host in project.absent_peers]
    return [project for project in singles if project.absent_peers or project.defines_any_broker(absent_peers)]


def _rank_choice(project: _Project) -> tuple[bool, int, int]:
    """Sort complete clusters first, and then larger projects before smaller ones."""
    return bool(project.absent_peers), -project.min_broker_count, -len(project.proxies)


def _format_errors(projects: Sequence[_Project], folder: Path) -> Iterator[str]:
    """Yield each reason for which projects cannot be read, once."""
    errors_by_reason: dict[tuple[str, str], dict[str, UserInputError]] = {}
    for project in projects:
        if project.error is not None:
            reason = (str(project.error.got), project.error.remedy)
            name = os.path.relpath(project.files[-1], folder)
            errors_by_reason.setdefault(reason, {})[name] = project.error

    for error_by_file in errors_by_reason.values():
        names = list(error_by_file)
        error = error_by_file[names[0]]
        if len(names) > 1:
            error = UserInputError(format_list(names), error.got, error.allowed, error.remedy)
        yield f"Error in {error}"
