"""Definitions with a known verdict get that verdict on real containers, with the reference's other files."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.inputs.definitions import bind, exchange, export, policy, queue

ROOT = Path(__file__).resolve().parents[2]
QUEUES = "declared_objects or each_durable_queue or confirmed_messages_wait or remaining_brokers or every_route_works"
MIRRORED = {"ha-mode": "all", "ha-sync-mode": "automatic"}


def run(folder, version, definitions=None, *options, select=QUEUES):
    """Return scenario id -> its record in the manifest."""
    config = folder / "config"
    config.mkdir(exist_ok=True)
    if definitions is not None:
        (config / "definitions.json").write_text(json.dumps(definitions, indent=1))
    command = [sys.executable, "-m", "pytest", "suites", f"--rmq-config={config}", f"--rmq-version={version}", *options]
    with (folder / "output.txt").open("w") as output:
        subprocess.run(
            [*command, f"--rmq-reports={folder}", "--tb=short", "-k", select], cwd=ROOT, stdout=output, timeout=600
        )
    (manifest,) = folder.glob("*/manifest.json")
    records = {name: record for record in json.loads(manifest.read_text())["scenarios"] for name in record["ids"]}
    assert records, (folder / "output.txt").read_text()
    return records


def errors(records):
    return {name: record["error"] for name, record in records.items() if record["outcome"] != "passed"}


def list_noted_names(record, kind):
    return {name.split()[1] for note in record["notes"] if note["kind"] == kind for name in note["names"]}


def blamed_lines(folder, record):
    assert record["outcome"] == "failed", record["error"]
    lines = (folder / "config" / "definitions.json").read_text().splitlines()
    places = [place for check in record["checks"] for place in check["locations"]]
    numbers = [place["line"] for place in places if place["file"].endswith("definitions.json") and place["line"]]
    return {lines[int(number) - 1].strip(" ,") for number in numbers}


@pytest.mark.parametrize("version", ["4.3", "3.10"])
def test_a_sound_topology_passes_and_everything_in_it_is_accounted_for(tmp_path, version):
    kind = "classic" if version == "3.10" else "quorum"
    definitions = export(
        *([policy("ha", "^(work|retry)", **MIRRORED)] if kind == "classic" else []),
        *(
            exchange(name, exchange_type)
            for name, exchange_type in (("jobs", "topic"), ("later", "fanout"), ("tagged", "headers"))
        ),
        exchange("unused"),
        queue("work", kind, dead_letter_exchange="later"),
        queue("retry", kind, message_ttl=2000, dead_letter_exchange="jobs"),
        queue("retry.slow", message_ttl=90_000, dead_letter_exchange="", dead_letter_routing_key="work"),
        queue("audit", single_active_consumer=True),
        queue("poison", delivery_limit=0, dead_letter_exchange="", dead_letter_routing_key="audit"),
        queue("bounded", max_length=50, overflow="reject-publish"),
        queue("metrics.cpu", max_length=10),
        queue("events", "stream"),
        bind("jobs", "work", "job.*"),
        bind("jobs", "audit", "job.#"),
        bind("later", "retry"),
        bind("tagged", "bounded", region="eu"),
    )
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text("lossy_queues:\n  - {pattern: '^metrics\\.', reason: only recent samples matter}\n")

    records = run(tmp_path, version, definitions, f"--rmq-agreement={agreement}")

    assert errors(records) == {}
    assert list_noted_names(records["G4"], "tested") == {
        *["work", "retry", "retry.slow", "audit", "poison", "bounded", "jobs", "later", "tagged"]
    }
    assert list_noted_names(records["G4"], "not_tested") >= {"events"}
    assert list_noted_names(records["G15"], "not_tested") == {"unused"}
    assert list_noted_names(records["G4"], "loss_by_design") == {"metrics.cpu"}
    assert list_noted_names(records["G10"], "known_risk") == set()


def test_each_setting_that_drops_messages_is_named(tmp_path):
    definitions = export(
        exchange("both", "fanout"),
        exchange("dead"),
        policy("short", "^capped$", **{"max-length": 500}),
        queue("once", delivery_limit=0),
        queue("copy"),
        queue("capped"),
        queue("misrouted", message_ttl=5000, dead_letter_exchange="dead"),
        queue("idle", expires=90_000, dead_letter_exchange="dead"),
        bind("both", "once"),
        bind("both", "copy"),
        bind("dead", "copy", "idle"),
    )

    records = run(tmp_path, "4.3", definitions)

    assert '"x-delivery-limit": 0' in blamed_lines(tmp_path, records["G4"])
    assert blamed_lines(tmp_path, records["G12"]) == {
        *('"x-delivery-limit": 0', '"max-length": 500', '"x-expires": 90000'),
        *('"x-message-ttl": 5000', '"x-dead-letter-exchange": "dead"'),
    }


def test_a_policy_in_a_vhost_without_queues_is_judged_beside_declared_queues(tmp_path):
    definitions = export(queue("orders"), policy("poison", "^jobs", **{"delivery-limit": 1}))
    definitions["vhosts"].append({"name": "other/app"})
    definitions["policies"][0]["vhost"] = "other/app"

    records = run(tmp_path, "4.3", definitions)

    assert blamed_lines(tmp_path, records["G12"]) == {'"delivery-limit": 1'}


def test_mirrored_queues_that_delete_themselves_fail(tmp_path):
    queues = queue("signups", "classic", auto_delete=True), queue("brief", "classic", expires=15_000)

    records = run(tmp_path, "3.10", export(policy("ha", "", **MIRRORED), *queues))

    assert blamed_lines(tmp_path, records["G12"]) == {'"auto_delete": true', '"x-expires": 15000'}
    assert errors(records).keys() == {"G4", "G5", "G12"}  # a loss fails every test of the experiment


def test_a_queue_that_is_classic_by_mistake_is_named(tmp_path):
    definitions = {**export(queue("orders", "classic")), "vhosts": [{"name": "shop", "queuetype": "quorum"}]}

    records = run(tmp_path, "4.3", definitions, select="has_its_replicas")

    assert blamed_lines(tmp_path, records["G3"]) == {'"name": "orders"'}


def test_a_configuration_that_declares_nothing_passes_with_an_assumption(tmp_path):
    (tmp_path / "config").mkdir()
    settings = (ROOT / "compose/lines/4.3/rabbitmq.conf").read_text()
    (tmp_path / "config/rabbitmq.conf").write_text(re.sub(r"load_definitions.*", "", settings))

    records = run(tmp_path, "4.3", select=f"{QUEUES} or default_login")

    assert errors(records) == {}
    assert list_noted_names(records["G4"], "assumption") == {"rmqha-application"}


def test_a_policy_is_judged_even_if_applications_declare_the_queues(tmp_path):
    records = run(tmp_path, "3.10", export(policy("ha", r"^ha\.", **MIRRORED, **{"message-ttl": 3000})))

    assert blamed_lines(tmp_path, records["G12"]) == {'"message-ttl": 3000'}


def test_multicast_vrrp_has_one_holder_and_its_faults_take_effect(tmp_path):
    for balancer in ("lb1", "lb2"):
        file = (
            shutil.copytree(ROOT / "compose/reference" / balancer, tmp_path / "config" / balancer) / "keepalived.conf"
        )
        text, removed = re.subn(r"unicast_peer \{[^}]*\}|unicast_src_ip.*", "", file.read_text())
        assert removed == 2
        file.write_text(text)

    records = run(tmp_path, "4.3", select="test_failover.py or test_health_checks.py")

    assert "V6" in records
    assert errors(records) == {}
