"""K7 reaches a verdict if its target queue elects a leader late, which stops dead-lettering on RabbitMQ 3.10."""

import pytest

from tests.support.live_runs import run_suites


@pytest.mark.parametrize(("version", "is_delayed"), [("3.10", True), ("4.3", False)])
def test_delayed_dead_letters_are_a_known_risk_and_no_loss(tmp_path, version, is_delayed):
    options = ("-p", "tests.live.planted.planted_late_election", f"--rmq-version={version}", "--rmq-profile=weekly")

    record = run_suites(tmp_path, *options, "--rmq-scenario=K7")["K7"]

    assert record["outcome"] == "passed", record["error"]
    assert ("dead letters stopped arriving" in str(record["notes"])) == is_delayed
