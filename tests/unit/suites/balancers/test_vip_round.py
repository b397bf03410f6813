"""G7 tries every balancer and every VIP for AMQP, whichever balancer takes over."""

import importlib
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.model.topology import Services
from pytest_rmqha.stack.vip import Vip
from tests.mutation.scenarios import SUITES
from tests.support.fakes import FakeClock, World
from tests.support.rewritten import file
from tests.support.topologies import make_topology

MAIN = "198.18.0.200"
SECOND = "198.18.0.201"
PRIORITIES = {"lb1": 1, "lb2": 2, "lb3": 3}


def format_instance(address, priority, *, preempts=False, check="haproxy"):
    lines = [f"vrrp_instance vi_{address[-3:]} {{", f"priority {priority}", "virtual_ipaddress {", address, "}"]
    if not preempts:
        lines.append("nopreempt")
    if check:
        lines += ["track_script {", check, "}"]
    return "\n".join([*lines, "}\n"])


@dataclass(frozen=True)
class ElectedVip(Vip):
    holder_names: dict = field(default_factory=dict, compare=False)

    def held_by(self, balancer):
        return self.holder_names[self.address] == balancer.service


class ThreeBalancers:
    """A stage on which VRRP elects at once. The ``faulty`` never take a VIP, and the ``blind`` have no check."""

    services = Services()

    def __init__(self, *, faulty=(), blind=(), preempts=False):
        self.faulty = faulty
        self.blind = blind
        self.preempts = preempts
        self.chaos = self
        self.active = []
        self.timeline = Timeline()
        self.balancers = tuple(replace(World().balancers[0], service=name, hostname=name) for name in PRIORITIES)
        self.holders = {MAIN: "lb3", SECOND: "lb3"}
        self.vip = ElectedVip(MAIN, self.balancers, holder_names=self.holders)
        self.other_vips = (ElectedVip(SECOND, self.balancers, holder_names=self.holders),)
        self.stack = SimpleNamespace(config_files={})
        for name, priority in PRIORITIES.items():
            instance = format_instance(MAIN, priority, preempts=preempts)
            self.stack.config_files[name] = [file("keepalived.conf", instance)]

    @property
    def events(self):
        return self.timeline.events

    @contextmanager
    def inject(self, fault):
        self.timeline.add(EventKind.FAULT_INJECTED, fault.title)
        self.active.append(fault)
        self._elect()
        yield
        self.active.remove(fault)
        self._elect()

    def _elect(self):
        able = set(PRIORITIES) - set(self.faulty)
        for fault in self.active:
            is_unnoticed = "frozen" in fault.title and fault.targets[0] in self.blind
            if not is_unnoticed:
                able -= set(fault.targets)
        for address, holder in self.holders.items():
            if holder not in able or self.preempts:
                self.holders[address] = max(able, key=PRIORITIES.get, default=None)
                self.timeline.add(EventKind.VIP, address, "not held", member=holder)


@pytest.fixture
def suite(monkeypatch):
    monkeypatch.syspath_prepend(str(SUITES))
    FakeClock().install(monkeypatch)
    return importlib.import_module


@pytest.fixture
def start_round(suite):
    workload = SimpleNamespace(await_progress=lambda **_: None)
    return lambda stage: suite("experiments.baseline.balancer_failover").VipRound(stage, stage.vip, workload)


def test_balancer_with_the_lowest_priority_gets_the_vip_too(start_round):
    vip_round = start_round(ThreeBalancers())

    vip_round.try_each_balancer()

    assert [(turn.failed, turn.how, turn.successors, turn.served) for turn in vip_round.turns] == [
        ("lb3", "haproxy frozen", ("lb2",), True),
        ("lb2", "haproxy frozen", ("lb3",), True),
        ("lb3", "keepalived stopped", ("lb1",), True),
        ("lb1", "haproxy frozen", ("lb3",), True),
    ]
    assert vip_round.notes == []


@pytest.mark.parametrize("defect", ["faulty", "blind"])
@pytest.mark.parametrize("host", ["lb1", "lb2"])
def test_defect_of_any_standby_fails_on_that_host(start_round, defect, host):
    vip_round = start_round(ThreeBalancers(**{defect: [host]}))

    vip_round.try_each_balancer()

    assert [turn.slow_hosts for turn in vip_round.turns if not turn.has_worked] == [(host,)]


def test_standbys_that_cannot_keep_the_vip_serve_once_and_are_listed(start_round):
    vip_round = start_round(ThreeBalancers(preempts=True))

    vip_round.try_each_balancer()

    assert [turn.successors for turn in vip_round.turns] == [("lb2",), ("lb1",)]
    assert [note.names for note in vip_round.notes] == [("lb1",), ("lb2",)]


def test_every_vip_of_a_dead_host_must_move(start_round):
    stage = ThreeBalancers()
    vip_round = start_round(stage)

    vip_round.kill_host(stage.vip.holder())

    assert [(turn.address, turn.served) for turn in vip_round.turns] == [(MAIN, True), (SECOND, None)]


@pytest.mark.parametrize(
    ("amqp_bind", "web_bind", "check", "carries_amqp"),
    [
        ("*", "*", "haproxy", True),
        ("*", "*", "", True),
        ("*", "*", "second", True),
        ("*", "*", "nginx", False),
        ("*", SECOND, "", False),
        (MAIN, "*", "haproxy", False),
        (SECOND, SECOND, "nginx", True),
    ],
)
def test_further_vip_carries_amqp_unless_it_has_another_purpose(suite, amqp_bind, web_bind, check, carries_amqp):
    stage = ThreeBalancers()
    stage.stack.topology = make_topology(3, balancers=3)
    amqp = f"listen amqp\n bind {amqp_bind}:5672\n server a rmq1:5672\n"
    web = f"listen web\n bind {web_bind}:80\n server b web1:80\n"
    instances = 'vrrp_script second {\n script "killall -0 haproxy"\n}\n'
    instances += format_instance(MAIN, 1) + format_instance(SECOND, 1, check=check)
    for member in stage.stack.topology.members:
        stage.stack.config_files[member.service] = [file("haproxy.cfg", amqp + web), file("keepalived.conf", instances)]

    port = suite("experiments.balancers.vip_members").find_amqp_port(stage, stage.other_vips[0])

    assert (port is not None) == carries_amqp
