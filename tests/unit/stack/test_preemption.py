"""A copy skips a ``preempt_delay`` by dropping the advertisements that keepalived would discard after it."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.formats.keepalived.election import compute_election_times, find_delayed_preemptions
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.model.preemption import DelayedPreemption
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file

VIP = "198.18.2.100"
BACKUP = "(VI_1) Entering BACKUP STATE"
TAKEOVER_TIME = 3.5


def read_balancer(*settings):
    lines = ["vrrp_instance VI_1 {", "virtual_router_id 51", *settings, "virtual_ipaddress {", VIP, "}", "}"]
    return read_vrrp([file("keepalived.conf", "\n".join(lines))])


def read_pair(*settings):
    return {"lb1": read_balancer("priority 150", *settings), "lb2": read_balancer("priority 100", *settings)}


def test_only_the_preferred_balancer_has_a_delay_to_skip():
    expected = DelayedPreemption(delay=60, outranks=frozenset({"lb2"}), priorities={51: 150})

    assert find_delayed_preemptions(read_pair("preempt_delay 60"), VIP) == {"lb1": expected}


@pytest.mark.parametrize("settings", [(), ("preempt_delay 60", "nopreempt"), ("preempt_delay 60", "state MASTER")])
def test_delay_that_keepalived_ignores_is_not_skipped(settings):
    assert find_delayed_preemptions(read_pair(*settings), VIP) == {}


class Returned:
    """lb1 has just returned, and lb2 holds the VIP. lb1 takes it after its delay, or once it is deaf to lb2."""

    def __init__(self, monkeypatch):
        self.clock = FakeClock()
        self.clock.install(monkeypatch)
        self.clock.then = self._elect
        self.began = self.clock.now()
        self.world = World(holders=["lb2"])
        self.world.containers.clock = SimpleNamespace(to_utc=float)
        self.world.containers.logs = self._read_log
        self.log = BACKUP
        self.obeys_filter = True
        self.rules = set()
        self.notes = []
        balancers = read_pair("preempt_delay 60")
        self.vip = replace(
            self.world.vip,
            election_times=compute_election_times(balancers, VIP),
            skippable_delays=find_delayed_preemptions(balancers, VIP),
            record_skip=self.notes.append,
        )

    @property
    def waited(self):
        return self.clock.now() - self.began

    def _read_log(self, service, _tail=0, since=0):
        return self.log if service == "lb1" and since <= self.began else ""

    def _elect(self):
        rules = self.world.filters["lb1"].rules or ()
        self.rules.update(rules)
        is_deaf = self.obeys_filter and any("< 150" in match for _, match in rules)
        if self.waited >= TAKEOVER_TIME + (0 if is_deaf else 60):
            self.world.holders[:] = ["lb1"]


def test_copy_does_not_sit_out_the_delay(monkeypatch):
    stack = Returned(monkeypatch)

    stack.vip.await_election()

    assert stack.world.holders == ["lb1"]
    assert stack.waited == pytest.approx(TAKEOVER_TIME, abs=0.3)
    assert ("input", "ip protocol 112 @th,8,8 51 @th,16,8 < 150") in stack.rules
    assert stack.world.filters["lb1"].rules is None
    assert stack.notes == ["the run has let lb1 skip its preempt_delay of 60 s"]


def test_servers_sit_out_the_delay(monkeypatch):
    stack = Returned(monkeypatch)

    replace(stack.vip, skippable_delays={}).await_election()

    assert stack.waited == pytest.approx(60 + TAKEOVER_TIME, abs=0.3)
    assert not stack.rules


def test_delay_is_sat_out_if_the_skip_has_no_effect(monkeypatch):
    stack = Returned(monkeypatch)
    stack.obeys_filter = False

    stack.vip.await_election()

    assert stack.waited == pytest.approx(60 + TAKEOVER_TIME, abs=0.3)
    assert stack.world.filters["lb1"].rules is None
    assert not stack.notes


def test_balancer_whose_check_fails_is_not_made_to_take_the_vip(monkeypatch):
    stack = Returned(monkeypatch)
    stack.log = f"{BACKUP}\nVRRP_Script(chk) failed"

    stack.vip.skip_preemption_delay()

    assert stack.world.holders == ["lb2"]
    assert not stack.rules


def test_rules_of_a_fault_are_left_alone(monkeypatch):
    stack = Returned(monkeypatch)
    fault_rules = (("output", "ip protocol 112"),)
    stack.world.filters["lb1"].drop(fault_rules)

    stack.vip.skip_preemption_delay()

    assert stack.world.filters["lb1"].rules == fault_rules


def test_standby_that_does_not_outrank_the_holder_has_no_delay(monkeypatch):
    stack = Returned(monkeypatch)
    outranks_third = replace(stack.vip.skippable_delays["lb1"], outranks=frozenset({"lb3"}))

    replace(stack.vip, skippable_delays={"lb1": outranks_third}).await_election()

    assert stack.world.holders == ["lb2"]
    assert stack.waited == pytest.approx(4, abs=0.3)


@pytest.mark.parametrize(
    ("tested_setting", "expected"),
    [("preempt_delay 60", {"lb1"}), ("nopreempt", set()), ("preempt_delay 30", set())],
)
def test_delay_that_a_rollout_changes_is_not_skipped(tested_setting, expected):
    def configure(setting):
        return SimpleNamespace(delayed_preemptions=partial(find_delayed_preemptions, read_pair(setting)))

    tested = SimpleNamespace(configuration=configure(tested_setting))
    stack = SimpleNamespace(configuration=configure("preempt_delay 60"), tested=tested)

    assert set(Parts._find_skippable_delays(stack, VIP)) == expected


@pytest.mark.parametrize(("changes", "is_skipped"), [([(150, 90)], False), ([(150, 90), (90, 150)], True)])
def test_balancer_with_a_lowered_priority_is_not_made_to_take_the_vip(monkeypatch, changes, is_skipped):
    """A tracked file, process or interface lowers it without any failed script."""
    stack = Returned(monkeypatch)
    for old, new in changes:
        stack.log += f"\n(VI_1) Changing effective priority from {old} to {new}"

    stack.vip.skip_preemption_delay()

    assert bool(stack.rules) is is_skipped
