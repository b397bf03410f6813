"""Works out which files a broker's container finds in its volumes."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.kubernetes.pod.workload import BrokerWorkload
from pytest_rmqha.importers.kubernetes.resources.references import CONFIG_MAP, SECRET, References
from pytest_rmqha.importers.kubernetes.resources.values import Value

EXECUTABLE = 0o100
SETTINGS_ENDINGS = ("/rabbitmq", "/conf.d", ".conf", ".config", ".json")
"""The endings of the paths to which a pod copies settings or definitions."""
_OCTAL_MODE = re.compile(r"0o[0-7]+")
"""Matches ``0o755``, which PyYAML takes for text."""
_ROOT_FILE_SYSTEM = ""
"""The name of the volume that stands for the rest of the broker's container."""


@dataclass(frozen=True)
class VolumeMount:
    """A volume, or its entry ``sub_path``, at a path of a container."""

    volume: str
    path: PurePosixPath
    sub_path: PurePosixPath
    value: Value


def list_mounts(container: Value) -> list[VolumeMount]:
    """Return the mounts, the outermost first."""
    mounts = []
    for value in container["volumeMounts"].items:
        path = posixpath.normpath(posixpath.join("/", value["mountPath"].require_text()))
        sub_path = PurePosixPath(value["subPath"].text)
        mounts.append(VolumeMount(value["name"].require_text(), PurePosixPath(path), sub_path, value))
    return sorted(mounts, key=lambda mount: len(mount.path.parts))


def find_mount(container: Value, path: PurePosixPath) -> VolumeMount | None:
    """Return the innermost mount around a path."""
    around = [mount for mount in list_mounts(container) if path.is_relative_to(mount.path)]
    return around[-1] if around else None


class Volumes:
    """The files in a pod's volumes. The volumes of ConfigMaps and Secrets are read when they are first needed."""

    def __init__(self, workload: BrokerWorkload, references: References) -> None:
        self._workload = workload
        self._references = references
        self._files: dict[str, dict[PurePosixPath, ConfigFile]] = {_ROOT_FILE_SYSTEM: {}}
        self.missing_secrets: dict[str, Value] = {}
        """The name of each Secret that is not in the folder, by its volume."""

    def add_image_files(self, files: Mapping[PurePosixPath, ConfigFile]) -> None:
        """Add the files of the broker's image. A volume hides them."""
        self._files[_ROOT_FILE_SYSTEM].update(files)

    def list_visible(self, container: Value) -> dict[PurePosixPath, ConfigFile]:
        """Return the files that a container sees, by their paths in it."""
        visible = dict(self._files[_ROOT_FILE_SYSTEM]) if container is self._workload.container else {}
        for mount in list_mounts(container):
            visible = {path: file for path, file in visible.items() if not path.is_relative_to(mount.path)}
            for path, file in self._read_volume(mount.volume).items():
                if path.is_relative_to(mount.sub_path):
                    visible[mount.path / path.relative_to(mount.sub_path)] = file
        return {path: replace(file, name=path.name, target=str(path)) for path, file in visible.items()}

    def copy(self, container: Value, source: str, destination: str) -> bool:
        """Do what ``cp -r`` does in a container, and return whether the source is known. It may have wildcards."""
        pattern = PurePosixPath(posixpath.normpath(source))
        copies_content = source.endswith("/.")
        keeps_name = not copies_content and ("*" in source or self._is_folder(container, destination))
        is_known = False
        for path, file in self.list_visible(container).items():
            matched = PurePosixPath(*path.parts[: len(pattern.parts)])
            if matched.match(str(pattern)):
                root = matched.parent if keeps_name else matched
                self.write(container, PurePosixPath(destination, path.relative_to(root)), file)
                is_known = True

        mount = find_mount(container, pattern)
        if mount is not None and mount.volume in self.missing_secrets:
            if destination.rstrip("/").endswith(SETTINGS_ENDINGS):
                raise self._references.explain_missing(SECRET, self.missing_secrets[mount.volume])
            return True  # certificates, which the run generates
        return is_known

    def _list_needed_keys(self, volume: Value, source: Value) -> list[str]:
        if source["items"]:
            return [entry["key"].text for entry in source["items"].items]
        mounts = [mount for mount in list_mounts(self._workload.container) if mount.volume == volume["name"].text]
        return [mount.sub_path.name for mount in mounts if mount.sub_path.name]

    def _is_folder(self, container: Value, path: str) -> bool:
        folders = {"/etc/rabbitmq", "/etc/rabbitmq/conf.d", *(str(mount.path) for mount in list_mounts(container))}
        return path.endswith("/") or posixpath.normpath(path) in folders

    def write(self, container: Value, path: PurePosixPath, file: ConfigFile) -> None:
        if mount := find_mount(container, path):
            self._read_volume(mount.volume)[mount.sub_path / path.relative_to(mount.path)] = file
        elif container is self._workload.container:
            self._files[_ROOT_FILE_SYSTEM][path] = file

    def _read_volume(self, name: str) -> dict[PurePosixPath, ConfigFile]:
        if name not in self._files:
            volume = self._workload.find_volume(name)
            self._files[name] = dict(self._list_files(volume)) if volume else {}
        return self._files[name]

    def _list_files(self, volume: Value) -> Iterator[tuple[PurePosixPath, ConfigFile]]:
        for holder in (volume, *volume["projected"]["sources"].items):
            for kind, source in ((CONFIG_MAP, holder["configMap"]), (SECRET, holder["secret"])):
                if source:
                    yield from self._project(volume, kind, source)

    def _project(self, volume: Value, kind: str, source: Value) -> Iterator[tuple[PurePosixPath, ConfigFile]]:
        """Yield the keys of a ConfigMap or a Secret as files."""
        name = source["secretName"] or source["name"]
        items = self._references.find(kind, name)
        if items is None:
            if source["optional"].is_true:
                self._references.notes.assume(f"The optional {kind} {name.text} does not exist.")
            elif kind == CONFIG_MAP:
                raise self._references.explain_missing(kind, name, self._list_needed_keys(volume, source))
            else:
                self.missing_secrets[volume["name"].text] = name
            return

        default_mode = _read_mode(source["defaultMode"] or volume["projected"]["defaultMode"], 0o644)
        if not source["items"]:
            for key, item in items.items():
                yield _read_path(key, item.value), item.extract(key, default_mode)
        for entry in source["items"].items:
            key = entry["key"].text
            if key not in items:
                remedy = entry["key"].advise_spelling(items, self._references.manifests.folder)
                raise entry["key"].reject(f"a key of the {kind} {name.text}, or the pod cannot start", remedy)
            path = _read_path(entry["path"].require_text(), entry["path"])
            yield path, items[key].extract(str(path), _read_mode(entry["mode"], default_mode))


def _read_path(text: str, value: Value) -> PurePosixPath:
    path = PurePosixPath(text)
    if path.is_absolute() or ".." in path.parts or not path.name:
        raise value.reject("a relative path without '..'")
    return path


def _read_mode(value: Value, default: int) -> int:
    """Return the mode of a copied file. Only the executable bit carries over, because the owner differs."""
    mode = int(value.text, 8) if _OCTAL_MODE.fullmatch(value.text) else value.read_integer(default)
    return 0o755 if mode & EXECUTABLE else 0o644
