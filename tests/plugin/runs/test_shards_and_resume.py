"""Sharded runs, resumed runs, and their merge."""

from __future__ import annotations

import json
import os

import pytest

from pytest_rmqha.results.verdict.open_items import OpenReason
from tests.plugin.bad_input import machine
from tests.plugin.conftest import Session, in_session
from tests.support.doubles import fake_backend
from tests.support.manifests import manifest, scenario
from tests.support.session_results import (
    assess_newest_run,
    list_manifests,
    list_passed_letters,
    read_newest_manifest,
    read_results,
)
from tests.support.session_scenarios import LETTERED_SCENARIOS, SCENARIOS_WITH_ENDINGS


@pytest.mark.slow
def test_shards_partition_the_tests_and_keep_an_experiment_together(
    session: Session, pytester: pytest.Pytester
) -> None:
    parts = [
        list_passed_letters(session(LETTERED_SCENARIOS, "-v", f"--rmq-shard={n}/3", "--rmq-seed=1")) for n in (1, 2, 3)
    ]

    assert sorted(map(sorted, parts)) == [["a", "d"], ["b"], ["c"]]
    shards = [json.loads(path.read_text())["shard"] for path in list_manifests(pytester)]
    assert sorted(shard["index"] for shard in shards) == [1, 2, 3]
    assert len({(shard["count"], shard["of"]) for shard in shards}) == 1

    runs = [str(path.parent) for path in list_manifests(pytester)]
    merged = machine.run("rmqha", ["report", "merge", *runs, "--into", "whole"], pytester.path, os.environ)
    assert merged.code == 3
    assert read_results(pytester.path) == dict.fromkeys(("N1", "N2", "N3", "K1"), "passed")
    assert [item.why for item in assess_newest_run(pytester.path).open] == [OpenReason.NOT_COLLECTED]


def test_measured_durations_do_not_change_the_shards(session: Session, pytester: pytest.Pytester) -> None:
    """Another machine would have other measurements, or none."""

    def list_other_shards() -> list[str]:
        result = session(LETTERED_SCENARIOS, "--rmq-shard=1/3", "--rmq-plan", "-v", "--rmq-seed=1")
        return [line for line in result.outlines if "belongs to shard" in line]

    before = list_other_shards()
    assert len(before) == 2

    earlier_run = pytester.path / "reports" / "slow"
    earlier_run.mkdir(parents=True)
    slow = manifest("slow", scenario("test_scenarios.py::test_b", seconds=900))
    (earlier_run / "manifest.json").write_text(json.dumps(slow))

    assert list_other_shards() == before


def test_more_shards_than_experiments_are_refused(session: Session) -> None:
    result = session(LETTERED_SCENARIOS, "--rmq-shard=1/4")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --rmq-shard: got 1/4; expected at most 3 shards*use fewer shards*"])


def test_invalid_shard_is_refused(session: Session) -> None:
    result = session(LETTERED_SCENARIOS, "--rmq-shard=3/2")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --rmq-shard: got 3/2; expected I/N*"])


def resume_newest(pytester: pytest.Pytester) -> str:
    """Return the option that resumes the newest run."""
    run = read_newest_manifest(pytester)["run"]
    return f"--rmq-resume={run}"


@pytest.fixture
def run_scenarios(session: Session, monkeypatch: pytest.MonkeyPatch) -> Session:
    """Return a function that runs test_a to test_d, which pass unless it is told otherwise, as in ``test_b="broken"``.

    A test can also end with ``harness_fails``, ``ctrl_c`` or ``dies``, which kills the process. The endings are passed
    in the environment, because a run whose code has changed cannot be resumed.
    """

    def run(*arguments: str, **behaviour: str) -> pytest.RunResult:
        monkeypatch.setenv("ENDS", " ".join(f"{test}={outcome}" for test, outcome in behaviour.items()))
        return session(SCENARIOS_WITH_ENDINGS, *arguments)

    return run


@pytest.mark.slow
def test_resumed_run_continues_where_the_first_stopped(run_scenarios: Session, pytester: pytest.Pytester) -> None:
    assert run_scenarios(test_b="harness_fails", test_c="ctrl_c").ret == pytest.ExitCode.INTERRUPTED
    stopped = read_newest_manifest(pytester)
    assert [nodeid.partition("::")[2] for nodeid in stopped["not_reached"]] == ["test_c", "test_d"]

    result = run_scenarios("-v", f"--rmq-resume={stopped['run']}")

    assert result.ret == pytest.ExitCode.OK
    assert list_passed_letters(result) == {"b", "c", "d"}
    result.stdout.fnmatch_lines(
        [
            f"*seed {stopped['seed']} (resumed from {stopped['run']})*",
            f"deselected N1: passed already in {stopped['run']}",
        ]
    )
    assert read_newest_manifest(pytester)["seed"] == stopped["seed"]


@pytest.mark.slow
def test_a_run_that_was_killed_can_be_resumed(run_scenarios: Session, pytester: pytest.Pytester) -> None:
    run_scenarios(test_c="dies")
    killed = read_newest_manifest(pytester)
    assert (killed["unfinished"], killed["exit_status"]) == (True, None)
    assert list_passed_letters(run_scenarios("-v", f"--rmq-resume={killed['run']}")) == {"c", "d"}
    assert "unfinished" not in read_newest_manifest(pytester)


