"""Generates what a container needs besides a server's files: the management plugin, and folders.

The checks read the management API. The folders are those that the configuration names, and that a package or an
operator has created on the server.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, find_file
from pytest_rmqha.formats.haproxy.parser import Section
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.plugins import require_management_plugin
from pytest_rmqha.formats.references import find_paths
from pytest_rmqha.importers.common.generated import PLUGINS_FILE, make_file, make_plugins_file
from pytest_rmqha.importers.compose.members.mounts import is_within
from pytest_rmqha.importers.servers.folder.main_files import MAIN_FILES

_EXISTING_FOLDERS = ("/", "/run", "/tmp", "/var", "/var/lib", "/var/log", "/var/tmp", "/etc", "/dev")  # noqa: S108
_BROKER_FOLDERS = ("/var/lib/rabbitmq", "/var/log/rabbitmq")
_BASE_FOLDER_KEYS = ("MNESIA_BASE", "LOG_BASE", "log.dir")
_CREATED_FOLDER_KEYS = (
    "MNESIA_DIR",
    "QUORUM_DIR",
    "STREAM_DIR",
    "PLUGINS_EXPAND_DIR",
    "raft.data_dir",
    "raft.wal_data_dir",
    "ra.data_dir",
    "ra.wal_data_dir",
    "osiris.data_dir",
)
"""The variables and settings for the folders that a broker creates, and may remove again."""
_CREATED_FILE_KEYS = ("PID_FILE", "FEATURE_FLAGS_FILE")
_LOG_FILE_KEY = re.compile(r"log\.(?:\w+\.)?file")
"""Matches ``log.file`` and ``log.connection.file``."""
_WORLD_READABLE = 0o755
_WORLD_WRITABLE = 0o777

_VAR_RUN = re.compile(r"^/var/run\b")
"""Matches the start of ``/var/run/haproxy``. In the images, /var/run is a link to /run."""
_WRITTEN_PATH = re.compile(r"/(?:run|tmp|var/(?:run|log|lib|tmp))/|.*\.log$")
"""Matches ``/var/run/keepalived/state`` and ``/data/logs/check.log``."""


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
    """Return the folders that HAProxy needs to start."""
    folders = []
    for section in sections:
        for line in section.lines:
            match line.words:
                case ["chroot", path, *_]:
                    folders.append(PurePosixPath(path))
                case ["pidfile" | "bind", path, *_] | ["stats", "socket", path, *_]:
                    folders.append(PurePosixPath(path.removeprefix("unix@")).parent)
    return _make_folders(folders, _WORLD_READABLE)


def list_script_folders(files: Sequence[ConfigFile], existing: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return the folders in which keepalived's scripts keep logs and state. Any user may write to them."""
    folders = []
    for file in files:
        if file.is_script:
            paths = [path for path in find_paths(file.bare_text) if _WRITTEN_PATH.match(path)]
            folders += [PurePosixPath(path).parent for path in paths]

    # keepalived refuses to run a script below a folder to which any user may write.
    targets = [file.target for file in (*files, *existing)]
    candidates = _make_folders(folders, _WORLD_WRITABLE)
    return [folder for folder in candidates if not any(target.startswith(folder.target) for target in targets)]


def list_broker_folders(files: MemberFiles) -> Iterator[ConfigFile]:
    """Return the folders for data and logs that the settings name. The broker's user must be able to write to them."""
    values = {key: setting.value for key, setting in read_settings(files).values.items()}
    for variable in filter(str.isupper, (*_BASE_FOLDER_KEYS, *_CREATED_FOLDER_KEYS, *_CREATED_FILE_KEYS)):
        values[variable], _ = get_variable(variable, files, files.environment)

    folders = [PurePosixPath(values.get(key, "")) for key in _BASE_FOLDER_KEYS]
    for key in _CREATED_FOLDER_KEYS:
        folder = PurePosixPath(values.get(key, ""))
        folders.append(folder if str(folder.parent) in _EXISTING_FOLDERS else folder.parent)
    for key, value in values.items():
        if key in _CREATED_FILE_KEYS or _LOG_FILE_KEY.fullmatch(key):
            folders.append(PurePosixPath(value).parent)

    # The broker creates what is below a folder that it may write to. Here, the folders in between would be root's.
    writable = [folder for folder in folders if folder.is_absolute() and str(folder) not in _EXISTING_FOLDERS]
    folders = [folder for folder in writable if not any(other in folder.parents for other in writable)]
    return _make_folders([folder for folder in folders if not is_within(folder, _BROKER_FOLDERS)], _WORLD_WRITABLE)


def _make_folders(folders: Sequence[PurePosixPath], mode: int) -> Iterator[ConfigFile]:
    targets = [_VAR_RUN.sub("/run", str(folder)) for folder in folders if folder.is_absolute()]
    for target in dict.fromkeys(targets):
        if target not in _EXISTING_FOLDERS and "$" not in target:
            yield make_file(f"{target}/", "", mode)
