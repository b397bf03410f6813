"""Sound stacks of other shapes than the reference. ``python -m tests.mutation.shapes DIR`` writes each to DIR/NAME.

Together they have every value of the dimensions in README.md. They have no private keys, like a folder from
``rmqha collect``, so the copy generates their certificates.
"""

from __future__ import annotations

import argparse
import base64
import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

NETWORK = "198.19.40"
AMQP_VIP = f"{NETWORK}.200"
MANAGEMENT_VIP = f"{NETWORK}.201"
THREE_BROKERS = ("hare1", "hare2", "hare3")
PROBE_USER = "lb-probe"
PROBE_PASSWORD = "example-only-52be"


@dataclass(frozen=True, kw_only=True)
class Haproxy:
    bind: str
    spread: tuple[str, ...] = ("balance roundrobin",)
    """The lines of the AMQP backend that choose a broker."""
    server_options: tuple[str, ...] = ("", "", "")
    """What follows ``check`` on the line of each broker."""
    management_bind: str = ""
    checks_management: bool = True
    has_split_files: bool = False


@dataclass(frozen=True)
class Vip:
    name: str
    address: str
    priorities: tuple[int, ...]


@dataclass(frozen=True, kw_only=True)
class Keepalived:
    vips: tuple[Vip, ...]
    is_unicast: bool = True
    interval: int = 1
    rise: int = 2


@dataclass(frozen=True, kw_only=True)
class Shape:
    """A stack. A host that is among both ``brokers`` and ``balancers`` runs both."""

    id: str
    description: str
    series: str = "4.3"
    brokers: tuple[str, ...] = THREE_BROKERS
    balancers: tuple[str, ...] = ()
    haproxy: Haproxy | None = None
    keepalived: Keepalived | None = None
    broker_settings: tuple[str, ...] = ()
    domain: str = ""
    """If it is set, the nodes have long names."""
    is_compose: bool = False
    """Whether it is a Compose project, whose balancers run nginx. Otherwise it is the files from servers."""

    @property
    def addresses(self) -> dict[str, str]:
        addresses = {host: f"{NETWORK}.{number}" for number, host in enumerate(self.brokers, start=31)}
        for number, host in enumerate(self.balancers, start=51):
            addresses.setdefault(host, f"{NETWORK}.{number}")
        return addresses

    @property
    def is_mirrored(self) -> bool:
        return self.series == "3.10"

    def qualify(self, host: str) -> str:
        return f"{host}.{self.domain}" if self.domain else host

    def write(self, folder: Path) -> Path:
        for name, text in build_files(self).items():
            path = folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
            path.chmod(0o755 if path.suffix == ".sh" else 0o644)
        return folder


PROXY_PROTOCOL = "proxy_protocol = true"
SHAPES = (
    Shape(
        id="three-controllers",
        description="three hosts that each run a broker, HAProxy and keepalived, whose check needs 20 s to rise",
        balancers=THREE_BROKERS,
        haproxy=Haproxy(bind="0.0.0.0:5673"),
        keepalived=Keepalived(vips=(Vip("amqp", AMQP_VIP, (1, 2, 3)),), interval=2, rise=10),
    ),
    Shape(
        id="active-backup",
        description="two `backup` servers, with a stick table against failing back; a second VIP for management",
        balancers=("gate1", "gate2"),
        haproxy=Haproxy(
            bind=f"{AMQP_VIP}:5672",
            spread=("balance roundrobin", "stick-table type ip size 10", "stick on dst"),
            server_options=("", "backup", "backup"),
            management_bind=f"{MANAGEMENT_VIP}:15672",
        ),
        keepalived=Keepalived(
            vips=(Vip("amqp", AMQP_VIP, (150, 100)), Vip("admin", MANAGEMENT_VIP, (100, 150))),
            is_unicast=False,
        ),
    ),
    Shape(
        id="split-files-by-source",
        description="`balance source` in `conf.d`; TLS at HAProxy; management servers without checks",
        balancers=("gate1", "gate2"),
        haproxy=Haproxy(
            bind="0.0.0.0:5671 ssl crt /etc/haproxy/tls/depot.pem",
            spread=(
                "balance source",
                "acl our_sites src 198.18.0.0/16 198.19.0.0/16",
                "tcp-request content reject unless our_sites",
            ),
            management_bind="0.0.0.0:15672",
            checks_management=False,
            has_split_files=True,
        ),
        keepalived=Keepalived(vips=(Vip("amqp", AMQP_VIP, (150, 100)),)),
    ),
    Shape(
        id="local-proxies",
        description=(
            "HAProxy on the loopback address of two application hosts; `leastconn` with weights; the PROXY protocol"
        ),
        balancers=("app1", "app2"),
        haproxy=Haproxy(
            bind="127.0.0.1:5672",
            spread=("balance leastconn",),
            server_options=("send-proxy weight 100", "send-proxy weight 50", "send-proxy weight 10"),
        ),
        broker_settings=(PROXY_PROTOCOL,),
    ),
    # nginx has no active checks. It needs a series on which a broker in the minority closes its ports.
    Shape(
        id="nginx-compose",
        description="a Compose project with two nginx proxies, no VIP, and mirrored queues",
        series="3.10",
        balancers=("gate1", "gate2"),
        is_compose=True,
    ),
    Shape(
        id="five-listed",
        description="a list of five brokers, with queues on three; TLS at the brokers, and long node names",
        brokers=(*THREE_BROKERS, "hare4", "hare5"),
        domain="depot.test",
        broker_settings=(
            "listeners.tcp = none",
            "listeners.ssl.default = 5671",
            "ssl_options.certfile = /etc/rabbitmq/tls/node.pem",
            "ssl_options.keyfile = /etc/rabbitmq/tls/node.key",
            "ssl_options.verify = verify_none",
            "quorum_queue.initial_cluster_size = 3",
        ),
    ),
)


