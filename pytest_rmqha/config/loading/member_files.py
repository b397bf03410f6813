"""Selects a member's files from layered folders, by following what its programs read and what those files refer to.

A member is a broker or a balancer. The folders hold the *reference* configuration, which ships with the plugin, and
the user's own. A *layer* maps relative paths to files, and hides the same paths in earlier layers.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.keepalived.parser import find_expanded_paths
from pytest_rmqha.config.loading.haproxy_paths import HaproxyPaths, expand_crt_list, find_haproxy_paths
from pytest_rmqha.config.loading.tree import Tree, list_files, select_subfolder
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, DROP_INS, TARGETS, ConfigFile, read_file
from pytest_rmqha.config.source.patterns import WILDCARD
from pytest_rmqha.config.source.references import ConfLanguage, detect_language, find_references

SCRIPT_FOLDER = "/etc/keepalived"
SHARED = "conf.d"
"""RabbitMQ and keepalived both have a folder of this name."""


def load_member_files(
    folders: Sequence[Path],
    member: str,
    role: str,
    hostname: str = "",
    own: Path | None = None,
    members: Collection[str] = (),
    environment: Mapping[str, str] | None = None,
) -> Mapping[str, ConfigFile]:
    """Return the files of a "broker" or "balancer" by name, or by container path where names collide.

    A later folder wins, and within a folder the member's own file wins over a shared one. ``members`` holds the names
    of all members, whose sub-folders are private; ``environment`` holds this member's variables.

    Broker settings in the user's folder ``own`` are never mixed with the reference's, which could hide slow failure
    detection or a missing setting. Other reference files fill gaps, but never satisfy a path in a user's file.
    """
    listings = {folder: list_files(folder) for folder in folders}
    tested_listings = list(listings.values())
    if own is not None and own in listings:
        tested_listings = [listings[own]]
    other_languages = _find_other_languages(role, tested_listings)

    layers: list[dict[str, Path]] = []
    for folder, files in listings.items():
        folder_layers = _split_layers(files, member, hostname, members)
        if folder == own and role == "broker":
            replaced_names = _find_replaced_files(Tree(folder_layers), other_languages)
            _remove_files(layers, replaced_names)
        layers += folder_layers

    collector = Collector(Tree(layers), role, own, other_languages, environment or {})
    return collector.files(host=hostname.partition(".")[0])


def _remove_files(layers: Iterable[dict[str, Path]], names: Collection[str]) -> None:
    for layer in layers:
        for name in names:
            layer.pop(name, None)


def _find_other_languages(role: str, listings: Iterable[Mapping[str, Path]]) -> set[ConfLanguage]:
    """Return the syntaxes of the files in a shared ``conf.d`` that this role must skip.

    A broker skips keepalived's files there, and a balancer skips RabbitMQ's.
    """
    if role == "balancer":
        return {ConfLanguage.RABBITMQ}
    for listing in listings:
        if any(name.endswith("keepalived.conf") for name in listing):
            # An unclear file is then taken for a fragment of a keepalived block, such as auth_pass.
            return {ConfLanguage.KEEPALIVED, ConfLanguage.UNCLEAR}
    return {ConfLanguage.KEEPALIVED}


def _split_layers(
    files: Mapping[str, Path], member: str, hostname: str, members: Collection[str]
) -> list[dict[str, Path]]:
    """Return a folder's layers: the shared files, then those under the member's host name and service name."""
    own_names = dict.fromkeys(name for name in (hostname, member) if name)
    private_names = {*members, *own_names}
    shared = {key: path for key, path in files.items() if key.partition("/")[0] not in private_names}
    return [shared] + [select_subfolder(files, name) for name in own_names]


def _find_replaced_files(user_files: Tree, other_languages: Collection[str]) -> tuple[str, ...]:
    """Return the reference settings files that the user's files replace."""
    if user_files.at(BROKER_TARGETS["rabbitmq.config"]) or _has_broker_drop_ins(user_files, other_languages):
        return ("rabbitmq.conf", "advanced.config")
    if user_files.at(BROKER_TARGETS["rabbitmq.conf"]):
        return ("advanced.config",)
    return ()


