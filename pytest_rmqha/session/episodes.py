"""Runs schedules on the session's stack, each under a lease of its own, and saves those that do not pass.

Only counts, failures and the worst passing verdict of each check stay in memory.
"""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.adapters import allure
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.campaign.analysis import METRICS, SERVED, list_pairs
from pytest_rmqha.campaign.schedule import Repertoire, Schedule
from pytest_rmqha.checkers.notes import NOT_TESTED, Note, merge_notes
from pytest_rmqha.checkers.verdict import Outcome, Verdict, is_accepted, judge
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.execution.episode import RAN, RECOVERS, Episode, name_check
from pytest_rmqha.execution.leasing import LOGS
from pytest_rmqha.execution.observation import Observed, present, run_experiment
from pytest_rmqha.execution.overload import is_timed
from pytest_rmqha.lease import Stage
from pytest_rmqha.masking.known import clean
from pytest_rmqha.results.model import CampaignResult, FaultPair, Measured
from pytest_rmqha.session.notes import CAMPAIGN, add_notes
from pytest_rmqha.session.output.failure_evidence import save_for_experiment
from pytest_rmqha.session.parallel.worker import send_evidence
from pytest_rmqha.session.recorder import save_failures
from pytest_rmqha.session.stage_fixture import open_lease, show
from pytest_rmqha.session.stash import AGREEMENT, MEASURED, RUN, SETTINGS
from pytest_rmqha.waiting import format_error
from pytest_rmqha.workload.history import History

FOLDER = "schedules"
MAX_UNSUCCESSFUL = 20
"""A campaign ends after this many failed or undecided episodes, each of which saves all logs."""


