"""The files that ``rmqha collect`` reads from three fake brokers."""

import json

from pytest_rmqha.servers.collect import collect
from tests.support.doubles.fake_servers import BROKERS, encode, make_broker

CONF = "/etc/rabbitmq/rabbitmq.conf"
FILES = {
    CONF: "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@mq{n}\n" for n in (1, 2, 3)),
    "/etc/rabbitmq/enabled_plugins": "[rabbitmq_management].\n",
    "/etc/hosts": "".join(f"{address} {name}\n" for name, address in BROKERS.items()),
}


def read_fake_servers(more=None, export=None, changed=900, cluster="orders", access=None, **facts):
    """Only mq1 has ``more`` files. One without a text is binary."""
    hosts = [make_broker(name, **facts).survey for name in BROKERS]
    for host in hosts:
        host.cluster = cluster
        host.ssh.access = access or host.ssh.access
        files = FILES | ((more or {}) if host.name == "mq1" else {})
        host.ssh.answers["find -L"] = "".join(
            f"{encode(path)} 644 {changed} {'-' if text is None else '+' + encode(text)}\n"
            for path, text in files.items()
        )
        host.ssh.answers["export_definitions"] = json.dumps({"vhosts": [{"name": "/"}], **(export or {})})
    reading = collect.read_servers(hosts, "")
    assert not any(host.ssh.changes for host in hosts)
    return reading
