"""What the scenarios of a session came to: one record a test, and the lines of the terminal summary made from them.

Fixtures put a ``Measured`` under ``item.stash[MEASURED]`` and facts about the run under ``config.stash[RUN].facts``;
the plugin makes the records. Pure but for that: every function here takes records and returns text.
"""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha import catalogue
from pytest_rmqha.checkers.notes import summarise_notes
from pytest_rmqha.masking.words import sanitise
from pytest_rmqha.report.terminal.final_line import last_sentence
from pytest_rmqha.results.experiments import Experiment, group_experiments, ids_of, is_demonstration, place
from pytest_rmqha.results.experiments import chapter as chapter_of
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    HARNESS,
    PASSED,
    SKIPPED,
    UNDECIDED,
    WORST_FIRST,
    Deselected,
    Manifest,
    ScenarioRecord,
    worst,
)
from pytest_rmqha.runs.conditions import conditions_line
from pytest_rmqha.runs.records import NOT_REACHED, Run

WORTH_EXPLAINING, FEW = 1.0, 5
IN_WORDS = {
    PASSED: "passed",
    ACCEPTED: "accepted, not kept",
    FAILED: "FAILED",
    UNDECIDED: "NO VERDICT, undecided",
    HARNESS: "NO VERDICT, the harness failed",
    SKIPPED: "NO VERDICT, skipped by the test itself",
}


def outcome_per_id(records: Sequence[ScenarioRecord]) -> dict[str, list[ScenarioRecord]]:
    """id -> the tests that answer it, in the order of the catalogue."""
    found: dict[str, list[ScenarioRecord]] = {}
    for record in records:
        for name in record.ids:
            found.setdefault(name, []).append(record)
    return dict(sorted(found.items(), key=lambda entry: place(entry[0])))


def play_lines(records: Sequence[ScenarioRecord]) -> list[str]:
    """What was done to the stack and what it cost, once for all ids that looked at it. The red ones last: the end is read."""
    plays = sorted(group_experiments(records), key=lambda one: one.outcome != PASSED)
    return [line for one in plays for line in _of_play(one)]


def _of_play(one: Experiment) -> list[str]:
    cost = _cost(one)
    if one.outcome == PASSED:
        return [f"{one.title}: {cost or IN_WORDS[PASSED]} ({_names(one.records)})"]
    lines = [f"{one.title}: {cost}" if cost else one.title]
    for outcome in WORST_FIRST:
        if answers := [record for record in one.records if record.outcome == outcome]:
            lines.append(f"    {_names(answers)}: {IN_WORDS[outcome]}")
            said: dict[str, list[str]] = {}
            for record in filter(lambda record: record.error, answers):
                said.setdefault(record.error, []).append(record.nodeid)
            lines += [f"       {error}  ({_first(nodeids)})" for error, nodeids in said.items()]
    return lines


def _first(nodeids: Sequence[str]) -> str:
    return nodeids[0] + (f" and {len(nodeids) - 1} more" if len(nodeids) > 1 else "")


def _names(records: Sequence[ScenarioRecord]) -> str:
    """Ids of promises, then those of demonstrations, marked as such; one id can be both."""
    promises = ids_of(record for record in records if not is_demonstration(record))
    shown = ids_of(record for record in records if is_demonstration(record))
    return "; ".join([" ".join(promises)] * bool(promises) + [f"demonstration {' '.join(shown)}"] * bool(shown))


def _cost(one: Experiment) -> str:
    """Messages, seconds, and what took the longest of them; nothing where no load ran."""
    if one.outage is None and not one.lost and not one.undecided:
        return ""
    loss = (
        "lost on purpose"
        if one.has_demonstration
        else "lost, which no promise forbids"
        if one.outcome == PASSED
        else "LOST"
    )
    said = [f"{one.lost} messages {loss}"] if one.lost else []
    if one.undecided:
        said.append(f"{one.undecided} messages undecided ({one.why_undecided})")
    said = said or ["nothing lost"]
    if one.outage is not None:
        said.append(f"{one.outage:.1f} s without service" if one.outage else "no outage")
        said += [one.dominating] if one.outage >= WORTH_EXPLAINING and one.dominating else []
    return ", ".join(said)


