"""Finds the files that look like inputs but cannot be read, which every importer would pass over.

An importer recognises many files by their content. A failed download has none of it, so here the name decides. A file
that the import needs is refused. Any other may belong to another program or environment, so it is only named.
"""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import end_sentence
from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.base.text.escaping import join_lines
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.deployment.origin import find_imported_definitions
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.damage import EMPTY, LFS_POINTER, START_BYTES, Damage, find_damage
from pytest_rmqha.formats.definitions.definitions import parse_lenient_json
from pytest_rmqha.formats.limits import SETTINGS_SUFFIXES
from pytest_rmqha.importers import collected
from pytest_rmqha.importers.common.listing import HEAD_BYTES, NEAR_TOP_DEPTH, NEAR_TOP_ENTRIES, is_searched, read_head
from pytest_rmqha.importers.common.manual_setup import has_definitions_name, is_export
from pytest_rmqha.importers.importer import Source
from pytest_rmqha.importers.kubernetes.resources.resources import YAML_SUFFIXES
from pytest_rmqha.importers.overrides import FILE_NAME, StatedRole
from pytest_rmqha.importers.servers.folder.main_files import PROGRAMS, has_unused_folder, is_main_name
from pytest_rmqha.model.findings.difference import Effect, make_guess

BROKEN_LINK = Damage("a link that leads nowhere", "copy the file itself, for example with cp -L or rsync -L")
OUTSIDE_LINK = Damage("a link that leads out of the folder", BROKEN_LINK.remedy)
UNREADABLE = Damage("a file that this user may not read", "make it readable")
NOT_JSON = Damage("a file that is not valid JSON, or is cut short", EMPTY.remedy)
OTHER_JSON = Damage("JSON without any section of definitions", EMPTY.remedy)

_DEFINITIONS = "definitions, as rabbitmqctl export_definitions writes them"
_COMPOSE_NAME = re.compile(r"(?:docker-)?compose(?:\.override)?\.ya?ml")
"""Matches ``compose.yaml`` and the other files that Compose reads unasked."""
_PROXY_NAME = re.compile(r"(?:haproxy|keepalived).*\.(?:cfg|conf)")
"""Matches ``keepalived-lb2.conf``. Unlike RabbitMQ, these programs have no use for an empty file."""
_PLACEHOLDER = re.compile(r"\$\{|\{\{|\{%")
"""Matches in a template, such as the ``container-definitions.json`` of Terraform."""
_TEST_FOLDERS = frozenset({"test", "tests", "testdata", "fixtures"})


def import_undamaged(source: Source, run_importers: Callable[[Source], Deployment]) -> Deployment:
    """Return the deployment, whose assumptions name each damaged file. Raise UserInputError if it needs one of them."""
    _reject(_find_stated_damage(source))
    inputs = _find_damaged_inputs(source)
    others = {path: damage for path, damage in _find_damaged_data(source.folder).items() if path not in inputs}
    try:
        deployment = run_importers(source)
    except UserInputError as error:  # it is probably a consequence
        for path, damage in others.items():
            error.remedy = join_lines([end_sentence(error.remedy), f"Note that {path.name} is {damage.found}"])
        _reject(inputs, error)
        raise

    _reject({path: damage for path, damage in inputs.items() if _is_needed(path, deployment)})
    _reject(_find_damaged_manifests(deployment))
    if not deployment.is_inferred:  # a configuration folder may not have unused files at all
        return deployment
    used = {file.origin for service in deployment.services.values() for file in service.files}
    sentences = [
        f"{path.relative_to(source.folder)} is {damage.found}, so whatever it should set is NOT TESTED."
        for path, damage in (inputs | others).items()
        if path not in used and path not in deployment.project_files
    ]
    untested = [make_guess(sentence, effect=Effect.UNTESTED) for sentence in sentences]
    return replace(deployment, differences=(*untested, *deployment.differences))


def _reject(damage_by_path: Mapping[Path, Damage], consequence: UserInputError | None = None) -> None:
    problems = Problems()
    for path, damage in damage_by_path.items():
        expected = _DEFINITIONS if path.suffix == ".json" else "the content of that file"
        remedy = f"{damage.remedy}; if the stack has no such file, move it out of the folder"
        problems.add(UserInputError(str(path), damage.found, expected, remedy))
    if damage_by_path and consequence:
        problems.add(consequence)
    problems.raise_if_any()


def _is_needed(path: Path, deployment: Deployment) -> bool:
    """Return whether the importer would have read the file. Compose and Kubernetes state which ones the hosts get."""
    if not deployment.project_files and not deployment.orchestration:
        is_collected = (deployment.folder / collected.FILE_NAME).exists()
        is_on_server = is_collected and "etc" in path.relative_to(deployment.folder).parts
        return not is_on_server  # removing such a file from the folder would be drift
    if has_definitions_name(path):
        return not _list_definitions(Configuration.of_deployment(deployment))
    return bool(deployment.project_files) and _COMPOSE_NAME.fullmatch(path.name) is not None


def _find_stated_damage(source: Source) -> dict[Path, Damage]:
    """Return the damage of the files that the command or rmqha.yaml names."""
    paths = [source.file] if source.file else []
    if source.overrides.definitions:
        paths.append(source.folder / source.overrides.definitions)
    return {path: damage for path in paths if (damage := _inspect(path))}


