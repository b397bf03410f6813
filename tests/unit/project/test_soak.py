"""Soak runs: the line of a run, the summary of many, and a run that is cut short."""

from __future__ import annotations

import json
import signal
import sys
from pathlib import Path
from threading import Timer
from typing import Any

import pytest

from pytest_rmqha.results.verdict.assessment import RunVerdict
from scripts import soak
from scripts.soak_record import SoakRun, append, find_last_error, next_number, read_outcomes, summarise
from tests.support.manifests import NOT_CHOSEN, manifest, scenario
from tests.support.waits import WAIT_TIMEOUT, time_out_first_wait, wait_until


def run(number: int, exit_status: int = 0, **fields: Any) -> SoakRun:
    known: dict[str, Any] = {"outcomes": {"N1": "passed"}, "seconds": 500.0 + number, "commit": "abc", "dirty": False}
    known["verdict"] = RunVerdict.NOT_SAFE if exit_status else RunVerdict.SAFE
    return SoakRun(
        number,
        "2025-01-01T00:00:00+00:00",
        seed=number,
        profile="gate",
        exit_status=exit_status,
        folder=f"reports/soak/{number}",
        **{**known, **fields},
    )


def make_failed_run(
    number: int, name: str = "V1", outcome: str = "failed", error: str = "InvariantNotUpheld: 3 lost"
) -> SoakRun:
    return run(number, 1, outcomes={"N1": "passed", name: outcome}, errors={name: error})


# one run


def test_the_outcomes_of_a_manifest_are_the_worst_of_each_id() -> None:
    broken = {**scenario("t.py::b", "failed", ids=("N1", "V11")), "error": "InvariantNotUpheld: lost"}
    stored = manifest("a", scenario("t.py::a"), broken, scenario("t.py::c", ids=("K1",)))

    outcomes, errors = read_outcomes(stored)

    assert outcomes == {"N1": "failed", "V11": "failed", "K1": "passed"}
    assert errors == {"N1": "InvariantNotUpheld: lost", "V11": "InvariantNotUpheld: lost"}


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("ERROR: --rmq-version: got 3.9\n\nbye\n", "ERROR: --rmq-version: got 3.9"),
        ("a\nb\n\n", "b"),
        ("", "no output"),
        ("x" * 1000, "x" * 300),
    ],
)
def test_error_of_a_run_without_a_manifest_comes_from_its_output(output: str, expected: str) -> None:
    assert find_last_error(output) == expected


def test_existing_results_are_never_overwritten(tmp_path: Path) -> None:
    assert next_number(tmp_path / "none") == 1
    for name in ("1", "9", "10", "notes"):
        (tmp_path / name).mkdir()
    assert next_number(tmp_path) == 11


def test_each_run_is_stored_as_one_line(tmp_path: Path) -> None:
    file = tmp_path / "reports" / "soak.jsonl"
    append(file, run(1))
    append(file, make_failed_run(2))

    lines = [json.loads(line) for line in file.read_text().splitlines()]
    assert [line["number"] for line in lines] == [1, 2]
    assert lines[1]["outcomes"]["V1"] == "failed"
    assert {"commit", "dirty", "seed", "seconds", "exit_status", "folder"} <= lines[0].keys()


@pytest.mark.parametrize(
    ("soak_run", "expected"),
    [
        (run(1), "run 1 passed after 501 s, seed 1"),
        (make_failed_run(2), "run 2 failed after 502 s, seed 2: V1"),
        (run(3, 4, outcomes={}, error="ERROR: docker: not found"), "run 3 failed after 503 s, seed 3: ERROR: docker*"),
        (run(4, 2, cut_short=True), "run 4 cut short after 504 s, seed 4"),
    ],
)
def test_terminal_line_describes_the_run(soak_run: SoakRun, expected: str) -> None:
    assert soak_run.describe().startswith(expected.rstrip("*"))


# several runs


def test_summary_names_each_failed_scenario_with_its_first_error() -> None:
    late = make_failed_run(4, "V1", "undecided", "NoVerdict: nobody there")
    lines = summarise([run(1), make_failed_run(2), make_failed_run(3, "N2", error="InvariantNotUpheld: slow"), late])

    assert lines[0] == "soak: 4 runs, 1 passed, 3 failed"
    assert lines[1] == "soak: median 502 s per run (501 to 504 s)"
    assert lines[2:] == [
        "V1   failed, undecided in 2 of 2 (runs 2 4)",
        "       InvariantNotUpheld: 3 lost",
        "N2   failed in 1 of 1 (runs 3)",
        "       InvariantNotUpheld: slow",
    ]


def test_interrupted_run_has_neither_passed_nor_failed() -> None:
    lines = summarise([run(1), run(2, 2, cut_short=True, outcomes={"N1": "harness"})])
    assert lines == ["soak: 2 runs, 1 passed, 0 failed, 1 cut short", "soak: median 501 s per run (501 to 501 s)"]


