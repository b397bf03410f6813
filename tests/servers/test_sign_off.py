"""The proofs of ``rmqha accept``, on containers that imitate servers. ``make servers`` runs them."""

import contextlib
import signal
import time
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from tests.servers.dying_controller import FAULTS
from tests.servers.imitation import BALANCERS, BROKERS, CLUSTER, DEFECTS, HOSTS
from tests.servers.observations import ADMIN, await_statistics, count_commands, list_modes, read_state
from tests.servers.sites.shared import NONLOCAL_BIND, SYSCTL_UNIT

SIGN_OFF_TARGET = 15 * 60  # seconds
NONLOCAL_BIND_SETTING = "net.ipv4.ip_nonlocal_bind = 1"
CLIENT = """\
{ok, _} = amqp_connection:start({amqp_params_direct, <<"orders-app">>, none, <<"orders">>, node(), none, []}), ok."""


def is_healthy(servers):
    holders = sum(f" {servers.vip}/" in servers.run(host, "ip -4 addr") for host in BALANCERS)
    script = "nft list tables | grep rmqha || true; systemctl list-timers --all | grep rmqha || true"
    script += "; curl -sfm 1 -o /dev/null http://127.0.0.1:8405/alive && systemctl is-active keepalived || true"
    if holders != 1 or [servers.run(host, script).strip() for host in HOSTS] != [""] * 3 + ["active"] * 2:
        return False
    views = (
        servers.engine.exec(
            host,
            "rabbitmqctl",
            "eval",
            "{length(rabbit_nodes:all_running()), rabbit:is_running(), rabbit_node_monitor:partitions()}.",
        )
        for host in BROKERS
    )
    return all(view.out.strip() == "{3,true,[]}" for view in views)


@pytest.fixture(scope="module")
def sign_off(servers, accept):
    """Run every scenario on the sound servers, which hold a foreign message. Two tests judge this one run."""
    servers.run("mq1", f"{ADMIN} publish routing_key=work.a payload=foreign properties='{{\"delivery_mode\": 2}}'")
    await_statistics()
    state_before = read_state(servers)

    started_at = time.monotonic()
    run = accept()
    duration = time.monotonic() - started_at

    return SimpleNamespace(run=run, duration=duration, state_before=state_before, state_after=read_state(servers))


def test_sound_servers_are_safe_and_unchanged(servers, sign_off):
    assert sign_off.run.returncode == 0
    assert "\nSAFE" in sign_off.run.stdout
    assert sign_off.state_after == sign_off.state_before
    assert list_modes(servers.folder / "reports") == {0o600, 0o700}


def test_sign_off_meets_its_time_target(sign_off):
    """The time depends on the machine, so a miss must not hide what the test above shows."""
    assert sign_off.run.returncode == 0
    assert sign_off.duration < SIGN_OFF_TARGET


def test_wrong_name_unknown_key_or_foreign_client_stops_the_run_early(servers, folder, rmqha, accept):
    before, known = count_commands(servers), servers.folder / "known_hosts"
    keys = known.read_text()

    wrong_name = rmqha("accept", folder, "--client-host", "jump", "--confirm", "staging")
    known.write_text(keys.replace(servers.addresses["mq2"], "198.18.0.1"))
    unknown_key = accept()
    known.write_text(keys)
    servers.engine.must("mq3", "rabbitmqctl", "eval", f"spawn(fun() -> {CLIENT[:-1]}, timer:sleep(infinity) end).")
    foreign_client = accept()
    servers.run("mq3", "systemctl restart rabbitmq-server")

    assert [run.returncode for run in (wrong_name, unknown_key, foreign_client)] == [4, 4, 4]
    assert CLUSTER in wrong_name.stdout
    assert "known_hosts already" in unknown_key.stdout
    assert "other clients" in foreign_client.stdout
    assert count_commands(servers) == before


@pytest.mark.parametrize(
    ("host", "path", "remedy"),
    [
        ("mq2", "/etc/rabbitmq/rabbitmq.conf", "restart rabbitmq-server"),
        ("edge1", "/etc/haproxy/haproxy.cfg", "reload haproxy"),
        ("edge2", "/etc/keepalived/keepalived.conf", "reload keepalived"),
    ],
)
def test_file_that_was_not_loaded_stops_the_run_before_any_change(servers, folder, rmqha, accept, host, path, remedy):
    before = count_commands(servers)
    servers.run(host, f"sleep 4; cp -p {path} /var/tmp/copy; mv /var/tmp/copy {path}; systemctl daemon-reload")

    run = accept()
    servers.run(host, f"systemctl {remedy}")

    assert run.returncode == 4
    assert f"{host}{path} was changed after" in run.stdout
    assert count_commands(servers) == before
    assert "warning" not in rmqha("collect", "--check", folder).stdout


