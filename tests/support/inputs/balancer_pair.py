"""A folder of server files with two balancers, which a test changes to see what the plan says about them."""

from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.support.inputs.read_folders import read_stack

HAPROXY = "haproxy.cfg"
EAST = "east/etc/keepalived/keepalived.conf"
WEST = "west/etc/keepalived/keepalived.conf"
COMMAND = "/usr/bin/curl -fsS http://127.0.0.1:8405/alive"
HAPROXY_TEXT = """\
global
    maxconn 4000
defaults
    mode tcp
    option redispatch
    timeout connect 3s
    timeout client 5m
    timeout server 5m
listen amqp
    bind :5672
    option tcp-check
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
    default-server inter 1s on-marked-down shutdown-sessions
    server mq1 mq1:5672 check
    server mq2 mq2:5672 check
    server mq3 mq3:5672 check
frontend alive
    mode http
    bind 127.0.0.1:8405
    monitor-uri /alive
"""
COMPARISON = """\
    monitor fail if { nbsrv(amqp) eq 0 } { nbsrv(balancers) gt 0 }
frontend has_brokers
    mode http
    bind :8410
    monitor-uri /brokers
    monitor fail if { nbsrv(amqp) eq 0 }
backend balancers
    option httpchk GET /brokers
    server east 198.18.5.21:8410 check
    server west 198.18.5.22:8410 check
"""
"""Follows ``HAPROXY_TEXT``, so that the VIP leaves a balancer which can reach no broker."""
KEEPALIVED_TEXT = f"""\
vrrp_script probe {{
    script "{COMMAND}"
    interval 1
}}
vrrp_instance BUS {{
    state BACKUP
    interface eth0
    virtual_router_id 5
    priority 150
    garp_master_refresh 5
    nopreempt
    virtual_ipaddress {{
        198.18.5.100/24
    }}
    track_script {{
        probe
    }}
}}
"""
FILES = {
    "rmqha.yaml": 'version: "3.13"\n',
    "hosts": "198.18.5.11 mq1\n198.18.5.12 mq2\n198.18.5.13 mq3\n198.18.5.21 east\n198.18.5.22 west\n",
    "rabbitmq.conf": "cluster_partition_handling = pause_minority\n",
    HAPROXY: HAPROXY_TEXT,
    EAST: KEEPALIVED_TEXT,
    WEST: KEEPALIVED_TEXT.replace("priority 150", "priority 100"),
}


def on_both(old, new):
    return [(EAST, old, new), (WEST, old, new)]


def with_script(text):
    """Return the changes that make a script the check of the first balancer."""
    return [(EAST, COMMAND, "/etc/keepalived/probe.sh"), ("east/etc/keepalived/probe.sh", "", text)]


def write_pair(folder, changes, files=FILES):
    """Write the files. A change is (file, old, new), and appends to the file if ``old`` is empty."""
    texts = dict(files)
    for name, old, new in changes:
        text = texts.get(name, "")
        assert old in text
        texts[name] = text.replace(old, new) if old else text + new
    for name, text in texts.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755 if name.endswith(".sh") else 0o644)
    return folder


def list_all_findings(folder):
    stack = read_stack(folder)
    return list_findings(stack.files, stack.settings.series)


def list_balancer_findings(folder):
    findings = list_all_findings(folder)
    # These hold for nearly every variant of the pair, and have tests of their own.
    common = ("haproxy.no-membership-check", "keepalived.holder-without-brokers")
    findings = [finding for finding in findings if finding.rule not in common]
    return [finding for finding in findings if finding.rule.startswith(("haproxy.", "keepalived."))]


def summarise_findings(folder):
    """Return the kind and the rule of each finding, as in "defect slow-check"."""
    findings = list_balancer_findings(folder)
    return {f"{finding.kind or 'warning'} {finding.rule.partition('.')[2]}" for finding in findings}
