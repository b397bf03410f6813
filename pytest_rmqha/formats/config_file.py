"""Configuration files of a member (a broker or a balancer), independent of their syntax."""

from __future__ import annotations

import hashlib
import io
import stat
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple, Self

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.comments import get_comment_stripper
from pytest_rmqha.formats.limits import refuse_excessive_definitions, refuse_large_file

GENERATED = Path("(generated)")
"""The folder of a file that the run makes itself."""
BROKER_TARGETS: Mapping[str, str] = {
    "rabbitmq.conf": "/etc/rabbitmq/rabbitmq.conf",
    "rabbitmq.config": "/etc/rabbitmq/rabbitmq.config",
    "advanced.config": "/etc/rabbitmq/advanced.config",
    "enabled_plugins": "/etc/rabbitmq/enabled_plugins",
    "definitions.json": "/etc/rabbitmq/definitions.json",
    "rabbitmq-env.conf": "/etc/rabbitmq/rabbitmq-env.conf",
}
BALANCER_TARGETS: Mapping[str, str] = {
    "haproxy.cfg": "/etc/haproxy/haproxy.cfg",
    "keepalived.conf": "/etc/keepalived/keepalived.conf",
}
TARGETS: Mapping[str, Mapping[str, str]] = {"broker": BROKER_TARGETS, "balancer": BALANCER_TARGETS}
"""The standard path in the container of each main file, by role and file name."""
DROP_INS: Mapping[str, str] = {"broker": "/etc/rabbitmq/conf.d/*.conf", "balancer": "/etc/haproxy/conf.d/*.cfg"}
"""Files read in name order after the main file (rabbit_env.erl; ``-f`` in HAProxy's haproxy.service.in)."""


@lru_cache(maxsize=32)  # members usually have the same files
def _compute_digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


@lru_cache(maxsize=256)  # pathlib parses both paths again for each comparison
def _relate(path: Path, folder: Path) -> Path | None:
    return path.relative_to(folder) if path.is_relative_to(folder) else None


@dataclass(frozen=True)
class ConfigFile:
    """A member's file. ``origin`` is the path it was read from, and ``target`` its path in the container."""

    name: str
    origin: Path
    target: str
    content: bytes = field(repr=False, compare=False)
    mode: int
    folder: Path | None = field(default=None, kw_only=True)
    """The folder that the user has named, if the file is in it."""
    sha256: str = field(init=False, repr=False)
    """Is compared in place of the content, because a large file is the key of a lookup for each of its entries."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "sha256", _compute_digest(self.content))
        if self.folder and _relate(self.origin, self.folder) is None:
            object.__setattr__(self, "folder", None)

    @classmethod
    def copy_of(cls, file: ConfigFile) -> Self:
        """Return the same file as one of this kind."""
        return cls(
            name=file.name,
            origin=file.origin,
            target=file.target,
            content=file.content,
            mode=file.mode,
            folder=file.folder,
        )

    @property
    def shown_path(self) -> str:
        """The path in reports. It opens from the user's folder, so that of a file elsewhere is absolute."""
        return str(_relate(self.origin, self.folder) if self.folder else self.origin)

    def with_full_path(self) -> Self:
        """Return the file as reports name it if it belongs to a second folder."""
        return replace(self, folder=None)

    @property
    def is_generated(self) -> bool:
        return self.origin.parent == GENERATED

    @property
    def is_executable(self) -> bool:
        return bool(self.mode & stat.S_IXUSR)

    @property
    def text(self) -> str:
        """Return the content as text, without a byte order mark and with invalid bytes replaced."""
        return decode_text(self.content)

    @cached_property
    def lines(self) -> Sequence[str]:
        """Return the lines, which end only at CR or LF. ``str.splitlines`` would also end one at a form feed."""
        return [line.removesuffix("\n") for line in io.StringIO(self.text, newline=None)]

    @cached_property
    def bare_lines(self) -> Sequence[tuple[int, str]]:
        """Return the number and text of each line, without comments."""
        strip_comment = get_comment_stripper(self.target or self.name)
        return tuple((number, strip_comment(line)) for number, line in enumerate(self.lines, 1))

    @property
    def bare_text(self) -> str:
        """Return the text without comments."""
        return "\n".join(line for _, line in self.bare_lines)

    @property
    def is_script(self) -> bool:
        return self.name.endswith(".sh") or self.content.startswith(b"#!")

    def place(self, line: int) -> tuple[ConfigFile, int]:
        """Return the source file and line number that correspond to ``line``."""
        return self.find_part(line)

    def find_part(self, line: int) -> tuple[ConfigFile, int]:
        """Return the file whose content has this line, and the line's number in that."""
        return self, line

    def position(self, line: int) -> str:
        """Format the source position for a report, as ``FILE:LINE``."""
        file, number = self.place(line)
        return f"{file.shown_path}:{number}" if number else file.shown_path

    def where(self, line: int) -> str:
        """Format the source position with the full path, as a ``Finding`` has it."""
        file, number = self.place(line)
        return f"{file.origin}:{number}" if number else str(file.origin)


