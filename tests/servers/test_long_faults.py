"""Faults on imitated servers that last long, because the health checks are slow or a broker does not stop."""

import contextlib
import re
from datetime import datetime

import pytest

from tests.servers.imitation import BALANCERS
from tests.servers.observations import read_latest_manifest, read_state

HAPROXY_CFG = "/etc/haproxy/haproxy.cfg"
QUICK_CHECKS = "inter 1s fall 2 "
SLOW_CHECKS = "inter 1s fall 300 "  # a dead broker stays UP for longer than the undo timer runs
BLOCK_SHUTDOWN = """\
IgnoreExits = fun() -> process_flag(trap_exit, true), timer:sleep(infinity) end,
Start = fun() -> {ok, spawn_link(IgnoreExits)} end,
Child = #{id => blocker, start => {erlang, apply, [Start, []]}, restart => temporary, shutdown => infinity},
{ok, _} = supervisor:start_child(rabbit_sup, Child)."""
"""Erlang that gives the broker a process for which its shutdown waits forever."""


@contextlib.contextmanager
def slow_health_checks(servers):
    def replace_checks(old, new):
        for host in BALANCERS:
            servers.run(host, f"sed -i 's/{old}/{new}/' {HAPROXY_CFG}; systemctl reload haproxy")

    replace_checks(QUICK_CHECKS, SLOW_CHECKS)
    try:
        yield
    finally:
        replace_checks(SLOW_CHECKS, QUICK_CHECKS)


def list_changes(servers):
    return read_latest_manifest(servers)["servers"]["changes"]


def measure_timers(changes):
    """Return for each undo timer the seconds until the run stopped it."""
    armed_at = {}
    durations = []
    for change in changes:
        time = datetime.fromisoformat(change["at"])
        if arming := re.search(r"--unit=(rmqha-undo-\w+)", change["command"]):
            armed_at[change["host"], arming[1]] = time
        elif disarming := re.fullmatch(r"systemctl stop (rmqha-undo-\w+)\.timer", change["command"]):
            durations.append((time - armed_at.pop((change["host"], disarming[1]))).total_seconds())
    assert not armed_at, "the run did not stop these timers"
    return durations


def test_fault_ends_before_its_timer_although_the_health_checks_are_still_reacting(servers, collect, accept):
    with slow_health_checks(servers):
        run = accept("--scenario=G5,N1", at=collect("slow-checks"))

    durations = measure_timers(list_changes(servers))
    assert len(durations) == 2
    assert all(100 <= duration < 180 for duration in durations)
    assert "N1 passed" in run.stdout
    assert "G5 undecided: the health checks were still reacting" in run.stdout
    assert "The final audit found no trace of the run" in run.stdout


@pytest.mark.parametrize(("scenario", "host"), [("N2", "mq3"), ("B3", "mq2")])
def test_broker_that_does_not_stop_is_left_to_its_unit(servers, accept, scenario, host):
    before = read_state(servers)
    servers.engine.must(host, "rabbitmqctl", "eval", BLOCK_SHUTDOWN)

    run = accept(f"--scenario={scenario}")

    assert f"{host} was not stopped within 30 s, and is left to its unit" in run.stdout
    assert not [change for change in list_changes(servers) if "systemctl kill" in change["command"]]
    assert "timed out. Killing" in servers.run(host, "journalctl -q -u rabbitmq-server")
    assert "\nUNDECIDED" in run.stdout
    assert "The final audit found no trace of the run" in run.stdout
    assert read_state(servers) == before
