"""The control, which is the unchanged reference, must pass every scenario that a mutant runs."""

from __future__ import annotations

import filecmp
import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.mutation import judging, run_mutants, table
from tests.mutation.edits import EditFailed
from tests.mutation.harmless import CONTROL, CONTROLS, HARMLESS
from tests.mutation.judging import Result
from tests.mutation.mutant import REFERENCE, Harmless
from tests.mutation.mutants import BY_ID, MUTANTS
from tests.mutation.provenance import digest_files
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.mutation.run_mutants import with_control
from tests.mutation.together import SHARED_STACKS, combine

PASSED_CONTROL = Result(
    CONTROL.id, judging.PASSED_GATE, verdict="SAFE", ran=CONTROL.scenarios, files_digest=digest_files(CONTROL)
)
RED = Result(CONTROL.id, judging.FALSE_ALARM, "G6", line="BROKEN connections_are_spread: …", ran=CONTROL.scenarios)
K08, H05 = BY_ID["K08"], BY_ID["H05"]


def test_the_control_is_the_reference_byte_for_byte(tmp_path: Path) -> None:
    folder = CONTROL.write(tmp_path / "control")

    files = [path.relative_to(REFERENCE) for path in REFERENCE.rglob("*") if path.is_file()]
    assert filecmp.cmpfiles(REFERENCE, folder, map(str, files), shallow=False)[0] == [*map(str, files)]
    assert {path.relative_to(folder) for path in folder.rglob("*") if path.is_file()} == {*files}
    assert all((folder / file).stat().st_mode == (REFERENCE / file).stat().st_mode for file in files)


def test_only_the_control_may_change_nothing(tmp_path: Path) -> None:
    with pytest.raises(EditFailed, match="the reference itself"):
        Harmless("x", "nothing, by mistake", (), ("G3",)).write(tmp_path / "x")


def test_control_runs_every_scenario_of_the_mutants() -> None:
    assert set(CONTROL.scenarios) == {
        name for mutant in (*MUTANTS, *PUBLIC_STACKS) if mutant.series == "3.10" for name in mutant.scenarios
    }
    assert HARMLESS[0] is CONTROL


def test_mutant_has_the_control_of_its_series() -> None:
    assert with_control([K08, BY_ID["R25"]], {CONTROL.id: PASSED_CONTROL}) == [CONTROLS["4.3"], K08, BY_ID["R25"]]


@pytest.mark.parametrize(
    ("kept", "runs_control"),
    [
        (None, True),
        (RED, True),
        (replace(PASSED_CONTROL, files_digest="other"), True),
        (replace(PASSED_CONTROL, ran=CONTROL.scenarios[1:]), True),
        (replace(PASSED_CONTROL, verdict=""), True),
        (PASSED_CONTROL, False),
    ],
    ids=["never-run", "failed", "other-files", "fewer-scenarios", "no-whole-gate", "passed"],
)
def test_control_runs_first_until_a_pass_is_stored(kept: Result | None, runs_control: bool) -> None:
    results = {CONTROL.id: kept} if kept else {}

    assert with_control([K08, H05], results) == ([CONTROL, K08, H05] if runs_control else [K08, H05])


def test_requested_control_runs_again_and_first() -> None:
    assert with_control([K08, CONTROL], {CONTROL.id: PASSED_CONTROL}) == [CONTROL, K08]


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., tuple[int, list[str]]]:
    """Return a function that runs the bench on given gate results, and returns its exit code and the ids it ran."""
    page, results = tmp_path / "README.md", tmp_path / "results.json"
    page.write_text(f"{table.BEGIN}\n{table.END}\n")
    monkeypatch.setattr(run_mutants, "PAGE", page)
    monkeypatch.setattr(run_mutants, "RESULTS", results)

    def run_bench(gate_results: dict[str, Result], *arguments: str) -> tuple[int, list[str]]:
        case_ids: list[str] = []

        def run(change: Any, **_: Any) -> Result:
            case_ids.append(change.id)
            return gate_results.get(change.id) or Result(change.id, judging.CAUGHT)

        monkeypatch.setattr(run_mutants, "run", run)
        return run_mutants.main(arguments), case_ids

    return run_bench


