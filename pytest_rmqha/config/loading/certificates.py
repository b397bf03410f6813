"""Finds certificates that a member's files refer to but the folder lacks, as is usual for private keys."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.config.haproxy.parser import expand_variables
from pytest_rmqha.config.loading.haproxy_paths import find_haproxy_paths, read_crt_list
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import Finding, make_finding

_BROKER_KEYS = ("certfile", "keyfile", "cacertfile")


@dataclass(frozen=True)
class MissingCertificate:
    """A missing certificate file or folder, with the file and line that refer to it."""

    file: ConfigFile
    line: int
    path: str
    is_folder: bool = False

    @property
    def place(self) -> str:
        """Return the path at which to put a generated certificate."""
        return f"{self.path}/rmqha.pem" if self.is_folder else self.path

    @property
    def finding(self) -> Finding:
        text = f"{self.path} is in neither the folder nor the image; the run generates a certificate instead"
        text += ", so your certificate's names and dates are not tested"
        return make_finding(self.file, self.line, text, "image inspection")


def find_missing_certificates(
    files: Sequence[ConfigFile], mounted: Collection[str] = (), environment: Mapping[str, str] | None = None
) -> tuple[MissingCertificate, ...]:
    """Return each missing path once.

    Paths under the host mounts ``mounted`` cannot be written, and paths with a variable that is not in ``environment``
    cannot be resolved, so both are skipped.
    """
    supplied = [PurePosixPath(file.target) for file in files]
    found: dict[str, MissingCertificate] = {}
    for file, line, raw, may_be_folder in _find_references(files, environment or {}):
        name = expand_variables(raw, environment or {})
        path = PurePosixPath(name)
        is_supplied = any(own == path or path in own.parents for own in supplied)
        is_mounted = any(path.is_relative_to(place) for place in mounted)
        if path.is_absolute() and "$" not in name and not is_supplied and not is_mounted:
            is_folder = may_be_folder and (name.endswith("/") or path.suffix in ("", ".d"))
            found.setdefault(str(path), MissingCertificate(file, line, str(path), is_folder))
    return tuple(found.values())


def _find_references(
    files: Sequence[ConfigFile], environment: Mapping[str, str]
) -> Iterator[tuple[ConfigFile, int, str, bool]]:
    """Yield (file, line, path, whether a folder is allowed) for each certificate reference."""
    haproxy = find_haproxy_paths(files, environment)
    yield from ((*one, True) for one in haproxy.certificates)
    for file in (file for file in files if file.target in haproxy.lists):
        yield from ((file, line, path, False) for line, path in read_crt_list(file, haproxy))
    for key, setting in read_settings(files).values.items():
        if key.rpartition(".")[2] in _BROKER_KEYS:
            yield setting.file, setting.line, setting.value, False
