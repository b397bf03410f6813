"""Selects the files that a host's programs read, from a folder that may hold a copy of its whole ``/etc``."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha.deployment.files.collector import Collector
from pytest_rmqha.deployment.files.tree import Tree
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, read_file
from pytest_rmqha.formats.environment_file import UnitEnvironment
from pytest_rmqha.formats.keepalived.vrrp import SCRIPT_ACCOUNT
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.formats.references import ConfLanguage
from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.servers.folder.account_files import GROUP, PASSWD, find_account, is_collected
from pytest_rmqha.importers.servers.folder.layout import Layout
from pytest_rmqha.importers.servers.folder.main_files import HAPROXY_CFG, MAIN_FILES, NGINX_CONF, is_backup
from pytest_rmqha.importers.servers.folder.units import (
    HAPROXY_UNIT,
    KEEPALIVED_UNIT,
    read_restart_policy,
    read_unit_environment,
)

_SUFFIXES_FOUND_BY_NAME = (".sh", ".py", ".pem", ".crt", ".key", ".json")
_FOLDERS_OF_OWN_SCRIPTS = ("/etc/keepalived/", "/usr/local/bin/", "/usr/local/sbin/", "/opt/")
"""A script for one of these is found by its name even without a suffix."""
_BASE_FOLDER_KEYWORDS = ("ca-base", "crt-base", "key-base", "chroot")
_HAPROXY_DROP_INS = "/etc/haproxy/conf.d"
_HAPROXY_OPTIONS = ("EXTRAOPTS", "OPTIONS")
"""The variables that the units of Debian and Red Hat append to HAProxy's command."""
_OTHER_LANGUAGES = {"broker": {ConfLanguage.KEEPALIVED, ConfLanguage.UNCLEAR}, "balancer": {ConfLanguage.RABBITMQ}}
"""By role, the syntaxes of the files to skip in a ``conf.d`` that RabbitMQ and keepalived share."""

_SYSTEM_PATH = re.compile(
    r"/etc/(?:"
    r"passwd|g?shadow|group"  # accounts
    r"|hosts|hostname|resolv\.conf|nsswitch\.conf"  # name resolution
    r"|localtime|os-release|profile|bash.*|ld\.so.*"  # the base system
    r"|ssh|sudoers.*|pam\.d|security"  # access
    r"|alternatives|init\.d|rc\.d|systemd|sysctl.*|(?:default|sysconfig)/haproxy"  # how programs start
    r")(?:/.*)?"
    r"|/(?:usr/)?s?bin/(?:haproxy|keepalived|rabbitmq[\w-]*|nginx|hostname)"  # the programs themselves
    r"|/(?:proc|sys|dev)/.*"
)
"""Matches ``/etc/passwd`` or ``/usr/sbin/haproxy``. These belong to the image or the run, whichever file names them."""
_STREAM_BLOCK = re.compile(r"^[ \t]*stream\s*\{", re.MULTILINE)
"""Matches ``stream {``. Without that block, nginx is only a web server."""


class Namesake(NamedTuple):
    """A file that has the name of one which a configuration refers to, but not its path."""

    key: str
    """Its path below the shared folder, or below the host's."""
    path: Path
    is_in_own_folder: bool


NamesakeChoice = Callable[[str, Path | None, Sequence[Namesake]], Path | None]
"""Chooses a host's file for a target, from the shared file at that path, if there is one, and its namesakes."""


class _MovedFile(NamedTuple):
    """A settings file in the folder, which the broker reads at ``target`` instead of the standard path."""

    target: str
    path: Path


