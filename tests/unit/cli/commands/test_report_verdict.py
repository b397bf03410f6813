"""``rmqha report verdict`` regenerates the document of a run from its folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha import cli
from tests.support.manifests import scenario
from tests.support.run_folders import measured, old_manifest, write_run


@pytest.fixture
def reports(tmp_path: Path) -> Path:
    write_run(tmp_path, old_manifest("one"))
    write_run(tmp_path, old_manifest("two", measured(outcome="failed")))
    return tmp_path


def test_each_run_gets_its_own_document(reports: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["report", "verdict", "one", str(reports / "two"), "--reports", str(reports)]) == 0
    assert capsys.readouterr().out.splitlines() == [
        f"SAFE: {reports}/one/verdict.html",
        f"NOT SAFE: {reports}/two/verdict.html",
    ]
    assert "<title>SAFE" in (reports / "one" / "verdict.html").read_text()


def test_read_only_folder_is_not_changed(reports: Path) -> None:
    before = sorted(reports.rglob("*"))
    arguments = ["report", "verdict", str(reports / "one"), "--lang", "zh", "--into", str(reports / "signed")]
    assert cli.main(arguments) == 0
    assert "通过" in (reports / "signed" / "one.html").read_text(encoding="utf-8")
    assert sorted(set(reports.rglob("*")) - set(before)) == [reports / "signed", reports / "signed" / "one.html"]


def test_document_of_a_merge_can_be_regenerated(reports: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_run(reports, old_manifest("three", scenario("suites/test_x.py::test_more", ids=("N5",))))
    into = reports / "whole"
    assert cli.main(["report", "merge", "one", "three", "--reports", str(reports), "--into", str(into)]) == 0
    first = (into / "verdict.html").read_text()

    assert cli.main(["report", "verdict", str(into)]) == 0
    assert capsys.readouterr().out.endswith(f"SAFE: {into}/verdict.html\n")
    assert (into / "verdict.html").read_text() == first
    assert "merged from one three" in first and "rmq3 killed" in first


def test_unwritable_destination_is_reported(reports: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (reports / "file").write_text("")
    assert cli.main(["report", "verdict", str(reports / "one"), "--into", str(reports / "file" / "x")]) == 2
    assert "is a file: name another place" in capsys.readouterr().err


def test_missing_run_is_reported(reports: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["report", "verdict", "four", "--reports", str(reports)]) == 2
    assert "rmqha report verdict: got four" in capsys.readouterr().err


def test_a_folder_in_the_current_directory_needs_no_slash(reports: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(reports)
    assert cli.main(["report", "verdict", "one"]) == 0


def test_a_time_without_an_offset_is_read_as_utc(tmp_path: Path) -> None:
    folder = write_run(tmp_path, old_manifest(started="2025-01-01T00:00", finished="2025-01-01T00:07+00:00"))
    assert cli.main(["report", "verdict", str(folder)]) == 0
    assert "7 min" in (folder / "verdict.html").read_text(encoding="utf-8")
