"""Runs each experiment once and keeps its observation, so that several tests can assert on it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.experiments.repetition import is_harness_failure, is_undisturbed
from pytest_rmqha.scenarios.stage import Stage


class Observations:
    """A cache that runs each experiment once per session and variant."""

    def __init__(self) -> None:
        self._observed: dict[tuple[Callable[[Stage], Any], str | None], Observed] = {}
        self._settled: set[tuple[Callable[[Stage], Any], str | None]] = set()  # a test has received these

    def has(self, experiment: Callable[[Stage], Any], variant: str | None) -> bool:
        return (experiment, variant) in self._observed

    def add(self, experiment: Callable[[Stage], Any], variant: str | None, observed: Observed) -> None:
        """Keep the observation of an experiment that ran as a companion."""
        self._observed[experiment, variant] = observed

    def of(
        self,
        experiment: Callable[[Stage], Any],
        open_lease: Callable[[], AbstractContextManager[Stage]],
        variant: str | None = None,
        *,
        may_repeat: Callable[[], bool] = lambda: False,
    ) -> Observed:
        """Return the observation. If the harness fails before the first fault, ask ``may_repeat`` for one more try."""
        key = (experiment, variant)
        if key not in self._observed:
            self._observed[key] = run_experiment(experiment.__name__, experiment, open_lease)

        first = self._observed[key]
        is_new = key not in self._settled
        self._settled.add(key)
        if is_new and first.is_repeatable and may_repeat():
            second = run_experiment(experiment.__name__, experiment, open_lease)
            self._observed[key] = replace(second, first_error=first.error)
        return self._observed[key]


def run_experiment(
    name: str, experiment: Callable[[Stage], Any], open_lease: Callable[[], AbstractContextManager[Stage]]
) -> Observed:
    """Run an experiment under a lease. Any error but an interrupt becomes part of the observation."""
    stage: Stage | None = None
    result: Any = None
    is_over = False
    try:
        with recording() as verdicts, open_lease() as stage:
            result = experiment(stage)
            is_over = True
    except (KeyboardInterrupt, SystemExit):
        raise
    except BaseException as error:  # pytest.fail and pytest.skip do not derive from Exception
        if stage is None:
            return _observe_failed_lease(name, error)
        observed = Observed.of(stage, result, error=error, is_over=is_over)
        observed.is_repeatable = is_harness_failure(error, verdicts) and is_undisturbed(stage)
        return observed
    return Observed.of(stage, result, error=None)


def _observe_failed_lease(name: str, error: BaseException) -> Observed:
    """Return the observation of an experiment that never began."""
    return Observed(
        name=name,
        result=None,
        error=error,
        history=None,
        events=(),
        faults=(),
        began=clock.now(),
        ended=clock.now(),
        is_repeatable=is_harness_failure(error),
    )
