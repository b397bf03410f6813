"""Changes to the reference files, each rolled out on a real stack. ``RMQ_VERSION`` selects 3.10 instead of 4.3."""

from __future__ import annotations

import json
import os
import shutil

import pytest

from tests.support.live_runs import ROOT, list_failed_checks, run_suites

SERIES = os.environ.get("RMQ_VERSION", "4.3")
KEEPALIVED = "lb?/keepalived.conf"
POLICY = {"vhost": "orders", "name": "bounded", "pattern": "^quorum", "definition": {"delivery-limit": 50}}
QUEUE = {
    "vhost": "orders",
    "name": "refunds",
    "durable": True,
    "auto_delete": False,
    "arguments": {"x-queue-type": "quorum"},
}


def replace_text(pattern, old, new):
    def edit(folder):
        files = [file for file in folder.glob(pattern) if old in file.read_text()]
        assert files, f"no {pattern} contains {old}"
        for file in files:
            file.write_text(file.read_text().replace(old, new))

    return edit


def edit_json(name, change):
    def edit(folder):
        content = json.loads((folder / name).read_text())
        change(content)
        (folder / name).write_text(json.dumps(content, indent=2))

    return edit


def move_listener(folder):
    replace_text("rabbitmq.conf", "listeners.tcp.default = 5672", "listeners.tcp.default = 5673")(folder)
    replace_text("haproxy.cfg", ":5672 check", ":5673 check")(folder)
    file = folder / "haproxy.cfg"
    file.write_text(file.read_text().replace("connect port 5672", "connect port 5673"))


UNSAFE = {  # the change, the scenario that must fail, and a part of its message
    "router_id": (replace_text(KEEPALIVED, "router_id 111", "router_id 112"), "R7", "lb1 and lb2 both hold the VIP"),
    "advert_int": (replace_text(KEEPALIVED, "advert_int 1", "advert_int 2"), "R7", "lb1 and lb2 both hold the VIP"),
    "listener_port": (move_listener, "R7", "as not UP"),
    "queue_argument": (
        edit_json("topology.json", lambda body: body["queues"][-1]["arguments"].update({"x-delivery-limit": 30})),
        "R10",
        "queue quorum.orders in vhost orders has arguments",
    ),
    "removed_policy": (
        edit_json("definitions.json", lambda body: body["policies"].remove(POLICY)),
        "R10",
        "policy bounded in vhost orders still exists",
    ),
}
HARMLESS = {  # the change, and the steps of its rollout
    "new_queue": (edit_json("topology.json", lambda body: body["queues"].append(QUEUE)), ["import"]),
    "policy_value": (replace_text("definitions.json", '"delivery-limit": 50', '"delivery-limit": 60'), ["import"]),
    "client_timeout": (replace_text("haproxy.cfg", "timeout client 3m", "timeout client 5m"), ["reload HAProxy"] * 2),
    "garp": (replace_text(KEEPALIVED, "garp_master_refresh 5", "garp_master_refresh 4"), ["reload keepalived"] * 2),
    "heartbeat": (replace_text("rabbitmq.conf", "heartbeat = 20", "heartbeat = 30"), ["drain and restart"] * 3),
}


def write_files(folder, *changes):
    for layer in (ROOT / "compose/reference", ROOT / "compose/lines" / SERIES):
        if layer.exists():
            shutil.copytree(layer, folder, dirs_exist_ok=True)
    for change in (edit_json("definitions.json", lambda body: body["policies"].append(POLICY)), *changes):
        change(folder)
    return folder


def roll_out(folder, change, *options):
    new, deployed = write_files(folder / "new", change), write_files(folder / "deployed")
    files = (f"--rmq-config={new}", f"--rmq-config-base={deployed}")
    return run_suites(folder, f"--rmq-version={SERIES}", *files, "--rmq-rollout", "-k", "rollout", *options)


@pytest.mark.parametrize("name", UNSAFE)
def test_an_unsafe_change_fails_and_is_rolled_back(tmp_path, name):
    change, scenario, message = UNSAFE[name]

    records = roll_out(tmp_path, change)

    assert records[scenario]["outcome"] == "failed", records[scenario]["error"]
    assert message in " ".join(records[scenario]["verdicts"]), records[scenario]["error"]
    assert records["R11"]["outcome"] == "passed", records["R11"]["error"]


@pytest.mark.parametrize("name", HARMLESS)
def test_a_harmless_change_passes_and_touches_nothing_else(tmp_path, name):
    change, actions = HARMLESS[name]

    records = roll_out(tmp_path, change)

    assert {key: (record["outcome"], record["error"]) for key, record in records.items()} == dict.fromkeys(
        ("R7", "R10", "R11"), ("passed", "")
    )
    for steps in (records["R7"]["runbook"], records["R11"]["runbook"]):
        assert all(step["action"].startswith(action) for step, action in zip(steps, actions, strict=True))


def test_a_changed_setting_is_compared_on_each_broker(tmp_path):
    records = roll_out(tmp_path, HARMLESS["heartbeat"][0])

    assert "compared: 3 changes" in " ".join(records["R10"]["verdicts"])


def test_a_proxy_that_exits_is_rolled_back(tmp_path):
    records = roll_out(tmp_path, HARMLESS["client_timeout"][0], "-p", "tests.live.planted.planted_rollout")

    assert records["R7"]["outcome"] == "failed"
    assert records["R11"]["outcome"] == "passed", records["R11"]["error"]
    assert [step["action"].split()[0] for step in records["R11"]["runbook"]] == ["restart"]


def test_an_outage_during_the_rollback_fails_the_rollback_alone(tmp_path):
    records = roll_out(tmp_path, HARMLESS["new_queue"][0], "-p", "tests.live.planted.planted_maintenance")

    assert "publishing_stalls_for_at_most" in list_failed_checks(records["R11"])
    assert records["R7"]["outcome"] == records["R10"]["outcome"] == "passed"


def test_stated_load_runs_during_a_rollout(tmp_path):
    (tmp_path / "agreement.yaml").write_text("load: {rate: 300, message_size: 512, backlog: 3000, connections: 50}")

    records = roll_out(tmp_path, HARMLESS["client_timeout"][0], f"--rmq-agreement={tmp_path}/agreement.yaml")

    assert [record["outcome"] for record in records.values()] == ["passed"] * 3, [
        record["error"] for record in records.values()
    ]
    achieved = {"rate": pytest.approx(300, rel=0.1), "message_size": 512, "backlog": 3000, "connections": 50}
    assert records["R7"]["measured"]["load"] == achieved
