"""Runs schedules on the session's stack, each under a lease of its own, and saves those that do not pass.

Only counts and the worst verdict of each check are kept, so that memory does not grow with the length of a campaign.
"""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from pytest_rmqha.adapters import allure
from pytest_rmqha.campaign.analysis import SERVED, Injection, list_pairs
from pytest_rmqha.campaign.schedule import Repertoire, Schedule
from pytest_rmqha.checkers.logs import blamed_on_the_version
from pytest_rmqha.checkers.notes import NOT_TESTED, Note, merge_notes
from pytest_rmqha.checkers.verdict import Outcome, Verdict, judge
from pytest_rmqha.errors import DiagnosedError, InvariantNotUpheld
from pytest_rmqha.lease import Stage
from pytest_rmqha.masking.known import clean
from pytest_rmqha.results.model import CampaignResult, FaultPair, Measured
from pytest_rmqha.session import failure_evidence
from pytest_rmqha.session.notes import CAMPAIGN, add_notes
from pytest_rmqha.session.observation import Observed, present, run_experiment
from pytest_rmqha.session.overload import excuse_time_limit, has_lost
from pytest_rmqha.session.stage_fixture import open_lease
from pytest_rmqha.session.stash import AGREEMENT, MEASURED, RUN
from pytest_rmqha.session.stated_load import check_load
from pytest_rmqha.stack.stack import Stack

RECOVERS, RAN = "the_stack_recovers", "the_schedule_ran"
FOLDER = "schedules"


@dataclass
class Episode:
    """One run of a schedule, and what was observed in it."""

    name: str
    schedule: Schedule
    roles: str = ""
    injections: list[Injection] = field(default_factory=list)
    verdicts: list[Verdict] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)

    @property
    def failed_checks(self) -> list[str]:
        """The names of the failed checks. Those that do not depend on timing come first, as they reproduce best."""
        failed = [verdict for verdict in self.verdicts if verdict.outcome is Outcome.BROKEN]
        failed.sort(key=lambda verdict: verdict.depends_on_timing or verdict.unit == "s")
        return [verdict.checker.partition("(")[0] for verdict in failed]


