"""A scenario whose VIP has returned only through the run's repair fails, with its line and without a recovery time."""

from dataclasses import replace

import pytest

from pytest_rmqha.backends.containers.upkeep import GRACE
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import RECOVERS
from pytest_rmqha.results.model import FaultOutage
from pytest_rmqha.results.verdict.repairs import add_waits
from pytest_rmqha.rules.engine.suspects import find_suspects
from tests.support.doubles.fake_balancers import RunningBalancers
from tests.support.doubles.fakes import FakeClock, FakeStack, World
from tests.support.inputs.balancer_copies import load_servers
from tests.support.inputs.balancer_pair import with_script


def list_suspect_lines(configuration, symptom):
    return [location.line for location in find_suspects([symptom], configuration.members.values(), None)]


def test_lease_fails_with_the_line_and_leaves_the_stack_fit(tmp_path, monkeypatch):
    clock = FakeClock()
    clock.install(monkeypatch)
    configuration = load_servers(tmp_path, *with_script("#!/bin/sh\npidof haproxy || systemctl stop keepalived\n"))
    running = RunningBalancers(configuration)
    stack = FakeStack(World())
    stack.upkeep = replace(running.upkeep, balancers=running.balancers[:1])
    stack.suspects = lambda symptoms: find_suspects(symptoms, configuration.members.values(), None)

    def stop_keepalived_and_repair():
        with lease(stack, "outage", lambda: Chaos(stack.timeline)):
            running.world.stopped.add(("east", "keepalived"))
            running.world.holders = []
            stack.upkeep.repair()
            clock.sleep(GRACE)
            stack.upkeep.repair()

    with pytest.raises(InvariantNotUpheld, match="did not return by itself") as raised:
        stop_keepalived_and_repair()

    assert (raised.value.check, raised.value.subject) == (RECOVERS, "only keepalived")
    assert [location.text for location in raised.value.locations] == ["pidof haproxy || systemctl stop keepalived"]
    assert not stack.needs_rebuild


@pytest.mark.parametrize(
    ("code", "symptom", "lines"),
    [
        ("pidof haproxy || kill $(cat /run/keepalived.pid)", Symptom.STOPPED_BY_SCRIPT, [2]),
        ("UNIT=keepalived\npidof haproxy || systemctl stop $UNIT", Symptom.STOPPED_BY_SCRIPT, [2]),
        ('killall -0 keepalived || echo "kill keepalived"', Symptom.STOPPED_BY_SCRIPT, []),
        ("nc -z mq1 5672 || systemctl stop haproxy", Symptom.HAPROXY, [2]),
        ("nc -z mq1 5672 || { pkill haproxy; systemctl start haproxy; }", Symptom.HAPROXY, []),
    ],
)
def test_line_that_stops_a_program_for_good_is_suspect(code, symptom, lines, tmp_path):
    assert list_suspect_lines(load_servers(tmp_path, *with_script(f"#!/bin/sh\n{code}\n")), symptom) == lines


def test_only_the_repaired_faults_outage_is_no_recovery_time():
    faults = [FaultOutage("all brokers killed", 17.0), FaultOutage("haproxy killed", 2.0)]
    events = [Event(30.0, "note", "all brokers killed", data={"needed_repair": True})]

    assert [fault.needed_repair for fault in add_waits(faults, [], events)] == [True, False]