@pytest.mark.slow
def test_failure_is_kept_when_a_run_is_resumed(run_scenarios: Session, pytester: pytest.Pytester) -> None:
    run_scenarios(test_b="broken", test_d="harness_fails")
    run = read_newest_manifest(pytester)["run"]

    result = run_scenarios("-v", f"--rmq-resume={run}")

    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert list_passed_letters(result) == {"d"}
    assert (assess_newest_run().failed, read_results()) == (("N2",), {"K1": "passed"})


@pytest.mark.slow
def test_resumed_run_can_itself_be_resumed(run_scenarios: Session, pytester: pytest.Pytester) -> None:
    run_scenarios(test_b="ctrl_c")
    run_scenarios(resume_newest(pytester), test_c="ctrl_c")

    assert list_passed_letters(run_scenarios("-v", resume_newest(pytester))) == {"c", "d"}


WITH_IMPORTED_EXPERIMENT = """
from own_experiments import restart

@pytest.mark.rmq_scenario("N1")
def test_restart():
    restart(stage=None)
    holds()
"""


@pytest.mark.slow
@pytest.mark.parametrize("changed_file", ["own_experiments.py", "conftest.py", "test_scenarios.py"])
def test_results_of_changed_code_are_not_reused(session: Session, pytester: pytest.Pytester, changed_file: str) -> None:
    pytester.makepyfile(own_experiments="def restart(stage): pass")
    session(WITH_IMPORTED_EXPERIMENT, "--rmq-seed=1")
    with (pytester.path / changed_file).open("a") as file:
        file.write("\nCHANGED = True\n")

    result = in_session(resume_newest(pytester))

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"ERROR: --rmq-resume: got *the code differs: *{changed_file}*"])
    assert len(list_manifests(pytester)) == 1


@pytest.mark.slow
def test_run_with_other_settings_is_not_resumed(session: Session, pytester: pytest.Pytester) -> None:
    session(LETTERED_SCENARIOS, "--rmq-seed=1")
    result = session(LETTERED_SCENARIOS, "--rmq-seed=2", "--rmq-version=4.3", resume_newest(pytester))
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --rmq-resume: got *version was 3.10, here 4.3; seed was 1, here 2*"])
    assert len(list_manifests(pytester)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("behaviour", ["broken", "holds"])
def test_a_run_is_not_resumed_without_a_scenario(
    run_scenarios: Session, pytester: pytest.Pytester, behaviour: str
) -> None:
    """Otherwise passing plain tests would make the session succeed, although the run has a failure."""
    run_scenarios("--rmq-seed=1", test_b=behaviour)
    plain = pytester.makepyfile(test_plain="def test_plain(): pass")
    for selection in (["-k", "plain"], [str(plain)]):
        result = run_scenarios(resume_newest(pytester), *selection)
        assert result.ret == pytest.ExitCode.USAGE_ERROR
        result.stderr.fnmatch_lines(
            ["ERROR: --rmq-resume: got *, and no scenario is selected; expected a session that selects *"]
        )
    assert len(list_manifests(pytester)) == 1
    assert run_scenarios("-k", "plain").ret == pytest.ExitCode.OK


def test_collection_error_is_shown_with_the_refusal(run_scenarios: Session, pytester: pytest.Pytester) -> None:
    run_scenarios("--rmq-seed=1")
    broken = pytester.makepyfile(test_plain="import not_there_at_all")
    result = run_scenarios(resume_newest(pytester), str(broken))
    assert result.ret != pytest.ExitCode.OK
    assert "not_there_at_all" in result.stdout.str() + result.stderr.str()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"image_id": "sha256:b"}, "the image id of lb1 was sha256:a, here sha256:b"),
        ({"haproxy": "2.6.13"}, "haproxy was 2.6.12, here 2.6.13"),
    ],
)
def test_changed_stack_with_the_same_names_is_not_resumed(
    run_scenarios: Session, pytester: pytest.Pytester, change: dict[str, str], message: str
) -> None:
    on_stack = ("-v", "-p", fake_backend.__name__)
    original = {"image_id": "sha256:a", "haproxy": "2.6.12"}
    fake_backend.set_balancer(**original)
    run_scenarios(*on_stack, test_b="ctrl_c")
    stopped = read_newest_manifest(pytester)

    fake_backend.set_balancer(**(original | change))
    refused = run_scenarios(*on_stack, resume_newest(pytester))

    assert refused.ret == pytest.ExitCode.USAGE_ERROR
    refused.stdout.fnmatch_lines([f"*--rmq-resume: got {stopped['run']}; *{message}*"])
    stored = read_newest_manifest(pytester)
    assert stored["exit_status"] == pytest.ExitCode.USAGE_ERROR
    assert len(stored["not_reached"]) == 3

    # The refused run can be resumed in turn, but only on the original stack.
    assert run_scenarios(*on_stack, resume_newest(pytester)).ret == pytest.ExitCode.USAGE_ERROR
    fake_backend.set_balancer(**original)
    resumed = run_scenarios(*on_stack, resume_newest(pytester))
    assert resumed.ret == pytest.ExitCode.OK
    assert list_passed_letters(resumed) == {"b", "c", "d"}


def test_resuming_an_unknown_run_is_refused(session: Session) -> None:
    result = session(LETTERED_SCENARIOS, "--rmq-resume=nothing")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --rmq-resume: got nothing; expected the name of a run*"])
