"""Measurement of the recovery from a VRRP split brain."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.objectives import BALANCER_FAILOVER, BROKER_KILL, Objectives
from pytest_rmqha.model.protocols import ArpCache
from pytest_rmqha.model.topology import HostSpec, Topology
from pytest_rmqha.probes.vip import stale_arp
from pytest_rmqha.stack.member import CLIENT
from suites.balancers import split_brain
from tests.support.doubles.fakes import Answer, FakeClock, World
from tests.support.rewritten import file
from tests.support.stages import make_stage, stub

LINK = "02:00:00:00:00:01"
OTHER_LINK = "02:00:00:00:00:02"
VIRTUAL_LINK = "00:00:5e:00:01:33"
VIP = "198.18.2.100"
HEALED = 130.0


@pytest.fixture(autouse=True)
def _fake_time(monkeypatch: pytest.MonkeyPatch) -> None:
    fake_clock = FakeClock()
    fake_clock.at = HEALED + 60  # the stage lists only past events
    fake_clock.install(monkeypatch)
    monkeypatch.setattr(split_brain, "watch_for", lambda duration, _what: fake_clock.sleep(duration))
    monkeypatch.setattr(
        "pytest_rmqha.probes.vip.split_brain.gaps_under_load",
        lambda history, kind: history if kind == "publish" else (),
    )


class Split:
    """A split brain and its workload. ``final_holders`` keep the VIP; ``cached`` is the client's ARP entry."""

    def __init__(self, final_holders: list[str], cached: str, served: bool = True, is_disposable: bool = True) -> None:
        self.final_holders = final_holders
        self.cached = cached
        self.served = served
        self.macs = [LINK]
        spans = ((HEALED - 9, HEALED - 1), (HEALED - 3, HEALED + 2), (HEALED + 0.4, HEALED + 49.4))
        self.history = tuple(SimpleNamespace(start=start, end=end) for start, end in spans)

        self.world = World()
        self.world.timeline.add(EventKind.FAULT_HEALED, "split", at=HEALED, took=2.0)
        self.world.containers.states[CLIENT] = "running"
        self.default_response = self.world.containers.says
        self.world.containers.says = self.respond

        self.stage = make_stage(self.world, is_disposable=is_disposable)
        hosts = [HostSpec(balancer.hostname, balancer.address, "ens192") for balancer in self.world.balancers]
        self.stage.stack.topology = Mock(spec=Topology, hosts=hosts)
        self.world.timeline.add(EventKind.FAULT_INJECTED, "split", at=HEALED - 9)
        self.arp_cache = MagicMock(spec=ArpCache)
        self.stage.stack.open_arp_cache = lambda: self.arp_cache
        stub(self.stage.chaos, "inject", side_effect=self.inject)
        stub(self.stage, "workload_led_by", return_value=self)

    def configure(self, refresh: int, *, rival_priority: int = 100, more: str = "") -> None:
        for name, priority in (("lb1", 150), ("lb2", rival_priority)):
            settings = f"priority {priority}\ngarp_master_refresh {refresh}\n{more}\nvirtual_ipaddress {{\n{VIP}\n}}"
            self.stage.stack.config_files[name] = [file("keepalived.conf", f"vrrp_instance VI_1 {{\n{settings}\n}}")]

    def shorten_heartbeats(self) -> Split:
        return self

    def respond(self, service: str, command: tuple[str, ...]) -> Answer:
        if command == ("cat", "/sys/class/net/ens192/address"):
            return Answer(out=f"{LINK}\n")
        if command == ("ip", "-o", "link", "show"):
            interfaces = [f"2: ens192: <UP> mtu 1500 link/ether {mac} brd ff:ff:ff:ff:ff:ff" for mac in self.macs]
            return Answer(out="\n".join(interfaces))
        if command[:2] == ("ip", "neigh"):
            return Answer(out=f"198.18.2.100 dev eth0 lladdr {self.cached} REACHABLE\n")
        return self.default_response(service, command)

    @contextlib.contextmanager
    def inject(self, _: Any) -> Iterator[None]:
        self.world.holders.append("lb2")
        yield
        self.world.holders[:] = self.final_holders

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        yield

    def await_progress(self, **_: Any) -> None:
        if not self.served:
            raise InvariantNotUpheld("nobody is served")


def run_split_brain(split: Split) -> Any:
    return split_brain._run_split_brain(split.stage, make_fault=Mock())


