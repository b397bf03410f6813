"""Formats a run as GitHub and GitLab annotations: its problems at their suspect lines, and what was not tested."""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha import features
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.text.short_paths import find_base
from pytest_rmqha.model.findings.difference import Difference, group_differences
from pytest_rmqha.model.findings.loss import Loss, format_confirmation
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.assumptions import describe_assumption
from pytest_rmqha.report.wording.known_failures import list_new_assumptions
from pytest_rmqha.report.wording.losses import describe_loss
from pytest_rmqha.report.wording.untested import MOST_NAMES, list_untested_lines
from pytest_rmqha.results.known.entries import FAILING, ComparedFailure, Standing
from pytest_rmqha.results.model import FAILED, RunProblem, ScenarioRecord
from pytest_rmqha.results.upgrade_findings import STEP_RAN
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.untested import collect_untested
from pytest_rmqha.scenarios.catalogue import PROMISE, place


class AnnotationLevel(StrEnum):
    """How serious an annotation is, the most serious first. The values are GitHub's workflow commands."""

    ERROR = "error"
    WARNING = "warning"
    NOTICE = "notice"


GITLAB_SEVERITIES = {
    AnnotationLevel.ERROR: "critical",
    AnnotationLevel.WARNING: "major",
    AnnotationLevel.NOTICE: "info",
}
TITLES = {
    AnnotationLevel.ERROR: "failed",
    AnnotationLevel.WARNING: "undecided",
    AnnotationLevel.NOTICE: "found a change of behaviour",
}
NOT_TESTED = "not tested"
MAX_PER_GITHUB_LEVEL = 10
"""GitHub shows this many errors, warnings and notices of a step, and drops the rest silently."""
MAX_NAMED_OMISSIONS = 20
REFUSAL_RANK = -1
"""A line that prevented the start comes before every suspect line."""


class Checkout:
    """Finds configuration files in the Git checkout that contains ``cwd``.

    ``config`` is the configuration folder as the run recorded it, possibly on another machine.
    """

    def __init__(self, config: str, cwd: Path) -> None:
        self._config = config
        self._root = find_base(cwd.resolve(), here=cwd.resolve())
        self._folder = _find_folder(self._root, PurePosixPath(config)) if config else None
        self._files = _list_files(self._folder) if self._folder else []

    @property
    def folder(self) -> str:
        """The path of the configuration folder from the root, or ``.`` if it is not in this checkout."""
        return (self._folder or self._root).relative_to(self._root).as_posix()

    def make_relative(self, name: str) -> str:
        """Return the path from the root of a file on this machine, or "" if it is not in the checkout."""
        file = Path(name)
        if file.is_file() and file.resolve().is_relative_to(self._root):
            return file.resolve().relative_to(self._root).as_posix()
        return ""

    def find(self, name: str) -> str:
        """Return a file's path from the root, or "" if it is not here.

        ``name`` is its full path, or begins in the configuration folder. Old runs stored only the end of the path.
        """
        path = PurePosixPath(name)
        if self._folder and path.is_relative_to(self._config):
            path = PurePosixPath(self._folder / path.relative_to(self._config))
        if self._folder and self._folder / path in self._files:
            return (self._folder / path).relative_to(self._root).as_posix()
        for file in self._files:
            ending = file.parts[-len(path.parts) :]
            if ending == path.parts:
                return file.relative_to(self._root).as_posix()
        return ""


def _find_folder(root: Path, config: PurePosixPath) -> Path | None:
    """Return the configuration folder in this checkout.

    For a run made elsewhere, the longest matching path suffix wins.
    """
    if Path(config).is_relative_to(root):
        return Path(config)
    for start in range(1, len(config.parts)):
        folder = root.joinpath(*config.parts[start:])
        if folder.is_dir():
            return folder
    return root if root.name == config.name else None


def _list_files(folder: Path) -> list[Path]:
    """Return the files below a folder, the least deeply nested first."""
    files = [path for path in folder.rglob("*") if path.is_file()]
    return sorted(files, key=lambda file: (len(file.parts), file))


