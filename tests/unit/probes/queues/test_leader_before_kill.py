"""G4 kills a broker only once it has reported that it leads the queues. It may miss a request first."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.errors import HarnessError, NoAnswer, NoVerdict
from pytest_rmqha.execution.experiments.repetition import is_harness_failure
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.probes.queues import leader_loss
from tests.support.doubles.fakes import FakeClock

VICTIM = "rabbit@rmq1"
TIMEOUT = NoAnswer("ReadTimeout")


@pytest.fixture
def require_leader(monkeypatch):
    """Return a function that checks two queues against the broker's answers, and returns the number of requests."""
    FakeClock().install(monkeypatch)

    def run(answers):
        victim = Mock()
        victim.name = VICTIM
        victim.api.queue_leader.side_effect = answers
        queues = [Queue.from_api({"vhost": "/", "name": name, "durable": True}) for name in ("orders", "audit")]
        leader_loss.require_leader(victim, queues)
        return victim.api.queue_leader.call_count

    return run


def test_only_the_unanswered_request_is_repeated(require_leader):
    assert require_leader([VICTIM, TIMEOUT, VICTIM]) == 3


def test_silent_broker_is_an_error_of_the_harness_for_which_the_experiment_is_repeated(require_leader):
    with pytest.raises(HarnessError, match=r"timed out after 10 s.*ReadTimeout") as raised:
        require_leader(TIMEOUT)

    assert is_harness_failure(raised.value)


def test_answered_request_is_not_repeated(require_leader):
    with pytest.raises(NoVerdict, match=r"no longer leads .*orders"):
        require_leader(["rabbit@other", VICTIM])
