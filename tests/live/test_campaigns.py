"""Replays on a real stack of RabbitMQ 4.3: the examples pass, and each check of an episode detects a planted defect."""

from __future__ import annotations

import pytest

from tests.support.live_runs import ROOT, list_failed_checks, run_suites

DEAD_HOST = """
steps:
  - {at: 0, fault: kill-host, target: leader, for: 12}
  - {at: 1, fault: cut, target: [leader, follower-2], for: 2}
  - {at: 4, fault: isolate, target: leader, for: 2, repeat: 2}
"""


@pytest.mark.parametrize("file", sorted((ROOT / "examples/schedules").glob("*.yaml")), ids=lambda file: file.stem)
def test_an_example_passes_on_the_reference(tmp_path, file):
    record = run_suites(tmp_path, "--rmq-version=4.3", f"--rmq-replay={file}")["L11"]

    assert record["outcome"] == "passed", record["error"]
    assert record["campaign"]["faults"] >= 2


def test_links_can_be_cut_while_their_proxy_dials_a_dead_host(tmp_path):
    (tmp_path / "s.yaml").write_text(DEAD_HOST)

    record = run_suites(tmp_path, "--rmq-version=4.3", f"--rmq-replay={tmp_path}/s.yaml")["L11"]

    assert (record["outcome"], record["campaign"]["faults"]) == ("passed", 4), record["error"]


def test_each_check_detects_its_defect(tmp_path):
    (tmp_path / "s.yaml").write_text("steps: [{at: 0, fault: slow, target: follower-2, for: 18}]")
    (tmp_path / "a.yaml").write_text("objectives: [{situation: broker_rejoins, measure: recovery, seconds: 5}]")
    files = (f"--rmq-replay={tmp_path}/s.yaml", f"--rmq-agreement={tmp_path}/a.yaml")

    record = run_suites(tmp_path, "--rmq-version=4.3", "-p", "tests.live.planted.planted_episode", *files)["L11"]

    assert list_failed_checks(record) == {
        "nothing_confirmed_is_lost",
        "the_stack_recovers",
        "clients_are_served_by_a_majority",
        "one_holder_outside_transitions",
    }