def test_fault_that_could_destroy_a_foreign_message_is_left_out(servers, accept):
    servers.run(
        "mq1", f"{ADMIN} declare queue name=replies durable=false; {ADMIN} publish routing_key=replies payload=x"
    )

    await_statistics()

    run = accept("--scenario=B7")

    assert "queue replies in vhost orders is transient" in run.stdout
    assert "\nINCOMPLETE" in run.stdout
    assert run.returncode == 3
    assert "replies\t1" in servers.run("mq1", f"rabbitmqctl list_queues -p orders; {ADMIN} delete queue name=replies")


@pytest.mark.parametrize("fault", FAULTS)
def test_stack_is_healthy_again_without_the_controller(servers, folder, python, rmqha, fault):
    undo_after = 40 if fault == "stop-cluster" else 15
    assert python("-m", "tests.servers.dying_controller", folder, fault, undo_after).returncode == -signal.SIGKILL

    assert not is_healthy(servers)
    await_match(lambda: is_healthy(servers), bool, what="a healthy stack", within=seconds(undo_after + 90), every=3)
    assert rmqha("clean").returncode == 0
    assert "rmqha" not in servers.run("mq1", "rabbitmqctl list_users; rabbitmqctl list_vhosts")


@contextlib.contextmanager
def planted(servers, defect):
    host = DEFECTS[defect][0]
    servers.run(host, "tar -C /etc -cf /var/tmp/etc.tar systemd haproxy nftables.conf")
    try:
        yield servers.plant(defect)
    finally:
        servers.run(host, "cd /etc; rm -r systemd haproxy; tar xf /var/tmp/etc.tar; systemctl daemon-reload")
        units = "rabbitmq-server" if host in BROKERS else "haproxy keepalived"
        servers.run(host, f"nft flush ruleset; systemctl reset-failed; systemctl restart {units}")
        await_match(lambda: is_healthy(servers), bool, what="a healthy stack", within=seconds(90), every=3)


def test_copy_of_the_sound_servers_is_safe(folder, rmqha):
    assert rmqha("verify", folder).returncode == 0


@pytest.mark.parametrize("defect", DEFECTS)
def test_defect_passes_on_the_copy_and_fails_on_the_servers(servers, folder, collect, rmqha, accept, defect):
    with planted(servers, defect) as host:
        # Most defects leave the collected folder as it was, and so have the verdict of the sound copy.
        if rmqha("collect", "--check", folder).returncode:
            folder = collect(defect)
            assert rmqha("verify", folder).returncode == 0
        scenarios = {"no-restart": "H1", "firewall-drops-vrrp": "H2,H3"}.get(defect, "H2")
        # The firewall's unit is stopped and starts at boot, so its host is rebooted only with consent.
        consent = ["--also-affect=service:nftables"] if defect.startswith("firewall") else []
        run = accept("--scenario", scenarios, *consent, at=folder)

    assert run.returncode == 1
    worst_cause = run.stdout.partition("causes, worst first:")[2].partition("\n\n")[0]
    assert host in worst_cause


@contextlib.contextmanager
def nonlocal_bind_allowed(servers, host):
    """Put the setting into /etc/sysctl.d, with a unit that reads it at boot. ``planted`` removes that unit."""
    servers.engine.write_file(host, NONLOCAL_BIND, f"{NONLOCAL_BIND_SETTING}\n".encode(), 0o644)
    servers.engine.write_file(host, "/etc/systemd/system/network-sysctl.service", SYSCTL_UNIT.encode(), 0o644)
    try:
        servers.run(host, "systemctl enable --now network-sysctl")
        yield
    finally:
        servers.run(host, f"systemctl stop network-sysctl; rm {NONLOCAL_BIND}; sysctl net.ipv4.ip_nonlocal_bind=0")


def test_advice_repairs_a_balancer_that_failed_after_its_reboot(servers, collect, rmqha, accept):
    with planted(servers, "haproxy-before-its-address") as host:
        folder = collect("before-the-repair")
        failed_run = accept("--scenario=H2", at=folder)
        clean_before_repair = rmqha("clean", "--servers", folder)
        with nonlocal_bind_allowed(servers, host):
            servers.run(host, "systemctl reset-failed haproxy; systemctl start haproxy")
            clean_after_repair = rmqha("clean", "--servers", folder)
            repeated_run = accept("--scenario=H2", at=collect("after-the-repair"))

    assert failed_run.returncode == 1
    assert f"{NONLOCAL_BIND_SETTING} in /etc/sysctl.d" in " ".join(failed_run.stdout.split())
    assert f"(the stopped haproxy on {host}). Repair any host or program" in failed_run.stdout
    assert clean_before_repair.returncode == 1
    assert f"{host} does not run haproxy. Repair and start haproxy" in clean_before_repair.stdout
    assert clean_after_repair.returncode == 0
    assert "H2 passed" in repeated_run.stdout
    assert "\nINCOMPLETE" in repeated_run.stdout  # only because the other scenarios were not selected