def test_failed_run_without_a_failed_scenario_is_listed_separately() -> None:
    lines = summarise([run(1, 4, outcomes={}, error="ERROR: no images")])
    assert lines[-1] == "run 1 failed outside the scenarios: exit status 4, ERROR: no images"


def test_runs_of_different_revisions_are_not_one_series() -> None:
    lines = summarise([run(1), run(2, dirty=True)])
    assert "soak: the runs used different revisions: abc, abc with uncommitted changes" in lines


def test_summary_reports_that_nothing_ran() -> None:
    assert summarise([]) == ["soak: 0 runs, 0 passed, 0 failed"]


# processes

# The sleeps are short, because Python does not interrupt one for a signal that arrived just before it.
SLEEPS = """
import sys, time
try:
    print("up", flush=True)
    for _ in range(600):
        time.sleep(0.1)
except KeyboardInterrupt:
    sys.exit(2)
"""


def is_up(place: Path) -> bool:
    return (place / "output.txt").exists() and "up" in (place / "output.txt").read_text()


def test_a_run_ends_with_its_own_exit_status(tmp_path: Path) -> None:
    output = tmp_path / "output.txt"
    ended = soak.run_for([sys.executable, "-c", "print('hello'); raise SystemExit(3)"], output, WAIT_TIMEOUT)

    assert ended == (3, False, False)
    assert output.read_text() == "hello\n"


def test_time_limit_interrupts_the_run_and_lets_it_tear_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    time_out_first_wait(monkeypatch, lambda: is_up(tmp_path))
    ended = soak.run_for([sys.executable, "-c", SLEEPS], tmp_path / "output.txt", 1.5)
    assert ended == (2, True, False)


def test_interrupt_is_forwarded_once_and_ends_the_soak(tmp_path: Path) -> None:
    def interrupt() -> None:
        wait_until(lambda: is_up(tmp_path), "the run to be up")
        signal.raise_signal(signal.SIGTERM)

    timer = Timer(0, interrupt)
    with soak.interrupts():
        timer.start()
        ended = soak.run_for([sys.executable, "-c", SLEEPS], tmp_path / "output.txt", WAIT_TIMEOUT)

    timer.join()
    assert ended == (2, True, True)


def test_soak_records_each_run_and_continues_after_a_failure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[tuple[int, Path]] = []

    def command(suites: str, profile: str, seed: int, folder: Path) -> list[str]:
        calls.append((seed, folder))
        return [sys.executable, "-c", "raise SystemExit('ERROR: red')"]

    monkeypatch.setattr(soak, "command", command)
    runs = soak.soak(3, "suites/", "gate", None, tmp_path)

    assert [soak_run.number for soak_run in runs] == [1, 2, 3]
    assert all(soak_run.has_failed and soak_run.error == "ERROR: red" for soak_run in runs)
    assert len({seed for seed, _ in calls}) == 3
    assert [folder for _, folder in calls] == [tmp_path / "soak" / str(n) for n in (1, 2, 3)]
    assert len((tmp_path / "soak.jsonl").read_text().splitlines()) == 3


DESELECTED_PROMISE = {"ids": ["N2"], "nodeid": "t.py::b", "kind": "promise", "reason": NOT_CHOSEN}
NARROWED_RUN = manifest("a", scenario("t.py::a"), promises=["N1", "N2"], left_out=[DESELECTED_PROMISE])


@pytest.mark.parametrize(
    ("stored", "has_failed", "error"),
    [
        (manifest("a", scenario("t.py::a"), promises=["N1"]), False, ""),
        (NARROWED_RUN, True, "the verdict is INCOMPLETE"),
        (None, True, "no manifest was written"),
    ],
    ids=["complete", "narrowed", "without a manifest"],
)
def test_run_that_exits_with_zero_is_judged_by_its_verdict(tmp_path, monkeypatch, stored, has_failed, error):
    def command(suites, profile, seed, folder):
        if stored is not None:
            (folder / "a").mkdir()
            (folder / "a" / "manifest.json").write_text(json.dumps(stored))
        return [sys.executable, "-c", ""]

    monkeypatch.setattr(soak, "command", command)

    (soak_run,) = soak.soak(1, "suites/", "gate", None, tmp_path)

    assert (soak_run.exit_status, soak_run.has_failed, soak_run.error) == (0, has_failed, error)


def test_no_run_begins_after_the_time_limit(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert soak.soak(3, "suites/", "gate", 0, tmp_path) == []
    assert "time limit of 0 minutes has been reached" in capsys.readouterr().out


def test_the_command_names_profile_seed_and_folder(tmp_path: Path) -> None:
    command = " ".join(soak.command("suites/", "nightly", 7, tmp_path))
    assert "-m pytest suites/ --rmq-profile=nightly --rmq-seed=7" in command
    assert f"--rmq-reports={tmp_path} --junitxml={tmp_path / 'junit.xml'}" in command