class _CopyableFiles(Tree):
    """A host's files by their paths on the host, without those that must not get into a container.

    A configuration may mention ``/etc/passwd`` or the folder with all of the host's keys. The three look-ups of a
    ``Tree`` are therefore narrowed, so that following such a path finds nothing.
    """

    def __init__(self, layers: Sequence[Mapping[str, Path]]) -> None:
        super().__init__(layers)
        self._requested_scripts: set[Path] = set()
        self.has_namesakes = False
        """Whether a script or a certificate that was asked for has a namesake in another folder."""
        self.choose_namesake: NamesakeChoice | None = None

    def find_unfiltered(self, target: str) -> Path | None:
        """Return the file for an absolute path on the host, even if it is a part of the system."""
        return super().at(target)

    def add_layer(self, layer: Mapping[str, Path]) -> None:
        """Add files that take precedence over all others."""
        self.layers = [*self.layers, layer]

    def at(self, target: str) -> Path | None:
        """Return the file for an absolute path on the host, unless it is a part of the system.

        A script is also remembered, so that ``matching`` can tell which other scripts it calls.
        """
        if _SYSTEM_PATH.fullmatch(target):
            return None
        path = self.find_unfiltered(target)
        if namesakes := self._list_namesakes(target, path):
            self.has_namesakes = True
            if self.choose_namesake:
                path = self.choose_namesake(target, path, namesakes)
        if path and target.endswith(".sh"):
            self._requested_scripts.add(path)
        return path

    def _list_namesakes(self, target: str, at_target: Path | None) -> list[Namesake]:
        """List the scripts or certificates of this name in other folders, such as ``scripts/`` or ``tls/HOST/``."""
        name = PurePosixPath(target).name
        has_known_suffix = name.endswith(_SUFFIXES_FOUND_BY_NAME) and name != "definitions.json"
        if not has_known_suffix and not target.startswith(_FOLDERS_OF_OWN_SCRIPTS):
            return []
        shared_layer, own_layer, *_ = self.layers
        if at_target in own_layer.values():
            return []
        namesakes = []
        for layer in (shared_layer, own_layer):
            for key, path in layer.items():
                if not key.endswith(f"/{name}") or key.startswith("etc/") or path == at_target:
                    continue
                if has_known_suffix or (not is_backup(key) and read_head(path).startswith("#!")):
                    namesakes.append(Namesake(key, path, is_in_own_folder=layer is own_layer))
        return namesakes

    def below(self, target: str) -> dict[str, Path]:
        """Return the files of a folder on the host, unless it may hold much more than the program reads."""
        is_top_level = target.count("/") <= 1
        if is_top_level or _SYSTEM_PATH.fullmatch(target) or self._is_base_folder(target):
            return {}
        return super().below(target)

    def _is_base_folder(self, target: str) -> bool:
        """Return whether HAProxy only resolves names in the folder: ``crt-base`` may hold all of the host's keys."""
        haproxy_cfg = self.find_unfiltered(MAIN_FILES[HAPROXY_CFG])
        if haproxy_cfg is None:
            return False
        word_before_folder = rf"(?<!\S)(\S+)[ \t]+{re.escape(target)}/?(?!\S)"  # crt-base in "crt-base /etc/ssl/"
        keywords = re.findall(word_before_folder, read_head(haproxy_cfg))
        return bool(keywords) and all(keyword in _BASE_FOLDER_KEYWORDS for keyword in keywords)

    def matching(self, pattern: str) -> dict[str, Path]:
        """Return the files that match a pattern.

        ``*.sh`` matches only the scripts that are named in a script that ``at`` has returned, because a flat folder
        also holds installation scripts.
        """
        paths = super().matching(pattern)
        if not pattern.endswith("/*.sh"):
            return paths
        script_text = "".join(read_head(script) for script in self._requested_scripts)
        return {target: path for target, path in paths.items() if path.name in script_text}


