"""A session that ends early still has a manifest, an exit code and a final line. A seed repeats random numbers."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.plugin.conftest import Session

TWO = """
@pytest.mark.rmq_scenario("N1")
def test_one():
    {body}


@pytest.mark.rmq_scenario("N2")
def test_two():
    holds()
"""


def manifest(pytester: pytest.Pytester) -> dict[str, Any]:
    [file] = (pytester.path / "reports").glob("*/manifest.json")
    stored: dict[str, Any] = json.loads(file.read_text())
    return stored


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "status"),
    [
        ("raise KeyboardInterrupt", pytest.ExitCode.INTERRUPTED),
        ("pytest.exit('the stack did not suit', returncode=4)", pytest.ExitCode.USAGE_ERROR),
    ],
)
def test_a_run_that_ends_in_its_first_scenario_has_a_manifest(
    session: Session, pytester: pytest.Pytester, body: str, status: int
) -> None:
    assert session(TWO.format(body=body)).ret == status
    stored = manifest(pytester)
    assert stored["exit_status"] == status
    assert stored["scenarios"] == []
    assert [name.partition("::")[2] for name in stored["not_reached"]] == ["test_one", "test_two"]


@pytest.mark.slow
@pytest.mark.parametrize("ends", ["raise KeyboardInterrupt", "import os; os.kill(os.getpid(), 9)"])
def test_failure_is_kept_when_the_session_ends_during_teardown(
    session: Session, pytester: pytest.Pytester, ends: str
) -> None:
    """The last teardown also removes the stack, which takes seconds. A resumed run must not retry the test."""
    fixture = f"""
        @pytest.fixture
        def stack():
            yield
            {ends}

        @pytest.mark.rmq_scenario("N1")
        def test_one(stack): broken()

        @pytest.mark.rmq_scenario("N2")
        def test_two(): holds()
        """

    session(fixture)

    stored = manifest(pytester)
    assert [(scenario["nodeid"].partition("::")[2], scenario["outcome"]) for scenario in stored["scenarios"]] == [
        ("test_one", "failed")
    ]
    assert [name.partition("::")[2] for name in stored["not_reached"]] == ["test_two"]


def test_a_run_that_is_killed_in_its_first_scenario_has_a_manifest(session: Session, pytester: pytest.Pytester) -> None:
    session(TWO.format(body="import os; os.kill(os.getpid(), 9)"))
    stored = manifest(pytester)
    assert (stored["exit_status"], stored["unfinished"], len(stored["not_reached"])) == (None, True, 2)


@pytest.mark.parametrize("arguments", [("--rmq-plan",), ("--collect-only",)])
def test_session_that_only_lists_tests_writes_no_manifest(
    session: Session, pytester: pytest.Pytester, arguments: tuple[str, ...]
) -> None:
    session(TWO.format(body="holds()"), *arguments)
    assert not (pytester.path / "reports").exists()


DEADLINE_PASSES = """
import time
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP


@pytest.mark.rmq_scenario("N1")
def test_one(request):
    deadline = request.config.stash[CLEAN_STOP]._deadline
    deadline.function(*deadline.args)  # the deadline passes now, however long the start took
    time.sleep(60)


@pytest.mark.rmq_scenario("N2")
def test_two(): holds()
"""


@pytest.mark.slow
def test_a_deadline_ends_the_session_and_is_named(session: Session, pytester: pytest.Pytester) -> None:
    result = session(DEADLINE_PASSES, "--rmq-deadline=30")

    assert result.ret == pytest.ExitCode.INTERRUPTED
    result.stdout.fnmatch_lines(
        ["ENDED: the deadline of 30 minutes (--rmq-deadline) has passed", "not reached*: N1 N2"]
    )
    stored = manifest(pytester)
    assert stored["ended_by"] == "the deadline of 30 minutes (--rmq-deadline) has passed"
    assert stored["settings"]["deadline"] == {"value": 30, "source": "option"}


DRAWS = """
import random


@pytest.mark.rmq_scenario("N1")
def test_one(rmq_random):
    print("drawn", random.random(), rmq_random.random())
    holds()


@pytest.mark.rmq_scenario("N2")
def test_two(rmq_random):
    print("drawn", random.random(), rmq_random.random())
    holds()
"""


def list_draws(session: Session, *arguments: str) -> list[str]:
    return [line for line in session(DRAWS, "-s", *arguments).outlines if "drawn" in line]


@pytest.mark.slow
def test_random_numbers_depend_on_the_seed_and_the_test(session: Session) -> None:
    both = list_draws(session, "--rmq-seed=7")
    assert len(set(both)) == len(both) == 2
    numbers = [line.partition("drawn")[2] for line in both]
    assert [line.partition("drawn")[2] for line in list_draws(session, "--rmq-seed=7", "-k", "two")] == numbers[1:]
    assert numbers[0] not in "".join(list_draws(session, "--rmq-seed=8"))


def test_a_session_that_is_refused_writes_no_manifest(session: Session, pytester: pytest.Pytester) -> None:
    assert session(TWO.format(body="holds()"), "--rmq-resume=no-such-run").ret == pytest.ExitCode.USAGE_ERROR
    assert session(TWO.format(body="holds()"), "--rmq-shard=1/9").ret == pytest.ExitCode.USAGE_ERROR
    assert not list(pytester.path.glob("reports/*/manifest.json"))
