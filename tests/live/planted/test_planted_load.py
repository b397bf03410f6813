"""One run of the scenarios under load on a real stack, each with a planted defect that it must detect.

The defects are in planted_load.py, and the agreement sets limits that no boot can meet. V4 has no defect.
"""

from __future__ import annotations

import pytest

from tests.support.live_runs import list_failed_checks, run_suites

LOSS = "nothing_confirmed_is_lost"
AGREEMENT = """
load: {rate: 500, message_size: 512, backlog: 900, connections: 50}
objectives:
  - {situation: broker_rejoins, measure: recovery, seconds: 0.5}
  - {situation: cold_start, measure: boot, seconds: 0.5}
"""
CASES = {  # id -> part of the test's name, and the checks that must fail
    "L10": ("a_large_backlog_survives", {LOSS, "the_replica_catches_up", "the_backlog_boots"}),
    "L6": ("a_thousand_clients_reconnect", {"all_clients_reconnect", "the_brokers_list_every_client"}),
    "V2": ("killing_the_holders_host_moves", {LOSS}),
}
OTHERS = ("stopping_keepalived_moves", "killing_haproxy_on_the_holder_moves")


@pytest.fixture(scope="module")
def records(tmp_path_factory):
    """Return scenario id -> its record in the manifest."""
    folder = tmp_path_factory.mktemp("planted")
    (folder / "agreement.yaml").write_text(AGREEMENT)
    select = " or ".join([*OTHERS, *(name for name, _ in CASES.values())])
    options = ("-p", "tests.live.planted.planted_load", "--rmq-version=4.3", "--rmq-profile=weekly")
    return run_suites(folder, *options, f"--rmq-agreement={folder}/agreement.yaml", "-k", select)


@pytest.mark.parametrize("scenario", CASES)
def test_the_defect_fails_its_check(records, scenario):
    assert list_failed_checks(records[scenario]) >= CASES[scenario][1], records[scenario]["error"]


def test_a_load_that_is_not_reached_is_undecided(records):
    assert records["V1"]["outcome"] == "undecided", records["V1"]["error"]
    assert "of 500 messages per second" in records["V1"]["error"]


def test_a_load_that_is_reached_is_measured(records):
    assert records["V4"]["outcome"] == "passed", records["V4"]["error"]
    achieved = {"rate": pytest.approx(500, rel=0.1), "message_size": 512, "backlog": 900, "connections": 50}
    assert records["V4"]["measured"]["load"] == achieved