class SourceLine(NamedTuple):
    """A line of a file. ``number`` is 0 for the file as a whole.

    ``text`` is the line as its program reads it, or the part that matters, such as a path. It is never masked, so a
    report gets a ``Location`` or a ``Finding`` instead (see ``findings.py``).
    """

    file: ConfigFile
    number: int
    text: str


class LineProblem(NamedTuple):
    """Why a line could not be evaluated, or is ignored. Unlike a ``SourceLine``, it does not quote the line."""

    file: ConfigFile
    line: int
    reason: str


@dataclass(frozen=True)
class AmendedFile(ConfigFile):
    """A generated file that keeps the settings of the user's file at ``original``."""

    original: Path


@dataclass(frozen=True)
class Export(ConfigFile):
    """User-supplied definitions that no user setting loads. They are imported after the cluster has formed."""


@dataclass(frozen=True)
class JoinedFiles(ConfigFile):
    """Files that a program reads as one text. Lines are numbered continuously; ``place`` maps them back."""

    parts: tuple[ConfigFile, ...] = ()

    @cached_property
    def lines(self) -> Sequence[str]:
        return [line for part in self.parts for line in part.lines]

    @cached_property
    def _lines_before_part(self) -> Sequence[int]:
        return list(accumulate((len(part.lines) for part in self.parts), initial=0))

    def find_part(self, line: int) -> tuple[ConfigFile, int]:
        if not 0 < line <= len(self.lines):
            return self.parts[0], 0
        index = bisect_left(self._lines_before_part, line) - 1
        return self.parts[index], line - self._lines_before_part[index]


class MemberFiles(tuple[ConfigFile, ...]):
    """A member's files, with its short host name, its address and the variables from the Compose file.

    The parsers keep their results here, so a member never changes. The ``with_`` methods return another one.
    """

    host: str | None
    address: str
    environment: Mapping[str, str]
    is_broker: bool
    """Without reference files, a broker may have no file that shows it."""
    unread_settings: str
    """What may hold further settings, such as "the image acme/mq"."""

    def __new__(
        cls,
        files: Iterable[ConfigFile] = (),
        host: str | None = None,
        address: str = "",
        environment: Mapping[str, str] | None = None,
        *,
        is_broker: bool = False,
        unread_settings: str = "",
    ) -> Self:
        member = super().__new__(cls, files)
        member.host = host
        member.address = address
        member.environment = dict(environment or {})
        member.is_broker = is_broker
        member.unread_settings = unread_settings
        return member

    def with_files(self, files: Iterable[ConfigFile]) -> MemberFiles:
        return self._copy(files, self.environment)

    def with_replacement(self, old: ConfigFile, new: ConfigFile) -> MemberFiles:
        return self.with_files(new if file == old else file for file in self)

    def with_environment(self, variables: Mapping[str, str]) -> MemberFiles:
        """Return the member with these variables added to its own."""
        environment = {**self.environment, **variables}
        return self if environment == self.environment else self._copy(self, environment)

    def _copy(self, files: Iterable[ConfigFile], environment: Mapping[str, str]) -> MemberFiles:
        return MemberFiles(
            files,
            host=self.host,
            address=self.address,
            environment=environment,
            is_broker=self.is_broker,
            unread_settings=self.unread_settings,
        )


