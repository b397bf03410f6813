"""Writes small deployments for the plugin tests, and runs the shipped suites on them without an engine."""

from __future__ import annotations

import json
import os
from pathlib import Path

from tests.plugin.bad_input import machine

DEPLOYED = {
    "rabbitmq.conf": "cluster_partition_handling = pause_minority\ndefault_pass = 0ldS3cret\n",
    "haproxy.cfg": "defaults\n  timeout client 1h\n",
    "keepalived.conf": "vrrp_instance a {\n  advert_int 1\n}\n",
}

ROOT = Path(__file__).parents[3]
MINORITY = "cluster_partition_handling = pause_minority\n"


def write_files(place: Path, files: dict[str, str]) -> None:
    """Write each text to its path below ``place``, creating folders as needed."""
    for name, text in files.items():
        (place / name).parent.mkdir(parents=True, exist_ok=True)
        (place / name).write_text(text)


def write_deployment(folder, brokers, settings="", queue_type="classic", advanced=""):
    """Write the server files of this many brokers and an export with one queue, and return their folder."""
    names = [f"mq{n}" for n in range(1, brokers + 1)]
    peers = "".join(f"cluster_formation.classic_config.nodes.{name[2:]} = rabbit@{name}\n" for name in names)
    for name in names:
        etc = folder / "shop" / name / "etc" / "rabbitmq"
        etc.mkdir(parents=True)
        (etc / "rabbitmq.conf").write_text(settings + peers)
        if advanced:
            (etc / "advanced.config").write_text(advanced)
    queue = {"name": "orders", "vhost": "/", "durable": True, "arguments": {"x-queue-type": queue_type}}
    export = {"rabbit_version": "3.10.8", "vhosts": [{"name": "/"}], "queues": [queue]}
    (folder / "shop" / "export.json").write_text(json.dumps(export, indent=1))
    return folder / "shop"


def run_in_checkout(folder, *options):
    """Run pytest in this checkout, with its reports below ``folder``."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}
    arguments = ["-p", "no:cacheprovider", f"--rmq-reports={folder / 'reports'}", *options]
    return machine.run("session", arguments, ROOT, environment)
