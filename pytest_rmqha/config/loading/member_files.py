"""Selects a member's files from layered folders, by following what its programs read and what those files refer to."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.keepalived.parser import find_expanded_paths
from pytest_rmqha.config.loading.haproxy_paths import HaproxyPaths, expand_crt_list, find_haproxy_paths
from pytest_rmqha.config.loading.tree import Tree, list_files
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, DROP_INS, TARGETS, ConfigFile, read_file
from pytest_rmqha.config.source.patterns import WILDCARD
from pytest_rmqha.config.source.references import detect_language, find_references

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
    listed = {folder: list_files(folder) for folder in folders}
    layers: list[dict[str, Path]] = []
    other_languages = {"broker": {"keepalived"}, "balancer": {"rabbitmq"}}[role]
    tested = [listed[own]] if own is not None and own in listed else listed.values()
    if role == "broker" and any(name.endswith("keepalived.conf") for files in tested for name in files):
        other_languages.add("unclear")  # a fragment of a keepalived block, such as auth_pass
    for folder, files in listed.items():
        folder_layers = _split_layers(files, member, hostname, members)
        if folder == own and role == "broker":
            for name in _find_replaced_files(Tree(folder_layers), other_languages):
                layers = [{key: path for key, path in layer.items() if key != name} for layer in layers]
        layers += folder_layers
    return Collector(Tree(layers), role, own, other_languages, environment or {}).files(hostname.partition(".")[0])


def _split_layers(
    files: Mapping[str, Path], member: str, hostname: str, members: Collection[str]
) -> list[dict[str, Path]]:
    """Return a folder's layers: the shared files, then those under the member's host name and service name."""
    names = dict.fromkeys(name for name in (hostname, member) if name)
    shared = {key: path for key, path in files.items() if key.partition("/")[0] not in {*members, *names}}
    inside = ({k.removeprefix(f"{n}/"): path for k, path in files.items() if k.startswith(f"{n}/")} for n in names)
    return [shared, *inside]


def _find_replaced_files(user_files: Tree, other_languages: Collection[str]) -> tuple[str, ...]:
    """Return the reference settings files that the user's files replace."""
    more = (read_file(path, target) for target, path in user_files.matching(DROP_INS["broker"]).items())
    has_drop_ins = (detect_language(file) not in {"", *other_languages} for file in more)
    if user_files.at(BROKER_TARGETS["rabbitmq.config"]) or any(has_drop_ins):
        return "rabbitmq.conf", "advanced.config"
    return ("advanced.config",) if user_files.at(BROKER_TARGETS["rabbitmq.conf"]) else ()


class Collector:
    """Collects one member's files."""

    def __init__(
        self, tree: Tree, role: str, own: Path | None, other_languages: Collection[str], environment: Mapping[str, str]
    ) -> None:
        self.tree, self.role, self.own = tree, role, own
        self.other_languages, self.environment = other_languages, environment
        self.found: dict[str, ConfigFile] = {}
        self.targets: set[str] = set()
        self.visited: set[tuple[str, bool]] = set()

    def files(self, host: str) -> dict[str, ConfigFile]:
        standard = {target: path for target in TARGETS[self.role].values() if (path := self.tree.at(target))}
        unread = self._add_files(standard) + self._add_files(self.tree.matching(DROP_INS[self.role]))
        is_balancer = self.role == "balancer"
        haproxy = find_haproxy_paths(list(self.found.values()), self.environment) if is_balancer else HaproxyPaths()
        from_user = any(f.name.endswith(".cfg") and self._is_user_supplied(f.origin) for f in self.found.values())
        unread += [new for path in haproxy.named for new in self._add_path(path, from_user)]
        self._follow(unread, haproxy)
        while more := self._add_computed_path(host):
            self._follow(more, haproxy)
        if is_balancer:
            for place in (*self._list_script_folders(), SCRIPT_FOLDER):
                self._follow(self._add_files(self.tree.matching(f"{place}/*.sh"), only_new=True), haproxy)
        return self.found

    def _add_computed_path(self, host: str) -> list[ConfigFile]:
        """Add the files of the next path that depends on parameters or variables. They may affect later paths."""
        files = list(self.found.values())
        is_broker = self.role == "broker"
        paths = read_env_conf(files, self.environment).sourced if is_broker else find_expanded_paths(files, host)
        added = (self._add_path(path, self._is_user_supplied(file.origin)) for file, path in paths)
        return next(filter(None, added), [])

    def _list_script_folders(self) -> list[str]:
        """Return the folders that hold scripts. A script may load its neighbours by names that only a shell resolves."""
        scripts = (file for file in self.found.values() if file.content.startswith(b"#!"))
        return sorted({str(PurePosixPath(file.target).parent) for file in scripts} - {SCRIPT_FOLDER})

    def _follow(self, unparsed: list[ConfigFile], haproxy: HaproxyPaths) -> None:
        """Add the files that the ``unread`` files refer to, transitively."""
        while unparsed:
            file = unparsed.pop()
            is_list = file.target in haproxy.lists
            paths = expand_crt_list(file, haproxy) if is_list else find_references(file, self.environment)
            for path in paths:
                unparsed += self._add_path(path, self._is_user_supplied(file.origin))

    def _add_path(self, path: str, from_user: bool) -> list[ConfigFile]:
        """Add the files at a path, once. A reference in a user's file matches only the user's files."""
        if (path, from_user) in self.visited:
            return []
        self.visited.add((path, from_user))
        one = self.tree.at(path)
        if one is None and WILDCARD.search(path):
            try:
                places = self.tree.matching(path)
            except ValueError:  # the file's parser reports the pattern
                return []
        else:
            places = {path: one} if one else self.tree.below(path)
        return self._add_files({at: f for at, f in places.items() if self._is_user_supplied(f) or not from_user})

    def _add_files(self, places: Mapping[str, Path], only_new: bool = False) -> list[ConfigFile]:
        taken = []
        for target, path in places.items():
            if target in self.targets or (only_new and path in {file.origin for file in self.found.values()}):
                continue
            file = replace(read_file(path, target), name=PurePosixPath(target).name)
            if self._is_for_other_role(file):
                continue
            self.found[target if file.name in self.found else file.name] = file
            self.targets.add(target)
            taken.append(file)
        return taken

    def _is_for_other_role(self, file: ConfigFile) -> bool:
        """Return whether this file is in a shared ``conf.d`` and uses the syntax of the other role."""
        key = f"{SHARED}/{file.name}"
        is_shared = file.origin.suffix == ".conf" and any(layer.get(key) == file.origin for layer in self.tree.layers)
        return is_shared and detect_language(file) in self.other_languages

    def _is_user_supplied(self, path: Path) -> bool:
        return self.own is not None and path.is_relative_to(self.own)
