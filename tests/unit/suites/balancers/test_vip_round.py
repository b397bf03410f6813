"""G7 tries every balancer and every VIP for AMQP, whichever balancer takes over."""

import importlib
from dataclasses import dataclass, field, replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.model.findings.notes import NOT_TESTED
from pytest_rmqha.stack.vip import Vip
from pytest_rmqha.workload.workload import Workload
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file
from tests.support.stages import make_stage, stub

MAIN = "198.18.0.200"
SECOND = "198.18.0.201"
PRIORITIES = {"lb1": 1, "lb2": 2, "lb3": 3}


def format_instance(address, priority, *, preempts=False, check="haproxy", router_id=None):
    lines = [f"vrrp_instance vi_{address[-3:]} {{", f"priority {priority}", "virtual_ipaddress {", address, "}"]
    lines.append(f"virtual_router_id {router_id or address[-3:]}")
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
    """Balancers on which VRRP elects at once. The ``faulty`` never take a VIP, and the ``blind`` have no check."""

    def __init__(self, *, faulty=(), blind=(), preempts=False):
        self.faulty = faulty
        self.blind = blind
        self.preempts = preempts
        self.active = []
        self.holders = {MAIN: "lb3", SECOND: "lb3"}

        world = World()
        self.world = world
        world.containers.states["lb3"] = "running"
        balancers = tuple(replace(world.balancers[0], service=name, hostname=name) for name in PRIORITIES)
        files = {}
        for name, priority in PRIORITIES.items():
            files[name] = [file("keepalived.conf", format_instance(MAIN, priority, preempts=preempts))]

        self.stage = make_stage(world, balancers=balancers, config_files=files)
        self.stage.stack.vip = ElectedVip(MAIN, balancers, holder_names=self.holders)
        self.stage.stack.other_vips = (ElectedVip(SECOND, balancers, holder_names=self.holders),)
        inject = self.stage.chaos.inject
        stub(self.stage.chaos, "inject", side_effect=lambda fault: inject(self._simulate(fault)))

    def _simulate(self, fault):
        """Return the fault with an election, and the state of a frozen process, as its only effects."""
        frozen = {(fault.targets[0], "haproxy")} if "frozen" in fault.title else set()

        def inject():
            self.active.append(fault)
            self.world.frozen |= frozen
            self._elect()

        def heal():
            self.active.remove(fault)
            self.world.frozen -= frozen
            self._elect()

        return replace(
            fault,
            inject=inject,
            heal=heal,
            in_effect=lambda: fault in self.active,
            is_gone=lambda: fault not in self.active,
        )

    def _elect(self):
        able = set(PRIORITIES) - set(self.faulty)
        for fault in self.active:
            is_unnoticed = "frozen" in fault.title and fault.targets[0] in self.blind
            if not is_unnoticed:
                able -= set(fault.targets)
        for address, holder in self.holders.items():
            if holder not in able or self.preempts:
                self.holders[address] = max(able, key=PRIORITIES.get, default=None)
                self.stage.timeline.add(EventKind.VIP, address, "not held", member=holder)


@pytest.fixture
def clock(monkeypatch):
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


@pytest.fixture
def suite(clock):
    return importlib.import_module


@pytest.fixture
def start_round(suite):
    workload = Mock(spec=Workload)
    return lambda stage: suite("suites.general.balancer_failover").VipRound(stage, stage.vip, workload)


def test_balancer_with_the_lowest_priority_gets_the_vip_too(start_round):
    vip_round = start_round(ThreeBalancers().stage)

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
    vip_round = start_round(ThreeBalancers(**{defect: [host]}).stage)

    vip_round.try_each_balancer()

    assert [turn.slow_hosts for turn in vip_round.turns if not turn.has_worked] == [(host,)]


@pytest.mark.parametrize(("blind", "expected"), [([], False), (["lb3"], True)])
def test_takeover_that_never_happens_marks_its_outage_without_any_check(start_round, blind, expected):
    stage = ThreeBalancers(blind=blind).stage

    start_round(stage).try_each_balancer()

    assert any(event.data.get("rules_out_recovery") for event in stage.events) is expected


def test_frozen_haproxy_that_a_script_restarts_is_listed_and_does_not_fail(start_round, clock):
    balancers = ThreeBalancers(blind=["lb3"])
    clock.then = balancers.world.frozen.clear
    vip_round = start_round(balancers.stage)

    vip_round.try_each_balancer()

    assert not vip_round.has_failed
    assert [note.names for note in vip_round.notes if note.kind == NOT_TESTED] == [("lb3",)]
    assert {"lb1", "lb2"} <= {turn.failed for turn in vip_round.turns if turn.how == "haproxy frozen"}


def test_frozen_haproxy_that_a_script_only_ends_fails_without_a_takeover(start_round, clock):
    balancers = ThreeBalancers(blind=["lb3"])
    clock.then = lambda: balancers.world.stopped.add(("lb3", "haproxy"))
    vip_round = start_round(balancers.stage)

    vip_round.try_each_balancer()

    assert [turn.slow_hosts for turn in vip_round.turns if not turn.has_worked] == [("lb3",)]


