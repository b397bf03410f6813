"""A failure shows the value of each fixture in one short line, and no password."""

from __future__ import annotations

import re

from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin import fixtures
from tests.plugin.conftest import Session

FIXTURES = [name for name in vars(fixtures) if name.startswith("rmq_")]
LONGEST_VALUE = 100
ARGUMENT = re.compile(r"(rmq_\w+) = (.*?)(?=, rmq_\w+ = |$)", re.MULTILINE)  # "rmq_a = 1, rmq_b = 2"
PASSWORD = "made-up-Zq81xTw04"
FAILING_TEST = f"""
import contextlib
from unittest.mock import Mock

from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.backends.containers import backend
from pytest_rmqha.plugin.stash import INPUTS
from pytest_rmqha.stack.client_link import ClientLink
from tests.support.doubles.fakes import World

backend.validate_machine = backend.describe_machine = lambda *_: ""

@pytest.fixture(scope="session")
def rmq_stack(request, rmq_settings, rmq_topology):
    world = World()
    Stack.__post_init__ = Stack.use_default_queue_type = lambda *_: None
    Stack.open_client_link = lambda _: ClientLink(dict(), (), world.proxies)
    files = request.config.stash[INPUTS].files
    stack = Stack("run-1", rmq_topology, dict(), files, rmq_settings.reports, world.timeline, rmq_settings.series)
    vars(stack).update(cluster=world.cluster, balancers=world.balancers, vip=world.vip, links=world.links)
    return stack

@pytest.fixture
def rmq_stage(rmq_stack, monkeypatch):
    monkeypatch.setattr("secrets.token_urlsafe", lambda _: "{PASSWORD}")
    monkeypatch.setattr("pytest_rmqha.base.dialling.forwarding", lambda *_: contextlib.nullcontext(("127.0.0.1", 1)))
    monkeypatch.setattr(type(rmq_stack.cluster), "any_answering", Mock())
    monkeypatch.setattr(Stage, "services", Mock())
    return Stage("orders", rmq_stack, rmq_stack.cluster, Chaos(rmq_stack.timeline), 0.0)

def test_orders({", ".join(FIXTURES)}):
    assert rmq_stage.started
"""


def test_failure_shows_each_fixture_in_a_short_line(session: Session) -> None:
    result = session(FAILING_TEST)

    output = result.stdout.str()
    values = dict(ARGUMENT.findall(output))
    assert list(values) == FIXTURES
    assert len(values.pop("rmq_broker_urls")) <= 3 * LONGEST_VALUE  # a URL for each broker
    assert {name for name, value in values.items() if len(value) > LONGEST_VALUE} == set()
    assert "<Stage orders>.started" in output
    assert PASSWORD not in output


def test_topology_keeps_the_text_that_stored_runs_have_hashed() -> None:
    topology = Topology("one", (), (), None, "198.18.0.0/24", "198.18.0.1", "stack")

    assert topology.format_fields() == (
        "Topology(name='one', brokers=(), balancers=(), vip=None, subnet='198.18.0.0/24', gateway='198.18.0.1', "
        "network='stack', images=(), declared_hosts=(), other_subnets=(), joined_by='peer discovery', "
        "entry_port=None, is_sealed=False, orchestrator='')"
    )
