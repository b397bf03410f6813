"""With ``--rmq-affected``, a run leaves out what cannot show the change. It says so, and is never SAFE."""

from __future__ import annotations

import json

import pytest

from pytest_rmqha import cli
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.known.entries import Standing
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.support.inputs.small_deployments import write_files
from tests.support.session_results import list_planned_ids

pytestmark = pytest.mark.slow

OWN_SCENARIOS = f"""
{REQUIRE_NO_PROMISES}

@pytest.mark.rmq_scenario("G25")
def test_files(): holds()

@pytest.mark.rmq_scenario("G1")
def test_idle(): holds()

@pytest.mark.rmq_scenario("V4")
def test_haproxy(): broken()
"""
SCENARIOS = f"""
from pathlib import Path
from pytest_rmqha.plan.selection import affected
affected.suites_folder = Path.cwd  # as if they were shipped
{OWN_SCENARIOS}"""
AGREEMENT = """
known_failures:
  - made_for: {brokers: 3}
  - cause: V4
    owner: ops
    reason: planned
    expires: 2999-01-01
    effects:
      - {scenario: V4, check: nothing_confirmed_is_lost}
"""
OPTIONS = ("--rmq-config=new", "--rmq-config-base=old", "--rmq-affected", "--rmq-seed=1", "--rmq-version=4.3")
LEFT_OUT = "These scenarios cannot tell the new files from the deployed ones, and are left out: G1 V4."


@pytest.fixture(autouse=True)
def change_of_logging(pytester):
    write_files(pytester.path / "old", {"conf.d/20-log.conf": "log.console.level = info\n"})
    write_files(pytester.path / "new", {"conf.d/20-log.conf": "log.console.level = notice\n"})


def read_manifests(pytester):
    files = sorted(pytester.path.glob("reports/*/manifest.json"))
    return [Manifest.model_validate(json.loads(file.read_text())) for file in files]


def test_run_passes_as_no_worse_and_leaves_the_known_failure_alone(session, pytester, capsys):
    (pytester.path / "agreement.yaml").write_text(AGREEMENT)

    result = session(SCENARIOS, *OPTIONS, "--rmq-fail-on-new", "--rmq-agreement=agreement.yaml")

    [manifest] = read_manifests(pytester)
    assessment = assess(manifest)
    assert (result.ret, assessment.exit_code, assessment.verdict) == (0, 0, RunVerdict.INCOMPLETE)
    assert [item.standing for item in assessment.known_failures if item.entry] == [Standing.UNCHECKED]
    assert LEFT_OUT in result.stdout.str()
    folder = pytester.path / "reports" / manifest.run
    assert LEFT_OUT in (folder / "verdict.html").read_text(encoding="utf-8")
    capsys.readouterr()
    cli.main(["report", "summary", str(folder)])
    assert f"The change concerns only logging and monitoring. {LEFT_OUT}" in capsys.readouterr().out


def test_run_does_not_pass_without_fail_on_new(session, pytester):
    result = session(SCENARIOS, *OPTIONS)

    [manifest] = read_manifests(pytester)
    assert (result.ret, assess(manifest).exit_code) == (1, 3)


def test_more_shards_than_experiments_pass_and_so_does_their_merge(session, pytester):
    results = [session(SCENARIOS, *OPTIONS, "--rmq-fail-on-new", f"--rmq-shard={index}/2") for index in (1, 2)]

    shards = read_manifests(pytester)
    merged = assess(merge(shards, "merged"))
    assert [result.ret for result in results] == [assess(shard).exit_code for shard in shards] == [0, 0]
    assert (merged.exit_code, merged.verdict) == (0, RunVerdict.INCOMPLETE)


def test_merge_fails_for_a_new_failure_and_does_not_pass_without_its_shard(session, pytester):
    for side, interval in (("old", 30), ("new", 20)):
        write_files(pytester.path / side, {"conf.d/30-clients.conf": f"heartbeat = {interval}\n"})
    scenarios = SCENARIOS.replace("test_idle(): holds()", "test_idle(): broken()")
    for index in (1, 2):
        session(scenarios, *OPTIONS, "--rmq-fail-on-new", f"--rmq-shard={index}/2")

    passed, failed = sorted(read_manifests(pytester), key=lambda shard: assess(shard).exit_code)

    assert failed.selection.left_out == ("V4",)
    assert assess(merge([passed, failed], "merged")).exit_code == 1
    assert assess(merge([passed], "merged")).exit_code == 3


def test_merge_refuses_shards_with_different_selections(session, pytester):
    session(SCENARIOS, *OPTIONS, "--rmq-shard=1/2")
    write_files(pytester.path / "old", {"conf.d/20-log.conf": "heartbeat = 30\n"})
    session(SCENARIOS, *OPTIONS, "--rmq-shard=2/2")

    with pytest.raises(UserInputError, match="the selection is the profile without"):
        merge(read_manifests(pytester), "merged")


def test_setting_that_cannot_be_placed_selects_everything(session, pytester):
    write_files(pytester.path / "new", {"conf.d/30-raft.conf": "raft.wal_max_size_bytes = 64000000\n"})

    result = session(SCENARIOS, *OPTIONS, "--rmq-plan", "-v")

    assert sorted(list_planned_ids(result)) == ["G1", "G25", "V4"]
    result.stdout.fnmatch_lines(["Nothing is left out. The change concerns a setting of RabbitMQ that may affect *"])


def test_own_test_with_a_shipped_id_is_never_left_out(session):
    result = session(OWN_SCENARIOS, *OPTIONS, "--rmq-plan", "-v")
    assert sorted(list_planned_ids(result)) == ["G1", "G25", "V4"]


def test_option_needs_the_deployed_files(session):
    result = session(SCENARIOS, "--rmq-config=new", "--rmq-affected")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert "add --rmq-config-base=DIR" in result.stderr.str()
