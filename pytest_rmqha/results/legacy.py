"""Reads old manifests: formats 1 and 2, which stored their results as sentences, and those that left a loss unjudged.

This is the only module that parses the project's own messages. Its patterns are frozen copies of what those versions wrote, so
they must not follow changes of wording elsewhere.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Literal

from pytest_rmqha.catalogue import CATALOGUE, PROMISE
from pytest_rmqha.checkers.delivery import LOSS
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.location import Location
from pytest_rmqha.results.model import (
    FAILED,
    FORMAT,
    SUCCESSFUL,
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

_FIRST_PROMISES = [f"G{number}" for number in range(1, 12)]
"""Format 1 did not list the promises of its profile. Every version had these."""
_MAY_LOSE = frozenset({"S2", "S11", "B9", "C3", "K11", "L8", "L11", "R7", "R10", "R11"})
"""The promises whose experiments could lose messages on purpose before scenarios had to declare that."""
_MINIMUM_CHECKS = frozenset({"idle_client_survives", "loss_is_seen"})
_OUTCOMES: Mapping[str, Literal["passed", "failed"]] = {"HELD": "passed", "BROKEN": "failed", "ACCEPTED": "failed"}
_CHECK = re.compile(r"(HELD|UNDECIDED|BROKEN|ACCEPTED) (.*?): (.*)", re.DOTALL)
_NUMBER = r"-?(?:\d+(?:\.\d+)?(?:e[+-]\d+)?|inf|nan)"
_NUMBERS = re.compile(rf" \(measured ({_NUMBER}), budget ({_NUMBER})\)$")
_LOST = re.compile(r"(\d+) of (\d+) confirmed messages were lost")
_NEXT_LOCATION = re.compile(r', (?=(?:[^\s,]+|[^,:()"]+/[^\s,:]+):(?:\d+:? | nothing says ))')
_LOCATION = re.compile(r"([^:]+):(?:(\d+):?)?(?: +|$)(.*?)(?: \((.*)\))?(?:, and \d+ more)?", re.DOTALL)
_NOT_UP = "this configuration does not come up"
_DEFECT = re.compile(r"A defect of this RabbitMQ version, not of the files: (.*?)(?:\. Seen: |$)")
_REASONS: Mapping[ReasonCode, str] = {
    "profile": r"profile \w+ has it not, (?P<profile>\w+) has$",
    "not_selected": r"not chosen on the command line \(-k, -m or --deselect\)$",
    "shard": r"belongs to shard (?P<shard>\d+/\d+)",
    "demonstration": r"a demonstration sets an unsafe thing itself",
    "passed_earlier": r"passed already in (?P<run>[^:]+)",
    "failed_earlier": r"FAILED already in (?P<run>[^:]+)",
}
_NOT_REACHED = re.compile(r"no run(?: of shard (\d+/\d+))? reached (.+)")
_NOT_RUN = re.compile(r"(.+?): (.+), (?:which is not among the runs|and no run has it)")
_FAULT = re.compile(r"^fault “(.*)” at \+[\d.]+ s; seconds after it:$")
_HEALED = re.compile(r"^ +([\d.]+)  fault healed\b")
_OUTAGE = re.compile(r"^  the clients' outage by phases, ([\d.]+) s:$")
_PHASE = re.compile(r"^ +([\d.]+)  (.+?)(?:  <- longest)?$")


def upgrade(data: Mapping[str, object], folder: Path | None = None) -> Manifest:
    """Return an old manifest as today's model. Outages that it lacks are read from the ledgers in ``folder``."""
    stated = {key: value for key, value in data.items() if value is not None or key == "exit_status"}
    old = Manifest.model_validate({"promises": _FIRST_PROMISES, **stated, "format": FORMAT})
    parsed: dict[str, object] = {
        "scenarios": [_upgrade_record(record, old.agreement.deviations) for record in old.scenarios],
        "left_out": [
            Deselected.because(_parse_reason(one.reason), one.nodeid, one.ids, one.kind) for one in old.left_out
        ],
        "gaps": [_parse_gap(text, old.left_out) for text in old.lacking],
        "refused_locations": [_parse_location(line) or Location("", text=line) for line in old.refused],
    }
    if folder is not None and "outages" not in stated:
        parsed["outages"] = _read_ledgers(folder)
    return old.model_copy(update=parsed)


def fail_unjudged_losses(manifest: Manifest) -> Manifest:
    """Fail each shipped promise that lost messages, but ended without a verdict before it checked for loss."""

    def correct(record: ScenarioRecord) -> ScenarioRecord:
        forbids_loss = record.kind == PROMISE and {*record.ids} <= CATALOGUE.keys() - _MAY_LOSE
        if not (forbids_loss and (lost := record.measured.lost)) or record.outcome in (FAILED, *SUCCESSFUL):
            return record
        message = (
            f"the workload lost {format_count(lost, 'confirmed message')}, which the run recorded but did not judge"
        )
        check = Check(LOSS, "failed", message, lost, "messages", 0)
        verdicts = (f"BROKEN {LOSS}: {message}", *record.verdicts)
        return replace(record, outcome=FAILED, checks=(check, *record.checks), verdicts=verdicts)

    records = manifest.scenarios if manifest.judges_every_loss else [*map(correct, manifest.scenarios)]
    return manifest.model_copy(update={"scenarios": records})


