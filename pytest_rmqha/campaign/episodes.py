"""Runs schedules on the session's stack, each under a lease of its own, and saves those that do not pass.

A *schedule* lists faults and their times, and an *episode* is one run of a schedule. A campaign has many episodes.
Only counts, failures and the worst passing verdict of each check stay in memory.
"""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pytest

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.campaign.analysis import METRICS, SERVED, list_pairs
from pytest_rmqha.campaign.episode import RAN, Episode, name_check
from pytest_rmqha.campaign.schedule import Repertoire, Schedule
from pytest_rmqha.checkers.audit.logs import BrokerBugs
from pytest_rmqha.checkers.time_limits import is_timed
from pytest_rmqha.checkers.verdict import is_accepted, judge
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.execution.experiments.experiment_runner import run_experiment
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.experiments.presentation import present
from pytest_rmqha.execution.leasing import LOGS
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note, merge_notes
from pytest_rmqha.model.findings.verdict import RECOVERS, Outcome, Verdict
from pytest_rmqha.plugin.inputs import get_agreement
from pytest_rmqha.plugin.output.failure_evidence import save_for_experiment
from pytest_rmqha.plugin.parallel.worker import send_evidence
from pytest_rmqha.plugin.runtest.notes import CAMPAIGN, add_notes
from pytest_rmqha.plugin.runtest.observations import report_observation
from pytest_rmqha.plugin.runtest.recorder import save_failures
from pytest_rmqha.plugin.runtest.stage_fixture import open_lease
from pytest_rmqha.plugin.stash import MEASURED, RUN, SETTINGS
from pytest_rmqha.report.allure import allure
from pytest_rmqha.results.model import CampaignResult, FaultPair, Measured
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History

FOLDER = "schedules"
MAX_UNSUCCESSFUL = 20
"""A campaign ends after this many failed or undecided episodes, each of which saves all logs."""


class EpisodeRank(NamedTuple):
    """Orders episodes by how much they deserve the report's only chart. Earlier fields weigh more."""

    lost: int
    has_problems: bool
    longest_outage: float


class _EpisodeMeasurements:
    """The messages that all episodes have lost, and the worst episode, which the report charts."""

    def __init__(self) -> None:
        self.lost = 0
        self.worst: Observed | None = None
        self._worst_rank: EpisodeRank | None = None

    def add(self, episode: Episode, observed: Observed) -> None:
        """Count the episode's lost messages, and choose it for the chart if it is the worst so far."""
        history = observed.history or History(())
        rank = EpisodeRank(
            lost=sum(stream.lost.count() for stream in history.streams),
            has_problems=bool(episode.problems),
            longest_outage=max((gap.seconds for gap in history.gaps), default=0.0),
        )
        self.lost += rank.lost
        if self._worst_rank is None or rank > self._worst_rank:
            self.worst = observed
            self._worst_rank = rank


