"""G6 tells a balancer that draws at random from one that prefers a broker."""

from __future__ import annotations

import itertools
import random
from types import SimpleNamespace

import pytest

from pytest_rmqha.probes.clients.connection_sample import sample_connections

BROKERS = ("rabbit@mq1", "rabbit@mq2", "rabbit@mq3")


class BalancedClients:
    """Stands in for the load client and the cluster. ``choose`` returns the broker of each new connection."""

    nodes = tuple(SimpleNamespace(name=name) for name in BROKERS)

    def __init__(self, choose):
        self.choose = choose
        self.connections = {}
        self.wire = self.cluster = self

    def ask(self, verb, role="", **_):
        if verb == "idle":
            self.connections[role] = self.choose()
        return {"roles": {name: {"connected": True} for name in self.connections}}

    def prepare(self):
        pass

    def clients(self):
        return self.connections

    def stop(self, **_):
        self.connections.clear()


def sample(choose):
    clients = BalancedClients(choose)
    stage = SimpleNamespace(cluster=clients, workload=lambda: clients)
    connections = sample_connections(stage)
    return connections.by_broker.total(), connections.imbalance


def test_round_robin_needs_one_batch():
    assert sample(itertools.cycle(BROKERS).__next__) == (12, ())


def test_random_balancer_passes_although_some_batches_are_uneven():
    generator = random.Random(1)

    sizes, problems = zip(*(sample(lambda: generator.choice(BROKERS)) for _ in range(500)), strict=True)

    assert max(sizes) > 12
    assert not any(problems)


@pytest.mark.parametrize(
    ("rotation", "problem"),
    [
        (BROKERS[:2], "rabbit@mq3 received no connections"),
        (BROKERS[:1] * 9 + BROKERS, "rabbit@mq1 received 83 % of the connections (limit 67 %)"),
    ],
)
def test_lasting_imbalance_is_reported(rotation, problem):
    assert sample(itertools.cycle(rotation).__next__) == (72, (problem,))
