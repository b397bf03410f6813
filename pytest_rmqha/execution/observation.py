"""Runs each experiment once and keeps its observation, so that several tests can assert on it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.base.masking.known import mask_file
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.report import allure
from pytest_rmqha.report.charts.plot import plot
from pytest_rmqha.report.terminal.ledger import format_ledger
from pytest_rmqha.results.metrics import figures as measurements
from pytest_rmqha.results.metrics.figures import Figures, figures
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.metrics.phases import MilestoneKind, OutageMilestones, describe_longest_phase
from pytest_rmqha.results.model import FaultOutage, Phase
from pytest_rmqha.results.runs.records import Measured
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.load import LoadRun


@dataclass
class Observed:
    """The result or error of an experiment, with its histories and the timeline so far."""

    name: str
    result: Any
    error: BaseException | None
    history: History | None
    """The history of the last workload, or None if there was none."""
    events: tuple[Event, ...]
    """The timeline from before the experiment, because the chart needs the initial states."""
    fault_titles: tuple[str, ...]
    """The titles of the faults that took effect."""
    began: float
    ended: float
    files: dict[str, Path] = field(default_factory=dict)
    """The chart and the ledger by their names as attachments, once they are written."""
    is_presented: bool = False
    """Whether a test has presented the experiment already."""
    earlier: tuple[History, ...] = ()
    """The histories of the other workloads."""
    overload: str = ""
    """Why time limits cannot be judged, or "" if they can."""
    load: LoadRun | None = None
    safety: tuple[Verdict, ...] = ()
    """The safety checks of the lease that did not pass."""

    @staticmethod
    def of(stage: Stage, result: Any, error: BaseException | None, *, is_over: bool = True) -> Observed:
        """Capture the stage. ``is_over`` is False if the experiment was aborted before it drained its queues."""
        fault_titles = tuple(fault.title for fault in stage.chaos.confirmed)
        with contextlib.suppress(HarnessError):  # an unreachable broker gets no lane in the chart
            stage.stack.note_changes(stage.started, stage.cluster.vhost)
        ended = clock.now()
        events = tuple(event for event in stage.timeline.between(0, ended) if not _begins_companion(event, stage))

        # An aborted experiment may have left messages in its queues, but that must not excuse a failed safety check.
        has_failed_safety_check = any(verdict.outcome is Outcome.BROKEN for verdict in stage.safety)
        if is_over or has_failed_safety_check:
            histories = tuple(stage.histories)
        else:
            histories = tuple(history.as_aborted() for history in stage.histories)
        last = histories[-1] if histories else None
        return Observed(
            name=stage.name,
            result=result,
            error=error,
            history=last,
            events=events,
            fault_titles=fault_titles,
            began=stage.started,
            ended=ended,
            earlier=histories[:-1],
            overload=stage.overload,
            load=stage.load,
            safety=stage.safety,
        )

    @property
    def histories(self) -> tuple[History, ...]:
        return self.earlier if self.history is None else (*self.earlier, self.history)

    def outcome(self) -> Any:
        """Return the experiment's result, or raise its error."""
        if self.error is not None:
            raise self.error
        return self.result

    def outages(self) -> list[OutageMilestones]:
        """Return each fault with the longest outage that any of the loads measured for it."""
        last_history = self.history or History(())  # faults are listed even without a workload
        per_workload = [outages(history, self.events) for history in (*self.earlier, last_history)]
        per_fault = zip(*per_workload, strict=False)
        return [max(candidates, key=lambda outage: outage.seconds) for candidates in per_fault]

    def properties(self) -> list[tuple[str, str]]:
        """Return the JUnit properties: injected faults, message counts, outages by phase and latencies."""
        rows = [("rmq.play", self.name), ("rmq.faults", "; ".join(self.fault_titles))]
        if self.history is not None:
            streams = list(chain.from_iterable(history.streams for history in self.histories))
            rows += [
                ("rmq.attempted", str(sum(stream.attempted for stream in streams))),
                ("rmq.confirmed", str(sum(stream.confirmed.count() for stream in streams))),
                *measurements.properties(self.history, self.events),
            ]
        return rows

    def performance(self) -> list[dict[str, Any]]:
        """Return the rows for Allure's ``performance.json``; there are none without a workload."""
        if self.history is None:
            return []
        last = max((event.at for event in self.events), default=self.began)
        start = _to_epoch_milliseconds(self.began)
        stop = _to_epoch_milliseconds(max(last, self.began))
        return measurements.measurements(self.name, self.history, self.events, start, stop)


