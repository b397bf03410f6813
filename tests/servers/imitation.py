"""Containers that imitate delivered servers: three brokers and two balancers, and a jump host for the operator.

``python -m tests.servers.imitation FOLDER [DEFECT]`` starts them until it is interrupted, and writes FOLDER/ssh_config.
SSH reaches the jump host through the engine, and the others through it, so this machine needs no route to them.
"""

import contextlib
import hashlib
import json
import secrets
import shlex
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from docker.types import IPAMConfig, IPAMPool

from pytest_rmqha.adapters import leftovers
from pytest_rmqha.adapters.archives import FileToPut
from pytest_rmqha.adapters.engine import SERVICE, Engine
from pytest_rmqha.images import building
from pytest_rmqha.images.spec import ImageSpec, image_specs
from pytest_rmqha.images.store import find_missing, require_present
from tests.contract.small_run import free_subnet

BROKERS, BALANCERS, JUMP = ("mq1", "mq2", "mq3"), ("edge1", "edge2"), "jump"
HOSTS = (*BROKERS, *BALANCERS)
ZONES = {"mq2": "Asia/Shanghai", "edge2": "America/Chicago"}  # both are abbreviated as CST
CLUSTER, COOKIE, PASSWORD = "orders-production", "COOKIE-OF-THE-IMITATION", "example-only-91c4"
RABBITMQ_CONF = f"""\
cluster_name = {CLUSTER}
cluster_partition_handling = pause_minority
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit@mq1
cluster_formation.classic_config.nodes.2 = rabbit@mq2
cluster_formation.classic_config.nodes.3 = rabbit@mq3
heartbeat = 20
"""
HAPROXY_CFG = """\
global
    log /dev/log local0
    maxconn 4000
    user haproxy
    group haproxy
    stats socket /run/haproxy/admin.sock mode 660 level admin
defaults
    log global
    mode tcp
    option dontlognull
    option redispatch
    retries 3
    timeout connect 3s
    timeout check 2s
    timeout client 3m
    timeout server 3m
listen amqp
    bind *:5672
    bind *:5671 ssl crt /etc/ssl/private/edge.pem
    balance roundrobin
    option tcp-check
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
    default-server inter 1s fall 2 rise 2 on-marked-down shutdown-sessions
{servers}
frontend alive
    mode http
    bind 127.0.0.1:8405
    monitor-uri /alive
"""
KEEPALIVED_CONF = """\
global_defs {{
    enable_script_security
    script_user root
}}
vrrp_script haproxy {{
    script "/usr/local/sbin/check-haproxy.sh"
    interval 1
    timeout 2
    fall 2
    rise 2
}}
vrrp_instance rabbitmq {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 51
    priority {priority}
    advert_int 1
    garp_master_refresh 5
    unicast_src_ip {own}
    unicast_peer {{
        {peer}
    }}
    virtual_ipaddress {{
        {vip}/24
    }}
    track_script {{
        haproxy
    }}
}}
"""
QUEUE = {"vhost": "orders", "durable": True, "auto_delete": False}
DEFINITIONS = {
    "vhosts": [{"name": "orders"}],
    "users": [{"name": "orders-app", "password": PASSWORD, "tags": "management"}],
    "permissions": [{"user": "orders-app", "vhost": "orders", "configure": ".*", "write": ".*", "read": ".*"}],
    "policies": [{"vhost": "orders", "name": "work", "pattern": "^work", "definition": {"delivery-limit": 50}}],
    "exchanges": [{**QUEUE, "name": "orders", "type": "topic", "arguments": {}}],
    "queues": [{**QUEUE, "name": name, "arguments": {"x-queue-type": "quorum"}} for name in ("work.a", "work.b")],
    "bindings": [
        {"vhost": "orders", "source": "orders", "destination": "work.a", "destination_type": "queue"}
        | {"routing_key": "order.*", "arguments": {}}
    ],
}


def firewall(rule):
    """Return a script that installs a rule for the next boot only."""
    rules = f"table inet filter {{ chain input {{ type filter hook input priority 0; {rule} drop; }}; }}"
    return f"echo {shlex.quote(rules)} >/etc/nftables.conf; systemctl enable nftables"


