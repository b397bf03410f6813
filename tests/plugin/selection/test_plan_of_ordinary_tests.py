"""A plan lists and counts the tests that use the plugin's fixtures without being scenarios."""

from __future__ import annotations

import pytest

from tests.plugin.conftest import Session

ORDINARY = """
from pytest_rmqha.testing import killed

def test_orders(rmq_cluster, rmq_chaos):
    rmq_chaos.inject(killed(rmq_cluster, rmq_cluster.nodes[0]))

def test_without_stack(rmq_random): pass

@pytest.fixture
def rmq_theirs(): pass

def test_unrelated(rmq_theirs): pass
"""
SHARED = """
def restart(stage): pass

def test_observer(rmq_observe): rmq_observe(restart)

@pytest.mark.rmq_scenario("N1")
def test_scenario(rmq_observe): rmq_observe(restart)
"""


def test_plan_without_scenarios_lists_the_ordinary_tests(session: Session, pytester: pytest.Pytester) -> None:
    result = session(ORDINARY, "--rmq-plan", "-v")

    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(
        [
            "  1 -  ordinary test; 0.7 min (default)  test_scenarios.py::test_orders",
            "    fault: Kill the broker *",
            "  2 -  ordinary test; 0.0 min (default)  test_scenarios.py::test_without_stack",
            "estimated total *: 2 tests, *",
        ]
    )
    assert not (pytester.path / "reports").exists()


def test_short_plan_counts_them_beside_the_scenarios(session: Session) -> None:
    result = session(ORDINARY + SHARED, "--rmq-plan")

    result.stdout.fnmatch_lines(["scenarios (*): N1", "ordinary tests (*): 3", "*: at most 4 tests, *"])


def test_observer_of_a_shared_experiment_is_named(session: Session) -> None:
    result = session(SHARED, "--rmq-plan", "-v")

    result.stdout.fnmatch_lines(["  1 N1  *  restart", "    N1   *", "    -    test_scenarios.py::test_observer"])


def test_deselected_test_is_not_counted(session: Session) -> None:
    result = session(ORDINARY, "--rmq-plan", "-k", "without_stack")

    result.stdout.fnmatch_lines(["ordinary tests (*): 1"])


@pytest.mark.parametrize(
    ("options", "exit_code"),
    [(["--collect-only"], pytest.ExitCode.OK), (["--rmq-plan", "--rmq-scenario=N1"], pytest.ExitCode.USAGE_ERROR)],
    ids=["list of tests", "refused plan"],
)
def test_other_sessions_print_no_plan(session: Session, options: list[str], exit_code: int) -> None:
    result = session(ORDINARY, *options)

    assert result.ret == exit_code
    result.stdout.no_fnmatch_line("*RabbitMQ HA plan*")
