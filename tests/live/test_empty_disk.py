"""A broker returns with an empty disk: what C17 finds, and whether the remedies of docs/health-checks.md work.

The cases on 3.13 need the imitation of its image, tagged as rabbitmq:3.13-management (see official/README.md).
"""

import base64
import json
import re
import shutil
import subprocess
import sys

import pytest

from tests.support.live_runs import ROOT, list_failed_checks, run_suites

MANUAL = ROOT / "docs/health-checks.md"
CANNOT_REJOIN = [("3.10", True), ("3.13", False), ("4.3", True)]  # the series, and whether it is joined by hand
LAST_STEP = "    tcp-check expect binary 01\n"


def write_stack(folder, series, *, is_joined_by_hand):
    """Write five hosts whose balancers check only the AMQP header, and return the option that selects them."""
    stack = shutil.copytree(ROOT / "examples/five-hosts", folder / "stack")
    (stack / "rmqha.yaml").write_text(f'version: "{series}"\n')
    remove_lines(stack / "haproxy.cfg", r"connect port 15672|PUT /api|expect rstring")
    if is_joined_by_hand:
        remove_lines(stack / "rabbitmq.conf", "cluster_formation")
    if series != "4.3":
        remove_lines(stack / "rabbitmq.conf", r"raft\.")
        (stack / "advanced.config").unlink()
    return f"--rmq-deployment={stack}"


def remove_lines(file, pattern):
    lines = file.read_text().splitlines(keepends=True)
    file.write_text("".join(line for line in lines if not re.search(pattern, line)))


def declare_queues_at_boot(file):
    """Give a broker that boots alone queues with the same names as those of the real cluster."""
    definitions = json.loads(file.read_text())
    queue = {"vhost": definitions["vhosts"][0]["name"], "durable": True, "auto_delete": False}
    definitions["queues"] = [
        queue | {"name": f"boot.{queue_type}", "arguments": {"x-queue-type": queue_type}}
        for queue_type in ("classic", "quorum")
    ]
    file.write_text(json.dumps(definitions))


def list_risks(record):
    return [note["text"] for note in record["notes"] if note["kind"] == "condition" and "empty disk" in note["text"]]


@pytest.mark.parametrize("series", ["3.10", "4.3"])
def test_broker_rejoins_through_peer_discovery(tmp_path, series):
    stack = write_stack(tmp_path, series, is_joined_by_hand=False)

    record = run_suites(tmp_path, stack, "--rmq-scenario=C17")["C17"]

    assert record["outcome"] == "passed", record["error"]
    assert "empty_broker_regains_its_replicas" in [check["checker"] for check in record["checks"]]
    assert list_risks(record) == []


@pytest.mark.parametrize(("series", "is_joined_by_hand"), CANNOT_REJOIN)
def test_broker_that_cannot_rejoin_gets_clients(tmp_path, series, is_joined_by_hand):
    stack = write_stack(tmp_path, series, is_joined_by_hand=is_joined_by_hand)

    record = run_suites(tmp_path, stack, "--rmq-scenario=C17")["C17"]

    assert "second_cluster_is_out_of_service" in list_failed_checks(record)
    assert list_risks(record) == []  # the failure replaces the prediction


@pytest.mark.parametrize(("series", "is_joined_by_hand"), CANNOT_REJOIN)
def test_documented_health_check_keeps_clients_off_the_broker(tmp_path, series, is_joined_by_hand):
    stack = write_stack(tmp_path, series, is_joined_by_hand=is_joined_by_hand)
    steps = re.search(r" *tcp-check connect port 15672\n.*/api/whoami.*\n.*\n", MANUAL.read_text())[0]
    login = base64.b64encode(b"cluster-member:only-for-this-test").decode()
    haproxy = tmp_path / "stack/haproxy.cfg"
    haproxy.write_text(haproxy.read_text().replace(LAST_STEP, LAST_STEP + steps.replace("LOGIN", login)))

    record = run_suites(tmp_path, stack, "--rmq-scenario=C17")["C17"]

    assert record["outcome"] == "passed", record["error"]
    assert "second_cluster_is_out_of_service" in [check["checker"] for check in record["checks"]]
    assert list_risks(record) == []


@pytest.mark.parametrize(("series", "is_joined_by_hand"), CANNOT_REJOIN)
def test_documented_commands_rejoin_the_broker(tmp_path, series, is_joined_by_hand):
    stack = write_stack(tmp_path, series, is_joined_by_hand=is_joined_by_hand)
    declare_queues_at_boot(tmp_path / "stack/definitions.json")
    scenario = "tests/live/planted/planted_empty_disk.py"
    command = [sys.executable, "-m", "pytest", scenario, stack, f"--rmq-reports={tmp_path}"]

    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=900)

    assert "1 passed" in result.stdout, result.stdout + result.stderr
