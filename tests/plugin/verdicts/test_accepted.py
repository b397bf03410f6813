"""An accepted deviation makes a run safe with conditions, and hides no other failure."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable

import pytest

from tests.plugin.conftest import REQUIRE_NO_PROMISES, Session
from tests.support.doc_blocks import blocks
from tests.support.manifests import validate
from tests.support.session_results import assess_newest_run, read_results, read_single_manifest

SLOW = f"""
{REQUIRE_NO_PROMISES}

def slow(measured=68.0, measure="publishing", **more):
    judge(Verdict(Outcome.BROKEN, "stalls", "nothing was confirmed", (), measured, 25.0, measure, **more))
"""
AGREED = """deviations:
  - {{scenario: {scenario}, measure: publishing, seconds: 80, owner: Ann, reason: old switches, expires: {expires}}}
"""
FAILURES = {
    "loss": "broken()",
    "second_holder": 'judge(Verdict(Outcome.BROKEN, "one_holder", "two held the VIP", (), 6.0, 5.0))',
    "second_leader": 'assert not "a second leader"',
    "no_evidence": 'judge(Verdict(Outcome.UNDECIDED, "x", "nothing happened"))',
    "another_measure": 'slow(measure="delivery")',
    "never": 'slow(float("inf"))',
    "worse": "slow(80.1)",
    "no_measure": 'slow(measure="")',
    "accepted_by_itself": "slow(81, is_accepted=True)",
}
"""Failures that the accepted 80 s wait of publishers does not cover."""
Agreed = Callable[..., pytest.RunResult]


@pytest.fixture
def agreed(session: Session, pytester: pytest.Pytester) -> Agreed:
    """Return a function that runs a session whose agreement lets the publishers of P2 wait for 80 s."""

    def run(body: str, *options: str, expires: str = "2099-12-31", scenario: str = "P2") -> pytest.RunResult:
        (pytester.path / "agreed.yaml").write_text(AGREED.format(expires=expires, scenario=scenario))
        return session(SLOW + body, "--rmq-agreement=agreed.yaml", *options)

    return run


def scenario(body: str, name: str = "it", *given: str) -> str:
    return f'\n\n@pytest.mark.rmq_scenario("P2")\ndef test_{name}({", ".join(given)}):\n    {body}\n'


def test_an_accepted_deviation_is_safe_with_conditions(agreed: Agreed, pytester: pytest.Pytester) -> None:
    result = agreed(scenario("slow(); holds()"))

    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(["*nothing was confirmed*80 s*2099-12-31*Ann*", "SAFE with conditions: *"])
    manifest = read_single_manifest(pytester)
    assert manifest["exit_status"] == 0
    validate(manifest)
    noted = manifest["agreement"]
    assert noted["sha256"] == hashlib.sha256((pytester.path / "agreed.yaml").read_bytes()).hexdigest()
    limits = {(row["situation"], row["measure"]): row["seconds"] for row in noted["objectives"]}
    assert limits["silent_partition", "publishing"] == 25, "our own reference is held to what it can do"
    (record,) = manifest["scenarios"]
    assert record["outcome"] == "accepted"
    assert "by Ann: old switches" in record["accepted"][0]
    (document,) = (pytester.path / "reports").glob("*/verdict.html")
    assert re.search("old switches</td><td[^>]*>Ann</td><td[^>]*>2099-12-31<", document.read_text(encoding="utf-8"))


@pytest.mark.slow
def test_deviation_hides_no_other_failure(agreed: Agreed) -> None:
    """The other failure may come before the deviation or after it, or be caught by the test."""
    tests = [scenario(f"slow(); {failure}", f"{name}_after") for name, failure in FAILURES.items()]
    tests += [scenario(f"{failure}; slow()", f"{name}_before") for name, failure in FAILURES.items()]
    caught = "slow()\n    try: broken()\n    except AssertionError: pass"

    result = agreed("".join([*tests, scenario(caught, "caught")]))

    result.assert_outcomes(failed=len(tests), passed=1)
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert assess_newest_run().failed == ("P2",)
    result.stdout.fnmatch_lines(["*nothing was confirmed*Ann*"])
    result.stdout.no_fnmatch_line("SAFE*")


@pytest.mark.slow
def test_caught_failure_or_failed_teardown_still_fails(agreed: Agreed) -> None:
    caught = scenario("slow()\n    try: broken()\n    except AssertionError: pass")
    result = agreed(caught)
    assert result.ret == pytest.ExitCode.TESTS_FAILED

    down = '\n\n@pytest.fixture\ndef down():\n    yield\n    raise NotHealed("the cut is still there")\n'
    result = agreed(down + scenario("slow()", "it", "down"))
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert read_results() == {"P2": "undecided"}


def test_loss_takes_precedence_over_a_deviation_judged_with_it(agreed: Agreed) -> None:
    stalls = 'Verdict(Outcome.BROKEN, "stalls", "long", (), 68.0, 25.0, "publishing")'
    result = agreed(scenario(f'judge({stalls}, Verdict(Outcome.BROKEN, "nothing_confirmed_is_lost", "3 are lost"))'))

    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert [problem.message for problem in assess_newest_run().problems] == ["3 are lost"]


def test_expired_deviation_fails_and_is_reported_as_expired(agreed: Agreed) -> None:
    result = agreed(scenario("slow()"), expires="2020-01-31")

    assert result.ret == pytest.ExitCode.TESTS_FAILED
    result.stdout.fnmatch_lines(["*the deviation expired after 2020-01-31*"])


def test_unknown_scenario_in_the_agreement_is_refused(agreed: Agreed) -> None:
    result = agreed(scenario("holds()"), scenario="P22")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert re.search(r"agreement agreed\.yaml:2: scenario: got 'P22'; .*To do: write P2\.", result.stderr.str())


def test_missing_agreement_file_is_named(session: Session) -> None:
    result = session(scenario("holds()"), "--rmq-agreement=agred.yaml")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert re.search(r"--rmq-agreement: got agred\.yaml; .*agred\.yaml does not exist", result.stderr.str())


def test_passing_run_reports_the_cost_of_a_setting(agreed: Agreed) -> None:
    result = agreed(scenario('judge(Verdict(Outcome.HELD, "stalls", "68 s", cost="a silent cut costs 68 s"))'), "-v")

    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(["*a silent cut costs 68 s"])
    result.stdout.no_fnmatch_line("*with conditions*")


def test_the_example_of_the_manual_sets_budgets_and_accepts(session: Session, pytester: pytest.Pytester) -> None:
    (pytester.path / "agreement.yaml").write_text(blocks("agreement.md")["agreement.yaml"])
    body = 'assert rmq_budget.of("balancer_failover", "failover").seconds == 1\n    slow(3.3, "failover")'
    test = scenario(body, "it", "rmq_budget").replace('"P2"', '"V2"')
    result = session(SLOW + test, "--rmq-agreement=agreement.yaml")

    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(["*Messaging team*", "SAFE with conditions: *"])
