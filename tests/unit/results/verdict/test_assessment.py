"""Only promises decide the overall result, and one that did not run is not a pass."""

from __future__ import annotations

import ast
import re
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.results.model import Deselected, Reason
from pytest_rmqha.results.runs.resume import can_resume_help
from pytest_rmqha.results.verdict.assessment import Assessment, assess
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.settings.options import PROFILES
from tests.support.manifests import NOT_CHOSEN, left_out, merge, parse, scenario
from tests.support.run_folders import measured, old_manifest

SUITES = Path(__file__).resolve().parents[4] / "suites"


def result_of(data: dict[str, Any]) -> Assessment:
    return assess(parse(data))


def test_run_passes_if_every_promise_ran_and_passed() -> None:
    result = result_of(old_manifest())
    assert (result.verdict, result.failed, result.open) == ("safe", (), ())


@pytest.mark.parametrize("outcome", ["failed", "harness", "undecided"])
def test_a_demonstration_never_counts_against_the_stack(outcome: str) -> None:
    shown = {**scenario("s", outcome, ids=("S1",)), "kind": "demonstration"}
    result = result_of(old_manifest("old", measured(), shown))
    assert (result.failed, result.verdict) == ((), "undecided")
    assert [(item.why, item.ids) for item in result.open] == [("blind", ("S1",))], "a loss may go unseen"


def test_one_failed_promise_fails_even_an_incomplete_run() -> None:
    result = result_of(old_manifest("old", measured(outcome="failed"), not_reached=["x"]))
    assert (result.failed, result.verdict) == (("N1",), "not_safe")
    assert [item.why for item in result.open] == ["not_reached"]


def test_scenario_passes_when_all_its_tests_pass() -> None:
    records = (measured(("P2",)), {**measured(("P2",), outcome="failed"), "nodeid": "another"})
    result = result_of(old_manifest("old", *records))
    assert result.failed == ("P2",)


def test_accepted_deviation_makes_the_pass_conditional() -> None:
    result = result_of(old_manifest("old", measured(outcome="accepted"), exit_status=0))
    assert (result.failed, result.verdict) == ((), "conditions")


@pytest.mark.parametrize(
    ("fields", "why", "ids"),
    [
        ({"left_out": [left_out("n", NOT_CHOSEN)]}, "not_chosen", ("N2",)),
        ({"left_out": [left_out("n", "belongs to shard 2/3")]}, "shard", ("N2",)),
        ({"left_out": [left_out("n", "passed already in run-1")]}, "elsewhere", ("N2",)),
        ({"not_reached": ["n"], "promises": ["N1", "N2"]}, "not_reached", ("N2",)),
        ({"unfinished": True, "exit_status": None}, "not_reached", ()),
        ({"promises": ["N1", "V4"]}, "not_collected", ("V4",)),
        ({"uncollected": ["a.py"]}, "uncollected", ()),
        ({"narrowed": ["only test_a.py was asked"]}, "narrowed", ()),
        ({"lacking": ["shard 2/2 is not among the runs"]}, "lacking", ()),
        ({"exit_status": 3}, "ended", ()),
        ({"exit_status": 1}, "ended", ()),
    ],
)
def test_promise_without_a_result_leaves_the_run_incomplete(
    fields: dict[str, Any], why: str, ids: tuple[str, ...]
) -> None:
    result = result_of(old_manifest(**fields))
    assert (result.verdict, [(item.why, item.ids) for item in result.open]) == ("incomplete", [(why, ids)])


def test_reason_for_an_early_end_is_reported() -> None:
    result = result_of(old_manifest(not_reached=["n"], ended_by="the deadline of 5 minutes has passed", exit_status=2))
    assert [(item.why, item.detail) for item in result.open] == [
        ("not_reached", "1"),
        ("ended", "the deadline of 5 minutes has passed"),
    ]


def test_an_undecided_promise_leaves_the_run_undecided() -> None:
    result = result_of(old_manifest("old", measured(outcome="undecided")))
    assert (result.verdict, [(item.why, item.ids) for item in result.open]) == ("undecided", [("undecided", ("N1",))])


