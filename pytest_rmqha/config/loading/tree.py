"""Maps the files of a configuration folder to paths in a container.

A file matches any container path that ends with its relative path, and the longest match wins. For example, ``a.pem``,
``certs/a.pem`` and ``haproxy/certs/a.pem`` all match ``/etc/haproxy/certs/a.pem``.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.source.config_file import TARGETS
from pytest_rmqha.config.source.patterns import WILDCARD, expand_braces, matches
from pytest_rmqha.errors import UserInputError

MAX_FILES = 2000
MAX_DEPTH = 8
TOPOLOGY_FILE = "topology.json"
"""Queues, exchanges and bindings that are imported once the cluster has formed; no member reads it."""
PROGRAM_FOLDERS = frozenset(str(PurePosixPath(path).parent) for known in TARGETS.values() for path in known.values())
"""The programs' configuration folders. A pattern matches top-level files only if it is in one of these."""
_NEVER_BY_PATTERN = {TOPOLOGY_FILE, *(name for known in TARGETS.values() for name in known)}


def list_files(folder: Path) -> dict[str, Path]:
    """Return the non-hidden files by relative path, including broken links, which are reported when they are read.

    Raise UserInputError if the folder is too large or too deep, as with a link loop.
    """
    paths = itertools.islice(_walk(folder, folder, 1), MAX_FILES + 1) if folder.is_dir() else ()
    found = {path.relative_to(folder).as_posix(): path for path in paths}
    if len(found) > MAX_FILES:
        raise _make_error(folder, f"more than {MAX_FILES} files")
    return found


def _walk(top: Path, place: Path, depth: int) -> Iterator[Path]:
    if depth > MAX_DEPTH:
        raise _make_error(top, f"sub-folders more than {MAX_DEPTH} levels deep: {place.relative_to(top)}")
    for path in sorted(place.iterdir()):
        if path.name.startswith("."):
            continue
        if path.is_dir():
            yield from _walk(top, path, depth + 1)
        elif path.is_file() or (path.is_symlink() and not path.exists()):
            yield path


def _make_error(folder: Path, why: str) -> UserInputError:
    remedy = "name a folder that holds only the configuration and has no link loops"
    return UserInputError("configuration folder", f"{folder} with {why}", "only configuration files", remedy)


class Tree:
    """The layers of files available to one member, each keyed by relative path. A later layer wins."""

    def __init__(self, layers: Sequence[Mapping[str, Path]]) -> None:
        self.layers = layers

    @cached_property
    def _folders(self) -> Collection[str]:
        names = (name for layer in self.layers for name in layer)
        return {parent.as_posix() for name in names for parent in PurePosixPath(name).parents[:-1]}

    def at(self, target: str) -> Path | None:
        """Return the file for an absolute container path."""
        ends = _list_suffixes(target)
        return next((layer[end] for layer in reversed(self.layers) for end in ends if end in layer), None)

    def below(self, target: str) -> dict[str, Path]:
        """Return the files of the folder at an absolute container path, by container path."""
        found: dict[str, Path] = {}
        if target in PROGRAM_FOLDERS:
            ends = _list_suffixes(target)
        else:  # a folder named rabbitmq matches /etc/rabbitmq, but not /var/log/rabbitmq
            ends = [end for end in _list_suffixes(target) if f"/etc/{end}" not in PROGRAM_FOLDERS]
        for end in (end for end in reversed(ends) if end in self._folders):
            for layer in self.layers:
                inside = {name: path for name, path in layer.items() if name.startswith(f"{end}/")}
                found |= {f"{target.rstrip('/')}/{name.removeprefix(end + '/')}": path for name, path in inside.items()}
        return found

    def matching(self, pattern: str) -> dict[str, Path]:
        """Return the files that match an absolute pattern, by container path. Raise ValueError if it is too broad."""
        found: dict[str, Path] = {}
        for one in expand_braces(pattern):
            parts = PurePosixPath(one).parts
            fixed = next((at for at, part in enumerate(parts) if WILDCARD.search(part)), len(parts) - 1)
            before, open_parts = str(PurePosixPath(*parts[:fixed])), len(parts) - fixed
            ends = {*_list_suffixes(before), *([""] if before in PROGRAM_FOLDERS else [])}
            for layer in self.layers:
                for name, path in sorted(layer.items(), key=lambda item: item[0].count("/")):
                    names = PurePosixPath(name).parts
                    end, rest = "/".join(names[:-open_parts]), "/".join(names[-open_parts:])
                    if end in ends and (end or name not in _NEVER_BY_PATTERN) and matches(f"{before}/{rest}", one):
                        found[f"{before}/{rest}"] = path
        return found


def _list_suffixes(target: str) -> list[str]:
    """Return the suffixes of a path: ``a/b/c``, ``b/c`` and ``c`` for ``/a/b/c``."""
    parts = target.strip("/").split("/")
    return ["/".join(parts[at:]) for at in range(len(parts))]
