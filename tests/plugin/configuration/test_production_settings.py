"""A setting that the run cannot adapt to stops it once; one that it adapts to is listed."""

from __future__ import annotations

import json

import pytest

from tests.plugin.conftest import CONFTEST

WITHOUT_CONTAINERS = """
from unittest.mock import MagicMock
from pytest_rmqha.plugin.lifecycle import stack_fixture
from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.base.timeline import Timeline

def make_stack(settings, files, *_):
    stack = MagicMock(timeline=Timeline(), configuration=files, describe_files=dict, run_preflight=lambda _: [])
    stack.start = lambda _: Stack.up(stack)
    return stack

from_settings.validate_machine = MagicMock()
from_settings.make_stack = make_stack
stack_fixture.lifecycle.leave_or_keep = lambda *_, **__: []
stack_fixture.failure_evidence = MagicMock()
"""
SCENARIOS = """
@pytest.mark.rmq_scenario("N1")
def test_first({0}): holds()

@pytest.mark.rmq_scenario("N2")
def test_second({0}): holds()
"""
REVOCATION = (
    "ssl_options.crl_check = peer\nssl_options.verify = verify_peer\nlisteners.ssl.1 = 5671\nlisteners.tcp = none\n"
)


def run(session, pytester, settings, fixture):
    pytester.makeconftest(CONFTEST + WITHOUT_CONTAINERS)
    pytester.mkdir("theirs").joinpath("rabbitmq.conf").write_text(settings)
    result = session(SCENARIOS.format(fixture), "--rmq-config=theirs")
    [manifest] = (pytester.path / "reports").glob("*/manifest.json")
    return result, json.loads(manifest.read_text())["scenarios"]


def test_unsupported_setting_is_recorded_for_the_first_scenario_only(session, pytester):
    result, records = run(session, pytester, REVOCATION, "rmq_stack")

    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert [record["outcome"] for record in records] == ["undecided"]
    result.stdout.fnmatch_lines(["UNDECIDED:*revocation list*rabbitmq.conf:1*"])
    result.stdout.no_fnmatch_line("*--rmq-resume*")


def test_adaptation_is_listed_in_every_record(session, pytester):
    result, records = run(session, pytester, "default_queue_type = quorum\n", "")

    assert ["rabbitmq.conf:1" in str(record["notes"]) for record in records] == [True, True]
    result.stdout.fnmatch_lines(["*rabbitmq.conf:1: the run's own virtual hosts state a queue type*"])
