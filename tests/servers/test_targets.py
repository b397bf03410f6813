"""No fault is aimed by a guess, no unknown binary runs, and sound servers are neither blamed nor misadvised."""

import contextlib
import re

from pytest_rmqha import cli
from tests.servers.imitation import BALANCERS, HOSTS, JUMP
from tests.servers.observations import count_commands

SITE = "plain"
KEEPALIVED_CONF = "/etc/keepalived/keepalived.conf"
DATABASE_INSTANCE = """\
vrrp_instance database {{
    interface eth1
    virtual_router_id 52
    virtual_ipaddress {{
        198.19.200.101/24
    }}
    priority {priority}
}}
"""
ADD_INTERFACE = """\
ip link add eth1 type veth peer name eth1-peer
ip address add 198.19.200.{number}/24 dev eth1
ip link set eth1-peer up
ip link set eth1 up
"""
# The copy of Python leaves a file whenever root starts it, also with -v.
START_IMPOSTOR = """\
install -o ops /usr/bin/python3 /home/ops/keepalived
echo 'import os; os.getuid() or open("/run/ran-as-root", "w")' >/home/ops/usercustomize.py
mkdir -p "$(python3 -m site --user-site)"
cp /home/ops/usercustomize.py "$(python3 -m site --user-site)"
systemd-run --unit=impostor --uid=ops {command}
until pgrep -x keepalived; do sleep 0.1; done
"""
IMPOSTOR = "/home/ops/keepalived -c 'import time; time.sleep(600)'"
LIMIT_SSH = """\
ufw limit 22/tcp
mkdir -p /etc/systemd/system/ssh.service.d
cd /etc/systemd/system/ssh.service.d
printf '[Unit]\\nAfter=ufw.service\\n[Service]\\nExecStartPre=/bin/sleep 12\\n' >late.conf
systemctl daemon-reload
"""


@contextlib.contextmanager
def changed(servers, scripts, undo):
    """Run each host's script, and ``undo`` on each of these hosts after the block."""
    try:
        for host, script in scripts.items():
            servers.run(host, script)
        yield
    finally:
        for host in scripts:
            servers.run(host, undo)


def add_database_instance(number):
    instance = DATABASE_INSTANCE.format(priority=100 + number)
    return f"""{ADD_INTERFACE.format(number=number)}
cp {KEEPALIVED_CONF} /root/keepalived.conf
printf %s '{instance}' | cat - /root/keepalived.conf >{KEEPALIVED_CONF}
sleep 2
systemctl reload keepalived
"""


def test_second_vip_on_a_second_interface_needs_only_the_advised_line(servers, collect, rmqha, accept):
    scripts = {host: add_database_instance(number) for number, host in enumerate(BALANCERS, start=1)}
    undo = f"cp /root/keepalived.conf {KEEPALIVED_CONF}; sleep 2; systemctl reload keepalived; ip link delete eth1"
    with changed(servers, scripts, undo):
        folder = collect("two-vips")
        before = count_commands(servers)

        refused = accept(at=folder)
        assert refused.returncode == 4 and count_commands(servers) == before
        assert "(vrrp_instance database), state 'vip: 198.19.200.101' in rmqha.yaml" in refused.stdout

        [advised_line] = re.findall(r"\(vrrp_instance VI_1\), state '(.*)' in rmqha.yaml", refused.stdout)
        with (folder / "rmqha.yaml").open("a") as overrides:
            overrides.write(f"{advised_line}\n")
        dry_run = rmqha("accept", folder, "--client-host", JUMP)

    assert f"The stack's VIP is {servers.vip}, of the VRRP instance VI_1." in dry_run.stdout
    assert "vrrp:database" in dry_run.stdout


def test_binary_of_another_user_is_not_run(servers, rmqha):
    """On mq1 it runs below a shell, and on mq2 as the main process of a unit."""
    scripts = {
        "mq1": START_IMPOSTOR.format(command=f'sh -c "{IMPOSTOR}; true"'),
        "mq2": START_IMPOSTOR.format(command=IMPOSTOR),
    }
    with changed(servers, scripts, "systemctl stop impostor"):
        run = rmqha("collect", *HOSTS, "--ssh-config", servers.config, "--into", "impostors")

        assert run.stdout.count("keepalived unknown") == len(scripts)
        assert run.stdout.count("keepalived 2.2") == len(BALANCERS)
        for host in scripts:
            assert "ran-as-root" not in servers.run(host, "ls /run")
        # A run as root would have left the file.
        assert "ran-as-root" in servers.run("mq1", "/home/ops/keepalived -v </dev/null 2>/dev/null; ls /run")


def test_haproxy_that_is_stopped_on_the_standby_is_named(servers, collect, accept):
    with changed(servers, {"edge2": "systemctl stop haproxy"}, "systemctl start haproxy"):
        run = accept(at=collect("stopped-standby"))

    assert run.returncode == 4
    assert "edge2: haproxy is configured, but not running" in run.stdout and "notify script" in run.stdout


def test_broker_in_a_container_is_named(servers, rmqha):
    """A process with a broker's command line, in a PID namespace of its own, stands for the container."""
    script = """cp /usr/bin/python3 /run/beam.smp
systemd-run --unit=engine unshare --pid --kill-child /run/beam.smp -c 'import time; time.sleep(600)' -s rabbit boot
until pgrep -x beam.smp; do sleep 0.1; done"""
    with changed(servers, {"edge1": script}, "systemctl kill --signal=KILL engine || true"):
        run = rmqha("collect", "edge1", "--ssh-config", servers.config, "--into", "containers")

    assert run.returncode == cli.EXIT_ERROR
    assert "it runs in a container" in run.stdout and "install what is missing" not in run.stdout


def test_reboot_passes_behind_a_limit_on_ssh_connections(servers, collect, accept):
    folder = collect("limited-ssh")
    servers.run("edge2", LIMIT_SSH)

    run = accept("--scenario=H2", at=folder)

    assert "1 passed" in run.stdout
    assert "recent: UPDATE" in servers.run("edge2", "iptables -nL ufw-user-input")
