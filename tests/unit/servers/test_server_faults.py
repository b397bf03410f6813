"""Undo timers, packet rules and logs of a server whose connection only records."""

import contextlib
import re
import socket
import subprocess
from datetime import UTC, timedelta

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import StopPending, ToolFailed
from pytest_rmqha.servers import cleaning, firewall
from pytest_rmqha.servers import server as actions
from pytest_rmqha.servers.server import LIST_TIMERS
from pytest_rmqha.servers.services import ServerBalancer, ServerNode, ServerServices
from pytest_rmqha.servers.ssh.ssh import SshConnection
from pytest_rmqha.servers.units import SystemdManager
from tests.support.doubles.fake_servers import install_program, make_broker
from tests.support.doubles.fakes import FakeClock


@pytest.fixture
def server():
    return make_broker(logs=["/var/log/rabbit.log"])


def test_timer_is_armed_and_read_back_before_the_fault(server):
    server.inject("key", "the fault", "the undo; $x", longer=seconds(1000))

    arm, read_back, fault = server.ssh.commands
    assert arm.startswith("systemd-run ") and arm.endswith(" sh -c 'the undo; $x'")
    assert int(re.search(r"--on-active=(\d+)", arm)[1]) > 1000
    assert LIST_TIMERS in read_back and fault == "the fault"
    assert [(change.host, change.command) for change in server.changes] == [("mq1", arm), ("mq1", fault)]


def test_fault_is_not_injected_without_its_timer(server):
    server.ssh.can_arm, server.ssh.timers = False, {"rmqha-undo-other.timer"}
    with pytest.raises(ToolFailed, match="the fault was not injected"):
        server.inject("key", "the fault", "the undo")
    assert "the fault" not in server.ssh.changes


def test_timer_is_stopped_only_after_the_heal(server):
    server.inject("key", "the fault", "the undo")
    server.ssh.answers["bad heal"] = ToolFailed("lost")
    with pytest.raises(ToolFailed, match="lost"):
        server.heal("key", "bad heal")
    assert server.ssh.timers

    server.heal("key", "the heal")
    assert server.ssh.changes[-2:] == ["the heal", "systemctl stop rmqha-undo-key.timer"]
    assert not server.armed


def test_timer_that_has_fired_is_reported(server):
    server.inject("key", "the fault", "the undo")
    server.ssh.timers.clear()
    with pytest.raises(ToolFailed, match="had ended the fault before the scenario did"):
        server.heal("key", "the heal")
    assert server.ssh.changes[-1] == "the heal"


def test_only_well_formed_timers_of_a_dead_run_are_fired(server):
    server.ssh.timers = {"rmqha-undo-haproxy.timer", "rmqha-undo-a;b.timer"}
    server.undo_all()
    assert server.ssh.changes == ["systemctl start rmqha-undo-haproxy.service; systemctl stop rmqha-undo-haproxy.timer"]


def test_secret_is_not_recorded(server):
    server.change("add hunter2", logged_as="add a user")
    assert [change.command for change in server.changes] == ["add a user"]


@pytest.mark.parametrize(
    "action",
    [
        lambda node: node.run("rabbitmqctl", "reset"),
        lambda node: node.run("true", user="root"),
        lambda node: node.write_file("/etc/x", b"", 0o600),
        lambda node: node.offline("rm"),
        lambda node: node.kill_host(),
        lambda node: node.service_control.kill("mq1", "SIGHUP"),
        lambda node: node.service_control.kill("edge1"),
    ],
)
def test_fault_that_no_timer_can_undo_is_refused(server, action):
    manager = SystemdManager({"mq1": server, "edge1": server}, {"mq1": ("rabbitmq",), "edge1": ("haproxy",)})
    services = ServerServices(manager, {}, None)
    with pytest.raises(ToolFailed, match="not allowed on servers"):
        action(ServerNode("mq1", "mq1", "198.18.70.11", None, services, services))
    assert server.ssh.commands == []


@pytest.mark.parametrize("ahead", [0, 3600, -90])
def test_log_times_are_those_of_this_process(server, ahead):
    local_time = clock.utc(clock.now())
    server_time = (local_time + timedelta(seconds=ahead)).astimezone(UTC)
    in_china = [f"{server_time + timedelta(hours=8, seconds=-age):%Y-%m-%d %H:%M:%S.%f}" for age in (30, 40)]
    lines = [
        f"{server_time.timestamp():.6f} +0800",
        f"{server_time.timestamp() - 20:.6f} systemd[1]: Main process exited, code=exited, status=69/n/a",
        f"{in_china[0]}+08:00 [error] with a zone",
        f"{in_china[1]} [error] as 3.8 writes it",
        "  continued",
    ]
    server.ssh.answers["journalctl"] = "\n".join(lines)

    log_lines = [*server.read_log("rabbitmq", clock.now() - 60, 100)]

    assert [(local_time - at).total_seconds() for at, _ in log_lines] == pytest.approx([20, 30, 40, 40], abs=4)
    assert log_lines[0][1] == "systemd: the broker ended with 69 by itself"


def test_ssh_is_exempt_before_any_rule(server):
    server.ssh.port, rules = 2222, [("input", "ip protocol tcp counter drop"), ("output", "counter drop")]
    command = firewall.render_table(firewall.FILTER, rules, server.ssh.port)
    assert "hook input priority -10; tcp dport 2222 accept; ip protocol tcp counter drop; }" in command
    assert "hook output priority -10; tcp sport 2222 accept; counter drop; }" in command
    assert set(re.findall(r"table inet (\w+)", command)) == {"rmqha_fault"}


