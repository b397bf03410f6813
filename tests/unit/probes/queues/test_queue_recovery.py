"""After a restart the queues get the limit for a cold start once, and no later wait is spent on a silent one."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, ToolFailed
from pytest_rmqha.probes.queues.queue_recovery import recovering_queues
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage, stub


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch):
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


class Restart:
    """A stage whose queue "dead" gives ``error`` for some seconds. It and "alive" each owe a confirmed message."""

    def __init__(self, silent_for, error="did not respond"):
        self.began = clock.now()
        self.silent_for = silent_for
        self.error = error
        world = World()
        world.has_queue("dead", vhost="shop", state="down", node="rabbit@host1")
        self.stage = make_stage(world, started=self.began)
        for api in world.apis:
            stub(api, "counts", side_effect=self.count)
        self.holds = Mock(side_effect=lambda queues: "dead" in queues)
        self.workload = self.stage.workload(holds=self.holds)
        for name in ("dead", "alive"):
            self.workload.publish(name, stream=name, vhost="shop")
            self.workload.consume(name)
            ledger = self.stage.wire.ledger.streams[name]
            ledger.confirm(ledger.attempt())
        stub(self.workload, "count_unacknowledged", return_value={("shop", "dead"): 1, ("shop", "alive"): 1})

    @property
    def elapsed(self):
        return clock.now() - self.began

    def count(self, _vhost, name):
        if name == "dead" and self.elapsed < self.silent_for:
            raise ToolFailed(self.error)
        return 0, 0

    def run(self, error=None):
        with recovering_queues(self.stage):
            self.stage.timeline.add(EventKind.FAULT_HEALED, "restart", took=0)
            if error:
                raise error


def test_queue_that_returns_within_the_limit_is_awaited():
    restart = Restart(silent_for=115)

    restart.run()

    assert 115 <= restart.elapsed < 117
    assert not restart.stage.chaos.stayed_down
    assert not restart.workload.unrecovered_queues


def test_silent_queue_costs_one_wait_and_does_not_hide_the_loss_in_another():
    restart = Restart(silent_for=9999)

    with pytest.raises(BudgetSpent, match="queue dead"):
        restart.run()
    history = restart.workload.collect()

    assert 120 <= restart.elapsed < 125
    assert restart.stage.chaos.stayed_down  # so the lease looks only once
    counts = {stream.queue: (stream.lost.count(), stream.unseen.count()) for stream in history.streams}
    assert counts == {"dead": (0, 1), "alive": (1, 0)}


@pytest.mark.parametrize(("unrecovered", "waited"), [(["dead"], 0), ([], 75)])
def test_only_a_queue_that_was_given_up_is_not_awaited_for_a_dead_session(unrecovered, waited):
    restart = Restart(silent_for=9999)
    ask = restart.workload.wire.ask

    def answer(verb, **options):
        if verb == "drain":
            return {"missing": 2, "queues": ["dead", "alive"]}
        return ask(verb, **options)

    stub(restart.workload.wire, "ask", side_effect=answer)
    restart.workload.give_up_on(unrecovered)

    restart.workload.collect()

    assert restart.elapsed == pytest.approx(waited, abs=2)


@pytest.mark.parametrize(("stayed_down", "unrecovered"), [(True, {"dead"}), (False, set())])
def test_failure_gives_up_on_queues_only_if_the_wait_for_the_brokers_ran_out(stayed_down, unrecovered):
    restart = Restart(silent_for=9999)
    restart.stage.chaos.stayed_down = stayed_down

    with pytest.raises(InvariantNotUpheld):
        restart.run(InvariantNotUpheld("failed"))

    assert restart.workload.unrecovered_queues == unrecovered


@pytest.mark.parametrize("error", ["NOT_FOUND - no queue 'dead'", "RESOURCE_LOCKED", "NOT_IMPLEMENTED"])
def test_refusal_is_an_answer(error):
    restart = Restart(silent_for=9999, error=error)

    restart.run()

    assert restart.elapsed < 1
