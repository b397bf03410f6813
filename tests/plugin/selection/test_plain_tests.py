"""A test without a scenario id can state requirements, and its failure shows the user's line."""

import pytest

REQUIREMENTS = """
@pytest.mark.rmq_requires("mirrors")
def test_mirrors():
    pass

@pytest.mark.rmq_requires("vip")
def test_vip():
    pass
"""
SCENARIO = """
@pytest.mark.rmq_scenario("N1")
def test_scenario():
    holds()
"""
TIME_OUT = """
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.testing import await_match

def ask():
    raise ToolFailed("no answer")

def test_waits(rmq_settings):
    await_match(ask, bool, what="an order", within=0, ignore=(ToolFailed,))
"""
BUSY_MACHINE = """
import contextlib
from pytest_rmqha.errors import BudgetSpent, NoVerdict
from pytest_rmqha.plugin.runtest import stage_fixture

def excuse(**_terms):
    try:
        yield
    except BudgetSpent as error:
        raise NoVerdict("this machine was starved") from error

stage_fixture.recording = contextlib.contextmanager(excuse)
"""


@pytest.mark.parametrize("others", ["", SCENARIO])
def test_unmet_requirement_skips_the_test_with_its_reason(session, others):
    result = session(REQUIREMENTS + others, "--rmq-version=4.3", "-v", "-rs")

    result.stdout.fnmatch_lines(["*::test_mirrors SKIPPED*", "*::test_vip PASSED*", "SKIPPED*requires*mirror*"])


def test_met_requirements_run_the_tests(session):
    session(REQUIREMENTS, "--rmq-version=3.10").assert_outcomes(passed=2)


def test_skipped_test_needs_no_engine(session):
    result = session(REQUIREMENTS.replace("test_mirrors()", "test_mirrors(rmq_cluster)"), "--rmq-version=4.3")

    result.assert_outcomes(passed=1, skipped=1)


def test_failure_shows_the_users_line_and_one_message(session):
    output = session(TIME_OUT).stdout.str()

    assert '>       await_match(ask, bool, what="an order"' in output
    assert "timed out after 0 s waiting for an order; the last attempt failed: no answer" in output
    assert "waiting.py" not in output
    assert "direct cause" not in output


def test_failure_that_a_busy_machine_excuses_keeps_the_users_line(session):
    output = session(BUSY_MACHINE + TIME_OUT).stdout.str()

    assert "NoVerdict: this machine was starved" in output
    assert '>       await_match(ask, bool, what="an order"' in output


def test_full_trace_shows_the_polling_loop(session):
    assert "waiting.py" in session(TIME_OUT, "--full-trace").stdout.str()
