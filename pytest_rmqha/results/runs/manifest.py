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
from itertools import chain
from pathlib import Path, PurePosixPath
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from pytest_rmqha.base import outputs
from pytest_rmqha.base.masking.known import mask_file, masked_data
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.known.entries import ComparedFailure
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import FORMAT, Deselected, Manifest, RunProblem, ScenarioRecord, Untested
from pytest_rmqha.results.runs.folder import MANIFEST
from pytest_rmqha.results.runs.records import Run
from pytest_rmqha.results.verdict import repairs
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.untested import collect_untested
from pytest_rmqha.scenarios.catalogue import list_promises
from pytest_rmqha.settings.parsers import EXPECTED_RUN
from pytest_rmqha.settings.settings import Settings

PACKAGES = ("pytest-rmqha", "pytest", "testcontainers", "docker", "pika", "toxiproxy-python", "allure-pytest")
SUMS = "SHA256SUMS"
DOCUMENT = "verdict.html"
"""The sign-off document prints the checksum of ``SHA256SUMS``, so it cannot be listed there."""
SCHEMA = Path(__file__).with_name("manifest.schema.json")
"""The output of ``rmqha report schema``, shipped for other programs."""
REQUIRED_KEYS = frozenset({"run", "settings", "scenarios", "left_out"})
"""Every format has had these keys."""


@dataclass(frozen=True)
class Evidence:
    """The state of the files in a run's folder.

    ``digest`` is the SHA-256 of ``SHA256SUMS``, and empty if the run was killed. Of the ``files`` that it lists, those
    in ``altered`` are missing or changed.
    """

    folder: Path
    digest: str = ""
    files: int = 0
    altered: tuple[str, ...] = ()

    def has(self, name: str) -> bool:
        return (self.folder / name).exists()

    def add_to(self, manifest: Manifest) -> Manifest:
        """Return the manifest with the altered files, which rule out SAFE."""
        if not self.altered:
            return manifest
        return manifest.model_copy(update={"altered": list(dict.fromkeys([*manifest.altered, *self.altered]))})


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
    deselected: Sequence[Deselected],
    selected: Sequence[str],
    exit_status: int | None,
) -> Manifest:
    """Return the manifest so far.

    ``selected`` are the node ids to be run; ``exit_status`` is None until the run ends.
    """
    done = {record.nodeid for record in records}
    fields = {
        **run.facts,
        "run": run.name,
        "started": _format_utc(run.started),
        "finished": _format_utc(time.time()),
        "exit_status": exit_status,
        "seed": settings.seed,
        "again": run.rerun,
        "settings": settings.as_dict(),
        "versions": tool_versions(),
        "promises": list_promises(settings.profile),
        "judges_every_loss": True,
        "outages_under_load": True,
        "rates_problems": True,
        "scenarios": records,
        "left_out": deselected,
        "not_reached": [nodeid for nodeid in selected if nodeid not in done],
    }
    if shown_losses := list(chain.from_iterable(record.losses for record in records)):
        fields["losses"] = list(dict.fromkeys([*run.facts.get("losses", ()), *shown_losses]))
    if exit_status is None:
        fields["unfinished"] = True
    return repairs.mark_run(Manifest.model_validate(fields))


