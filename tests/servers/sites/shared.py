"""The shared site: Debian 13 with RabbitMQ 4.0, whose balancers also serve a database with a connected client.

The database is an echo service on the jump host. When the site is ready, the first balancer holds both VIPs.
"""

from pathlib import Path

from tests.servers.sites.standard import BALANCERS, BROKERS, CHECK_HAPROXY, DISABLE_EPMD, JUMP, PEERS, PRIORITIES, Site

DATABASE_PORT = 5432
DATABASE_SECRET = "example-only-database-7e2b"
PROMOTIONS = "/var/log/promotions"
EXCHANGES = "/var/log/database-exchanges"
INTERRUPTIONS = "/var/log/database-interruptions"
CLIENT_PROGRAM = "/usr/local/lib/database_client.py"
DATABASE_INSTANCE = """\
vrrp_script database_proxy {{
    script "/usr/local/sbin/check-database-proxy.sh"
    interval 1
    timeout 2
    fall 2
    rise 2
}}
vrrp_instance database {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 52
    priority {priority}
    advert_int 1
    unicast_src_ip {own}
    unicast_peer {{
        {peer}
    }}
    virtual_ipaddress {{
        {vip}/24
    }}
    track_script {{
        database_proxy
    }}
    notify_master "/usr/local/sbin/promote-database.sh"
}}
"""
DATABASE_PROXY = """\
listen postgres
    bind {vip}:{port}
    server db1 {database}:{port} check
"""
PROMOTE = f"""\
#!/bin/sh
user=$(sed -n 's/^user = //p' /etc/mysql/debian.cnf)
echo "$(date -u +%FT%TZ) promoted by $user" >>{PROMOTIONS}
"""
CREDENTIALS = f"[client]\nuser = debian-sys-maint\npassword = {DATABASE_SECRET}\n"
NONLOCAL_BIND = "/etc/sysctl.d/nonlocal-bind.conf"
# Replaces systemd-sysctl.service, which the image masks.
SYSCTL_UNIT = f"""\
[Unit]
Before=haproxy.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/sbin/sysctl -p {NONLOCAL_BIND}
[Install]
WantedBy=multi-user.target
"""
SERVICE_UNIT = """\
[Service]
ExecStart={command}
[Install]
WantedBy=multi-user.target
"""


class SharedSite(Site):
    name = "shared"
    series = "4.0"
    suite = "trixie"

    def list_files(self, servers, host):
        if host != JUMP:
            return super().list_files(servers, host)
        database = f"/usr/bin/socat TCP-LISTEN:{DATABASE_PORT},fork,reuseaddr PIPE"
        client = f"/usr/bin/python3 {CLIENT_PROGRAM} {servers.database_vip} {DATABASE_PORT} {EXCHANGES} {INTERRUPTIONS}"
        return {
            "/etc/systemd/system/database.service": SERVICE_UNIT.format(command=database),
            "/etc/systemd/system/database-client.service": SERVICE_UNIT.format(command=client),
            CLIENT_PROGRAM: Path(__file__).with_name("database_client.py").read_text(),
            EXCHANGES: "",
            INTERRUPTIONS: "",
        }

    def list_balancer_files(self, servers, host):
        files = super().list_balancer_files(servers, host)
        files["/etc/haproxy/haproxy.cfg"] += DATABASE_PROXY.format(
            vip=servers.database_vip, database=servers.addresses[JUMP], port=DATABASE_PORT
        )
        files["/etc/keepalived/keepalived.conf"] += DATABASE_INSTANCE.format(
            priority=PRIORITIES[host],
            own=servers.addresses[host],
            peer=servers.addresses[PEERS[host]],
            vip=servers.database_vip,
        )
        files["/usr/local/sbin/check-database-proxy.sh"] = CHECK_HAPROXY
        files["/usr/local/sbin/promote-database.sh"] = PROMOTE
        files["/etc/mysql/debian.cnf"] = CREDENTIALS
        files[NONLOCAL_BIND] = "net.ipv4.ip_nonlocal_bind = 1\n"
        files["/etc/systemd/system/network-sysctl.service"] = SYSCTL_UNIT
        return files

    def prepare(self, servers, host):
        if host not in BROKERS:
            servers.run(host, DISABLE_EPMD)
        if host == JUMP:
            servers.run(host, "systemctl enable --now database")
        if host in BALANCERS:
            servers.run(host, "systemctl enable --now network-sysctl")
        if host == BALANCERS[1]:
            # Without preemption, the balancer that starts first keeps the VIPs.
            probe = f"socat -u /dev/null TCP:{servers.database_vip}:{DATABASE_PORT},connect-timeout=1"
            servers.run(host, f"until {probe}; do sleep 0.2; done 2>/dev/null")

    def finish(self, servers):
        super().finish(servers)
        # The first election ran the promotion script. That proves that it works, and does not count.
        servers.run(BALANCERS[0], f"until [ -s {PROMOTIONS} ]; do sleep 0.2; done")
        for host in BALANCERS:
            servers.run(host, f": >{PROMOTIONS}")
        servers.run(JUMP, "systemctl enable --now database-client")
        servers.run(JUMP, f"until [ -s {EXCHANGES} ]; do sleep 0.2; done")