class HostFiles:
    """Reads the files of one host, and adds the path of each to ``used``, so that the rest can be listed as ignored."""

    def __init__(self, layout: Layout, host: str, used: set[Path]) -> None:
        self._tree = _CopyableFiles(layout.build_layers(host))
        self._folder = layout.listing.folder
        self._used = used

    def select(
        self, role: str, hostname: str, variables: Mapping[str, str], fragments: Sequence[Path] = ()
    ) -> MemberFiles:
        """Return the files that a "broker" or a "balancer" reads. HAProxy is taken to load the ``fragments`` too."""
        if drop_ins := _place_among_drop_ins([*self._find_further_haproxy_files(variables), *fragments]):
            self._tree.add_layer(drop_ins)
        return self._read_files(role, strip_domain(hostname), {"HOSTNAME": hostname, **variables})

    def add_namesakes(self, role: str, files: MemberFiles, choose: NamesakeChoice) -> MemberFiles:
        """Return the result of ``select`` with the scripts and certificates that are kept in other folders."""
        if not self._tree.has_namesakes:
            return files
        self._tree.choose_namesake = choose
        return self._read_files(role, files.host or "", files.environment)

    def _read_files(self, role: str, short_name: str, environment: Mapping[str, str]) -> MemberFiles:
        files = self._collect(role, short_name, environment)
        moved_files = self._find_moved_settings(files, environment) if role == "broker" else {}
        if moved_files:  # collect again with these at their standard paths, to follow the references in them
            layer = {standard.removeprefix("/"): moved.path for standard, moved in moved_files.items()}
            self._tree.add_layer(layer)
            files = self._collect(role, short_name, environment)
        self._used.update(file.origin for file in files)
        self._use_collected_accounts()
        return MemberFiles(_apply_moves(files, moved_files), short_name, environment=environment)

    def _find_further_haproxy_files(self, variables: Mapping[str, str]) -> list[Path]:
        """Return the files that the package's options make HAProxy load."""
        words = [word for name in _HAPROXY_OPTIONS for word in variables.get(name, "").split()]
        paths: list[Path] = []
        for option, target in itertools.pairwise(words):
            if option != "-f" or target == MAIN_FILES[HAPROXY_CFG] or f"{target}/".startswith(f"{_HAPROXY_DROP_INS}/"):
                continue
            if file := self._tree.at(target):
                paths.append(file)
            else:
                with suppress(ValueError):  # the name of the folder is too broad as a pattern
                    in_folder = self._tree.matching(f"{target.rstrip('/')}/*.cfg")
                    paths += [in_folder[name] for name in sorted(in_folder)]
        return paths

    def _collect(self, role: str, host: str, environment: Mapping[str, str]) -> list[ConfigFile]:
        """Return the role's main files, and all that they refer to."""
        collector = Collector(
            self._tree, role, user_folder=self._folder, other_languages=_OTHER_LANGUAGES[role], environment=environment
        )
        return list(collector.collect(host).values())

    def _find_moved_settings(
        self, files: Sequence[ConfigFile], environment: Mapping[str, str]
    ) -> dict[str, _MovedFile]:
        """Return the files that rabbitmq-env.conf moves, by their standard paths (rabbit_env.erl)."""
        standard_stems = {"CONFIG_FILE": "/etc/rabbitmq/rabbitmq", "ADVANCED_CONFIG_FILE": "/etc/rabbitmq/advanced"}
        moved_files = {}
        for variable, standard_stem in standard_stems.items():
            stated, where = get_variable(variable, files, environment)
            is_standard = stated == standard_stem or stated.startswith(f"{standard_stem}.")
            if not stated or is_standard:
                continue
            moved = self._find_settings_file(stated)
            if moved is None:
                raise UserInputError(f"{variable} in {where}", stated, "a file in the folder", "add that file")
            moved_files[standard_stem + PurePosixPath(moved.target).suffix] = moved
        return moved_files

    def _find_settings_file(self, stated: str) -> _MovedFile | None:
        """Return the file that a variable names. RabbitMQ tries both suffixes if the name has none."""
        has_suffix = stated.endswith((".conf", ".config"))
        targets = [stated] if has_suffix else [f"{stated}.conf", f"{stated}.config"]
        for target in targets:
            if path := self._tree.at(target):
                return _MovedFile(target, path)
        return None

    def select_nginx(self) -> MemberFiles:
        """Return nginx's files if it proxies TCP streams."""
        nginx_conf = self._tree.at(MAIN_FILES[NGINX_CONF])
        if nginx_conf is None:
            return MemberFiles()
        paths = {**self._tree.below("/etc/nginx"), MAIN_FILES[NGINX_CONF]: nginx_conf}
        if not any(_STREAM_BLOCK.search(read_head(path)) for path in paths.values()):
            return MemberFiles()

        self._used.update(paths.values())
        files = [
            replace(read_file(path, target, self._folder), name=PurePosixPath(target).name)
            for target, path in paths.items()
        ]
        return MemberFiles(files)

    def read_system_file(self, *targets: str) -> ConfigFile | None:
        """Return the first of these files, which describe the host and are not copied."""
        for target in targets:
            if path := self._tree.find_unfiltered(target):
                self._used.add(path)
                return read_file(path, target, self._folder)
        return None

    def has_account(self, name: str, is_group: bool = False) -> bool | None:
        """Return whether the host has the user or the group, or None if the folder does not show that."""
        file = self.read_system_file(GROUP if is_group else PASSWD)
        if file is None:
            return None
        if name == SCRIPT_ACCOUNT and not is_group and not file.text.strip():
            return False  # the user has searched the host's file for this line, and found none
        return find_account(file.lines, name)

    def _use_collected_accounts(self) -> None:
        for target in (PASSWD, GROUP):
            path = self._tree.find_unfiltered(target)
            if path and is_collected(read_head(path).splitlines()):
                self._used.add(path)

    def read_haproxy_environment(self, hostname: str) -> UnitEnvironment:
        """Return the variables with which the host starts HAProxy."""
        return read_unit_environment(self._list_unit_paths(HAPROXY_UNIT), self.read_system_file, hostname)

    def read_keepalived_restart(self) -> str:
        return read_restart_policy(self._list_unit_paths(KEEPALIVED_UNIT), self.read_system_file)

    def _list_unit_paths(self, unit: str) -> list[str]:
        return [unit, *sorted(self._tree.matching(f"{unit}.d/*.conf"))]

    def read_sysctl_files(self) -> list[ConfigFile]:
        """Return the files with kernel settings, in the order in which they are applied."""
        drop_ins = sorted(self._tree.matching("/etc/sysctl.d/*.conf"))
        files = []
        for target in (*drop_ins, "/etc/sysctl.conf"):
            if file := self.read_system_file(target):
                files.append(file)
        return files


def _place_among_drop_ins(paths: Sequence[Path]) -> dict[str, Path]:
    """Return the files by names that make HAProxy load them in this order, after those that are there already."""
    folder = _HAPROXY_DROP_INS.removeprefix("/")
    return {f"{folder}/zz-{number:03}-{path.stem}.cfg": path for number, path in enumerate(paths)}


def _apply_moves(files: Sequence[ConfigFile], moved_files: Mapping[str, _MovedFile]) -> list[ConfigFile]:
    """Give each moved file its real path. If two files then share a path, the earlier one is kept."""
    files_by_target = {}
    for file in reversed(files):  # so that an earlier file overwrites a later one
        if file.target in moved_files:
            file = replace(file, target=moved_files[file.target].target)
        files_by_target[file.target] = file
    return list(reversed(files_by_target.values()))
