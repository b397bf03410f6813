"""A setting that stops the session leaves the run undecided, and is named instead of ``--rmq-resume``."""

from __future__ import annotations

import pytest

from pytest_rmqha.results.verdict.exit_code import NO_VERDICT

STOPS = """
from pytest_rmqha import errors
from pytest_rmqha.base.text.location import Location

class UnsupportedSetting(errors.NoVerdict):
    locations = (Location("shop/rabbitmq.conf", 7, "vhost_max = 1"),)

@pytest.fixture(scope="session")
def control(request):
    request.session.shouldfail = "no scenario can run with this setting"
    raise UnsupportedSetting("no virtual host can be added")

@pytest.mark.rmq_scenario("N1")
def test_a(control): holds()

@pytest.mark.rmq_scenario("N2")
def test_b(control): holds()

@pytest.mark.rmq_scenario("N3")
def test_c(control): holds()
"""


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-n", "2", "--rmq-topology=3node")])
def test_the_final_line_names_the_setting(session, options):
    result = session(STOPS, "-p", "pytest_rmqha.cli.verification", *options)

    [line] = [line for line in result.outlines if line.startswith("UNDECIDED: ")]
    assert result.ret == NO_VERDICT
    assert line.count("no virtual host can be added. See shop/rabbitmq.conf:7.") == 1
    assert "--rmq-resume" not in result.stdout.str()
