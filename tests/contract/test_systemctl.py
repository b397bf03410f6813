"""The copy's systemctl, service and init scripts answer and act as those of a server with the real systemd do."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_rmqha.backends.containers.differences.balancer_copy import SERVER_FILE
from pytest_rmqha.backends.containers.differences.balancer_gaps import ERRORS_FILE
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.base.waiting import await_match, seconds
from tests.contract.systemd_host import HAPROXY_CFG, NO_RESTART, run_systemd_host

REAL, COPY = "systemd", "copy"
KEEPALIVED_CONF = b"""\
vrrp_instance one {
    interface eth0
    virtual_router_id 1
    priority 100
    unicast_peer {
        198.18.199.1
    }
    virtual_ipaddress {
        198.18.199.99
    }
}
"""
FILES = [
    FileToPut("/etc/haproxy/haproxy.cfg", HAPROXY_CFG),
    FileToPut("/etc/haproxy/sound.cfg", HAPROXY_CFG),
    FileToPut("/etc/keepalived/keepalived.conf", KEEPALIVED_CONF),
]
RESET = """\
cp /etc/haproxy/sound.cfg /etc/haproxy/haproxy.cfg
pkill -CONT -x haproxy
systemctl stop haproxy
pkill -KILL -x haproxy
systemctl reset-failed haproxy keepalived
systemctl start haproxy keepalived
"""
STATES = {
    "running": "true",
    "frozen": "pkill -STOP -x haproxy",
    "killed": "pkill -KILL -x haproxy; while systemctl -q is-active haproxy; do sleep 0.05; done",
    "stopped": "systemctl stop haproxy",
}
QUESTIONS = [
    "systemctl is-active haproxy",
    "systemctl is-active --quiet haproxy.service",
    "systemctl -q is-active haproxy keepalived",
    "systemctl is-active keepalived haproxy",
    "systemctl check haproxy",
    "systemctl is-failed haproxy",
    "systemctl is-failed haproxy keepalived",
    "systemctl is-enabled haproxy",
    "systemctl status haproxy >/dev/null",
    "systemctl status haproxy keepalived >/dev/null",
    "systemctl --no-pager -l -n 0 status haproxy | awk '/Active:/ { print $2, $3 }'",
    "systemctl show -p ActiveState haproxy",
    "systemctl show -pSubState --value haproxy",
    "systemctl show --property=LoadState,ActiveState haproxy",
    "systemctl show -P MainPID haproxy | grep -cx 0",
    "service haproxy status >/dev/null",
    "service haproxy is-active >/dev/null",
    "/etc/init.d/haproxy status >/dev/null",
    "/etc/init.d/haproxy is-active >/dev/null",
]
ACTIONS = [
    "systemctl start haproxy",
    "systemctl stop haproxy",
    "systemctl restart haproxy",
    "systemctl try-restart haproxy",
    "systemctl reload haproxy",
    "systemctl force-reload haproxy",
    "systemctl reload-or-restart haproxy",
    "systemctl reset-failed haproxy",
    "systemctl enable --now haproxy",
    "service haproxy restart",
]
DESCRIBE = "systemctl is-active haproxy keepalived"


class Hosts:
    """The real server and the copy."""

    def __init__(self, engine):
        self.engine = engine

    def run(self, command, user=""):
        """Return the exit code and the output of the command, for each host."""
        with ThreadPoolExecutor() as pool:
            results = pool.map(lambda host: self.engine.exec(host, "sh", "-c", command, user=user), (REAL, COPY))
            return {host: (result.code, result.out) for host, result in zip((REAL, COPY), results, strict=True)}

    def enter(self, state):
        assert [code for code, _ in self.run(RESET).values()] == [0, 0]
        self.run(STATES[state])

    def assert_alike(self, command, user=""):
        results = self.run(command, user)
        assert results[COPY] == results[REAL], command
        return results[REAL]


@pytest.fixture(scope="module")
def hosts(small_run):
    engine = small_run.engine
    copy_files = [*FILES, FileToPut(SERVER_FILE, b"")]
    with run_systemd_host(small_run, REAL, [*FILES, NO_RESTART]):
        engine.must(REAL, "systemctl", "enable", "--now", "haproxy", "keepalived")
        small_run.member(COPY, "balancer", files=copy_files, cap_add=["NET_ADMIN"])
        try:
            has_started = lambda: engine.exec(COPY, "pgrep", "-x", "keepalived").code == 0  # noqa: E731
            await_match(has_started, bool, what="the copy's keepalived", within=seconds(20))
            yield Hosts(engine)
        finally:
            small_run.remove(COPY)


@pytest.mark.slow
@pytest.mark.parametrize("state", STATES)
def test_questions_have_the_same_answers(hosts, state):
    hosts.enter(state)

    answers = {hosts.assert_alike(question, user="nobody") for question in QUESTIONS}

    assert len(answers) > 1  # both hosts could also fail alike, for want of the programs


@pytest.mark.slow
@pytest.mark.parametrize("state", ["running", "killed", "stopped"])
@pytest.mark.parametrize("action", ACTIONS)
def test_action_has_the_same_effect(hosts, state, action):
    hosts.enter(state)

    hosts.assert_alike(f"{action} >/dev/null; echo $?; sleep 0.2; {DESCRIBE}")


@pytest.mark.slow
@pytest.mark.parametrize("action", [*ACTIONS[:3], "systemctl daemon-reload", "systemctl enable haproxy"])
def test_only_root_may_act(hosts, action):
    hosts.enter("running")

    code, _ = hosts.assert_alike(f"{action} && {DESCRIBE}", user="nobody")

    assert code != 0


@pytest.mark.slow
@pytest.mark.parametrize("verb", ["reload", "restart"])
def test_broken_file_fails_the_action(hosts, verb):
    hosts.enter("running")

    _, output = hosts.assert_alike(
        f"echo bogus >>/etc/haproxy/haproxy.cfg; systemctl {verb} haproxy; echo $?; {DESCRIBE}"
    )

    assert output.startswith("1\n")


@pytest.mark.slow
def test_restarts_of_a_frozen_haproxy_wait_for_its_workers_and_are_merged(hosts):
    hosts.enter("frozen")

    _, waiting = hosts.assert_alike(f"for _ in 1 2 3 4 5 6; do timeout 0.5 systemctl restart haproxy; done; {DESCRIBE}")
    _, thawed = hosts.assert_alike(f"pkill -CONT -x haproxy; sleep 3; {DESCRIBE}")

    assert waiting.split() == ["deactivating", "active"]
    assert thawed.split() == ["active", "active"]


@pytest.mark.slow
def test_sixth_start_within_seconds_is_refused(hosts):
    hosts.enter("stopped")
    hosts.run("systemctl reset-failed haproxy")

    _, output = hosts.assert_alike(f"for _ in 1 2 3 4 5 6; do systemctl restart haproxy; echo $?; done; {DESCRIBE}")

    assert output.split() == ["0", "0", "0", "0", "0", "1", "failed", "active"]


@pytest.mark.slow
def test_daemon_that_a_script_starts_itself_is_not_the_unit(hosts):
    hosts.enter("stopped")

    _, output = hosts.assert_alike(f"haproxy -D -f /etc/haproxy/haproxy.cfg && pgrep -cx haproxy && {DESCRIBE}")

    assert output.split() == ["1", "inactive", "active"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "missing"),
    [
        ("systemctl is-active --quite haproxy", "systemctl---quite"),
        ("systemctl is-activ haproxy", "systemctl-is-activ"),
        ("systemctl is-active haproxxy", "haproxxy.service"),
        ("systemctl show -p NRestarts haproxy", "systemctl-NRestarts"),
        ("systemctl disable --now keepalived", "systemctl-disable"),
    ],
)
def test_copy_reports_what_it_cannot_imitate_as_missing(hosts, command, missing):
    assert hosts.engine.exec(COPY, "sh", "-c", command).code != 0
    assert f" {missing}: not found" in hosts.engine.read(COPY, ERRORS_FILE).decode()


@pytest.mark.slow
def test_supplied_account_may_use_sudo(hosts):
    hosts.enter("running")
    hosts.engine.must(COPY, "sh", "-c", "echo watcher:x:60001:60001::/nonexistent:/bin/false >>/etc/passwd")

    assert hosts.engine.exec(COPY, "sudo", "systemctl", "stop", "haproxy", user="watcher").code == 0
    assert hosts.engine.exec(COPY, "systemctl", "is-active", "haproxy").out == "inactive\n"