DEFECTS = {
    "keepalived-not-enabled": ("edge2", "systemctl disable keepalived"),
    "no-restart": (
        "mq2",
        """cd /etc/systemd/system; mkdir -p rabbitmq-server.service.d
        printf '[Service]\\nRestart=no\\n' >rabbitmq-server.service.d/local.conf; systemctl daemon-reload""",
    ),
    "firewall-drops-vrrp": ("edge1", firewall("meta l4proto 112")),
    "firewall-blocks-25672": ("mq3", firewall("tcp dport 25672")),
    "haproxy-before-its-address": (
        "edge1",
        """echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind
        sed -i 's/bind [*]:/bind {vip}:/' /etc/haproxy/haproxy.cfg; systemctl reload haproxy""",
    ),
}
"""Each defect's host, and the script that plants it. None shows before a crash or a reboot."""


def build_image(engine):
    base = require_present(image_specs("3.10", {}))["broker"]
    context = {file.name: file.read_bytes() for file in sorted((Path(__file__).parent / "image").iterdir())}
    digest = hashlib.sha256(repr((base, context)).encode()).hexdigest()[:12]
    spec = ImageSpec("server", f"rmqha/imitation-of-server:{digest}", "bookworm", context, None)
    if find_missing([spec]):
        building.build(engine.client, spec, {}, {"BASE": base}, print)
    return spec.tag


