"""Maps the files of a configuration folder to paths in a container.

A file matches any container path that ends with its relative path, and the longest match wins. For example, ``a.pem``,
``certs/a.pem`` and ``haproxy/certs/a.pem`` all match ``/etc/haproxy/certs/a.pem``.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property, lru_cache
from pathlib import Path, PurePosixPath

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS
from pytest_rmqha.formats.patterns import WILDCARD, expand_braces, matches

MAX_FILES = 2000
MAX_DEPTH = 8
TOPOLOGY_FILE = "topology.json"
"""Queues, exchanges and bindings that are imported once the cluster has formed; no member reads it."""
_MAIN_TARGETS = {**BROKER_TARGETS, **BALANCER_TARGETS}
PROGRAM_FOLDERS = frozenset(str(PurePosixPath(target).parent) for target in _MAIN_TARGETS.values())
"""The programs' configuration folders. A pattern matches top-level files only if it is in one of these."""
_NEVER_BY_PATTERN = {TOPOLOGY_FILE, *_MAIN_TARGETS}
"""Top-level files that have a place of their own, so that ``include *.conf`` does not pick them up."""


def list_files(folder: Path) -> dict[str, Path]:
    """Return the non-hidden files by relative path, including broken links, which are reported when they are read.

    Raise UserInputError if the folder is too large or too deep, as with a link loop.
    """
    if not folder.is_dir():
        return {}
    files = {}
    for name, path in _walk(folder, folder, parents=()):
        files[name] = path
        if len(files) > MAX_FILES:
            raise _make_error(folder, f"more than {MAX_FILES} files")
    return files


def select_subfolder(files: Mapping[str, Path], subfolder: str) -> dict[str, Path]:
    """Return the files below a sub-folder, by their path relative to it."""
    prefix = f"{subfolder}/"
    return {name.removeprefix(prefix): path for name, path in files.items() if name.startswith(prefix)}


def _walk(top: Path, place: Path, parents: tuple[str, ...]) -> Iterator[tuple[str, Path]]:
    """Yield the relative and the whole path of each file. ``parents`` are the names that lead from top to place."""
    if len(parents) >= MAX_DEPTH:
        raise _make_error(top, f"sub-folders more than {MAX_DEPTH} levels deep: {place.relative_to(top)}")
    for path in sorted(place.iterdir(), key=lambda path: path.name):
        if path.name.startswith("."):
            continue
        names = (*parents, path.name)
        if path.is_dir():
            yield from _walk(top, path, names)
        elif path.is_file() or (path.is_symlink() and not path.exists()):
            yield "/".join(names), path


def _make_error(folder: Path, why: str) -> UserInputError:
    remedy = "name a folder that holds only the configuration and has no link loops"
    return UserInputError("configuration folder", f"{folder} with {why}", "only configuration files", remedy)


class Tree:
    """The layers of files available to one member, each keyed by relative path. A later layer wins."""

    def __init__(self, layers: Sequence[Mapping[str, Path]]) -> None:
        self.layers = layers

    @cached_property
    def _folders(self) -> Collection[str]:
        """Return the relative path of every sub-folder in any layer."""
        folders: set[str] = set()
        for layer in self.layers:
            for name in layer:
                parts = name.split("/")
                folders.update("/".join(parts[:end]) for end in range(1, len(parts)))
        return folders

    def at(self, target: str) -> Path | None:
        """Return the file for an absolute container path."""
        suffixes = _list_suffixes(target)
        for layer in reversed(self.layers):
            for suffix in suffixes:
                if suffix in layer:
                    return layer[suffix]
        return None

    def below(self, target: str) -> dict[str, Path]:
        """Return the files of the folder at an absolute container path, by container path."""
        suffixes = _list_suffixes(target)
        if target not in PROGRAM_FOLDERS:  # a folder named rabbitmq matches /etc/rabbitmq, but not /var/log/rabbitmq
            suffixes = [suffix for suffix in suffixes if f"/etc/{suffix}" not in PROGRAM_FOLDERS]
        subfolders = [suffix for suffix in suffixes if suffix in self._folders]

        base = target.rstrip("/")
        files = {}
        for subfolder in reversed(subfolders):  # the longest match comes last, and wins
            for layer in self.layers:
                for name, path in select_subfolder(layer, subfolder).items():
                    files[f"{base}/{name}"] = path
        return files

    def matching(self, pattern: str) -> dict[str, Path]:
        """Return the files that match an absolute pattern, by container path. Raise ValueError if it is too broad."""
        files: dict[str, Path] = {}
        for alternative in expand_braces(pattern):
            files.update(self._match_without_braces(alternative))
        return files

    def _match_without_braces(self, pattern: str) -> Iterator[tuple[str, Path]]:
        """Yield the container path and the file of each match, the winning ones last."""
        base, depth = _split_pattern(pattern)
        subfolders = set(_list_suffixes(base))
        if base in PROGRAM_FOLDERS:
            subfolders.add("")  # the top level

        for layer in self.layers:
            for name in sorted(layer, key=lambda name: name.count("/")):
                # For /etc/rabbitmq/conf.d/*.conf, the file conf.d/a.conf splits into "conf.d" and "a.conf".
                parts = name.split("/")
                subfolder = "/".join(parts[:-depth])
                target = "/".join((base, *parts[-depth:]))
                is_eligible = subfolder in subfolders and name not in _NEVER_BY_PATTERN
                if is_eligible and matches(target, pattern):
                    yield target, layer[name]


@lru_cache(maxsize=256)
def _split_pattern(pattern: str) -> tuple[str, int]:
    """Return the folder before the first wildcard and the number of levels below it: ("/a", 2) for ``/a/*/c``."""
    parts = PurePosixPath(pattern).parts
    fixed_parts = list(itertools.takewhile(lambda part: not WILDCARD.search(part), parts[:-1]))
    return str(PurePosixPath(*fixed_parts)), len(parts) - len(fixed_parts)


def _list_suffixes(target: str) -> list[str]:
    """Return the suffixes of a path: ``a/b/c``, ``b/c`` and ``c`` for ``/a/b/c``."""
    parts = target.strip("/").split("/")
    return ["/".join(parts[start:]) for start in range(len(parts))]
