"""Which queues may be deleted when there are too many: none whose absence could change a check."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_rmqha.execution.lifecycle import read_settings
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.queues.sample import find_surplus
from pytest_rmqha.plugin.lifecycle.sampling import reduce_queues
from pytest_rmqha.plugin.runtest.notes import collect_notes
from pytest_rmqha.plugin.stash import SETTINGS
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fakes import World
from tests.support.inputs.definitions import bind, exchange, inventory, policy, queue

PLAIN = [queue(f"plain.{number}") for number in range(20)]


def remaining(declared, limit, lossy=()):
    return {entry.name for entry in declared.queues} - {
        entry.name for entry in find_surplus(make_plan(declared, lossy), limit)
    }


@pytest.mark.parametrize(("limit", "count"), [(0, 1), (5, 5), (20, 20), (50, 20)])
def test_equal_queues_are_reduced_to_the_limit(limit, count):
    assert len(remaining(inventory(*PLAIN), limit)) == count


@pytest.mark.parametrize(
    "different",
    [
        [queue("odd", delivery_limit=0)],
        [queue("odd", unknown_argument=1)],
        [queue("odd", "classic")],
        [queue("odd", "stream")],
        [queue("odd"), policy("empty", "^odd")],
        [queue("long", message_ttl=600_000), queue("odd", message_ttl=90_000)],
        [queue("other", expires=600_000), queue("odd", expires=600_000)],
    ],
)
def test_sample_keeps_a_queue_that_differs(different):
    assert "odd" in remaining(inventory(*PLAIN, *different), 1)


def test_sample_keeps_a_queue_with_an_unsynchronised_replica():
    declared = inventory(*PLAIN)
    last = declared.queues[-1]
    unsynchronised = replace(last, replicas=replace(last.replicas, in_sync=frozenset({"a"})))

    assert remaining(replace(declared, queues=[*declared.queues[:-1], unsynchronised]), 1) == {"plain.0", "plain.19"}


def test_lossy_queue_does_not_represent_other_queues():
    assert remaining(inventory(*PLAIN), 1, [LossyQueues(r"plain\.0$", "by design")]) == {"plain.0", "plain.1"}


def test_sample_keeps_the_dead_letter_queue_of_a_sampled_queue():
    entries = [exchange("dead")]
    for number in range(10):
        entries += [queue(f"dead.{9 - number}"), bind("dead", f"dead.{number}", f"key.{number}")]
    for number in range(10):
        route = {"dead_letter_exchange": "dead", "dead_letter_routing_key": f"key.{number}"}
        entries.append(queue(f"work.{number}", message_ttl=1000, **route))

    assert remaining(inventory(*entries), 1) == {"work.0", "dead.0", "dead.9"}


@pytest.mark.parametrize(
    ("cores", "keep", "reuse", "left"),
    [(1, "never", None, 100), (2, "never", None, 130), (1, "on-failure", None, 130), (1, "never", "run", 130)],
)
def test_a_run_deletes_the_surplus_and_names_it(monkeypatch, cores, keep, reuse, left):
    monkeypatch.setattr("os.cpu_count", lambda: cores)
    state = {"vhost": "/", "type": "quorum", "durable": True, "effective_policy_definition": {}}
    entries = {("/", f"q{n}"): {"name": f"q{n}", "members": ["a"], "online": ["a"], **state} for n in range(130)}
    api = SimpleNamespace(
        queues=lambda: [*entries.values()], get=lambda *_: [], delete_queue=lambda *key: entries.pop(key)
    )
    world = World()
    stack = SimpleNamespace(
        cluster=SimpleNamespace(any_answering=lambda: SimpleNamespace(api=api)),
        steady=SteadyState(world.cluster, (), None, None, queue_count=130),
        timeline=world.timeline,
        leases=0,
        deleted_queues=set(),
    )
    item = SimpleNamespace(stash=pytest.Stash(), config=SimpleNamespace(stash=pytest.Stash()))
    item.config.stash[SETTINGS] = replace(read_settings(), keep=keep, reuse=reuse)

    reduce_queues(item, stack)

    assert len(entries) == stack.steady.queue_count == left
    assert stack.deleted_queues == {("/", f"q{number}") for number in range(left, 130)}
    named = {name for note in collect_notes(item) for name in note.names}
    assert named == {f"queue q{number} in vhost /" for number in range(left, 130)}
