"""``--rmq-rollout``: when its scenarios are selected, and how the runbook is reported."""

from __future__ import annotations

import json

import pytest

from tests.support.inputs.small_deployments import DEPLOYED, write_files
from tests.support.manifests import validate
from tests.support.session_results import list_planned_ids
from tests.support.session_scenarios import ROLLOUT_SCENARIOS

FOLDERS = ("--rmq-config=theirs", "--rmq-config-base=deployed")


@pytest.fixture(autouse=True)
def folders(pytester):
    write_files(pytester.path / "deployed", DEPLOYED)
    write_files(pytester.path / "theirs", {**DEPLOYED, "haproxy.cfg": "defaults\n  timeout client 2h\n"})


@pytest.mark.slow
def test_rollout_runs_last_and_only_on_request(session):
    assert list_planned_ids(session(ROLLOUT_SCENARIOS, *FOLDERS, "--rmq-plan", "-v", "--rmq-rollout")) == ["G11", "R7"]
    assert list_planned_ids(session(ROLLOUT_SCENARIOS, *FOLDERS, "--rmq-plan", "-v")) == ["G11"]


def test_rollout_is_deselected_without_a_change(session):
    result = session(ROLLOUT_SCENARIOS, "--rmq-config=deployed", FOLDERS[1], "--rmq-rollout", "--rmq-plan", "-v")

    result.stdout.fnmatch_lines(["*R7*the tested files equal the deployed ones*"])


def test_plan_says_that_the_stack_does_not_suit_a_rollout(session, pytester):
    (pytester.path / "conftest.py").unlink()  # it supplies a topology

    result = session(ROLLOUT_SCENARIOS, *FOLDERS, "--rmq-topology=2disc1ram", "--rmq-rollout", "--rmq-plan")

    result.stdout.fnmatch_lines(["condition: the rollout is not tested, because it requires *"])


def test_rollout_needs_the_deployed_files(session):
    result = session(ROLLOUT_SCENARIOS, FOLDERS[0], "--rmq-rollout")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["*--rmq-rollout: got no --rmq-config-base*add --rmq-config-base=DIR*"])


def test_the_steps_are_in_the_summary_the_manifest_and_the_document(session, pytester):
    result = session(ROLLOUT_SCENARIOS, *FOLDERS, "--rmq-rollout")

    result.stdout.fnmatch_lines(["steps of R7 * outage * dropped*", "1. reload HAProxy on <lb2> * 1.5 s * 3*"])
    (path,) = pytester.path.glob("reports/2*/manifest.json")
    validate(json.loads(path.read_text()))
    page = path.with_name("verdict.html").read_text()
    assert "1. reload HAProxy on &lt;lb2&gt;" in page
    assert "<pre>systemctl reload haproxy</pre>" in page


@pytest.mark.slow
def test_a_run_is_not_resumed_from_other_deployed_files(session, pytester):
    session(ROLLOUT_SCENARIOS, *FOLDERS, "--rmq-rollout")
    (run,) = pytester.path.glob("reports/2*")
    write_files(pytester.path / "deployed", {"haproxy.cfg": "defaults\n  timeout client 3h\n"})

    result = session(ROLLOUT_SCENARIOS, *FOLDERS, "--rmq-rollout", f"--rmq-resume={run.name}")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["*--rmq-resume*configuration*"])
