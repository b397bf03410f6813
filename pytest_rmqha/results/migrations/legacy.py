"""Reads the manifests of formats 1 and 2, which stored results as sentences.

Its patterns are frozen copies of what those versions wrote, so they must not follow changes of wording elsewhere.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Literal, NamedTuple

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.results.model import (
    FORMAT,
    AgreedDeviation,
    Check,
    Deselected,
    Error,
    FaultOutage,
    Gap,
    Manifest,
    Phase,
    Reason,
    ReasonCode,
    ScenarioRecord,
    requires_profile,
)

FORMATS = (1, 2)

_FIRST_PROMISES = [f"G{number}" for number in range(1, 12)]
"""Format 1 did not list the promises of its profile. Every version had these."""
_MINIMUM_CHECKS = frozenset({"idle_client_survives", "loss_is_seen"})
_OUTCOMES: Mapping[str, Literal["passed", "failed"]] = {"HELD": "passed", "BROKEN": "failed", "ACCEPTED": "failed"}

_CHECK = re.compile(r"(HELD|UNDECIDED|BROKEN|ACCEPTED) (.*?): (.*)", re.DOTALL)
"""Matches ``HELD checker(15 s): a sentence``."""
_NUMBER = r"-?(?:\d+(?:\.\d+)?(?:e[+-]\d+)?|inf|nan)"
_MEASUREMENT = re.compile(rf" \(measured (?P<value>{_NUMBER}), budget (?P<limit>{_NUMBER})\)$")
"""Matches `` (measured 0.4, budget 15)`` at the end of a check."""
_BUDGET_WITH_UNIT = r"budget {limit} ?(?P<unit>s|ms|%)(?!\w)"
"""Matches ``budget 15 s`` once the limit is filled in. Only the sentence has the unit."""
_LOST = re.compile(r"(?P<lost>\d+) of (?P<total>\d+) confirmed messages were lost")
"""Matches ``3 of 500 confirmed messages were lost``."""

_NEXT_LOCATION = re.compile(
    r"""
    ,[ ]
    (?=
        (?: [^\s,]+                    # a path without spaces,
          | [^,:()"]+ / [^\s,:]+       # or one with spaces in its folders
        ) :
        (?: \d+ :? [ ]                 # a line number,
          | [ ]nothing[ ]says[ ]       # or the wording for a missing setting
        )
    )
    """,
    re.VERBOSE,
)
"""Matches the comma before ``haproxy.cfg:12: `` or ``rabbitmq.conf: nothing says ``. A quoted line has commas too."""
_LOCATION = re.compile(
    r"""
    (?P<file> [^:]+ ) :                # haproxy.cfg:
    (?: (?P<line> \d+ ) :? )?          # 12:
    (?: [ ]+ | $ )
    (?P<text> .*? )                    # timeout client 5s
    (?: [ ] \( (?P<why> .* ) \) )?     # (too short)
    (?: ,[ ]and[ ] \d+ [ ]more )?      # , and 2 more
    """,
    re.DOTALL | re.VERBOSE,
)
"""Matches ``haproxy.cfg:12: timeout client 5s (too short), and 2 more``. Only the file is required."""
_NOT_UP = "this configuration does not come up"
_DEFECT = re.compile(r"A defect of this RabbitMQ version, not of the files: (.*?)(?:\. Seen: |$)")
"""Captures the description of a known bug, without the evidence that follows ``Seen:``."""

_REASONS: Mapping[ReasonCode, str] = {
    "profile": r"profile \w+ has it not, (?P<profile>\w+) has$",
    "not_selected": r"not chosen on the command line \(-k, -m or --deselect\)$",
    "shard": r"belongs to shard (?P<shard>\d+/\d+)",
    "demonstration": r"a demonstration sets an unsafe thing itself",
    "passed_earlier": r"passed already in (?P<run>[^:]+)",
    "failed_earlier": r"FAILED already in (?P<run>[^:]+)",
}
"""How each reason for a deselection began, such as ``belongs to shard 2/3``. The groups are fields of ``Reason``."""
_NOT_REACHED = re.compile(r"no run(?: of shard (?P<shard>\d+/\d+))? reached (?P<nodeid>.+)")
"""Matches ``no run of shard 2/3 reached NODEID``."""
_NOT_RUN = re.compile(r"(?P<reason>.+), (?:which is not among the runs|and no run has it)")
"""Matches ``belongs to shard 2/3, and no run has it``."""

# These match the lines of a ledger, in this order:
#
#   fault “rmq2 is killed” at +5.00 s; seconds after it:
#       20.00  fault healed (rmq2 is killed)
#     the clients' outage by phases, 4.10 s:
#        3.90  new leader  <- longest
_FAULT = re.compile(r"^fault “(?P<title>.*)” at \+[\d.]+ s; seconds after it:$")
_HEALED = re.compile(r"^ +(?P<seconds>[\d.]+)  fault healed\b")
_OUTAGE = re.compile(r"^  the clients' outage by phases, (?P<seconds>[\d.]+) s:$")
_PHASE = re.compile(r"^ +(?P<seconds>[\d.]+)  (?P<label>.+?)(?:  <- longest)?$")


class _FaultKey(NamedTuple):
    """Identifies a fault in both a ledger and the timeline. ``number`` counts the experiment's faults from 0."""

    experiment: str
    number: int
    title: str


def upgrade(data: Mapping[str, object], folder: Path | None = None) -> Manifest:
    """Return an old manifest as today's model. Outages that it lacks are read from the ledgers in ``folder``."""
    # A null falls back to the default of its field. Only that of exit_status has a meaning: the run is unfinished.
    stated = {key: value for key, value in data.items() if value is not None or key == "exit_status"}
    old = Manifest.model_validate({"promises": _FIRST_PROMISES, **stated, "format": FORMAT})
    parsed: dict[str, object] = {
        "scenarios": [_upgrade_record(record, old.agreement.deviations) for record in old.scenarios],
        "left_out": [_upgrade_deselected(test) for test in old.left_out],
        "gaps": [_parse_gap(text, old.left_out) for text in old.lacking],
        "refused_locations": [_parse_location(line) or Location("", text=line) for line in old.refused],
    }
    if folder is not None and "outages" not in stated:
        parsed["outages"] = _read_ledgers(folder)
    return old.model_copy(update=parsed)


def _upgrade_record(record: ScenarioRecord, deviations: Sequence[AgreedDeviation]) -> ScenarioRecord:
    own_deviations = [deviation for deviation in deviations if deviation.scenario in record.ids]
    checks = tuple(_add_metric(parse_check(line), own_deviations) for line in record.verdicts)
    exception = _parse_error(record.error) if record.error else None
    return replace(record, checks=checks, exception=exception)


def _add_metric(check: Check, deviations: Sequence[AgreedDeviation]) -> Check:
    """Give an accepted check the metric of the deviation that its message quotes."""
    if check.accepted:
        for deviation in deviations:
            if f"by {deviation.owner}: {deviation.reason}" in check.message:
                return replace(check, metric=deviation.measure)
    return check


def _upgrade_deselected(test: Deselected) -> Deselected:
    return Deselected.because(_parse_reason(test.reason), test.nodeid, test.ids, test.kind)


def parse_check(line: str) -> Check:
    """Parse ``HELD name(15 s): a sentence; see FILE:LINE: TEXT (measured 0.4, budget 15)``."""
    match = _CHECK.fullmatch(line)
    if match is None:
        return Check("", "undecided", line)
    word, checker, text = match.groups()

    measurement = _MEASUREMENT.search(text)
    if measurement:
        text = text[: measurement.start()]
    message, locations = _split_locations(text)
    check = Check(
        checker=checker,
        outcome=_OUTCOMES.get(word, "undecided"),
        message=message,
        accepted=word == "ACCEPTED",
        locations=locations,
    )

    if measurement:
        return replace(
            check,
            value=float(measurement["value"]),
            limit=float(measurement["limit"]),
            unit=_find_unit(message, measurement["limit"]),
            is_minimum=check.name in _MINIMUM_CHECKS,
        )
    if loss := _LOST.match(message):
        return replace(check, value=float(loss["lost"]), unit="messages", limit=0.0, total=int(loss["total"]))
    return check


def _find_unit(message: str, limit: str) -> str:
    match = re.search(_BUDGET_WITH_UNIT.format(limit=re.escape(limit)), message)
    return match["unit"] if match else ""


def _parse_error(line: str) -> Error:
    """Parse ``ExceptionType: a sentence; see FILE:LINE: TEXT``. The type and the locations are optional."""
    text, locations = _split_locations(line)
    error_type, colon, message = text.partition(": ")
    if not colon or not error_type.isidentifier():
        error_type = ""
        message = text
    defect = _DEFECT.search(line)
    return Error(
        type=error_type,
        message=message,
        locations=locations,
        stack_not_up=error_type == "StackNotUp" or _NOT_UP in line,
        known_defects=(defect[1],) if defect else (),
    )


def _split_locations(text: str) -> tuple[str, tuple[Location, ...]]:
    """Split a text into its message and its locations. What is not a location stays in the message."""
    message, _, references = text.partition("; see ")
    locations = []
    for reference in dict.fromkeys(_NEXT_LOCATION.split(references)):
        if location := _parse_location(reference):
            locations.append(location)
        elif reference:
            message += f"; see {reference}"
    return message, tuple(locations)


def _parse_location(text: str) -> Location | None:
    match = _LOCATION.fullmatch(text)
    if match is None:
        return None
    line = int(match["line"]) if match["line"] else None
    return Location(file=match["file"], line=line, text=match["text"], why=match["why"] or "")


def _parse_reason(text: str) -> Reason:
    for code, pattern in _REASONS.items():
        if match := re.match(pattern, text):
            if code == "profile":
                return requires_profile(match["profile"])
            details = match.groupdict()
            return Reason(text, code, shard=details.get("shard", ""), run=details.get("run", ""))
    return Reason(text)


def _parse_gap(text: str, deselected: Sequence[Deselected]) -> Gap:
    """Parse what a merge lacked: a test that no run reached, or ``NODEID: REASON, and no run has it``."""
    if match := _NOT_REACHED.fullmatch(text):
        return Gap(text=text, code="not_reached", nodeid=match["nodeid"], shard=match["shard"] or "")

    # A node id can contain ": " itself, so the text is compared with the known ones.
    for test in deselected:
        prefix = f"{test.nodeid}: "
        if not text.startswith(prefix):
            continue
        if match := _NOT_RUN.fullmatch(text.removeprefix(prefix)):
            reason = _parse_reason(match["reason"])
            return Gap(text=text, code=reason.code, nodeid=test.nodeid, shard=reason.shard, run=reason.run)
    return Gap(text)


def _read_ledgers(folder: Path) -> dict[str, list[FaultOutage]]:
    """Return the outages of each experiment."""
    injection_times = _read_injection_times(folder)
    outages: dict[str, list[FaultOutage]] = {}
    for file in sorted((folder / "scenarios").glob("*.txt")):
        experiment = file.stem
        ledger = file.read_text(encoding="utf-8", errors="replace")
        outages[experiment] = []
        for number, outage in enumerate(parse_ledger(ledger)):
            injected_at = injection_times.get(_FaultKey(experiment, number, outage.fault), "")
            outages[experiment].append(replace(outage, at=injected_at))
    return outages


def _read_injection_times(folder: Path) -> dict[_FaultKey, str]:
    """Return the time of each injection in UTC, as far as the timeline can be read."""
    times: dict[_FaultKey, str] = {}
    experiment = ""
    number = 0
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        for line in (folder / "timeline.jsonl").read_text(encoding="utf-8").splitlines():
            event = json.loads(line)
            if event["kind"] == EventKind.SCENARIO_BEGIN:
                experiment = str(event["subject"])
                number = 0
            elif event["kind"] == EventKind.FAULT_INJECTED:
                times[_FaultKey(experiment, number, str(event["subject"]))] = str(event["utc"])
                number += 1
    return times


def parse_ledger(text: str) -> list[FaultOutage]:
    """Parse the blocks of a ledger that start with ``fault “TITLE”``."""
    outages = []
    for block in text.split("\n\n"):
        lines = block.splitlines()
        starts = [number for number, line in enumerate(lines) if _FAULT.match(line)]
        for start, end in pairwise([*starts, len(lines)]):
            outages.append(_parse_fault(lines[start:end]))
    return outages


def _parse_fault(lines: Sequence[str]) -> FaultOutage:
    """Parse one fault's lines of a ledger: its heading, its milestones and, if clients stalled, the phases."""
    title = _FAULT.sub(r"\g<title>", lines[0])
    lasted = _find_heal_time(lines)
    for number, line in enumerate(lines):
        if outage := _OUTAGE.match(line):
            phases = _parse_phases(lines[number + 1 :])
            return FaultOutage(fault=title, seconds=float(outage["seconds"]), phases=phases, lasted=lasted)
    return FaultOutage(title, lasted=lasted)


def _find_heal_time(lines: Sequence[str]) -> float | None:
    for line in lines:
        if match := _HEALED.match(line):
            return float(match["seconds"])
    return None


def _parse_phases(lines: Sequence[str]) -> tuple[Phase, ...]:
    matches = [_PHASE.match(line) for line in lines]
    return tuple(Phase(match["label"], float(match["seconds"])) for match in matches if match)
