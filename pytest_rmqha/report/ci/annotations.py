"""The places that red lines name, as files of the repository that holds the configuration.

What is red in a run, at the lines of the judged files that can have caused it, as GitHub and GitLab show it in a change.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from pytest_rmqha.catalogue import PROMISE, place
from pytest_rmqha.report.html.markup import plain
from pytest_rmqha.results.legacy import check_of, split_places
from pytest_rmqha.runs.manifest import REFUSED, Manifest, records_of
from pytest_rmqha.runs.records import FAILED, GREEN, ScenarioRecord

_PLACE = re.compile(r"(?P<file>[^:]+):(?:(?P<line>\d+):?)? *(?P<text>.*?)(?:, and \d+ more)?", re.DOTALL)
Place = tuple[str, int, str]
"""(path from the repository's root, line, what stands there); the path is empty for a file that is none of theirs."""


class OwnFiles:
    """``config``: the folder as the run was given it, maybe on another machine. ``here``: anywhere in a checkout."""

    def __init__(self, config: str, here: Path) -> None:
        here, self._config = here.resolve(), config
        self.root = next((place for place in (here, *here.parents) if (place / ".git").exists()), here)
        self._folder = _below(self.root, PurePosixPath(config)) if config else None
        files = self._folder.rglob("*") if self._folder else ()
        self._files = sorted((file for file in files if file.is_file()), key=lambda file: (len(file.parts), file))

    @property
    def folder(self) -> str:
        """Its path from the root, ``.`` where it is not here."""
        return self._from_root(self._folder or self.root)

    def place(self, said: str) -> Place:
        """Of ``FILE:LINE: TEXT`` and ``FILE: nothing says TEXT``; the file with its whole path, or with the end of it."""
        found = _PLACE.fullmatch(said)
        if found is None:
            return "", 0, said
        path = PurePosixPath(found["file"])
        if self._folder and self._config and path.is_relative_to(self._config):
            path = PurePosixPath(self._folder / path.relative_to(self._config))
        file = next((file for file in self._files if file.parts[-len(path.parts) :] == path.parts), None)
        return self._from_root(file) if file else "", int(found["line"] or 1), found["text"]

    def _from_root(self, path: Path) -> str:
        return path.relative_to(self.root).as_posix()


def _below(root: Path, config: PurePosixPath) -> Path | None:
    """The folder in this checkout; of a run elsewhere the one with the longest end of its path."""
    if Path(config).is_relative_to(root):
        return Path(config)
    ends = (root.joinpath(*config.parts[start:]) for start in range(1, len(config.parts)))
    return next((place for place in ends if place.is_dir()), root if root.name == config.name else None)


ERROR, WARNING = "error", "warning"
Said = tuple[int, str, str]
"""(how late the line was named, ids, text)"""
SEVERITY = {ERROR: "critical", WARNING: "major"}


@dataclass(frozen=True)
class Annotation:
    """``file`` from the repository's root, empty where no line of theirs is suspect."""

    level: str
    title: str
    text: str
    file: str = ""
    line: int = 0


def annotations_of(manifest: Manifest, files: OwnFiles) -> list[Annotation]:
    """One for each suspect line, with every promise that names it, and for each that a program has refused.

    Broken promises come first, then those without an answer; in either the lines that are named first: GitHub shows ten of a
    step.
    """
    found: dict[tuple[str, str, int], list[Said]] = {}
    for said in manifest.get(REFUSED, ()):
        file, line, text = files.place(said)
        found.setdefault((ERROR, file, line), []).append((-1, "", plain(text if file else said)))
    for record in records_of(manifest):
        if record.outcome in GREEN:
            continue
        level = ERROR if record.outcome == FAILED and record.kind == PROMISE else WARNING
        for reason, places in _red(record):
            known = [(rank, *files.place(said)) for rank, said in enumerate(places)]
            theirs = [one for one in known if one[1]] or [(0, "", 0, "; ".join(places))]
            for rank, file, line, text in theirs:
                said = plain(" ".join(f"{reason}{f'. Look at: {text}' if text else ''}".split()))
                found.setdefault((level, file, line), []).append((rank, " ".join(record.ids), said))
    ordered = sorted(found.items(), key=lambda one: (one[0][0], min(rank for rank, _, _ in one[1])))
    return [Annotation(level, _title(level, said), _told(said), file, line) for (level, file, line), said in ordered]


def _told(said: Sequence[Said]) -> str:
    """Each text once; where there are several, with the ids that it is about."""
    texts: dict[str, list[str]] = {}
    for _, ids, text in said:
        texts.setdefault(text, []).append(ids)
    return "\n".join(f"{' '.join(ids)}: {text}" if len(texts) > 1 else text for text, ids in texts.items())


def _title(level: str, said: Sequence[Said]) -> str:
    names = sorted({name for _, ids, _ in said for name in ids.split()}, key=place)
    if not names:
        return "the program refuses its file"
    return f"{' '.join(names)} {'not kept' if level == ERROR else 'without an answer'}"


def _red(record: ScenarioRecord) -> list[tuple[str, Sequence[str]]]:
    """(what was seen, the places that it names) of each checker that is red, else of the error that ended the test."""
    checks = [check for check in map(check_of, record.verdicts) if check.is_red]
    return [(check.reason, check.places) for check in checks] or [split_places(record.error)]


def github(found: Sequence[Annotation], _: OwnFiles) -> str:
    """Workflow commands, a line each."""
    return "".join(f"::{one.level} {_properties(one)}::{_data(one.text)}\n" for one in found)


def _properties(one: Annotation) -> str:
    at = {"file": one.file, "line": str(one.line)} if one.file else {}
    said = {**at, "title": one.title}
    return ",".join(f"{key}={_data(value).replace(':', '%3A').replace(',', '%2C')}" for key, value in said.items())


def _data(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def gitlab(found: Sequence[Annotation], files: OwnFiles) -> str:
    """A code quality report. It wants a path of everything: what is no line's is the folder's."""
    issues = [
        {
            "description": f"{one.title}: {one.text}",
            "check_name": "rmqha",
            "fingerprint": hashlib.sha256(f"{one.title}\n{one.file}\n{one.line}".encode()).hexdigest(),
            "severity": SEVERITY[one.level],
            "location": {"path": one.file or files.folder, "lines": {"begin": one.line or 1}},
        }
        for one in found
    ]
    return json.dumps(issues, indent=2, ensure_ascii=False) + "\n"


FORMATS: Mapping[str, Callable[[Sequence[Annotation], OwnFiles], str]] = {"github": github, "gitlab": gitlab}
