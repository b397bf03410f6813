"""Notes reach the summary, the manifest and the sign-off document, and change no verdict."""

from __future__ import annotations

import json

import pytest

from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.support.manifests import validate
from tests.support.reports import (
    list_missing,
)

NOTED = """
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.plugin.runtest.notes import add_notes

@pytest.mark.rmq_scenario("G4")
def test_it(request):
    add_notes(request.node, *(Note(NOT_TESTED, "a stream", (f"queue <b>{n}",)) for n in range(12)))
    holds()
"""
PLAIN_TEST = """
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.plugin.runtest.notes import add_notes

def test_plain(request, rmq_settings):
    add_notes(request.node, Note(KNOWN_RISK, "had to be killed", ("rmq3",)))
"""


def test_known_risk_of_a_test_without_a_scenario_id_is_printed_once(session):
    result = session(PLAIN_TEST)

    result.assert_outcomes(passed=1)
    [line] = [line for line in result.outlines if "had to be killed" in line]
    assert list_missing(line, "::test_plain", "rmq3") == []


def test_summary_abridges_a_note_and_the_document_has_all_of_it(session, pytester):
    result = session(NOTED)

    (folder,) = (pytester.path / "reports").iterdir()
    assert result.ret == 0
    assert list_missing(result.stdout.str(), "queue <b>0", "queue <b>11", "a stream") == ["queue <b>11"]
    assert "queue &lt;b&gt;11" in (folder / "verdict.html").read_text()
    validate(json.loads((folder / "manifest.json").read_text()))


@pytest.mark.slow
def test_accepted_mirrors_of_the_reference_excuse_no_loss(session):
    result = session('@pytest.mark.rmq_scenario("N1")\ndef test_it():\n    broken()', "--rmq-version=3.10")

    assert result.ret == 1
    result.stdout.fnmatch_lines(["NOT SAFE: *"])


@pytest.mark.slow
def test_condition_reaches_the_verdict_and_the_first_page(session, pytester):
    note = 'Note("condition", "Publishers can hang. They must reconnect")'
    scenario = f'@pytest.mark.rmq_scenario("N1")\ndef test_it(rmq_note):\n    rmq_note({note})\n    holds()'

    result = session(f"{REQUIRE_NO_PROMISES}\nfrom pytest_rmqha.testing import Note\n{scenario}")

    (document,) = (pytester.path / "reports").glob("*/verdict.html")
    assert result.ret == 0
    result.stdout.fnmatch_lines(["SAFE with conditions*ublishers can hang*"])
    assert "They must reconnect" in document.read_text()
