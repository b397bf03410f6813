"""The shipped campaign and replay tests in a session. The stack and the episodes are fakes."""

from __future__ import annotations

import pytest

from pytest_rmqha.deployment import shipped
from pytest_rmqha.results.verdict.assessment import assess
from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.support.manifests import parse
from tests.support.session_results import read_single_manifest

SCENARIOS = """
import contextlib
import sys
from types import SimpleNamespace
from unittest.mock import Mock

sys.path.insert(0, {suites!r})
from pytest_rmqha.campaign import runner as campaign
from suites.campaign.test_combined_faults import pytest_generate_tests, stream
from suites.campaign.test_combined_faults import test_random_combinations_of_faults_lose_nothing
from suites.campaign.test_combined_faults import test_the_replay_of_a_schedule_loses_nothing

from pytest_rmqha.campaign.analysis import Injection
from pytest_rmqha.errors import FaultNotInjected, InvariantNotUpheld
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.campaign import episodes as module
from pytest_rmqha.plugin.stash import TOPOLOGY
from pytest_rmqha.base.timeline import Timeline

LOSS = Verdict(Outcome.BROKEN, "nothing_confirmed_is_lost", "3 confirmed messages were lost")
LATE = Verdict(Outcome.BROKEN, "the_stack_recovers", "not within 60 s", depends_on_timing=True)
minutes = []


def run_episode(stage, episode, _repertoire):
    minutes.append(episode.name)
    faults = {{step.fault for step in episode.schedule.steps}}
    episode.injections += [Injection(step, step.at, step.end) for step in episode.schedule.steps]
    episode.verdicts.append(Verdict(Outcome.HELD, "order_is_kept", "in order"))
    {behaviour}


@pytest.fixture
def episodes(request, monkeypatch):
    stack = Mock(timeline=Timeline(), topology=request.config.stash[TOPOLOGY], diagnoses=lambda *_: ())

    def open_lease(_item, _stack, name, _load):
        return contextlib.nullcontext(Stage(name, stack, Mock(), SimpleNamespace(confirmed=()), 0.0))

    monkeypatch.setattr(module, "open_lease", open_lease)
    monkeypatch.setattr(campaign, "time", SimpleNamespace(monotonic=lambda: 60.0 * len(minutes)))
    return module.Episodes(request.node, stack, run_episode)


@pytest.mark.rmq_scenario("G3")
def test_of_the_gate():
    holds()
"""
SCHEDULE = """\
steps:
  - {at: 0, fault: slow, target: leader, for: 5}
  - {at: 1, fault: isolate, target: leader, for: 5}
  - {at: 2, fault: kill-haproxy, target: standby, for: 5}
"""


@pytest.fixture
def run(session, pytester):
    (pytester.path / "s.yaml").write_text(SCHEDULE)

    def run(behaviour, *options):
        body = SCENARIOS.format(suites=str(shipped.suites_folder().parent), behaviour=behaviour)
        result = session(body + REQUIRE_NO_PROMISES, *options)
        manifest = parse(read_single_manifest(pytester))
        saved = {file.name: file.read_text() for file in pytester.path.glob("reports/*/schedules/*")}
        return result, manifest, saved

    return run


def test_a_clean_campaign_succeeds_but_does_not_sign_off_the_stack(run, pytester):
    result, manifest, saved = run("pass", "--rmq-campaign=3")

    (record,) = manifest.scenarios
    assert (record.ids, record.outcome, record.campaign.episodes, saved) == (("L8",), "passed", 3, {})
    assert assess(manifest).exit_code == result.ret == 0
    result.stdout.fnmatch_lines(["Episodes: 3. * Pairs of faults covered: * of 91.", "INCOMPLETE: nothing failed, *"])
    assert 'class="covered"' in next(pytester.path.glob("reports/*/verdict.html")).read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("behaviour", "options", "outcome", "episodes", "check"),
    [
        ("episode.verdicts += [LATE, LOSS]", (), "failed", 4, "check: nothing_confirmed_is_lost"),
        ("episode.verdicts.append(LOSS)", ("-x",), "failed", 2, "check: nothing_confirmed_is_lost"),
        ("raise InvariantNotUpheld('not healthy')", (), "failed", 4, "check: the_stack_recovers"),
        ("stage.lease.safety = (LOSS,); raise FaultNotInjected('no effect')", (), "failed", 4, "check: nothing_conf"),
        ("raise FaultNotInjected('no effect')", (), "undecided", 4, "# no effect"),
        ("stage.lease.overload = 'starved'; episode.verdicts.append(LATE)", (), "undecided", 4, "# starved"),
        ("stage.lease.overload = 'starved'; episode.verdicts.append(LOSS)", (), "failed", 4, "check: nothing_conf"),
    ],
)
def test_one_bad_episode_decides_the_campaign_and_is_saved(run, behaviour, options, outcome, episodes, check):
    _, manifest, saved = run(f"if len(minutes) == 2: {behaviour}", "--rmq-campaign=4", *options)

    (record,) = manifest.scenarios
    assert (record.outcome, record.campaign.episodes, list(saved)) == (outcome, episodes, ["episode-2.yaml"])
    assert check in saved["episode-2.yaml"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "behaviour",
    [
        "episode.verdicts.append(LOSS)\n    if len(minutes) == 2: raise KeyboardInterrupt",
        "episode.verdicts.append(LOSS); raise KeyboardInterrupt",
        "episode.verdicts.append(LOSS); stage.stack.timeline.archive = Mock(side_effect=OSError('disk full'))",
    ],
    ids=["interrupted later", "interrupted in the episode", "harness error"],
)
def test_loss_is_reported_regardless_of_how_the_campaign_ends(run, behaviour):
    _, manifest, saved = run(behaviour, "--rmq-campaign=9")

    assert (assess(manifest).exit_code, list(saved)) == (1, ["episode-1.yaml"])


