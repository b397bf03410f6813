"""Containers that imitate delivered servers: three brokers and two balancers, and a jump host for the operator.

``python -m tests.servers.imitation FOLDER [--site NAME] [DEFECT]`` starts them until it is interrupted, and writes
FOLDER/ssh_config. The package ``sites`` says what each site installs on them.
SSH reaches the jump host through the engine, and the others through it, so this machine needs no route to them.
"""

import argparse
import contextlib
import hashlib
import json
import secrets
import shlex
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from docker.types import IPAMConfig, IPAMPool

from pytest_rmqha.backends.clients import run_owner
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.engine import SERVICE, Engine
from pytest_rmqha.backends.containers.images import building
from pytest_rmqha.backends.containers.images.store import find_missing, require_present
from pytest_rmqha.settings.image_spec import ImageSpec, image_specs
from tests.contract.small_run import SERVER_SUBNETS, free_subnet
from tests.servers.sites.plain import PlainSite
from tests.servers.sites.shared import DATABASE_SECRET, EXCHANGES, INTERRUPTIONS, PROMOTIONS, SharedSite
from tests.servers.sites.standard import BALANCERS, BROKERS, CLUSTER, COOKIE, HOSTS, JUMP, PASSWORD, Site
from tests.servers.sites.upgradable import UpgradableSite

__all__ = [
    "BALANCERS", "BROKERS", "CLUSTER", "COOKIE", "DATABASE_SECRET", "DEFECTS", "HOSTS", "JUMP", "PASSWORD", "SITES",
    "Servers", "start_servers",
]  # fmt: skip

