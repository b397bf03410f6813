"""Clients that stay with one broker: the victim of a fault has some, and G6 tries each of the other brokers."""

from collections import Counter
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.probes.clients import connection_sample
from pytest_rmqha.scenarios.checks import skip_diagnosis
from pytest_rmqha.scenarios.clients import choose_sample_size
from pytest_rmqha.testing import judge
from suites.general import spare_brokers
from suites.general.test_healthy_stack import check_spare_brokers
from tests.support.doubles.fakes import World
from tests.support.rewritten import file
from tests.support.stages import make_stage, stub


class OrderedBackends:
    """A balancer that sends all clients to the first of the ``servers`` whose ports are open."""

    def __init__(self, *servers):
        self.servers = servers
        self.closed = set()
        self.stage = make_stage()
        stub(self.stage.chaos, "inject", side_effect=self.inject)
        stub(self.stage, "sample_clients", side_effect=self.sample_clients)

    @contextmanager
    def inject(self, fault):
        self.closed.update(fault.targets)
        yield
        self.closed.difference_update(fault.targets)

    def sample_clients(self, **_):
        available = [server for server in self.servers if server not in self.closed]
        return Counter({self.stage.cluster.node(server): 9 for server in available[:1]})


@pytest.fixture
def judge_spares(monkeypatch):

    def try_and_judge(backends, is_noticed=True):
        monkeypatch.setattr(spare_brokers, "await_health_checks", lambda *_: is_noticed)
        spares = spare_brokers.try_spare_brokers(backends.stage)
        if not spares.is_conclusive:
            return None
        judge(check_spare_brokers(spares, SimpleNamespace(holders=()), skip_diagnosis))
        return [str(node) for node in spares.closed]

    return try_and_judge


def test_each_backup_is_reached_by_taking_down_those_before_it(judge_spares):
    backends = OrderedBackends("rmq2", "rmq3", "rmq1")

    assert judge_spares(backends) == ["rmq2", "rmq3"]
    assert not backends.closed


def test_broker_that_can_never_get_a_client_fails(judge_spares):
    with pytest.raises(InvariantNotUpheld, match="rmq3 received no connections, even with rmq1, rmq2 down"):
        judge_spares(OrderedBackends("rmq1", "rmq2"))


def test_fault_that_the_health_checks_miss_blames_no_broker(judge_spares):
    assert judge_spares(OrderedBackends("rmq1"), is_noticed=False) is None


def test_sample_without_clients_is_no_evidence(judge_spares):
    with pytest.raises(NoVerdict, match="no new client was served"):
        judge_spares(OrderedBackends())


def test_broker_without_clients_must_be_up_on_the_standby_too(monkeypatch):
    world = World()
    monkeypatch.setattr(connection_sample, "list_listeners", lambda _stack: [world.nodes[0].services.amqp])
    world.pages["lb1"].servers["amqp/rmq3"] = "UP"
    weightless = file("haproxy.cfg", "listen amqp\n server rmq2 rmq2:5672 check weight 0\n")
    stage = make_stage(world, config_files={"lb2": [weightless]})

    problems = connection_sample.describe_unready(stage, world.nodes[1:])

    assert problems == (
        "lb2 gives rmq2 the weight 0",
        "lb2 reports rmq3 as missing or disabled",
    )


@pytest.mark.parametrize(
    ("counts", "victim"), [((3, 3, 3), "rmq2"), ((9, 0, 0), "rmq1"), ((0, 1, 8), "rmq3"), ((0, 0, 0), "rmq2")]
)
def test_preferred_victim_is_replaced_if_clients_rarely_reach_it(counts, victim):
    world = World()
    stage = make_stage(world)
    stub(stage, "sample_clients", return_value=Counter(dict(zip(world.nodes, counts, strict=True))))

    assert str(stage.choose_broker_with_clients(world.cluster.node("rmq2"))) == victim


@pytest.mark.parametrize("proxies", [1, 2, 3])
def test_first_client_of_each_leastconn_proxy_does_not_make_a_broker_the_victim(proxies):
    world = World()
    stage = make_stage(world)
    stage.stack.front = ",".join(f"198.18.0.{number}" for number in range(1, proxies + 1))
    rest = choose_sample_size(stage.stack) - proxies
    counts = (rest // 2, rest - rest // 2, proxies)
    stub(stage, "sample_clients", return_value=Counter(dict(zip(world.nodes, counts, strict=True))))

    assert str(stage.choose_broker_with_clients(world.cluster.node("rmq3"))) == "rmq2"