def build_files(shape: Shape) -> dict[str, str]:
    """Return the text of each file, by its path in the deployment."""
    files = _build_compose_project(shape) if shape.is_compose else _build_server_files(shape)
    files["topology.json"] = _format_queues(shape)
    return files


def _build_server_files(shape: Shape) -> dict[str, str]:
    files = {"rmqha.yaml": f'version: "{shape.series}"\n'}
    if shape.keepalived and len(shape.keepalived.vips) > 1:
        files["rmqha.yaml"] += f"vip: {AMQP_VIP}\n"

    for host in shape.addresses:
        host_files = {"hostname": f"{shape.qualify(host)}\n", "hosts": _format_hosts(shape)}
        if host in shape.brokers:
            host_files |= _build_broker_files(shape)
        if host in shape.brokers and shape.domain:
            host_files["rabbitmq/rabbitmq-env.conf"] = f"USE_LONGNAME=true\nNODENAME=rabbit@{shape.qualify(host)}\n"
        if host in shape.balancers and shape.haproxy:
            host_files |= _build_haproxy_files(shape, shape.haproxy)
        if host in shape.balancers and shape.keepalived:
            host_files |= _build_keepalived_files(shape, shape.keepalived, host)
        for name, text in host_files.items():
            files[f"{host}/etc/{name}"] = text
    return files


def _format_hosts(shape: Shape) -> str:
    lines = []
    for host, address in shape.addresses.items():
        names = f"{shape.qualify(host)} {host}" if shape.domain else host
        lines.append(f"{address} {names}")
    return _join(lines)


def _build_compose_project(shape: Shape) -> dict[str, str]:
    broker_files = _build_broker_files(shape)
    mounts = [f"./{name}:/etc/{name}:ro" for name in broker_files]
    services: dict[str, dict[str, Any]] = {}
    for host in shape.brokers:
        services[host] = {
            "image": f"rabbitmq:{shape.series}-management",
            "environment": {"RABBITMQ_ERLANG_COOKIE": "example-only-5b1e"},
            "volumes": [f"{host}:/var/lib/rabbitmq", *mounts],
        }
    for host in shape.balancers:
        services[host] = {"image": "nginx:stable", "volumes": ["./nginx.conf:/etc/nginx/nginx.conf:ro"]}
    for host, service in services.items():
        service["hostname"] = host
        service["restart"] = "unless-stopped"
        service["networks"] = {"depot": {"ipv4_address": shape.addresses[host]}}

    project = {
        "services": services,
        "networks": {"depot": {"ipam": {"config": [{"subnet": f"{NETWORK}.0/24"}]}}},
        "volumes": dict.fromkeys(shape.brokers),
    }
    return {
        "compose.yaml": yaml.safe_dump(project, sort_keys=False),
        "rmqha.yaml": "definitions: topology.json\n",
        "nginx.conf": _format_nginx(shape),
        **broker_files,
    }


def _build_broker_files(shape: Shape) -> dict[str, str]:
    settings = ["cluster_formation.peer_discovery_backend = classic_config"]
    for number, host in enumerate(shape.brokers, start=1):
        settings.append(f"cluster_formation.classic_config.nodes.{number} = rabbit@{shape.qualify(host)}")
    settings += [
        "load_definitions = /etc/rabbitmq/definitions.json",
        "heartbeat = 20",
        "log.console = true",
        "log.file = false",
        "vm_memory_high_watermark.absolute = 1GB",
        "disk_free_limit.absolute = 500MB",
        *shape.broker_settings,
    ]
    # The files of the reference stack explain these.
    if shape.is_mirrored:
        settings += ["cluster_partition_handling = pause_minority", "queue_master_locator = min-masters"]
        timeout = "{classic_queue_shutdown_timeout, 5000}"
    else:
        settings += ["raft.adaptive_failure_detector.poll_interval = 1000", "queue_leader_locator = balanced"]
        timeout = "{consumer_disconnected_timeout, 10000}"
    advanced = [
        "[{kernel, [{net_ticktime, 8}]},",
        " {rabbit, [{collect_statistics_interval, 2000}, " + timeout + "]}].",
    ]
    return {
        "rabbitmq/rabbitmq.conf": _join(settings),
        "rabbitmq/advanced.config": _join(advanced),
        "rabbitmq/enabled_plugins": "[rabbitmq_management].\n",
        "rabbitmq/definitions.json": _format_definitions(shape),
    }


