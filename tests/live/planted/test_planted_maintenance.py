"""One run of the maintenance and failure scenarios on a real stack, each with a planted defect that it must detect.

The defect of V10 is in haproxy.cfg, and the others are in planted_maintenance.py.
"""

from __future__ import annotations

import pytest

from tests.support.live_runs import ROOT, list_failed_checks, run_suites

LOSS = "nothing_confirmed_is_lost"
AGREEMENT = "objectives: [{situation: broker_rejoins, measure: recovery, seconds: 10}]"  # shortens the wait of N11
CASES = {  # id -> part of the test's name, and the checks that must fail
    "R1": ("a_rolling_restart_loses", {LOSS}),
    "R4": ("drained_broker_hands", {"a_drained_broker_refuses_clients", "a_drained_broker_closes_its_connections"}),
    "V10": ("reloading_haproxy", {"sessions_survive_a_reload"}),
    "N13": ("without_a_majority_nothing", {"a_minority_confirms_nothing"}),
    "L2": ("disk_alarm_blocks_all", {"the_alarm_outlasts_a_restart"}),
    "K7": ("at_least_once_dead_lettering", {LOSS}),
    "N19": ("a_stream_survives", {LOSS}),
    "N11": ("a_leader_frozen_beyond", {"a_frozen_broker_rejoins"}),
    "V17": ("clients_return_when_one_proxy", {"clients_return_with_one_proxy"}),
    "C5": ("a_blank_broker_replaces", {"the_replicas_are_complete_again"}),
}


@pytest.fixture(scope="module")
def records(tmp_path_factory):
    """Return scenario id -> its record in the manifest."""
    folder = tmp_path_factory.mktemp("planted")
    (folder / "config").mkdir()
    haproxy = (ROOT / "compose/lines/4.3/haproxy.cfg").read_text()
    (folder / "config/haproxy.cfg").write_text(haproxy.replace("global\n", "global\n    hard-stop-after 1s\n", 1))
    select = " or ".join(["a_rebalance_spreads", *(name for name, _ in CASES.values())])
    (folder / "agreement.yaml").write_text(AGREEMENT)
    options = ("-p", "tests.live.planted.planted_maintenance", "--rmq-version=4.3", "--rmq-profile=weekly")
    files = (f"--rmq-config={folder}/config", f"--rmq-agreement={folder}/agreement.yaml")
    return run_suites(folder, *options, *files, "-k", select)


@pytest.mark.parametrize("scenario", CASES)
def test_the_defect_fails_its_check(records, scenario):
    assert list_failed_checks(records[scenario]) >= CASES[scenario][1], records[scenario]["error"]


def test_a_rebalance_that_moves_nothing_does_not_pass(records):
    assert records["R6"]["outcome"] in ("undecided", "harness"), records["R6"]["error"]
    assert "to take effect" in records["R6"]["error"]
