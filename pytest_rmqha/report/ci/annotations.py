"""Formats failures as GitHub and GitLab annotations at the suspect lines of the user's repository."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha.catalogue import PROMISE, place
from pytest_rmqha.location import Location
from pytest_rmqha.masking.words import sanitise
from pytest_rmqha.results.model import FAILED, SUCCESSFUL, Error, Manifest

ERROR, WARNING = "error", "warning"
SEVERITY = {ERROR: "critical", WARNING: "major"}


class Checkout:
    """Finds configuration files in the Git checkout that contains ``cwd``.

    ``config`` is the configuration folder as the run recorded it, possibly on another machine.
    """

    def __init__(self, config: str, cwd: Path) -> None:
        cwd, self._config = cwd.resolve(), config
        self._root = next((folder for folder in (cwd, *cwd.parents) if (folder / ".git").exists()), cwd)
        self._folder = _find_folder(self._root, PurePosixPath(config)) if config else None
        files = self._folder.rglob("*") if self._folder else ()
        self._files = sorted((file for file in files if file.is_file()), key=lambda file: (len(file.parts), file))

    @property
    def folder(self) -> str:
        """The path of the configuration folder from the root, or ``.`` if it is not in this checkout."""
        return (self._folder or self._root).relative_to(self._root).as_posix()

    def find(self, name: str) -> str:
        """Return the path from the root of a file that is named by its full path or the end of it, or "" if it is not here."""
        path = PurePosixPath(name)
        if self._folder and path.is_relative_to(self._config):
            path = PurePosixPath(self._folder / path.relative_to(self._config))
        file = next((file for file in self._files if file.parts[-len(path.parts) :] == path.parts), None)
        return file.relative_to(self._root).as_posix() if file else ""


def _find_folder(root: Path, config: PurePosixPath) -> Path | None:
    """Return the configuration folder in this checkout. For a run made elsewhere, the longest matching path suffix wins."""
    if Path(config).is_relative_to(root):
        return Path(config)
    suffixes = (root.joinpath(*config.parts[start:]) for start in range(1, len(config.parts)))
    return next((folder for folder in suffixes if folder.is_dir()), root if root.name == config.name else None)


@dataclass(frozen=True)
class Annotation:
    """``file`` is relative to the root of the repository. It is empty if no line in the repository is suspect."""

    level: str
    title: str
    text: str
    file: str = ""
    line: int = 0


class _Entry(NamedTuple):
    """One message for an annotation. ``rank`` is the position of the line among the suspects."""

    rank: int
    ids: tuple[str, ...]
    text: str


def build_annotations(manifest: Manifest, checkout: Checkout) -> list[Annotation]:
    """Return one annotation for each suspect or refused line.

    GitHub shows only ten for each step, so failed promises come first, and within a level the most suspect lines.
    """
    found: dict[tuple[str, str, int], list[_Entry]] = {}
    for one in manifest.refused_locations:
        file = checkout.find(one.file)
        text = _quote(one) if file or not one.file else str(one)
        found.setdefault((ERROR, file, one.line or 1), []).append(_Entry(-1, (), sanitise(text)))
    for record in manifest.scenarios:
        if record.outcome in SUCCESSFUL:
            continue
        level = ERROR if record.outcome == FAILED and record.kind == PROMISE else WARNING
        for problem in record.problems or (Error("", record.outcome),):
            suspects = [
                (rank, file, one.line or 1, _quote(one))
                for rank, one in enumerate(problem.locations)
                if (file := checkout.find(one.file))
            ]
            for rank, file, line, quote in suspects or [(0, "", 0, "; ".join(map(str, problem.locations)))]:
                text = f"{problem.summary}. Look at: {quote}" if quote else problem.summary
                found.setdefault((level, file, line), []).append(
                    _Entry(rank, record.ids, sanitise(" ".join(text.split())))
                )
    ordered = sorted(found.items(), key=lambda item: (item[0][0], min(entry.rank for entry in item[1])))
    return [
        Annotation(level, _format_title(level, entries), _format_text(entries), file, line)
        for (level, file, line), entries in ordered
    ]


def _quote(location: Location) -> str:
    why, fix = f" ({location.why})" if location.why else "", f". Fix: {location.fix}" if location.fix else ""
    return location.text + why + fix


def _format_text(entries: Sequence[_Entry]) -> str:
    """Return each message once. If there are several, each is prefixed with its scenario ids."""
    texts: dict[str, list[str]] = {}
    for entry in entries:
        texts.setdefault(entry.text, []).extend(entry.ids)
    return "\n".join(f"{' '.join(ids)}: {text}" if ids and len(texts) > 1 else text for text, ids in texts.items())


def _format_title(level: str, entries: Sequence[_Entry]) -> str:
    names = sorted({name for entry in entries for name in entry.ids}, key=place)
    return f"{' '.join(names)} {'failed' if level == ERROR else 'undecided'}" if names else "invalid configuration"


def format_github(annotations: Sequence[Annotation], _: Checkout) -> str:
    """Return one workflow command for each annotation."""
    return "".join(f"::{one.level} {_format_properties(one)}::{_escape(one.text)}\n" for one in annotations)


def _format_properties(one: Annotation) -> str:
    values = {**({"file": one.file, "line": str(one.line)} if one.file else {}), "title": one.title}
    return ",".join(f"{key}={_escape(value).replace(':', '%3A').replace(',', '%2C')}" for key, value in values.items())


def _escape(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def format_gitlab(annotations: Sequence[Annotation], checkout: Checkout) -> str:
    """Return a code quality report. Every issue needs a path, so one without a file gets the configuration folder."""
    issues = [
        {
            "description": f"{one.title}: {one.text}",
            "check_name": "rmqha",
            "fingerprint": hashlib.sha256(f"{one.title}\n{one.file}\n{one.line}".encode()).hexdigest(),
            "severity": SEVERITY[one.level],
            "location": {"path": one.file or checkout.folder, "lines": {"begin": one.line or 1}},
        }
        for one in annotations
    ]
    return json.dumps(issues, indent=2, ensure_ascii=False) + "\n"


FORMATS: Mapping[str, Callable[[Sequence[Annotation], Checkout], str]] = {
    "github": format_github,
    "gitlab": format_gitlab,
}
