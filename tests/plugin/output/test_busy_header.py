"""Plain pytest warns of a busy machine, but does not measure one that it has refused."""

import pytest

BODY = """
from unittest.mock import Mock

from pytest_rmqha.backends.containers import backend
from pytest_rmqha.backends.containers.docker import doctor
from pytest_rmqha.errors import ToolFailed

backend.describe_machine = lambda: "a fake engine"
backend.validate_machine = Mock(side_effect={refusal})
doctor.run = lambda _check: (False, "the machine is busy")


@pytest.fixture
def rmq_stack():
    pass


@pytest.mark.rmq_scenario("N1")
def test_scenario(rmq_stack):
    holds()
"""


@pytest.mark.slow
@pytest.mark.parametrize(("refusal", "warnings"), [("None", 1), ("ToolFailed('no images')", 0)])
def test_busy_warning_is_shown_only_if_the_run_is_not_refused(session, refusal, warnings):
    result = session(BODY.format(refusal=refusal))

    assert "a fake engine" in result.outlines
    assert result.stdout.str().count("WARNING: the machine is busy") == warnings
