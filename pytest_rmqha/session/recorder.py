"""Turns the phases of one test into its ScenarioRecord, and holds a scenario to having recorded a verdict."""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest

from pytest_rmqha.checkers.verdict import Outcome, Verdict, recording
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.location import Diagnosis
from pytest_rmqha.masking.known import clean
from pytest_rmqha.results.legacy import SEE
from pytest_rmqha.runs import manifest
from pytest_rmqha.runs.manifest import write_running
from pytest_rmqha.runs.records import (
    ACCEPTED,
    FAILED,
    GREEN,
    HARNESS,
    PASSED,
    SKIPPED,
    UNDECIDED,
    LeftOut,
    Measured,
    ScenarioRecord,
    worst,
)
from pytest_rmqha.session.agreement import asked_of
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.notes import notes_of
from pytest_rmqha.session.stash import LEFT_OUT, MEASURED, RECORDS, RUN, SETTINGS

_versions = functools.cache(manifest.tool_versions)


@dataclass
class Phases:
    """What one test has come to so far."""

    outcomes: list[str] = field(default_factory=list)
    seconds: float = 0.0
    error: str = ""
    verdicts: tuple[str, ...] = ()
    held: bool = False
    accepted: tuple[str, ...] = ()
    costs: tuple[str, ...] = ()


LONGEST = 500
"""Characters of an error's first line: a known defect of the broker stands before what was seen."""
OUTCOMES = {Outcome.BROKEN: FAILED, Outcome.UNDECIDED: UNDECIDED}
"""A red verdict counts whether or not what it raised was caught."""
PHASES: pytest.StashKey[Phases] = pytest.StashKey()


def outcome_of(verdict: Verdict) -> str:
    return ACCEPTED if verdict.is_accepted else OUTCOMES.get(verdict.outcome, PASSED)


def is_scenario(item: pytest.Item) -> bool:
    return MARKS in item.stash and bool(item.stash[MARKS].ids)


def line_of(verdict: Verdict) -> str:
    measured = (
        f" (measured {verdict.measured:g}, budget {verdict.budget:g})"
        if verdict.measured is not None and verdict.budget
        else ""
    )
    return (
        f"{verdict.word} {verdict.checker}: {verdict.reason}{Diagnosis(verdict.locations, verdict.findings)}{measured}"
    )


@contextmanager
def held_to_a_verdict(item: pytest.Item) -> Iterator[None]:
    """Around the test function: ending without a recorded verdict, or by a skip or an xfail, is NoVerdict."""
    phases = item.stash.setdefault(PHASES, Phases())
    phases.held = True
    with recording() as verdicts, asked_of(item):
        try:
            yield
        except (pytest.skip.Exception, pytest.xfail.Exception) as left:
            raise left_by(left) from None
        finally:
            phases.verdicts = tuple(line_of(verdict) for verdict in verdicts)
            phases.accepted = tuple(line_of(verdict) for verdict in verdicts if verdict.is_accepted)
            phases.costs = tuple(dict.fromkeys(verdict.cost for verdict in verdicts if verdict.cost))
            phases.outcomes += [outcome_of(verdict) for verdict in verdicts]
    if not phases.verdicts:
        raise NoVerdict(
            "the scenario asserts nothing: it recorded no verdict. End it with verify(history, <checkers>) "
            "or judge(<verdicts>), so that a green line means that something was seen to hold"
        )


def left_by(left: BaseException) -> NoVerdict:
    """Of a skip or an xfail."""
    return NoVerdict(
        f"the scenario left by {type(left).__name__.lower()} ({left}): what does not apply is left out before "
        "it starts, with rmq_requires or rmq_profile"
    )


def refuse_unwatched(item: pytest.Item) -> None:
    """NoVerdict for a test whose call did not go through ``held_to_a_verdict``."""
    if not item.stash.setdefault(PHASES, Phases()).held:
        raise NoVerdict("nobody watched this test for a verdict: write it as a plain function")


def is_red(item: pytest.Item) -> bool:
    return worst(item.stash[PHASES].outcomes) not in GREEN


def note_phase(item: pytest.Item, call: pytest.CallInfo[None]) -> ScenarioRecord | None:
    """Takes in one phase; after the last one, the record. JUnit reads the properties with the teardown report."""
    phases = item.stash.setdefault(PHASES, Phases())
    error = call.excinfo.value if call.excinfo else None
    phases.outcomes.append(classify(error))
    phases.seconds += call.duration
    if error is not None and not phases.error:
        first = (clean(str(error)).strip().splitlines() or [""])[0]
        # However long what was seen is, the lines to look at are not cut off with it.
        phases.error = f"{type(error).__name__}: {''.join(part[:LONGEST] for part in first.partition(SEE))}"
    if call.when == "teardown":
        item.user_properties += properties(found := record_of(item))
        return found
    return None


def record_of(item: pytest.Item) -> ScenarioRecord:
    """What the phases so far have come to. A red one stands from then on: a session may end before its teardown is over."""
    phases = item.stash[PHASES]
    marks = item.stash[MARKS]
    return ScenarioRecord(
        ids=marks.ids,
        nodeid=item.nodeid,
        kind=marks.kind,
        outcome=worst(phases.outcomes),
        seconds=phases.seconds,
        measured=item.stash.get(MEASURED, Measured()),
        verdicts=phases.verdicts,
        error=phases.error,
        accepted=phases.accepted,
        costs=phases.costs,
        notes=notes_of(item),
    )


def properties(record: ScenarioRecord) -> list[tuple[str, object]]:
    """The record as JUnit properties, named as those of its measurements are."""
    found: list[tuple[str, object]] = [("rmq.scenario", name) for name in record.ids]
    found += [("rmq.kind", record.kind), ("rmq.outcome", record.outcome)]
    if record.measured.outage is not None:
        found.append(("rmq.outage.seconds", round(record.measured.outage, 3)))
    found += [
        (f"rmq.{name}", getattr(record.measured, name)) for name in ("lost", "undecided", "duplicated", "unknown")
    ]
    return found + [("rmq.verdict", line) for line in record.verdicts]


def built(config: pytest.Config, chosen: Sequence[str], exit_status: int | None) -> dict[str, Any]:
    """As it is now. ``chosen``: node ids of everything that was to run; ``exit_status`` None while the run goes on."""
    records = config.stash[RECORDS]
    left_out: list[LeftOut] = config.stash[LEFT_OUT]
    found = manifest.build(
        config.stash[RUN],
        config.stash[SETTINGS],
        records,
        left_out,
        finished=time.time(),
        exit_status=exit_status or 0,
        versions=_versions(),
    )
    done = {record.nodeid for record in records}
    found["not_reached"] = [nodeid for nodeid in chosen if nodeid not in done]
    if exit_status is None:
        found |= {"exit_status": None, "unfinished": True}
    return found


def note(config: pytest.Config, chosen: Sequence[str]) -> None:
    """After a scenario. What can't be written now is said aloud at the end of the session."""
    with contextlib.suppress(OSError):
        write_running(config.stash[RUN].folder, built(config, chosen, None))


def classify(error: BaseException | None) -> str:
    """The outcome that an exception means: assertions speak about the stack, everything else is ours."""
    if error is None:
        return PASSED
    if isinstance(error, NoVerdict):
        return UNDECIDED
    if isinstance(error, pytest.skip.Exception):
        return SKIPPED
    if isinstance(error, AssertionError | pytest.fail.Exception) and not isinstance(error, HarnessError):
        return FAILED
    return HARNESS
