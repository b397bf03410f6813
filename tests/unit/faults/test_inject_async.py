"""``inject_async`` keeps the event loop running, and is as safe as ``inject``."""

import asyncio
import contextlib
import threading
from dataclasses import replace

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import FaultNotInjected, HarnessError, InvariantNotUpheld, NotHealed, ToolFailed
from pytest_rmqha.faults import Fault
from pytest_rmqha.faults.chaos import Chaos
from tests.support.doubles import fakes
from tests.support.doubles.fakes import FakeStack
from tests.support.leases import open_lease

PATIENCE = 10  # seconds


class Action:
    """An injection or a heal that lasts until it is released."""

    def __init__(self, effect):
        self.effect = effect
        self.has_begun = threading.Event()
        self.is_released = threading.Event()
        self.is_released.set()

    def __call__(self):
        self.has_begun.set()
        assert self.is_released.wait(PATIENCE)
        self.effect()

    async def await_beginning(self):
        assert await asyncio.to_thread(self.has_begun.wait, PATIENCE)


class World:
    def __init__(self):
        self.done = []
        self.steps = []
        self.actions = {
            "inject": Action(lambda: self.done.append("inject")),
            "heal": Action(lambda: self.done.append("heal")),
        }
        self.chaos = Chaos(Timeline(), on_step=self.record_step)
        self.fault = Fault(
            title="cut",
            inject=self.actions["inject"],
            heal=self.actions["heal"],
            in_effect=lambda: self.done == ["inject"],
            is_gone=lambda: self.done != ["inject"],
            within=seconds(0),
            gone_within=seconds(0),
            targets=("rmq1",),
        )

    def record_step(self, act, _title):
        self.steps.append((act, threading.current_thread()))
        return contextlib.nullcontext()

    async def strike(self, error=None):
        async with self.chaos.inject_async(self.fault):
            assert self.done == ["inject"]
            if error is not None:
                raise error


@pytest.fixture
def world():
    world = World()
    yield world
    world.chaos.close()


def refuse():
    raise ToolFailed("refused")


@pytest.mark.parametrize("act", ["inject", "heal"])
def test_loop_runs_during_a_slow_action(world, act):
    action = world.actions[act]
    action.is_released.clear()

    async def release():
        await action.await_beginning()
        action.is_released.set()

    async def run():
        await asyncio.gather(world.strike(), release())

    asyncio.run(run())

    assert world.done == ["inject", "heal"]
    assert world.chaos.confirmed == (world.fault,)


def test_report_steps_are_opened_once_in_the_thread_of_the_test(world):
    asyncio.run(world.strike())

    assert world.steps == [("inject", threading.current_thread()), ("heal", threading.current_thread())]


@pytest.mark.parametrize("act", ["inject", "heal"])
def test_cancelled_task_heals_before_it_ends(world, act):
    action = world.actions[act]
    action.is_released.clear()

    async def run():
        task = asyncio.create_task(world.strike())
        await action.await_beginning()
        for _ in range(3):
            task.cancel()
            await asyncio.sleep(0)
        assert not task.done()
        action.is_released.set()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert world.done == ["inject", "heal"]

    asyncio.run(run())

    assert not world.chaos.active


def test_time_out_within_the_block_heals(world):
    async def run():
        async with asyncio.timeout(None) as limit, world.chaos.inject_async(world.fault):
            limit.reschedule(0)
            await asyncio.sleep(PATIENCE)

    with pytest.raises(TimeoutError):
        asyncio.run(run())

    assert world.done == ["inject", "heal"]


def test_fault_without_effect_is_reported_and_healed(world):
    world.fault = replace(world.fault, in_effect=lambda: False)

    with pytest.raises(FaultNotInjected):
        asyncio.run(world.strike())

    assert world.done == ["inject", "heal"]
    assert world.chaos.missed == ("cut",)


def test_failed_heal_is_raised(world):
    world.fault = replace(world.fault, heal=refuse)

    with pytest.raises(NotHealed):
        asyncio.run(world.strike())


def test_failed_heal_does_not_hide_the_error_of_the_block(world):
    world.fault = replace(world.fault, heal=refuse)

    with pytest.raises(ValueError, match="mine") as raised:
        asyncio.run(world.strike(ValueError("mine")))

    assert "not healed either" in raised.value.__notes__[0]


def test_lease_heals_an_injection_that_the_loop_has_abandoned(world):
    injection = world.actions["inject"]
    injection.is_released.clear()
    with asyncio.Runner() as runner:
        task = runner.get_loop().create_task(world.strike())
        runner.run(injection.await_beginning())
        threading.Timer(0.05, injection.is_released.set).start()

        world.chaos.heal_all()
        world.chaos.close()

        assert world.done == ["inject", "heal"]

    assert task.cancelled()
    assert world.done == ["inject", "heal"]


def test_task_that_outlives_its_test_injects_nothing(world):
    world.chaos.close()

    with pytest.raises(HarnessError, match="its test has ended"):
        asyncio.run(world.strike())

    assert not world.done


def test_failure_to_recover_outlives_the_cancellation_of_its_task(world):
    fault = replace(world.fault, is_gone=lambda: not world.done, undone=lambda: True)

    async def strike_and_cancel(chaos):
        with contextlib.suppress(asyncio.CancelledError):
            async with chaos.inject_async(fault):
                raise asyncio.CancelledError

    with pytest.raises(InvariantNotUpheld, match="did not recover"), open_lease(FakeStack(fakes.World())) as stage:
        asyncio.run(strike_and_cancel(stage.chaos))