def _begins_companion(event: Event, stage: Stage) -> bool:
    """Return whether the event begins a lease within this one. Reports would take it for the experiment's start."""
    return event.kind == EventKind.SCENARIO_BEGIN and event.at > stage.started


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


def present(observed: Observed, folder: Path) -> Measured:
    """Write the experiment's chart and ledger once, attach them to the current test and return its figures."""
    if observed.is_presented:
        allure.replay(observed.fault_titles, observed.name)
    observed.is_presented = True
    if observed.history is None:
        return Measured()

    if not observed.files:
        _write_files(observed, observed.history, folder / "scenarios")
    for name, path in observed.files.items():
        allure.attach_file(path, name)
    return _measure(observed)


def _write_files(observed: Observed, charted: History, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    chart = directory / f"{observed.name}.svg"
    observed.files["timeline.svg"] = chart
    chart.write_text(plot(charted, observed.events, title=observed.name, anchor=clock.utc(observed.began)))

    ledger = directory / f"{observed.name}.txt"
    observed.files["ledger.txt"] = ledger
    ledger.write_text("\n".join(format_ledger(history, observed.events) for history in observed.histories))

    mask_file(chart)
    mask_file(ledger)


def _measure(observed: Observed) -> Measured:
    """Return the longest outage of the experiment's workloads, and the sums of their message counts."""
    loads = [figures(history, observed.events) for history in observed.histories]
    longest = max(loads, key=lambda load: _find_longest_gap(load) or 0.0)
    doubts = [load.why_undecided for load in loads if load.undecided]
    return Measured(
        outage=_find_longest_gap(longest),
        lost=sum(load.lost for load in loads),
        duplicated=sum(load.duplicated for load in loads),
        unknown=sum(load.unknown for load in loads),
        dominating=describe_longest_phase(longest.outages),
        play=observed.name,
        undecided=sum(load.undecided for load in loads),
        why_undecided=doubts[0] if doubts else "",
    )


def to_fault_outages(outages: Sequence[OutageMilestones]) -> list[FaultOutage]:
    """Convert the outages of an experiment into the form that the manifest stores."""
    return [
        FaultOutage(
            fault=outage.fault,
            seconds=round(outage.seconds, 3),
            phases=_to_phases(outage),
            at=clock.utc(outage.struck).isoformat(timespec="milliseconds"),
            lasted=_find_fault_duration(outage),
        )
        for outage in outages
    ]


def _find_longest_gap(load: Figures) -> float | None:
    """Return the longest gap in publishing or delivery, or None if no client ran."""
    gaps = [gap for gap in (load.longest_outage, load.longest_delivery_gap) if gap is not None]
    return max(gaps, default=None)


def _to_phases(outage: OutageMilestones) -> tuple[Phase, ...]:
    return tuple(Phase(phase.kind.value, round(phase.seconds, 3)) for phase in outage.phases)


def _find_fault_duration(outage: OutageMilestones) -> float | None:
    for milestone in outage.milestones:
        if milestone.kind is MilestoneKind.FAULT_HEALED:
            return round(milestone.after, 3)
    return None


def _to_epoch_milliseconds(at: float) -> int:
    return int(clock.utc(at).timestamp() * 1e3)
