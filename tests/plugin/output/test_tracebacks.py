"""A verdict is printed once and without a traceback, unless the user asks for one. Other errors keep theirs."""

from __future__ import annotations

import pytest

from tests.plugin.conftest import Session

FAILS = '@pytest.mark.rmq_scenario("N1")\ndef test_it(): broken()'
MESSAGE = "3 confirmed messages were never delivered"


def test_a_failed_promise_has_no_traceback_except_in_junit(session: Session, pytester: pytest.Pytester) -> None:
    result = session(FAILS, "-ra", "--junitxml=junit.xml")

    result.assert_outcomes(failed=1)
    assert sum(MESSAGE in line for line in result.outlines[:-2]) == 2  # as it happens, and in the summary
    assert result.outlines[-2].startswith("NOT SAFE: ")
    assert not any(word in result.stdout.str() for word in ("FAILURES", "verdict.py", "short test summary"))
    junit = (pytester.path / "junit.xml").read_text()
    assert MESSAGE in junit and "verdict.py" in junit


@pytest.mark.slow
@pytest.mark.parametrize("option", ["-v", "--tb=auto", "--full-trace"])
def test_option_restores_the_traceback(session: Session, option: str) -> None:
    session(FAILS, option).stdout.fnmatch_lines(["*= FAILURES =*", "*verdict.py:*", "NOT SAFE: *"])


def test_other_errors_keep_their_traceback(session: Session) -> None:
    result = session(
        """
        @pytest.mark.rmq_scenario("N1")
        def test_asserts(): assert 1 + 1 == 3

        @pytest.mark.rmq_scenario("N2")
        def test_crashes(): {}["q"]

        def test_no_scenario(): broken()

        @pytest.fixture
        def audit():
            yield
            judge(Verdict(Outcome.BROKEN, "audit", "a second failure", ()))

        @pytest.mark.rmq_scenario("N3")
        def test_twice(audit): broken()
        """
    )

    result.assert_outcomes(failed=4, errors=1)
    result.stdout.fnmatch_lines_random(
        ["*_ test_asserts _*", "*_ test_crashes _*", "*_ test_no_scenario _*", "E * a second failure"]
    )
    result.stdout.no_fnmatch_line("*_ test_twice _*")


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement", ['error = Failure("its log ends with:\\nmore")', 'error = Failure("x"); error.add_note("more")']
)
def test_an_error_with_further_lines_or_notes_keeps_its_traceback(session: Session, statement: str) -> None:
    result = session(
        f"""
        from pytest_rmqha.errors import InvariantNotUpheld as Failure

        @pytest.mark.rmq_scenario("N1")
        def test_it():
            {statement}
            raise error
        """
    )
    result.stdout.fnmatch_lines(["E * more", "NOT SAFE: *"])


def test_only_the_final_line_is_coloured(session: Session) -> None:
    result = session(FAILS.replace("broken()", 'judge(Verdict(Outcome.BROKEN, "x", "no"))'), "--color=yes")
    coloured = [line for line in result.outlines if "\x1b[31m" in line and "N1" in line]
    assert coloured == [result.outlines[-2]] and "NOT SAFE" in coloured[0]


def test_summary_names_tests_and_exceptions_only_if_it_is_verbose(session):
    def read_summary(*options):
        return session(FAILS, *options).stdout.str().partition("RabbitMQ HA verdict")[2]

    assert "InvariantNotUpheld" not in read_summary()
    assert "test_scenarios.py::test_it" in read_summary("-v")
