"""Presents an observation in a test's reports: as a chart, a ledger, JUnit properties and rows for Allure."""

from __future__ import annotations

from itertools import chain
from pathlib import Path
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.base.masking.known import mask_file
from pytest_rmqha.execution.experiments.measurement import measure
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.charts.plot import plot
from pytest_rmqha.report.terminal.ledger import format_ledger, format_ordinary_clients
from pytest_rmqha.results.metrics import figures as measurements
from pytest_rmqha.results.runs.records import Measured
from pytest_rmqha.workload.history import History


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
    return measure(observed)


def _write_files(observed: Observed, charted: History, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    chart = directory / f"{observed.name}.svg"
    observed.files["timeline.svg"] = chart
    chart.write_text(plot(charted, observed.events, title=observed.name, anchor=clock.utc(observed.began)))

    ledger = directory / f"{observed.name}.txt"
    observed.files["ledger.txt"] = ledger
    parts = [format_ledger(history, observed.events) for history in observed.histories]
    if observed.ordinary:
        parts.append(format_ordinary_clients(observed.ordinary, origin=observed.began))
    ledger.write_text("\n".join(parts))

    mask_file(chart)
    mask_file(ledger)


def list_properties(observed: Observed) -> list[tuple[str, str]]:
    """Return the JUnit properties: injected faults, message counts, outages by phase and latencies."""
    rows = [("rmq.play", observed.name), ("rmq.faults", "; ".join(observed.fault_titles))]
    if observed.history is not None:
        streams = list(chain.from_iterable(history.streams for history in observed.histories))
        rows += [
            ("rmq.attempted", str(sum(stream.attempted for stream in streams))),
            ("rmq.confirmed", str(sum(stream.confirmed.count() for stream in streams))),
            *measurements.properties(observed.history, observed.events),
        ]
    return rows


def list_performance_rows(observed: Observed) -> list[dict[str, Any]]:
    """Return the rows for Allure's ``performance.json``; there are none without a workload."""
    if observed.history is None:
        return []
    last = max((event.at for event in observed.events), default=observed.began)
    start = _to_epoch_milliseconds(observed.began)
    stop = _to_epoch_milliseconds(max(last, observed.began))
    return measurements.measurements(observed.name, observed.history, observed.events, start, stop)


def _to_epoch_milliseconds(at: float) -> int:
    return int(clock.utc(at).timestamp() * 1e3)