def _format_definitions(shape: Shape) -> str:
    definitions: dict[str, list[dict[str, Any]]] = {
        "vhosts": [{"name": "depot"}],
        "users": [{"name": "depot-app", "password": "example-only-c81d", "tags": ""}],
        "permissions": [{"user": "depot-app", "vhost": "depot", "configure": ".*", "write": ".*", "read": ".*"}],
    }
    if shape.haproxy:
        definitions["users"].append({"name": PROBE_USER, "password": PROBE_PASSWORD, "tags": "policymaker"})
    if shape.is_mirrored:
        mirroring = {
            "ha-mode": "all",
            "ha-sync-mode": "automatic",
            "ha-promote-on-failure": "when-synced",
            "ha-promote-on-shutdown": "when-synced",
        }
        policy = {"vhost": "depot", "name": "ha", "pattern": ".*", "apply-to": "queues", "priority": 1}
        definitions["policies"] = [{**policy, "definition": mirroring}]
    return json.dumps(definitions, indent=2) + "\n"


def _format_queues(shape: Shape) -> str:
    """Return the definitions that are imported once the cluster has formed."""
    arguments = {} if shape.is_mirrored else {"x-queue-type": "quorum"}
    queue = {"vhost": "depot", "name": "parcels", "durable": True, "auto_delete": False, "arguments": arguments}
    return json.dumps({"queues": [queue]}, indent=2) + "\n"


HAPROXY_DEFAULTS = """\
global
    log stdout format raw local0
    maxconn 8000
    stats socket /run/haproxy/admin.sock mode 600 level admin

defaults
    log global
    mode tcp
    option tcplog
    option dontlognull
    option redispatch
    retries 3
    timeout connect 3s
    timeout client 3m
    timeout server 3m
    timeout check 2s
"""


def _build_haproxy_files(shape: Shape, haproxy: Haproxy) -> dict[str, str]:
    sections = {"amqp": _format_amqp(shape, haproxy)}
    if haproxy.management_bind:
        sections["management"] = _format_management(shape, haproxy)
    if shape.keepalived:
        sections["alive"] = _format_pages(shape)

    if haproxy.has_split_files:
        files = {f"haproxy/conf.d/{name}.cfg": text for name, text in sections.items()}
        files["haproxy/haproxy.cfg"] = HAPROXY_DEFAULTS
    else:
        files = {"haproxy/haproxy.cfg": "\n".join([HAPROXY_DEFAULTS, *sections.values()])}
    if haproxy.bind.startswith(AMQP_VIP):
        files["sysctl.d/60-vip.conf"] = "net.ipv4.ip_nonlocal_bind = 1\n"
    return files


def _format_pages(shape: Shape) -> str:
    """Return the sections for keepalived's check. A balancer on a broker's host cannot lose all brokers alone."""
    page = ["mode http", "bind 127.0.0.1:8405", "monitor-uri /alive"]
    if not set(shape.balancers).isdisjoint(shape.brokers):
        return _format_section("frontend alive", page)

    without_brokers = "monitor fail if { nbsrv(amqp) eq 0 }"
    page.append(without_brokers + " { nbsrv(balancers) gt 0 }")
    report = ["mode http", "bind :8406", "monitor-uri /brokers", without_brokers]
    balancers = ["mode http", "option httpchk GET /brokers"]
    for host in shape.balancers:
        balancers.append(f"server {host} {shape.addresses[host]}:8406 check inter 500ms fall 1 rise 6")
    sections = {"frontend alive": page, "frontend has_brokers": report, "backend balancers": balancers}
    return "\n".join(_format_section(heading, lines) for heading, lines in sections.items())


