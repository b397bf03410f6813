"""The plain site: a sound stack on Debian 12 with the defaults and habits of ordinary servers."""

import base64
import hashlib
import json

from tests.servers.sites.standard import (
    BALANCERS,
    BROKERS,
    DEFINITIONS,
    DISABLE_EPMD,
    PASSWORD,
    PEERS,
    PRIORITIES,
    RABBITMQ_CONF,
    Site,
)

SALT = b"salt"
PASSWORD_HASH = base64.b64encode(SALT + hashlib.sha256(SALT + PASSWORD.encode()).digest()).decode()
USER = {
    "name": "orders-app",
    "password_hash": PASSWORD_HASH,
    "hashing_algorithm": "rabbit_password_hashing_sha256",
    "tags": ["management"],
}
LIVE_DEFINITIONS = {**DEFINITIONS, "users": [USER]}
# A quorum queue in the boot file would get replicas only on the brokers that have joined by then.
BOOT_DEFINITIONS = {**LIVE_DEFINITIONS, "queues": [], "bindings": []}
BOOT_FILE = "/etc/rabbitmq/definitions.json"
MULTICAST_INSTANCE = """\
vrrp_instance VI_1 {{
    state {state}
    interface eth0
    virtual_router_id 51
    priority {priority}
    advert_int 1
    garp_master_refresh 5
    virtual_ipaddress {{
        {vip}/24
    }}
    track_script {{
        haproxy
    }}
}}
"""
SYSTEMCTL_255 = """\
#!/bin/sh
# Imitates systemd 255, whose `systemctl kill` sends the signal and then reports a failure.
/usr/bin/systemctl "$@" || exit
for word; do
  if [ "$word" = kill ]; then
    echo "Failed to kill unit: Failed to send signal to auxiliary processes: Invalid argument" >&2
    exit 1
  fi
done
"""
# Debian's .bashrc returns early in a shell that is not interactive, so the line goes first.
GREET_IN_BASHRC = """sed -i '1i echo "Willkommen auf $HOSTNAME"' /home/ops/.bashrc"""
MOVE_HAPROXY_OUT_OF_PATH = """\
mkdir -p /opt/haproxy/sbin
mv /usr/sbin/haproxy /opt/haproxy/sbin/
sed 's|/usr/sbin/|/opt/haproxy/sbin/|' /lib/systemd/system/haproxy.service >/etc/systemd/system/haproxy.service
systemctl daemon-reload
"""


class PlainSite(Site):
    name = "plain"
    dockerfiles = ("Dockerfile", "plain.Dockerfile")
    cluster = "rabbit@mq1"  # without a cluster_name, each broker reports its own name
    amqp_port = 5673
    needs_multicast = True
    definitions = LIVE_DEFINITIONS

    def list_files(self, servers, host):
        return {
            **super().list_files(servers, host),
            "/etc/issue.net": "Zugriff nur für Berechtigte.\nAlle Sitzungen werden protokolliert.\n",
            "/etc/ssh/sshd_config.d/hardening.conf": "Banner /etc/issue.net\nMaxSessions 4\n",
            "/usr/local/bin/systemctl": SYSTEMCTL_255,
        }

    def list_broker_files(self):
        return {
            "/etc/rabbitmq/rabbitmq.conf": f"{RABBITMQ_CONF}load_definitions = {BOOT_FILE}\n",
            "/etc/rabbitmq/rabbitmq-env.conf": f"NODE_PORT={self.amqp_port}\n",
            "/etc/rabbitmq/enabled_plugins": "[rabbitmq_management].\n",
            BOOT_FILE: json.dumps(BOOT_DEFINITIONS, indent=2),
        }

    def render_vrrp_instance(self, servers, host):
        state = "MASTER" if host == BALANCERS[0] else "BACKUP"
        return MULTICAST_INSTANCE.format(state=state, priority=PRIORITIES[host], vip=servers.vip)

    def prepare(self, servers, host):
        servers.run(host, GREET_IN_BASHRC)
        if host not in BROKERS:
            servers.run(host, DISABLE_EPMD)
        if host in BALANCERS:
            servers.run(host, MOVE_HAPROXY_OUT_OF_PATH)
        commands = [f"ufw allow {rule}" for rule in self._list_firewall_rules(servers, host)]
        commands += ["ufw default deny incoming", "ufw --force enable", "systemctl enable --now ufw"]
        servers.run(host, "\n".join(commands))

    def finish(self, servers):
        """Do nothing: a broker with a boot file creates no guest user."""

    def _list_firewall_rules(self, servers, host):
        rules = ["22/tcp"]
        if host in BROKERS:
            rules.append(f"from {servers.subnet} to any port {self.amqp_port},15672 proto tcp")
            cluster_ports = f"4369,{self.amqp_port + 20000},35672:35682"
            peers = [servers.addresses[broker] for broker in BROKERS if broker != host]
            rules += [f"from {peer} to any port {cluster_ports} proto tcp" for peer in peers]
        elif host in BALANCERS:
            rules.append("5671,5672/tcp")
            rules.append(f"from {servers.addresses[PEERS[host]]} to 224.0.0.18")
        return rules
