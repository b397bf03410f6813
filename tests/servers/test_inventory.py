"""What a fault would end, start or deploy is named in the dry run, and what it stops is started again."""

import contextlib
import re

from tests.servers.imitation import BALANCERS, JUMP
from tests.servers.observations import ADMIN, read_latest_manifest

CONSENT = re.compile(r"add --also-affect (\S+)")  # "add --also-affect process:sleep,service:billing"
IDLE_UNIT = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
WORKER_UNIT = f"[Unit]\nRequires=rabbitmq-server.service\n{IDLE_UNIT}"
RESTARTER = "while sleep 0.2; do systemctl -q is-active haproxy || { sleep 3; systemctl start haproxy; }; done"
CHECK = "/usr/local/sbin/check-haproxy.sh"
# This check repairs HAProxy instead of failing, so the VIP stays however busy the machine is.
INSTALL_RESTARTING_CHECK = f"""cp -p {CHECK} /root/check
cat >{CHECK} <<'END'
#!/bin/sh
curl -fsS -o /dev/null -m 1 http://127.0.0.1:8405/alive && exit
case $(systemctl is-active haproxy) in inactive | failed) systemctl start --no-block haproxy ;; esac
END
"""
DROP_IN = "/etc/systemd/system/haproxy.service.d/requires.conf"
REQUIRE_KEEPALIVED = rf"""mkdir -p $(dirname {DROP_IN})
printf '[Unit]\nRequires=keepalived.service\n' >{DROP_IN}
systemctl daemon-reload
"""
FORGET_KEEPALIVED = f"rm -f {DROP_IN}; systemctl daemon-reload; systemctl start haproxy keepalived"
RELOAD_HAPROXY = "systemctl reload haproxy; sleep 2"
ADD_FRONTEND = rf"""cp /etc/haproxy/haproxy.cfg /root/haproxy.cfg
printf 'listen postgres\n  bind 127.0.0.1:5432\n  server one 127.0.0.1:5433\n' >>/etc/haproxy/haproxy.cfg
{RELOAD_HAPROXY}
"""
REMOVE_FRONTEND = f"cp /root/haproxy.cfg /etc/haproxy/haproxy.cfg; {RELOAD_HAPROXY}"
PLANT_WITHOUT_PROCESSES = r"""cd /etc/systemd/system
printf '[Socket]\nListenStream=/run/intake.sock\n[Install]\nWantedBy=sockets.target\n' >intake.socket
printf '[Service]\nExecStart=/bin/sleep infinity\n' >intake.service
printf '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n' >unlock.service
systemctl daemon-reload
systemctl start intake.socket unlock.service
ip route add blackhole 198.19.207.0/24
echo data >/dev/shm/ledger
printf '#!/bin/sh\ntrue\n' >/etc/rc.local
chmod +x /etc/rc.local
"""
REMOVE_WITHOUT_PROCESSES = """rm -f /dev/shm/ledger /etc/rc.local
systemctl stop intake.socket unlock.service
ip route del blackhole 198.19.207.0/24
"""
PUBLISH_TRANSIENT_MESSAGE = """rabbitmqctl eval '
Queue = rabbit_misc:r(<<"orders">>, queue, <<"invoices">>),
{new, _} = rabbit_amqqueue:declare(Queue, true, false, [], none, <<"ops">>),
rabbit_basic:publish(rabbit_misc:r(<<"orders">>, exchange, <<>>), <<"invoices">>, [{delivery_mode, 1}], <<"1">>).'
"""
ENABLE_PLUGIN = """cp -p /etc/rabbitmq/enabled_plugins /root/enabled_plugins
rabbitmq-plugins enable --offline rabbitmq_shovel
"""
RESTORE_PLUGINS = "cat /root/enabled_plugins >/etc/rabbitmq/enabled_plugins"
SET_LIMIT = """rabbitmqctl -q eval 'rabbit_disk_monitor:get_disk_free_limit().' >/root/limit
rabbitmqctl set_disk_free_limit 123456789
"""
RESTORE_LIMIT = 'rabbitmqctl set_disk_free_limit "$(cat /root/limit)"'
START_WITHOUT_PROGRAM = r"""cp /bin/sleep /opt/ledger-sync
cd /etc/systemd/system
printf '[Service]\nType=exec\nExecStart=/opt/ledger-sync 900\n' >ledger-sync.service
printf '[Install]\nWantedBy=multi-user.target\n' >>ledger-sync.service
systemctl enable --now ledger-sync
rm /opt/ledger-sync
"""
REMOVE_WITHOUT_PROGRAM = """systemctl disable --now ledger-sync
rm /etc/systemd/system/ledger-sync.service
systemctl daemon-reload
"""
ADD_FAILURE_HANDLER = r"""cd /etc/systemd/system
printf '[Service]\nType=oneshot\nExecStart=/bin/true\n' >page-oncall.service
mkdir -p haproxy.service.d
printf '[Unit]\nOnFailure=page-oncall.service\n' >haproxy.service.d/page-oncall.conf
systemctl daemon-reload
"""
REMOVE_FAILURE_HANDLER = """cd /etc/systemd/system
rm -f page-oncall.service haproxy.service.d/page-oncall.conf
systemctl daemon-reload
"""
ADD_UNIT_SETTINGS = r"""cd /etc/systemd/system
mkdir -p haproxy.service.d
printf '[Unit]\nFailureAction=reboot\n' >haproxy.service.d/reboot.conf
printf '[Service]\nType=exec\nEnvironmentFile=/opt/ledger.env\nExecStart=/bin/sleep 900\n' >ledger.service
printf '[Install]\nWantedBy=multi-user.target\n' >>ledger.service
touch /opt/ledger.env
systemctl enable --now ledger
rm /opt/ledger.env
"""
REMOVE_UNIT_SETTINGS = """cd /etc/systemd/system
systemctl disable --now ledger
rm -f ledger.service haproxy.service.d/reboot.conf
systemctl daemon-reload
"""
CALL_LISTENER = """rabbitmqctl eval 'rabbit_networking:{}({{"127.0.0.1", 5673}}{}).'"""
ADD_HOOKS = r"""cd /lib/systemd/system
mkdir -p shutdown.target.wants /etc/systemd/system/keepalived.service.d
printf '[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nExecStart=/bin/true\n' >purge.service
ln -s ../purge.service shutdown.target.wants/
cd /etc/systemd/system
printf '[Service]\nExecStopPost=/bin/true\n' >keepalived.service.d/hook.conf
printf '[Unit]\nStopWhenUnneeded=yes\n[Service]\nExecStart=/bin/sleep 900\n' >recorder.service
printf '[Install]\nWantedBy=haproxy.service\n' >>recorder.service
systemctl enable --now recorder
"""
REMOVE_HOOKS = """systemctl disable --now recorder
rm -f /lib/systemd/system/purge.service /lib/systemd/system/shutdown.target.wants/purge.service
rm -f /etc/systemd/system/recorder.service /etc/systemd/system/keepalived.service.d/hook.conf
systemctl daemon-reload
"""