SITES = {site.name: site for site in (Site(), PlainSite(), SharedSite(), UpgradableSite())}
IMAGE_FOLDER = Path(__file__).parent / "image"
ZONES = {"mq2": "Asia/Shanghai", "edge2": "America/Chicago"}  # both are abbreviated as CST
# An internal network drops multicast. This one has no address on the machine and no NAT, and start-server removes
# the default route, so nothing can leave it either.
MULTICAST_NETWORK = {
    "com.docker.network.bridge.enable_ip_masquerade": "false",
    "com.docker.network.bridge.inhibit_ipv4": "true",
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


def build_image(engine, site):
    image = require_present(image_specs(site.series, {}))["broker"]
    for dockerfile in site.dockerfiles:
        context = {
            "Dockerfile": (IMAGE_FOLDER / dockerfile).read_bytes(),
            "start-server": (IMAGE_FOLDER / "start-server").read_bytes(),
        }
        digest = hashlib.sha256(repr((image, context)).encode()).hexdigest()[:12]
        spec = ImageSpec("server", f"rmqha/imitation-of-server:{digest}", site.suite, context, None)
        if find_missing([spec]):
            building.build(engine.client, spec, {}, {"BASE": image})
        image = spec.tag
    return site.extend_image(engine, image)


def choose_mode(path, text):
    if text.startswith("#!"):
        return 0o755
    if path.endswith(("_key", "/debian.cnf")):
        return 0o600
    return 0o644


class Servers:
    def __init__(self, folder, site="standard"):
        self.site = SITES[site]
        self.folder, self.config = folder, folder / "ssh_config"
        self.engine = Engine(f"servers-{secrets.token_hex(3)}")
        self.labels = run_owner.build_owner_labels(self.engine.run)
        self.subnet = free_subnet(self.engine, SERVER_SUBNETS)
        self.addresses = {name: str(self.subnet[11 + n]) for n, name in enumerate((*HOSTS, JUMP))}
        self.vip = str(self.subnet[100])
        self.database_vip = str(self.subnet[101])  # only the shared site uses it

    def run(self, host, script):
        return self.engine.must(host, "sh", "-ec", script, within=180)

    def plant(self, defect):
        host, script = DEFECTS[defect]
        self.run(host, script.replace("{vip}", self.vip))
        return host

    def count_promotions(self):
        """Count how often the shared site's promotion script has run since the site was ready."""
        return sum(len(self.run(host, f"cat {PROMOTIONS}").splitlines()) for host in BALANCERS)

    def list_database_interruptions(self):
        """Return a line for each lost connection or stall of the shared site's database client."""
        return self.run(JUMP, f"cat {INTERRUPTIONS}").splitlines()

    def count_database_exchanges(self):
        """Count the answers that the shared site's database client has received, about five per second."""
        return int(self.run(JUMP, f"wc -l <{EXCHANGES}"))

    def start(self):
        image = build_image(self.engine, self.site)
        for key in ("id", "host"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / key], check=True)
        network = self._create_network()
        with ThreadPoolExecutor(max_workers=len(self.addresses)) as threads:
            list(threads.map(lambda host: self._boot(host, image, network.name), self.addresses))
        self._write_ssh_config()
        self.run("mq1", "rabbitmqctl await_online_nodes 3")
        self.engine.write_file("mq1", "/var/tmp/definitions.json", json.dumps(self.site.definitions).encode(), 0o644)
        self.run("mq1", "rabbitmqctl import_definitions /var/tmp/definitions.json")
        self.site.finish(self)

    def _create_network(self):
        pool = IPAMConfig(pool_configs=[IPAMPool(subnet=str(self.subnet))])
        isolation = {"options": MULTICAST_NETWORK} if self.site.needs_multicast else {"internal": True}
        return self.engine.client.networks.create(self.engine.run, ipam=pool, labels=self.labels, **isolation)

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
            cap_add=["SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE"],  # the last lets root see other users' sockets
            security_opt=["apparmor=unconfined"],
            environment={"container": "docker"},
            tmpfs={"/run": "exec", "/run/lock": ""},
            restart_policy={"Name": "unless-stopped"},  # plays the firmware after `systemctl reboot`
            labels={**self.labels, SERVICE: host},
            use_config_proxy=False,
        )
        files = self.site.list_files(self, host)
        files["/etc/ssh/ssh_host_ed25519_key"] = (self.folder / "host").read_text()
        files["/etc/ssh/keys/ops"] = (self.folder / "id.pub").read_text()
        files["/etc/ssh/sshd_config.d/keys.conf"] = "AuthorizedKeysFile /etc/ssh/keys/%u\n"
        self.engine.put(host, [FileToPut(path, text.encode(), choose_mode(path, text)) for path, text in files.items()])
        container.start()
        self.run(
            host, "until systemctl is-system-running | grep -qE 'running|degraded'; do sleep 0.2; done 2>/dev/null"
        )
        self.run(host, f"ln -sf /usr/share/zoneinfo/{ZONES.get(host, 'UTC')} /etc/localtime")
        self.site.prepare(self, host)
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
def start_servers(folder, site="standard"):
    servers = Servers(folder, site)
    try:
        servers.start()
        yield servers
    finally:
        leftovers.take_down(servers.engine.run)


def main():
    parser = argparse.ArgumentParser(description="Start the servers of a site until interrupted.")
    parser.add_argument("folder", type=Path, help="a new folder for the keys and ssh_config")
    parser.add_argument("--site", choices=SITES, default="standard")
    parser.add_argument("defects", nargs="*", metavar="DEFECT", help=", ".join(DEFECTS))
    arguments = parser.parse_intermixed_args()
    if unknown := set(arguments.defects) - set(DEFECTS):
        parser.error(f"unknown defect: {', '.join(sorted(unknown))}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    folder = arguments.folder.resolve()
    folder.mkdir(parents=True)
    with start_servers(folder, arguments.site) as servers, contextlib.suppress(KeyboardInterrupt):
        for defect in arguments.defects:
            servers.plant(defect)
        command = f"rmqha collect {' '.join(HOSTS)} --ssh-config {servers.config} --into DIR"
        print(f"{servers.engine.run}: {command}", flush=True)
        signal.pause()


if __name__ == "__main__":
    main()
