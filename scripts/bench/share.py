"""``scripts/bench/share.py RUNFOLDER`` divides the duration of a run between the stack and the harness.

Time belongs to the stack if the timeline shows a wait for it: a broker's boot, a fault from injection until it is gone
(including detection and election), steady state, messages held by a dead session, the deletion of a vhost, or a period
that the scenario requires (such as G8's watch). All other time is harness overhead, including waits for lagging
statistics or for traffic to end.
"""

from __future__ import annotations

import json
import re
import sys
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

HARNESS_WAITS = re.compile(r"^messages in transit to the consumers$|in the API$|messages? in \S+$")
"""Waits on the timeline that count as harness overhead, such as "100 messages in q"."""
MAX_PERCENT = 10.0
LISTED_INTERVALS = 5
WATCHER_EVENTS = ("backend", "vip", "client", "leader", "peer")

# Labels of the stack's time.
FAULT_ACTIVE = "a fault in effect"
FAULT_ACTION = "a fault being injected or healed"
BOOT = "brokers booting"
GONE = "recovery from a fault"
STEADY = "steady state"
HELD = "messages held by dead sessions"
DELETED = "deleting queues"
RESTART = "restarts for a variant"
OTHER_WAIT = "other waits of scenarios"

HARNESS_STEPS = ("create containers", "link proxies", "queues of the configuration", "files in place")
# The first pattern that matches the subject of a wait, such as "“rmq1 killed” gone", gives its label.
LABELS: tuple[tuple[re.Pattern[str], str], ...] = (
    (re.compile(r"^bring-up: steady state$|^steady state"), STEADY),
    (re.compile(r"^bring-up: (?!" + "|".join(HARNESS_STEPS) + r")"), BOOT),
    (re.compile(r"” gone$"), GONE),
    (re.compile(r"” in effect$"), FAULT_ACTIVE),
    (re.compile(r"^messages held by a dead session$"), HELD),
    (re.compile(r" queues deleted$"), DELETED),
    (re.compile(r"^restart of "), RESTART),
)

# Labels of the harness's time: the phases of a run.
BEFORE = "before bring-up"
BRING_UP = "harness steps of bring-up"
BETWEEN = "between scenarios"
INSIDE = "in scenarios, outside waits"
AFTER = "after the last scenario"


@dataclass(frozen=True)
class Interval:
    """A labelled interval, in monotonic seconds."""

    start: float
    end: float
    label: str

    @property
    def duration(self) -> float:
        return self.end - self.start


@dataclass(frozen=True)
class Share:
    """Seconds by label, with each moment counted once.

    ``longest`` holds overhead intervals, labelled by the preceding event.
    """

    wall: float
    stack: Mapping[str, float]
    harness: Mapping[str, float]
    longest: tuple[Interval, ...] = ()

    @property
    def percent(self) -> float:
        return 100 * sum(self.harness.values()) / self.wall if self.wall else 0.0

    def lines(self) -> list[str]:
        overhead = sum(self.harness.values())
        totals = f"wall time {self.wall:.1f} s, harness {overhead:.1f} s"
        lines = [f"{totals}: {self.percent:.1f} %, target at most {MAX_PERCENT:.0f} %"]
        for owner, durations in (("stack", self.stack), ("harness", self.harness)):
            for label, duration in sort_longest_first(durations):
                lines.append(f"  {owner:<8} {duration:8.1f} s  {label}")
        for interval in self.longest:
            lines.append(f"  {interval.duration:.1f} s of overhead after {interval.label}")
        return lines


def sort_longest_first(durations: Mapping[str, float]) -> list[tuple[str, float]]:
    return sorted(durations.items(), key=lambda item: item[1], reverse=True)


def read_share(folder: Path) -> Share:
    """Return the share of the run in ``folder``. Raise ValueError if it is unfinished or its timeline is empty."""
    return share(*read_timeline(folder))


def read_timeline(folder: Path) -> tuple[list[dict[str, Any]], float, float]:
    """Return the events of a finished run, and the monotonic times at which it began and ended."""
    manifest = json.loads((folder / "manifest.json").read_text(encoding="utf-8"))
    lines = (folder / "timeline.jsonl").read_text(encoding="utf-8").splitlines()
    events = [json.loads(line) for line in lines if line.strip()]
    if not events:
        raise ValueError(f"{folder}: the timeline is empty")
    if manifest.get("unfinished") or not manifest.get("finished"):
        raise ValueError(f"{folder}: the run is unfinished")
    to_monotonic = float(events[0]["at"]) - _parse_timestamp(events[0]["utc"])
    began = _parse_timestamp(manifest["started"]) + to_monotonic
    ended = _parse_timestamp(manifest["finished"]) + to_monotonic
    return events, began, ended


