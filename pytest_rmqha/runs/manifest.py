"""Builds, writes and reads ``manifest.json``, and writes and verifies the checksums beside it."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
import math
import platform
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path, PurePosixPath
from typing import Any

from pydantic import ValidationError

from pytest_rmqha.catalogue import list_promises
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import mask_file, masked_data
from pytest_rmqha.results import former_names, legacy
from pytest_rmqha.results.model import FORMAT, Deselected, Manifest, ScenarioRecord
from pytest_rmqha.runs.folder import MANIFEST
from pytest_rmqha.runs.parsers import ALLOWED
from pytest_rmqha.runs.records import Run
from pytest_rmqha.runs.settings import Settings

PACKAGES = ("pytest-rmqha", "pytest", "testcontainers", "docker", "pika", "toxiproxy-python", "allure-pytest")
SUMS = "SHA256SUMS"
DOCUMENT = "verdict.html"
"""The sign-off document prints the checksum of ``SHA256SUMS``, so it cannot be listed there."""
SCHEMA = Path(__file__).with_name("manifest.schema.json")
"""The output of ``rmqha report schema``, shipped for other programs."""


@dataclass(frozen=True)
class Evidence:
    """``digest`` is the SHA-256 of ``SHA256SUMS``, empty if the run was killed. ``altered`` files are missing or changed."""

    folder: Path
    digest: str = ""
    files: int = 0
    altered: tuple[str, ...] = ()

    def has(self, name: str) -> bool:
        return (self.folder / name).exists()


def installed_version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "not installed"


@functools.cache
def tool_versions() -> dict[str, str]:
    host = {"python": platform.python_version(), "kernel": platform.release()}
    return host | {package: installed_version(package) for package in PACKAGES}


def build(
    run: Run,
    settings: Settings,
    records: Sequence[ScenarioRecord],
    left_out: Sequence[Deselected],
    selected: Sequence[str],
    exit_status: int | None,
) -> Manifest:
    """Return the manifest so far. ``selected`` are the node ids to be run; ``exit_status`` is None until the run ends."""
    done = {record.nodeid for record in records}
    return Manifest.model_validate(
        {
            **run.facts,
            "run": run.name,
            "started": _format_utc(run.started),
            "finished": _format_utc(time.time()),
            "exit_status": exit_status,
            **({"unfinished": True} if exit_status is None else {}),
            "seed": settings.seed,
            "again": run.rerun,
            "settings": settings.as_dict(),
            "versions": tool_versions(),
            "promises": list_promises(settings.profile),
            "judges_every_loss": True,
            "scenarios": records,
            "left_out": left_out,
            "not_reached": [nodeid for nodeid in selected if nodeid not in done],
        }
    )


def _format_utc(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


def write(folder: Path, data: Mapping[str, Any]) -> None:
    """Write the manifest and ``SHA256SUMS``. Call it last: it also masks known secrets in every file of the folder."""
    write_running(folder, data)
    excluded = (folder / SUMS, folder / DOCUMENT)
    files = sorted(path for path in folder.rglob("*") if path.is_file() and path not in excluded)
    for path in files:
        mask_file(path)
    sums = "".join(f"{file_sha256(path)}  {path.relative_to(folder)}\n" for path in files)
    (folder / SUMS).write_text(sums, encoding="utf-8")


def write_running(folder: Path, data: Mapping[str, Any]) -> None:
    """Write the manifest alone. The write is atomic, so a killed run leaves the previous version."""
    folder.mkdir(parents=True, exist_ok=True)
    text = json.dumps(_quote_non_finite(masked_data(data)), indent=2, default=str, ensure_ascii=False)
    part = folder / f"{MANIFEST}.part"
    part.write_text(text + "\n", encoding="utf-8", errors="backslashreplace")
    part.replace(folder / MANIFEST)


def _quote_non_finite(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _quote_non_finite(one) for key, one in value.items()}
    if isinstance(value, list):
        return [_quote_non_finite(one) for one in value]
    return json.dumps(value) if isinstance(value, float) and not math.isfinite(value) else value


def file_sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read_evidence(folder: Path) -> Evidence:
    """Verify the files of a run against the checksums that it ended with."""
    try:
        listed = (folder / SUMS).read_bytes()
    except OSError:
        return Evidence(folder)
    rows = [line.partition("  ") for line in listed.decode(errors="replace").splitlines() if line]
    altered = tuple(name for expected, _, name in rows if _checksum(folder, name) != expected)
    return Evidence(folder, hashlib.sha256(listed).hexdigest(), len(rows), altered)


def _checksum(folder: Path, name: str) -> str:
    """Return "" for a file that is unreadable or outside the folder."""
    if not name or PurePosixPath(name).is_absolute() or ".." in PurePosixPath(name).parts:
        return ""
    try:
        return file_sha256(folder / name)
    except OSError:
        return ""


def parse_manifest(data: Mapping[str, Any], folder: Path | None = None) -> Manifest:
    """Return the model of a manifest of any known format; one without a number has format 1. Raise ValidationError."""
    found = legacy.upgrade(data, folder) if data.get("format", 1) in (1, 2) else Manifest.model_validate(data)
    return former_names.rename(legacy.fail_unjudged_losses(found))


def read_unaltered(folder: Path, *, asked_by: str) -> Manifest:
    """Read a manifest whose results another run takes over. That run's own checksums would hide an edit."""
    found = read_manifest(folder, asked_by=asked_by)
    if MANIFEST in read_evidence(folder).altered:
        got, expected = f"{folder / MANIFEST}, which was changed after its run", f"the file that {SUMS} lists"
        raise UserInputError(asked_by, got, expected, "restore the file, or repeat that run")
    return found