def test_a_recovery_is_measured_from_the_end_of_the_heal() -> None:
    observation = run_split_brain(Split(["lb1"], LINK))

    assert (observation.before, observation.during, observation.after) == ("lb1", {"lb1", "lb2"}, {"lb1"})
    assert observation.neighbour_is_holder and observation.recoveries[0][0] == HEALED + 2
    assert observation.served_again_after == pytest.approx(49)  # a gap that begins behind the heal counts, too


def test_clients_stuck_on_the_wrong_balancer_are_recorded_and_not_raised() -> None:
    observation = run_split_brain(Split(["lb1"], OTHER_LINK, served=False))

    assert not observation.neighbour_is_holder and observation.after == {"lb1"}


def test_lasting_split_brain_is_recorded_and_not_raised() -> None:
    observation = run_split_brain(Split(["lb1", "lb2"], LINK))

    assert observation.after == {"lb1", "lb2"} and not observation.neighbour_is_holder


class PreferredStandby(Split):
    """lb2 has the higher priority, so it keeps the VIP. The client's ARP cache points to whoever took the VIP last."""

    def __init__(self, is_disposable: bool = True) -> None:
        super().__init__(["lb2"], LINK, is_disposable=is_disposable)
        self.splits = 0

    @contextlib.contextmanager
    def inject(self, _: Any) -> Iterator[None]:
        self.splits += 1
        self.cached = LINK if self.world.holders == ["lb1"] else OTHER_LINK
        self.world.holders[:] = ["lb1", "lb2"]
        yield
        self.world.holders[:] = self.final_holders


def run_repeatable_split(split: Split) -> Any:
    return split_brain._run_split_brain(split.stage, make_fault=Mock(), repeats_if_vip_moves=True)


def test_a_stale_arp_cache_is_found_although_the_standby_has_the_higher_priority() -> None:
    split = PreferredStandby()

    observation = run_repeatable_split(split)

    assert split.splits == 2
    assert (observation.before, observation.after, observation.neighbour_is_holder) == ("lb2", {"lb2"}, False)


def test_the_split_is_not_repeated_on_servers() -> None:
    split = PreferredStandby(is_disposable=False)

    run_repeatable_split(split)

    assert split.splits == 1


@pytest.mark.parametrize(
    ("final_holders", "cached"),
    [(["lb1"], LINK), (["lb2"], OTHER_LINK), (["lb1", "lb2"], LINK)],
    ids=["the holder keeps the VIP", "stale ARP cache", "lasting split"],
)
def test_a_split_that_decides_the_promise_is_not_repeated(final_holders, cached) -> None:
    split = Split(final_holders, cached)
    make_fault = Mock()

    split_brain._run_split_brain(split.stage, make_fault, repeats_if_vip_moves=True)

    assert [str(call.args[0]) for call in make_fault.call_args_list] == ["lb1"]


def test_the_recovery_from_the_first_of_two_splits_is_measured_too(monkeypatch: pytest.MonkeyPatch) -> None:
    split = PreferredStandby()
    heals = iter(Event(at, "fault.healed", "split", "", {"took": 0.5}) for at in (10.0, 50.0))
    monkeypatch.setattr(split_brain, "find_last_event", lambda *_: next(heals))
    monkeypatch.setattr(split_brain, "clock", SimpleNamespace(now=iter((11.0, 30.0, 51.0, 60.0)).__next__))
    # The second gap lies within the second split, whose outage has a limit of its own.
    spans = ((9.0, 22.0), (32.0, 49.0), (50.0, 51.0))
    split.history = tuple(SimpleNamespace(start=start, end=end) for start, end in spans)

    observation = run_repeatable_split(split)

    assert observation.served_again_after == pytest.approx(12)
    assert observation.recoveries == ((10.5, 30.0), (50.5, 60.0))


def test_arp_cache_is_read_before_its_entry_can_expire():
    split = Split(["lb1"], OTHER_LINK)

    def expire_after_the_split(**_options):
        if split.world.holders == ["lb1"]:
            split.cached = LINK

    split.await_progress = expire_after_the_split

    assert run_split_brain(split).neighbour_is_holder is False


@pytest.mark.parametrize("served", [True, False])
def test_stale_entry_is_not_left_to_the_next_scenario(served):
    split = Split(["lb1"], OTHER_LINK, served)

    run_split_brain(split)

    assert split.stage.lease.is_rebuild_requested is not served