def test_a_replay_without_the_check_that_it_names_is_undecided(run, pytester):
    (pytester.path / "s.yaml").write_text(f"check: application_loses_nothing\n{SCHEDULE}")

    result, manifest, _ = run("pass", "--rmq-replay=s.yaml")

    assert assess(manifest).exit_code == 3
    result.stdout.fnmatch_lines(
        ["*names the check application_loses_nothing, but only these were made: order_is_kept*"]
    )


def test_a_loss_in_a_trial_is_reported_while_another_failure_is_shrunk(run):
    behaviour = "episode.verdicts += [LATE, LOSS] if len(minutes) == 2 else [LATE]"

    _, _, saved = run(behaviour, "--rmq-replay=s.yaml", "--rmq-shrink=30")

    assert "check: nothing_confirmed_is_lost" in saved["trial-1.yaml"]


@pytest.mark.slow
def test_each_worker_runs_a_separate_campaign(run):
    result, _, saved = run("episode.verdicts.append(LOSS)", "--rmq-campaign=1", "-n", "2")

    assert sorted(saved) == ["episode-1.1.yaml", "episode-2.1.yaml"]
    assert len({text.partition("steps:")[2] for text in saved.values()}) == 2
    assert "--rmq-campaign=1" in saved["episode-1.1.yaml"]
    result.stdout.fnmatch_lines(["Episodes: 2. *"])


@pytest.mark.slow
@pytest.mark.parametrize("worker", ["popen", "popen//chdir=."], ids=["local", "remote"])
def test_a_loss_counts_although_the_worker_is_killed_in_a_later_episode(run, worker):
    behaviour = "episode.verdicts.append(LOSS)\n    if len(minutes) == 2: import os; os.kill(os.getpid(), 9)"

    result, manifest, saved = run(behaviour, "--rmq-campaign=9", f"--tx={worker}")

    assert (assess(manifest).exit_code, list(saved)) == (1, ["episode-1.1.yaml"])
    result.stdout.fnmatch_lines(["*3 confirmed messages were lost*", "NOT SAFE: *"])


@pytest.mark.slow
def test_shrinking_keeps_the_check_that_failed_and_reports_the_rate(run):
    behaviour = "episode.verdicts.append(LOSS if 'isolate' in faults and len(minutes) != 5 else LATE)"

    result, manifest, saved = run(behaviour, "--rmq-replay=s.yaml", "--rmq-shrink=30")

    assert saved["shrunk.yaml"].endswith("steps:\n  - {at: 0, fault: isolate, target: leader, for: 5}\n")
    result.stdout.fnmatch_lines(["Steps before shrinking: 3; after: 1. * nothing_confirmed_is_lost in 4 of 5 replays*"])
    assert (assess(manifest).exit_code, sorted(saved)) == (1, ["replay-1.yaml", "shrunk.yaml"])


def test_a_failure_that_does_not_reproduce_is_not_a_pass(run):
    result, manifest, saved = run("pass", "--rmq-replay=s.yaml", "--rmq-shrink=30")

    assert (assess(manifest).exit_code, saved) == (3, {})
    result.stdout.fnmatch_lines(["*there is nothing to shrink: * 3 replays*"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--rmq-replay=bad.yaml"], "*schedule bad.yaml:3: fault: got 'isolat'*write isolate*"),
        (["--rmq-replay=s.yaml", "--rmq-campaign=1"], "*--rmq-campaign: got --rmq-replay as well*"),
        (["--rmq-shrink=1"], "*use rmqha shrink FILE*"),
        (["--rmq-campaign=10", "--rmq-deadline=5"], "*--rmq-deadline: got 5*"),
    ],
)
def test_bad_input_is_refused_before_anything_starts(session, pytester, options, message):
    (pytester.path / "s.yaml").write_text(SCHEDULE)
    (pytester.path / "bad.yaml").write_text(SCHEDULE.replace("isolate", "isolat"))

    result = session(SCENARIOS.format(suites=str(shipped.suites_folder().parent), behaviour="pass"), *options)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([message])