def read_manifest(folder: Path, *, asked_by: str, with_ledgers: bool = True) -> Manifest:
    """Read the manifest of a run. Raise UserInputError, naming ``asked_by``, if it is missing or invalid."""
    file = folder / MANIFEST

    def refuse(problem: str, expected: str = ALLOWED, remedy: str = "name another run") -> UserInputError:
        return UserInputError(asked_by, f"{folder.name}, whose {file} {problem}", expected, remedy)

    try:
        data = json.loads(file.read_bytes())
    except OSError as error:
        remedy = f"check the name or path of the run ({error.strerror}: {file})"
        raise UserInputError(asked_by, folder.name, ALLOWED, remedy) from None
    except (ValueError, RecursionError) as error:
        raise refuse(f"is not valid JSON ({error})") from None
    number = data.get("format") if isinstance(data, dict) else None
    if isinstance(number, int) and number > FORMAT:
        raise refuse(f"has format {number}", f"a format up to {FORMAT}", "upgrade pytest-rmqha to read it")
    if not isinstance(data, dict) or not {"run", "settings", "scenarios", "left_out"} <= data.keys():
        raise refuse("is not a pytest-rmqha manifest")
    try:
        return parse_manifest(data, folder if with_ledgers else None)
    except ValidationError as error:
        first = error.errors()[0]
        raise refuse(f"is invalid at {'.'.join(map(str, first['loc']))} ({first['msg']})") from None


def newest_first(reports: Path, most: int = 50) -> list[Manifest]:
    """Return the readable manifests in a reports folder."""
    found: list[Manifest] = []
    for file in reports.glob(f"*/{MANIFEST}"):
        with contextlib.suppress(UserInputError):
            found.append(read_manifest(file.parent, asked_by="reports", with_ledgers=False))
    return sorted(found, key=lambda manifest: manifest.started, reverse=True)[:most]


def format_schema() -> str:
    """Return the JSON schema of the manifest, with one line for each property and definition."""

    def format_object(value: Mapping[str, Any], indent: str = "") -> str:
        lines = (
            f'{indent}  "{key}": '
            + (format_object(one, "  ") if not indent and isinstance(one, dict) else json.dumps(one))
            for key, one in value.items()
        )
        return "{\n" + ",\n".join(lines) + f"\n{indent}}}"

    return format_object({"$schema": "https://json-schema.org/draft/2020-12/schema", **Manifest.model_json_schema()})
