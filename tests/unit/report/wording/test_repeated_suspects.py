"""A suspect line that several failures share is explained once in each list of checks."""

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.report.html import page
from pytest_rmqha.results.model import Manifest
from tests.support.summaries import LIMIT, LOSS, make_failed_record, summarise

TIMEOUT = Location("haproxy.cfg", 9, "timeout client 1s", "closes idle connections", "Raise it.")
RECORDS = [
    make_failed_record("G4", LOSS),
    make_failed_record("G5", replace(LOSS, message="publishers were not served", locations=(LIMIT, TIMEOUT))),
    make_failed_record("G12", replace(LOSS, message="the backlog was lost")),
]


@pytest.fixture(params=["terminal", "HTML"])
def report(request, tmp_path):
    manifest = Manifest(run="r", settings={}, scenarios=RECORDS, left_out=[])
    if request.param == "terminal":
        return "\n".join(summarise(*RECORDS, verbose=True)).partition("\nfault  ")[2]
    page.write(manifest, tmp_path)
    return (tmp_path / "verdict.html").read_text().partition('id="section-appendix"')[2]


def test_shared_cause_is_given_once(report):
    assert report.count(LIMIT.why) == 1
    assert report.count("Same lines as above (G4): my stack/topology.json:21") == 2


def test_each_failure_keeps_its_message_and_its_own_suspects(report):
    assert "publishers were not served" in report
    assert "the backlog was lost" in report
    assert TIMEOUT.why in report
    assert "No line of the configuration" not in report
