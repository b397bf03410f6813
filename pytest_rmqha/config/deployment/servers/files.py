"""Selects the files that a host's programs read, and generates the few that a run needs besides."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha.config.deployment.discovery import strip_domain
from pytest_rmqha.config.deployment.generated import PLUGINS_FILE, make_file, make_plugins_file
from pytest_rmqha.config.deployment.listing import read_head
from pytest_rmqha.config.deployment.manual_setup import is_export
from pytest_rmqha.config.deployment.servers.layout import HAPROXY_CFG, MAIN_FILES, NGINX_CONF, Layout
from pytest_rmqha.config.haproxy.parser import Section
from pytest_rmqha.config.loading.member_files import Collector
from pytest_rmqha.config.loading.origin import find_boot_definitions
from pytest_rmqha.config.loading.tree import Tree
from pytest_rmqha.config.rabbitmq.broker_environment import get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.definitions import parse_definitions
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.rabbitmq.plugins import require_management_plugin
from pytest_rmqha.config.source.config_file import ConfigFile, Export, MemberFiles, find_file, read_file
from pytest_rmqha.errors import UserInputError

NONLOCAL_BIND = "net.ipv4.ip_nonlocal_bind"
_SUFFIXES_FOUND_BY_NAME = (".sh", ".py", ".pem", ".crt", ".key", ".json")
_BASE_FOLDER_KEYWORDS = ("ca-base", "crt-base", "key-base", "chroot")
_EXISTING_FOLDERS = ("/", "/run", "/tmp", "/var", "/var/lib", "/var/log", "/var/tmp", "/etc", "/dev")  # noqa: S108
_BROKER_FOLDERS = ("/var/lib/rabbitmq", "/var/log/rabbitmq")
_WORLD_READABLE = 0o755
_WORLD_WRITABLE = 0o777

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
_NONLOCAL_BIND_LINE = re.compile(r"^[ \t-]*net[./]ipv4[./]ip_nonlocal_bind\s*=\s*(\d)", re.MULTILINE)
"""Captures the value in ``net.ipv4.ip_nonlocal_bind = 1``, which lets a standby HAProxy bind the VIP."""
_STREAM_BLOCK = re.compile(r"^[ \t]*stream\s*\{", re.MULTILINE)
"""Matches ``stream {``. Without that block, nginx is only a web server."""
_VAR_RUN = re.compile(r"^/var/run\b")
"""Matches the start of ``/var/run/haproxy``. In the images, /var/run is a link to /run."""
_VERSION_NUMBER = re.compile(r"\d+\.\d+(?:\.\d+)?")
"""Matches the start of ``4.1.0-rc.1``, without the suffix of a pre-release or a custom build."""


class _MovedFile(NamedTuple):
    """A settings file in the folder, which the broker reads at ``target`` instead of the standard path."""

    target: str
    path: Path


class HostFiles(Tree):
    """The files that are available to one host. ``used`` collects those that were read.

    A ``Collector`` follows the paths in a configuration through ``at``, ``below`` and ``matching``. They are narrowed
    here, because a copy of ``/etc`` holds much that must not get into a container. ``super().at`` sees every file.
    """

    def __init__(self, layout: Layout, host: str, used: set[Path]) -> None:
        super().__init__(layout.build_layers(host))
        self.folder = layout.listing.folder
        self.used = used
        self._requested_scripts: set[Path] = set()

    def at(self, target: str) -> Path | None:
        """Return the file for an absolute path on the host, unless it is a part of the system.

        A script is also remembered, so that ``matching`` can tell which other scripts it calls.
        """
        if _SYSTEM_PATH.fullmatch(target):
            return None
        name = PurePosixPath(target).name
        path = super().at(target) or self._find_by_name(name)
        if path and name.endswith(".sh"):
            self._requested_scripts.add(path)
        return path

    def _find_by_name(self, name: str) -> Path | None:
        """Find a script or a certificate that is kept in another folder, such as ``scripts/``."""
        if not name.endswith(_SUFFIXES_FOUND_BY_NAME) or name == "definitions.json":
            return None
        for layer in reversed(self.layers):
            paths = [path for key, path in layer.items() if key.endswith(f"/{name}") and not key.startswith("etc/")]
            if len(paths) == 1:
                return paths[0]
        return None

    def below(self, target: str) -> dict[str, Path]:
        """Return the files of a folder on the host, unless it may hold much more than the program reads."""
        is_top_level = target.count("/") <= 1
        if is_top_level or _SYSTEM_PATH.fullmatch(target) or self._is_base_folder(target):
            return {}
        return super().below(target)

    def _is_base_folder(self, target: str) -> bool:
        """Return whether HAProxy only resolves names in the folder: ``crt-base`` may hold all of the host's keys."""
        haproxy_cfg = super().at(MAIN_FILES[HAPROXY_CFG])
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

    def select(self, role: str, hostname: str, variables: Mapping[str, str]) -> MemberFiles:
        """Return the files that a "broker" or a "balancer" reads."""
        short_name = strip_domain(hostname)
        environment = {"HOSTNAME": hostname, **variables}
        files = self._collect(role, short_name, environment)

        moved_files = self._find_moved_settings(files, environment) if role == "broker" else {}
        if moved_files:  # collect again with these at their standard paths, to follow the references in them
            layer = {standard.removeprefix("/"): moved.path for standard, moved in moved_files.items()}
            self.layers = [*self.layers, layer]
            files = self._collect(role, short_name, environment)
        self.used.update(file.origin for file in files)
        return MemberFiles(_apply_moves(files, moved_files), short_name, environment=environment)

    def _collect(self, role: str, host: str, environment: Mapping[str, str]) -> list[ConfigFile]:
        other_programs = {"keepalived", "unclear"} if role == "broker" else {"rabbitmq"}
        collector = Collector(self, role, self.folder, other_programs, environment)
        return list(collector.files(host).values())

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
            if path := self.at(target):
                return _MovedFile(target, path)
        return None

    def select_nginx(self) -> MemberFiles:
        """Return nginx's files if it proxies TCP streams."""
        nginx_conf = self.at(MAIN_FILES[NGINX_CONF])
        if nginx_conf is None:
            return MemberFiles()
        paths = {**self.below("/etc/nginx"), MAIN_FILES[NGINX_CONF]: nginx_conf}
        if not any(_STREAM_BLOCK.search(read_head(path)) for path in paths.values()):
            return MemberFiles()

        self.used.update(paths.values())
        files = [replace(read_file(path, target), name=PurePosixPath(target).name) for target, path in paths.items()]
        return MemberFiles(files)

    def read_system_file(self, *targets: str) -> ConfigFile | None:
        """Return the first of these files, which describe the host and are not copied."""
        for target in targets:
            if path := super().at(target):
                self.used.add(path)
                return read_file(path, target)
        return None

    def read_haproxy_variables(self) -> dict[str, str]:
        """Return the variables that the packages of Debian and Red Hat pass to HAProxy."""
        file = self.read_system_file("/etc/default/haproxy", "/etc/sysconfig/haproxy")
        if file is None:
            return {}
        # The parser of rabbitmq-env.conf reads any shell assignments, but selects its file by name.
        assignments = read_env_conf([replace(file, name="rabbitmq-env.conf")], {}).last
        return {name: assignment.value for name, assignment in assignments.items()}

    def read_sysctl_files(self) -> list[ConfigFile]:
        """Return the files with kernel settings, in the order in which they are applied."""
        drop_ins = sorted(self.matching("/etc/sysctl.d/*.conf"))
        files = []
        for target in (*drop_ins, "/etc/sysctl.conf"):
            if file := self.read_system_file(target):
                files.append(file)
        return files


def read_nonlocal_bind(sysctl_files: Sequence[ConfigFile]) -> str | None:
    """Return the last value that the files give to ``ip_nonlocal_bind``, if any."""
    values: list[str] = []
    for file in sysctl_files:
        values += _NONLOCAL_BIND_LINE.findall(file.text)
    return values[-1] if values else None


def _apply_moves(files: Sequence[ConfigFile], moved_files: Mapping[str, _MovedFile]) -> list[ConfigFile]:
    """Give each moved file its real path. If two files then share a path, the earlier one is kept."""
    files_by_target = {}
    for file in reversed(files):  # so that an earlier file overwrites a later one
        if file.target in moved_files:
            file = replace(file, target=moved_files[file.target].target)
        files_by_target[file.target] = file
    return list(reversed(files_by_target.values()))


class ManagementSetup(NamedTuple):
    """All files of a broker with the management plugin, and the variables that make it read them."""

    files: list[ConfigFile]
    variables: dict[str, str]


def add_management_plugin(files: Sequence[ConfigFile]) -> ManagementSetup | None:
    """Return the files and the variables that enable the management plugin, or None if it is enabled."""
    plugin_list, _ = get_variable("ENABLED_PLUGINS", files, {})
    if plugin_list:  # this overrides any file
        require_management_plugin(files)
        return None

    original = find_file(files, PLUGINS_FILE)
    stated_target, _ = get_variable("ENABLED_PLUGINS_FILE", files, {})
    variables = {}
    if stated_target:
        target = stated_target
    elif original:
        target = f"/run/rmqha/{PLUGINS_FILE}"
        variables["RABBITMQ_ENABLED_PLUGINS_FILE"] = target
    else:
        target = MAIN_FILES[PLUGINS_FILE]

    generated = make_plugins_file(target, original)
    if generated is None:
        return None
    other_files = [file for file in files if file.name != PLUGINS_FILE]
    return ManagementSetup([*other_files, generated], variables)


def list_haproxy_folders(sections: Sequence[Section]) -> Iterator[ConfigFile]:
    """Return the folders that HAProxy needs to start. On a server, a package or an operator creates them."""
    folders = []
    for section in sections:
        for _, _, words in section.lines:
            match words:
                case ["chroot", path, *_]:
                    folders.append(PurePosixPath(path))
                case ["pidfile" | "bind", path, *_] | ["stats", "socket", path, *_]:
                    folders.append(PurePosixPath(path.removeprefix("unix@")).parent)
    return _make_folders(folders, _WORLD_READABLE)


def list_broker_folders(files: MemberFiles) -> Iterator[ConfigFile]:
    """Return the folders for data and logs that the settings name. The broker's user must be able to write to them."""
    values = {key: setting.value for key, setting in read_settings(files).values.items()}
    for variable in ("MNESIA_BASE", "MNESIA_DIR", "LOG_BASE", "PID_FILE"):
        values[variable], _ = get_variable(variable, files, files.environment)

    folders = [PurePosixPath(values.get(key, "")) for key in ("MNESIA_BASE", "LOG_BASE", "log.dir")]
    folders += [PurePosixPath(values.get(key, "")).parent for key in ("MNESIA_DIR", "PID_FILE", "log.file")]
    return _make_folders([folder for folder in folders if not _is_owned_by_broker(folder)], _WORLD_WRITABLE)


def _is_owned_by_broker(folder: PurePosixPath) -> bool:
    return any(folder.is_relative_to(broker_folder) for broker_folder in _BROKER_FOLDERS)


def _make_folders(folders: Sequence[PurePosixPath], mode: int) -> Iterator[ConfigFile]:
    targets = [_VAR_RUN.sub("/run", str(folder)) for folder in folders if folder.is_absolute()]
    for target in dict.fromkeys(targets):
        if target not in _EXISTING_FOLDERS and "$" not in target:
            yield make_file(f"{target}/", "", mode)


def find_export(layout: Layout, stated: str, brokers: Sequence[Sequence[ConfigFile]]) -> tuple[Export | None, str]:
    """Return the definitions that no setting loads at boot, and the RabbitMQ version that any definitions state."""
    loaded_files = [file for files in brokers for file in find_boot_definitions(files)]
    loaded_contents = {file.content for file in loaded_files}
    exports = [file for file in _read_exports(layout, stated) if file.content not in loaded_contents]
    if len(exports) > 1:
        names = sorted(str(file.origin.relative_to(layout.listing.folder)) for file in exports)
        remedy = "name it in rmqha.yaml, as definitions: FILE"
        raise UserInputError("definitions exports", ", ".join(names), "one", remedy)
    if not exports:
        return None, _find_first_version(loaded_files)

    [file] = exports
    export = Export(name=file.name, origin=file.origin, target="", content=file.content, mode=file.mode)
    try:
        exported_version = _read_version(file)
    except (ValueError, RecursionError):
        raise UserInputError(str(file.origin), "invalid JSON", "a definitions export", "export it again") from None
    loaded_version = _find_first_version(loaded_files)
    return export, exported_version or loaded_version


def _find_first_version(files: Sequence[ConfigFile]) -> str:
    """Return the first version that any of the definitions state, or ""."""
    versions = []
    for file in files:
        with contextlib.suppress(ValueError, RecursionError):  # the lints report these files
            if version := _read_version(file):
                versions.append(version)
    return versions[0] if versions else ""


def _read_exports(layout: Layout, stated: str) -> list[ConfigFile]:
    """Return the stated export, or else all in the folder. Of identical ones, only the first is returned."""
    if stated:
        return [read_file(layout.listing.folder / stated, "")]
    files_by_content = {}
    for path in reversed(layout.list_loose_files().values()):
        if path.suffix not in (".pem", ".key") and is_export(path):
            file = read_file(path, "")
            files_by_content[file.content] = file
    return list(files_by_content.values())


def _read_version(file: ConfigFile) -> str:
    """Return the version of the broker that exported the definitions, or ""."""
    definitions = parse_definitions(file)
    if not isinstance(definitions, dict):
        return ""
    version = definitions.get("rabbitmq_version") or definitions.get("rabbit_version")
    number = _VERSION_NUMBER.match(str(version))
    return number[0] if number else ""
