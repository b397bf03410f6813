"""Deployments of the common shapes, started from unedited files. Official images are replaced by their imitations."""

from __future__ import annotations

from pathlib import Path

import docker
import pytest
from imitation import imitate, imitate_balancer, management, plain

from tests.support.live_runs import run_suites

ROOT = Path(__file__).resolve().parents[2]
SERVED = "served_and_spread or has_its_replicas"
DISCOVERY = "cluster_formation.peer_discovery_backend = classic_config\n" + "".join(
    f"cluster_formation.classic_config.nodes.{n} = rabbit@mq{n}\n" for n in (1, 2, 3)
)
BROKERS = """\
x-broker: &broker
  image: rabbitmq:${RABBITMQ_TAG}
  environment: {RABBITMQ_ERLANG_COOKIE: "${COOKIE}"}
  volumes: [./rabbitmq:/etc/rabbitmq]
  networks: [bus]
services:
  mq1: {<<: *broker, hostname: mq1, container_name: shop-mq1}
  mq2: {<<: *broker, hostname: mq2, container_name: shop-mq2}
  mq3: {<<: *broker, hostname: mq3, container_name: shop-mq3}
"""
PROJECT = {
    ".env": "RABBITMQ_TAG=4.3-management\nCOOKIE=made-up-cookie\n",
    "rabbitmq/rabbitmq.conf": DISCOVERY,
    "rabbitmq/enabled_plugins": "[rabbitmq_management].\n",
}


def write_haproxy(servers, options="", more=""):
    lines = "".join(f"  server mq{n} {address}:5672 check inter 1s{options}\n" for n, address in enumerate(servers, 1))
    return (
        f"{more}defaults\n  mode tcp\n  timeout connect 3s\n  timeout client 3h\n  timeout server 3h\n"
        f"listen amqp\n  bind :5672\n  balance roundrobin\n{lines}"
    )


def write_keepalived(priority):
    return (
        f"vrrp_instance mq {{\n  state BACKUP\n  nopreempt\n  interface eth0\n  virtual_router_id 7\n"
        f"  priority {priority}\n"
        "  virtual_ipaddress {\n    198.18.71.100/24\n  }\n}\n"
    )


RESOLVERS = {
    **PROJECT,
    "compose.yaml": BROKERS
    + """\
  proxy:
    image: haproxy:lts
    ports: ["5672:5672"]
    volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro]
    depends_on: [mq1, mq2, mq3]
    networks: [bus]
networks:
  bus: {external: true}
""",
    "haproxy.cfg": write_haproxy(
        ("mq1", "mq2", "mq3"), " resolvers docker init-addr none", "resolvers docker\n  nameserver dns 127.0.0.11:53\n"
    ),
}
SIDECARS = {
    **PROJECT,
    "compose.yaml": BROKERS
    + "".join(
        f"""\
  edge{n}:
    image: haproxy:lts
    volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro]
    networks: {{bus: {{ipv4_address: 198.18.71.2{n}}}}}
  vrrp{n}:
    image: example/keepalived
    network_mode: service:edge{n}
    cap_add: [NET_ADMIN]
    volumes: [./vrrp{n}.conf:/etc/keepalived/keepalived.conf:ro]
"""
        for n in (1, 2)
    )
    + "networks:\n  bus: {ipam: {config: [{subnet: 198.18.71.0/24}]}}\n",
    "haproxy.cfg": write_haproxy(("mq1", "mq2", "mq3")),
    "vrrp1.conf": write_keepalived(150),
    "vrrp2.conf": write_keepalived(100),
}
FLAT = {
    "rmqha.yaml": 'version: "4.3"\n',
    "haproxy.cfg": write_haproxy(f"198.18.72.1{n}" for n in (1, 2, 3)),
    "rabbitmq.conf": "heartbeat = 30\n",
}


