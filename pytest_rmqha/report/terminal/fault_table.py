"""Formats the table of a run's summary: the loss, the outage and the result of its faults."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.base.text.text_layout import (
    COLUMN_SEPARATOR,
    format_outage,
    format_table,
    measure_columns,
    wrap,
    wrap_all,
)
from pytest_rmqha.model.waits import Precision
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.at_risk import explain_at_risk
from pytest_rmqha.report.wording.overview import NO_FIGURE, list_fault_rows
from pytest_rmqha.results.experiments import Experiment, group_experiments, list_ids
from pytest_rmqha.results.model import NO_RECOVERY, SUCCESSFUL, Manifest, ScenarioRecord, name_outcome
from pytest_rmqha.results.verdict.assessment import Assessment

MAX_ROWS = 8
"""More faults than this are summed up by their kind."""
MIN_TITLE_WIDTH = 20
PRECISION_SIGNS: dict[str, str] = {Precision.MEASURED: "", Precision.AT_MOST: "<= ", Precision.AT_LEAST: "> "}
ORDINARY_LEGEND = "ordinary: the outage of clients without timers, where it is longer; <= is a bound, not a measurement"
LOWER_LIMIT_LEGEND = "> the run repaired the fault while clients were waiting, and the stack might yet have recovered"
SEE_EACH_FAULT = "The report, or -v, has the figures of each fault."


def format_fault_table(assessment: Assessment, width: int, *, verbose: bool) -> list[str]:
    """Return the table with its legend. It has a row for each fault if there are few, or with ``verbose``."""
    experiments = _combine_faultless(group_experiments(assessment.manifest.scenarios))
    if not experiments:
        return []
    if verbose or len(experiments) <= MAX_ROWS:
        lines = _format_each_fault(assessment.manifest, experiments, width)
    else:
        lines = _format_main_faults(assessment, width)
    return lines + wrap_all(list(_explain_figures(experiments)), width)


def _format_main_faults(assessment: Assessment, width: int) -> list[str]:
    """Return the table of the four main faults and the rest, as the sign-off document has it."""
    fault_rows = list_fault_rows(ENGLISH, assessment)
    columns = {
        "fault": [row.fault for row in fault_rows],
        "queued": [row.at_risk for row in fault_rows],
        "lost": [row.lost for row in fault_rows],
        "outage": [row.outage for row in fault_rows],
        "result": [row.result_text for row in fault_rows],
    }
    if set(columns["queued"]) == {NO_FIGURE}:
        del columns["queued"]
    rows = [list(cells) for cells in zip(*columns.values(), strict=True)]
    lines = format_table([list(columns), *rows], right=range(1, len(columns) - 1))
    if "queued" in columns:
        lines += _format_at_risk_legend(assessment.manifest, width)
    return lines + wrap(SEE_EACH_FAULT, width)


def _format_each_fault(manifest: Manifest, experiments: Sequence[Experiment], width: int) -> list[str]:
    """Return the table of experiments. Their titles get the room that the other columns leave."""
    cells_by_heading = [_format_figures(experiment) for experiment in experiments]
    headings = list(cells_by_heading[0])
    if all(experiment.at_risk is None for experiment in experiments):
        headings.remove("queued")
    if not any(experiment.longer_ordinary_outage for experiment in experiments):
        headings.remove("ordinary")
    figures = [[cells[heading] for heading in headings] for cells in cells_by_heading]
    figures_width = sum(measure_columns([headings, *figures])) + len(headings) * len(COLUMN_SEPARATOR)
    title_width = max(width - figures_width, MIN_TITLE_WIDTH)

    rows = [["fault", *headings]]
    for experiment, cells in zip(experiments, figures, strict=True):
        first_line, *more_lines = _format_title(experiment, title_width)
        rows.append([first_line, *cells])
        rows += [[line, *[""] * len(headings)] for line in more_lines]
    lines = format_table(rows, right=range(1, len(headings)))
    if "queued" in headings:
        lines += _format_at_risk_legend(manifest, width)
    if "ordinary" in headings:
        lines += wrap(ORDINARY_LEGEND, width)
    if any(experiment.needed_repair for experiment in experiments):
        lines.append(f"* {NO_RECOVERY}")
    if any(experiment.is_lower_limit and not experiment.needed_repair for experiment in experiments):
        lines += wrap(LOWER_LIMIT_LEGEND, width)
    return lines


def _format_at_risk_legend(manifest: Manifest, width: int) -> list[str]:
    return wrap(f"queued: {explain_at_risk(ENGLISH, manifest)}", width)


def _explain_figures(experiments: Sequence[Experiment]) -> Iterator[str]:
    """Yield why each intended loss has happened, and the time that each outage leaves out."""
    for experiment in experiments:
        ids = " ".join(list_ids(experiment.records))
        if experiment.why_intended:
            yield f"intended ({ids}): the scenario loses these messages on purpose: {experiment.why_intended}"
        if experiment.held and experiment.outage is not None:
            yield f"outage ({ids}): without the {experiment.held:.1f} s for which the run kept the fault on purpose"


def _combine_faultless(experiments: Sequence[Experiment]) -> list[Experiment]:
    """Return the experiments, with those that have no fault combined into the first."""
    faultless_records: list[ScenarioRecord] = []
    with_fault = []
    for experiment in experiments:
        if experiment.is_faultless:
            faultless_records.extend(experiment.records)
        else:
            with_fault.append(experiment)
    if not faultless_records:
        return with_fault
    return [Experiment(tuple(faultless_records), "no fault", is_faultless=True), *with_fault]


def _format_title(experiment: Experiment, width: int) -> list[str]:
    """Return the lines of a title, with the scenario ids if they fit on one line."""
    ids = " ".join(list_ids(experiment.records))
    title = f"{experiment.title} ({ids})"
    if len(title) > width:
        title = experiment.title
    return wrap(title, width)


def _format_figures(experiment: Experiment) -> dict[str, str]:
    """Return the experiment's cells by their headings."""
    result = name_outcome(experiment.outcome)
    if experiment.outcome not in SUCCESSFUL:
        result = result.upper()
    outage = format_outage(experiment.outage)
    if experiment.needed_repair:
        outage = "no recovery*"
    elif experiment.is_lower_limit and experiment.outage:
        outage = PRECISION_SIGNS[Precision.AT_LEAST] + outage
    wait = experiment.longer_ordinary_outage
    ordinary = PRECISION_SIGNS[wait.precision] + format_outage(wait.seconds) if wait else ""
    return {
        "queued": "-" if experiment.at_risk is None else str(experiment.at_risk),
        "lost": _format_lost(experiment),
        "outage": outage,
        "ordinary": ordinary,
        "result": result,
    }


def _format_lost(experiment: Experiment) -> str:
    """Return a cell such as "0", "12 (intended)" or "3, 40 unverified", or "-" if nothing was counted."""
    lost = "-" if experiment.lost is None else str(experiment.lost)
    if experiment.why_intended:
        lost += " (intended)"
    elif experiment.lost and experiment.outcome in SUCCESSFUL:
        lost += " (intended)" if experiment.has_demonstration else " (allowed)"
    if not experiment.undecided:
        return lost
    unverified = f"{experiment.undecided} unverified"
    return f"{lost}, {unverified}" if experiment.lost else unverified
