"""Another machine's times are converted, and a step or a slow link leaves them in doubt."""

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.base.clock import RemoteClock
from tests.support.clock_readings import EPOCH, add_reading


def test_shared_clock_is_not_converted_however_slow_the_link():
    remote = RemoteClock()
    for at in range(100, 200, 10):
        add_reading(remote, at, 0, wall=clock.utc(0).timestamp(), delay=3)

    assert (remote.to_local(123.456), remote.to_utc(150), remote.describe_doubt(0)) == (123.456, clock.utc(150), "")


@pytest.mark.parametrize("offset", [5000, -5000, 0.1])
def test_each_clock_has_its_own_offset(offset):
    remote = RemoteClock()
    add_reading(remote, 9000, offset, delay=0.9)
    add_reading(remote, 9001, offset)

    assert remote.to_local(9010 + offset) == pytest.approx(9010, abs=0.01)
    assert remote.from_uptime(9080 + offset) == pytest.approx(9010, abs=0.01)
    assert remote.to_utc(9010).timestamp() == pytest.approx(EPOCH + 9010, abs=0.01)
    assert remote.from_utc(remote.to_utc(9010)) == pytest.approx(9010, abs=0.01)
    assert not remote.describe_doubt(0)


@pytest.mark.parametrize("rate", [0.0005, -0.0005])
def test_drift_is_followed_and_earlier_times_keep_their_offset(rate):
    remote = RemoteClock()
    for at in range(0, 7200, 30):
        add_reading(remote, at, 5000 + rate * at)

    for at in (100, 3600, 7170):
        assert remote.to_local(at + 5000 + rate * at) == pytest.approx(at, abs=0.03)
    assert not remote.describe_doubt(0)


@pytest.mark.parametrize(("step", "wall", "text"), [(600, 0, "+600.0 s"), (-40, 0, "-40.0 s"), (0, -9, "wall clock")])
def test_clock_step_makes_only_its_own_period_unreliable(step, wall, text):
    remote = RemoteClock()
    add_reading(remote, 100, 5000)
    add_reading(remote, 110, 5000 + step, wall=EPOCH + wall)

    assert text in remote.describe_doubt(105)
    assert not remote.describe_doubt(111)
    assert remote.to_local(5120 + step) == pytest.approx(120, abs=0.01)
    assert remote.to_local(5100) == pytest.approx(100, abs=0.01) or step < 0  # a repeated time is ambiguous
    assert remote.to_utc(105).timestamp() == pytest.approx(EPOCH + 105, abs=0.01)


def test_step_during_a_long_request_is_found_by_the_next_readings():
    remote = RemoteClock()
    add_reading(remote, 100, 5000)
    add_reading(remote, 120, 5005, delay=10)
    remote.synchronise = lambda: add_reading(remote, 131, 5005)

    assert "stepped by +5.0 s" in remote.describe_doubt(101)


def test_slow_link_makes_the_offset_unreliable():
    remote = RemoteClock()
    add_reading(remote, 100, 5000, delay=0.6)

    assert "known only to within 1.2 s" in remote.describe_doubt(101)