@contextlib.contextmanager
def planted(servers, hosts, script, undo):
    try:
        for host in hosts:
            servers.run(host, script)
        yield
    finally:
        for host in hosts:
            servers.run(host, undo)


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


def test_haproxy_that_is_restarted_before_the_vip_moves_passes_with_a_note(servers, collect, accept):
    with planted(servers, BALANCERS, INSTALL_RESTARTING_CHECK, f"cp -p /root/check {CHECK}"):
        accept("--scenario=V4", at=collect("restarting-check"))

    manifest = read_latest_manifest(servers)
    assert [record["outcome"] for record in manifest["scenarios"]] == ["passed"]
    assert "something on the host started again first" in str(manifest)
    assert manifest["servers"]["traces"] == []


def test_keepalived_is_spared_if_a_foreign_frontend_would_stop_with_it(servers, collect, rmqha):
    with (
        planted(servers, BALANCERS, REQUIRE_KEEPALIVED, FORGET_KEEPALIVED),
        planted(servers, BALANCERS, ADD_FRONTEND, REMOVE_FRONTEND),
    ):
        output = dry_run(rmqha, collect("coupled-frontend"))

    assert re.search(r"LEFT OUT.* keepalived: edge1, edge2\n +it would also reach frontend:postgres,", output)


def test_haproxy_that_requires_keepalived_runs_again_after_the_heal(servers, collect, accept):
    read_pid = "systemctl show --value -p MainPID haproxy"
    with planted(servers, BALANCERS, REQUIRE_KEEPALIVED, FORGET_KEEPALIVED):
        before = [int(servers.run(host, read_pid)) for host in BALANCERS]
        run = accept("--scenario=V1", at=collect("coupled"))
        after = [int(servers.run(host, read_pid)) for host in BALANCERS]

    assert after != before, "no HAProxy was stopped"
    assert 0 not in after
    assert "1 passed" in run.stdout and "UNEXPECTED" not in run.stdout