def chapter_lines(records: Sequence[ScenarioRecord]) -> list[str]:
    """A line a chapter: how many of its ids passed, failed, are undecided."""
    counts: dict[int, dict[str, int]] = {}
    for name, answers in outcome_per_id(records).items():
        chapter = counts.setdefault(chapter_of(name), {})
        outcome = worst(r.outcome for r in answers)
        chapter[outcome] = chapter.get(outcome, 0) + 1
    lines = []
    for number, chapter in counts.items():
        undecided = sum(chapter.get(outcome, 0) for outcome in (UNDECIDED, HARNESS, SKIPPED))
        title = f"{number} {catalogue.CHAPTERS.get(number, 'Own scenarios')}"
        accepted = f", {chapter[ACCEPTED]} accepted" if ACCEPTED in chapter else ""
        lines.append(
            f"{title:<40} {chapter.get(PASSED, 0)} passed, {chapter.get(FAILED, 0)} failed, {undecided} undecided{accepted}"
        )
    return lines


def total_lines(records: Sequence[ScenarioRecord]) -> list[str]:
    """Worst outage of the promises, and the messages. Demonstrations lose on purpose: they are counted apart.

    Where a promise looks at the play of a demonstration (S2 at that of S1), the play's outage and messages are the
    demonstration's.
    """
    lines = []
    shown = {r.measured.play for r in records if r.kind == catalogue.DEMONSTRATION and r.measured.play}
    for kind in catalogue.KINDS:
        measured = [(r.measured, r.nodeid) for r in records if r.kind == kind]
        if not measured:
            continue
        others = shown if kind == catalogue.PROMISE else set()
        outages = [(m.outage, nodeid) for m, nodeid in measured if m.outage is not None and m.play not in others]
        text = f"{max(outages)[0]:.1f} s in {max(outages)[1]}" if outages else "not measured"
        once = {m.play or nodeid: m for m, nodeid in measured if m.play not in others}.values()
        lost, duplicated, unknown = (sum(getattr(m, n) for m in once) for n in ("lost", "duplicated", "unknown"))
        undecided = f" {n} undecided," if (n := sum(m.undecided for m in once)) else ""
        counts = f"{lost} lost,{undecided} {duplicated} duplicated, {unknown} unknown"
        lines.append(f"{kind}s: worst outage {text}; messages: {counts}")
    return lines


def left_out_lines(left_out: Sequence[Deselected], most: int = 30) -> list[str]:
    """Grouped by reason, so that a reason is read once; of what another profile has the number says enough."""
    reasons: dict[str, list[Deselected]] = {}
    for one in left_out:
        reasons.setdefault(one.reason, []).append(one)
    lines = []
    for reason, tests in sorted(reasons.items(), key=lambda entry: -len(entry[1])):
        names = sorted({name for test in tests for name in test.ids}, key=place)
        if profile := tests[0].profile:
            listed = f": {' '.join(names)}" if len(names) <= FEW else ""
            runs = "scenario runs" if len(names) == 1 else "scenarios run"
            lines.append(f"{len(names)} {runs} only with --rmq-profile={profile}{listed}")
            continue
        listed = " ".join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")
        many = f" ({len(tests)} tests)" if len(tests) > 1 else ""
        lines.append(f"left out, {reason}: {listed}{many}")
    return lines


def summary(
    records: Sequence[ScenarioRecord],
    left_out: Sequence[Deselected],
    not_reached: Sequence[Deselected],
    run: Run,
    manifest: Manifest | None = None,
) -> list[str]:
    """The whole section "RabbitMQ HA verdict". ``manifest``: none where a session was refused, and then no last sentence."""
    said = last_sentence(manifest) if manifest is not None else []
    return [*details(records, left_out, not_reached, run), *(["", *said] if said else [])]


def details(
    records: Sequence[ScenarioRecord], left_out: Sequence[Deselected], not_reached: Sequence[Deselected], run: Run
) -> list[str]:
    """All but the last sentence."""
    lines = [*play_lines(records), "", *chapter_lines(records), "", *total_lines(records)] if records else []
    if not_reached:
        names = dict.fromkeys(name for one in not_reached for name in one.ids)
        lines.append(f"not reached, {NOT_REACHED}: {' '.join([*names][:30])}")
    lines += left_out_lines(left_out)
    found = run.facts.get("preflight")
    lines += [f"preflight: {text}" for text in found[:20]] if isinstance(found, list) else []
    kept = run.facts.get("kept")
    lines += (
        ["kept, as --rmq-keep says; how to get in:", *(f"  {text}" for text in kept)] if isinstance(kept, list) else []
    )
    lines += map(sanitise, summarise_notes(note for record in records for note in record.notes))
    lines += [line] if (line := conditions_line(records)) else []
    return [*lines, f"again: {run.rerun}", f"reports: {run.folder}"]
