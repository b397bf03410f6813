"""Applies an observation to a test. An *observation* is the record of one experiment: its histories and events.

The test may have run the experiment itself (``rmq_stage``), or share it with other tests (``rmq_observe``).
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.checkers.audit.forced_stops import list_forced_stop_notes
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.errors import FaultWithheld, NoVerdict
from pytest_rmqha.execution.experiments.measurement import find_outages, measure, to_fault_outages
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.experiments.presentation import list_performance_rows, list_properties, present
from pytest_rmqha.execution.stated_load import judge_load
from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest.notes import add_notes
from pytest_rmqha.plugin.stash import MEASURED, RUN
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.wording.ordinary import list_client_notes
from pytest_rmqha.results.verdict.repairs import add_waits
from pytest_rmqha.scenarios.catalogue import PROMISE

OBSERVED: pytest.StashKey[Observed] = pytest.StashKey()
"""The observation of the test's own lease, or of the last experiment that it observed."""
ORDINARY_VERDICTS: pytest.StashKey[list[Verdict]] = pytest.StashKey()
"""The checks of ordinary clients that did not pass, in any of the test's observations."""


def report_observation(item: pytest.Item, observed: Observed) -> None:
    """Add an experiment's chart, ledger, figures and forced stops to the test's reports."""
    own_events = [event for event in observed.events if event.at >= observed.began]
    add_notes(item, *list_forced_stop_notes(own_events))
    for event in own_events:
        if condition := event.data.get("condition"):
            add_notes(item, Note(CONDITION, str(condition), (event.subject,)))
    _report_ordinary_clients(item, observed)

    run = item.config.stash[RUN]
    try:
        achieved = observed.load.achieved if observed.load else None
        item.stash[MEASURED] = replace(present(observed, run.folder), play=observed.name, load=achieved)
        faults = to_fault_outages(find_outages(observed))
        run.facts.setdefault("outages", {})[observed.name] = add_waits(faults, observed.histories, observed.events)
        item.user_properties += list_properties(observed)
        allure.write_performance(
            item.config.getoption("allure_report_dir", None), observed.name, list_performance_rows(observed)
        )
    except Exception as error:  # a charting error must not hide the verdict
        problem = f"could not write the chart and ledger of {observed.name}: {type(error).__name__}: {error}"
        item.add_report_section("call", "rmqha", problem)


def _report_ordinary_clients(item: pytest.Item, observed: Observed) -> None:
    """Keep the verdicts and notes of the ordinary clients. A demonstration's settings are unsafe on purpose."""
    marks = item.stash.get(MARKS, None)
    if observed.ordinary is None or marks is None or not marks.ordinary_clients or marks.kind != PROMISE:
        return
    verdicts = [excuse_time_limit(verdict, observed.overload) for verdict in observed.ordinary_verdicts]
    item.stash.setdefault(ORDINARY_VERDICTS, []).extend(verdicts)
    tuned_outage = measure(observed).outage if observed.histories else None
    add_notes(item, *list_client_notes(observed.ordinary, tuned_outage or 0.0))


def judge_stated_load(observed: Observed, error: BaseException | None) -> None:
    """Judge the background load that the user's agreement states, if the experiment ran under it.

    ``error`` is what ended the experiment. If a fault was withheld to protect the servers, only a loss counts.
    """
    if not observed.load:
        return
    try:
        judge_load(observed.load, observed.histories)
    except NoVerdict:
        if not isinstance(error, FaultWithheld):
            raise
