"""Where the files of a configuration folder stand in a container.

One rule: a file stands at a path that ends with its own path in the folder. So ``certs/a.pem``, ``haproxy/certs/a.pem`` and
``a.pem`` are each found for ``/etc/haproxy/certs/a.pem``. The longest is the one that is meant.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.source.config_file import TARGETS
from pytest_rmqha.config.source.patterns import WILD, matches, without_braces
from pytest_rmqha.errors import UserInputError

MOST_FILES = 2000
DEEPEST = 8
TOPOLOGY_FILE = "topology.json"
"""Queues, exchanges and bindings that are imported once the cluster has formed; no member reads it."""
OWN_PLACES = frozenset(str(PurePosixPath(path).parent) for known in TARGETS.values() for path in known.values())
"""What stands at the top of a folder stands there: a pattern for one of these finds it, and for another place does not."""
_NEVER_BY_PATTERN = {TOPOLOGY_FILE, *(name for known in TARGETS.values() for name in known)}


def files_below(folder: Path) -> dict[str, Path]:
    """Path within the folder -> file, without hidden ones. A link to nothing is one of them: reading it says so.

    UserInputError for a folder that is too large to be somebody's configuration, or that leads back into itself.
    """
    found: dict[str, Path] = {}
    if folder.is_dir():
        for path in itertools.islice(_walk(folder, folder, 1), MOST_FILES + 1):
            found[path.relative_to(folder).as_posix()] = path
    if len(found) > MOST_FILES:
        raise _refused(folder, f"more than {MOST_FILES} files")
    return found


def _walk(top: Path, place: Path, depth: int) -> Iterator[Path]:
    if depth > DEEPEST:
        raise _refused(top, f"folders more than {DEEPEST} deep: {place.relative_to(top)}")
    for path in sorted(place.iterdir()):
        if path.name.startswith("."):
            continue
        if path.is_dir():
            yield from _walk(top, path, depth + 1)
        elif path.is_file() or (path.is_symlink() and not path.exists()):
            yield path


def _refused(folder: Path, why: str) -> UserInputError:
    remedy = "name the folder that holds the configuration alone, without links that lead back into it"
    return UserInputError("configuration folder", f"{folder} with {why}", "the files that the members read", remedy)


class Tree:
    """The files that one member may read, layer over layer: a later one wins. Paths are those within a folder."""

    def __init__(self, layers: Sequence[Mapping[str, Path]]) -> None:
        self.layers = layers

    @cached_property
    def _folders(self) -> Collection[str]:
        return {
            parent.as_posix() for layer in self.layers for name in layer for parent in PurePosixPath(name).parents[:-1]
        }

    def at(self, target: str) -> Path | None:
        """The file that stands at an absolute path."""
        ends = _ends(target)
        return next((layer[end] for layer in reversed(self.layers) for end in ends if end in layer), None)

    def below(self, target: str) -> dict[str, Path]:
        """Where each file stands of the folder that stands at an absolute path; empty where none does."""
        found: dict[str, Path] = {}
        if target in OWN_PLACES:
            ends = _ends(target)
        else:  # a folder rabbitmq is /etc/rabbitmq, and not /var/log/rabbitmq
            ends = [end for end in _ends(target) if f"/etc/{end}" not in OWN_PLACES]
        for end in (end for end in reversed(ends) if end in self._folders):
            for layer in self.layers:
                inside = {name: path for name, path in layer.items() if name.startswith(f"{end}/")}
                found |= {f"{target.rstrip('/')}/{name.removeprefix(end + '/')}": path for name, path in inside.items()}
        return found

    def matching(self, pattern: str) -> dict[str, Path]:
        """Where each file stands that an absolute pattern finds. ValueError where it stands for too many."""
        found: dict[str, Path] = {}
        for one in without_braces(pattern):
            parts = PurePosixPath(one).parts
            fixed = next((at for at, part in enumerate(parts) if WILD.search(part)), len(parts) - 1)
            before, open_parts = str(PurePosixPath(*parts[:fixed])), len(parts) - fixed
            ends = {*_ends(before), *([""] if before in OWN_PLACES else [])}
            for layer in self.layers:
                for name, path in sorted(layer.items(), key=lambda item: item[0].count("/")):
                    names = PurePosixPath(name).parts
                    end, rest = "/".join(names[:-open_parts]), "/".join(names[-open_parts:])
                    if end in ends and (end or name not in _NEVER_BY_PATTERN) and matches(f"{before}/{rest}", one):
                        found[f"{before}/{rest}"] = path
        return found


def _ends(target: str) -> list[str]:
    """``/a/b/c`` -> ``a/b/c``, ``b/c``, ``c``."""
    parts = target.strip("/").split("/")
    return ["/".join(parts[at:]) for at in range(len(parts))]