@pytest.fixture(scope="module")
def broker_image():
    imitate(docker.from_env(timeout=120), "4.3")
    return f"--rmq-image={management('4.3')}"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def verify(folder, files, *options):
    """Return scenario id -> its record in the manifest, after checking that the deployment was only read."""
    deployment = write(folder / "shop", files)
    records = run_suites(folder, f"--rmq-deployment={deployment}", *options)
    assert {
        str(path.relative_to(deployment)): path.read_text() for path in deployment.rglob("*") if path.is_file()
    } == files
    return records


def list_outcomes(records):
    return {name: record["outcome"] for name, record in records.items()}


def test_mounted_configuration_folder_and_resolving_proxy_pass(tmp_path, broker_image):
    imitate_balancer(docker.from_env(timeout=120), "haproxy")
    proxy = f"--rmq-balancer-image={plain('haproxy')}"

    records = verify(tmp_path, RESOLVERS, broker_image, proxy, "-k", f"{SERVED} or single_point")

    assert list_outcomes(records) == {"G3": "passed", "G6": "passed", "G13": "failed"}


def test_keepalived_beside_each_proxy_moves_the_vip(tmp_path, broker_image):
    records = verify(tmp_path, SIDECARS, broker_image, "-k", f"{SERVED} or killing_the_holders_host")

    assert list_outcomes(records) == dict.fromkeys(("G3", "G6", "V2"), "passed")


def test_brokers_with_a_user_and_proxy_with_an_official_error_page_pass(tmp_path, broker_image):
    user_settings = (
        '  user: "1000:1000"\n  platform: linux/s390x\n'
        "  volumes: [./rabbitmq:/etc/rabbitmq, ./data:/var/lib/rabbitmq/mnesia]"
    )
    page = "  mode tcp\n  errorfile 503 /usr/local/etc/haproxy/errors/503.http\n"
    files = {
        **SIDECARS,
        "compose.yaml": SIDECARS["compose.yaml"].replace("  volumes: [./rabbitmq:/etc/rabbitmq]", user_settings),
        "haproxy.cfg": SIDECARS["haproxy.cfg"].replace("  mode tcp\n", page),
    }
    (write(tmp_path / "shop", files) / "rabbitmq/rabbitmq.conf").chmod(0o600)

    records = verify(tmp_path, files, broker_image, "-k", SERVED)

    assert list_outcomes(records) == {"G3": "passed", "G6": "passed"}


def test_flat_folder_with_one_proxy_fails_as_a_single_point_of_failure(tmp_path):
    records = verify(tmp_path, FLAT, "-k", f"{SERVED} or single_point")

    assert list_outcomes(records) == {"G3": "passed", "G6": "passed", "G13": "failed"}


def test_a_new_default_password_does_not_apply_to_recreated_brokers(tmp_path, broker_image):
    def with_password(password):
        variables = f"{{RABBITMQ_DEFAULT_USER: app, RABBITMQ_DEFAULT_PASS: {password}, RABBITMQ_ERLANG_COOKIE"
        return {**RESOLVERS, "compose.yaml": RESOLVERS["compose.yaml"].replace("{RABBITMQ_ERLANG_COOKIE", variables)}

    imitate_balancer(docker.from_env(timeout=120), "haproxy")
    deployed = write(tmp_path / "deployed", with_password("made-up-first"))
    changed = {**with_password("made-up-second"), "haproxy.cfg": RESOLVERS["haproxy.cfg"].replace("3h", "4h")}
    options = f"--rmq-balancer-image={plain('haproxy')}", f"--rmq-config-base={deployed}", "--rmq-rollout"

    records = verify(tmp_path, changed, broker_image, *options, "-k", "rollout")

    assert list_outcomes(records) == {"R7": "passed", "R10": "failed", "R11": "passed"}
    assert "the login with default_user and default_pass is missing" in records["R10"]["error"]
    actions = [step["action"] for step in records["R7"]["runbook"]]
    assert actions == ["reload HAProxy on proxy", *(f"drain and recreate mq{n}" for n in (1, 2, 3))]
