"""HAProxy's servers are matched to brokers by address, or by name if the page shows no addresses."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.backends.clients.haproxy import parse, render_stats_config
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.balancers import Balancer
from tests.support.doubles.fake_statistics import PageWithAddresses
from tests.support.doubles.fakes import FakePage, World

RENAMED = {
    "rabbit/node01": ("UP", "198.18.2.1:5672"),
    "rabbit/node03": ("DOWN", "198.18.2.3:5672"),
    "web/rmq1": ("UP", "198.18.2.3:15672"),  # called like another broker
    "other/rmq3": ("MAINT", "198.18.2.30:5672"),
    "cache/unix": ("UP", "unix"),
}


def balancer(world: World, servers: dict[str, tuple[str, str]], mute: bool = False) -> Balancer:
    return replace(world.balancers[0], page=PageWithAddresses(servers, mute))


def test_broker_is_matched_by_address_regardless_of_the_server_name() -> None:
    world = World()
    first, _, third = world.nodes
    page = balancer(world, RENAMED)

    assert page.servers_of(third) == {"rabbit/node03", "web/rmq1"}
    assert page.servers_of(third, 5672) == {"rabbit/node03"}
    assert page.sees(third) == {"DOWN", "UP"}
    assert page.sees(first) == {"UP"}
    assert page.sees(world.nodes[1]) == frozenset()


@pytest.mark.parametrize("place", ["", "unix"])
def test_server_without_an_address_is_matched_by_service_or_host_name(place: str) -> None:
    world = World()
    page = balancer(world, {"a/rmq2": ("UP", place), "b/host2": ("DOWN", place), "c/node2": ("MAINT", place)})

    assert page.servers_of(world.nodes[1], 5672) == {"a/rmq2", "b/host2"}
    assert page.sees(world.nodes[1]) == {"UP", "DOWN"}


def test_an_ipv6_address_is_read_without_its_brackets() -> None:
    world = World()
    node = replace(world.nodes[0], address="2001:db8::1")

    assert balancer(world, {"a/x": ("UP", "[2001:db8::1]:5672")}).sees(node) == {"UP"}


def test_page_without_addresses_is_matched_by_server_names() -> None:
    world = World()
    world.pages["lb1"].servers = {"amqp/rmq1": "DOWN", "amqp/rmq2": "UP"}

    assert isinstance(world.balancers[0].page, FakePage)
    assert world.balancers[0].sees(world.nodes[0]) == {"DOWN"}


def test_silent_haproxy_has_no_known_servers() -> None:
    world = World()
    page = balancer(world, RENAMED, mute=True)

    assert page.sees(world.nodes[0]) == frozenset()
    with pytest.raises(ToolFailed):
        page.servers_of(world.nodes[0])


def test_server_addresses_are_read_from_the_statistics_page() -> None:
    assert "    stats show-legends\n" in render_stats_config("u", "p")

    text = "# pxname,svname,status,type,addr,\nb,FRONTEND,OPEN,0,,\nb,s1,UP,2,198.18.2.1:5672,\nb,s2,DOWN 1/2,2,,\n"
    assert parse(text, "addr") == {"b/s1": "198.18.2.1:5672", "b/s2": ""}


def test_server_is_matched_by_the_short_host_name() -> None:
    page = balancer(World(), {"a/mq2": ("UP", "")})

    assert page.servers_of(replace(World().nodes[1], hostname="mq2.example.org")) == {"a/mq2"}
