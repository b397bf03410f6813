"""The matrix of promises by release series: its table, its page and the runs of ``make matrix``."""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha import cli
from pytest_rmqha.model.releases.series import Series
from scripts import matrix as series
from tests.support.html_pages import FETCHING_TAGS, HOSTILE_TEXT, ParsedPage
from tests.support.manifests import left_out, scenario
from tests.support.run_folders import measured, old_manifest, write_run

NO_MIRRORS = "line 4.3 has no mirrored queues, lines 3.8 to 3.13 have"
NIGHTLY = "profile gate has it not, nightly has"


def make_series_manifest(name: str, version: str, *scenarios: dict[str, Any], **fields: Any) -> dict[str, Any]:
    settings = {"version": version, **fields.pop("settings", {})}
    return old_manifest(name, *scenarios, settings=settings, **fields)


def shard(index: int, *scenarios: dict[str, Any]) -> dict[str, Any]:
    return old_manifest(f"part{index}", *scenarios, shard={"index": index, "count": 2, "of": "x"}, left_out=[])


def matrix(capsys: pytest.CaptureFixture[str], reports: Path, *names: str) -> tuple[int, list[str]]:
    code = cli.main(["report", "matrix", *names, "--reports", str(reports)])
    return code, capsys.readouterr().out.splitlines()


@pytest.fixture
def lines(tmp_path: Path) -> Path:
    """Three series: one passed, one has a failed and an undecided promise, and one ended early."""
    write_run(
        tmp_path,
        make_series_manifest("new", "4.3", measured(("V1",)), left_out=[left_out("t::n1", NO_MIRRORS, ("N1",))]),
    )
    failing = measured(outcome="failed", verdicts=["BROKEN order_is_kept: 3 messages out of order; see a.conf:1: x"])
    open_ = scenario("t::v1", "undecided", ids=("V1",))
    write_run(tmp_path, make_series_manifest("middle", "4.0", failing, open_, settings={"store": "khepri"}))
    write_run(tmp_path, make_series_manifest("old", "3.10", measured(), scenario("t::v1", ids=("V1",))))
    return tmp_path