@pytest.mark.parametrize(
    ("refresh", "cached", "served", "is_removed"),
    [
        (0, OTHER_LINK, False, True),
        (300, OTHER_LINK, False, True),
        (30, OTHER_LINK, False, False),
        (0, OTHER_LINK, True, False),
        (0, LINK, False, False),
    ],
    ids=["no refresh", "rare refresh", "awaited refresh", "it has expired", "another cause"],
)
def test_entry_is_removed_only_if_nothing_else_will_repair_it(refresh, cached, served, is_removed):
    split = Split(["lb1"], cached, served)
    split.configure(refresh)

    observation = run_split_brain(split)

    notes = [event.subject for event in split.world.timeline.events if event.data.get("ends_outage")]
    assert observation.was_entry_removed is is_removed
    assert split.arp_cache.forget.called is is_removed
    assert notes == (["split"] if is_removed else [])


def test_entry_outlasts_every_limit_on_the_clients_wait():
    limits = [Objectives()(BROKER_KILL, metric) for metric in ("publishing", "delivery", "connecting")]

    assert stale_arp.OUTAGE_IS_CERTAIN_AFTER.stated > max(*limits, Objectives()(BALANCER_FAILOVER, "recovery"))


@pytest.mark.parametrize(
    ("refresh", "rival_priority", "is_disposable", "is_aimed"),
    [
        (30, 100, True, True),
        (5, 100, True, False),
        (300, 100, True, False),
        (30, 200, True, False),
        (30, 100, False, False),
    ],
    ids=["long refresh", "short refresh", "rare refresh", "the rival keeps the VIP", "servers"],
)
def test_split_ends_just_after_a_long_refresh(refresh, rival_priority, is_disposable, is_aimed):
    split = Split(["lb1"], OTHER_LINK, is_disposable=is_disposable)
    split.configure(refresh, rival_priority=rival_priority)
    answers = iter([OTHER_LINK, OTHER_LINK, LINK])
    states_when_pointed = []

    def respond(service, command):
        if command[:2] == ("ip", "neigh"):
            split.cached = next(answers, split.cached)
        return split.respond(service, command)

    split.world.containers.says = respond
    split.arp_cache.point.side_effect = lambda *_: states_when_pointed.append((split.cached, len(split.world.holders)))

    run_split_brain(split)

    assert states_when_pointed == ([(LINK, 2)] if is_aimed else [])


@pytest.mark.parametrize(("refresh", "splits"), [(300, 2), (30, 1), (0, 1)])
def test_split_is_made_again_if_a_rare_refresh_may_have_repaired_the_entry(refresh, splits):
    split = Split(["lb1"], LINK)
    split.configure(refresh)
    make_fault = Mock()

    split_brain._run_split_brain(split.stage, make_fault, repeats_if_vip_moves=True)

    assert make_fault.call_count == splits


@pytest.mark.parametrize(("macs", "is_right"), [([LINK, VIRTUAL_LINK], True), ([LINK], False)])
def test_entry_may_have_the_virtual_mac_address_of_the_holder(macs, is_right):
    split = Split(["lb1"], VIRTUAL_LINK)
    split.macs = macs

    assert run_split_brain(split).neighbour_is_holder is is_right


def test_entry_is_not_pointed_at_a_rival_that_shares_the_mac_address():
    split = Split(["lb1"], VIRTUAL_LINK)
    split.configure(30, more="use_vmac")

    run_split_brain(split)

    assert not split.arp_cache.point.called


@pytest.mark.parametrize(("takeovers", "refresh", "is_reloaded"), [(2, 30, True), (1, 30, False), (2, 5, False)])
def test_timers_of_earlier_takeovers_are_cancelled(monkeypatch, takeovers, refresh, is_reloaded):
    split = Split(["lb1"], OTHER_LINK)
    split.configure(refresh)
    reload = Mock(within=1)
    monkeypatch.setattr(stale_arp, "keepalived_reloaded", lambda _holder: reload)
    monkeypatch.setattr(stale_arp, "watch_for", Mock())
    monkeypatch.setattr(stale_arp, "read_recent_log", lambda _holder: "(VI_1) Entering MASTER STATE\n" * takeovers)

    run_split_brain(split)

    assert reload.inject.called is is_reloaded
