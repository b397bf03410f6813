"""The reports say what "none lost" is worth."""

import pytest

from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.at_risk import list_risk_rows
from tests.support.manifests import manifest, parse, scenario
from tests.support.reports import SUMMARIES, list_figures


def make_run(at_risk):
    kill = {"play": "kill", "outage": 1.0, "at_risk": at_risk}
    measured_by_id = {"N1": kill, "N5": kill, "V1": {"play": "vip", "outage": 1.0}}
    tests = [scenario(name, ids=(name,)) | {"measured": measured} for name, measured in measured_by_id.items()]
    return parse(manifest("run", *tests, promises=[]))


@pytest.mark.parametrize("render", SUMMARIES.values(), ids=SUMMARIES)
def test_tests_that_share_a_fault_count_its_messages_once(render):
    figures = list_figures(render(make_run(5460)))

    assert 5460 in figures
    assert 2 * 5460 not in figures


def test_only_a_fault_with_the_figure_has_a_row():
    assert [figures for _, *figures in list_risk_rows(ENGLISH, make_run(5460))] == [["5,460", "0"]]
    assert list_risk_rows(ENGLISH, make_run(None)) == []
