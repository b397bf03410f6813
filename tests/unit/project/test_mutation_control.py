"""The bench proves itself first: the untouched reference, asked whatever a mutant is asked, has to be green."""

from __future__ import annotations

import filecmp
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.mutation import judging, run_mutants, table
from tests.mutation.edits import EditFailed
from tests.mutation.expiry import fingerprint
from tests.mutation.harmless import CONTROL, CONTROLS, HARMLESS
from tests.mutation.judging import Result
from tests.mutation.mutant import REFERENCE, Harmless
from tests.mutation.mutants import BY_ID, MUTANTS
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.mutation.run_mutants import with_control

GREEN = Result(CONTROL.id, judging.PASSED_GATE, ran=CONTROL.scenarios, asked_of=fingerprint(CONTROL))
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


def test_the_control_is_asked_whatever_a_mutant_is_asked() -> None:
    assert set(CONTROL.scenarios) == {
        name for mutant in (*MUTANTS, *PUBLIC_STACKS) if mutant.line == "3.10" for name in mutant.scenarios
    }
    assert HARMLESS[0] is CONTROL


def test_a_mutant_of_another_line_has_that_lines_control() -> None:
    assert with_control([K08, BY_ID["R25"]], {CONTROL.id: GREEN}) == [CONTROLS["4.3"], K08, BY_ID["R25"]]


@pytest.mark.parametrize(
    ("kept", "comes"),
    [
        (None, True),
        (RED, True),
        (Result(CONTROL.id, judging.PASSED_GATE, ran=CONTROL.scenarios, asked_of="of-then"), True),
        (GREEN, False),
    ],
    ids=["never-run", "was-red", "asked-something-else-then", "was-green"],
)
def test_the_control_comes_first_until_a_green_one_is_kept(kept: Result | None, comes: bool) -> None:
    results = {CONTROL.id: kept} if kept else {}

    assert with_control([K08, H05], results) == ([CONTROL, K08, H05] if comes else [K08, H05])


def test_a_control_that_is_asked_for_is_run_again_and_first() -> None:
    assert with_control([K08, CONTROL], {CONTROL.id: GREEN}) == [CONTROL, K08]


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., tuple[int, list[str]]]:
    """``bench(results of the gate by id, *arguments)``: exit code and what was run, in a folder of its own."""
    page, results = tmp_path / "README.md", tmp_path / "results.json"
    page.write_text(f"{table.BEGIN}\n{table.END}\n")
    monkeypatch.setattr(run_mutants, "PAGE", page)
    monkeypatch.setattr(run_mutants, "RESULTS", results)

    def go(says: dict[str, Result], *arguments: str) -> tuple[int, list[str]]:
        ran: list[str] = []

        def run(change: Any, **_: Any) -> Result:
            ran.append(change.id)
            return says.get(change.id) or Result(change.id, judging.CAUGHT, asked_of=fingerprint(change))

        monkeypatch.setattr(run_mutants, "run", run)
        return run_mutants.main(arguments), ran

    return go


def test_a_bench_ends_where_the_untouched_reference_is_red(
    bench: Any, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert bench({CONTROL.id: RED}, "K08", "H05") == (1, [CONTROL.id])

    *_, last = capsys.readouterr().out.splitlines()
    assert last == "bench: the untouched reference is not green, so nothing that this bench would say can be trusted"
    assert json.loads((tmp_path / "results.json").read_text())[CONTROL.id]["outcome"] == judging.FALSE_ALARM
    assert f"| {CONTROL.what} |  | false alarm † | G6 |" in (tmp_path / "README.md").read_text()


def test_a_bench_goes_on_behind_a_green_control_and_keeps_it(bench: Any) -> None:
    assert bench({CONTROL.id: GREEN}, "K08") == (0, [CONTROL.id, "K08"])
    assert bench({}, "H05") == (0, ["H05"])
    assert bench({CONTROL.id: GREEN}, CONTROL.id) == (0, [CONTROL.id])


def test_what_is_missing_begins_with_the_control(bench: Any) -> None:
    says = {CONTROL.id: GREEN}

    assert bench(says, "--missing", "K08", "H05") == (0, [CONTROL.id, "K08", "H05"])
    assert bench(says, "--missing", "K08", "H05") == (0, [])


def test_public_stacks_are_run_when_they_are_asked_for_and_behind_the_control_of_their_line(bench: Any) -> None:
    green = {one.id: Result(one.id, judging.PASSED_GATE, asked_of=fingerprint(one)) for one in CONTROLS.values()}
    names = [stack.id for stack in PUBLIC_STACKS]

    assert bench(green, "--public") == (0, [*green, *names])
    assert bench(green, "--public", "--missing") == (0, [])
    assert bench({}, "two-vips") == (0, ["two-vips"])


def test_a_table_or_a_list_runs_nothing(bench: Any) -> None:
    assert bench({}, "--list") == (0, [])
    assert bench({}, "--table")[1] == []


@pytest.mark.parametrize(
    ("first", "runs"),
    [
        (judging.CAUGHT, 1),
        (judging.OTHER_FAILURE, 2),
        (judging.NO_VERDICT, 2),
        (judging.MISSED, 1),
    ],
)
def test_a_mutant_is_asked_everything_only_when_its_first_red_names_another_reason(monkeypatch, first, runs):
    mutant = MUTANTS[0]
    answers = [Result(mutant.id, first, ran=("P2",)), Result(mutant.id, judging.CAUGHT, ran=("P2", "P3"))]
    asked = []

    def gate(_change, _folder, _reports, *options):
        asked.append("--exitfirst" in options)
        return answers[len(asked) - 1]

    monkeypatch.setattr(run_mutants, "_gate", gate)

    result = run_mutants.run(mutant, whole=False, budget_scale="1")

    assert asked == [True, False][:runs]
    assert result.ran == answers[runs - 1].ran


def test_harmless_changes_share_a_stack_where_their_edits_allow_it(bench: Any, tmp_path: Path) -> None:
    says = {name: Result(name, judging.PASSED_GATE) for name in ("together", "inter-2s")} | {CONTROL.id: GREEN}

    assert bench(says, "--together", "inter-faster", "inter-2s", "leastconn") == (
        0,
        [CONTROL.id, "together", "inter-2s"],
    )
    assert json.loads((tmp_path / "results.json").read_text())["leastconn"]["line"] == "one of 2 changes on one stack"


def test_changes_that_are_not_green_together_run_each_by_itself(bench: Any) -> None:
    says = {CONTROL.id: GREEN, "together": RED}

    assert bench(says, "--together", "log-level", "leastconn")[1] == [CONTROL.id, "together", "log-level", "leastconn"]
