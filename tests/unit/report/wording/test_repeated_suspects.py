"""A suspect line that several failures share is explained once in each list of checks."""

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from tests.support.reports import (
    render_markup,
    render_terminal,
)
from tests.support.summaries import LIMIT, LOSS, make_failed_record, make_manifest

TIMEOUT = Location("haproxy.cfg", 9, "timeout client 1s", "closes idle connections", "Raise it.")
RECORDS = [
    make_failed_record("G4", LOSS),
    make_failed_record("G5", replace(LOSS, message="publishers were not served", locations=(LIMIT, TIMEOUT))),
    make_failed_record("G12", replace(LOSS, message="the backlog was lost")),
]


@pytest.fixture(params=["terminal", "HTML"])
def report(request):
    """Provide the part of a report that lists each failed check."""
    manifest = make_manifest(*RECORDS)
    if request.param == "terminal":
        short = render_terminal(manifest).splitlines()
        return "\n".join(line for line in render_terminal(manifest, verbose=True).splitlines() if line not in short)
    return render_markup(manifest).partition('id="section-appendix"')[2]


def test_shared_cause_is_given_once(report):
    assert report.count(LIMIT.why) == 1
    assert report.count(LIMIT.position) == len(RECORDS)


def test_each_failure_keeps_its_message_and_its_own_suspects(report):
    assert "publishers were not served" in report
    assert "the backlog was lost" in report
    assert TIMEOUT.why in report