@dataclass(frozen=True)
class Annotation:
    """A message for the CI system to show at a line.

    ``file`` is relative to the root of the repository. It is empty if no line in the repository is suspect.
    """

    level: AnnotationLevel
    title: str
    text: str
    file: str = ""
    line: int = 0


class _AnnotationKey(NamedTuple):
    """Messages that agree in these fields share an annotation."""

    level: AnnotationLevel
    file: str = ""
    line: int = 0
    label: str = ""
    """The end of the title if failures are compared, such as "failed (new)"."""


class _Entry(NamedTuple):
    """One message for an annotation. ``rank`` is the position of the line among the suspects."""

    key: _AnnotationKey
    rank: int
    ids: tuple[str, ...]
    text: str


def build_annotations(assessment: Assessment, checkout: Checkout) -> list[Annotation]:
    """Return one annotation for each suspect or refused line, and a last one for all that was not tested.

    GitHub shows only ten of a level, so the most suspect lines come first.
    """
    groups: dict[_AnnotationKey, list[_Entry]] = {}
    for entry in _list_entries(assessment, checkout):
        groups.setdefault(entry.key, []).append(entry)

    def importance(key: _AnnotationKey) -> tuple[int, int, bool]:
        return list(AnnotationLevel).index(key.level), min(entry.rank for entry in groups[key]), not key.file

    annotations = []
    for key in sorted(groups, key=importance):
        title = _format_title(key, groups[key])
        text = _format_text(groups[key])
        annotations.append(Annotation(level=key.level, title=title, text=text, file=key.file, line=key.line))
    annotations += dict.fromkeys(annotate_assumptions(list_new_assumptions(assessment.manifest), checkout.find))
    is_judged = bool(assessment.manifest.setting("fail_on_new"))
    annotations += annotate_losses(assessment.manifest.losses, checkout.find, is_judged=is_judged)
    annotations.sort(key=lambda annotation: list(AnnotationLevel).index(annotation.level))

    lines = list_untested_lines(ENGLISH, collect_untested(assessment.manifest), MOST_NAMES)
    untested = "\n".join(sanitise(line) for line in lines)
    return [*annotations, Annotation(level=AnnotationLevel.NOTICE, title=NOT_TESTED, text=untested)]


def annotate_assumptions(assumptions: Sequence[Difference], find_file: Callable[[str], str]) -> Iterator[Annotation]:
    """Yield an annotation at each line that has a new assumption. One that blocks the check is an error."""
    for group in group_differences(assumptions):
        is_blocking = group[0].is_blocking
        level = AnnotationLevel.ERROR if is_blocking else AnnotationLevel.NOTICE
        title = "assumption not accepted" if is_blocking else "new assumption"
        for name, line in dict.fromkeys((assumption.path, assumption.line) for assumption in group):
            file = find_file(name) if name else ""
            described = describe_assumption(ENGLISH, group, with_places=not file)
            text = f"{described.statement}\n{described.command}".rstrip()
            yield Annotation(level=level, title=title, text=text, file=file, line=(line or 1) if file else 0)


def annotate_losses(
    losses: Sequence[Loss], find_file: Callable[[str], str], *, is_judged: bool
) -> Iterator[Annotation]:
    """Yield an annotation for each loss, at its new line. A line of the deployed files is not in the checkout."""
    for loss in losses:
        described = describe_loss(ENGLISH, loss)
        lines = [described.statement, *described.details]
        level = AnnotationLevel.WARNING if loss.needs_confirmation else AnnotationLevel.NOTICE
        if is_judged and loss.needs_confirmation and not loss.is_confirmed:
            level = AnnotationLevel.ERROR
            lines += [ENGLISH("losses_advice"), format_confirmation(loss)]

        title = "accepted loss" if loss.is_confirmed else "loss"
        annotation = Annotation(level=level, title=title, text="\n".join(lines))
        if loss.after and (file := find_file(loss.after.path)):
            annotation = replace(annotation, file=file, line=loss.after.line or 1)
        yield annotation