def test_rules_follow_their_timer_and_must_be_read_back(server):
    server.ssh.port = 2222
    with pytest.raises(ToolFailed, match="could not be read back"):
        firewall.ServerFilter(server).drop([("input", "meta l4proto 112")])
    arm, rules = server.ssh.changes
    assert arm.startswith("systemd-run") and "delete table inet rmqha_fault" in arm
    assert "tcp dport 2222 accept; meta l4proto 112 counter drop" in rules


def test_link_is_cut_and_healed(server):
    server.ssh.answers["nft list table"] = "table inet rmqha_links { counter drop counter drop }"
    peer = make_broker("mq2", cluster_ports=[4369, 25673])
    links = firewall.FirewallLinks({"a>b": firewall.make_path(server, peer, "198.18.70.12")})

    links.add_toxic("a>b", "hole", "timeout", "upstream", {})
    assert "ip daddr 198.18.70.12 tcp dport { 4369, 25673 } counter drop" in server.ssh.changes[-1]
    links.remove_toxic("a>b", "hole")
    assert server.ssh.changes[-2] == firewall.DELETE.format(table="rmqha_links") and not server.ssh.timers
    with pytest.raises(ToolFailed, match="requires Toxiproxy"):
        links.add_toxic("a>b", "slow", "latency", "upstream", {})


@pytest.mark.parametrize(("kill", "is_stopped"), [("kill -KILL PID; exit 1", True), ("exit 0", False)])
def test_death_of_the_process_decides_whether_it_was_killed(monkeypatch, tmp_path, kill, is_stopped):
    """systemd 255 kills and reports a failure. A kill without effect must not become an orderly stop."""
    with subprocess.Popen(["sh", "-c", "sleep 5 & echo $!; wait"], stdout=subprocess.PIPE, text=True) as manager:
        pid = manager.stdout.readline().strip()
        script = f"case $1 in show) echo MainPID=PID ;; kill) {kill} ;; esac".replace("PID ", f"{pid} ")
        install_program(monkeypatch, tmp_path, "systemctl", script.replace("PID;", f"{pid};"))
        command = actions.KILL.format(unit="a.service").replace("timeout 10", "timeout 0.3")

        result = subprocess.run(["sh", "-c", command])
        subprocess.run(["sh", "-c", f"kill {pid} 2>/dev/null"])

    assert (result.returncode == 0) == is_stopped == ("stop a.service" in (tmp_path / "calls").read_text())


def test_refusal_is_recognised_in_any_language(server, monkeypatch):
    monkeypatch.setenv("LANGUAGE", "de_DE:de")
    with socket.socket() as unused, contextlib.closing(SshConnection(None, as_root=False)) as local:
        unused.bind(("127.0.0.1", 0))
        server.survey.ssh = local
        assert server.dial(*unused.getsockname()) == "refused"


@pytest.mark.parametrize(
    ("unit", "runs", "has_stopped"),
    [("running 42 0 S", True, False), ("running 42 0 T", False, True), ("dead 0 0", False, False)],
)
def test_state_of_a_balancers_program_comes_only_from_its_unit(server, unit, runs, has_stopped):
    server.survey.programs["haproxy"] = server.survey.programs["rabbitmq"]
    server.ssh.answers = {"systemctl show": unit, "ps -C": "S", "pgrep": "7"}
    services = ServerServices(SystemdManager({"edge1": server}, {"edge1": ("haproxy",)}), {}, None)
    balancer = ServerBalancer("edge1", "edge1", "198.18.70.21", services, None, None)

    assert (balancer.runs("haproxy"), balancer.has_stopped("haproxy")) == (runs, has_stopped)


def test_declined_reboot_is_refused_even_without_a_fault(server):
    with pytest.raises(ToolFailed, match="--no-reboot"):
        SystemdManager({"mq1": server}, {"mq1": ("rabbitmq",)}, may_reboot=False).reboot("mq1")
    assert server.ssh.commands == []


def test_broker_that_does_not_stop_is_left_to_its_unit(server):
    services = ServerServices(SystemdManager({"mq1": server}, {"mq1": ("rabbitmq",)}), {}, None)
    server.ssh.answers[server.format(actions.STOP, "rabbitmq")] = ToolFailed("timed out")

    with pytest.raises(StopPending, match="left to its unit"):
        services.stop("mq1")

    assert server.format(actions.KILL, "rabbitmq") not in server.ssh.commands
    assert server.format(actions.START, "rabbitmq") in server.ssh.changes


def test_audit_tells_a_stop_that_hangs_from_a_stopped_program(server):
    server.ssh.answers["systemctl show"] = "stop-sigterm 42 7 S"

    assert cleaning.list_traces([server]) == ["the unfinished stop of rabbitmq on mq1"]


def test_clean_up_waits_until_the_unit_has_ended_the_stop(server, monkeypatch):
    FakeClock().install(monkeypatch)
    states = ["stop 42 7 S", "start 43 7 S"]
    server.ssh.answers["systemctl show"] = lambda *_command: states.pop(0)

    cleaning.await_stops([server])

    assert not states
    assert not server.ssh.changes
