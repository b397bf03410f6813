"""Notes reach the summary, the manifest and the sign-off document, and change no verdict."""

from __future__ import annotations

import json

import pytest

from tests.support.manifests import validate

NOTED = """
from pytest_rmqha.model.notes import NOT_TESTED, Note
from pytest_rmqha.session.runtest.notes import add_notes

@pytest.mark.rmq_scenario("G4")
def test_it(request):
    add_notes(request.node, *(Note(NOT_TESTED, "a stream", (f"queue <b>{n}",)) for n in range(12)))
    holds()
"""
PLAIN_TEST = """
from pytest_rmqha.model.notes import KNOWN_RISK, Note
from pytest_rmqha.session.runtest.notes import add_notes

def test_plain(request, rmq_settings):
    add_notes(request.node, Note(KNOWN_RISK, "had to be killed", ("rmq3",)))
"""


def test_known_risk_of_a_test_without_a_scenario_id_is_printed_once(session):
    result = session(PLAIN_TEST)

    result.assert_outcomes(passed=1)
    assert result.stdout.str().count("::test_plain: known risk: rmq3: had to be killed") == 1


def test_summary_abridges_a_note_and_the_document_has_all_of_it(session, pytester):
    result = session(NOTED)

    (folder,) = (pytester.path / "reports").iterdir()
    assert result.ret == 0
    result.stdout.fnmatch_lines(["not tested: queue <b>0, * and 2 more: a stream"])
    assert "queue &lt;b&gt;11" in (folder / "verdict.html").read_text()
    validate(json.loads((folder / "manifest.json").read_text()))


@pytest.mark.slow
@pytest.mark.parametrize(("version", "is_listed"), [("3.10", True), ("4.3", False)])
def test_races_of_mirrored_queues_are_listed_and_excuse_no_loss(session, pytester, version, is_listed):
    result = session('@pytest.mark.rmq_scenario("N1")\ndef test_it():\n    broken()', f"--rmq-version={version}", "-v")

    (document,) = (pytester.path / "reports").glob("*/verdict.html")
    result.stdout.fnmatch_lines(["NOT SAFE: *"])
    assert ("known risk: policy ha in vhost orders" in result.stdout.str()) == is_listed
    for race in ("in a partial partition", "stopped in turn are started together"):
        assert (race in " ".join(result.stdout.str().split())) == is_listed
    assert ("Known risks" in document.read_text()) == is_listed
