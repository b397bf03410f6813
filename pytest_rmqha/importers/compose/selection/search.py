"""Finds the Compose projects with RabbitMQ in a folder, and chooses one if the choice is obvious.

A *project* is a group of files that Compose merges: a single file, a *base* with an *overlay* that amends it
(``stack.yml`` and ``stack.prod.yml``), or one file for each server (``node1.yml`` and ``node2.yml``).

The whole folder is searched, including hidden folders. The first of these is chosen; otherwise each candidate is shown
with its command.

1. The files under ``compose`` in ``rmqha.yaml``, or under ``COMPOSE_FILE`` in ``.env``.
2. The only project with a broker.
3. The ``compose.yaml`` or ``docker-compose.yml``, with its override file, if all other projects are beside or below it,
   none is larger, and no overlay changes its brokers or balancers.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from pytest_rmqha.base.masking.known import exempt_path
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.env_files import load_variables
from pytest_rmqha.formats.compose.syntax import load_file
from pytest_rmqha.importers.common.listing import MAX_ENTRIES, list_near_top, read_head, search_folder
from pytest_rmqha.importers.compose.candidate import Candidate, list_candidates
from pytest_rmqha.importers.compose.selection.choices import explain_choices
from pytest_rmqha.importers.compose.selection.files import STANDARD_NAMES, add_override_file, read_project
from pytest_rmqha.importers.compose.selection.outline import ProjectOutline, read_outline
from pytest_rmqha.importers.compose.selection.related_files import add_related_files
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import FILE_NAME, Overrides
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.model.findings.notes import format_list

_PATH_SEPARATOR = re.compile("[:;]")
"""Matches the colon in ``COMPOSE_FILE=a.yml:b.yml``, or the semicolon that Windows uses instead."""
_TOP_LEVEL_KEY = re.compile(r"^\W?(?:services|include)\W?:", re.MULTILINE)
"""Matches ``services:``, also in quotes. It saves parsing every YAML file of a repository."""


def find_compose_files(folder: Path, overrides: Overrides, notes: Notes | None = None) -> tuple[Path, ...]:
    """Return the files of the folder's Compose project in merge order, or nothing if it has none with RabbitMQ.

    Raise UserInputError with all candidates if the choice is not obvious.
    """
    if overrides.compose:
        return tuple(folder / name for name in overrides.compose)
    if files := _read_files_named_in_env(folder, overrides):
        return files
    return _search_for_files(folder, overrides, notes or Notes())


def list_unrecognised_services(folder: Path) -> dict[Path, list[Candidate]]:
    """Return the services of each readable Compose file, the likeliest first, in a folder without a known broker."""
    paths, _ = search_folder(folder)
    services_by_file = {}
    for file in sorted(filter(_is_compose_file, paths), key=_rank_file):
        with contextlib.suppress(UserInputError):
            if services := list_candidates(read_project(add_override_file(file), strict=False)):
                services_by_file[file] = services
    return services_by_file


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
    return files if read_outline(files, overrides).has_broker else ()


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
        raise explain_choices(projects, folder)

    untested = [project.describe(folder) for project in projects if project is not chosen]
    if untested:
        notes.assume(
            f"The project is {chosen.format_name(folder)}. Not tested: {format_list(untested)}.", effect=Effect.UNTESTED
        )
    elif not is_standard:
        notes.assume(f"The project is {chosen.format_name(folder)}.")
    return chosen.files


def _exempt_from_masking(projects: Sequence[ProjectOutline], folder: Path) -> None:
    """Keep the files' names readable in messages, even if a part of one is also a password."""
    for project in projects:
        for file in project.files:
            exempt_path(file)
            exempt_path(os.path.relpath(file, folder))


def _list_projects(paths: Iterable[Path], overrides: Overrides) -> list[ProjectOutline]:
    """Return the distinct projects with a broker, the most likely one first."""
    compose_files = [path for path in paths if _is_compose_file(path)]
    file_groups = []
    for file in sorted(compose_files, key=_rank_file):
        if file.name in STANDARD_NAMES:
            file_groups.append(add_override_file(file))
        else:
            file_groups.append(add_related_files(file, overrides))

    projects = [read_outline(files, overrides) for files in dict.fromkeys(file_groups)]
    with_broker = [project for project in projects if project.has_broker]
    distinct = [project for project in with_broker if not _is_redundant(project, with_broker, overrides)]
    return distinct or with_broker  # a redundant project is better than none


def _rank_file(path: Path) -> tuple[int, int, Path]:
    """Sort files by depth, then by Compose's preference, and then by path."""
    preference = STANDARD_NAMES.index(path.name) if path.name in STANDARD_NAMES else len(STANDARD_NAMES)
    return len(path.parts), preference, path


def _is_redundant(project: ProjectOutline, ranked_projects: Sequence[ProjectOutline], overrides: Overrides) -> bool:
    """Return whether another project already stands for this one."""
    has_optional_overlay = len(project.files) > 1 and not project.is_default
    if project.is_readable and has_optional_overlay:
        return _has_members_of_base(project, overrides)

    is_preferred_by_compose = project is ranked_projects[0] and project.main_file.name in STANDARD_NAMES
    if is_preferred_by_compose:
        return False
    return any(other.includes(project.main_file) for other in ranked_projects)


def _has_members_of_base(project: ProjectOutline, overrides: Overrides) -> bool:
    """Return whether the overlay leaves the brokers and proxies as they are, as one that adds monitoring does."""
    base_project = read_outline((project.main_file,), overrides)
    return project.member_definitions == base_project.member_definitions


def _is_compose_file(path: Path) -> bool:
    """Return whether the content is that of a Compose file. If it cannot be parsed, the name decides."""
    if path.suffix not in (".yml", ".yaml") or path.name == FILE_NAME:
        return False
    head = read_head(path)
    has_compose_name = "compose" in path.name or path.name == "fig.yml"  # Compose was once called Fig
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


def _choose_obvious(projects: Sequence[ProjectOutline]) -> ProjectOutline | None:
    """Return the only project, or the one that Compose would start if no other competes with it."""
    if not projects:
        return None
    first, *others = projects
    if not others:
        return first
    if first.is_default and not any(_competes(other, first) for other in others):
        return first
    return None


def _competes(other: ProjectOutline, default: ProjectOutline) -> bool:
    """Return whether the user may well mean the other project."""
    modifies_default = other.main_file == default.main_file
    is_elsewhere = not other.main_file.is_relative_to(default.main_file.parent)
    is_larger = (other.min_broker_count, len(other.proxies)) > (default.min_broker_count, len(default.proxies))
    may_be_the_cluster = not other.is_readable and default.min_broker_count <= 1
    return modifies_default or is_elsewhere or is_larger or may_be_the_cluster
