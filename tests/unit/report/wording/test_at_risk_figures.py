"""The reports say what "none lost" is worth."""

import re

from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.report.wording.at_risk import list_risk_rows
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.manifests import manifest, parse, scenario


def make_run(at_risk):
    kill = {"play": "kill", "outage": 1.0, "at_risk": at_risk}
    measured_by_id = {"N1": kill, "N5": kill, "V1": {"play": "vip", "outage": 1.0}}
    tests = [scenario(name, ids=(name,)) | {"measured": measured} for name, measured in measured_by_id.items()]
    return parse(manifest("run", *tests))


def test_tests_that_share_a_fault_count_its_messages_once():
    run = make_run(5460)

    summary = "\n".join(format_summary(assess(run), None))

    assert re.search(r"\(N1 N5\) +5460 +0 ", summary)
    assert re.search(r"\(V1\) +- +0 ", summary)
    assert "Each fault ran once" in summary
    assert list_risk_rows(ENGLISH, run) == [("queue leader killed (N1 N5)", "5,460", "0")]


def test_stored_run_without_the_figure_claims_none():
    run = make_run(None)

    assert "queued" not in "\n".join(format_summary(assess(run), None))
    assert list_risk_rows(ENGLISH, run) == []