def _list_entries(assessment: Assessment, checkout: Checkout) -> Iterator[_Entry]:
    for record in assessment.manifest.scenarios:
        yield from _describe_upgrade_findings(record, checkout)
    yield from _describe_new_defects(assessment.known_failures, checkout)
    for problem in assessment.problems:
        if problem.source == "refusal":
            yield _describe_refusal(problem, checkout)
        elif problem.source != "upgrade" or problem.name == STEP_RAN:  # each finding has an annotation already
            entries = _describe_problem(problem, checkout)
            yield from _mark_standing(entries, assessment.find_standings(problem))


def _describe_new_defects(compared: Sequence[ComparedFailure], checkout: Checkout) -> Iterator[_Entry]:
    for item in compared:
        if not item.key.scenario and item.standing in FAILING:
            file = checkout.find(item.file) if item.file else ""
            key = _AnnotationKey(AnnotationLevel.ERROR, file, item.line or 1, label=f"defect ({item.standing})")
            yield _Entry(key=key, rank=0, ids=(), text=sanitise(f"{item.key}: {item.message}"))


def _mark_standing(entries: list[_Entry], standings: set[Standing]) -> list[_Entry]:
    """Label a failure as new, and omit a known one. One that guards nothing becomes a notice."""
    if not standings.isdisjoint(FAILING):
        level = AnnotationLevel.ERROR
        label = "failed (new)" if Standing.NEW in standings else "failed (expired)"
    elif not standings or Standing.UNDECIDED in standings:
        return entries
    elif Standing.KNOWN in standings:
        return []
    else:
        level = AnnotationLevel.NOTICE
        label = "guards nothing"
    return [entry._replace(key=entry.key._replace(level=level, label=label)) for entry in entries]


def _describe_upgrade_findings(record: ScenarioRecord, checkout: Checkout) -> Iterator[_Entry]:
    if record.upgrade is None:
        return
    format_finding = features.load("format_finding")
    for finding in record.upgrade.findings:
        level = AnnotationLevel.ERROR if finding.is_blocking else AnnotationLevel.NOTICE
        file = checkout.find(finding.location.file)
        key = _AnnotationKey(level, file, finding.location.line or 1) if file else _AnnotationKey(level)
        yield _Entry(key=key, rank=0, ids=record.ids, text=format_finding(record.upgrade, finding))


def _describe_refusal(problem: RunProblem, checkout: Checkout) -> _Entry:
    if not problem.locations:
        key = _AnnotationKey(AnnotationLevel.ERROR)
        return _Entry(key=key, rank=REFUSAL_RANK, ids=(), text=sanitise(problem.message))
    location = problem.locations[0]
    file = checkout.find(location.file)
    is_outside_checkout = location.file and not file
    text = str(location) if is_outside_checkout else _quote(location)
    key = _AnnotationKey(AnnotationLevel.ERROR, file, location.line or 1)
    return _Entry(key=key, rank=REFUSAL_RANK, ids=(), text=sanitise(text))


def _describe_problem(problem: RunProblem, checkout: Checkout) -> list[_Entry]:
    """Return an entry for each suspect line in the checkout or, if there is none, one entry without a file."""
    is_failed_promise = problem.result == FAILED and problem.kind == PROMISE
    level = AnnotationLevel.ERROR if is_failed_promise else AnnotationLevel.WARNING

    entries = []
    for rank, location in enumerate(problem.locations):
        if file := checkout.find(location.file):
            key = _AnnotationKey(level, file, location.line or 1)
            entries.append(_Entry(key=key, rank=rank, ids=problem.ids, text=_format_message(problem, _quote(location))))
    if entries:
        return entries

    suspects = "; ".join(str(location) for location in problem.locations)
    return [_Entry(key=_AnnotationKey(level), rank=0, ids=problem.ids, text=_format_message(problem, suspects))]


def _format_message(problem: RunProblem, suspects: str) -> str:
    text = f"{problem.summary}. Look at: {suspects}" if suspects else problem.summary
    return sanitise(" ".join(text.split()))


