"""The outages of a run, play by play: noted in the manifest while it runs, read from the ledgers of older runs."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from typing import Any

from pytest_rmqha import clock
from pytest_rmqha.results.metrics.phases import Outage

_FAULT = re.compile(r"^fault “(.*)” at \+[\d.]+ s; seconds after it:$")
_HEALED = re.compile(r"^ +([\d.]+)  fault healed\b")
_STOOD = re.compile(r"^  the clients' outage by phases, ([\d.]+) s:$")
_PHASE = re.compile(r"^ +([\d.]+)  (.+?)(?:  <- longest)?$")


@dataclass(frozen=True)
class Stood:
    """What one fault cost its clients. ``lasted``: seconds until it was healed; ``at``: UTC, empty in older runs.

    ``seconds``: how long the worst clients stood still, 0 below 0.25 s; ``phases``: (label, seconds), which add up to it.
    """

    fault: str
    seconds: float = 0.0
    phases: tuple[tuple[str, float], ...] = ()
    at: str = ""
    lasted: float | None = None

    @property
    def longest(self) -> tuple[str, float]:
        return max(self.phases, key=lambda phase: phase[1], default=("", 0.0))


def noted(outages: Sequence[Outage]) -> list[dict[str, Any]]:
    """For the manifest, in the order in which the faults struck."""
    return [
        {
            "fault": one.fault,
            "at": clock.utc(one.struck).isoformat(timespec="milliseconds"),
            "lasted": next((round(m.after, 3) for m in one.milestones if m.label == "fault healed"), None),
            "seconds": round(one.seconds, 3),
            "phases": [{"label": phase.label, "seconds": round(phase.seconds, 3)} for phase in one.phases],
        }
        for one in outages
    ]


def outages_of(manifest: Mapping[str, Any], folder: Path) -> dict[str, list[Stood]]:
    """Play -> what each of its faults cost; from ``scenarios/*.txt`` where the manifest has none."""
    found = manifest.get("outages")
    if isinstance(found, Mapping):
        return {str(play): [_read(one) for one in faults] for play, faults in found.items()}
    struck = _struck(folder)
    ledgers = sorted((folder / "scenarios").glob("*.txt"))
    of_plays = {file.stem: from_ledger(file.read_text(encoding="utf-8", errors="replace")) for file in ledgers}
    return {
        play: [replace(one, at=struck.get((play, number, one.fault), "")) for number, one in enumerate(faults)]
        for play, faults in of_plays.items()
    }


def _struck(folder: Path) -> dict[tuple[str, int, str], str]:
    """(play, place among its faults, title) -> UTC, from the timeline; nothing where there is none."""
    found: dict[tuple[str, int, str], str] = {}
    play, number = "", 0
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        for line in (folder / "timeline.jsonl").read_text(encoding="utf-8").splitlines():
            event = json.loads(line)
            if event["kind"] == "scenario.begin":
                play, number = str(event["subject"]), 0
            elif event["kind"] == "fault.injected":
                found[play, number, str(event["subject"])] = str(event["utc"])
                number += 1
    return found


def with_outages(manifest: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """The manifest with what its ledgers tell, for a merge: the folder of the whole has no ledgers."""
    found = {
        play: [
            {**vars(one), "phases": [{"label": label, "seconds": seconds} for label, seconds in one.phases]}
            for one in faults
        ]
        for play, faults in outages_of(manifest, folder).items()
    }
    return {**manifest, "outages": found}


def _read(one: Mapping[str, Any]) -> Stood:
    phases = tuple((str(phase["label"]), float(phase["seconds"])) for phase in one.get("phases", ()))
    return Stood(str(one["fault"]), float(one["seconds"]), phases, str(one.get("at") or ""), one.get("lasted"))


def from_ledger(text: str) -> list[Stood]:
    """The blocks that begin with ``fault “…”`` in a ledger's text, as ``report/summary`` writes them."""
    found: list[Stood] = []
    for block in text.split("\n\n"):
        lines = block.splitlines()
        faults = [number for number, line in enumerate(lines) if _FAULT.match(line)]
        found += [_of_fault(lines[start:end]) for start, end in pairwise([*faults, len(lines)])]
    return found


def _of_fault(lines: Sequence[str]) -> Stood:
    title = _FAULT.match(lines[0])
    healed = next((float(m[1]) for line in lines if (m := _HEALED.match(line))), None)
    stood = next((number for number, line in enumerate(lines) if _STOOD.match(line)), None)
    fault = title[1] if title else ""
    if stood is None:
        return Stood(fault, lasted=healed)
    whole = _STOOD.match(lines[stood])
    phases = tuple((m[2], float(m[1])) for line in lines[stood + 1 :] if (m := _PHASE.match(line)))
    return Stood(fault, float(whole[1]) if whole else 0.0, phases, lasted=healed)
