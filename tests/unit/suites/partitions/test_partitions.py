"""Recovery times and outages that the partition experiments derive from a history."""

from __future__ import annotations

import pytest

from pytest_rmqha.checkers.availability.availability import measure_stall_after
from pytest_rmqha.model.objectives import LATEST, RECONNECT
from pytest_rmqha.probes.brokers import pauses
from pytest_rmqha.probes.brokers.isolation import MinorityPause
from pytest_rmqha.probes.queues.user_backlog import UserTraffic
from pytest_rmqha.workload.history import History, TrafficGap
from suites.partitions.cuts import Isolation

HEALED = 10.0


@pytest.mark.parametrize(
    ("gap", "after"),
    [
        (TrafficGap("p", "publish", 4, 9), 0),
        (TrafficGap("p", "publish", 4, 13), 3),
        (TrafficGap("p", "publish", 10.4, 45), 34.6),
        (TrafficGap("c", "deliver", 8, 16), 6),
        (TrafficGap("c", "deliver", 12, 20), 8),
        (TrafficGap("c", "deliver", 49.5, 90), 0),
    ],
)
def test_recovery_time_is_the_longest_stall_after_the_heal(gap: TrafficGap, after: float) -> None:
    history = History(streams=(), gaps=(gap,), rates={"publish": ((50.0, 3),)}, window=(0, 50))

    assert measure_stall_after(history, HEALED) == pytest.approx(after)


def test_recovery_is_immediate_without_a_stall_after_the_heal() -> None:
    assert measure_stall_after(History(streams=()), HEALED) == 0


def test_pinned_publisher_does_not_count_as_a_client_of_the_vip() -> None:
    gaps = (
        TrafficGap("pinned", "publish", 1, 9),
        TrafficGap("c.ha.load", "deliver", 3, 4),
    )
    isolation = Isolation(
        History(streams=(), gaps=gaps), MinorityPause(after=5, others_answered=True), 0, 0, UserTraffic()
    )

    assert isolation.through_the_vip.gaps == gaps[1:]


@pytest.mark.parametrize(("tick_time", "held", "patience"), [(8, 30, 20), (60, 95, 85), (120, 170, 160)])
def test_a_silent_cut_is_held_for_as_long_as_the_brokers_need_to_notice_it(
    tick_time: float, held: float, patience: float
) -> None:
    assert pauses.detection_budget(tick_time).seconds == held
    assert pauses.confirm_timeout(tick_time) == patience
    earliest, latest = 0.75 * tick_time, 1.25 * tick_time
    assert earliest + pauses.recovery_budget(tick_time).seconds >= latest + 25, "the brokers do not notice it together"


@pytest.mark.parametrize("tick_time", [8, 60])
def test_publishers_outwait_a_slow_pause_and_can_still_reconnect_in_time(tick_time):
    slow_pause = 3.5  # from the detection until the listeners closed, on 3.10.8 and a starved machine

    after_detection = pauses.confirm_timeout(tick_time) - LATEST * tick_time

    assert 2 * slow_pause < after_detection <= RECONNECT - 5