def test_dry_run_names_host_state_that_has_no_process(servers, folder, rmqha):
    with planted(servers, ["mq2"], PLANT_WITHOUT_PROCESSES, REMOVE_WITHOUT_PROCESSES):
        names = CONSENT.search(dry_run(rmqha, folder))[1]

    assert names.split(",") == [
        "files:/dev/shm",
        "route:198.19.207.0/24",
        "service:intake.socket",
        "service:rc-local",
        "service:unlock",
    ]


def test_dry_run_names_a_boot_job_of_cron_and_warns_of_a_transient_unit(servers, folder, rmqha):
    script = """mkdir -p /etc/cron.d; echo '@reboot root true' >/etc/cron.d/replay
systemd-run --unit=drain -p Requires=rabbitmq-server.service sleep 900"""
    with planted(servers, ["mq3"], script, "rm /etc/cron.d/replay; systemctl stop drain"):
        output = dry_run(rmqha, folder)

    assert CONSENT.search(output)[1] == "cron:/etc/cron.d/replay,service:drain"
    assert re.search(r"service:drain on mq3 .*CANNOT BE STARTED AGAIN", output)


def test_dry_run_names_changes_that_only_a_restart_would_reveal(servers, collect, rmqha):
    with (
        planted(servers, ["mq1"], SET_LIMIT, RESTORE_LIMIT),
        planted(servers, ["mq2"], PUBLISH_TRANSIENT_MESSAGE, "rabbitmqctl delete_queue -p orders invoices"),
        planted(servers, ["mq3"], ENABLE_PLUGIN, RESTORE_PLUGINS),
        planted(servers, ["edge1"], START_WITHOUT_PROGRAM, REMOVE_WITHOUT_PROGRAM),
        planted(servers, ["edge2"], ADD_FAILURE_HANDLER, REMOVE_FAILURE_HANDLER),
    ):
        output = dry_run(rmqha, collect("revealed-by-a-restart"))

    assert CONSENT.search(output)[1].split(",") == [
        "plugin:rabbitmq_shovel",
        "service:ledger-sync",
        "service:page-oncall",
        "setting:disk_free_limit",
    ]
    assert re.search(r"could harm other queues: .*invoices.* has transient messages", output)


def test_dry_run_names_a_reboot_on_failure_and_a_missing_environment_file(servers, folder, rmqha):
    with planted(servers, ["edge1"], ADD_UNIT_SETTINGS, REMOVE_UNIT_SETTINGS):
        names = CONSENT.search(dry_run(rmqha, folder))[1]

    assert names.split(",") == ["action:reboot", "service:ledger"]


def test_dry_run_names_hooks_and_run_time_state(servers, folder, rmqha):
    with (
        planted(servers, ["mq1"], "rabbitmqctl trace_on -p orders", "rabbitmqctl trace_off -p orders"),
        planted(
            servers,
            ["mq2"],
            CALL_LISTENER.format("start_tcp_listener", ", 2"),
            CALL_LISTENER.format("stop_tcp_listener", ""),
        ),
        planted(servers, ["edge1"], ADD_HOOKS, REMOVE_HOOKS),
    ):
        names = CONSENT.search(dry_run(rmqha, folder))[1]

    assert names.split(",") == [
        "hook:keepalived",
        "port:5673",
        "service:purge",
        "service:recorder",
        "setting:trace_vhosts",
    ]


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
