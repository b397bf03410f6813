"""A rollout of three reloads, in which established sessions are served and new connections can be refused."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

from pytest_rmqha.base import clock
from pytest_rmqha.rollout.applying import StepResult
from pytest_rmqha.rollout.steps import PROXIES, RolloutStep
from pytest_rmqha.workload.history import PROBER, Connect, History

STEPS = [RolloutStep(PROXIES, name, (), reloads=("haproxy",)) for name in ("lb3", "lb2", "lb1")]


def record_probes(began: float, seconds: int, *, ok: bool) -> History:
    """Return the history of a prober that has connected once, and has since had the same result each second."""
    probes = [Connect(PROBER, began, 0.01, ok=True)]
    probes += [Connect(PROBER, began + second, 0.01, ok=ok) for second in range(1, seconds + 1)]
    return History((), connects=tuple(probes), window=(began, began + seconds + 0.5))


class FakeRollout:
    """``run_step`` stands in for the real one. The step on ``harmful`` refuses clients for 40 s."""

    def __init__(self, harmful: str, *, is_interrupted: bool = False, recovers: bool = False) -> None:
        self.applied: list[str] = []
        self.load = Mock(workload=Mock(queues=(), batches=(), _history=None))
        self._harmful = harmful
        self._is_interrupted = is_interrupted
        self._recovers = recovers

    def run_step(self, stage, load, step, _release):
        self.applied.append(step.member)
        is_harmful = step.member == self._harmful
        history = record_probes(clock.now(), 40, ok=not is_harmful)
        if self._recovers:
            *earlier, last = history.connects
            history = replace(history, connects=(*earlier, replace(last, ok=True)))
        load.workload.read_history.return_value = history
        if is_harmful and self._is_interrupted:
            load.workload._history = history
            stage.workloads.append(load.workload)
            raise KeyboardInterrupt
        return StepResult(step, history.window, timers=0.0)