def share(events: Sequence[Mapping[str, Any]], began: float, ended: float) -> Share:
    """Return the share between two monotonic times. ``events`` are the entries of timeline.jsonl, in order."""
    stack_intervals = find_stack_intervals(events, ended)
    phases = find_phases(events, began, ended)
    boundaries = {began, ended}
    for interval in (*stack_intervals, *phases):
        boundaries.update(moment for moment in (interval.start, interval.end) if began < moment < ended)

    stack: dict[str, float] = defaultdict(float)
    harness: dict[str, float] = defaultdict(float)
    overhead: list[Interval] = []
    for start, end in pairwise(sorted(boundaries)):
        middle = (start + end) / 2
        label = _find_label(stack_intervals, middle)
        if label is not None:
            stack[label] += end - start
            continue

        phase = _find_label(phases, middle) or INSIDE
        harness[phase] += end - start
        if overhead and overhead[-1].end == start:
            overhead[-1] = replace(overhead[-1], end=end)
        else:
            overhead.append(Interval(start, end, phase))

    overhead.sort(key=lambda interval: interval.duration, reverse=True)
    longest = []
    for interval in overhead[:LISTED_INTERVALS]:
        longest.append(replace(interval, label=_describe_last_event(events, interval.start)))
    return Share(wall=ended - began, stack=dict(stack), harness=dict(harness), longest=tuple(longest))


def _find_label(intervals: Sequence[Interval], moment: float) -> str | None:
    """Return the label of the first interval that contains the moment."""
    for interval in intervals:
        if interval.start <= moment < interval.end:
            return interval.label
    return None


def _describe_last_event(events: Sequence[Mapping[str, Any]], at: float) -> str:
    """Describe the last harness event at or before a time."""
    for event in reversed(events):
        if float(event["at"]) <= at + 1e-6 and event["kind"] not in WATCHER_EVENTS:
            subject = str(event["subject"])[:80]
            return f"{event['kind']} {subject}"
    return "the start"


def find_stack_intervals(events: Sequence[Mapping[str, Any]], ended: float) -> list[Interval]:
    """Return the stack's intervals in order of precedence: waits, injections and heals, then active faults.

    An interval that was never closed lasts until ``ended``.
    """
    waits: list[Interval] = []
    actions: list[Interval] = []
    active_faults: list[Interval] = []
    open_waits: dict[tuple[object, str], float] = {}
    injected: dict[str, list[float]] = defaultdict(list)
    for event in events:
        kind = str(event["kind"])
        subject = str(event["subject"])
        at = float(event["at"])
        data = event.get("data") or {}
        key = data.get("wait", subject)
        if kind == "wait.begin":
            open_waits[key, subject] = at
        elif kind == "wait.end" and (key, subject) in open_waits:
            waits += _wait(subject, open_waits.pop((key, subject)), at)
        elif kind in ("fault.injected", "fault.healed"):
            called = float(data.get("called", 0))  # the event is dated by the effect, which follows the call
            actions.append(Interval(at - called, at + float(data.get("took", 0)), FAULT_ACTION))
            if kind == "fault.injected":
                injected[subject].append(at)
            elif injected[subject]:
                active_faults.append(Interval(injected[subject].pop(), at, FAULT_ACTIVE))
    for (_, subject), at in open_waits.items():
        waits += _wait(subject, at, ended)
    for injection_times in injected.values():
        active_faults += [Interval(at, ended, FAULT_ACTIVE) for at in injection_times]
    return [*waits, *actions, *active_faults]


def _wait(subject: str, start: float, end: float) -> list[Interval]:
    """Return the interval of a wait, or nothing if the wait is harness overhead."""
    if subject.removeprefix("bring-up: ") in HARNESS_STEPS or HARNESS_WAITS.search(subject):
        return []
    for pattern, label in LABELS:
        if pattern.search(subject):
            return [Interval(start, end, label)]
    return [Interval(start, end, OTHER_WAIT)]


def find_phases(events: Sequence[Mapping[str, Any]], began: float, ended: float) -> list[Interval]:
    """Return the phases of the run, which label the overhead."""
    phases: list[Interval] = []
    start = began
    phase = BEFORE
    for event in events:
        next_phase = _find_phase_begun_by(event)
        if next_phase is not None and next_phase != phase:
            moment = float(event["at"])
            phases.append(Interval(start, moment, phase))
            start = moment
            phase = next_phase

    last_phase = AFTER if phase == BETWEEN else phase
    return [*phases, Interval(start, ended, last_phase)]


def _find_phase_begun_by(event: Mapping[str, Any]) -> str | None:
    if event["kind"] == "scenario.begin":
        return INSIDE
    if event["kind"] == "scenario.end":
        return BETWEEN
    if event["kind"] == "wait.begin" and str(event["subject"]).startswith("bring-up: "):
        return BRING_UP
    return None


def _parse_timestamp(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def main(folder: str) -> int:
    """Print the share. Return 0 if it meets its target, 1 if it does not, and 2 if the run cannot be read."""
    try:
        run_share = read_share(Path(folder))
    except (OSError, ValueError, KeyError) as error:
        print(f"share: {error}", file=sys.stderr)
        return 2
    print("\n".join(run_share.lines()))
    return 0 if run_share.percent <= MAX_PERCENT else 1


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: scripts/bench/share.py RUNFOLDER")
    sys.exit(main(sys.argv[1]))