def _quote(location: Location) -> str:
    text = location.quote
    if location.why:
        text += f" ({location.why})"
    if location.fix:
        text += f". Fix: {location.fix}"
    return text


def _format_text(entries: Sequence[_Entry]) -> str:
    """Return each message once. If there are several, each is prefixed with its scenario ids."""
    ids_by_text: dict[str, list[str]] = {}
    for entry in entries:
        ids_by_text.setdefault(entry.text, []).extend(entry.ids)

    lines = []
    for text, ids in ids_by_text.items():
        if ids and len(ids_by_text) > 1:
            text = f"{' '.join(ids)}: {text}"
        lines.append(text)
    return "\n".join(lines)


def _format_title(key: _AnnotationKey, entries: Sequence[_Entry]) -> str:
    ids = sorted({name for entry in entries for name in entry.ids}, key=place)
    if key.label:
        return " ".join([*ids, key.label])
    if not ids:
        return "invalid configuration"
    return f"{' '.join(ids)} {TITLES[key.level]}"


def format_github(annotations: Sequence[Annotation], _: Checkout) -> str:
    """Return one workflow command for each annotation that GitHub will show."""
    shown: list[Annotation] = []
    for level in AnnotationLevel:
        shown += _limit_for_github([annotation for annotation in annotations if annotation.level is level])
    return "".join(_format_command(annotation) for annotation in shown)


def _limit_for_github(annotations: Sequence[Annotation]) -> list[Annotation]:
    """Let one annotation name those of a level that GitHub would drop. What was not tested is always shown."""
    if len(annotations) <= MAX_PER_GITHUB_LEVEL:
        return list(annotations)
    untested = [annotation for annotation in annotations if annotation.title == NOT_TESTED]
    others = [annotation for annotation in annotations if annotation.title != NOT_TESTED]
    room = MAX_PER_GITHUB_LEVEL - len(untested) - 1
    omitted = others[room:]

    names = [f"{each.title} ({each.file}:{each.line})" if each.file else each.title for each in omitted]
    text = f"GitHub shows no annotation for {format_list(names, MAX_NAMED_OMISSIONS)}."
    return [*others[:room], Annotation(omitted[0].level, f"{len(omitted)} more annotations", text), *untested]


def _format_command(annotation: Annotation) -> str:
    properties = f"title={_escape_property(annotation.title)}"
    if annotation.file:
        properties = f"file={_escape_property(annotation.file)},line={annotation.line},{properties}"
    return f"::{annotation.level} {properties}::{_escape(annotation.text)}\n"


def _escape_property(text: str) -> str:
    return _escape(text).replace(":", "%3A").replace(",", "%2C")


def _escape(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def format_gitlab(annotations: Sequence[Annotation], checkout: Checkout) -> str:
    """Return a code quality report."""
    issues = []
    repetitions: Counter[str] = Counter()
    for annotation in annotations:
        # GitLab shows one issue for each fingerprint. The text is no part of it, because its figures vary.
        identity = f"{annotation.title}\n{annotation.file}\n{annotation.line}"
        suffix = f"\n{repetitions[identity]}" if repetitions[identity] else ""
        repetitions[identity] += 1
        issues.append(_build_issue(annotation, identity + suffix, checkout))
    return json.dumps(issues, indent=2, ensure_ascii=False) + "\n"


def _build_issue(annotation: Annotation, identity: str, checkout: Checkout) -> dict[str, object]:
    return {
        "description": f"{annotation.title}: {annotation.text}",
        "check_name": "rmqha",
        "fingerprint": hashlib.sha256(identity.encode()).hexdigest(),
        "severity": GITLAB_SEVERITIES[annotation.level],
        # Every issue needs a path and a line.
        "location": {"path": annotation.file or checkout.folder, "lines": {"begin": annotation.line or 1}},
    }


FORMATS: Mapping[str, Callable[[Sequence[Annotation], Checkout], str]] = {
    "github": format_github,
    "gitlab": format_gitlab,
}
