"""Every report states the limit on clients, and G24 compares it with the agreement."""

from __future__ import annotations

import pytest

from pytest_rmqha.cli.output.json_document import describe_result
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.client_limits import write_agreement, write_limited_folder
from tests.support.inputs.small_deployments import run_in_checkout
from tests.support.reports import (
    list_missing,
)
from tests.support.session_results import assess_newest_run

WITHOUT_STACK = ("suites/general/test_client_limit.py", "suites/general/test_redundancy.py")


def run(tmp_path, maxconn, *options):
    config, line = write_limited_folder(tmp_path, maxconn)
    result = run_in_checkout(tmp_path, *WITHOUT_STACK, f"--rmq-config={config}", "--rmq-version=4.3", *options)
    return result, f"haproxy.cfg:{line}"


@pytest.mark.slow
def test_every_report_states_the_limit_without_an_agreement(tmp_path):
    result, position = run(tmp_path, 500)

    [folder] = (tmp_path / "reports").glob("*/")
    manifest = read_manifest(folder, asked_by="test")
    statement = f"500 connections with one broker down, set by {position} (maxconn 500)"
    assert result.code == 0
    assert [record.ids for record in manifest.scenarios] == [("G14",), ("G25",)]
    assert statement in " ".join(result.out.split())
    assert describe_result(assess(manifest), folder, "verify")["client_limit"] == statement
    assert statement in (folder / "verdict.html").read_text()
    assert statement in format_markdown(build_document(manifest, folder, "en")).replace("\\", "")


@pytest.mark.slow
def test_too_many_connections_are_not_safe(tmp_path):
    result, position = run(tmp_path, 500, write_agreement(tmp_path, 501))

    assert result.code == 1
    assert assess_newest_run(tmp_path / "reports").failed == ("G24",)
    assert f"Raise the limit at {position} (maxconn 500) to 1002." in result.out


@pytest.mark.slow
@pytest.mark.parametrize(("connections", "is_tight"), [(500, True), (400, False)])
def test_enough_connections_pass(tmp_path, connections, is_tight):
    result, _ = run(tmp_path, 500, write_agreement(tmp_path, connections))

    [folder] = (tmp_path / "reports").glob("*/")
    outcomes = {record.ids: record.outcome for record in read_manifest(folder, asked_by="test").scenarios}
    assert outcomes["G24",] == "passed"
    assert ("the agreement's connections leave room for only" in result.out) == is_tight


def test_plan_predicts_the_failure(tmp_path):
    result, position = run(tmp_path, 500, write_agreement(tmp_path, 1000), "--rmq-plan")

    assert list_missing(result.out, "NOT SAFE", "G24", "1,000 connections") == []
    assert f"see {position}: maxconn 500" in result.out


def test_limits_of_another_proxy_do_not_pass(tmp_path):
    options = ("--rmq-deployment=examples/howto-2016", "--rmq-version=3.10", write_agreement(tmp_path, 1000))

    result = run_in_checkout(tmp_path, *WITHOUT_STACK, *options)

    [folder] = (tmp_path / "reports").glob("*/")
    assert [record.ids for record in read_manifest(folder, asked_by="test").scenarios] == [("G14",), ("G25",)]
    assert "not known; the limits of" in result.out
