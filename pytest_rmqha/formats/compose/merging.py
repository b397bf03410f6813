"""Merges Compose files with one another, and with the files that they name under ``include`` and ``extends``.

The rules follow "Merge" and "Include" in the Compose specification. Mappings are merged key by key, most lists are
appended, and any other value is replaced. A key with the tag ``!reset`` or ``!override`` discards the earlier value.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.env_files import (
    read_env_file,
)
from pytest_rmqha.formats.compose.interpolation import VARIABLE_NAME, interpolate_tree
from pytest_rmqha.formats.compose.secrets import register_project_secrets
from pytest_rmqha.formats.compose.shapes import reject_wrong_shapes
from pytest_rmqha.formats.compose.syntax import (
    KeyPath,
    Tree,
    expand_includes,
    expand_service,
    expecting_syntax,
    load_file,
    make_absolute,
)

MAX_DEPTH = 20  # levels of include and extends; more are taken for a cycle
_REPLACED_LISTS = ("command", "entrypoint", "test")
_LISTS_MERGED_BY_TARGET = ("volumes", "configs", "secrets")

_ANY_VARIABLE = re.compile(
    r"\$\$"  # an escaped dollar sign, which is consumed so that it starts no variable
    rf"|\$\{{?({VARIABLE_NAME})"
)
"""Captures the name in ``$TAG`` or ``${TAG:-4.2}``."""
_PLAIN_VARIABLE = re.compile(
    r"\$\$"
    rf"|\$({VARIABLE_NAME})"  # $TAG
    rf"|\$\{{({VARIABLE_NAME})\}}"  # ${TAG}
)
"""Captures the name only in ``$TAG`` or ``${TAG}``, which silently become empty if the variable is not set."""
_USUAL_VARIABLE = re.compile(r"""(?<=[\s'"=:/@])\$([A-Z]+(?:_[A-Z\d]+)*)(?!\w)""")
"""Captures ``TAG`` in ``rabbitmq:$TAG``. After any other dollar sign, as in ``ab$rest``, a password may go on."""
PART_OF_VALUE = "one whose name may be the end of a password (write $$ for a dollar sign)"


@dataclass(frozen=True)
class _ExpandedFile:
    """One file, interpolated and in the long syntax."""

    path: Path
    config: Tree
    replaced_paths: Sequence[KeyPath]  # the keys that it marks with !reset or !override
    includes: Sequence[Tree]


class FileMerger:
    """Merges files with those that they include or extend, and records which files and variables that takes."""

    def __init__(self) -> None:
        self.files_read: list[str] = []
        self.used_variables: set[str] = set()
        self.unset_variables: set[str] = set()

    def merge_files(self, paths: Sequence[Path], folder: Path, variables: Mapping[str, str], depth: int = 0) -> Tree:
        """Merge the files in order. Each overrides the earlier ones, and those that it includes."""
        project: Tree = {"services": {}}
        for path in paths:
            file = self._read_file(path, folder, variables, depth)
            services = {name: self._apply_extends(name, file, variables, depth) for name in file.config["services"]}
            config = {**file.config, "services": services}
            for include in file.includes:
                config = _merge(self._read_include(include, folder, variables, depth), config)
            project = _merge(project, config, file.replaced_paths)
        return project

    def _read_include(self, include: Tree, folder: Path, variables: Mapping[str, str], depth: int) -> Tree:
        """Return an included project, which has a folder and env files of its own."""
        main_file = include["path"][0]
        own_folder = make_absolute(folder, include.get("project_directory") or main_file.parent)
        env_files = include["env_file"]
        if not env_files and (own_folder / ".env").is_file():
            env_files = [own_folder / ".env"]
        own_variables: dict[str, str] = {}
        for env_file in env_files:
            own_variables = read_env_file(env_file, own_variables, variables)

        project = self.merge_files(include["path"], own_folder, {**own_variables, **variables}, depth + 1)
        project.pop("name", None)
        return project

    def _read_file(self, path: Path, folder: Path, variables: Mapping[str, str], depth: int) -> _ExpandedFile:
        _limit_depth(path, depth)
        register_project_secrets(path)
        raw_config, replaced_paths = load_file(path)
        self.files_read.append(str(make_absolute(Path.cwd(), path)))
        self._record_variables(raw_config, variables)
        config: Tree = {key: interpolate_tree(value, variables, path, key) for key, value in raw_config.items()}

        with expecting_syntax("services", path):
            declared_services = (config.get("services") or {}).items()
        config["services"] = {}
        for name, body in declared_services:
            reject_wrong_shapes(name, body, path)
            with expecting_syntax(f"service {name}", path):
                config["services"][name] = self._read_service(body or {}, folder, variables)

        with expecting_syntax("configs, secrets or include", path):
            _resolve_sources(config.get("configs") or {}, folder, variables)
            _resolve_sources(config.get("secrets") or {}, folder, variables)
            includes = expand_includes(config.pop("include", None), folder)
        return _ExpandedFile(path=path, config=config, replaced_paths=replaced_paths, includes=includes)

    def _record_variables(self, raw_config: Tree, variables: Mapping[str, str]) -> None:
        """Record the variables that a file uses, and those among them that have neither a value nor a default."""
        text = str(raw_config)  # every value at any depth, but none of the file's comments
        self.used_variables.update(_ANY_VARIABLE.findall(text))
        usual_names = _USUAL_VARIABLE.findall(text)
        for bare_name, braced_name in _PLAIN_VARIABLE.findall(text):
            name = bare_name or braced_name
            if name and name not in variables:
                self.unset_variables.add(name if braced_name or name in usual_names else PART_OF_VALUE)

    def _read_service(self, declared: Tree, folder: Path, variables: Mapping[str, str]) -> Tree:
        """Expand a service. A variable or a build argument without a value refers to the variable of its name."""
        body = expand_service(declared, folder)
        passed_through = {name for name, value in body.get("environment", {}).items() if value is None}
        self.used_variables.update(passed_through)
        self.unset_variables.update(passed_through.difference(variables))

        build_arguments = body.get("build", {}).get("args", {})
        for name, value in build_arguments.items():
            if value is None:
                build_arguments[name] = variables.get(name)
        return body

    def _apply_extends(self, name: str, file: _ExpandedFile, variables: Mapping[str, str], depth: int) -> Any:
        """Return a service of the file, merged on top of the one that it extends."""
        _limit_depth(file.path, depth)
        services = file.config["services"]
        if name not in services:
            expected = f"a service of {file.path}"
            raise UserInputError("service named by extends", name, expected, "correct the name or the file")
        body = dict(services[name])
        extends = body.pop("extends", None)
        if extends is None:
            return body

        parent_file = file
        if extends["file"]:
            parent_path = Path(extends["file"])
            parent_file = self._read_file(parent_path, parent_path.parent, variables, depth)
        parent = self._apply_extends(str(extends.get("service")), parent_file, variables, depth + 1)
        return _merge(parent, body, _select_paths_below(file.replaced_paths, "services", name))


def _limit_depth(file: Path, depth: int) -> None:
    if depth > MAX_DEPTH:
        expected = f"at most {MAX_DEPTH} levels of include and extends"
        raise UserInputError("compose file", f"{file}, which refers to itself", expected, "remove the cycle")


def _resolve_sources(section: Tree, folder: Path, variables: Mapping[str, str]) -> None:
    """Give each of the top-level ``configs`` or ``secrets`` an absolute path, or the content of its variable."""
    for entry in section.values():
        if not entry:
            continue
        if entry.get("file"):
            entry["file"] = str(make_absolute(folder, entry["file"]))
        elif entry.get("environment") in variables:
            entry["content"] = variables[entry["environment"]]


def _merge(base: Any, overlay: Any, replaced_paths: Sequence[KeyPath] = (), key: str = "") -> Any:
    """Merge two values of ``key``. At the ``replaced_paths``, the overlay replaces the base."""
    if isinstance(base, dict) and isinstance(overlay, dict):
        return _merge_mappings(base, overlay, replaced_paths)
    if isinstance(base, list) and isinstance(overlay, list) and key not in _REPLACED_LISTS:
        return _remove_duplicates(base + overlay, by_target=key in _LISTS_MERGED_BY_TARGET)
    if isinstance(base, dict) and overlay is None:  # a key without a value changes nothing
        return base
    return overlay


def _merge_mappings(base: Tree, overlay: Tree, replaced_paths: Sequence[KeyPath]) -> Tree:
    replaced_keys = [path[0] for path in replaced_paths if len(path) == 1]
    merged = {key: value for key, value in base.items() if key not in replaced_keys}
    for key, value in overlay.items():
        merged[key] = _merge(merged.get(key), value, _select_paths_below(replaced_paths, key), key)
    return merged


def _remove_duplicates(entries: list[Any], *, by_target: bool) -> list[Any]:
    """Return the distinct entries. A later one takes the place of an earlier one."""
    distinct = {}
    for entry in entries:
        identity = entry["target"] if by_target and "target" in entry else entry
        distinct[str(identity)] = entry
    return list(distinct.values())


def _select_paths_below(paths: Sequence[KeyPath], *prefix: str) -> list[KeyPath]:
    """Return the paths that start with the prefix, relative to it."""
    length = len(prefix)
    return [path[length:] for path in paths if path[:length] == prefix]
