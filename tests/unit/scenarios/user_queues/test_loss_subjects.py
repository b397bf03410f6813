"""A loss names its queues, so that a known failure of one hides no other."""

import importlib

import pytest

from pytest_rmqha.checkers.messages.delivery import nothing_confirmed_is_lost
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.execution.judge import find_unreported
from pytest_rmqha.model.queues.plan import Inventory, make_plan
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.workload.history import History, Stream


def make_stream(queue, lost):
    return Stream(f"live.{queue}", queue, 10, confirmed=Bitmap.first(10), delivered=Bitmap.first(10 - lost))


@pytest.mark.parametrize("loaded", ["a", "b"])
def test_loss_is_about_every_queue_of_the_kind_whichever_was_loaded(loaded):
    queue_loss = importlib.import_module("pytest_rmqha.scenarios.user_queues.queue_loss")
    queues = []
    for name, queue_type in {"a": "classic", "b": "classic", "c": "quorum"}.items():
        queues.append(Queue.from_api({"vhost": "/", "name": name, "type": queue_type, "durable": True, "node": "n"}))
    targets = {target.queue.name: target for target in make_plan(Inventory(queues)).targets}
    streams = (make_stream(loaded, lost=1), make_stream("c", lost=0))

    verdict = nothing_confirmed_is_lost(History(streams))
    verdict = queue_loss.name_losing_queues(verdict, [(targets[stream.queue], stream) for stream in streams])

    assert verdict.subjects.failed == ("queue a in vhost /", "queue b in vhost /")
    assert verdict.subjects.passed == ("queue c in vhost /",)
    represented = "b" if loaded == "a" else "a"
    assert f"also counts for queue {represented} in vhost /, of the same kind" in verdict.reason


def test_lease_reports_a_loss_in_another_queue_than_the_test_did():
    reported = nothing_confirmed_is_lost(History((make_stream("a", lost=1),)))
    other = nothing_confirmed_is_lost(History((make_stream("b", lost=1),)))

    assert find_unreported([reported, other], [reported]) == [other]
    assert other.subjects.failed == ("queue b",)


def test_queue_that_was_not_read_to_its_end_is_undecided_beside_a_loss():
    history = History((make_stream("a", lost=1), make_stream("b", lost=1))).with_more_in(["b"])

    subjects = nothing_confirmed_is_lost(history).subjects

    assert (subjects.failed, subjects.undecided) == (("queue a",), ("queue b",))
