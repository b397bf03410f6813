"""A mutant counts as caught only if a test failed for the expected reason."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from tests.mutation import judging, table
from tests.mutation.judging import Result, judge_mutant, judge_sound
from tests.mutation.mutants import MUTANTS
from tests.mutation.provenance import digest_files
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.mutation.run_mutants import CASES
from tests.support import manifests

IDLE = (
    "BROKEN idle_client_survives: 3 of 3 idle clients were cut while nothing was wrong, the first after 9.0 s, "
    "budget 90 s; heartbeat 20 s, closed; see config/haproxy.cfg:17: timeout client 9s (measured 9, budget 90)"
)


def manifest(*scenarios: tuple[str, str, list[str], str]) -> dict[str, Any]:
    return manifests.manifest(
        "run",
        *(
            manifests.scenario(name, outcome, ids=(name,)) | {"verdicts": verdicts, "error": error}
            for name, outcome, verdicts, error in scenarios
        ),
    )


@pytest.mark.parametrize(
    ("scenario", "outcome"),
    [
        (("G1", "failed", [IDLE], "InvariantNotUpheld: BROKEN"), judging.CAUGHT),
        (("G1", "failed", ["BROKEN something_else: 1 of 2"], "x"), judging.OTHER_FAILURE),
        (("G1", "harness", [], "BudgetSpent: idle_client_survives"), judging.NO_VERDICT),
        (("G1", "undecided", ["UNDECIDED idle_client_survives: nothing"], "NoVerdict: x"), judging.NO_VERDICT),
        (("G1", "passed", ["HELD idle_client_survives: all well"], ""), judging.MISSED),
        (("G1", "failed", [], "AssertionError: idle_client_survives"), judging.CAUGHT),
    ],
)
def test_only_a_failure_with_the_right_line_is_caught(scenario: Any, outcome: str) -> None:
    result = judge_mutant("H05", "idle_client_survives", manifest(scenario), "")

    assert result.outcome == outcome
    assert result.ran == ("G1",)


def test_matching_failure_takes_precedence() -> None:
    stored = manifest(("G6", "failed", ["BROKEN other: 1"], "x"), ("G1", "failed", [IDLE], "x"))

    result = judge_mutant("H05", "idle_client_survives.*budget 90 s", stored, "")

    assert (result.id, result.measure, result.value, result.budget) == ("G1", "idle_client_survives", "9 s", "90 s")
    assert result.blamed == ("config/haproxy.cfg", 17, "timeout client 9s")


def test_run_without_scenarios_gives_no_verdict() -> None:
    assert judge_mutant("H05", ".", manifest(), "").outcome == judging.NO_VERDICT


@pytest.mark.parametrize("stored_manifest", [None, manifest()], ids=["nothing", "a manifest without tests"])
def test_refused_configuration_is_reported_as_refused(stored_manifest: dict[str, Any] | None) -> None:
    output = "ERROR: configuration: got 1 error before anything was started:\n  haproxy.cfg:23: error: no"

    assert judge_mutant("H23", ".", stored_manifest, output).outcome == judging.REFUSED
    assert judge_sound("leastconn", stored_manifest, output).outcome == judging.FALSE_ALARM
    assert judge_mutant("H23", ".", stored_manifest, "Segmentation fault").outcome == judging.NO_VERDICT


@pytest.mark.parametrize(
    ("outcome", "promises", "required", "expected"),
    [
        ("passed", ["N1"], ["N1"], judging.PASSED_GATE),
        ("failed", ["N1"], ["N1"], judging.FALSE_ALARM),
        ("undecided", ["N1"], ["N1"], judging.NO_VERDICT),
        ("harness", ["N1"], ["N1"], judging.NO_VERDICT),
        ("passed", ["N1", "N2"], ["N1"], judging.NO_VERDICT),
        ("passed", ["N1"], ["N1", "G6"], judging.NO_VERDICT),
    ],
    ids=["safe", "not-safe", "undecided", "harness-error", "part-of-the-gate", "required-scenario-left-out"],
)
def test_sound_case_passes_only_with_a_safe_gate(outcome, promises, required, expected):
    stored = manifests.manifest("run", manifests.scenario("a::b", outcome), promises=promises)

    assert judge_sound("leastconn", stored, "", required).outcome == expected


def measured(case_id, outcome=judging.PASSED_GATE, *scenario, **fields):
    """Return a result that was measured on the present files of its case."""
    return Result(case_id, outcome, *scenario, files_digest=digest_files(CASES[case_id]), **fields)


def test_table_has_a_row_per_mutant_and_keeps_the_surrounding_text(tmp_path: Path) -> None:
    page = tmp_path / "README.md"
    page.write_text(f"before\n{table.BEGIN}\nold\n{table.END}\nafter\n")

    table.write(page, {"H05": measured("H05", judging.CAUGHT, "G1", line=IDLE, preflight=False)})

    text = page.read_text()
    assert text.startswith("before\n") and text.endswith(f"{table.END}\nafter\n") and "\nold\n" not in text
    assert all(f"| {mutant.id} |" in text for mutant in MUTANTS)
    assert "1 caught" in text and "Of the 1 that it did not report, the gate caught 1." in text
    assert IDLE not in text


def test_result_of_other_files_is_shown_as_not_run(tmp_path):
    text = write_table_of(Result("H05", judging.CAUGHT, "G1", files_digest="of other files"), tmp_path)

    assert f"- Mutants ({len(MUTANTS)}): {len(MUTANTS)} {table.NOT_RUN}." in text
    assert "| caught |" not in text


def test_table_shows_what_failing_public_stacks_blame_first(tmp_path: Path) -> None:
    page = tmp_path / "README.md"
    page.write_text(f"{table.BEGIN}\n{table.END}\n")
    line = (
        "BROKEN the_vip_is_taken_over: lb2 took the VIP not at all, budget 10 s; see lb1/keepalived.conf:{}: weight 2"
    )
    results = {
        "nopreempt-weight": measured(
            "nopreempt-weight",
            judging.CAUGHT,
            "G7",
            line=line.format(15),
            blamed=("lb1/keepalived.conf", 15, "weight 2"),
            preflight=True,
        ),
        "other-port-killall": measured(
            "other-port-killall",
            judging.CAUGHT,
            "G7",
            line=line.format(15),
            blamed=("lb1/keepalived.conf", 15, "weight 2"),
        ),
        "two-vips": measured("two-vips", judging.PASSED_GATE, preflight=False),
    }

    table.write(page, results)

    text = page.read_text()
    rows = {
        stack.id: next(row for row in text.splitlines() if row.startswith(f"| {stack.id} |")) for stack in PUBLIC_STACKS
    }
    assert "First suspect: 1 right file, 1 right line." in text
    assert rows["nopreempt-weight"].endswith("| reported | V4 | caught | G7 | right line |  |")
    assert "|  |  | passed in part |" in rows["two-vips"]
    assert f"|  | {table.NOT_RUN} |" in rows["one-active"]


def test_table_counts_a_sound_edit_only_after_a_whole_gate_on_its_present_files(tmp_path):
    page = tmp_path / "README.md"
    page.write_text(f"{table.BEGIN}\n{table.END}\n")
    results = [
        measured("comments", verdict="SAFE", shared_stack="small-edits"),
        measured("leastconn", verdict="SAFE", shared_stack="small-edits"),
        measured("control", verdict="SAFE"),
        measured("chained", judging.FALSE_ALARM, verdict="NOT SAFE", failed=["G6"]),
        measured("two-vips"),
        Result("H14", judging.PASSED_GATE, verdict="SAFE", files_digest="of other files"),
    ]

    table.write(page, {result.change: result for result in results})

    text = page.read_text()
    assert re.search(r"^2 of the \d+ sound edits", text, re.MULTILINE)
    assert "| comments, leastconn | SAFE | 0 s |  |  |\n| chained | NOT SAFE | 0 s | G6 |  |\n" in text


def write_table_of(result, folder):
    page = folder / "README.md"
    page.write_text(f"{table.BEGIN}\n{table.END}\n")
    table.write(page, {result.change: result})
    return page.read_text()


def test_warning_on_a_shared_stack_is_not_attributed_to_each_of_its_cases(tmp_path):
    result = measured("comments", verdict="SAFE", preflight=True, shared_stack="small-edits")

    assert "| comments and white space | reported for its shared stack |" in write_table_of(result, tmp_path)


def test_safe_gate_that_lacks_a_required_scenario_is_not_shown_as_a_pass(tmp_path):
    result = measured("chained", judging.NO_VERDICT, line="did not run: G7", verdict="SAFE")

    assert "| chained | SAFE, but did not run: G7 |" in write_table_of(result, tmp_path)


def test_page_without_markers_is_not_changed(tmp_path: Path) -> None:
    page = tmp_path / "README.md"
    page.write_text("nothing\n")

    with pytest.raises(ValueError, match="bench: begin"):
        table.write(page, {})