def _upgrade_record(record: ScenarioRecord, deviations: Sequence[AgreedDeviation]) -> ScenarioRecord:
    def add_metric(check: Check) -> Check:
        quoted = (d for d in deviations if d.scenario in record.ids and f"by {d.owner}: {d.reason}" in check.message)
        return replace(check, metric=next((d.measure for d in quoted), "")) if check.accepted else check

    checks = tuple(add_metric(parse_check(line)) for line in record.verdicts)
    return replace(record, checks=checks, exception=_parse_error(record.error) if record.error else None)


def parse_check(line: str) -> Check:
    """Parse ``HELD name(15 s): a sentence; see FILE:LINE: TEXT (measured 0.4, budget 15)``."""
    match = _CHECK.fullmatch(line)
    if match is None:
        return Check("", "undecided", line)
    word, checker, text = match.groups()
    numbers = _NUMBERS.search(text)
    message, locations = _split_locations(text[: numbers.start()] if numbers else text)
    check = Check(checker, _OUTCOMES.get(word, "undecided"), message, accepted=word == "ACCEPTED", locations=locations)
    if numbers:
        unit = re.search(rf"budget {re.escape(numbers[2])} ?(s|ms|%)(?!\w)", message)
        check = replace(check, unit=unit[1] if unit else "", is_minimum=check.name in _MINIMUM_CHECKS)
        return replace(check, value=float(numbers[1]), limit=float(numbers[2]))
    if lost := _LOST.match(message):
        return replace(check, value=float(lost[1]), unit="messages", limit=0.0, total=int(lost[2]))
    return check


def _parse_error(line: str) -> Error:
    text, locations = _split_locations(line)
    name, colon, message = text.partition(": ")
    if not colon or not name.isidentifier():
        name, message = "", text
    not_up = name == "StackNotUp" or _NOT_UP in line
    return Error(name, message, locations, stack_not_up=not_up, known_defects=tuple(_DEFECT.findall(line)[:1]))


def _split_locations(text: str) -> tuple[str, tuple[Location, ...]]:
    message, _, rest = text.partition("; see ")
    parts = {part: _parse_location(part) for part in _NEXT_LOCATION.split(rest) if part}
    unparsed = (part for part, location in parts.items() if location is None)
    return "; see ".join((message, *unparsed)), tuple(filter(None, parts.values()))


def _parse_location(text: str) -> Location | None:
    match = _LOCATION.fullmatch(text)
    return Location(match[1], int(match[2]) if match[2] else None, match[3], match[4] or "") if match else None


def _parse_reason(text: str) -> Reason:
    for code, pattern in _REASONS.items():
        if match := re.match(pattern, text):
            return requires_profile(match["profile"]) if code == "profile" else Reason(text, code, **match.groupdict())
    return Reason(text)


def _parse_gap(text: str, left_out: Sequence[Deselected]) -> Gap:
    if match := _NOT_REACHED.fullmatch(text):
        return Gap(text, "not_reached", match[2], match[1] or "")
    # A node id can contain ": " itself, so the known ones are tried first.
    nodeid = next((one.nodeid for one in left_out if text.startswith(f"{one.nodeid}: ")), "")
    if nodeid and (match := _NOT_RUN.fullmatch(text.replace(nodeid, "test", 1))):
        reason = _parse_reason(match[2])
        return Gap(text, reason.code, nodeid, reason.shard, reason.run)
    return Gap(text)


def _read_ledgers(folder: Path) -> dict[str, list[FaultOutage]]:
    times = _read_injection_times(folder)
    found = {}
    for file in sorted((folder / "scenarios").glob("*.txt")):
        faults = parse_ledger(file.read_text(encoding="utf-8", errors="replace"))
        found[file.stem] = [replace(one, at=times.get((file.stem, n, one.fault), "")) for n, one in enumerate(faults)]
    return found


def _read_injection_times(folder: Path) -> dict[tuple[str, int, str], str]:
    """Return (experiment, index of the fault, title) -> UTC, as far as the timeline can be read."""
    found: dict[tuple[str, int, str], str] = {}
    experiment, number = "", 0
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        for line in (folder / "timeline.jsonl").read_text(encoding="utf-8").splitlines():
            event = json.loads(line)
            if event["kind"] == "scenario.begin":
                experiment, number = str(event["subject"]), 0
            elif event["kind"] == "fault.injected":
                found[experiment, number, str(event["subject"])] = str(event["utc"])
                number += 1
    return found


def parse_ledger(text: str) -> list[FaultOutage]:
    """Parse the blocks of a ledger that start with ``fault “TITLE”``."""
    found: list[FaultOutage] = []
    for block in text.split("\n\n"):
        lines = block.splitlines()
        starts = [number for number, line in enumerate(lines) if _FAULT.match(line)]
        found += [_parse_fault(lines[start:end]) for start, end in pairwise([*starts, len(lines)])]
    return found


def _parse_fault(lines: Sequence[str]) -> FaultOutage:
    fault = _FAULT.sub(r"\1", lines[0])
    healed = next((float(match[1]) for line in lines if (match := _HEALED.match(line))), None)
    for number, line in enumerate(lines):
        if outage := _OUTAGE.match(line):
            phases = tuple(Phase(m[2], float(m[1])) for m in map(_PHASE.match, lines[number + 1 :]) if m)
            return FaultOutage(fault, float(outage[1]), phases, lasted=healed)
    return FaultOutage(fault, lasted=healed)
