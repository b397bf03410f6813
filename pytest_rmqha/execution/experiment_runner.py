"""Runs each experiment once and keeps its observation, so that several tests can assert on it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.execution.observation import Observed
from pytest_rmqha.scenarios.stage import Stage


class Observations:
    """A cache that runs each experiment once per session and variant."""

    def __init__(self) -> None:
        self._observed: dict[tuple[Callable[[Stage], Any], str | None], Observed] = {}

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
    ) -> Observed:
        if not self.has(experiment, variant):
            self._observed[experiment, variant] = run_experiment(experiment.__name__, experiment, open_lease)
        return self._observed[experiment, variant]


def run_experiment(
    name: str, experiment: Callable[[Stage], Any], open_lease: Callable[[], AbstractContextManager[Stage]]
) -> Observed:
    """Run an experiment under a lease. Any error but an interrupt becomes part of the observation."""
    stage: Stage | None = None
    result: Any = None
    is_over = False
    try:
        with open_lease() as stage:
            result = experiment(stage)
            is_over = True
    except (KeyboardInterrupt, SystemExit):
        raise
    except BaseException as error:  # pytest.fail and pytest.skip do not derive from Exception
        if stage is None:
            return _observe_failed_lease(name, error)
        return Observed.of(stage, result, error=error, is_over=is_over)
    return Observed.of(stage, result, error=None)


def _observe_failed_lease(name: str, error: BaseException) -> Observed:
    """Return the observation of an experiment that never began."""
    return Observed(
        name=name,
        result=None,
        error=error,
        history=None,
        events=(),
        fault_titles=(),
        began=clock.now(),
        ended=clock.now(),
    )
