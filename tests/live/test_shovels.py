"""G12 and G15 on real containers: a shovel with a wrong routing key, and several sound ones."""

from __future__ import annotations

import json

from tests.support.inputs.definitions import bind, exchange, export, in_vhost, queue, shovel
from tests.support.live_runs import ROOT, list_failed_checks, run_suites

PASSWORD = "only-in-a-uri"
BILLING = "amqp:///billing"


def run(folder, key, *entries):
    definitions = export(
        *(exchange("parcels"), queue("outbox"), bind("parcels", "outbox", "sent")),
        *in_vhost("billing", exchange("intake"), queue("invoices"), bind("intake", "invoices", key)),
        shovel("to-billing", src_queue="outbox", dest_uri=BILLING, dest_exchange="intake"),
        *entries,
    )
    definitions["vhosts"].append({"name": "billing"})
    definitions["users"] = [{"name": "app", "password": PASSWORD, "tags": ""}]
    definitions["permissions"] = [{"user": "app", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}]
    config = folder / "config"
    config.mkdir()
    reference = (ROOT / "compose/lines/4.3/rabbitmq.conf").read_text()
    (config / "rabbitmq.conf").write_text(reference.replace("\nload_def", "\n#load_def"))
    (config / "definitions.json").write_text(json.dumps(definitions, indent=1))
    (config / "enabled_plugins").write_text("[rabbitmq_management,rabbitmq_shovel].\n")
    return run_suites(
        folder, f"--rmq-config={config}", "--rmq-version=4.3", "-k", "every_route_works or backlog_is_kept"
    )


def list_shovels(record, kind, text):
    names = []
    for note in record["notes"]:
        if note["kind"] == kind and text in note["text"]:
            names += note["names"]
    return {name.split()[1] for name in names if name.startswith("shovel ")}


def test_wrong_routing_key_fails_and_names_the_shovel(tmp_path):
    records = run(tmp_path, "shipped")

    for record in (records["G12"], records["G15"]):
        assert list_failed_checks(record) == {"nothing_confirmed_is_lost"}
        assert "shovel to-billing in vhost shop" in record["error"]
        location = next(check["locations"][0] for check in record["checks"] if check["locations"])
        assert '"dest-exchange"' in (tmp_path / location["file"]).read_text().splitlines()[location["line"] - 1]
        assert "dest-exchange-key" in location["fix"]


def test_sound_shovels_pass_and_are_listed(tmp_path):
    brokers = [f"amqp://app:{PASSWORD}@rmq{number}/shop" for number in (1, 2, 3)]
    records = run(
        tmp_path,
        "sent",
        *(queue("first"), queue("invoices"), queue("export"), queue("audit"), exchange("events", "topic")),
        shovel("chain", src_queue="first", dest_queue="invoices", dest_uri=brokers),
        shovel("same-name", src_queue="invoices", dest_queue="invoices", dest_uri=BILLING),
        shovel("tap", src_exchange="events", src_exchange_key="#", dest_queue="audit"),
        shovel("remote", src_queue="export", dest_queue="import", dest_uri=f"amqp://app:{PASSWORD}@198.18.250.9"),
    )

    assert {name: record["error"] for name, record in records.items() if record["outcome"] != "passed"} == {}
    assert list_shovels(records["G15"], "tested", "arrived") == {"to-billing", "chain", "same-name", "tap"}
    assert list_shovels(records["G12"], "tested", "killed") == {"to-billing", "chain", "same-name"}
    assert list_shovels(records["G12"], "not_tested", "") == {"tap", "remote"}
    assert PASSWORD not in str(records)
