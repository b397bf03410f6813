"""G8: how long a restarted balancer is watched for preemption, and which interruptions are counted."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.model.topology import Services
from pytest_rmqha.probes.vip.holder_changes import watch_return
from pytest_rmqha.probes.vip.takeover import preemption_window, read_preemption_window
from suites.general.balancer_failover import VipRound
from tests.mutation.mutant import REFERENCE
from tests.mutation.mutants import BY_ID
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage

VIP = "198.18.2.100"


@pytest.mark.parametrize(
    ("lines", "due"),
    [
        ([], 12),
        (["advert_int 1", "interval 1", "rise 2"], 12),
        (["preempt_delay 10"], 22),
        (["    preempt_delay 4.5 # later"], 16.5),
        (["# preempt_delay 10", "  ! preempt_delay 20", "weight 2 # preempt_delay 30"], 12),
        (["preempt_delay 10", "preempt_delay 30"], 42),
        (["vrrp_startup_delay 20", "preempt_delay 10"], 42),
        (["advert_int 2.9"], 17.6),
        (["advert_int 0.1"], 12),
        (["vrrp_script s { interval 5", "rise 3 }"], 24),
        (["garp_master_refresh 60", "no_preempt_delay 50", "preempt_delays 50"], 12),
    ],
)
def test_preemption_window_follows_the_configured_delays(lines: list[str], due: float) -> None:
    assert preemption_window(lines) == pytest.approx(due)


@pytest.mark.parametrize(("change", "due"), [(None, 12), ("K08b", 22), ("K06", 47), ("K27", 12)])
def test_preemption_window_covers_the_files_of_every_balancer(change: str | None, due: float, tmp_path: Path) -> None:
    folder = BY_ID[change].write(tmp_path / "config") if change else REFERENCE
    files = {name: list(load_member_files([folder], name, "balancer").values()) for name in ("lb1", "lb2")}
    stage = make_stage(config_files=files)

    assert read_preemption_window(stage) == due


@pytest.fixture
def timeline() -> Timeline:
    """Both answer; lb2 held the VIP, lb1 took it back, was killed at 100 and came back at 110."""
    timeline = Timeline()
    for at, member, held in ((1, "lb1", False), (1, "lb2", True), (50, "lb2", False), (50, "lb1", True)):
        timeline.add("vip", VIP, at=at, member=member, held=held)
    timeline.add("fault.injected", "lb1 killed (whole host)", at=100.0, targets=("lb1",))
    timeline.add("vip", VIP, at=100.5, member="lb1", held=False)
    timeline.add("vip", VIP, at=103.5, member="lb2", held=True)
    timeline.add("fault.healed", "lb1 killed (whole host)", at=105.0, targets=("lb1",))
    timeline.add("fault.gone", "lb1 killed (whole host)", at=110.0, targets=("lb1",))
    return timeline


@pytest.fixture
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    """The experiment's clock, at the moment of the return."""
    fake_clock = FakeClock()
    fake_clock.at = 110.0
    fake_clock.hold(monkeypatch, "base.waiting")
    monkeypatch.setattr(clock, "now", fake_clock.now)
    return fake_clock


@pytest.mark.parametrize("name", ["rabbit", ""])
def test_management_only_vip_is_probed_with_management_requests(fake_clock: FakeClock, name: str) -> None:
    stage = make_stage(services=Services(amqp_at_vip=None))
    stage.stack.api.cluster_name = name

    assert VipRound(stage, stage.vip, None)._is_served() is bool(name)


Counted = Callable[..., tuple[int, str | None]]


@pytest.fixture
def counted(fake_clock: FakeClock, timeline: Timeline) -> Counted:
    def count(watched: float = 22.0, taken_after: float | None = 3.5) -> tuple[int, str | None]:
        turn = SimpleNamespace(failed="lb1", successors=("lb2",), taken_after=taken_after)
        stage = make_stage(World(timeline=timeline))
        changes, _ = watch_return(stage, turn, watched)
        return changes

    return count


def test_return_without_preemption_causes_no_interruption(counted: Counted, fake_clock: FakeClock) -> None:
    assert counted() == (0, None)
    assert fake_clock.at == pytest.approx(132.0)


@pytest.mark.parametrize(("at", "interruptions"), [(103.6, 0), (106.0, 1)], ids=["takeover", "restart"])
def test_second_holder_counts_only_after_the_restart(counted, timeline, at, interruptions):
    timeline.add("vip", VIP, at=1, member="lb3", held=False)
    timeline.add("vip", VIP, at=at, member="lb3", held=True)
    timeline.add("vip", VIP, at=at + 0.01, member="lb3", held=False)

    assert counted() == (interruptions, None)


def test_preemption_at_the_end_of_the_observation_counts(counted: Counted, timeline: Timeline) -> None:
    timeline.add("vip", VIP, at=123.0, member="lb2", held=False)
    timeline.add("vip", VIP, at=123.2, member="lb1", held=True)

    assert counted() == (1, None)
    assert counted(watched=12.0) == (1, None)


@pytest.mark.parametrize(
    ("moves_at", "interruptions", "ends_at"),
    [([113], 1, 122), ([150], 1, 156), ([150, 154, 158], 3, 164), ([183], 1, 185)],
    ids=["early preemption", "late preemption", "flapping", "at the end of the window"],
)
def test_watch_ends_once_the_vip_has_come_to_rest(counted, timeline, fake_clock, moves_at, interruptions, ends_at):
    for number, at in enumerate(moves_at):
        old, new = ("lb1", "lb2") if number % 2 else ("lb2", "lb1")
        timeline.add("vip", VIP, at=at, member=old, held=False)
        timeline.add("vip", VIP, at=at, member=new, held=True)

    assert counted(watched=75.0) == (interruptions, None)
    assert fake_clock.at == pytest.approx(ends_at, abs=0.6)


def test_unobserved_return_does_not_count_as_uninterrupted(counted: Counted, timeline: Timeline) -> None:
    timeline.add("vip", VIP, "unanswered", at=112.0, member="lb2", held=True)

    count, unseen = counted()

    assert count == 0
    assert unseen.startswith(f"the holder of {VIP} after the restart is unknown: lb1 for 0.5 s")


def test_preemption_beyond_the_longest_watch_is_not_awaited(counted: Counted, fake_clock: FakeClock) -> None:
    count, unseen = counted(watched=312.0)

    assert (count, unseen) == (0, "keepalived may preempt up to 312 s after a restart; the watch ends at 90 s")
    assert fake_clock.at == 110.0


def test_without_a_takeover_there_is_no_return_to_judge(counted: Counted) -> None:
    assert counted(taken_after=None)[1].startswith("the VIP was not taken over")