class Servers:
    def __init__(self, folder):
        self.folder, self.config = folder, folder / "ssh_config"
        self.engine = Engine(f"servers-{secrets.token_hex(3)}")
        self.labels = leftovers.build_owner_labels(self.engine.run)
        self.subnet = free_subnet(self.engine)
        self.addresses = {name: str(self.subnet[11 + n]) for n, name in enumerate((*HOSTS, JUMP))}
        self.vip = str(self.subnet[100])

    def run(self, host, script):
        return self.engine.must(host, "sh", "-ec", script, within=180)

    def plant(self, defect):
        host, script = DEFECTS[defect]
        self.run(host, script.replace("{vip}", self.vip))
        return host

    def start(self):
        image = build_image(self.engine)
        for key in ("id", "host"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / key], check=True)
        pool = IPAMConfig(pool_configs=[IPAMPool(subnet=str(self.subnet))])
        network = self.engine.client.networks.create(self.engine.run, internal=True, ipam=pool, labels=self.labels)
        with ThreadPoolExecutor(max_workers=len(self.addresses)) as threads:
            list(threads.map(lambda host: self._boot(host, image, network.name), self.addresses))
        self._write_ssh_config()
        self.run("mq1", "rabbitmqctl await_online_nodes 3")
        self.engine.write_file("mq1", "/var/tmp/definitions.json", json.dumps(DEFINITIONS).encode(), 0o644)
        self.run("mq1", "rabbitmqctl import_definitions /var/tmp/definitions.json; rabbitmqctl delete_user guest")

    def _boot(self, host, image, network):
        address = self.addresses[host]
        container = self.engine.client.containers.create(
            image,
            name=f"rmqha-{self.engine.run}-{host}",
            hostname=host,
            network=network,
            networking_config={network: self.engine.client.api.create_endpoint_config(ipv4_address=address)},
            extra_hosts={name: at for name, at in self.addresses.items() if name != host},
            cgroupns="private",
            cap_add=["SYS_ADMIN", "NET_ADMIN"],
            security_opt=["apparmor=unconfined"],
            environment={"container": "docker"},
            tmpfs={"/run": "exec", "/run/lock": ""},
            restart_policy={"Name": "unless-stopped"},  # plays the firmware after `systemctl reboot`
            labels={**self.labels, SERVICE: host},
            use_config_proxy=False,
        )
        files = {"/etc/ssh/ssh_host_ed25519_key": (self.folder / "host").read_text(), **self._list_files(host)}
        files["/etc/ssh/keys/ops"] = (self.folder / "id.pub").read_text()
        files["/etc/ssh/sshd_config.d/keys.conf"] = "AuthorizedKeysFile /etc/ssh/keys/%u\n"
        modes = {"key": 0o600, ".sh": 0o755}
        self.engine.put(
            host, [FileToPut(path, text.encode(), modes.get(path[-3:], 0o644)) for path, text in files.items()]
        )
        container.start()
        self.run(
            host, "until systemctl is-system-running | grep -qE 'running|degraded'; do sleep 0.2; done 2>/dev/null"
        )
        self.run(host, f"ln -sf /usr/share/zoneinfo/{ZONES.get(host, 'UTC')} /etc/localtime")
        if host in BROKERS:
            cookie = "/var/lib/rabbitmq/.erlang.cookie"
            self.run(host, f"printf {COOKIE} >{cookie}; chown rabbitmq: {cookie}; chmod 400 {cookie}")
            self.run(host, "systemctl enable --now rabbitmq-server")
        elif host in BALANCERS:
            pem = "/etc/ssl/private/edge.pem"
            curve = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1"
            self.run(
                host, f"openssl req -x509 {curve} -nodes -subj /CN=mq.example.org -days 400 -keyout - -out - >{pem}"
            )
            self.run(host, "systemctl enable --now haproxy keepalived")

    def _list_files(self, host):
        if host in BROKERS:
            return {
                "/etc/rabbitmq/rabbitmq.conf": RABBITMQ_CONF,
                "/etc/rabbitmq/advanced.config": "[{kernel, [{net_ticktime, 8}]}].\n",
                "/etc/rabbitmq/enabled_plugins": "[rabbitmq_management].\n",
            }
        if host == JUMP:
            return {}
        own, peer = sorted((self.addresses[name] for name in BALANCERS), key=lambda at: at != self.addresses[host])
        servers = "\n".join(f"    server {name} {self.addresses[name]}:5672 check" for name in BROKERS)
        priority = 150 if host == BALANCERS[0] else 100
        return {
            "/etc/haproxy/haproxy.cfg": HAPROXY_CFG.format(servers=servers),
            "/etc/keepalived/keepalived.conf": KEEPALIVED_CONF.format(
                priority=priority, own=own, peer=peer, vip=self.vip
            ),
            "/usr/local/sbin/check-haproxy.sh": "#!/bin/sh\nexec curl -fsS -o /dev/null -m 1 http://127.0.0.1:8405/alive\n",
            # Debian's own unit has no restart policy.
            "/etc/systemd/system/keepalived.service.d/restart.conf": "[Service]\nRestart=on-failure\n",
        }

    def _write_ssh_config(self):
        key = " ".join((self.folder / "host.pub").read_text().split()[:2])
        (self.folder / "known_hosts").write_text("".join(f"{at} {key}\n" for at in self.addresses.values()))
        lines = [f"Host {name}\n  HostName {at}" for name, at in self.addresses.items()]
        lines.append(
            f"Host {JUMP}\n  ProxyCommand docker exec -i rmqha-{self.engine.run}-{JUMP} socat - TCP:127.0.0.1:22"
        )
        lines.append(f"Host {' '.join(HOSTS)}\n  ProxyJump {JUMP}")
        lines.append("Host *\n  ProxyCommand false\n  User ops\n  IdentitiesOnly yes\n  GlobalKnownHostsFile none")
        lines.append(f'  IdentityFile "{self.folder}/id"\n  UserKnownHostsFile "{self.folder}/known_hosts"\n')
        self.config.write_text("\n".join(lines))


@contextlib.contextmanager
def start_servers(folder):
    servers = Servers(folder)
    try:
        servers.start()
        yield servers
    finally:
        leftovers.take_down(servers.engine.run)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    (place := Path(sys.argv[1]).resolve()).mkdir(parents=True)
    with start_servers(place) as running, contextlib.suppress(KeyboardInterrupt):
        for name in sys.argv[2:]:
            running.plant(name)
        print(
            f"{running.engine.run}: rmqha collect {' '.join(HOSTS)} --ssh-config {running.config} --into DIR",
            flush=True,
        )
        signal.pause()
