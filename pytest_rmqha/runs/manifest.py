"""The manifest of a run: what was tested, with what, under which settings, what was left out; checksums beside it."""

from __future__ import annotations

import contextlib
import hashlib
import json
import platform
from collections.abc import Mapping, Sequence
from dataclasses import asdict, fields
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any

from pytest_rmqha.catalogue import PROMISE, promised
from pytest_rmqha.checkers.notes import Note
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import mask_file, masked_data
from pytest_rmqha.runs.folder import MANIFEST
from pytest_rmqha.runs.parsers import ALLOWED
from pytest_rmqha.runs.records import LeftOut, Measured, Run, ScenarioRecord
from pytest_rmqha.runs.settings import Settings

Manifest = Mapping[str, Any]

PACKAGES = ("pytest-rmqha", "pytest", "testcontainers", "docker", "pika", "toxiproxy-python", "allure-pytest")
SUMS = "SHA256SUMS"
NARROWED = "narrowed"
"""Key of clauses that say which files the session passed over: of their tests nothing is known."""
UNCOLLECTED = "uncollected"
"""Key of the files that could not be collected."""
REFUSED = "refused"
"""Key of what a program refuses to start with: FILE:LINE: error: TEXT."""
DOCUMENT = "verdict.html"
"""The sign-off document prints the checksum of ``SHA256SUMS``, so it can't be in there."""
FORMAT = 2
"""Of the manifests that are written here. One without a number is of format 1."""
SCHEMA = Path(__file__).with_name("manifest.schema.json")
"""The JSON schema of that format."""


def tool_versions() -> dict[str, str]:
    """Versions of Python and of the packages that make the verdict."""
    found = {"python": platform.python_version(), "kernel": platform.release()}
    for package in PACKAGES:
        try:
            found[package] = version(package)
        except PackageNotFoundError:
            found[package] = "not installed"
    return found


def build(
    run: Run,
    settings: Settings,
    records: Sequence[ScenarioRecord],
    left_out: Sequence[LeftOut],
    *,
    finished: float,
    exit_status: int,
    versions: Mapping[str, str],
) -> dict[str, Any]:
    """The manifest as JSON-able data. ``run.started`` and ``finished`` are UTC seconds since the epoch.

    Facts that fixtures know come from ``run.facts`` and keep their names: ``images`` (service -> id) and ``image_tags``
    (service -> tag), ``agreement`` (what counted, and the sum of the file that says so), ``images_asked`` (role -> tag, known before anything stands), ``settled_on`` (what verdicts that were
    taken over rest on), ``outages`` (play -> its faults, as ``signoff/outages`` notes them), ``stack`` (versions of the programs in it, of the engine and of compose), ``config_sha256`` (member
    -> file -> sum), ``imported_sha256`` (of the ``topology.json``), … A run whose stack never stood has no ``images``,
    ``image_tags`` or ``stack``.
    """
    return {
        **run.facts,
        "format": FORMAT,
        "run": run.name,
        "started": _utc(run.started),
        "finished": _utc(finished),
        "exit_status": exit_status,
        "seed": settings.seed,
        "again": run.rerun,
        "settings": settings.as_dict(),
        "versions": dict(versions),
        "promises": list(promised(settings.profile)),
        "scenarios": [asdict(record) for record in records],
        "left_out": [asdict(one) for one in left_out],
    }