def test_terminal_shows_a_row_per_promise_and_a_reason_per_failure(
    lines: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, output = matrix(capsys, lines, "new", "middle", "old")

    cells = {row[:3].strip(): re.split(r" {2,}", row[56:].strip()) for row in output[: output.index("")]}
    assert output[0].split() == ["3.10", "4.0", "khepri", "4.3"]
    assert output[1].split() == ["SAFE", "NOT", "SAFE", "SAFE"]
    assert cells["N1"] == ["passed", "FAILED", "not run"]
    assert cells["V1"] == ["passed", "undecided", "passed"]
    assert "4.0 khepri: FAILED: N1: 3 messages out of order" in output
    assert f"4.3: not run: N1: {NO_MIRRORS}" in output
    assert output[output.index("not run on any series:") + 1] == "  requires --rmq-profile=nightly: N3"
    assert (code, output[-1]) == (1, "matrix: not passed: 4.0 khepri")


def test_matrix_passes_if_every_series_passes(lines: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, output = matrix(capsys, lines, "old", "new")
    assert (code, output[-2:]) == (0, [f"page: {lines}/matrix.html", "matrix: all passed"])


def test_an_incomplete_run_is_not_reported_as_passed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_run(tmp_path, old_manifest("part", promises=["N1", "V4"]))
    code, output = matrix(capsys, tmp_path, "part")
    assert (code, output[-1]) == (3, "matrix: nothing failed, but incomplete: 3.10")


def test_each_cell_leads_to_the_document_of_its_run(lines: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Documents are generated for runs that have none."""
    matrix(capsys, lines, "new", "middle", "old")
    page = ParsedPage((lines / "matrix.html").read_text(encoding="utf-8"))

    links = [value for name, value in page.attributes if name == "href" and value]
    assert {"./old/verdict.html#N1", "./middle/verdict.html#N1", "./new/verdict.html"} <= set(links)
    for link in links:
        file, _, anchor = link.partition("#")
        document = ParsedPage((lines / file).read_text(encoding="utf-8"))
        assert not anchor or ("id", anchor) in document.attributes, link
    assert not FETCHING_TAGS & set(page.tags)


def test_user_text_is_escaped(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    failing = {**scenario("t::x1", "failed", ids=("X1",)), "error": f"{HOSTILE_TEXT} default_pass = Sup3r"}
    folder = write_run(tmp_path, old_manifest('a:b#"?%<i>', failing, own_scenarios={"X1": HOSTILE_TEXT}))

    matrix(capsys, tmp_path, str(folder))

    markup = (tmp_path / "matrix.html").read_text(encoding="utf-8")
    page = ParsedPage(markup)
    assert "<script>alert(\"q\")</script> & 'x' {ids}" in page.text
    assert not FETCHING_TAGS & set(page.tags) and "i" not in page.tags
    assert "Sup3r" not in markup
    assert ("href", './a:b%23"%3F%25<i>/verdict.html#X1') in page.attributes


def test_the_shards_of_a_run_are_one_column(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_run(tmp_path, shard(1, measured()))
    write_run(tmp_path, shard(2, scenario("t::v1", "failed", ids=("V1",))))

    code, output = matrix(capsys, tmp_path, "part1", "part2")

    assert (code, output[0].split()) == (1, ["3.10"])
    page = ParsedPage((tmp_path / "matrix.html").read_text(encoding="utf-8"))
    assert ("href", "./part2/verdict.html#V1") in page.attributes, "the shard that has seen it"
    assert ("href", "./part1/verdict.html#N1") in page.attributes


def test_missing_shard_fails_the_matrix(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_run(tmp_path, shard(1, measured()))
    code, output = matrix(capsys, tmp_path, "part1")
    assert (code, output[1].split(), output[-1]) == (3, ["INCOMPLETE"], "matrix: nothing failed, but incomplete: 3.10")


def test_two_runs_of_one_series_are_distinguished(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("one", "two"):
        write_run(tmp_path, old_manifest(name))
    assert matrix(capsys, tmp_path, "one", "two")[1][0].split() == ["3.10", "one", "3.10", "two"]


def test_bad_input_is_reported_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_run(tmp_path, old_manifest("one"))
    write_run(tmp_path, {**shard(1), "seed": 7, "settings": old_manifest(settings={"seed": 7})["settings"]})
    write_run(tmp_path, shard(2))
    for arguments, expected in (
        (["one", "one"], f"rmqha report matrix: got {tmp_path}/one twice; expected each run once. To do: "),
        (["one", "none"], "rmqha report matrix: got none; expected the name of a run"),
        (["part1", "part2"], "rmqha report merge: got seed is 7 in part1 and 5 in part2"),
        (["one", "--into", str(tmp_path / "one/manifest.json/x")], "the matrix page: got "),
    ):
        assert cli.main(["report", "matrix", *arguments, "--reports", str(tmp_path)]) == 2
        output = capsys.readouterr()
        assert output.err.startswith(f"rmqha: {expected}")
        assert (output.out, output.err.count("\n")) == ("", 1)


# running the matrix

WRITE_RUN_SCRIPT = """
import sys
from pathlib import Path
from tests.support.run_folders import write_run, measured, old_manifest
_, line, outcome, folder = sys.argv
write_run(Path(folder), old_manifest("run" + line, measured(outcome=outcome), settings={"version": line}))
raise SystemExit(outcome != "passed")
"""


@pytest.mark.slow
def test_matrix_continues_after_a_failure_and_shows_a_series_without_a_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def commands(line: Series, folder: Path, arguments: Sequence[str]) -> list[list[str]]:
        assert arguments == ["--rmq-profile=gate", "--rmq-deadline=9"]
        if line.name == "4.0":
            return [[sys.executable, "-c", "raise SystemExit('ERROR: no image')"], ["never", "reached"]]
        outcome = "failed" if line.name == "3.8" else "passed"
        return [[sys.executable, "-c", WRITE_RUN_SCRIPT, line.name, outcome, str(folder)]]

    monkeypatch.setattr(series, "commands", commands)
    code = series.main(["3.8", "4.0:khepri", "4.3", "--rmq-deadline=9", "--reports", str(tmp_path)])

    output = capsys.readouterr().out.splitlines()
    table = [line.split() for line in output if line.startswith((" " * 5, "N1"))]
    assert table[0] == ["3.8", "4.0", "khepri", "4.3"]
    assert table[1] == ["NOT", "SAFE", "no", "run", "SAFE"]
    assert table[2][-3:] == ["FAILED", "undecided", "passed"]
    assert "4.0 khepri: no run: ERROR: no image" in output
    assert (code, output[-1]) == (1, "matrix: not passed: 3.8, 4.0 khepri")
    page = ParsedPage((tmp_path / "matrix.html").read_text(encoding="utf-8"))
    assert ("href", "./matrix/3.8/run3.8/verdict.html#N1") in page.attributes
    assert "No run" in page.text and "ERROR: no image" in page.text


@pytest.mark.slow
def test_failing_exit_code_outranks_a_passing_manifest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    late = f"{WRITE_RUN_SCRIPT}\nraise SystemExit('ERROR: the stack is still there')".replace(
        "raise SystemExit(outcome", "(outcome"
    )
    monkeypatch.setattr(
        series, "commands", lambda line, folder, _: [[sys.executable, "-c", late, line.name, "passed", str(folder)]]
    )
    assert series.main(["3.10", "--reports", str(tmp_path)]) == 1
    assert "matrix: 3.10 did not pass: ERROR: the stack is still there" in capsys.readouterr().out


def test_interrupt_stops_the_matrix_and_keeps_the_results_so_far(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def run_for(_command: list[str], output: Path, _longest: float) -> tuple[int, bool, bool]:
        write_run(output.parent, make_series_manifest("cut", "3.8", measured(), exit_status=2, not_reached=["t::v1"]))
        output.write_text("!!! KeyboardInterrupt !!!")
        return 2, True, True

    monkeypatch.setattr(series, "run_for", run_for)
    monkeypatch.setattr(series, "commands", lambda *_: [["pytest"]])
    assert series.main(["3.8", "3.10", "--reports", str(tmp_path)]) == 1
    printed_lines = capsys.readouterr().out.splitlines()
    assert "3.10: no run: interrupted before it started" in printed_lines
    assert printed_lines[-1] == "matrix: not passed: 3.10"


def test_each_series_gets_its_images_and_its_store() -> None:
    images, run = series.commands(series.parse_series("4.0:khepri"), Path("/r"), ["--rmq-profile=gate"])
    assert images[-3:] == ["images", "build", "--version=4.0"]
    assert run[-5:] == ["suites/", "--rmq-version=4.0", "--rmq-store=khepri", "--rmq-reports=/r", "--rmq-profile=gate"]
    assert not [word for word in series.commands(Series("3.10"), Path("/r"), [])[1] if "store" in word]


def test_unknown_series_is_reported_before_anything_runs(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        series.main(["3.10", "3.7"])
    assert ended.value.code == 2
    assert "RabbitMQ version: got 3.7; expected one of the release series 3.8" in capsys.readouterr().err
