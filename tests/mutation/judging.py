"""What one run of the gate said of one change, read from its manifest. Pure but for reading that file."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.location import format_locations
from pytest_rmqha.results.model import FAILED, PASSED, Check, Error, ScenarioRecord
from pytest_rmqha.runs.manifest import parse_manifest

CAUGHT, OTHER_FAILURE, NO_VERDICT, MISSED = "caught", "red for another reason", "no verdict", "missed"
REFUSED, PASSED_GATE, FALSE_ALARM = "refused by the preflight", "green", "FALSE ALARM"
LONGEST = 900
_REFUSAL = re.compile(r"(\S+?):(\d+): error: ")
"""A configuration that is refused during collection leaves no manifest, only this compiler-style output."""


@dataclass(frozen=True)
class Result:
    """``line``: the red line that counts, ``id`` the scenario that it is of. ``blamed``: the file, line and text of its first suspect.

    ``preflight``: whether the preflight said anything, which it does not of the reference; None if the run never came to it.
    ``asked_of``: fingerprint of the reference, the change and the tests; another one than today's means: run it again.
    """

    change: str
    outcome: str
    id: str = ""
    measure: str = ""
    value: str = ""
    budget: str = ""
    line: str = ""
    preflight: bool | None = None
    preflight_said: str = ""
    seconds: float = 0.0
    ran: tuple[str, ...] = field(default=())
    asked_of: str = ""
    blamed: tuple[str, int | None, str] | None = None

    def as_dict(self) -> dict[str, Any]:
        return asdict(self)


def _failures(record: ScenarioRecord) -> Sequence[Check | Error]:
    """Return the failed checks of a test, or else the error that ended it."""
    checks = [check for check in record.checks if check.outcome == FAILED and not check.accepted]
    return checks or ([record.exception] if record.exception else [])


def _headline(problem: Check | Error) -> str:
    return f"BROKEN {problem.checker}: {problem.summary}" if isinstance(problem, Check) else problem.summary


def _result(change: str, outcome: str, name: str, problem: Check | Error, ran: tuple[str, ...]) -> Result:
    line = (_headline(problem) + format_locations(problem.locations))[:LONGEST]
    blamed = next(((one.file, one.line, one.text) for one in problem.locations), None)
    if isinstance(problem, Error):
        return Result(change, outcome, name, problem.type, line=line, ran=ran, blamed=blamed)
    value, limit = ("" if n is None else f"{n:g} {problem.unit}".strip() for n in (problem.value, problem.limit))
    return Result(change, outcome, name, problem.checker, value, limit, line, ran=ran, blamed=blamed)


def judge_mutant(change: str, because: str, manifest: Mapping[str, Any] | None, said: str) -> Result:
    """Caught only if a test *failed* with a line that matches; a harness error is no verdict, whatever it names.

    Without a manifest, or without a test in it, the session ended before anything ran, and ``said`` is the last that it printed.
    """
    if manifest is None or not manifest["scenarios"]:
        return _not_run(change, said)
    records = parse_manifest(manifest).scenarios
    ran = tuple(dict.fromkeys(name for record in records for name in record.ids))
    red = [(record, problem) for record in records if record.outcome == FAILED for problem in _failures(record)]
    right = [(record, problem) for record, problem in red if re.search(because, _headline(problem))]
    unsure = [(r, r.exception or Error("", r.outcome)) for r in records if r.outcome not in (PASSED, FAILED)]
    for outcome, found in ((CAUGHT, right), (OTHER_FAILURE, red), (NO_VERDICT, unsure)):
        if found:
            record, problem = found[0]
            return _result(change, outcome, record.ids[0], problem, ran)
    cut_off = manifest.get("unfinished") or manifest.get("not_reached")
    return Result(
        change, NO_VERDICT if cut_off or not ran else MISSED, line=said.strip()[-LONGEST:] if cut_off else "", ran=ran
    )


def judge_harmless(change: str, manifest: Mapping[str, Any] | None, said: str, asked: Iterable[str] = ()) -> Result:
    """Green only if every scenario that was asked for ran and passed; anything else is a false alarm, harness errors included."""
    seen = judge_mutant(change, ".", manifest, said)
    if seen.outcome == MISSED and (lacking := [name for name in asked if name not in seen.ran]):
        seen = Result(change, NO_VERDICT, line=f"did not run: {' '.join(lacking)}", ran=seen.ran)
    return Result(**{**seen.as_dict(), "outcome": PASSED_GATE if seen.outcome == MISSED else FALSE_ALARM})


def with_preflight(result: Result, manifest: Mapping[str, Any] | None) -> Result:
    """With the first thing that the run's own preflight said."""
    if result.outcome == REFUSED:
        return replace(result, preflight=True, preflight_said=result.line)
    if manifest is None or "preflight" not in manifest:
        return result
    said = [line for line in manifest["preflight"] if ": warning: " in line]
    return replace(result, preflight=bool(said), preflight_said="".join(said[:1])[:LONGEST])


def _not_run(change: str, said: str) -> Result:
    errors = [line.strip() for line in said.splitlines() if ": error: " in line]
    last = errors[:1] or [
        line for line in said.splitlines() if line.startswith(("ERROR", "Exit:", "!", "E ")) or "expected" in line
    ]
    line = " ".join(last[:3])[:LONGEST] or said.strip()[-LONGEST:]
    if "before anything was started" not in said:
        return Result(change, NO_VERDICT, line=line)
    blamed = (place[1], int(place[2]), "") if (place := _REFUSAL.search(line)) else None
    return Result(change, REFUSED, measure="configuration refused", line=line, blamed=blamed)


def load_manifest(reports: Path, without: str = "") -> Mapping[str, Any] | None:
    """The manifest of the one run in a reports folder. ``without``: a temporary path, which is taken out of it."""
    found = sorted(reports.glob("*/manifest.json"))
    return json.loads(found[-1].read_text(encoding="utf-8").replace(without, "")) if found else None
