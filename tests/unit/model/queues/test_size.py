"""Many queues lengthen the wait for recovery and slow down its polling, and change nothing else."""

import contextlib

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import FaultNotInjected, InvariantNotUpheld, StackNotUp
from pytest_rmqha.faults import Fault
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fakes import FakeClock, World


def restart(fake_clock, boot):
    """Return a fault that is gone ``boot`` seconds after its heal."""
    times = {}
    return Fault(
        title="restart",
        inject=lambda: times.update(injected=fake_clock.at),
        heal=lambda: times.update(healed=fake_clock.at),
        in_effect=lambda: "injected" in times,
        is_gone=lambda: fake_clock.at >= times["healed"] + boot,
        undone=lambda: True,
    )


@pytest.mark.parametrize(
    ("queues", "boot", "limit"), [(100, 59, None), (100, 61, 60), (1000, 61, None), (1000, 151, 150)]
)
def test_a_broker_gets_time_to_recover_its_queues(queues, boot, limit):
    fake_clock = FakeClock()
    chaos = Chaos(Timeline(), clock=fake_clock.now, sleep=fake_clock.sleep, queue_count=queues)
    outcome = pytest.raises(InvariantNotUpheld, match=f"after {limit} s") if limit else contextlib.nullcontext()

    with outcome, chaos.inject(restart(fake_clock, boot)):
        pass

    assert chaos.stayed_down is bool(limit)


def test_a_fault_gets_no_more_time_to_take_effect():
    fake_clock = FakeClock()
    chaos = Chaos(Timeline(), clock=fake_clock.now, sleep=fake_clock.sleep, queue_count=1000)
    fault = Fault(title="none", inject=lambda: None, heal=lambda: None, in_effect=lambda: False, is_gone=lambda: True)

    with pytest.raises(FaultNotInjected, match="after 10 s"), chaos.inject(fault):
        pass


@pytest.mark.parametrize(
    ("queues", "within", "waited", "polls"), [(100, 60, 60, 201), (1000, 60, 150, 51), (1000, 0, 0, 1)]
)
def test_steady_state_is_polled_less_often_and_for_longer(monkeypatch, queues, within, waited, polls):
    world, fake_clock, pauses = World(), FakeClock(), []
    fake_clock.hold(monkeypatch, "stack.steady")
    fake_clock.then = lambda: pauses.append(fake_clock.at)
    world.has_queue("orders", type="quorum", state="down")
    steady = SteadyState(world.cluster, (), None, None, queue_count=queues)

    with pytest.raises(StackNotUp, match="orders"):
        steady.wait(within=seconds(within), error=StackNotUp, what="steady state")

    assert fake_clock.at - 100 == pytest.approx(waited)
    assert len(pauses) + 1 == pytest.approx(polls, abs=1)