def test_bench_stops_if_the_control_fails(bench: Any, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert bench({CONTROL.id: RED}, "K08", "H05") == (1, [CONTROL.id])

    *_, last = capsys.readouterr().out.splitlines()
    assert last == "bench: the unchanged reference did not pass, so no other case was run"
    assert json.loads((tmp_path / "results.json").read_text())[CONTROL.id]["outcome"] == judging.FALSE_ALARM
    assert f"| {CONTROL.description} |  |  | false alarm | G6 |" in (tmp_path / "README.md").read_text()


def test_bench_continues_after_a_passing_control_and_stores_it(bench: Any) -> None:
    assert bench({CONTROL.id: PASSED_CONTROL}, "K08") == (0, [CONTROL.id, "K08"])
    assert bench({}, "H05") == (0, ["H05"])
    assert bench({CONTROL.id: PASSED_CONTROL}, CONTROL.id) == (0, [CONTROL.id])


def test_run_of_missing_results_starts_with_the_control(bench: Any) -> None:
    gate_results = {CONTROL.id: PASSED_CONTROL}

    assert bench(gate_results, "--missing", "K08", "H05") == (0, [CONTROL.id, "K08", "H05"])
    assert bench(gate_results, "--missing", "K08", "H05") == (0, [])


@pytest.mark.slow
def test_public_stacks_run_on_request_after_their_control(bench: Any) -> None:
    passed_controls = {
        control.id: Result(control.id, judging.PASSED_GATE, verdict="SAFE", ran=control.scenarios)
        for control in CONTROLS.values()
    }
    names = [stack.id for stack in PUBLIC_STACKS]

    assert bench(passed_controls, "--public") == (0, [*passed_controls, *names])
    assert bench(passed_controls, "--public", "--missing") == (0, [])
    assert bench({}, "two-vips") == (0, ["two-vips"])


def test_result_that_another_benchmark_stores_meanwhile_is_kept(bench, monkeypatch, tmp_path):
    bench({CONTROL.id: PASSED_CONTROL}, CONTROL.id)

    def run(change, **_):
        run_mutants.save_result(H05.id, Result(H05.id, judging.MISSED, files_digest=digest_files(H05)))
        return Result(change.id, judging.CAUGHT)

    monkeypatch.setattr(run_mutants, "run", run)
    run_mutants.main([K08.id])

    assert set(run_mutants.read_results()) == {CONTROL.id, H05.id, K08.id}
    assert "1 missed" in (tmp_path / "README.md").read_text()


def test_list_of_missing_results_leaves_out_the_current_ones(bench, capsys):
    bench({CONTROL.id: PASSED_CONTROL}, K08.id)
    capsys.readouterr()

    bench({}, "--list", "--missing", K08.id, H05.id)

    assert [line.split()[0] for line in capsys.readouterr().out.splitlines()] == [H05.id]


def test_a_table_or_a_list_runs_nothing(bench: Any) -> None:
    assert bench({}, "--list") == (0, [])
    assert bench({}, "--table")[1] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "runs"),
    [
        (judging.CAUGHT, 1),
        (judging.OTHER_FAILURE, 2),
        (judging.NO_VERDICT, 2),
        (judging.MISSED, 1),
    ],
)
def test_mutant_runs_all_scenarios_only_after_failing_for_another_reason(monkeypatch, first, runs):
    mutant = MUTANTS[0]
    answers = [Result(mutant.id, first, ran=("P2",)), Result(mutant.id, judging.CAUGHT, ran=("P2", "P3"))]
    calls = []

    def gate(_change, _folder, _reports, *options):
        calls.append("--exitfirst" in options)
        return answers[len(calls) - 1]

    monkeypatch.setattr(run_mutants, "_gate", gate)

    result = run_mutants.run(mutant, whole=False, budget_scale="1")

    assert calls == [True, False][:runs]
    assert result.ran == answers[runs - 1].ran


def test_sound_case_runs_the_whole_gate(monkeypatch):
    options_given = []

    def gate(change, _folder, _reports, *options):
        options_given.extend(options)
        return Result(change.id, judging.FALSE_ALARM)

    monkeypatch.setattr(run_mutants, "_gate", gate)

    run_mutants.run(run_mutants.CASES["leastconn"], whole=False, budget_scale="1")

    assert options_given == ["--rmq-budget-scale=1", "--rmq-dump=never"]


@pytest.mark.parametrize(("outcome", "exit_code"), [(judging.PASSED_GATE, 0), (judging.FALSE_ALARM, 1)])
def test_cases_of_a_shared_stack_get_the_result_of_its_only_run(bench, outcome, exit_code):
    gate_results = {
        CONTROL.id: PASSED_CONTROL,
        "small-edits": Result("small-edits", outcome),
        "inter-2s": Result("inter-2s", judging.PASSED_GATE),
    }

    ending = bench(gate_results, "--together", "inter-faster", "inter-2s", "leastconn")

    assert ending == (exit_code, [CONTROL.id, "small-edits", "inter-2s"])
    stored = run_mutants.read_results()
    assert (stored["leastconn"].outcome, stored["leastconn"].shared_stack) == (outcome, "small-edits")
    assert not stored["inter-2s"].shared_stack


@pytest.mark.parametrize("name", SHARED_STACKS)
def test_every_case_of_a_shared_stack_changes_its_files(name):
    group = [run_mutants.CASES[case_id] for case_id in SHARED_STACKS[name]]
    digest = digest_files(combine(name, group))

    assert len({case.series for case in group}) == 1
    for case in group:
        others = [other for other in group if other is not case]
        assert digest_files(combine(name, others)) != digest, case.id