def _utc(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


def write(folder: Path, manifest: Mapping[str, Any]) -> Path:
    """``manifest.json`` and ``SHA256SUMS`` over every file of the folder; ``sha256sum -c SHA256SUMS`` checks them.

    It is the last that writes there: known secrets are masked in whatever lies in the folder by now.
    """
    folder.mkdir(parents=True, exist_ok=True)
    file = folder / "manifest.json"
    file.write_text(
        json.dumps(masked_data(manifest), indent=2, default=str, ensure_ascii=False) + "\n", encoding="utf-8"
    )
    apart = (folder / SUMS, folder / DOCUMENT)
    files = sorted(path for path in folder.rglob("*") if path.is_file() and path not in apart)
    for path in files:
        mask_file(path)
    (folder / SUMS).write_text(
        "".join(f"{_sha256(path)}  {path.relative_to(folder)}\n" for path in files), encoding="utf-8"
    )
    return file


def _sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def write_running(folder: Path, unfinished: dict[str, Any]) -> None:
    """In one step, so that who is killed in the middle leaves the one before. Without checksums: they come at the end."""
    folder.mkdir(parents=True, exist_ok=True)
    part = folder / f"{MANIFEST}.part"
    part.write_text(
        json.dumps(masked_data(unfinished), indent=2, default=str, ensure_ascii=False) + "\n", encoding="utf-8"
    )
    part.replace(folder / MANIFEST)


def manifest_of(folder: Path, *, asked_by: str) -> Manifest:
    """UserInputError, naming ``asked_by``, when there is none or it can't be read."""
    try:
        found = json.loads((folder / MANIFEST).read_text(encoding="utf-8"))
    except OSError as error:
        remedy = f"look for the run's folder ({error.strerror}: {folder / MANIFEST})"
        raise UserInputError(asked_by, folder.name, ALLOWED, remedy) from None
    except ValueError as error:
        got = f"{folder.name}, whose {folder / MANIFEST} is no JSON ({error})"
        raise UserInputError(asked_by, got, ALLOWED, "name another run") from None
    if not isinstance(found, dict) or not {"run", "settings", "scenarios", "left_out"} <= found.keys():
        got = f"{folder.name}, whose {folder / MANIFEST} is not a manifest of ours"
        raise UserInputError(asked_by, got, ALLOWED, "name another run")
    if format_of(found) > FORMAT:
        got = f"{folder.name}, whose {folder / MANIFEST} has format {format_of(found)}"
        raise UserInputError(
            asked_by, got, f"a format up to {FORMAT}", "read it with the newer pytest-rmqha that wrote it"
        )
    return found


def format_of(manifest: Manifest) -> int:
    """Manifests had no number at first: they are format 1."""
    found = manifest.get("format", 1)
    return found if isinstance(found, int) else 1


def newest_first(reports: Path, most: int = 50) -> list[Manifest]:
    """Manifests in a reports folder; what can't be read is passed over."""
    found: list[Manifest] = []
    for file in reports.glob(f"*/{MANIFEST}"):
        with contextlib.suppress(UserInputError):
            found.append(manifest_of(file.parent, asked_by="reports"))
    return sorted(found, key=lambda manifest: str(manifest.get("started", "")), reverse=True)[:most]


def setting(manifest: Manifest, name: str) -> object:
    """A setting's value in that run; None if it had no such setting."""
    found = manifest["settings"].get(name)
    return found.get("value") if isinstance(found, dict) else None


def records_of(manifest: Manifest) -> list[ScenarioRecord]:
    """Its scenarios as records; fields that we don't know are left out."""
    known = {field.name for field in fields(ScenarioRecord)}
    measures = {field.name for field in fields(Measured)}
    found = []
    for one in manifest["scenarios"]:
        kept: dict[str, Any] = {
            name: tuple(value) if isinstance(value, list) else value for name, value in one.items() if name in known
        }
        kept["measured"] = Measured(**{n: v for n, v in (one.get("measured") or {}).items() if n in measures})
        kept["notes"] = tuple(Note(n["kind"], n["text"], tuple(n["names"])) for n in one.get("notes", ()))
        found.append(ScenarioRecord(**kept))
    return found


def left_out_of(manifest: Manifest) -> list[LeftOut]:
    return [
        LeftOut(one["nodeid"], tuple(one["ids"]), one["reason"], one.get("kind", PROMISE))
        for one in manifest["left_out"]
    ]
