"""One file of one member: where it was read, where it stands in the container, and its lines. No syntax."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from pytest_rmqha.config.source.comments import comments_of
from pytest_rmqha.errors import UserInputError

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
DROP_INS: Mapping[str, str] = {"broker": "/etc/rabbitmq/conf.d/*.conf", "balancer": "/etc/haproxy/conf.d/*.cfg"}
"""What a program reads beside its main file, in the order of the names: RabbitMQ by itself (rabbit_env.erl), haproxy because
its service names the folder with ``-f`` (haproxy's admin/systemd/haproxy.service.in)."""


@dataclass(frozen=True)
class ConfigFile:
    """One file of one member. ``origin`` says where it was read, ``target`` where it stands in the container."""

    name: str
    origin: Path
    target: str
    content: bytes = field(repr=False)
    mode: int

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.content).hexdigest()

    @property
    def text(self) -> str:
        """Whatever bytes it has, without a byte order mark."""
        return in_utf8(self.content).decode(errors="replace")

    @property
    def lines(self) -> list[str]:
        """Its text; the first one is line 1 in every message."""
        return [line.decode(errors="replace") for line in in_utf8(self.content).splitlines()]

    @cached_property
    def bare_lines(self) -> Sequence[tuple[int, str]]:
        """(number, text) of each line without its comment."""
        bare = comments_of(self.target or self.name)
        return tuple((number, bare(line)) for number, line in enumerate(self.lines, 1))

    @property
    def is_script(self) -> bool:
        return self.name.endswith(".sh") or self.content.startswith(b"#!")

    def place(self, line: int) -> tuple[ConfigFile, int]:
        """The file and the line that somebody has to look at."""
        return self, line

    def where(self, line: int) -> str:
        """``FILE:LINE`` of that place, for messages."""
        its, number = self.place(line)
        return f"{its.origin}:{number}" if number else str(its.origin)


@dataclass(frozen=True)
class Export(ConfigFile):
    """The user's definitions where none of the user's settings loads them: imported after the cluster has formed."""


@dataclass(frozen=True)
class Joined(ConfigFile):
    """Several files that their program reads as one text, in its order. Lines are counted through, ``place`` leads back."""

    parts: tuple[ConfigFile, ...] = ()

    @property
    def lines(self) -> list[str]:
        return [line for part in self.parts for line in part.lines]

    def place(self, line: int) -> tuple[ConfigFile, int]:
        for part in self.parts if line else ():
            if line <= (count := len(part.lines)):
                return part, line
            line -= count
        return self.parts[0], 0


class MemberFiles(list[ConfigFile]):
    """One member's files, with what else decides how its programs read them.

    ``host``: its name up to the first dot; ``address``: its own; ``environment``: the variables that the compose file gives it.
    """

    def __init__(
        self,
        files: Iterable[ConfigFile] = (),
        host: str | None = None,
        address: str = "",
        environment: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(files)
        self.host, self.address, self.environment = host, address, environment or {}


def member_of(files: Sequence[ConfigFile]) -> MemberFiles:
    """The files with what is known of their member: nothing, where they are any others."""
    return files if isinstance(files, MemberFiles) else MemberFiles(files)


def joined(parts: Sequence[ConfigFile]) -> ConfigFile:
    """One file as it is, several as one text."""
    first = parts[0]
    if len(parts) == 1:
        return first
    content = b"\n".join(part.content for part in parts)
    return Joined(first.name, first.origin, first.target, content, first.mode, tuple(parts))


def in_utf8(content: bytes) -> bytes:
    """Text that an editor saved in UTF-16 or behind a byte order mark, as everybody else saves it."""
    encoding = json.detect_encoding(content)
    return content if encoding == "utf-8" else content.decode(encoding, errors="replace").encode()


def read_file(path: Path, target: str) -> ConfigFile:
    """UserInputError when it can't be read."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise UserInputError(
            "configuration file", str(path), "a readable file", f"make it readable ({error.strerror})"
        ) from None
    return ConfigFile(path.name, path, target, content, 0o755 if path.stat().st_mode & 0o100 else 0o644)


def named(files: Sequence[ConfigFile], name: str) -> ConfigFile | None:
    """A member's file of that name: the one at its usual place, where a folder has another of that name."""
    usual = next((targets[name] for targets in TARGETS.values() if name in targets), "")
    return min((file for file in files if file.name == name), key=lambda file: file.target != usual, default=None)


def haproxy_texts(files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """What each haproxy reads, of one member or of several in a row: its haproxy.cfg and the folder beside it, as one text.

    Defaults of one file hold for the next one, too (``curr_defproxy`` in haproxy's src/cfgparse-listen.c).
    """
    found: list[list[ConfigFile]] = []
    for file in files:
        if file.name == "haproxy.cfg" and not is_drop_in(file, "balancer"):
            found.append([file])
        elif found and is_drop_in(file, "balancer"):
            found[-1].append(file)
    return [joined([first, *sorted(more, key=lambda file: file.target)]) for first, *more in found]


def is_drop_in(file: ConfigFile, role: str) -> bool:
    folder, _, ending = DROP_INS[role].rpartition("/*")
    return file.target.startswith(f"{folder}/") and file.target.endswith(ending)


def haproxy_text(files: Sequence[ConfigFile]) -> ConfigFile | None:
    """What the haproxy of one member reads."""
    return next(iter(haproxy_texts(files)), None)


def further_files(files: Sequence[ConfigFile]) -> list[str]:
    """The options by which a balancer's haproxy is told of its folder of files, if it has one."""
    folder = DROP_INS["balancer"].rpartition("/")[0]
    return ["-f", folder] if any(is_drop_in(file, "balancer") for file in files) else []
