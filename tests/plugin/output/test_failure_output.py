"""A failure's cause is printed before the next test runs, and one without suspects names no file."""

import pytest

from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from tests.mutation.edits import OwnCopy, Replaced
from tests.mutation.mutant import write_reference
from tests.plugin.conftest import HEAD, in_session

FAILS = """
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.masking.known import learn_environment

def fail():
    learn_environment({"BROKER_PASSWORD": "tulip-9-orchard"}, [])
    suspects = (Location("a.cfg", 3, "retries 0"),)
    judge(Verdict(Outcome.BROKEN, "served", "tulip-9-orchard was refused", locations=suspects, \
findings=("lb2 is down",)))

@pytest.mark.rmq_scenario("N1")
def test_first(): fail()

@pytest.mark.rmq_scenario("N2")
def test_second(): fail()

@pytest.mark.rmq_scenario("N5")
def test_third(): holds()
"""
KILLED = """
@pytest.mark.rmq_scenario("N1")
def test_first(): broken()

@pytest.mark.rmq_scenario("N2")
def test_second():
    import os
    os._exit(9)
"""


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-q",), ("-n", "2", "--rmq-topology=3node")])
def test_each_cause_is_printed_once_and_masked(session, options):
    output = session(FAILS, *options).stdout.str()

    live = output.partition("RabbitMQ HA verdict")[0].splitlines()
    [first, second] = [number for number, line in enumerate(live) if line.startswith(("N1 failed", "N2 failed"))]
    assert live[first].endswith(" was refused")
    assert live[first + 1 : first + 3] == ["  lb2 is down", "  see a.cfg:3: retries 0"]
    assert live[first][:2] in live[second] and "was refused" not in live[second]
    assert "tulip-9-orchard" not in output


def test_cause_that_two_tests_of_a_scenario_share_is_printed_once(session):
    output = session(FAILS.replace('"N2"', '"N1"')).stdout.str()

    assert output.partition("RabbitMQ HA verdict")[0].count("N1 failed") == 1


def test_cause_is_in_the_log_of_a_session_that_is_killed_later(session):
    result = session(KILLED)

    assert result.ret == 9
    assert "N1 failed: 3 confirmed messages were never delivered" in result.outlines


UNEXPLAINED = """
from pytest_rmqha.errors import InvariantNotUpheld

@pytest.mark.rmq_scenario("V4")
def test_it():
    {}
"""
STALLED = "raise InvariantNotUpheld('clients are not served')"
KEPT = "judge(Verdict(Outcome.BROKEN, 'moves', 'it stayed', symptoms=('take-over',)))"


@pytest.fixture
def advise(session, pytester):
    """Run one failing test on a configuration folder, and return each fix with its positions."""

    def run(statement, *edits):
        pytester.makeconftest("")
        pytester.makepyfile(test_scenarios=HEAD + UNEXPLAINED.format(statement))
        folder = write_reference("4.3", pytester.path / "config")
        for edit in edits:
            edit.apply(folder)
        in_session("--rmq-config=config", "--rmq-version=4.3", "-p", "tests.plugin.without_engine")
        [reports] = (pytester.path / "reports").glob("*/")
        causes = assess(read_manifest(reports, asked_by="a test")).causes
        return {cause.fix: tuple(cause.positions) for cause in causes}

    return run


@pytest.mark.slow
@pytest.mark.parametrize("statement", [STALLED, KEPT])
def test_without_evidence_the_cause_is_unknown_although_the_balancers_differ(advise, statement):
    changes = advise(
        statement, OwnCopy("lb2", "haproxy.cfg"), Replaced("lb2/haproxy.cfg", "0.0.0.0:5672", "0.0.0.0:5673")
    )

    assert changes == {"": ()}


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement",
    [
        "judge(Verdict(Outcome.BROKEN, 'alone', 'one proxy', fix='Add a proxy.'))",
        "error = InvariantNotUpheld('hangs'); error.known_defects = ('a bug',); raise error",
        "raise NotHealed('still down')",
    ],
)
def test_no_file_is_named_if_the_cause_is_known_or_the_harness_failed(advise, statement):
    assert not any(advise(statement).values())


DESCRIBES_ITS_SUSPECT = """
from pytest_rmqha.base.text.location import Location

@pytest.mark.rmq_scenario("N1")
def test_it():
    suspects = (Location("a.cfg", 3, "retries 0", why="nothing is retried"),)
    judge(Verdict(Outcome.BROKEN, "served", "retries 0: nothing is retried", locations=suspects))
"""


@pytest.mark.slow
def test_suspect_that_the_message_describes_is_only_located(session):
    live = session(DESCRIBES_ITS_SUSPECT).stdout.str().partition("RabbitMQ HA verdict")[0]

    assert "N1 failed: retries 0: nothing is retried\n  see a.cfg:3\n" in live
