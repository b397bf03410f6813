"""One run of the maintenance and failure scenarios on a real stack, each with a planted defect that it must detect.

The defect of V10 is in haproxy.cfg, and the others are in planted_maintenance.py.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
LOSS = "nothing_confirmed_is_lost"
CASES = {  # id -> part of the test's name, and the checks that must fail
    "R1": ("a_rolling_restart_loses", {LOSS}),
    "R4": ("a_drained_broker_hands", {"a_drained_broker_refuses_clients", "a_drained_broker_closes_its_connections"}),
    "V10": ("reloading_haproxy", {"sessions_survive_a_reload"}),
    "N13": ("without_a_majority_nothing", {"a_minority_confirms_nothing"}),
    "L2": ("a_disk_alarm_blocks", {"the_alarm_outlasts_a_restart"}),
    "K7": ("at_least_once_dead_lettering", {LOSS}),
    "N19": ("a_stream_survives", {LOSS}),
}


@pytest.fixture(scope="module")
def records(tmp_path_factory):
    """Return scenario id -> its record in the manifest."""
    folder = tmp_path_factory.mktemp("planted")
    (folder / "config").mkdir()
    haproxy = (ROOT / "compose/lines/4.3/haproxy.cfg").read_text()
    (folder / "config/haproxy.cfg").write_text(haproxy.replace("global\n", "global\n    hard-stop-after 1s\n", 1))
    select = " or ".join(["a_rebalance_spreads", *(name for name, _ in CASES.values())])
    command = [
        sys.executable, "-m", "pytest", "suites", "-p", "tests.live.planted_maintenance", "--rmq-version=4.3",
        "--rmq-profile=weekly", f"--rmq-config={folder}/config", f"--rmq-reports={folder}", "--tb=short", "-k", select,
    ]  # fmt: skip
    with (folder / "output.txt").open("w") as output:
        subprocess.run(command, cwd=ROOT, stdout=output, stderr=subprocess.STDOUT, timeout=900)
    manifests = list(folder.glob("*/manifest.json"))
    assert manifests, (folder / "output.txt").read_text()
    return {name: one for one in json.loads(manifests[0].read_text())["scenarios"] for name in one["ids"]}


@pytest.mark.parametrize("scenario", CASES)
def test_the_defect_fails_its_check(records, scenario):
    record = records[scenario]

    failed = {check["checker"] for check in record["checks"] if check["outcome"] == "failed"}
    assert record["outcome"] == "failed", record["error"]
    assert failed >= CASES[scenario][1], record["error"]


def test_a_rebalance_that_moves_nothing_does_not_pass(records):
    assert records["R6"]["outcome"] in ("undecided", "harness"), records["R6"]["error"]
    assert "to take effect" in records["R6"]["error"]
