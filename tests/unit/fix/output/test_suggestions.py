"""What the summary of ``rmqha fix`` suggests for the failures that remain."""

from dataclasses import replace
from unittest.mock import Mock

from pytest_rmqha.fix.output import fix
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.results.model import Check, Manifest
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.summaries import make_failed_record


def test_summary_of_a_fix_quotes_the_leads_that_it_advises_to_try():
    lead = Lead(file="haproxy.cfg", line=23, text="option persist", basis="governs")
    record = replace(make_failed_record("V12", Check("served", "failed", "V12 was not served")), leads=(lead,))
    manifest = Manifest(run="r", settings={}, scenarios=[record], left_out=[])
    outcome = Mock(findings=(), decisions=(), dropped=(), settled_by_decisions=(), not_editable={}, without_edit=())

    (suggestion,) = fix._list_suggestions(outcome, assess(manifest))

    assert "Leads: haproxy.cfg:23: option persist" in suggestion
