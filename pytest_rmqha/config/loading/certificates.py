"""Certificates that a member's files name and do not bring: people rarely keep private keys beside a configuration. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.config.haproxy.parser import filled
from pytest_rmqha.config.rabbitmq.broker_settings import settings_of
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import Finding, about
from pytest_rmqha.config.source.references import haproxy_paths, listed_in

_OF_BROKER = ("certfile", "keyfile", "cacertfile")


@dataclass(frozen=True)
class Lacking:
    """``path``: what ``file`` names in ``line``, a file or a folder."""

    file: ConfigFile
    line: int
    path: str
    is_folder: bool = False

    @property
    def place(self) -> str:
        """Where a certificate has to stand, so that it is found."""
        return f"{self.path}/rmqha.pem" if self.is_folder else self.path

    @property
    def said(self) -> Finding:
        text = f"neither the folder nor the image has {self.path}: the run makes a certificate, and judges no name or date of it"
        return about(self.file, self.line, text, "a look into the image")


def lacking(
    files: Sequence[ConfigFile], mounted: Collection[str] = (), environment: Mapping[str, str] | None = None
) -> tuple[Lacking, ...]:
    """Each path once. ``mounted``: places where the member has something of its host; what lacks there can't be put there.

    ``environment``: the member's variables; a path with another one is left to its program.
    """
    brought = [PurePosixPath(file.target) for file in files]
    found: dict[str, Lacking] = {}
    for file, line, stated, may_be_folder in _named(files, environment or {}):
        name = filled(stated, environment or {})
        path = PurePosixPath(name)
        is_there = any(own == path or path in own.parents for own in brought)
        if (
            path.is_absolute()
            and "$" not in name
            and not is_there
            and not any(path.is_relative_to(place) for place in mounted)
        ):
            is_folder = may_be_folder and (name.endswith("/") or path.suffix in ("", ".d"))
            found.setdefault(str(path), Lacking(file, line, str(path), is_folder))
    return tuple(found.values())


def _named(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[tuple[ConfigFile, int, str, bool]]:
    """File, line, path, and whether a folder would do there."""
    haproxy = haproxy_paths(files, environment)
    yield from ((*one, True) for one in haproxy.certificates)
    for file in (file for file in files if file.target in haproxy.lists):
        yield from ((file, line, path, False) for line, path in listed_in(file, haproxy))
    for key, setting in settings_of(files).values.items():
        if key.rpartition(".")[2] in _OF_BROKER:
            yield setting.file, setting.line, setting.value, False
