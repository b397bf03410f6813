"""G22 on real containers: a sound stack with every protocol in several forms, and one with planted defects."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

from tests.support.inputs.certificates import make_pem
from tests.support.live_runs import ROOT, list_failed_checks, run_suites

SCENARIOS = "every_amqp_port or every_plugin_port"
VIP = "198.18.40.46"
BROKERS = {"rmq1": "198.18.40.40", "rmq2": "198.18.40.41", "rmq3": "198.18.40.42"}
PLUGINS = "[rabbitmq_management,rabbitmq_mqtt,rabbitmq_stomp,rabbitmq_web_mqtt,rabbitmq_web_stomp,rabbitmq_stream].\n"
SETTINGS = """
ssl_options.certfile = /etc/rabbitmq/tls/node.pem
ssl_options.keyfile = /etc/rabbitmq/tls/node.pem
mqtt.listeners.tcp.default = 1884
mqtt.listeners.ssl.default = 8883
stomp.proxy_protocol = true
web_mqtt.ws_path = /mqtt
"""
TLS = "ssl crt /etc/haproxy/certs/bus.pem"
WEBSOCKETS = f"""
frontend websockets
    mode http
    bind :8443 {TLS}
    use_backend web_mqtt if {{ path_beg /mqtt }}
    use_backend web_stomp if {{ path_beg /stomp }}
"""
DATABASE = "\nlisten database\n    bind :5432\n    server db 198.18.41.9:5432\n"


def list_servers(port, options="", brokers=BROKERS):
    lines = []
    for name in brokers:
        lines.append(f"    server {name} {BROKERS[name]}:{port} track amqp_brokers/{name} {options}\n")
    return "".join(lines)


def listen(bind, servers):
    return f"\nlisten port{bind.split()[0]}\n    bind :{bind}\n{servers}"


def run(folder, proxies, settings_by_broker):
    now = datetime.now(UTC)
    pem = make_pem(now - timedelta(days=1), now + timedelta(days=400)).decode()
    reference = ROOT / "compose/lines/4.3"
    files = {
        "enabled_plugins": PLUGINS,
        "definitions.json": (reference / "definitions.json").read_text(),
        "haproxy.cfg": (reference / "haproxy.cfg").read_text() + proxies,
        "tls/node.pem": pem,
    }
    if TLS in proxies:
        files |= {"lb1/certs/bus.pem": pem, "lb2/certs/bus.pem": pem}
    for name in BROKERS:
        own_settings = settings_by_broker.get(name, "")
        files[f"{name}/rabbitmq.conf"] = (reference / "rabbitmq.conf").read_text() + SETTINGS + own_settings
    for name, text in files.items():
        (folder / "config" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "config" / name).write_text(text)
    return run_suites(folder, f"--rmq-config={folder / 'config'}", "--rmq-version=4.3", "-k", SCENARIOS)


def list_names(record, kind):
    return [name for note in record["notes"] if note["kind"] == kind for name in note["names"]]


def read_untested(folder):
    (manifest,) = folder.glob("*/manifest.json")
    return json.loads(manifest.read_text())["untested"]


def build_sound_stack():
    """Return the further proxies, and each broker's further settings."""
    proxies = [
        listen("1883", list_servers(1884)),
        listen("1885 accept-proxy", list_servers(1884)),
        listen("8883", list_servers(8883)),
        listen(f"61614 {TLS}", list_servers(61613, "send-proxy-v2")),
        listen("5552", list_servers(5552)),
        WEBSOCKETS,
        f"backend web_mqtt\n    mode http\n{list_servers(15675)}",
        f"backend web_stomp\n    mode http\n    http-request set-path /ws\n{list_servers(15674)}",
        DATABASE,
    ]
    settings = {}
    for port, name in enumerate(BROKERS, 5561):
        proxies.append(listen(str(port), list_servers(5552, brokers=[name])))
        settings[name] = f"stream.advertised_host = {VIP}\nstream.advertised_port = {port}\n"
    return "".join(proxies), settings


def build_defective_stack():
    proxies = [
        listen("1883", list_servers(1884, brokers=["rmq1"])),
        listen("1885", list_servers(1884, "send-proxy")),
        listen("61613", list_servers(61613)),
        listen("15674", list_servers(15674)),
        listen("15680", list_servers(15672, brokers=["rmq1"])),
    ]
    settings = {
        "rmq1": "stream.advertised_host = localhost\n",
        "rmq2": "stream.advertised_port = 5599\n",
        "rmq3": "stream.advertised_host = mq.example.test\n",
    }
    return "".join(proxies), settings


def test_sound_stack_passes_on_every_port(tmp_path):
    records = run(tmp_path, *build_sound_stack())

    assert {name: record["outcome"] for name, record in records.items()} == {"G16": "passed", "G22": "passed"}
    ports = ["MQTT port 1883", "MQTT port 1885", "MQTT port 8883 with TLS", "STOMP port 61614 with TLS"]
    ports += ["Web MQTT port 8443 with TLS", "Web STOMP port 8443 with TLS", "management port 15672"]
    ports += [f"stream port {port}" for port in (5552, 5561, 5562, 5563)]
    tested = list_names(records["G22"], "tested")
    for port in ports:
        assert f"{port} of the entry point" in tested
        assert any(name.startswith(f"{port} of the standby") for name in tested)
    assert f"stream address {VIP}:5562, which rmq2 advertises" in tested

    untested = read_untested(tmp_path)
    untested_ports = [name for item in untested for name in item["names"] if "port " in name]
    assert [name.split()[1] for name in untested_ports] == ["5432"]
    assert any("only over AMQP 0-9-1" in item["text"] for item in untested)


def test_each_defect_is_named(tmp_path):
    records = run(tmp_path, *build_defective_stack())

    record = records["G22"]
    assert records["G16"]["outcome"] == "passed"
    assert list_failed_checks(record) == {
        "every_port_answers",
        "advertised_addresses_answer",
    }
    suspects = [f"{place['text']} ({place['why']})" for check in record["checks"] for place in check["locations"]]
    for text in (
        "the only broker behind this port",
        "the MQTT listener of rmq1 expects no PROXY header",
        "the STOMP listener of rmq1 expects a PROXY header",
        "stream.advertised_host = localhost",
        "stream.advertised_port = 5599",
    ):
        assert any(text in suspect for suspect in suspects), text
    assert not any("15674" in suspect or "15680" in suspect for suspect in suspects)
    assert "stream address mq.example.test:5552, which rmq3 advertises" in list_names(record, "not_tested")
    assert any(name.startswith("management port 15680") for name in list_names(record, "known_risk"))
