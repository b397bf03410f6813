"""Runs each experiment once and keeps its observation, so that several tests can assert on it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha import clock
from pytest_rmqha.adapters import allure
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.lease import Stage
from pytest_rmqha.masking.known import mask_file
from pytest_rmqha.report.charts.plot import plot
from pytest_rmqha.report.terminal.ledger import format_ledger
from pytest_rmqha.results.metrics import figures as measurements
from pytest_rmqha.results.metrics.figures import Figures, figures
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.metrics.phases import MilestoneKind, OutageMilestones, describe_longest_phase
from pytest_rmqha.results.model import FaultOutage, Phase
from pytest_rmqha.runs.records import Measured
from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.load import LoadRun


@dataclass
class Observed:
    """The result or error of an experiment, with its histories and the timeline so far.

    ``history`` is that of the last workload, and ``earlier`` holds the others. ``events`` starts before the experiment,
    because the chart needs the initial states.
    """

    name: str
    result: Any
    error: BaseException | None
    history: History | None
    events: tuple[Event, ...]
    landed: tuple[str, ...]
    began: float
    ended: float
    files: dict[str, Path] = field(default_factory=dict)
    shown: bool = False
    earlier: tuple[History, ...] = ()
    overload: str = ""
    load: LoadRun | None = None
    safety: tuple[Verdict, ...] = ()

    @staticmethod
    def of(stage: Stage, result: Any, error: BaseException | None, *, is_over: bool = True) -> Observed:
        """Capture the stage. ``is_over`` is False if the experiment was aborted before it drained its queues."""
        landed = tuple(f.title for f in stage.chaos.landed)
        with contextlib.suppress(HarnessError):  # an unreachable broker gets no lane in the chart
            stage.stack.note_changes(stage.started, stage.cluster.vhost)
        ended = clock.now()
        so_far = tuple(stage.timeline.between(0, ended))
        is_over = is_over or any(verdict.outcome is Outcome.BROKEN for verdict in stage.safety)
        loads = tuple(history if is_over else history.broken_off() for history in stage.histories)
        last = loads[-1] if loads else None
        return Observed(
            stage.name,
            result,
            error,
            last,
            so_far,
            landed,
            stage.started,
            ended,
            earlier=loads[:-1],
            overload=stage.overload,
            load=stage.load,
            safety=stage.safety,
        )

    def outcome(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.result

    def outages(self) -> list[OutageMilestones]:
        """Return each fault with the longest outage that any of the loads measured for it."""
        by_load = (outages(history, self.events) for history in (*self.earlier, self.history or History(())))
        return [max(same, key=lambda outage: outage.seconds) for same in zip(*by_load, strict=False)]

    def properties(self) -> list[tuple[str, str]]:
        """Return the JUnit properties: injected faults, message counts, outages by phase and latencies."""
        rows = [("rmq.play", self.name), ("rmq.faults", "; ".join(self.landed))]
        if self.history is not None:
            streams = [stream for history in (*self.earlier, self.history) for stream in history.streams]
            rows += [
                ("rmq.attempted", str(sum(s.attempted for s in streams))),
                ("rmq.confirmed", str(sum(s.confirmed.count() for s in streams))),
                *measurements.properties(self.history, self.events),
            ]
        return rows

    def performance(self) -> list[dict[str, Any]]:
        """Return the rows for Allure's ``performance.json``; there are none without a workload."""
        if self.history is None:
            return []
        last = max((event.at for event in self.events), default=self.began)
        start, stop = (int(clock.utc(at).timestamp() * 1e3) for at in (self.began, max(last, self.began)))
        return measurements.measurements(self.name, self.history, self.events, start, stop)


class Observations:
    """A cache that runs each experiment once per session and variant."""

    def __init__(self) -> None:
        self._seen: dict[tuple[Callable[[Stage], Any], str | None], Observed] = {}

    def of(
        self,
        experiment: Callable[[Stage], Any],
        open_lease: Callable[[], AbstractContextManager[Stage]],
        variant: str | None = None,
    ) -> Observed:
        if (experiment, variant) not in self._seen:
            self._seen[experiment, variant] = run_experiment(experiment.__name__, experiment, open_lease)
        return self._seen[experiment, variant]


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
            return Observed(name, None, error, None, (), (), clock.now(), clock.now())
        return Observed.of(stage, None, error, is_over=is_over)
    return Observed.of(stage, result, None)


def present(seen: Observed, folder: Path) -> Measured:
    """Write the experiment's chart and ledger summary once, attach them to the current test and return its figures."""
    if seen.shown:
        allure.replay(seen.landed, seen.name)
    seen.shown = True
    if seen.history is None:
        return Measured()
    if not seen.files:
        directory = folder / "scenarios"
        directory.mkdir(parents=True, exist_ok=True)
        seen.files["timeline.svg"] = directory / f"{seen.name}.svg"
        seen.files["timeline.svg"].write_text(
            plot(seen.history, seen.events, title=seen.name, anchor=clock.utc(seen.began))
        )
        seen.files["ledger.txt"] = directory / f"{seen.name}.txt"
        seen.files["ledger.txt"].write_text(
            "\n".join(format_ledger(h, seen.events) for h in (*seen.earlier, seen.history))
        )
        for path in seen.files.values():
            mask_file(path)
    for name, path in seen.files.items():
        allure.attach_file(path, name)
    loads = [figures(history, seen.events) for history in (*seen.earlier, seen.history)]
    longest = max(loads, key=lambda load: _find_longest_gap(load) or 0.0)
    return Measured(
        outage=_find_longest_gap(longest),
        lost=sum(load.lost for load in loads),
        duplicated=sum(load.duplicated for load in loads),
        unknown=sum(load.unknown for load in loads),
        dominating=describe_longest_phase(longest.outages),
        play=seen.name,
        undecided=sum(load.undecided for load in loads),
        why_undecided=next((load.why_undecided for load in loads if load.undecided), ""),
    )


def to_fault_outages(outages: Sequence[OutageMilestones]) -> list[FaultOutage]:
    """Convert the outages of an experiment into the form that the manifest stores."""
    return [
        FaultOutage(
            fault=one.fault,
            seconds=round(one.seconds, 3),
            phases=tuple(Phase(phase.label.value, round(phase.seconds, 3)) for phase in one.phases),
            at=clock.utc(one.struck).isoformat(timespec="milliseconds"),
            lasted=next((round(m.after, 3) for m in one.milestones if m.label is MilestoneKind.FAULT_HEALED), None),
        )
        for one in outages
    ]


def _find_longest_gap(load: Figures) -> float | None:
    """Return the longest gap in publishing or delivery, or None if no client ran."""
    return max((s for s in (load.longest_outage, load.longest_delivery_gap) if s is not None), default=None)
