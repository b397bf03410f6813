"""A failure is handed on through a chain of resumed runs, whatever each of them selects."""

from __future__ import annotations

import pytest

from tests.support.session_results import list_passed_letters, read_newest_manifest
from tests.support.session_scenarios import SCENARIOS_WITH_ENDINGS

VERIFY = ("-p", "pytest_rmqha.commands.verification")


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
        result.stdout.fnmatch_lines([f"NOT SAFE: N2 already failed in {first}, and a failure is never retried.*"])


@pytest.mark.slow
def test_a_resumed_run_names_a_loss_that_has_no_verdict(session, pytester):
    body = """
@pytest.mark.rmq_scenario("N13", kind="promise")
def test_loses(request):
    request.node.stash[MEASURED] = Measured(lost=10)
    raise NotHealed("the cut is still there")
"""
    session(body)
    first = read_newest_manifest(pytester)["run"]

    session(body, f"--rmq-resume={first}").stdout.fnmatch_lines([f"lost messages without a verdict in {first} *: N13"])
