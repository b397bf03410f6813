"""Draws every conclusion about a run from its manifest: the verdict, the problems, their causes and the exit code.

The session, a merge, a matrix, a comparison, ``rmqha fix`` and every report read the same ``Assessment``, so they agree
on the same evidence.

Only promises count against the stack. A demonstration causes a loss on purpose; if it does not detect that loss, the
run is undecided, because a loss could have gone undetected elsewhere too. So is a run in which one fails a safety
check: it ran with an unsafe setting, so the damage cannot be blamed on the configuration.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property

from pytest_rmqha.model.findings.loss import select_failing, select_unconfirmed
from pytest_rmqha.model.findings.notes import CONDITION, Note, merge_notes
from pytest_rmqha.results.known.comparison import compare_run, find_standings, has_new
from pytest_rmqha.results.known.entries import FAILING, ComparedFailure, Standing
from pytest_rmqha.results.model import ACCEPTED, FAILED, Manifest, RunProblem
from pytest_rmqha.results.verdict.causes import Cause, collect_causes
from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, NOTHING_RAN, SAFE, UNSAFE, WRONG_USE
from pytest_rmqha.results.verdict.open_items import OpenItem, OpenReason, collect_ids, list_open_items
from pytest_rmqha.results.verdict.places import join_by_place
from pytest_rmqha.results.verdict.problems import collect_problems
from pytest_rmqha.scenarios.catalogue import PROMISE

UNDECIDING = frozenset(
    {
        OpenReason.UNDECIDED,
        OpenReason.BLIND_DEMONSTRATION,
        OpenReason.UNSAFE_DEMONSTRATION,
        OpenReason.UNCONFIRMED,
        OpenReason.AUDIT,
        OpenReason.SERVERS_CHANGED,
    }
)
"""The reasons that make a run UNDECIDED. With only others, it is INCOMPLETE."""
IN_ANOTHER_RUN = frozenset({OpenReason.OTHER_SHARD, OpenReason.PASSED_EARLIER, OpenReason.CAMPAIGN})
"""With only these, a run exits with 0, so that a pipeline continues to the merge."""
SELECTED_BY_USER = IN_ANOTHER_RUN | {
    OpenReason.NO_PROMISES,
    OpenReason.NOT_CHOSEN,
    OpenReason.NOT_COLLECTED,
    OpenReason.NARROWED,
    OpenReason.WITHHELD,  # by an option; a selected test that is withheld fails the session
}
"""With only these, a session passes as in any use of pytest: the tests that were asked for have passed."""


class RunVerdict(StrEnum):
    """The result that users see. The locales have its wording under ``verdict_VALUE``."""

    SAFE = "safe"
    CONDITIONS = "conditions"
    NOT_SAFE = "not_safe"
    UNDECIDED = "undecided"
    INCOMPLETE = "incomplete"


@dataclass(frozen=True, kw_only=True)
class Assessment:
    """What follows from a manifest. ``assess`` builds it.

    The causes are grouped only when a report asks for them, so that an error there cannot cost the exit code.
    """

    manifest: Manifest
    verdict: RunVerdict
    failed: tuple[str, ...]
    """The ids of the promises that have failed, and that the agreement does not accept as a deviation."""
    open: tuple[OpenItem, ...]
    """What keeps the run from being SAFE, apart from failures."""
    conditions: list[Note]
    """What the promises have noted that the result depends on."""
    problems: list[RunProblem]
    """Why tests did not pass, or the stack was not started; the most serious first."""
    known_failures: list[ComparedFailure]
    """How each defect, failure and entry compares with the agreement's list. It is empty without a baseline."""
    exit_code_of_verdict: int
    """The exit code without ``--fail-on-new``."""
    exit_code_on_new: int
    """The exit code with ``--fail-on-new``, whether or not the run had that option."""

    @property
    def exit_code(self) -> int:
        """The exit code of ``rmqha verify``, or of the merge."""
        return self.exit_code_on_new if self.manifest.setting("fail_on_new") else self.exit_code_of_verdict

    @property
    def fails_session(self) -> bool:
        """Whether pytest must fail although all its tests have passed."""
        reasons = {item.why for item in self.open}
        if self.manifest.setting("fail_on_new"):
            if has_new(self.known_failures) or self.is_change_unconfirmed or select_unconfirmed(self.manifest.losses):
                return True
            reasons.discard(OpenReason.UNCONFIRMED)  # the deployed files have vouched for these
            reasons.discard(OpenReason.UNAFFECTED)
        return not reasons <= SELECTED_BY_USER

    @property
    def is_change_unconfirmed(self) -> bool:
        """Whether only the changed files need an assumption, which the user has yet to confirm."""
        return bool(self.manifest.baseline and self.manifest.baseline.unconfirmed)

    @cached_property
    def problems_outside_upgrade(self) -> list[RunProblem]:
        """The problems without an upgrade's findings, which have a section of their own in each report."""
        return [problem for problem in self.problems if problem.source != "upgrade"]

    @cached_property
    def causes(self) -> list[Cause]:
        """The causes of ``problems_outside_upgrade``, worst first. Those that are repaired in one place are one."""
        return join_by_place(self.single_causes, self.manifest.replacements)

    @cached_property
    def single_causes(self) -> list[Cause]:
        """The same with a cause for each rule, as agreements and edits know them."""
        return collect_causes(self.manifest, self.problems_outside_upgrade)

    @cached_property
    def new_causes(self) -> list[Cause]:
        """The causes of the problems that the known failures do not cover, worst first."""
        problems = [problem for problem in self.problems if not self.is_known(problem)]
        causes = collect_causes(self.manifest, problems)
        # A check that has failed for a known queue and for a new one names the causes of both.
        known_only = self._name_causes(Standing.KNOWN, Standing.INTERMITTENT) - self._name_causes(*FAILING)
        return [cause for cause in causes if cause.rule not in known_only] or causes

    def _name_causes(self, *standings: Standing) -> set[str]:
        names: set[str] = set()
        for item in self.known_failures:
            if item.standing in standings:
                names.update(item.causes)
        return names

    def find_open(self, reason: OpenReason) -> OpenItem | None:
        for item in self.open:
            if item.why == reason:
                return item
        return None

    def find_standings(self, problem: RunProblem) -> set[Standing]:
        """Return how the subjects of a problem compare with the known failures."""
        return find_standings(problem, self.known_failures)

    def is_new(self, problem: RunProblem) -> bool:
        """Return whether the problem fails ``--fail-on-new``."""
        return not self.find_standings(problem).isdisjoint(FAILING)

    def is_known(self, problem: RunProblem) -> bool:
        """Return whether the known failures let the problem pass. An undecided one is neither new nor known."""
        standings = self.find_standings(problem)
        return bool(standings) and standings.isdisjoint((*FAILING, Standing.UNDECIDED))