class Episodes:
    """The episodes of one test. ``experiment(stage, episode, repertoire)`` runs one, and records its observations in it."""

    def __init__(self, item: pytest.Item, stack: Stack, experiment: Callable[[Stage, Episode, Repertoire], None]):
        self.item, self.stack, self.experiment = item, stack, experiment
        self.repertoire = Repertoire.of(stack.topology)
        self.problems: list[Verdict] = []
        self._passed: dict[str, Verdict] = {}
        self._folder, self._began = item.config.stash[RUN].folder, time.monotonic()
        self._notes: list[Note] = []
        self._pairs: Counter[tuple[str, str]] = Counter()
        self._result = CampaignResult(offered=self.repertoire.faults)
        self._measured = Measured()

    @property
    def has_failed(self) -> bool:
        return any(verdict.outcome is Outcome.BROKEN for verdict in self.problems)

    def run(self, name: str, schedule: Schedule, *, is_trial: bool = False) -> Episode:
        """Run a schedule. A trial, such as a step of shrinking, leaves no verdict and no files."""
        episode, load = Episode(name, schedule), self.item.config.stash[AGREEMENT].load
        policy = self.stack.dump_policy
        self.stack.dump_policy = "never" if is_trial else policy
        try:
            seen = run_experiment(
                name,
                lambda stage: self.experiment(stage, episode, self.repertoire),
                lambda: open_lease(self.item, self.stack, name, load),
            )
        finally:
            self.stack.dump_policy = policy
        if isinstance(seen.error, pytest.exit.Exception):
            raise seen.error
        self._conclude(episode, seen)
        self._count(episode)
        if not is_trial:
            self._record(episode, seen)
        return episode

    def save(self, name: str, schedule: Schedule, *comments: str) -> Path:
        """Write a schedule to the run's folder, and return its path."""
        file = self._folder / FOLDER / f"{name}.yaml"
        file.parent.mkdir(parents=True, exist_ok=True)
        source = f"Found by: {self.item.config.stash[RUN].rerun}"
        usage = (
            "With the same options for the stack, run it with --rmq-replay=FILE, or reduce it with rmqha shrink FILE."
        )
        file.write_text(clean(schedule.format(*comments, source, usage)), encoding="utf-8")
        allure.attach_text(file.read_text(encoding="utf-8"), file.name)
        return file

    def add_result(self, **fields: object) -> None:
        self._result = replace(self._result, **fields)  # type: ignore[arg-type]

    @contextlib.contextmanager
    def judging(self) -> Iterator[None]:
        """Judge all episodes of the block. If the session is interrupted, a failure that was already found still counts."""
        try:
            yield
        except (KeyboardInterrupt, pytest.exit.Exception) as stop:
            if not self.has_failed:
                raise
            self.item.session.shouldstop = str(stop) or "interrupted"
        pairs = tuple(FaultPair(*pair, count) for pair, count in sorted(self._pairs.items()))
        seconds = round(time.monotonic() - self._began, 1)
        self.item.stash[CAMPAIGN] = replace(self._result, pairs=pairs, seconds=seconds)
        self.item.stash[MEASURED] = self._measured
        if SERVED not in {*self._passed, *(verdict.checker for verdict in self.problems)}:
            text = (
                "availability during faults: none left a majority and an entry point for longer than clients may wait"
            )
            self._notes.append(Note(NOT_TESTED, text))
        add_notes(self.item, *self._notes)
        judge(*self.problems, *self._passed.values())

    def _conclude(self, episode: Episode, seen: Observed) -> None:
        """Add the verdicts on the stated load and on an abort, and excuse time limits if the machine was starved."""
        histories = (*seen.earlier, *filter(None, [seen.history]))
        episode.verdicts += check_load(seen.load) if seen.load else []
        reported = [verdict.reason for verdict in episode.verdicts if verdict.outcome is not Outcome.HELD]
        if seen.error is not None and not any(reason in str(seen.error) for reason in reported):
            episode.verdicts.append(_to_verdict(seen.error))
        overload = "" if has_lost(histories) else seen.overload
        episode.verdicts[:] = [excuse_time_limit(verdict, overload) for verdict in episode.verdicts]

    def _count(self, episode: Episode) -> None:
        self._pairs.update(list_pairs(episode.injections))
        self._notes = merge_notes([*self._notes, *episode.notes])
        self.add_result(episodes=self._result.episodes + 1, faults=self._result.faults + len(episode.injections))

    def _record(self, episode: Episode, seen: Observed) -> None:
        problems = [verdict for verdict in episode.verdicts if verdict.outcome is not Outcome.HELD]
        for verdict in episode.verdicts:
            known = self._passed.get(verdict.checker)
            if verdict.outcome is Outcome.HELD and (known is None or (verdict.measured or 0) > (known.measured or 0)):
                self._passed[verdict.checker] = replace(verdict, reason=f"{episode.name}: {verdict.reason}")
        # The report has room for one chart: that of the greatest loss, or else of a failure, or else of the longest outage.
        is_first_problem = problems and not self.problems
        outage = max((gap.seconds for gap in seen.history.gaps), default=0.0) if seen.history else 0.0
        if problems or (not self.problems and outage >= (self._measured.outage or 0)):
            measured = present(seen, self._folder)
            is_worse = not self.problems or measured.lost > self._measured.lost
            self._measured = measured if is_first_problem or is_worse else self._measured
        if problems:
            self._report(episode, seen, problems)

    def _report(self, episode: Episode, seen: Observed, problems: list[Verdict]) -> None:
        failed = episode.failed_checks
        if failed:  # an undecided check is then a consequence
            problems = [verdict for verdict in problems if verdict.outcome is Outcome.BROKEN]
        error = InvariantNotUpheld("\n".join(map(str, problems)))
        bugs = failure_evidence.save_for_experiment(
            self.stack, self._folder, episode.name, error, seen.began, seen.ended
        )
        comments = (*(verdict.reason for verdict in problems), f"Roles: {episode.roles or 'not resolved'}")
        file = self.save(episode.name, replace(episode.schedule, check=next(iter(failed), "")), *comments)
        more = (f"schedule: {FOLDER}/{file.name} in the run's folder",)
        for verdict in problems:
            reason = blamed_on_the_version(bugs, verdict.reason) if bugs and failed else verdict.reason
            self.problems.append(replace(verdict, reason=f"{episode.name}: {reason}", findings=verdict.findings + more))
        self.add_result(unsuccessful=(*self._result.unsuccessful, f"{FOLDER}/{file.name}"))
        if reporter := self.item.config.pluginmanager.get_plugin("terminalreporter"):
            reporter.write_line(clean(f"\nrmqha: {episode.name} {'failed' if failed else 'is undecided'}: {file}"))


def _to_verdict(error: BaseException) -> Verdict:
    """Return the verdict on an episode that was aborted, or after which the stack was not healthy."""
    message = (str(error.args[0]).splitlines() or [""])[0] if error.args else ""
    if not isinstance(error, InvariantNotUpheld):
        return Verdict(Outcome.UNDECIDED, RAN, message if isinstance(error, DiagnosedError) else repr(error))
    return Verdict(Outcome.BROKEN, RECOVERS, message, locations=error.locations, findings=error.findings)
