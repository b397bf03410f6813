"""``scripts/bench/share.py RUNFOLDER`` divides the duration of a run between the stack and the harness.

Time belongs to the stack if the timeline shows a wait for it: a broker's boot, a fault from injection until it is gone (including
detection and election), steady state, messages held by a dead session, the deletion of a vhost, or a period that the scenario
requires (such as G8's watch). All other time is harness overhead, including waits for lagging statistics or for traffic to end.
"""

from __future__ import annotations

import json
import re
import sys
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

HARNESS_WAITS = re.compile(r"^messages in transit to the consumers$|in the API$|messages? in \S+$")
"""Waits on the timeline that count as harness overhead."""
LISTED, WATCHED = 5, ("backend", "vip", "client", "leader", "peer")
HOLD, ACT, MOST = "a fault in effect", "a fault being injected or healed", 10.0
BOOT, GONE, STEADY, HELD, DELETED, RESTART, SHOWN = (
    "brokers booting",
    "recovery from a fault",
    "steady state",
    "messages held by dead sessions",
    "deleting queues",
    "restarts for a variant",
    "other waits of scenarios",
)
HARNESS_STEPS = ("create containers", "link proxies", "queues of the configuration", "files in place")
LABELS: tuple[tuple[re.Pattern[str], str], ...] = (
    (re.compile(r"^bring-up: steady state$|^steady state"), STEADY),
    (re.compile(r"^bring-up: (?!" + "|".join(HARNESS_STEPS) + r")"), BOOT),
    (re.compile(r"” gone$"), GONE),
    (re.compile(r"” in effect$"), HOLD),
    (re.compile(r"^messages held by a dead session$"), HELD),
    (re.compile(r" queues deleted$"), DELETED),
    (re.compile(r"^restart of "), RESTART),
)
BEFORE, BRING_UP, BETWEEN, INSIDE, AFTER = (
    "before bring-up",
    "harness steps of bring-up",
    "between scenarios",
    "in scenarios, outside waits",
    "after the last scenario",
)


@dataclass(frozen=True)
class Interval:
    """A labelled interval, in monotonic seconds."""

    start: float
    end: float
    label: str


@dataclass(frozen=True)
class Share:
    """Seconds by label, with each moment counted once. ``longest`` holds overhead intervals, labelled by the preceding event."""

    wall: float
    stack: Mapping[str, float]
    harness: Mapping[str, float]
    longest: tuple[Interval, ...] = ()

    @property
    def percent(self) -> float:
        return 100 * sum(self.harness.values()) / self.wall if self.wall else 0.0

    def lines(self) -> list[str]:
        found = [
            f"wall time {self.wall:.1f} s, harness {sum(self.harness.values()):.1f} s: {self.percent:.1f} %, target at most {MOST:.0f} %"
        ]
        for owner, parts in (("stack", self.stack), ("harness", self.harness)):
            found += [
                f"  {owner:<8} {took:8.1f} s  {label}" for label, took in sorted(parts.items(), key=lambda p: -p[1])
            ]
        return found + [f"  {s.end - s.start:.1f} s of overhead after {s.label}" for s in self.longest]


def read_share(folder: Path) -> Share:
    """Return the share of the run in ``folder``. Raise ValueError if it is unfinished or its timeline is empty."""
    manifest = json.loads((folder / "manifest.json").read_text(encoding="utf-8"))
    lines = (folder / "timeline.jsonl").read_text(encoding="utf-8").splitlines()
    events = [json.loads(line) for line in lines if line.strip()]
    if not events:
        raise ValueError(f"{folder}: the timeline is empty")
    if manifest.get("unfinished") or not manifest.get("finished"):
        raise ValueError(f"{folder}: the run is unfinished")
    to_monotonic = float(events[0]["at"]) - _utc(events[0]["utc"])
    began, ended = (_utc(manifest[name]) + to_monotonic for name in ("started", "finished"))
    return share(events, began, ended)