def assess(manifest: Manifest) -> Assessment:
    """Return the assessment of a run or a merge, which need not have finished."""
    failed = _list_failed_promises(manifest)
    open_items = list_open_items(manifest)
    open_reasons = {item.why for item in open_items}
    conditions = _list_conditions(manifest)
    known_failures = compare_run(manifest)

    exit_code = UNSAFE if failed else _choose_exit_code_without_failure(manifest, open_reasons)
    exit_code_on_new = exit_code
    if manifest.baseline and not manifest.refused:
        exit_code_on_new = _choose_exit_code_on_new(manifest, open_reasons, known_failures)

    return Assessment(
        manifest=manifest,
        verdict=RunVerdict.NOT_SAFE if failed else _choose_verdict_without_failure(manifest, open_reasons, conditions),
        failed=failed,
        open=open_items,
        conditions=conditions,
        problems=collect_problems(manifest),
        known_failures=known_failures,
        exit_code_of_verdict=exit_code,
        exit_code_on_new=exit_code_on_new,
    )


def _list_failed_promises(manifest: Manifest) -> tuple[str, ...]:
    """Return the ids of the promises that have failed in this run, or in the one that it resumes."""
    failed_here = [record for record in manifest.scenarios if record.kind == PROMISE and record.outcome == FAILED]
    failed_earlier = [test for test in manifest.left_out if test.kind == PROMISE and test.has_failed]
    return collect_ids([*failed_here, *failed_earlier])


def _list_conditions(manifest: Manifest) -> list[Note]:
    """Return the conditions that the promises have noted. A demonstration's settings are unsafe on purpose."""
    notes: list[Note] = []
    for record in manifest.scenarios:
        if record.kind == PROMISE:
            notes += [note for note in record.notes if note.kind == CONDITION]
    return merge_notes(notes)


def _choose_verdict_without_failure(
    manifest: Manifest, open_reasons: set[OpenReason], conditions: Sequence[Note]
) -> RunVerdict:
    if open_reasons & UNDECIDING:
        return RunVerdict.UNDECIDED
    if open_reasons:
        return RunVerdict.INCOMPLETE
    has_accepted = any(record.kind == PROMISE and record.outcome == ACCEPTED for record in manifest.scenarios)
    return RunVerdict.CONDITIONS if has_accepted or conditions else RunVerdict.SAFE


def _choose_exit_code_on_new(
    manifest: Manifest, open_reasons: set[OpenReason], known_failures: Sequence[ComparedFailure]
) -> int:
    """Return the exit code if only a new defect or failure counts. Whatever else leaves the run open still does."""
    if has_new(known_failures) or select_failing(manifest.losses):
        return UNSAFE

    # The comparison decides these two: an entry may explain the one, and the deployed files may vouch for the other.
    reasons = open_reasons - {OpenReason.UNDECIDED, OpenReason.UNCONFIRMED}
    reasons.discard(OpenReason.UNAFFECTED)  # what cannot tell the change from the deployed files shows nothing new
    if any(item.standing is Standing.UNDECIDED for item in known_failures):
        reasons.add(OpenReason.UNDECIDED)
    if (manifest.baseline and manifest.baseline.unconfirmed) or select_unconfirmed(manifest.losses):
        reasons.add(OpenReason.UNCONFIRMED)
    return _choose_exit_code_without_failure(manifest, reasons)


def _choose_exit_code_without_failure(manifest: Manifest, open_reasons: set[OpenReason]) -> int:
    """Return the exit code of a run in which no failure counts. One of only part of its profile has no verdict."""
    if not (manifest.scenarios or manifest.not_reached or manifest.has_withheld):
        return NOTHING_RAN
    if manifest.untestable:  # the session may stop itself, which pytest-xdist reports as an interrupt
        return NO_VERDICT

    # pytest also reports a collection error as an interrupt.
    if manifest.exit_status == INTERRUPTED and not manifest.uncollected:
        return INTERRUPTED
    if manifest.exit_status == WRONG_USE:
        return WRONG_USE

    return SAFE if open_reasons <= IN_ANOTHER_RUN else NO_VERDICT