def _format_amqp(shape: Shape, haproxy: Haproxy) -> str:
    """Return the sections for AMQP. Their check is the reference's for 4.3: a write that needs a majority."""
    login = base64.b64encode(f"{PROBE_USER}:{PROBE_PASSWORD}".encode()).decode()
    request = (
        rf"PUT /api/global-parameters/lb-probe HTTP/1.0\r\nAuthorization: Basic {login}\r\n"
        r"Content-Type: application/json\r\nContent-Length: 11\r\n\r\n{\"value\":1}"
    )
    proxy_option = " send-proxy" if PROXY_PROTOCOL in shape.broker_settings else ""
    backend = [
        *haproxy.spread,
        "option tcp-check",
        "tcp-check connect port 15672",
        f'tcp-check send "{request}"',
        'tcp-check expect rstring "^HTTP/1.[01] 20[14]"',
        f"tcp-check connect port 5672{proxy_option}",
        "tcp-check send-binary 414d515000000901",
        "tcp-check expect binary 01",
        "default-server inter 1s fall 2 rise 2 on-marked-down shutdown-sessions",
    ]
    for host, options in zip(shape.brokers, haproxy.server_options, strict=True):
        backend.append(f"server {host} {shape.addresses[host]}:5672 check {options}".rstrip())

    if haproxy.has_split_files:
        frontend = _format_section("frontend amqp", [f"bind {haproxy.bind}", "default_backend amqp"])
        return frontend + "\n" + _format_section("backend amqp", backend)
    return _format_section("listen amqp", [f"bind {haproxy.bind}", *backend])


def _format_management(shape: Shape, haproxy: Haproxy) -> str:
    lines = [f"bind {haproxy.management_bind}", "mode http", "option httplog", "balance roundrobin"]
    check = ""
    if haproxy.checks_management:
        lines += ["option httpchk GET /", "default-server inter 2s fall 2 rise 2"]
        check = " check"
    lines += [f"server {host} {shape.addresses[host]}:15672{check}" for host in shape.brokers]
    return _format_section("listen management", lines)


CHECK_SCRIPT = "#!/bin/sh\nexec curl -fsS -o /dev/null --max-time 1 http://127.0.0.1:8405/alive\n"


def _build_keepalived_files(shape: Shape, keepalived: Keepalived, host: str) -> dict[str, str]:
    check = [
        'script "/etc/keepalived/check_haproxy.sh"',
        f"interval {keepalived.interval}",
        "timeout 2",
        "fall 2",
        f"rise {keepalived.rise}",
    ]
    lines = _build_block("global_defs", [f"router_id {host}", "enable_script_security", "script_user root"])
    lines += _build_block("vrrp_script proxy_alive", check)

    for router_id, vip in enumerate(keepalived.vips, start=40):
        instance = [
            "state BACKUP",
            "nopreempt",
            "interface eth0",
            f"virtual_router_id {router_id}",
            f"priority {vip.priorities[shape.balancers.index(host)]}",
            "advert_int 1",
            "garp_master_refresh 5",
            "garp_master_refresh_repeat 1",
        ]
        if keepalived.is_unicast:
            peers = [shape.addresses[peer] for peer in shape.balancers if peer != host]
            instance.append(f"unicast_src_ip {shape.addresses[host]}")
            instance += _build_block("unicast_peer", peers)
        instance += _build_block("virtual_ipaddress", [f"{vip.address} dev eth0"])
        instance += _build_block("authentication", ["auth_type PASS", "auth_pass exmpl7qx"])
        instance += _build_block("track_script", ["proxy_alive"])
        lines += _build_block(f"vrrp_instance {vip.name}", instance)
    return {"keepalived/keepalived.conf": _join(lines), "keepalived/check_haproxy.sh": CHECK_SCRIPT}


def _format_nginx(shape: Shape) -> str:
    """Return nginx.conf. With ``max_fails=0``, a broker gets clients as soon as it is back."""
    servers = [f"server {shape.addresses[host]}:5672 max_fails=0;" for host in shape.brokers]
    listener = ["listen 5672;", "proxy_pass brokers;", "proxy_connect_timeout 2s;", "proxy_timeout 3m;"]
    stream = _build_block("upstream brokers", servers) + _build_block("server", listener)

    lines = ["worker_processes 1;", "worker_rlimit_nofile 8192;", "error_log stderr notice;"]
    lines += _build_block("events", ["worker_connections 8000;"])
    lines += _build_block("stream", stream)
    return _join(lines)


def _format_section(heading: str, lines: Sequence[str]) -> str:
    return _join([heading, *_indent(lines)])


def _build_block(heading: str, lines: Sequence[str]) -> list[str]:
    return [heading + " {", *_indent(lines), "}"]


def _indent(lines: Sequence[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def _join(lines: Sequence[str]) -> str:
    return "\n".join(lines) + "\n"


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="shapes", description="Write each shape of stack as a deployment.")
    parser.add_argument("folder", type=Path, metavar="DIR", help="gets one sub-folder for each shape")
    folder = parser.parse_args(arguments).folder
    for shape in SHAPES:
        shape.write(folder / shape.id)


if __name__ == "__main__":
    main()
