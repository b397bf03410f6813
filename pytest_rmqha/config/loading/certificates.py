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
from pytest_rmqha.config.source.references import PathReference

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
    environment = environment or {}
    supplied = [PurePosixPath(file.target) for file in files]
    missing: dict[PurePosixPath, MissingCertificate] = {}
    for reference, may_be_folder in _find_references(files, environment):
        name = expand_variables(reference.path, environment)
        path = PurePosixPath(name)
        if not path.is_absolute() or "$" in name or path in missing:
            continue
        is_supplied = any(target.is_relative_to(path) for target in supplied)
        is_mounted = any(path.is_relative_to(mount) for mount in mounted)
        if is_supplied or is_mounted:
            continue
        looks_like_folder = name.endswith("/") or path.suffix in ("", ".d")
        missing[path] = MissingCertificate(
            file=reference.file, line=reference.line, path=str(path), is_folder=may_be_folder and looks_like_folder
        )
    return tuple(missing.values())


def _find_references(
    files: Sequence[ConfigFile], environment: Mapping[str, str]
) -> Iterator[tuple[PathReference, bool]]:
    """Yield each reference to a certificate, and whether it may name a folder."""
    haproxy = find_haproxy_paths(files, environment)
    for reference in haproxy.certificates:
        yield reference, True

    for file in files:
        if file.target in haproxy.lists:
            for line, path in read_crt_list(file, haproxy):
                yield PathReference(file, line, path), False

    for key, setting in read_settings(files).values.items():
        if key.rpartition(".")[2] in _BROKER_KEYS:
            yield PathReference(setting.file, setting.line, setting.value), False