class Episodes:
    """The episodes of one test. ``experiment(stage, episode, repertoire)`` runs one, and records its observations.

    ``run`` collects failed checks in ``problems`` instead of raising them. They are raised when this block ends::

        with episodes.judging():
            episodes.run("first", schedule)
    """

    def __init__(
        self, item: pytest.Item, stack: ManagedStack, experiment: Callable[[Stage, Episode, Repertoire], None]
    ):
        self.item = item
        self.stack = stack
        self.experiment = experiment
        settings = item.config.stash[SETTINGS]
        self.repertoire = Repertoire.of(stack.topology, with_disks=settings.campaign_disks or bool(settings.replay))
        self.problems: list[Verdict] = []
        self._worst_passes: dict[str, Verdict] = {}
        self._folder = item.config.stash[RUN].folder
        self._began = time.monotonic()
        self._notes: list[Note] = []
        self._pairs: Counter[tuple[str, str]] = Counter()
        self._result = CampaignResult(offered=self.repertoire.faults)
        self._measurements = _EpisodeMeasurements()

    @property
    def has_failed(self) -> bool:
        return any(verdict.outcome is Outcome.BROKEN for verdict in self.problems)

    @property
    def is_full(self) -> bool:
        """Whether so many episodes were unsuccessful that the campaign must end."""
        return len(self._result.unsuccessful) >= MAX_UNSUCCESSFUL

    def run(self, name: str, schedule: Schedule, *, is_trial: bool = False) -> Episode:
        """Run a schedule under a new lease.

        ``is_trial`` marks an attempt to shrink a schedule. It leaves no verdict or file, unless it fails a safety check
        that no earlier episode has failed.
        """
        episode = Episode(name, schedule)
        observed = self._run_under_lease(episode, is_trial=is_trial)

        if isinstance(observed.error, pytest.exit.Exception):
            raise observed.error
        episode.conclude(observed)
        self._add_to_totals(episode)
        if not is_trial or self._has_new_safety_failure(episode):
            self._record(episode, observed)
        self.stack.timeline.archive()
        return episode

    def _run_under_lease(self, episode: Episode, *, is_trial: bool) -> Observed:
        """Run the episode. A trial saves no logs. A new safety failure is reported even after an interrupt."""
        load = get_agreement(self.item.config).load
        usual_dump_policy = self.stack.dump_policy
        if is_trial:
            self.stack.dump_policy = "never"
        try:
            return run_experiment(
                episode.name,
                lambda stage: self.experiment(stage, episode, self.repertoire),
                lambda: open_lease(self.item, self.stack, episode.name, load),
            )
        except KeyboardInterrupt:
            if self._has_new_safety_failure(episode):
                self._report_unsuccessful(episode)
            raise
        finally:
            self.stack.dump_policy = usual_dump_policy

    def require_check(self, episode: Episode) -> bool:
        """Return whether the episode's result counts. If it does not, make the test undecided.

        A saved schedule names the check that it once failed. A pass proves nothing if that check was not made again.
        """
        required = episode.schedule.check
        if not required or episode.problems:
            return True

        checks_made = {name_check(verdict) for verdict in episode.verdicts}
        checks_made |= {RECOVERS, LOGS}  # every lease makes these
        if required in checks_made:
            return True
        names = ", ".join(sorted(checks_made))
        self.leave_undecided(f"the schedule names the check {required}, but only these were made: {names}")
        return False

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
        """Set fields of the ``CampaignResult``."""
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
        self._store_result()
        self._note_unjudged_metrics()
        add_notes(self.item, *self._notes)
        judge(*self.problems, *self._worst_passes.values())

    def _store_result(self) -> None:
        pairs = tuple(FaultPair(*pair, count) for pair, count in sorted(self._pairs.items()))
        seconds = round(time.monotonic() - self._began, 1)
        self.item.stash[CAMPAIGN] = replace(self._result, pairs=pairs, seconds=seconds)
        if self._measurements.worst:
            report_observation(self.item, self._measurements.worst)
            self.item.stash[MEASURED] = replace(self.item.stash.get(MEASURED, Measured()), lost=self._measurements.lost)

    def _note_unjudged_metrics(self) -> None:
        """Add a note that lists the measures of availability which no episode could judge."""
        judged = {*self._worst_passes, *(verdict.checker for verdict in self.problems)}
        unjudged = tuple(metric for metric in METRICS if f"{SERVED}({metric})" not in judged)
        if unjudged:
            text = (
                "availability during faults, as none left a majority and an entry point "
                "for longer than clients may wait"
            )
            self._notes.append(Note(NOT_TESTED, text, unjudged))

    def _add_to_totals(self, episode: Episode) -> None:
        """Add the episode's faults, pairs of faults and notes to the totals."""
        self._pairs.update(list_pairs(episode.injections))
        self._notes = merge_notes([*self._notes, *episode.notes])
        faults = len([injection for injection in episode.injections if not injection.is_masked])
        self.add_result(episodes=self._result.episodes + 1, faults=self._result.faults + faults)

    def _has_new_safety_failure(self, episode: Episode) -> bool:
        """Return whether the episode failed a safety check that no earlier one has."""
        known = {verdict.checker for verdict in self.problems if verdict.outcome is Outcome.BROKEN}
        failed = (verdict for verdict in episode.problems if verdict.outcome is Outcome.BROKEN)
        return any(not is_timed(verdict) and verdict.checker not in known for verdict in failed)

    def _record(self, episode: Episode, observed: Observed) -> None:
        """Keep the episode's verdicts, save its evidence if it has problems, and consider it for the chart."""
        self._keep_worst_passes(episode)
        if episode.problems:
            error = InvariantNotUpheld("\n".join(map(str, episode.problems)))
            bugs = save_for_experiment(
                self.stack, self._folder, episode.name, error, since=observed.began, until=observed.ended
            )
            self._report_unsuccessful(episode, bugs)
            present(observed, self._folder)
        self._measurements.add(episode, observed)

    def _keep_worst_passes(self, episode: Episode) -> None:
        """Keep, for each check, the passed or accepted verdict with the highest measurement."""
        for verdict in episode.verdicts:
            worst = self._worst_passes.get(verdict.checker)
            if _is_worse(verdict, worst) and _counts_as_pass(verdict):
                self._worst_passes[verdict.checker] = replace(verdict, reason=f"{episode.name}: {verdict.reason}")

    def _report_unsuccessful(self, episode: Episode, bugs: tuple[BrokerBugs, ...] = ()) -> None:
        """Record an unsuccessful episode at once, so that it counts even if the process is killed."""
        self._keep_problems(episode, bugs)
        file = self._save_for_replay(episode)
        save_failures(self.item, self.problems)
        send_evidence(self.item.config)
        if reporter := self.item.config.pluginmanager.get_plugin("terminalreporter"):
            outcome = "failed" if episode.failed_checks else "is undecided"
            reporter.write_line(clean(f"\nrmqha: {episode.name} {outcome}: {file}"))

    def _keep_problems(self, episode: Episode, bugs: tuple[BrokerBugs, ...]) -> None:
        """Add the episode's problems to the test's. ``bugs`` are the known RabbitMQ bugs that its logs show."""
        name = f"{FOLDER}/{episode.name}.yaml"
        # With several faults, a known bug in a log does not prove that the configuration is sound.
        known = [f"known RabbitMQ behaviour in the log of {bug}" for bug in bugs]
        for verdict in episode.problems:
            findings = (*verdict.findings, *known)
            self.problems.append(replace(verdict, reason=f"{name}: {verdict.reason}", findings=findings))
        self.add_result(unsuccessful=(*self._result.unsuccessful, name))

    def _save_for_replay(self, episode: Episode) -> Path:
        """Save the episode's schedule with the first check that it failed, and its problems as comments."""
        failed = episode.failed_checks
        reasons = [verdict.reason for verdict in episode.problems]
        roles = episode.roles or "not resolved"
        schedule = replace(episode.schedule, check=failed[0] if failed else "")
        return self.save(episode.name, schedule, *reasons, f"Roles: {roles}")


def _counts_as_pass(verdict: Verdict) -> bool:
    return verdict.outcome is Outcome.HELD or is_accepted(verdict)


def _is_worse(verdict: Verdict, worst_so_far: Verdict | None) -> bool:
    """Compare the measurements of two verdicts. A missing measurement counts as zero."""
    if worst_so_far is None:
        return True
    return (verdict.measured or 0) > (worst_so_far.measured or 0)
