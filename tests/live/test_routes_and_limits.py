"""G15 to G18 on real containers: one stack with a mistake for each, and its sound counterpart."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

from tests.support.inputs.certificates import make_pem
from tests.support.inputs.definitions import bind, exchange, export, queue
from tests.support.live_runs import ROOT, list_failed_checks, run_suites

SCENARIOS = "every_route_works or every_amqp_port or validity_period or full_queue"
NOW = datetime.now(UTC)
PLUGINS = "[rabbitmq_management,rabbitmq_consistent_hash_exchange].\n"
BROKER_TLS = """
listeners.ssl.default = 5671
ssl_options.certfile = /etc/rabbitmq/tls/node.pem
ssl_options.keyfile = /etc/rabbitmq/tls/node.pem
"""
PROXY_TLS = """
frontend terminated
    bind 0.0.0.0:5673 ssl crt /etc/haproxy/certs/bus.pem
    default_backend amqp_brokers

listen amqps
    bind 0.0.0.0:5671
    default-server inter 1s fall 2 rise 2
"""


def run(folder, *, is_sound):
    def pem(days):
        return make_pem(NOW - timedelta(days=100), NOW + timedelta(days=days)).decode()

    definitions = export(
        exchange("shards", "x-consistent-hash"),
        queue("shard", single_active_consumer=True, max_length=4000),
        queue("jobs", max_length=5000, overflow="reject-publish" if is_sound else "reject-publish-dlx"),
        queue("events", "stream"),
        bind("shards", "shard", "1"),
    )
    servers = "".join(f"    server rmq{n + 1} 198.18.40.4{n}:5671 check\n" for n in range(3 if is_sound else 1))
    reference = ROOT / "compose/lines/4.3"
    files = {
        "definitions.json": json.dumps(definitions, indent=1),
        "enabled_plugins": PLUGINS,
        "rmq3/enabled_plugins": PLUGINS if is_sound else "[rabbitmq_management].\n",
        "rabbitmq.conf": (reference / "rabbitmq.conf").read_text().replace("\nload_def", "\n#load_def") + BROKER_TLS,
        "haproxy.cfg": (reference / "haproxy.cfg").read_text() + PROXY_TLS + servers,
        "tls/node.pem": pem(400),
        "lb1/certs/bus.pem": pem(400),
        "lb2/certs/bus.pem": pem(10 if is_sound else -10),
    }
    for name, text in files.items():
        (folder / "config" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "config" / name).write_text(text)
    return run_suites(folder, f"--rmq-config={folder / 'config'}", "--rmq-version=4.3", "-k", SCENARIOS)


def list_suspects(record):
    return " ".join(
        f"{location['file']} {location['text']}" for check in record["checks"] for location in check["locations"]
    )


def list_notes(record, kind):
    return " ".join(f"{' '.join(note['names'])}: {note['text']}" for note in record["notes"] if note["kind"] == kind)


def test_each_mistake_fails_its_promise_and_is_named(tmp_path):
    records = run(tmp_path, is_sound=False)

    assert list_failed_checks(records["G15"]) == {"every_broker_has_the_exchange_types", "every_broker_routes_alike"}
    assert "rmq3/enabled_plugins" in list_suspects(records["G15"])
    assert list_failed_checks(records["G16"]) == {"every_port_outlives_each_broker"}
    assert "port 5671 with TLS" in records["G16"]["error"]
    assert "while rmq1 was down" in records["G16"]["error"]
    assert "5673" not in records["G16"]["error"]
    assert list_failed_checks(records["G17"]) == {"certificates_are_valid"}
    assert "lb2/certs/bus.pem" in records["G17"]["error"]
    assert f"expired on {NOW - timedelta(days=10):%Y-%m-%d}" in records["G17"]["error"]
    assert "nothing_confirmed_is_lost" in list_failed_checks(records["G18"])
    assert '"x-overflow": "reject-publish-dlx"' in list_suspects(records["G18"])
    assert "overflow_settings_apply" in list_failed_checks(records["G18"])


def test_sound_stack_passes_with_its_known_risks(tmp_path):
    records = run(tmp_path, is_sound=True)

    assert {name: record["error"] for name, record in records.items() if record["outcome"] != "passed"} == {}
    assert "exchange shards" in list_notes(records["G15"], "tested")
    assert "port 5671 with TLS of the standby" in list_notes(records["G16"], "tested")
    assert "lb2/certs/bus.pem" in list_notes(records["G17"], "known_risk")
    assert list_notes(records["G17"], "not_tested") == ""
    dropping_queues = list_notes(records["G18"], "condition")
    assert "queue shard in vhost shop: drops its oldest messages after 27 s" in dropping_queues
    assert "queue jobs" in list_notes(records["G18"], "tested")
