"""Records what a test has seen before it ends, so that a deadline or an interrupt cannot hide it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import pytest

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.checkers.availability.availability import measure_longest_outage
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.checkers.verdict import is_accepted
from pytest_rmqha.errors import UNCHECKED_REST, InvariantNotUpheld, NoVerdict, add_further_error
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import BALANCER_FAILOVER
from pytest_rmqha.plugin.lifecycle.new_failures import has_new_problem
from pytest_rmqha.plugin.runtest.error_record import classify
from pytest_rmqha.plugin.runtest.observations import OBSERVED
from pytest_rmqha.plugin.runtest.recorder import (
    PHASES,
    SAVED_FAILURES,
    SESSION_ENDED,
    Phases,
    add_verdicts,
    build_record,
    save_failures,
    save_record,
)
from pytest_rmqha.plugin.stash import RUN
from pytest_rmqha.results.model import FAILED, UNDECIDED
from pytest_rmqha.scenarios.stage import Stage


def report_early(item: pytest.Item, stage: Stage, verdicts: Sequence[Verdict]) -> bool:
    """Save the failures among the checks of a running experiment, and return whether it should stop.

    It should at a new failure. An outage that has not ended stops it even if a starved machine leaves that undecided.
    """
    missed = _select_failures(verdicts)
    if not missed:
        return False
    failures = _excuse_overload(missed, stage.lease.measure_overload())
    if not failures:
        return any(verdict.unit == "s" and not verdict.measure for verdict in missed)  # only ended waits have a measure
    record = save_failures(item, failures)
    return record is not None and has_new_problem(item.config, record)


def keep_early_failures(item: pytest.Item) -> None:
    """Add the saved failures to a test that cannot judge them, because the harness has ended its experiment."""
    observed = item.stash.get(OBSERVED, None)
    if observed is None or observed.error is None or classify(observed.error) == FAILED:
        return
    recorded = item.stash.get(PHASES, Phases()).verdicts
    add_verdicts(item, [failure for failure in item.stash.get(SAVED_FAILURES, ()) if failure not in recorded])


def save_interrupted(
    item: pytest.Item, stage: Stage | None, interrupt: BaseException, safety: Sequence[Verdict]
) -> None:
    """Save the failures of an interrupted promise. Without any, a long outage leaves it undecided."""
    verdicts = [*safety, *item.stash.get(PHASES, Phases()).verdicts]
    if stage is None:
        save_failures(item, verdicts)
        return

    if stage.lease.check_interrupted and stage.history:
        with warn_on_error("judge the interrupted experiment"):
            verdicts += _excuse_overload(
                _select_failures(stage.lease.check_interrupted(stage.history)), stage.lease.overload
            )

    failure = _find_failure(stage.lease.aborted_by) or _find_failure(interrupt)
    may_be_ours = bool(stage.lease.overload or item.config.stash[RUN].facts.get("missing_parts"))
    if failure is not None and not may_be_ours:
        add_further_error(failure, UNCHECKED_REST, NoVerdict(SESSION_ENDED))
        save_failures(item, verdicts, failure)
    elif save_failures(item, verdicts) is None:
        _save_unjudged_outage(item, stage)


def _select_failures(verdicts: Iterable[Verdict]) -> list[Verdict]:
    return [verdict for verdict in verdicts if verdict.outcome is Outcome.BROKEN and not is_accepted(verdict)]


def _excuse_overload(failures: Iterable[Verdict], overload: str) -> list[Verdict]:
    return [failure for failure in failures if excuse_time_limit(failure, overload).outcome is Outcome.BROKEN]


def _find_failure(error: BaseException | None) -> InvariantNotUpheld | None:
    """Return the error if it is a failure, or else the failure that an interrupt has displaced during the clean-up."""
    while error is not None and not isinstance(error, Exception):
        error = error.__context__
    return error if isinstance(error, InvariantNotUpheld) else None


def _save_unjudged_outage(item: pytest.Item, stage: Stage) -> None:
    """Only the test knows which limit applies, and whether its fault was meant to keep the clients out."""
    outage = max(map(measure_longest_outage, stage.histories), default=0.0)
    if outage <= stage.objectives(BALANCER_FAILOVER, "publishing"):
        return
    reason = f"clients waited for at least {outage:.0f} s, and the session ended before that was judged"
    phases = Phases([UNDECIDED])
    phases.keep_first_error(NoVerdict(reason))
    save_record(item, build_record(item, phases))
