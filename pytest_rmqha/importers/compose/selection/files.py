"""Reads a Compose project as ``docker compose config`` does, without Docker.

The result has the long syntax, absolute paths and each service's complete environment. What the importers need to know
besides is stored in extension fields, whose names start with ``x-rmqha-``.
"""

from __future__ import annotations

import itertools
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.masking.public import learn_names
from pytest_rmqha.base.masking.words import find_secrets_in_data
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.env_files import (
    PROJECT_VARIABLE,
    derive_project_name,
    find_env_files,
    load_variables,
    read_env_file,
)
from pytest_rmqha.formats.compose.interpolation import interpolate_tree
from pytest_rmqha.formats.compose.merging import FileMerger
from pytest_rmqha.formats.compose.secrets import register_project_secrets
from pytest_rmqha.formats.compose.syntax import (
    Tree,
    load_file,
    make_absolute,
)
from pytest_rmqha.importers.common.listing import is_file

STANDARD_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
"""The files that Compose looks for, in its order of preference."""

# The keys that ``read_project`` adds to a project.
FOLDER = "x-rmqha-folder"  # its absolute folder
FILES_READ = "x-rmqha-read"  # its files, with those that they include or extend
UNSET = "x-rmqha-unset"  # the variables that it uses without a value
INHERITED = "x-rmqha-inherited"  # the variables that it takes from this process
INACTIVE = "x-rmqha-inactive"  # the services of inactive profiles

# The keys that it adds to a service.
MISSING = "x-rmqha-missing"  # its missing env files
EXAMPLES = "x-rmqha-examples"  # the example files that stand in for missing ones


def add_override_file(file: Path) -> tuple[Path, ...]:
    """Return the file and the override file that Compose adds to it when no file is named with ``-f``."""
    if file.name in STANDARD_NAMES:
        for suffix in (".yml", ".yaml"):
            override = file.with_name(f"{file.stem}.override{suffix}")
            if override.is_file():
                return (file, override)
    return (file,)


def read_project(files: Sequence[Path], variables: Mapping[str, str] = {}, *, strict: bool = True) -> Tree:
    """Merge the files in order. ``variables`` override the environment, which overrides the ``.env`` file.

    Unless ``strict``, a missing env file is no error, because its service may never start. An example such as
    ``.env.example`` takes its place; if there is none, the file is listed under the service's key ``MISSING``.
    """
    main_file = files[0]
    folder = make_absolute(Path.cwd(), main_file).parent
    for file in files:
        register_project_secrets(file)

    environment = {**os.environ, "PWD": str(folder), **variables}  # its owners run Compose in that folder
    example = None
    if not strict and not find_env_files(main_file, environment, Path.cwd()):
        example = find_example(folder / ".env")
    all_variables = _load_project_variables(main_file, environment, example)

    merger = FileMerger()
    project = merger.merge_files(files, folder, all_variables)
    all_services = project["services"]
    if not strict:
        all_services = {name: _replace_missing_env_files(body, example) for name, body in all_services.items()}

    project["services"] = _select_active_services(all_services, main_file, all_variables)
    learn(find_secrets_in_data(project))
    learn_names(all_services)

    inactive_services = {name: body for name, body in all_services.items() if name not in project["services"]}
    inherited_variables = merger.used_variables.intersection(os.environ) - {"PWD"}
    return {
        "name": all_variables[PROJECT_VARIABLE],
        **project,
        INACTIVE: inactive_services,
        INHERITED: sorted(inherited_variables),
        FILES_READ: merger.files_read,
        FOLDER: str(folder),
        UNSET: sorted(merger.unset_variables),
    }


def _load_project_variables(main_file: Path, environment: Mapping[str, str], example: Path | None) -> dict[str, str]:
    """Return the variables for interpolation, which include the project's name."""
    variables = load_variables(main_file, environment, Path.cwd())
    if example:
        variables = {**read_env_file(example, {}, environment), **variables}

    config, _ = load_file(main_file)
    declared_name = interpolate_tree(config.get("name"), variables, main_file, "name")
    variables.setdefault(PROJECT_VARIABLE, derive_project_name(main_file, declared_name))
    return variables


def _select_active_services(services: Tree, file: Path, variables: Mapping[str, str]) -> Tree:
    """Return the services that Compose would start, each with its complete environment."""
    active_profiles = {profile.strip() for profile in variables.get("COMPOSE_PROFILES", "").split(",")}
    active_services = {}
    for name, body in services.items():
        if _is_active(body.get("profiles"), active_profiles):
            active_services[name] = {**body, "environment": _merge_environment(body, name, file, variables)}
    return active_services


def _is_active(profiles: object, active_profiles: set[str]) -> bool:
    if not profiles or not isinstance(profiles, list):
        return True
    return "*" in active_profiles or any(str(profile) in active_profiles for profile in profiles)


def _merge_environment(body: Tree, name: str, file: Path, variables: Mapping[str, str]) -> dict[str, str]:
    """Merge the env files in order, then ``environment``. A name without a value takes it from ``variables``."""
    declared = {}
    for key, value in body.get("environment", {}).items():
        if value is not None:
            declared[key] = _format_scalar(value)
        elif key in variables:
            declared[key] = variables[key]

    from_files: dict[str, str] = {}
    for entry in body.get("env_file", ()):
        path = Path(entry["path"])
        if path.is_file():
            from_files = read_env_file(path, from_files, {**declared, **variables})
        elif entry.get("required") is not False:
            what = f"env_file of service {name} in Compose file {file}"
            raise UserInputError(what, path, "a file", "create it, or remove the entry")
    return {**from_files, **declared}


def _format_scalar(value: object) -> str:
    """Format a YAML scalar as Compose does."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def find_example(path: Path) -> Path | None:
    """Return the file that a project ships in place of one that each user creates, such as ``.env.example``."""
    forms = ["{stem}{suffix}{separator}{word}", "{stem}{separator}{word}{suffix}"]  # a.conf.dist, a-sample.conf
    if path.name == ".env":
        forms += ["{word}.env", "env{separator}{word}"]
    words = ("example", "sample", "dist", "template")
    for form, word, separator in itertools.product(forms, words, ".-_"):
        example = path.parent / form.format(stem=path.stem, suffix=path.suffix, separator=separator, word=word)
        if is_file(example):
            return example
    return None


def _replace_missing_env_files(body: Tree, project_example: Path | None) -> Tree:
    """Return the service with an example in place of each missing env file, and with ``MISSING`` and ``EXAMPLES``.

    ``project_example`` is the file that stands in for the project's own ``.env``, which concerns every service.
    """
    entries = []
    missing = []
    examples = [str(project_example)] if project_example else []
    for entry in body.get("env_file", ()):
        path = Path(entry["path"])
        if entry.get("required") is False or path.is_file():
            entries.append(entry)
        elif example := find_example(path):
            entries.append({"path": str(example)})
            examples.append(str(example))
        else:
            missing.append(entry["path"])
    return {**body, "env_file": entries, MISSING: missing, EXAMPLES: examples}
