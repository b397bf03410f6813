"""The check that a schedule names is validated before anything starts, unless the user has a replay of their own."""

import pytest

from pytest_rmqha.deployment import shipped
from tests.plugin.conftest import in_session

SCHEDULE = "steps: [{at: 0, fault: kill, target: leader, for: 5}]\ncheck: orders_arrive\n"
OWN = """
@pytest.mark.rmq_scenario("L11")
@pytest.mark.rmq_requires("replay")
def test_replay(): holds()
"""


def test_the_shipped_replay_refuses_a_check_that_it_does_not_make(pytester):
    (pytester.path / "s.yaml").write_text(SCHEDULE)

    result = in_session(
        str(shipped.suites_folder() / "campaign/test_combined_faults.py"), "--rmq-replay=s.yaml", "--rmq-plan"
    )

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["*s.yaml:2: check: got 'orders_arrive'*"])


def test_a_replay_of_the_user_may_have_its_own_checks(session, pytester):
    (pytester.path / "s.yaml").write_text(SCHEDULE)

    session(OWN, "--rmq-replay=s.yaml").assert_outcomes(passed=1)