def test_standbys_that_cannot_keep_the_vip_serve_once_and_are_listed(start_round):
    vip_round = start_round(ThreeBalancers(preempts=True).stage)

    vip_round.try_each_balancer()

    assert [turn.successors for turn in vip_round.turns] == [("lb2",), ("lb1",)]
    assert [note.names for note in vip_round.notes] == [("lb1",), ("lb2",)]


@pytest.mark.parametrize(("router_id", "must_hold"), [(200, True), (220, False)])
def test_balancer_with_another_address_fails_only_in_the_same_router(start_round, router_id, must_hold):
    stage = ThreeBalancers(faulty=["lb1"]).stage
    stage.stack.config_files["lb1"] = [file("keepalived.conf", format_instance("198.18.0.220", 1, router_id=router_id))]
    vip_round = start_round(stage)

    vip_round.try_each_balancer()

    assert vip_round.has_failed == must_hold


@pytest.mark.parametrize(("instance", "hosts"), [("vi_200", [("lb1",)]), ("database", [])])
def test_keepalived_that_stays_in_fault_after_the_freeze_is_a_known_risk(start_round, monkeypatch, instance, hosts):
    stage = ThreeBalancers().stage
    vip_round = start_round(stage)

    def read_log(service, _count):
        if service != "lb1":
            return ""
        was_frozen = any(turn.failed == service for turn in vip_round.turns)
        return f"({instance}) Entering {'FAULT' if was_frozen else 'MASTER'} STATE"

    monkeypatch.setattr(stage.balancers[0].service_control, "logs", read_log)

    vip_round.try_each_balancer()

    assert [note.names for note in vip_round.notes] == hosts


def test_takeover_is_not_timed_by_another_vip(suite, clock):
    stage = ThreeBalancers().stage
    clock.at = 110.0
    stage.timeline.add(EventKind.VIP, SECOND, "held", 101.0, member="lb2", held=True)
    stage.timeline.add(EventKind.VIP, MAIN, "held", 109.0, member="lb2", held=True)

    assert suite("pytest_rmqha.probes.vip.vip_moves").takeover_time(stage, stage.balancers[1], since=100) == 109


def test_ipv6_vip_is_listed_as_not_tested(suite):
    stage = ThreeBalancers().stage
    stage.stack.config_files["lb1"] = [file("keepalived.conf", format_instance("::1", 1, router_id=6))]

    notes = suite("pytest_rmqha.probes.vip.vip_members").list_unwatched_vips(stage)

    assert [note.names for note in notes] == [("::1",)]


def test_every_vip_of_a_dead_host_must_move(start_round):
    stage = ThreeBalancers().stage
    vip_round = start_round(stage)

    vip_round.kill_host(stage.vip.holder())

    assert [(turn.address, turn.served) for turn in vip_round.turns] == [(MAIN, True), (SECOND, None)]


@pytest.mark.parametrize(
    ("amqp_bind", "web_bind", "check", "carries_amqp"),
    [
        ("*", "*", "haproxy", True),
        ("*", "*", "", True),
        ("*", "*", "second", True),
        ("*", "*", "port", True),
        ("*", "*", "nginx", False),
        ("*", SECOND, "", False),
        (MAIN, "*", "haproxy", False),
        (SECOND, SECOND, "nginx", True),
    ],
)
def test_further_vip_carries_amqp_unless_it_has_another_purpose(suite, amqp_bind, web_bind, check, carries_amqp):
    stage = ThreeBalancers().stage
    amqp = f"listen amqp\n bind {amqp_bind}:5672\n server a rmq1:5672\n"
    web = f"listen web\n bind {web_bind}:80\n server b web1:80\n"
    web += f"listen statistics\n bind {SECOND}:8404\n stats enable\n"
    instances = 'vrrp_script second {\n script "killall -0 haproxy"\n}\n'
    instances += 'vrrp_script port {\n script "nc -z 127.0.0.1 5672"\n}\n'
    instances += format_instance(MAIN, 1) + format_instance(SECOND, 1, check=check)
    for member in stage.stack.topology.members:
        stage.stack.config_files[member.service] = [file("haproxy.cfg", amqp + web), file("keepalived.conf", instances)]

    port = suite("pytest_rmqha.probes.vip.vip_members").find_amqp_port(stage, stage.other_vips[0])

    assert (port is not None) == carries_amqp


@pytest.mark.parametrize("first_holder", ["lb2", "lb3"])
def test_failed_round_has_the_same_subjects_whoever_holds_the_vip_first(suite, start_round, first_holder):
    balancers = ThreeBalancers(blind=tuple(PRIORITIES))
    balancers.holders[MAIN] = first_holder
    vip_round = start_round(balancers.stage)
    vip_round.try_each_balancer()

    check_takeover = suite("suites.general.test_proxy_failover").check_takeover
    failed = set()
    for turn in vip_round.turns:
        for verdict in check_takeover(turn, seconds(10), lambda *_, host=None: None):
            failed.update(verdict.subjects.failed)

    assert failed == {f"VIP {MAIN} with haproxy frozen on {name}" for name in PRIORITIES}
    assert vip_round.list_prevented() == []