def _format_utc(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


class DerivedLists(BaseModel):
    """The keys of a stored manifest that follow from its other keys."""

    model_config = ConfigDict(defer_build=True)

    problems: list[RunProblem] = Field(
        [], description="Why tests did not pass, or the stack was not started; the most serious first"
    )
    untested: list[Untested] = Field(
        [], description="What the result says nothing about; what is particular to this stack first"
    )
    known_failures: list[ComparedFailure] = Field(
        [], description="With a baseline, how each defect, failure and entry compares; the most serious first"
    )


def serialise(manifest: Manifest) -> dict[str, Any]:
    """Return the manifest as it is stored, with the lists that every report shows."""
    assessment = assess(manifest)
    lists = DerivedLists(
        problems=assessment.problems, untested=collect_untested(manifest), known_failures=assessment.known_failures
    )
    return manifest.as_dict() | lists.model_dump(exclude=None if manifest.baseline else {"known_failures"})


def write(folder: Path, data: Mapping[str, Any]) -> None:
    """Write the manifest and ``SHA256SUMS``. Call it last: it also masks known secrets in every file of the folder.

    The command must have created the folder. A symbolic link may lead out of it, and is left alone.
    """
    write_running(folder, data)
    excluded = (folder / SUMS, folder / DOCUMENT)
    files = sorted(path for path in folder.rglob("*") if path.is_file() and not path.is_symlink())
    files = [path for path in files if path not in excluded]
    for path in files:
        mask_file(path)
    sums = "".join(f"{file_sha256(path)}  {path.relative_to(folder)}\n" for path in files)
    outputs.write_file(folder / SUMS, sums)


def write_running(folder: Path, data: Mapping[str, Any]) -> None:
    """Write the manifest alone. The write is atomic, so a killed run leaves the previous version."""
    text = json.dumps(_quote_non_finite(masked_data(data)), indent=2, default=str, ensure_ascii=False)
    outputs.write_file(folder / MANIFEST, text + "\n")


def _quote_non_finite(value: Any) -> Any:
    """Replace infinity and NaN with strings, at any depth, because JSON has no literals for them."""
    if isinstance(value, dict):
        return {key: _quote_non_finite(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_quote_non_finite(item) for item in value]
    if isinstance(value, float) and not math.isfinite(value):
        return json.dumps(value)
    return value


def file_sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read_evidence(folder: Path) -> Evidence:
    """Verify the files of a run against the checksums that it ended with."""
    try:
        sums = (folder / SUMS).read_bytes()
    except OSError:
        return Evidence(folder)

    lines = [line for line in sums.decode(errors="replace").splitlines() if line]
    altered = []
    for line in lines:
        expected, _, name = line.partition("  ")
        if _compute_checksum(folder, name) != expected:
            altered.append(name)
    return Evidence(folder=folder, digest=hashlib.sha256(sums).hexdigest(), files=len(lines), altered=tuple(altered))


def _compute_checksum(folder: Path, name: str) -> str:
    """Return the SHA-256 of a file, or "" if it is unreadable or outside the folder."""
    path = PurePosixPath(name)
    if not name or path.is_absolute() or ".." in path.parts:
        return ""
    try:
        return file_sha256(folder / name)
    except OSError:
        return ""


def read_verified(folder: Path, *, asked_by: str) -> Manifest:
    """Read a manifest for a verdict, which needs the run's files as the run has left them."""
    return read_evidence(folder).add_to(read_manifest(folder, asked_by=asked_by))


def read_unaltered(folder: Path, *, asked_by: str) -> Manifest:
    """Read a manifest whose results another run takes over. That run's own checksums would hide an edit."""
    manifest = read_verified(folder, asked_by=asked_by)
    if MANIFEST in manifest.altered:
        raise UserInputError(
            asked_by,
            f"{folder / MANIFEST}, which was changed after its run",
            f"the file that {SUMS} lists",
            "restore the file, or repeat that run",
        )
    return manifest


def read_manifest(folder: Path, *, asked_by: str, with_ledgers: bool = True) -> Manifest:
    """Read the manifest of a run. Raise UserInputError, naming ``asked_by``, if it is missing or invalid.

    With ``with_ledgers``, the outages that an old format lacks are read from the other files of the run.
    """
    file = folder / MANIFEST

    def build_error(problem: str, expected: str = EXPECTED_RUN, remedy: str = "name another run") -> UserInputError:
        return UserInputError(asked_by, f"{folder.name}, whose {file} {problem}", expected, remedy)

    try:
        data = json.loads(file.read_bytes())
    except OSError as error:
        remedy = f"check the name or path of the run ({error.strerror}: {file})"
        raise UserInputError(asked_by, folder.name, EXPECTED_RUN, remedy) from None
    except (ValueError, RecursionError) as error:
        raise build_error(f"is not valid JSON ({error})") from None

    stated_format = data.get("format") if isinstance(data, dict) else None
    if isinstance(stated_format, int) and stated_format > FORMAT:
        raise build_error(f"has format {stated_format}", f"a format up to {FORMAT}", "upgrade pytest-rmqha to read it")
    if not isinstance(data, dict) or not REQUIRED_KEYS.issubset(data):
        raise build_error("is not a pytest-rmqha manifest")

    try:
        return parse_manifest(data, folder if with_ledgers else None)
    except ValidationError as error:
        problem = error.errors()[0]
        key_path = ".".join(str(part) for part in problem["loc"])
        raise build_error(f"is invalid at {key_path} ({problem['msg']})") from None


def newest_first(reports: Path, most: int = 50) -> list[Manifest]:
    """Return the newest readable manifests in a reports folder."""
    manifests = []
    for file in reports.glob(f"*/{MANIFEST}"):
        with contextlib.suppress(UserInputError):
            manifests.append(read_manifest(file.parent, asked_by="reports", with_ledgers=False))
    manifests.sort(key=lambda manifest: manifest.started, reverse=True)
    return manifests[:most]


def format_schema() -> str:
    """Return the JSON schema of the manifest, with one line for each property and definition."""

    # Pydantic parses the source to find the docstrings of fields, which only the schema needs.
    class DocumentedManifest(DerivedLists, Manifest):
        __doc__ = Manifest.__doc__
        model_config = ConfigDict(title="Manifest", use_attribute_docstrings=True)

    schema = DocumentedManifest.model_json_schema()
    return _format_json({"$schema": "https://json-schema.org/draft/2020-12/schema", **schema}, levels=2)


def _format_json(value: object, levels: int, indent: str = "") -> str:
    """Format JSON with a line for each key of the outer ``levels`` of objects."""
    if levels == 0 or not isinstance(value, dict):
        return json.dumps(value)
    inner_indent = indent + "  "
    lines = []
    for key, item in value.items():
        text = _format_json(item, levels - 1, inner_indent)
        lines.append(f'{inner_indent}"{key}": {text}')
    return "{\n" + ",\n".join(lines) + "\n" + indent + "}"
