"""A fault of the VIP's holder follows its check or its advertisement, wherever in the period it was requested."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.probes.vip import worst_moment
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.vip import Vip
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file
from tests.support.stages import make_stage

ADDRESS = "198.18.0.200"
PERIOD = 5
"""The fake keepalived runs its check, and advertises, at each multiple of this many seconds."""
SLOW_CHECK = f"interval {PERIOD}"
SLOW_ADVERTS = f"advert_int {PERIOD}"
AH = "authentication {\nauth_type AH\n}"
STAT = "{pid} ({name}) S 1 7 7 0 -1 4194368 {own_faults} {child_faults} 0 0 1 2 0 0 20 0 1 0 5000\n"


def format_keepalived(check, instance):
    return (
        f"vrrp_script chk {{\nscript /bin/true\n{check}\n}}\n"
        "vrrp_script untracked {\nscript /bin/true\ninterval 30\n}\n"
        f"vrrp_instance vi {{\n{instance}\nvirtual_ipaddress {{\n{ADDRESS}\n}}\ntrack_script {{\nchk\n}}\n}}\n"
    )


class Pair:
    """Two balancers, of which the first holds the VIP. A fault only records its time."""

    def __init__(self, monkeypatch, *, check="", instance=""):
        self.clock = FakeClock()
        self.clock.install(monkeypatch)
        self.runs_scripts = True
        self.lists_processes = True
        self.has_socat = True
        self.listeners = []

        world = World()
        self.holder = world.balancers[0]
        text = format_keepalived(check, instance)
        files = {balancer.service: [file("keepalived.conf", text)] for balancer in world.balancers}
        self.stage = make_stage(world, config_files=files)
        self.vip = Vip(ADDRESS, tuple(world.balancers))
        monkeypatch.setattr(world.containers, "exec_often", self._list_processes)
        monkeypatch.setattr(Balancer, "try_run", lambda balancer, *command, within: self._listen(balancer, command))

    def _list_processes(self, _service, *_command):
        ticks = round(self.clock.now() * 100)
        runs = int(self.clock.now() // PERIOD) if self.runs_scripts else 0
        out = STAT.format(pid=7, name="keepalived", own_faults=ticks, child_faults=90 * runs)
        out += STAT.format(pid=8, name="sh", own_faults=ticks, child_faults=ticks)
        return SimpleNamespace(code=0, out=out if self.lists_processes else "")

    def _listen(self, balancer, command):
        if not self.has_socat:
            return SimpleNamespace(code=127)
        self.listeners.append((balancer.service, command[-2]))
        self.clock.sleep(PERIOD - self.clock.now() % PERIOD)
        return SimpleNamespace(code=0)

    def strike(self, make_fault, *, at):
        """Request the fault at this time, and return when it was injected."""
        self.clock.at = at
        active = []
        fault = replace(
            make_fault(self.holder, self.vip),
            inject=lambda: active.append(self.clock.now()),
            heal=active.clear,
            in_effect=lambda: bool(active),
            is_gone=lambda: not active,
        )
        with worst_moment.inject_after_sign_of_life(self.stage, fault, self.holder, self.vip):
            (injected_at,) = active
            assert self.stage.chaos.on_strike == []
        assert not active
        return injected_at

    @property
    def has_missed(self):
        return any(
            event.kind == EventKind.NOTE and "worst moment" in event.text for event in self.stage.timeline.events
        )


@pytest.mark.parametrize("requested_at", [100.3, 102.0, 104.8])
@pytest.mark.parametrize("make_fault", [vip_faults.haproxy_killed, vip_faults.haproxy_frozen])
def test_haproxy_fails_just_after_a_check(monkeypatch, make_fault, requested_at):
    pair = Pair(monkeypatch, check=SLOW_CHECK)

    assert 105 <= pair.strike(make_fault, at=requested_at) < 105.2
    assert not pair.has_missed


@pytest.mark.parametrize(("authentication", "address"), [("", "IP4-RECVFROM:112"), (AH, "IP4-RECVFROM:51")])
def test_host_dies_just_after_the_standby_has_heard_it(monkeypatch, authentication, address):
    pair = Pair(monkeypatch, instance=f"{SLOW_ADVERTS}\n{authentication}")

    assert pair.strike(vip_faults.host_killed, at=102.0) == 105
    assert pair.listeners == [("lb2", address)]
    assert not pair.has_missed


@pytest.mark.parametrize(
    ("make_fault", "check", "instance"),
    [
        (vip_faults.haproxy_killed, "interval 2", SLOW_ADVERTS),
        (vip_faults.host_killed, SLOW_CHECK, "advert_int 2"),
        (vip_faults.keepalived_stopped, SLOW_CHECK, SLOW_ADVERTS),
    ],
)
def test_fault_waits_for_no_period_that_is_short_or_unrelated(monkeypatch, make_fault, check, instance):
    pair = Pair(monkeypatch, check=check, instance=instance)

    assert pair.strike(make_fault, at=102.0) == 102


@pytest.mark.parametrize(
    ("make_fault", "lacking", "injected_at"),
    [
        (vip_faults.haproxy_killed, "runs_scripts", 109),
        (vip_faults.haproxy_killed, "lists_processes", 102),
        (vip_faults.host_killed, "has_socat", 102),
    ],
)
def test_moment_that_cannot_be_observed_is_noted_and_prevents_no_fault(monkeypatch, make_fault, lacking, injected_at):
    pair = Pair(monkeypatch, check=SLOW_CHECK, instance=SLOW_ADVERTS)
    setattr(pair, lacking, False)

    assert pair.strike(make_fault, at=102.0) == pytest.approx(injected_at)
    assert pair.has_missed