@pytest.mark.parametrize(("code", "can_help"), [("campaign", False), ("profile", True)])
def test_a_campaign_is_not_advised_to_resume(code, can_help):
    manifest = result_of(old_manifest("old", measured(outcome="undecided"))).manifest
    left = Deselected.because(Reason("it was left out", code), "n", ("N2",), "promise")

    assert can_resume_help(manifest.model_copy(update={"left_out": [left]})) is can_help


def test_deselected_demonstration_is_not_an_open_item() -> None:
    deselected = {**left_out("n", NOT_CHOSEN, ("V6",)), "kind": "demonstration"}
    assert result_of(old_manifest(left_out=[deselected])).verdict == "safe"
    assert result_of(old_manifest(left_out=[{**deselected, "kind": "promise"}])).verdict == "incomplete"


def test_failure_in_the_resumed_run_is_kept() -> None:
    failing = left_out("n", "FAILED already in run-1: a verdict is never retried")
    result = result_of(old_manifest(left_out=[failing], exit_status=1))
    assert (result.verdict, result.failed) == ("not_safe", ("N2",))


def test_demonstration_that_failed_in_the_resumed_run_still_counts() -> None:
    failing = {**left_out("n", "FAILED already in run-1: a verdict is never retried", ("S1",)), "kind": "demonstration"}
    assert [item.why for item in result_of(old_manifest(left_out=[failing], exit_status=1)).open] == ["blind"]


def test_a_run_without_a_promise_has_not_passed() -> None:
    shown = {**old_manifest(), "scenarios": [], "promises": []}
    assert [item.why for item in result_of(shown).open] == ["nothing"]


def test_a_run_and_the_one_that_resumed_it_pass_together() -> None:
    first = old_manifest("one", measured(), not_reached=["n"], exit_status=2)
    deselected = [
        left_out(record["nodeid"], "passed already in one", tuple(record["ids"])) for record in first["scenarios"]
    ]
    second = {**old_manifest("two"), "scenarios": [scenario("n", ids=("N2",))], "left_out": deselected}

    assert {result_of(first).verdict, result_of(second).verdict} == {"incomplete"}
    assert result_of(merge([first, second], "whole")).verdict == "safe"


def test_catalogue_lists_the_promises_of_the_suites() -> None:
    """The catalogue must match the markers, so that a partial run knows which promises it lacks."""
    ids_by_profile: dict[str, set[str]] = {profile: set() for profile in PROFILES}
    in_no_profile = SUITES / "campaign/test_combined_faults.py"
    for file in sorted({*SUITES.glob("*/test_*.py")} - {in_no_profile}):
        text = file.read_text(encoding="utf-8")
        file_profile = re.search(r'^pytestmark = (?:.+\n)*?.*rmq_profile\("(\w+)"\)', text, re.MULTILINE)
        default = file_profile[1] if file_profile else "gate"
        for call in ast.walk(ast.parse(text)):
            if isinstance(call, ast.Call) and ast.unparse(call.func) in ("scenario", "pytest.mark.rmq_scenario"):
                ids_by_profile[_read_keyword(call, "profile") or default] |= _promised(call)

    message = "a profile in catalogue.SHIPPED differs from the markers in suites/: run make scenarios"
    assert set(catalogue.list_promises("gate")) == ids_by_profile["gate"], message
    assert set(catalogue.list_promises("nightly")) == ids_by_profile["gate"] | ids_by_profile["nightly"], message
    assert set(catalogue.list_promises("weekly")) == set().union(*ids_by_profile.values()), message


def _read_keyword(call: ast.Call, name: str) -> str | None:
    return next((ast.literal_eval(keyword.value) for keyword in call.keywords if keyword.arg == name), None)


def _promised(call: ast.Call) -> set[str]:
    stated = _read_keyword(call, "kind")
    ids = [ast.literal_eval(argument) for argument in call.args]
    return {name for name in ids if (stated or catalogue.CATALOGUE[name].kind) == catalogue.PROMISE}