class Episodes:
    """The episodes of one test. ``experiment(stage, episode, repertoire)`` runs one, and records its observations in it."""

    def __init__(
        self, item: pytest.Item, stack: ManagedStack, experiment: Callable[[Stage, Episode, Repertoire], None]
    ):
        self.item, self.stack, self.experiment = item, stack, experiment
        settings = item.config.stash[SETTINGS]
        self.repertoire = Repertoire.of(stack.topology, with_disks=settings.campaign_disks or bool(settings.replay))
        self.problems: list[Verdict] = []
        self._passed: dict[str, Verdict] = {}
        self._folder, self._began = item.config.stash[RUN].folder, time.monotonic()
        self._notes: list[Note] = []
        self._pairs: Counter[tuple[str, str]] = Counter()
        self._result = CampaignResult(offered=self.repertoire.faults)
        self._shown: tuple[tuple[int, bool, float], Observed] | None = None
        self._lost = 0

    @property
    def has_failed(self) -> bool:
        return any(verdict.outcome is Outcome.BROKEN for verdict in self.problems)

    @property
    def is_full(self) -> bool:
        return len(self._result.unsuccessful) >= MAX_UNSUCCESSFUL

    def run(self, name: str, schedule: Schedule, *, is_trial: bool = False) -> Episode:
        """Run a schedule. A trial of shrinking leaves no verdict and no files, unless it fails a further safety check."""
        episode, load = Episode(name, schedule), self.item.config.stash[AGREEMENT].load
        policy = self.stack.dump_policy
        self.stack.dump_policy = "never" if is_trial else policy
        try:
            seen = run_experiment(
                name,
                lambda stage: self.experiment(stage, episode, self.repertoire),
                lambda: open_lease(self.item, self.stack, name, load),
            )
        except KeyboardInterrupt:
            if self._is_news(episode):
                self._report(episode)
            raise
        finally:
            self.stack.dump_policy = policy
        if isinstance(seen.error, pytest.exit.Exception):
            raise seen.error
        episode.conclude(seen)
        self._count(episode)
        if not is_trial or self._is_news(episode):
            self._record(episode, seen)
        self.stack.timeline.archive()
        return episode

    def require_check(self, episode: Episode) -> bool:
        """Make the test undecided and return False if the episode passed without the check that its schedule names."""
        names, check = sorted({*map(name_check, episode.verdicts), RECOVERS, LOGS}), episode.schedule.check
        if is_missing := bool(check) and check not in names and not episode.problems:
            self.leave_undecided(f"the schedule names the check {check}, but only these were made: {', '.join(names)}")
        return not is_missing

    def leave_undecided(self, reason: str) -> None:
        self.problems.append(Verdict(Outcome.UNDECIDED, RAN, reason))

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
        """Judge all episodes of the block. A failure that was already found counts, however the block ends."""
        try:
            yield
        except (KeyboardInterrupt, Exception) as error:
            if not self.has_failed:
                raise
            if isinstance(error, KeyboardInterrupt | pytest.exit.Exception):
                self.item.session.shouldstop = str(error) or "interrupted"
            else:
                self.leave_undecided(f"no further episode ran: {format_error(error)}")
        pairs = tuple(FaultPair(*pair, count) for pair, count in sorted(self._pairs.items()))
        seconds = round(time.monotonic() - self._began, 1)
        self.item.stash[CAMPAIGN] = replace(self._result, pairs=pairs, seconds=seconds)
        if self._shown:
            show(self.item, self._shown[1])
            self.item.stash[MEASURED] = replace(self.item.stash.get(MEASURED, Measured()), lost=self._lost)
        judged = {*self._passed, *(verdict.checker for verdict in self.problems)}
        if unjudged := tuple(metric for metric in METRICS if f"{SERVED}({metric})" not in judged):
            text = "availability during faults, as none left a majority and an entry point for longer than clients may wait"
            self._notes.append(Note(NOT_TESTED, text, unjudged))
        add_notes(self.item, *self._notes)
        judge(*self.problems, *self._passed.values())

    def _count(self, episode: Episode) -> None:
        self._pairs.update(list_pairs(episode.injections))
        self._notes = merge_notes([*self._notes, *episode.notes])
        faults = sum(not injection.is_masked for injection in episode.injections)
        self.add_result(episodes=self._result.episodes + 1, faults=self._result.faults + faults)

    def _is_news(self, episode: Episode) -> bool:
        """Return whether the episode failed a safety check that no earlier one has."""
        known = {verdict.checker for verdict in self.problems if verdict.outcome is Outcome.BROKEN}
        failed = (verdict for verdict in episode.problems if verdict.outcome is Outcome.BROKEN)
        return any(not is_timed(verdict) and verdict.checker not in known for verdict in failed)

    def _record(self, episode: Episode, seen: Observed) -> None:
        for verdict in episode.verdicts:
            known = self._passed.get(verdict.checker)
            is_worse = known is None or (verdict.measured or 0) > (known.measured or 0)
            if is_worse and (verdict.outcome is Outcome.HELD or is_accepted(verdict)):
                self._passed[verdict.checker] = replace(verdict, reason=f"{episode.name}: {verdict.reason}")
        if episode.problems:
            error, window = InvariantNotUpheld("\n".join(map(str, episode.problems))), (seen.began, seen.ended)
            self._report(episode, save_for_experiment(self.stack, self._folder, episode.name, error, *window))
            present(seen, self._folder)
        # The report has room for one episode: that of the greatest loss, or else of a problem, or else of the longest outage.
        history = seen.history or History(())
        lost, outage = sum(one.lost.count() for one in history.streams), max([0.0, *(g.seconds for g in history.gaps)])
        self._lost += lost
        rank = lost, bool(episode.problems), outage
        if self._shown is None or rank > self._shown[0]:
            self._shown = rank, seen

    def _report(self, episode: Episode, bugs: tuple[str, ...] = ()) -> None:
        """Keep the episode's problems, and save its schedule. ``bugs`` are those of RabbitMQ that its logs show."""
        failed, name = episode.failed_checks, f"{FOLDER}/{episode.name}.yaml"
        # With several faults, a known bug in a log does not prove that the configuration is sound.
        known = [f"known RabbitMQ behaviour in the log of {bug}" for bug in bugs]
        for verdict in episode.problems:
            findings = (*verdict.findings, *known)
            self.problems.append(replace(verdict, reason=f"{name}: {verdict.reason}", findings=findings))
        self.add_result(unsuccessful=(*self._result.unsuccessful, name))
        comments = (*(verdict.reason for verdict in episode.problems), f"Roles: {episode.roles or 'not resolved'}")
        file = self.save(episode.name, replace(episode.schedule, check=next(iter(failed), "")), *comments)
        save_failures(self.item, self.problems)
        send_evidence(self.item.config)
        if reporter := self.item.config.pluginmanager.get_plugin("terminalreporter"):
            reporter.write_line(clean(f"\nrmqha: {episode.name} {'failed' if failed else 'is undecided'}: {file}"))