def share(events: Sequence[Mapping[str, Any]], began: float, ended: float) -> Share:
    """Return the share between two monotonic times. ``events`` are the entries of timeline.jsonl, in order."""
    waits, where = find_stack_intervals(events, ended), find_phases(events, began, ended)
    moments = sorted({began, ended, *(t for s in (*waits, *where) for t in (s.start, s.end) if began < t < ended)})
    stack: dict[str, float] = defaultdict(float)
    harness: dict[str, float] = defaultdict(float)
    overhead: list[tuple[float, float]] = []
    for start, end in pairwise(moments):
        middle = (start + end) / 2
        label = next((w.label for w in waits if w.start <= middle < w.end), None)
        if label is not None:
            stack[label] += end - start
        else:
            harness[next((p.label for p in where if p.start <= middle < p.end), INSIDE)] += end - start
            joined = overhead.pop()[0] if overhead and overhead[-1][1] == start else start
            overhead.append((joined, end))
    longest = sorted(overhead, key=lambda s: s[0] - s[1])[:LISTED]
    return Share(
        ended - began,
        dict(stack),
        dict(harness),
        tuple(Interval(a, b, _describe_last_event(events, a)) for a, b in longest),
    )


def _describe_last_event(events: Sequence[Mapping[str, Any]], at: float) -> str:
    """Describe the last harness event at or before a time."""
    last = [e for e in events if float(e["at"]) <= at + 1e-6 and str(e["kind"]) not in WATCHED]
    return f"{last[-1]['kind']} {str(last[-1]['subject'])[:80]}" if last else "the start"


def find_stack_intervals(events: Sequence[Mapping[str, Any]], ended: float) -> list[Interval]:
    """Return the stack's intervals in order of precedence: waits, injections and heals, then active faults.

    An interval that was never closed lasts until ``ended``.
    """
    found: list[Interval] = []
    acts: list[Interval] = []
    holds: list[Interval] = []
    waiting: dict[tuple[object, str], float] = {}
    injected: dict[str, list[float]] = defaultdict(list)
    for event in events:
        kind, subject, at = str(event["kind"]), str(event["subject"]), float(event["at"])
        data = event.get("data") or {}
        key = data.get("wait", subject)
        if kind == "wait.begin":
            waiting[key, subject] = at
        elif kind == "wait.end" and (key, subject) in waiting:
            found += _wait(subject, waiting.pop((key, subject)), at)
        elif kind in ("fault.injected", "fault.healed"):
            called = float(data.get("called", 0))  # the event is dated by the effect, which follows the call
            acts.append(Interval(at - called, at + float(data.get("took", 0)), ACT))
            if kind == "fault.injected":
                injected[subject].append(at)
            elif injected[subject]:
                holds.append(Interval(injected[subject].pop(), at, HOLD))
    for (_, subject), at in waiting.items():
        found += _wait(subject, at, ended)
    holds += [Interval(at, ended, HOLD) for begun in injected.values() for at in begun]
    return [*found, *acts, *holds]


def _wait(subject: str, start: float, end: float) -> list[Interval]:
    """Return the interval of a wait, or nothing if the wait is harness overhead."""
    if subject.removeprefix("bring-up: ") in HARNESS_STEPS or HARNESS_WAITS.search(subject):
        return []
    label = next((label for pattern, label in LABELS if pattern.search(subject)), SHOWN)
    return [Interval(start, end, label)]


def find_phases(events: Sequence[Mapping[str, Any]], began: float, ended: float) -> list[Interval]:
    """Return the phases of the run, which label the overhead."""
    found: list[Interval] = []
    at, label = began, BEFORE
    for event in events:
        kind, moment = str(event["kind"]), float(event["at"])
        bring_up = kind == "wait.begin" and str(event["subject"]).startswith("bring-up: ")
        following = {"scenario.begin": INSIDE, "scenario.end": BETWEEN}.get(kind, BRING_UP if bring_up else None)
        if following is not None and following != label:
            found.append(Interval(at, moment, label))
            at, label = moment, following
    return [*found, Interval(at, ended, AFTER if label == BETWEEN else label)]


def _utc(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def main(folder: str) -> int:
    """Print the share. Return 0 if it meets its target, 1 if it does not, and 2 if the run cannot be read."""
    try:
        found = read_share(Path(folder))
    except (OSError, ValueError, KeyError) as error:
        print(f"share: {error}", file=sys.stderr)
        return 2
    print("\n".join(found.lines()))
    return 0 if found.percent <= MOST else 1


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: scripts/bench/share.py RUNFOLDER")
    sys.exit(main(sys.argv[1]))
