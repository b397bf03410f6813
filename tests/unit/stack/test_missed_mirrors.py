"""The mirrors that a cold start omits are started and reported, and a complete cluster is left alone."""

import base64
import json
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.model.findings.known_risks import MISSED_MIRRORS, START_MIRRORS
from pytest_rmqha.stack.missed_mirrors import COUNT_BOOTED, QUERY, start_missed_mirrors
from tests.support.doubles.fakes import FakeClock


@pytest.fixture
def make_cluster(monkeypatch):
    FakeClock().install(monkeypatch)

    def make(lacking):
        booted = [2, 2, 3]

        def evaluate(expression):
            if expression == COUNT_BOOTED:
                return f"{booted.pop(0)}\n"
            # A broker that is still booting is not missed.
            queues = lacking if expression == QUERY and not booted else []
            return f'<<"{base64.b64encode(json.dumps(queues).encode()).decode()}">>\n'

        nodes = [Mock(evaluate=Mock(side_effect=evaluate)) for _ in range(3)]
        return Mock(nodes=nodes, any_answering=lambda: nodes[0], timeline=Timeline())

    return make


def count_starts(cluster):
    return [[call.args[0] for call in node.evaluate.call_args_list].count(START_MIRRORS) for node in cluster.nodes]


def test_every_broker_starts_its_mirrors_once_all_have_booted(make_cluster):
    cluster = make_cluster([["shop", "orders"], ["rmqha.test", "ha.load"]])

    start_missed_mirrors(cluster)

    risks = {event.subject: event.data["condition"] for event in cluster.timeline.events}
    assert risks == {"queue orders in vhost shop": MISSED_MIRRORS, "the queues of the tests": MISSED_MIRRORS}
    assert count_starts(cluster) == [1, 1, 1]


def test_cluster_with_all_its_mirrors_is_left_alone(make_cluster):
    cluster = make_cluster([])

    start_missed_mirrors(cluster)

    assert (list(cluster.timeline.events), count_starts(cluster)) == ([], [0, 0, 0])
