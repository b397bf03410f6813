"""What counts as a verdict, whether the stack or the harness is blamed, and what the summary reports."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

from tests.plugin.conftest import REQUIRE_NO_PROMISES, Session, installed
from tests.support.reports import (
    render_json,
)
from tests.support.session_results import assess_newest_run, read_results
from tests.support.waits import WAIT_TIMEOUT, wait_until


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("assert True", "no result"),
        ('pytest.skip("not today")', "skipped (not today)"),
        ('pytest.xfail("known")', "xfailed (known)"),
    ],
)
def test_scenario_without_a_verdict_fails(session: Session, body: str, message: str) -> None:
    result = session(f'@pytest.mark.rmq_scenario("N1")\ndef test_it(): {body}')

    result.assert_outcomes(failed=1)
    assert message in assess_newest_run().problems[0].message
    assert read_results() == {"N1": "undecided"}


@pytest.mark.slow
def test_scenario_whose_verdicts_cannot_be_observed_fails(session: Session, pytester: pytest.Pytester) -> None:
    result = session(
        'import unittest as u\n@pytest.mark.rmq_scenario("N1")\nclass TestIt(u.TestCase):\n    def test_it(self): pass',
        "--junitxml=junit.xml",
    )
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert 'failures="1"' in (pytester.path / "junit.xml").read_text(), "every report says what the verdict is"
    assert read_results() == {"N1": "undecided"}


@pytest.mark.slow
@pytest.mark.parametrize("caught", ["broken()", "judge(Verdict(Outcome.UNDECIDED, 'x', 'nothing happened', ()))"])
def test_failed_verdict_counts_even_if_the_test_catches_it(session: Session, caught: str) -> None:
    result = session(
        f"""
        @pytest.mark.rmq_scenario("N1")
        def test_it():
            holds()
            try:
                {caught}
            except BaseException:
                pass
        """
    )
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert read_results() == {"N1": "failed" if caught == "broken()" else "undecided"}


def test_skip_in_a_fixture_fails_the_run(session: Session) -> None:
    result = session(
        """
        @pytest.fixture
        def nothing(): pytest.skip("no engine")

        @pytest.mark.rmq_scenario("N1")
        def test_it(nothing): holds()
        """
    )
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    result.assert_outcomes(errors=1)
    assert read_results() == {"N1": "undecided"}


def test_stack_failures_are_distinguished_from_harness_errors(session: Session) -> None:
    result = session(
        """
        @pytest.mark.rmq_scenario("N1", "V11")
        def test_stack(): broken()

        @pytest.mark.rmq_scenario("N2")
        def test_harness():
            holds()
            raise NotHealed("the pause is still there")

        @pytest.fixture
        def down():
            yield
            raise NotHealed("the cut is still there")

        @pytest.mark.rmq_scenario("N3")
        def test_teardown(down): holds()
        """
    )
    assert read_results() == {"N1": "failed", "V11": "failed", "N2": "undecided", "N3": "undecided"}
    result.stdout.fnmatch_lines_random(["*the pause is still there*", "*the cut is still there*"])


def test_summary_totals_the_measurements(session: Session, pytester: pytest.Pytester) -> None:
    result = session(
        f"""
        {REQUIRE_NO_PROMISES}

        @pytest.mark.parametrize("outage", [1.5, 4.25])
        @pytest.mark.rmq_scenario("N1")
        def test_promise(request, outage):
            request.node.stash[MEASURED] = Measured(outage=outage, lost=0, duplicated=2, unknown=1)
            holds()

        @pytest.mark.rmq_scenario("S1")
        def test_demonstration(request):
            request.node.stash[MEASURED] = Measured(lost=500)
            holds()
        """,
        "--rmq-seed=5",
        "-v",
        "--junitxml=junit.xml",
    )
    assert result.ret == pytest.ExitCode.OK
    experiments = render_json(assess_newest_run().manifest)["experiments"]
    assert [(each["ids"], each["lost"], each["outage"]) for each in experiments] == [
        (["N1"], 0, 4.25),
        (["S1"], 500, None),
    ]
    result.stdout.fnmatch_lines(["* pytest *--rmq-seed=5*", "SAFE: *reports/*/verdict.html"])
    junit = (pytester.path / "junit.xml").read_text()
    assert '<property name="rmq.scenario" value="N1" />' in junit
    assert '<property name="rmq.lost" value="500" />' in junit


def test_the_rerun_command_names_a_seed_that_was_drawn(session: Session) -> None:
    result = session('@pytest.mark.rmq_scenario("N1")\ndef test_it(): holds()', "-q", "--rmq-keep=never")
    result.stdout.re_match_lines([r".* pytest .*-q --rmq-keep=never --rmq-seed=\d+$"])


@pytest.mark.slow
def test_sigterm_tears_down_and_writes_the_reports(session: Session, pytester: pytest.Pytester) -> None:
    session(
        """
        import pathlib, time

        @pytest.fixture
        def stack():
            yield
            pathlib.Path("torn-down").touch()

        @pytest.mark.rmq_scenario("N1")
        def test_first(stack): holds()

        @pytest.mark.rmq_scenario("N2")
        def test_second(stack):
            pathlib.Path("begun").touch()
            for _ in range(6000):  # Python would not interrupt one long sleep for a signal just before it
                time.sleep(0.1)

        @pytest.mark.rmq_scenario("N3")
        def test_third(stack): holds()
        """,
        "--collect-only",
    )
    plugin = [] if installed() else ["-p", "pytest_rmqha.plugin"]
    running = subprocess.Popen(
        [sys.executable, "-m", "pytest", *plugin, "--junitxml=junit.xml"],
        cwd=pytester.path,
        stdout=subprocess.PIPE,
        text=True,
        env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
    )
    wait_until((pytester.path / "begun").exists, "the second test")
    (pytester.path / "torn-down").unlink()
    running.send_signal(signal.SIGTERM)
    output, _ = running.communicate(timeout=WAIT_TIMEOUT)

    assert running.returncode == pytest.ExitCode.INTERRUPTED
    assert (pytester.path / "torn-down").exists()
    assert (pytester.path / "junit.xml").exists()
    assert "INCOMPLETE: " in output
    assert [nodeid.rpartition("_")[2] for nodeid in assess_newest_run().manifest.not_reached] == ["second", "third"]
