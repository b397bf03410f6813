"""Changes to the reference configuration, each rolled out on a real stack. ``RMQ_VERSION`` selects 3.10 instead of 4.3."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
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


def roll_out(folder, change):
    """Return scenario id -> its record in the manifest."""
    command = [
        sys.executable, "-m", "pytest", "suites", f"--rmq-version={SERIES}", f"--rmq-reports={folder}", "--tb=short",
        f"--rmq-config={write_files(folder / 'new', change)}", f"--rmq-config-base={write_files(folder / 'deployed')}",
        "--rmq-rollout", "-k", "rollout",
    ]  # fmt: skip
    with (folder / "output.txt").open("w") as output:
        subprocess.run(command, cwd=ROOT, stdout=output, stderr=subprocess.STDOUT, timeout=900)
    manifests = list(folder.glob("*/manifest.json"))
    assert manifests, (folder / "output.txt").read_text()
    return {name: one for one in json.loads(manifests[0].read_text())["scenarios"] for name in one["ids"]}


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

    assert {key: (one["outcome"], one["error"]) for key, one in records.items()} == dict.fromkeys(
        ("R7", "R10", "R11"), ("passed", "")
    )
    for steps in (records["R7"]["runbook"], records["R11"]["runbook"]):
        assert all(step["action"].startswith(action) for step, action in zip(steps, actions, strict=True))
