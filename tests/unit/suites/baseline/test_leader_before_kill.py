"""G4 kills a broker only once it has reported that it leads the queues. It may miss a request first."""

import importlib
from functools import partial
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.waiting import await_match
from pytest_rmqha.errors import NoAnswer, NoVerdict
from tests.support.doubles.fakes import FakeClock

VICTIM = Mock()
LED_BY_VICTIM = Mock(leader=VICTIM.name)
TIMEOUT = NoAnswer("ReadTimeout")


@pytest.fixture
def require_leader(monkeypatch):
    module = importlib.import_module("experiments.baseline.queue_leader_killed")
    clock = FakeClock()
    monkeypatch.setattr(module, "await_match", partial(await_match, clock=clock.now, sleep=clock.sleep))

    def run(answers):
        monkeypatch.setattr(module, "_read_replicas", Mock(side_effect=answers))
        return module._require_leader(VICTIM, [Mock(queue="orders")])

    return run


def test_unanswered_request_is_repeated(require_leader):
    assert require_leader([TIMEOUT, LED_BY_VICTIM]) == {"orders": LED_BY_VICTIM}


def test_silent_broker_leaves_the_experiment_undecided(require_leader):
    with pytest.raises(NoVerdict, match=r"timed out after 10 s.*ReadTimeout"):
        require_leader(TIMEOUT)


def test_answered_request_is_not_repeated(require_leader):
    with pytest.raises(NoVerdict, match="no longer leads orders"):
        require_leader([Mock(leader="rabbit@other"), LED_BY_VICTIM])