def _find_damaged_inputs(source: Source) -> dict[Path, Damage]:
    """Return the damage of the files that have the name of an input."""
    damage_by_path = {}
    for path in _list_entries(source.folder, ignored=source.overrides.list_names(StatedRole.IGNORE)):
        if has_definitions_name(path):
            damage = None if source.overrides.definitions else _inspect_definitions(path, source.folder)
        else:
            damage = _inspect_settings(path.relative_to(source.folder).as_posix(), path)
        if damage and not path.name.startswith("."):
            damage_by_path[path] = damage
    return damage_by_path


def _list_entries(folder: Path, ignored: Collection[str]) -> Iterator[Path]:
    """Yield the files and links near the top and in the programs' folders, except old copies and those of tests."""
    entry_count = 0
    for parent, subfolders, names in os.walk(folder):
        parts = Path(parent).relative_to(folder).parts
        may_lead_to_settings = len(parts) < NEAR_TOP_DEPTH or not {"etc", *PROGRAMS}.isdisjoint(parts)
        subfolders[:] = [
            name
            for name in sorted(subfolders)
            if may_lead_to_settings and name not in ignored and _may_hold_inputs(Path(parent, name))
        ]
        entry_count += 1 + len(names)
        if entry_count > NEAR_TOP_ENTRIES:
            return
        yield from (Path(parent, name) for name in sorted(names))


def _may_hold_inputs(folder: Path) -> bool:
    is_set_aside = folder.name.startswith(".") or folder.name in _TEST_FOLDERS or has_unused_folder([folder.name])
    return folder.name == "conf.d" or (not is_set_aside and is_searched(folder))


def _inspect(path: Path) -> Damage | None:
    if path.is_symlink() and not os.access(path, os.F_OK):
        return BROKEN_LINK
    if not os.path.isfile(path):  # noqa: PTH113 - Path.is_file raises in a folder that cannot be entered
        return None
    return find_damage(read_head(path)) if os.access(path, os.R_OK) else UNREADABLE


def _inspect_definitions(path: Path, folder: Path) -> Damage | None:
    """Return the damage, unless the file is recognised as definitions, whose mistakes are reported with their lines."""
    if damage := _inspect(path):
        return damage
    text = read_head(path)
    is_whole = len(text.encode()) < HEAD_BYTES // 2  # also in UTF-16
    if not text or not is_whole or is_export(path) or _PLACEHOLDER.search(text):
        return None
    try:
        body = parse_lenient_json(text)
    except ValueError:
        return NOT_JSON
    return OTHER_JSON if body and path == folder / "definitions.json" else None


def _inspect_settings(name: str, path: Path) -> Damage | None:
    is_project = _COMPOSE_NAME.fullmatch(name) is not None
    is_drop_in = path.parent.name == "conf.d" and "/" not in name.removeprefix("conf.d/")
    if not (is_project or is_drop_in or is_main_name(name) or path.name == "hosts"):
        return None
    damage = _inspect(path)
    needs_content = _PROXY_NAME.fullmatch(path.name) or (is_project and "override" not in name)
    return None if damage is EMPTY and not needs_content else damage


def _find_damaged_data(folder: Path) -> dict[Path, Damage]:
    """Return the damage of the JSON, YAML and ``.env`` files at the top of a folder."""
    damage_by_path = {}
    for path in sorted(folder.glob("*")):
        is_data = path.suffix.lower() in (".json", *YAML_SUFFIXES) and not path.name.startswith(".")
        damage = _inspect(path) if is_data or path.name == ".env" else None
        may_be_empty = path.name in (".env", FILE_NAME)
        if damage and not (damage is EMPTY and may_be_empty):
            damage_by_path[path] = damage
    return damage_by_path


def _find_damaged_manifests(deployment: Deployment) -> dict[Path, Damage]:
    """Return the damage of the YAML files beside the brokers' resources, where any name may hold their queues."""
    if not deployment.orchestration or deployment.main_file is None:
        return {}
    damage_by_path = {}
    for path in sorted(deployment.main_file.parent.iterdir()):
        if path.suffix.lower() not in YAML_SUFFIXES or path.name.startswith((".", "values", FILE_NAME)):
            continue
        is_outside = not Path(os.path.realpath(path)).is_relative_to(deployment.folder)
        if damage := _inspect(path) or (OUTSIDE_LINK if is_outside else None):
            damage_by_path[path] = damage
    return damage_by_path


def reject_damaged_members(configuration: Configuration) -> None:
    """Raise UserInputError for a file that a host gets, whatever its name, if it is only a failed download."""
    definitions = _list_definitions(configuration)
    damage_by_path = {}
    for file in itertools.chain(definitions, *configuration.members.values()):
        damage = _inspect_content(file)
        is_parsed = file in definitions or file.is_script or file.target.endswith(SETTINGS_SUFFIXES)
        if damage and (is_parsed or damage is LFS_POINTER):  # any other file may be an error page
            damage_by_path[file.origin] = damage
    _reject(damage_by_path)


def _list_definitions(configuration: Configuration) -> list[ConfigFile]:
    """Return the definitions that reach the cluster."""
    definitions = [configuration.imported] if configuration.imported else []
    for files in configuration.brokers.values():
        definitions += find_imported_definitions(files)
    return definitions


def _inspect_content(file: ConfigFile) -> Damage | None:
    """Return the damage, except for an empty file, which its program either accepts or reports."""
    damage = find_damage(decode_text(file.content[: 4 * START_BYTES]))
    return None if damage is EMPTY else damage