def _has_broker_drop_ins(tree: Tree, other_languages: Collection[str]) -> bool:
    for target, path in tree.matching(DROP_INS["broker"]).items():
        language = detect_language(read_file(path, target))
        if language != ConfLanguage.EMPTY and language not in other_languages:
            return True
    return False


class Collector:
    """Collects one member's files. Each ``_add`` method returns the new files, whose references are yet to follow."""

    def __init__(
        self, tree: Tree, role: str, own: Path | None, other_languages: Collection[str], environment: Mapping[str, str]
    ) -> None:
        self.tree = tree
        self.role = role
        self.own = own
        self.other_languages = other_languages
        self.environment = environment
        self.collected: dict[str, ConfigFile] = {}
        self.targets: set[str] = set()
        self.visited: set[tuple[str, bool]] = set()  # the arguments of each call to _add_path

    def files(self, host: str) -> dict[str, ConfigFile]:
        """Return the role's main files and all that they refer to. ``host`` is the member's short host name."""
        new_files = self._add_main_files()
        haproxy = HaproxyPaths()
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
            scripts = self._add_files(self.tree.matching(f"{folder}/*.sh"), only_new=True)
            self._follow(scripts, haproxy)

    def _add_main_files(self) -> list[ConfigFile]:
        standard = {}
        for target in TARGETS[self.role].values():
            if path := self.tree.at(target):
                standard[target] = path
        return self._add_files(standard) + self._add_files(self.tree.matching(DROP_INS[self.role]))

    def _add_haproxy_paths(self, haproxy: HaproxyPaths) -> list[ConfigFile]:
        configs = [file for file in self.collected.values() if file.name.endswith(".cfg")]
        from_user = any(self._is_user_supplied(config.origin) for config in configs)
        new_files = []
        for path in haproxy.named:
            new_files += self._add_path(path, from_user)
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
            new_files = self._add_path(path, self._is_user_supplied(file.origin))
            if new_files:
                return new_files
        return []

    def _list_script_folders(self) -> list[str]:
        """Return the folders of the collected scripts, except the standard one."""
        scripts = (file for file in self.collected.values() if file.content.startswith(b"#!"))
        return sorted({str(PurePosixPath(file.target).parent) for file in scripts} - {SCRIPT_FOLDER})

    def _follow(self, pending: list[ConfigFile], haproxy: HaproxyPaths) -> None:
        """Add the files that the ``pending`` files refer to, transitively."""
        while pending:
            file = pending.pop()
            is_list = file.target in haproxy.lists
            paths = expand_crt_list(file, haproxy) if is_list else find_references(file, self.environment)
            for path in paths:
                pending += self._add_path(path, self._is_user_supplied(file.origin))

    def _add_path(self, path: str, from_user: bool) -> list[ConfigFile]:
        """Add the files at a path, once. A reference in a user's file matches only the user's files."""
        if (path, from_user) in self.visited:
            return []
        self.visited.add((path, from_user))
        origins = self._find_origins(path)
        if from_user:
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

    def _add_files(self, origins: Mapping[str, Path], only_new: bool = False) -> list[ConfigFile]:
        """Add files by container path. With ``only_new``, skip those that already have another container path."""
        new_files = []
        for target, origin in origins.items():
            if target in self.targets:
                continue
            if only_new and any(file.origin == origin for file in self.collected.values()):
                continue
            file = replace(read_file(origin, target), name=PurePosixPath(target).name)
            if self._is_for_other_role(file):
                continue
            key = target if file.name in self.collected else file.name
            self.collected[key] = file
            self.targets.add(target)
            new_files.append(file)
        return new_files

    def _is_for_other_role(self, file: ConfigFile) -> bool:
        """Return whether this file is in a shared ``conf.d`` and uses the syntax of the other role."""
        key = f"{SHARED}/{file.name}"
        is_shared = file.origin.suffix == ".conf" and any(layer.get(key) == file.origin for layer in self.tree.layers)
        return is_shared and detect_language(file) in self.other_languages

    def _is_user_supplied(self, path: Path) -> bool:
        return self.own is not None and path.is_relative_to(self.own)
