"""The plan names each file of RabbitMQ, HAProxy or keepalived that the copy does not use, and each unserved broker."""

from __future__ import annotations

import pytest
import yaml

from pytest_rmqha.importers.loader import load_deployment
from tests.support.inputs.server_folders import BROKERS, DISCOVERY, make_haproxy, make_keepalived, write_and_load

HAPROXY = {"image": "haproxy:3.0", "volumes": ["./lb.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
SERVERS = {name: name for name in BROKERS}
EXPORT = '{"queues": [{"name": "orders", "vhost": "/"}]}'


def compose(more=None, **body):
    brokers = {name: {"image": "rabbitmq:4.1-management", **body} for name in BROKERS}
    return yaml.dump({"services": {**brokers, **(more or {})}})


def find_notes(folder, files, words="NOT TESTED"):
    return " ".join(text for text in write_and_load(folder, files).assumptions if words in text)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("image/etc/rabbitmq.conf", "heartbeat = 10"),
        ("image/enabled_plugins", "[rabbitmq_shovel]."),
        ("tuning.conf", "cluster_partition_handling = pause_minority"),
        ("cluster.config", "[{rabbit, [{heartbeat, 10}]}]."),
        (".deploy/a/b/c/d/edge.cfg", make_haproxy()),
        ("vrrp.conf.standby", make_keepalived()),
        ("roles/lb/haproxy.j2", make_haproxy()),
        ("queues.json", EXPORT),
    ],
)
def test_unused_file_is_named(tmp_path, name, text):
    assert f"NOT TESTED: {name}" in find_notes(tmp_path, {"compose.yaml": compose(), name: text})


def test_used_and_unrelated_files_are_not_named(tmp_path):
    files = {
        "compose.yaml": compose({"lb": HAPROXY}, volumes=["./peers.conf:/etc/rabbitmq/rabbitmq.conf"]),
        "peers.conf": DISCOVERY,
        "lb.cfg": make_haproxy(SERVERS),
        "web.conf": "server {\n  listen 80;\n}\n",
        "pool.conf": "listen = 9000\n",
        "manifest.json": '{"permissions": ["tabs"]}',
    }
    assert find_notes(tmp_path, files) == ""


@pytest.mark.parametrize(
    "files",
    [
        {"rabbitmq.conf": DISCOVERY, "enabled_plugins": "[rabbitmq_shovel]."},
        {
            "compose.yaml": compose(volumes=["./enabled_plugins:/etc/rabbitmq/enabled_plugins"]),
            "enabled_plugins": "[].",
        },
        {"lb/etc/haproxy/haproxy.cfg": "defaults\n mode tcp\n", "lb/etc/haproxy/conf.d/mq.cfg": make_haproxy()},
        {"rabbitmq.conf": DISCOVERY, "a/export.json": EXPORT, "b/export.json": EXPORT},
    ],
    ids=["plugins of servers", "plugins of services", "drop-in", "export twice"],
)
def test_file_that_the_run_amends_or_merges_is_used(tmp_path, files):
    assert find_notes(tmp_path, files) == ""


def test_file_with_the_peers_is_marked(tmp_path):
    notes = find_notes(tmp_path, {"compose.yaml": compose(), "peers.conf": DISCOVERY})
    assert notes.startswith("No service of the copy mounts")
    assert "peers.conf (lists the peers)" in notes


def test_file_that_is_mounted_where_nothing_reads_it_is_named(tmp_path):
    files = {"compose.yaml": compose(volumes=[".:/srv"]), "peers.conf": DISCOVERY, "lb.cfg": make_haproxy()}
    notes = find_notes(tmp_path, files)
    assert "peers.conf (lists the peers; a broker has it, but" in notes
    assert "lb.cfg," in notes


def test_unused_variant_of_a_server_file_is_named(tmp_path):
    files = {"rabbitmq.conf": DISCOVERY, "haproxy.cfg": make_haproxy(), "haproxy-test.cfg": make_haproxy(bind=":1")}
    assert find_notes(tmp_path, files).endswith(": haproxy-test.cfg.")


def test_compose_file_whose_brokers_are_not_recognised_is_named(tmp_path):
    files = {"compose.yaml": compose(image="our-rabbit"), "haproxy.cfg": make_haproxy(SERVERS)}
    assert "No broker was recognised in compose.yaml" in find_notes(tmp_path, files)

    roles = yaml.dump({"roles": dict.fromkeys(BROKERS, "broker")})
    assert write_and_load(tmp_path, {"rmqha.yaml": roles}).project_files


def test_health_check_shows_that_an_own_image_is_a_broker(tmp_path):
    services = compose(image="our-rabbit", healthcheck={"test": "rabbitmq-diagnostics -q ping"})

    assert len(write_and_load(tmp_path, {"compose.yaml": services}).topology.brokers) == len(BROKERS)


def test_proxy_in_another_project_is_named_and_can_be_included(tmp_path):
    edge = {"edge/compose.yaml": yaml.dump({"services": {"lb": HAPROXY}}), "edge/lb.cfg": make_haproxy(SERVERS)}
    notes = find_notes(tmp_path, {"bus/compose.yaml": compose(), **edge})
    assert "The proxies in edge/compose.yaml are NOT TESTED" in notes

    combined = {"compose.yaml": "include: [bus/compose.yaml, edge/compose.yaml]"}
    assert len(write_and_load(tmp_path, combined).topology.balancers) == 1
    assert find_notes(tmp_path, {}) == ""


@pytest.mark.parametrize(
    "files",
    [{"compose.yaml": compose({"lb": HAPROXY}, environment={"CLUSTER_WITH": "mq1"})}, {"rabbitmq.conf": DISCOVERY}],
)
@pytest.mark.parametrize(("served", "unserved"), [(["mq1"], "mq2, mq3"), (["mq1", "mq2", "mq3"], "")])
def test_broker_behind_no_proxy_is_named(tmp_path, files, served, unserved):
    management = "listen management\n  bind :15672\n  server mq3 mq3:15672\n"
    config = make_haproxy({name: name for name in served}, more=management)
    config_name = "lb.cfg" if "compose.yaml" in files else "haproxy.cfg"

    notes = find_notes(tmp_path, {**files, config_name: config}, "No proxy forwards")

    assert notes.partition("AMQP to ")[2].partition(", so")[0] == unserved


@pytest.mark.parametrize(
    ("command", "is_named"),
    [
        ("echo 'heartbeat = 5' | sudo tee -a /etc/rabbitmq/rabbitmq.conf", True),
        ("cat > /etc/rabbitmq/rabbitmq.conf <<END", True),
        ("cp /vagrant/rabbitmq.conf /etc/rabbitmq/rabbitmq.conf", False),
    ],
)
def test_script_that_writes_the_settings_of_servers_is_named(tmp_path, command, is_named):
    (tmp_path / "rabbitmq.conf").write_text("cluster_partition_handling = autoheal\n")
    (tmp_path / "rmqha.yaml").write_text("roles: {mq1: broker, mq2: broker}\n")
    (tmp_path / "node.sh").write_text(f"#!/bin/sh\n{command}\n")

    assumptions = load_deployment(tmp_path).assumptions

    assert any("node.sh:2" in text for text in assumptions) is is_named
