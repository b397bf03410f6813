"""``rmqha verify`` has an exit code for each result, and plain pytest keeps its own codes."""

from __future__ import annotations

import pytest

from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, NOTHING_RAN, SAFE, UNSAFE, WRONG_USE
from tests.plugin.conftest import REQUIRE_NO_PROMISES, Session

VERIFY = ("-p", "pytest_rmqha.cli.verification")
TWO = """
{whole}

@pytest.mark.rmq_scenario("N1")
def test_one(): holds()

@pytest.mark.rmq_scenario("N2")
def test_two(): {two}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("second_test", "arguments", "code", "plain"),
    [
        ("holds()", (), SAFE, 0),
        ("broken()", (), UNSAFE, 1),
        ("raise KeyboardInterrupt", (), INTERRUPTED, 2),
        ('raise NotHealed("the cut is still there")', (), NO_VERDICT, 1),
        ("holds()", ("-k", "one"), NO_VERDICT, 0),
        ("holds()", ("--rmq-topology=none",), WRONG_USE, 4),
        ("holds()", ("-k", "neither"), NOTHING_RAN, 5),
    ],
)
def test_each_result_has_its_own_exit_code(
    session: Session, second_test: str, arguments: tuple[str, ...], code: int, plain: int
) -> None:
    body = TWO.format(whole=REQUIRE_NO_PROMISES, two=second_test)
    assert session(body, *VERIFY, *arguments).ret == code
    assert session(body, *arguments).ret == plain


def test_plain_tests_give_no_verdict_on_the_stack(session: Session) -> None:
    assert session("def test_plain(): pass", *VERIFY).ret == NOTHING_RAN


@pytest.mark.slow
@pytest.mark.parametrize(
    "other_test", [TWO.format(whole=REQUIRE_NO_PROMISES, two="holds()"), ""], ids=["scenarios", "nothing"]
)
def test_collection_error_is_not_an_interrupt(session: Session, pytester: pytest.Pytester, other_test: str) -> None:
    pytester.makepyfile(test_other="import not_there_at_all")
    result = session(other_test, *VERIFY)
    assert result.ret == NO_VERDICT
    assert bool(other_test) == ("INCOMPLETE: " in result.stdout.str())


def test_session_that_only_plans_succeeds(session: Session) -> None:
    assert session(TWO.format(whole="", two="holds()"), *VERIFY, "--rmq-plan").ret == 0


def test_lost_evidence_gives_no_verdict(session: Session, pytester: pytest.Pytester) -> None:
    spoils = "import pathlib, shutil; shutil.rmtree('reports', True); pathlib.Path('reports').touch(); holds()"
    result = session(TWO.format(whole=REQUIRE_NO_PROMISES, two=spoils), *VERIFY)
    assert result.ret == NO_VERDICT
    assert "evidence of the run: got" in result.stderr.str()


def test_rerun_hint_names_the_same_command(session: Session) -> None:
    result = session(TWO.format(whole="", two="holds()"), "-q", *VERIFY, "-k", "one", "--rmq-seed=3")
    result.stdout.fnmatch_lines(["* rmqha verify -k one --seed=3"])


@pytest.mark.slow
def test_verify_does_not_name_the_engine_a_second_time(session: Session) -> None:
    body = """
        from pytest_rmqha.plugin.collection import collecting

        def settle(config, items, original=collecting.settle):
            original(config, items)
            config.stash[collecting.ENGINE] = "docker engine: here"

        collecting.settle = settle

        @pytest.mark.rmq_scenario("N1")
        def test_it(): holds()
        """
    assert "docker engine: here" in session(body).outlines
    assert "docker engine: here" not in session(body, *VERIFY).outlines
