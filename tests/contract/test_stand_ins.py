"""The host of a broker that has ended refuses; one that was killed with it is silent. The fake of the unit tests says the same."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from pytest_rmqha.adapters.placeholders import Placeholders

from pytest_rmqha.cluster import Node
from pytest_rmqha.outside import Containers, Hosts
from tests.contract.small_run import SmallRun
from tests.support.fake_broker import FakeApi
from tests.support.fakes import FakeContainers, FakeHosts

IT, WITNESS = "rmq1", "witness"


def node(address: str, containers: Containers, hosts: Hosts) -> Node:
    return Node(IT, IT, address, FakeApi([IT]), containers, hosts)


@pytest.fixture(params=["fake", "real"])
def broker(request: pytest.FixtureRequest) -> Iterator[Node]:
    if request.param == "fake":
        containers = FakeContainers(IT)
        yield node("192.0.2.1", containers, FakeHosts(containers))
        return
    run: SmallRun = request.getfixturevalue("small_run")
    run.member(WITNESS, "client", "600", entrypoint=["sleep"])
    listens = "import socket, time; s = socket.create_server(('', 25672)); time.sleep(600)"
    address = run.member(IT, "client", "-c", listens, entrypoint=["python3"])
    yield node(address, run.engine, Placeholders(run.engine, run.images["balancer"], WITNESS))
    for service in (IT, WITNESS):
        run.remove(service)


def test_a_broker_that_ended_leaves_its_host_and_gets_its_address_back(broker: Node) -> None:
    said = []
    for act in (broker.kill, broker.start, broker.stop, broker.start, broker.kill_host, broker.start):
        act()
        said.append(until_it_is_not(broker, "refused") if act == broker.start else broker.dialled())

    assert said == ["refused", "open", "refused", "open", "silent", "open"]


def until_it_is_not(broker: Node, answer: str) -> str:
    """A broker that has just been started does not listen yet."""
    return next((said for _ in range(50) if (said := broker.dialled()) != answer), answer)
