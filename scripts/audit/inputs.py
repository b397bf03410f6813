"""Writes the configurations that some stages of the audit need, as changes to the reference for RabbitMQ 4.3."""

from __future__ import annotations

from pathlib import Path

from scripts.soak import ROOT

REFERENCE = ROOT / "compose/lines/4.3"
MQTT_PROXY = """
listen mqtt
    bind :1883
    server rmq1 198.18.40.40:1883 track amqp_brokers/rmq1
    server rmq2 198.18.40.41:1883 track amqp_brokers/rmq2
    server rmq3 198.18.40.42:1883 track amqp_brokers/rmq3
"""


def write_inputs(folder: Path) -> dict[str, Path]:
    """Write the inputs, and return their paths by the names that the stages use.

    ``deployed`` and ``new`` differ in one setting of the brokers, for a rollout. G22 applies only to a stack with a
    port such as that of ``mqtt``, and G24 only with an ``agreement`` that states a number of connections.
    """
    broker_config = (REFERENCE / "rabbitmq.conf").read_text(encoding="utf-8")
    haproxy_config = (REFERENCE / "haproxy.cfg").read_text(encoding="utf-8")
    files = {
        "deployed/rabbitmq.conf": broker_config,
        "new/rabbitmq.conf": broker_config + "channel_max = 512\n",
        "mqtt/enabled_plugins": "[rabbitmq_management,rabbitmq_mqtt].\n",
        "mqtt/haproxy.cfg": haproxy_config + MQTT_PROXY,
        "agreement.yaml": "load:\n  connections: 20\n",
    }
    for name, text in files.items():
        file = folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")

    return {
        "deployed": folder / "deployed",
        "new": folder / "new",
        "mqtt": folder / "mqtt",
        "agreement": folder / "agreement.yaml",
    }
