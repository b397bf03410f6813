"""A failure is handed on through a chain of resumed runs, whatever each of them selects."""

from __future__ import annotations

import pytest

from tests.support.session_results import list_passed_letters, read_newest_manifest
from tests.support.session_scenarios import SCENARIOS_WITH_ENDINGS

VERIFY = ("-p", "pytest_rmqha.cli.verification")


@pytest.mark.slow
@pytest.mark.parametrize("narrowed", [("-k", "test_d"), ("test_scenarios.py::test_d",)])
def test_resumed_run_keeps_the_failure_of_a_test_that_it_omits(session, pytester, monkeypatch, narrowed):
    monkeypatch.setenv("ENDS", "test_b=broken test_d=harness_fails")
    session(SCENARIOS_WITH_ENDINGS)
    first = read_newest_manifest(pytester)["run"]

    monkeypatch.setenv("ENDS", "test_d=harness_fails")
    second = session(SCENARIOS_WITH_ENDINGS, *VERIFY, f"--rmq-resume={first}", *narrowed)
    monkeypatch.delenv("ENDS")
    third = session(SCENARIOS_WITH_ENDINGS, *VERIFY, "-v", f"--rmq-resume={read_newest_manifest(pytester)['run']}")

    assert "b" not in list_passed_letters(third)
    for result in (second, third):
        assert result.ret == 1
        result.stdout.fnmatch_lines([f"NOT SAFE: *N2*{first}*"])


@pytest.mark.slow
def test_pass_in_a_resumed_run_does_not_account_for_the_messages_of_the_earlier_attempt(session, pytester, monkeypatch):
    body = """
import os

@pytest.mark.rmq_scenario("N13", kind="promise")
def test_loses(request):
    if os.environ.get("LOSES"):
        request.node.stash[MEASURED] = Measured(lost=10)
        raise NotHealed("the cut is still there")
    holds()
"""
    monkeypatch.setenv("LOSES", "1")
    assert "--rmq-resume=" not in session(body).stdout.str()
    first = read_newest_manifest(pytester)["run"]

    monkeypatch.delenv("LOSES")
    second = session(body, *VERIFY, f"--rmq-resume={first}")

    second.stdout.fnmatch_lines([f"messages are missing without a verdict in {first} *: N13", "UNDECIDED: *"])
    assert second.ret == 3