def get_member(files: Sequence[ConfigFile]) -> MemberFiles:
    """Return the files as ``MemberFiles``. A plain sequence gets no host, address or variables."""
    return files if isinstance(files, MemberFiles) else MemberFiles(files)


def read_file(path: Path, target: str, folder: Path | None = None) -> ConfigFile:
    """Read a file, or raise UserInputError. If it is in the user's ``folder``, reports name it from there."""
    try:
        status = path.stat()
        refuse_large_file(path, status.st_size)
        content = path.read_bytes()
    except OSError as error:
        raise UserInputError(
            "configuration file", str(path), "a readable file", f"make it readable ({error.strerror})"
        ) from None
    refuse_excessive_definitions(path, content)
    mode = 0o755 if status.st_mode & stat.S_IXUSR else 0o644
    return ConfigFile(name=path.name, origin=path, target=target, content=content, mode=mode, folder=folder)


def find_file(files: Sequence[ConfigFile], name: str) -> ConfigFile | None:
    """Return the file of this name, preferring the one at the standard path."""
    standard_target = BROKER_TARGETS.get(name) or BALANCER_TARGETS.get(name, "")
    candidates = [file for file in files if file.name == name]
    for file in candidates:
        if file.target == standard_target:
            return file
    return candidates[0] if candidates else None


def find_file_at(files: Iterable[ConfigFile], target: str) -> ConfigFile | None:
    """Return the file with this path in the container."""
    for file in files:
        if file.target == target:
            return file
    return None


def join_haproxy_configs(files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return one text per haproxy.cfg in ``files``, joined with the drop-in files that follow it.

    Defaults carry over from one file to the next (``curr_defproxy`` in HAProxy's src/cfgparse-listen.c).
    """
    groups: list[list[ConfigFile]] = []
    for file in files:
        if file.name == "haproxy.cfg" and not is_drop_in(file, "balancer"):
            groups.append([file])
        elif groups and is_drop_in(file, "balancer"):
            groups[-1].append(file)
    return [_join(main, tuple(drop_ins)) if drop_ins else main for main, *drop_ins in groups]


@derived_once
def _join(main: ConfigFile, drop_ins: tuple[ConfigFile, ...]) -> ConfigFile:
    parts = (main, *sorted(drop_ins, key=lambda file: file.target))
    content = b"".join(line + b"\n" for part in parts for line in part.content.splitlines())
    return JoinedFiles(
        name=main.name,
        origin=main.origin,
        target=main.target,
        content=content,
        mode=main.mode,
        folder=main.folder,
        parts=parts,
    )


def is_drop_in(file: ConfigFile, role: str) -> bool:
    folder, _, ending = DROP_INS[role].rpartition("/*")
    return file.target.startswith(f"{folder}/") and file.target.endswith(ending)


def find_haproxy_config(files: Sequence[ConfigFile]) -> ConfigFile | None:
    """Return one balancer's haproxy.cfg, joined with its drop-in files."""
    return _find_own_haproxy_config(get_member(files))


@derived_once
def _find_own_haproxy_config(files: MemberFiles) -> ConfigFile | None:
    configs = join_haproxy_configs(files)
    return configs[0] if configs else None


def build_drop_in_options(files: Sequence[ConfigFile]) -> list[str]:
    """Return the options that make HAProxy read the balancer's drop-in folder, if it has one."""
    folder = DROP_INS["balancer"].rpartition("/")[0]
    return ["-f", folder] if any(is_drop_in(file, "balancer") for file in files) else []
