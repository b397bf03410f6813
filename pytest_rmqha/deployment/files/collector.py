"""Collects the files of one broker or balancer, starting from its main files and following every path in them.

A file's *target* is its path in the container, and its *origin* the path from which it is read. Some origins are in the
user's folder, and the others in the reference configuration that ships with the plugin.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.files.haproxy_paths import HaproxyPaths, expand_crt_list, find_haproxy_paths
from pytest_rmqha.deployment.files.tree import Tree
from pytest_rmqha.formats.config_file import DROP_INS, TARGETS, ConfigFile, read_file
from pytest_rmqha.formats.keepalived.parser import find_expanded_paths
from pytest_rmqha.formats.patterns import WILDCARD
from pytest_rmqha.formats.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.formats.references import ConfLanguage, detect_language, find_references

SCRIPT_FOLDER = "/etc/keepalived"
SHARED_FOLDER = "conf.d"
"""RabbitMQ and keepalived both have a folder of this name."""


class _Reference(NamedTuple):
    """A file, folder or pattern in the container, and whether the file that names it is the user's."""

    path: str
    is_from_user: bool


class Collector:
    """Collects one member's files. Each ``_add`` method returns the new files, whose references are yet to follow."""

    def __init__(
        self,
        tree: Tree,
        role: str,
        *,
        user_folder: Path | None,
        other_languages: Collection[ConfLanguage],
        environment: Mapping[str, str],
    ) -> None:
        self.tree = tree
        self.role = role  # "broker" or "balancer"
        self.user_folder = user_folder
        self.other_languages = other_languages  # the syntaxes that mark a file in a shared conf.d as the other role's
        self.environment = environment

        self.collected: dict[str, ConfigFile] = {}  # by name, or by target if an earlier file has that name
        self.targets: set[str] = set()
        self.followed: set[_Reference] = set()

    def collect(self, host: str) -> dict[str, ConfigFile]:
        """Return the role's main files and all that they refer to. ``host`` is the member's short host name."""
        new_files = self._add_main_files()
        haproxy = HaproxyPaths()  # a broker has none
        if self.role == "balancer":
            haproxy = find_haproxy_paths(new_files, self.environment)
            new_files += self._add_haproxy_paths(haproxy)
        self._follow(new_files, haproxy)

        while new_files := self._add_computed_path(host):
            self._follow(new_files, haproxy)

        if self.role == "balancer":
            self._collect_neighbouring_scripts(haproxy)
        return self.collected

    def _collect_neighbouring_scripts(self, haproxy: HaproxyPaths) -> None:
        """Collect the scripts that no file names. A script may load its neighbours by names that it computes."""
        for folder in (*self._list_script_folders(), SCRIPT_FOLDER):
            scripts = []
            for target, origin in self.tree.matching(f"{folder}/*.sh").items():
                is_collected = any(file.origin == origin for file in self.collected.values())
                if not is_collected and self._may_be_used(target, origin):
                    scripts += self._add_files({target: origin})
            self._follow(scripts, haproxy)

    def _may_be_used(self, target: str, origin: Path) -> bool:
        """Return whether the member may run this script. One of the reference counts only if a file names it."""
        is_from_reference = origin.is_relative_to(shipped.compose_folder() / "reference")
        if not is_from_reference or self._is_user_supplied(origin):
            return True
        if any(reference.path == target for reference in self.followed):
            return True
        scripts = [file for file in self.collected.values() if file.is_script]
        return any(origin.name in script.text for script in scripts)

    def _add_main_files(self) -> list[ConfigFile]:
        standard = {}
        for target in TARGETS[self.role].values():
            if path := self.tree.at(target):
                standard[target] = path
        return self._add_files(standard) + self._add_files(self.tree.matching(DROP_INS[self.role]))

    def _add_haproxy_paths(self, haproxy: HaproxyPaths) -> list[ConfigFile]:
        configs = [file for file in self.collected.values() if file.name.endswith(".cfg")]
        is_from_user = any(self._is_user_supplied(config.origin) for config in configs)
        new_files = []
        for path in haproxy.named:
            new_files += self._add_reference(_Reference(path, is_from_user))
        return new_files

    def _add_computed_path(self, host: str) -> list[ConfigFile]:
        """Add the files of the next path that is built from variables, as in ``include $DIR/peers.conf``.

        Only one path is added at a time, because its files may set the variables of later paths.
        """
        files = list(self.collected.values())
        references: Iterable[tuple[ConfigFile, str]]
        if self.role == "broker":
            references = read_env_conf(files, self.environment).sourced
        else:
            references = find_expanded_paths(files, host)
        for file, path in references:
            reference = _Reference(path, is_from_user=self._is_user_supplied(file.origin))
            new_files = self._add_reference(reference)
            if new_files:
                return new_files
        return []

    def _list_script_folders(self) -> list[str]:
        """Return the folders of the collected scripts, except the standard one."""
        scripts = (file for file in self.collected.values() if file.content.startswith(b"#!"))
        return sorted({str(PurePosixPath(file.target).parent) for file in scripts} - {SCRIPT_FOLDER})

    def _follow(self, files: Iterable[ConfigFile], haproxy: HaproxyPaths) -> None:
        """Add the files that these files refer to, transitively."""
        pending = list(files)
        while pending:
            file = pending.pop()
            is_crt_list = file.target in haproxy.lists
            paths = expand_crt_list(file, haproxy) if is_crt_list else find_references(file, self.environment)
            is_from_user = self._is_user_supplied(file.origin)
            for path in paths:
                pending += self._add_reference(_Reference(path, is_from_user))

    def _add_reference(self, reference: _Reference) -> list[ConfigFile]:
        """Add the files that a reference leads to, unless it has been followed before."""
        if reference in self.followed:
            return []
        self.followed.add(reference)
        origins = self._find_origins(reference.path)
        if reference.is_from_user:  # a shipped file must not conceal that the user's own is missing
            origins = {target: origin for target, origin in origins.items() if self._is_user_supplied(origin)}
        return self._add_files(origins)

    def _find_origins(self, path: str) -> dict[str, Path]:
        """Return the files for a container path, which may be a file, a folder or a pattern."""
        if origin := self.tree.at(path):
            return {path: origin}
        if not WILDCARD.search(path):
            return self.tree.below(path)
        try:
            return self.tree.matching(path)
        except ValueError:  # the file's parser reports the pattern
            return {}

    def _add_files(self, origins: Mapping[str, Path]) -> list[ConfigFile]:
        """Read and add the files, given the origin of each target. A target keeps its first file."""
        new_files = []
        for target, origin in origins.items():
            if target in self.targets:
                continue
            file = replace(read_file(origin, target, self.user_folder), name=PurePosixPath(target).name)
            if self._is_for_other_role(file):
                continue
            key = target if file.name in self.collected else file.name
            self.collected[key] = file
            self.targets.add(target)
            new_files.append(file)
        return new_files

    def _is_for_other_role(self, file: ConfigFile) -> bool:
        """Return whether this file is in a shared ``conf.d`` and uses the syntax of the other role."""
        key = f"{SHARED_FOLDER}/{file.name}"
        is_shared = file.origin.suffix == ".conf" and any(layer.get(key) == file.origin for layer in self.tree.layers)
        return is_shared and detect_language(file) in self.other_languages

    def _is_user_supplied(self, path: Path) -> bool:
        return self.user_folder is not None and path.is_relative_to(self.user_folder)
