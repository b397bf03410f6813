"""V1 on a real stack, while the resets to one publisher's connection are dropped in the client's host."""

from __future__ import annotations

from tests.support.live_runs import run_suites

OPTIONS = ("-p", "tests.live.planted.planted_lost_resets", "--rmq-version=4.3", "-k", "stopping_keepalived_moves")
AGREEMENT = "objectives: [{situation: balancer_failover, measure: publishing, seconds: 2}]"


def find_stall(record):
    return next(check for check in record["checks"] if check["checker"].startswith("publishing_stalls"))


def test_a_lost_reset_does_not_fail_a_sound_stack(tmp_path):
    record = run_suites(tmp_path, *OPTIONS)["V1"]

    assert record["outcome"] == "passed", record["error"]
    assert 2.5 < find_stall(record)["value"] < 6, "a publisher must have waited for its dead path, and no longer"


def test_an_agreed_limit_that_the_timers_alone_exceed_is_undecided(tmp_path):
    (tmp_path / "agreement.yaml").write_text(AGREEMENT)

    record = run_suites(tmp_path, *OPTIONS, f"--rmq-agreement={tmp_path}/agreement.yaml")["V1"]

    assert record["outcome"] == "undecided", record["error"]
    assert "its own timeout or back-off" in record["error"]
