"""What a fault would end, start or deploy is named in the dry run, and what it stops is started again."""

import re

from tests.servers.imitation import BALANCERS, JUMP
from tests.servers.observations import ADMIN, read_latest_manifest

CONSENT = re.compile(r"add --also-affect (\S+)")  # "add --also-affect process:sleep,service:billing"
IDLE_UNIT = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
WORKER_UNIT = f"[Unit]\nRequires=rabbitmq-server.service\n{IDLE_UNIT}"
RESTARTER = "while sleep 0.2; do systemctl -q is-active haproxy || { sleep 3; systemctl start haproxy; }; done"


def install_unit(servers, host, name, text):
    servers.engine.write_file(host, f"/etc/systemd/system/{name}.service", text.encode(), 0o644)
    servers.run(host, f"systemctl enable --now {name}")


def dry_run(rmqha, folder):
    run = rmqha("accept", folder, "--client-host", JUMP)
    assert run.returncode == 4 and "Dry run" in run.stdout
    return run.stdout


def test_dedicated_servers_need_no_consent(rmqha, folder):
    assert "the faults reach nothing outside the stack" in dry_run(rmqha, folder)


def test_worker_runs_again_after_its_broker_was_stopped(servers, accept):
    for host in ("mq1", "mq2", "mq3"):
        install_unit(servers, host, "worker", WORKER_UNIT)
    read_pids = "systemctl show -p MainPID worker; systemctl is-active worker"
    before = {host: servers.run(host, read_pids) for host in ("mq1", "mq2", "mq3")}

    run = accept("--scenario=N2", "--also-affect=service:worker")

    after = {host: servers.run(host, read_pids) for host in before}
    for host in before:
        servers.run(host, "systemctl disable --now worker")
    assert after != before, "no worker was stopped"
    assert "1 passed" in run.stdout and "UNEXPECTED" not in run.stdout


def test_haproxy_that_a_script_restarts_is_judged_by_its_clients(servers, accept):
    unit = IDLE_UNIT.replace("/bin/sleep infinity", f"/bin/sh -c '{RESTARTER}'")
    for host in BALANCERS:
        install_unit(servers, host, "restarter", unit)

    accept("--scenario=V4,V1")

    for host in BALANCERS:
        servers.run(host, "systemctl disable --now restarter")
    manifest = read_latest_manifest(servers)
    assert [record["outcome"] for record in manifest["scenarios"]] == ["passed", "passed"]
    assert manifest["servers"]["traces"] == []


def test_dry_run_names_everything_that_was_planted(servers, rmqha, collect):
    """This comes last, because it leaves the changes in place."""
    servers.run("mq1", f"{ADMIN} declare exchange name=audit type=fanout durable=false")
    servers.run("mq1", "cp /bin/sleep /var/tmp/export-job; setsid /var/tmp/export-job 900 >/dev/null 2>&1 &")
    install_unit(servers, "mq2", "billing", IDLE_UNIT)
    servers.run("mq2", "systemctl stop billing")
    servers.run("mq3", "systemd-run -u report --on-active=1h true; mkdir -p /boot; touch /boot/vmlinuz-99.0.0-1-amd64")
    servers.run("edge1", "cp /usr/sbin/haproxy /usr/sbin/haproxy.new; mv /usr/sbin/haproxy.new /usr/sbin/haproxy")

    names = CONSENT.search(dry_run(rmqha, collect("planted")))[1]

    assert names.split(",") == [
        "exchange:orders/audit",
        "process:export-job",
        "service:billing",
        "service:report.timer",
        "update:haproxy",
        "update:kernel",
    ]
