"""A step of an upgrade passes only if it ran to its end without a blocking finding."""

import importlib
from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.testing import Budgets, Outcome, check
from pytest_rmqha.workload.history import PROBER, Connect, History, Stream, TrafficGap

LOCATION = Location("definitions.json", 7, fix="Remove it.")
TEN = Bitmap.first(10)
LOAD = Stream("load", "load", 10, confirmed=TEN, delivered=TEN)


@pytest.fixture
def suite():
    return importlib.import_module("pytest_rmqha.upgrade.rehearsal.checks")


@pytest.fixture
def reporting(suite):
    return importlib.import_module("pytest_rmqha.upgrade.rehearsal.reporting")


@pytest.fixture
def rehearsal(suite):
    records = [suite.StepRecord(step) for step in plan_upgrade(Series("3.13"), [Waypoint("4.3")])]
    return suite.Rehearsal(records, history=History((LOAD,), window=(0, 1000)), standard_streams=("load",))


def list_failures(verdicts):
    return [verdict.checker for verdict in verdicts if verdict.outcome is Outcome.BROKEN]


def test_unreached_step_passes_no_check(suite, reporting, rehearsal):
    verdicts = suite.check_step(rehearsal, rehearsal.records[1], Budgets())

    assert {verdict.outcome for verdict in verdicts} == {Outcome.UNDECIDED}
    assert not reporting.report_step(rehearsal, 1).is_complete


def test_interrupted_step_is_undecided_despite_its_passed_checks(suite, rehearsal):
    record = rehearsal.records[1]
    record.verdicts.append(check("versions", True, "all are new"))
    with pytest.raises(HarnessError), record.running():
        raise HarnessError("the engine is gone")

    with pytest.raises(NoVerdict, match="ended before this step was complete"):
        suite.judge_unless_aborted(suite.check_step(rehearsal, record, Budgets()), None)


@pytest.mark.parametrize("is_complete", [False, True])
@pytest.mark.parametrize(
    ("impact", "failures"),
    [
        (UpgradeImpact.STOPS_UPGRADE, ["nothing_stops_the_upgrade"]),
        (UpgradeImpact.BREAKS_APPLICATIONS, ["nothing_breaks_applications"]),
        (UpgradeImpact.CHANGES_BEHAVIOUR, []),
    ],
)
def test_blocking_finding_fails_its_step_even_if_unreached(suite, rehearsal, is_complete, impact, failures):
    record = replace(
        rehearsal.records[1], is_complete=is_complete, findings=[UpgradeFinding(impact, "refused", LOCATION)]
    )

    assert list_failures(suite.check_step(rehearsal, record, Budgets())) == failures


@pytest.mark.parametrize(
    ("step_index", "checks"),
    [(0, ["nothing_stops_the_upgrade"]), (1, ["nothing_stops_the_upgrade", "nothing_breaks_applications"])],
    ids=["preparation", "brokers"],
)
def test_step_passes_only_the_checks_that_it_makes(suite, rehearsal, step_index, checks):
    record = replace(rehearsal.records[step_index], is_complete=True)

    assert [verdict.checker for verdict in suite.check_findings(record)] == checks


@pytest.mark.parametrize(("window", "outage"), [((0, 400), 0), ((400, 900), 300)])
def test_outage_counts_only_for_the_step_in_which_it_began(suite, reporting, rehearsal, window, outage):
    rehearsal.history = replace(rehearsal.history, gaps=(TrafficGap("load", "publish", 500, 800),))
    record = rehearsal.records[1]
    record.window = window
    record.is_complete = True

    assert reporting.report_step(rehearsal, 1).outage == outage
    assert bool(list_failures(suite.check_step(rehearsal, record, Budgets()))) == bool(outage)


def make_probed_history(began, ended, last_probe):
    probes = tuple(Connect(PROBER, at, 0.1, ok=True) for at in range(began, last_probe + 1))
    return History((LOAD,), window=(began, ended), connects=probes)


@pytest.mark.parametrize(
    ("first_load", "second_load", "outcome"),
    [
        ((0, 300, 300), (302, 1000, 1000), Outcome.HELD),
        ((0, 300, 200), (302, 1000, 1000), Outcome.UNDECIDED),
        ((0, 300, 300), (302, 320, 320), Outcome.UNDECIDED),
        ((0, 100, 100), (390, 1000, 1000), Outcome.UNDECIDED),
    ],
    ids=["second load takes over", "first prober stops early", "last load ends before the step", "gap between them"],
)
def test_step_is_measured_by_two_loads_in_turn(suite, rehearsal, first_load, second_load, outcome):
    rehearsal.correction_history = make_probed_history(*first_load)
    rehearsal.history = make_probed_history(*second_load)
    record = replace(rehearsal.records[0], is_complete=True, window=(0, 400))

    verdicts = suite.check_step(rehearsal, record, Budgets())

    assert [verdict.outcome for verdict in verdicts if verdict.checker.startswith("quiet_clients")] == [outcome]


def test_later_pass_does_not_hide_a_failure_of_the_same_check(suite):
    verdicts = [check("versions", holds, "compared") for holds in (True, False, True)]

    assert list_failures(suite.keep_worst(verdicts)) == ["versions"]


@pytest.mark.parametrize(("holds", "raised"), [(True, HarnessError), (False, InvariantNotUpheld)])
def test_error_of_the_harness_prevents_a_pass_but_hides_no_failure(suite, holds, raised):
    with pytest.raises(raised):
        suite.judge_unless_aborted([check("versions", holds, "compared")], HarnessError("the engine is gone"))


def test_message_lost_from_a_users_backlog_fails(suite, rehearsal):
    backlog = Stream("backlog.0", "orders", 10, confirmed=TEN, delivered=Bitmap.first(9))
    rehearsal.history = History((LOAD, backlog))

    assert list_failures(suite.check_messages(rehearsal)) == ["nothing_confirmed_is_lost"]


def test_unread_backlogs_are_undecided(suite, rehearsal):
    [verdict] = suite.check_messages(replace(rehearsal, standard_streams=()))

    assert verdict.outcome is Outcome.UNDECIDED
