"""CI annotations point at the suspect lines in the repository that holds the configuration."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.report.locales.translator import CHINESE
from pytest_rmqha.results.verdict.untested import TEXTS
from tests.support.manifests import scenario
from tests.support.reports import (
    list_missing,
)
from tests.support.run_folders import measured, old_manifest, write_run

SILENT = (
    "BROKEN silent_client_is_noticed: a client stayed connected 80.4 s, 100% too long; heartbeat 0 s; "
    "see rmq/rabbitmq.conf:2: heartbeat = 0 (0 never notices, two to three are waited), and 2 more "
    "(measured 80.4, budget 80)"
)
ABSENT = (
    "BROKEN the_vip_is_taken_over: not at all, budget 10 s; see lb1/keepalived.conf: nothing says track_script "
    "(no check is tracked), reference/haproxy.cfg:7: retries 0"
)


def failed(name: str, *verdicts: str, error: str = "") -> dict[str, object]:
    return {**scenario(f"suites/t.py::test_{name}", "failed", ids=(name,)), "verdicts": list(verdicts), "error": error}


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A repository whose configuration is in ops/rmq; commands run somewhere in it."""
    for name in (".git/config", "ops/rmq/rabbitmq.conf", "ops/rmq/lb1/keepalived.conf", "ops/rmq/lb2/keepalived.conf"):
        (tmp_path / "repo" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "repo" / name).touch()
    monkeypatch.chdir(tmp_path / "repo" / "ops")
    return tmp_path / "repo"


def run_report(capsys: pytest.CaptureFixture[str], *words: object) -> str:
    assert cli.main(["report", *map(str, words)]) == 0
    return capsys.readouterr().out


@pytest.mark.parametrize(
    "config", ["{repo}/ops/rmq", "/builds/team/broker/ops/rmq"], ids=["here", "on another machine"]
)
def test_github_annotation_points_at_the_suspect_line(
    tmp_path: Path, checkout: Path, capsys: pytest.CaptureFixture[str], config: str
) -> None:
    manifest = old_manifest(
        "one", failed("G2", SILENT), failed("G7", ABSENT), settings={"config": config.format(repo=checkout)}
    )

    silent, absent, untested = run_report(capsys, "annotations", write_run(tmp_path, manifest)).splitlines()

    assert silent.startswith("::error file=ops/rmq/rabbitmq.conf,line=2,title=G2 ")
    assert list_missing(silent, "a client stayed connected 80.4 s, 100%25 too long", "heartbeat = 0") == []
    assert absent.startswith("::error file=ops/rmq/lb1/keepalived.conf,line=1,title=G7 ")
    assert "nothing says track_script" in absent
    assert untested.startswith("::notice ")


def test_shared_suspect_line_is_shown_once_and_failures_come_first(
    tmp_path: Path, checkout: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    lost = scenario("suites/t.py::test_n2", "harness", ids=("N2",)) | {
        "verdicts": [],
        "error": "ToolFailed: no, engine: x",
    }
    failing = (lost, failed("V1", SILENT.replace("80.4 s", "never")), failed("G2", SILENT))
    out = run_report(
        capsys, "annotations", write_run(tmp_path, old_manifest("one", *failing, settings={"config": "/x/ops/rmq"}))
    )

    first, second, _untested = out.splitlines()
    assert first.startswith("::error file=ops/rmq/rabbitmq.conf,line=2,")
    assert list_missing(first, "G2", "V1", "a client stayed connected 80.4 s", "a client stayed connected never") == []
    assert second.startswith("::warning title=N2 ")
    assert second.endswith("::no, engine: x")


def test_gitlab_gets_a_code_quality_report(tmp_path: Path, checkout: Path, capsys: pytest.CaptureFixture[str]) -> None:
    failing = (failed("G2", SILENT), failed("N1", error="InvariantNotUpheld: BROKEN x: 3 messages were lost"))
    folder = write_run(tmp_path, old_manifest("one", *failing, settings={"config": "/x/ops/rmq"}))

    issues = json.loads(run_report(capsys, "annotations", folder, "--format=gitlab"))

    places = [(issue["location"]["path"], issue["location"]["lines"]["begin"], issue["severity"]) for issue in issues]
    assert places == [("ops/rmq/rabbitmq.conf", 2, "critical"), ("ops/rmq", 1, "critical"), ("ops/rmq", 1, "info")]
    assert all({"description", "check_name", "fingerprint"} <= issue.keys() for issue in issues)
    assert len({issue["fingerprint"] for issue in issues}) == 3


def test_passing_run_shows_only_what_was_not_tested(
    tmp_path: Path, checkout: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = write_run(tmp_path, old_manifest("one"))
    [notice] = run_report(capsys, "annotations", folder).splitlines()
    [issue] = json.loads(run_report(capsys, "annotations", folder, "--format=gitlab"))

    assert notice.startswith("::notice ") and TEXTS["servers"] in notice
    assert issue["severity"] == "info" and TEXTS["servers"] in issue["description"]


def test_summary_shows_the_result_the_causes_and_the_change(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    lines = ["-default_pass = 0ldS3cret", "+heartbeat = 0", "+# ```"]
    change = {"name": "rabbitmq.conf", "members": ["rmq1", "rmq2"], "what": "changed", "lines": lines, "note": ""}
    manifest = old_manifest(
        "one", failed("G2", SILENT.replace("a client", "a <b>|client")), measured(), config_changes=[change]
    )

    out = run_report(capsys, "summary", write_run(tmp_path, manifest))

    assert "NOT SAFE" in out.splitlines()[0]
    assert "a \\<b\\>\\|client stayed connected" in out
    assert list_missing(out, "rabbitmq.conf:2", "rmq1 rmq2") == []
    assert "````diff\n-default_pass = ***\n+heartbeat = 0\n" in out
    assert "S3cret" not in out


def test_summary_names_imported_definitions_without_a_host(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    change = {"name": "export.json", "members": ["imported"], "what": "changed", "lines": ["+{}"], "note": ""}
    manifest = old_manifest("one", measured(), config_changes=[change])

    assert "<summary>export.json</summary>" in run_report(capsys, "summary", write_run(tmp_path, manifest))


def test_summary_has_the_language_that_is_asked_for(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    out = run_report(capsys, "summary", write_run(tmp_path, old_manifest("one")), "--lang=zh")

    assert CHINESE("verdict_safe") in out.splitlines()[0]


def test_the_summary_of_a_run_with_altered_evidence_is_not_safe(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = write_run(tmp_path, old_manifest("one"))
    (folder / "timeline.jsonl").unlink()

    out = run_report(capsys, "summary", folder)

    assert list_missing(out, "INCOMPLETE", "timeline.jsonl") == []
    assert "SAFE" not in out


def test_an_unknown_language_of_a_run_falls_back_to_english(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    folder = write_run(tmp_path, old_manifest("one", settings={"lang": "fr"}))

    assert run_report(capsys, "summary", folder) == run_report(capsys, "summary", folder, "--lang=en")
