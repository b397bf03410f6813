"""The harness takes addresses that nothing else uses, and every host knows the others by each of their names."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.backends.containers.network.addresses import (
    Addresses,
    LinkAddress,
    allocate,
    list_names,
    render_hosts_file,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, HostSpec
from tests.support.inputs.topologies import make_topology


def list_numbers(allocation: Addresses) -> list[int]:
    links = (link.address for link in allocation.links)
    addresses = (
        allocation.machine,
        allocation.spare,
        allocation.client,
        allocation.switch,
        *links,
        *allocation.others.values(),
    )
    return [int(address.removeprefix("198.18.40.")) for address in addresses]


def test_each_ordered_pair_of_brokers_has_an_address_of_its_own() -> None:
    addresses = allocate(make_topology())

    assert addresses.links[0] == LinkAddress("rmq1", "rmq2", "198.18.40.201", "198.18.40.20")
    assert [link.source[-1] + link.target[-1] for link in addresses.links] == ["12", "13", "21", "23", "31", "32"]
    assert list_numbers(addresses) == [*range(197, 207)]
    assert allocate(make_topology(1)).links == ()


def test_addresses_in_use_are_skipped() -> None:
    balancer = BalancerSpec("lb1", "lb1", "198.18.40.201")
    crowded = replace(make_topology(2), gateway="198.18.40.197", vip="198.18.40.199", balancers=(balancer,))

    addresses = allocate(crowded, taken=["198.18.40.203"], others=["web"])

    assert list_numbers(addresses) == [198, 200, 202, 204, 205, 206, 207]
    assert addresses.others == {"web": "198.18.40.207"}


def test_a_small_subnet_is_filled_from_the_top_without_its_broadcast_address() -> None:
    assert list_numbers(allocate(replace(make_topology(1, balancers=0), subnet="198.18.40.0/28"))) == [14, 13, 12, 11]


def test_allocation_continues_below_the_first_number_at_the_end_of_the_subnet() -> None:
    assert list_numbers(allocate(make_topology(8))) == [*range(197, 255), 196, 195]


def test_a_subnet_without_room_is_refused() -> None:
    small = replace(make_topology(1, balancers=0), subnet="198.18.40.8/29", gateway="198.18.40.9")
    assert list_numbers(allocate(small)) == [14, 13, 12, 11]

    with pytest.raises(UserInputError, match=r"got 198\.18\.40\.8/29 with 3 free addresses; expected 4 free"):
        allocate(small, taken=["198.18.40.12"])


def test_a_broker_is_found_by_each_of_its_names() -> None:
    single_broker = replace(make_topology(balancers=0), brokers=(BrokerSpec("a", "mq1.example.org", "198.18.40.10"),))

    assert dict(list_names(single_broker, {"a": "rabbit@mq-one"})) == dict.fromkeys(
        ("mq1.example.org", "mq1", "a", "mq-one"), "198.18.40.10"
    )


def test_host_name_overrides_an_alias_and_an_alias_may_name_several_hosts() -> None:
    a, b, c = "198.18.40.10", "198.18.40.20", "198.18.40.30"
    brokers = (BrokerSpec("a", "b", a), BrokerSpec("b", "mq.one", b), BrokerSpec("c", "mq.two", c))
    hosts = (HostSpec("b", a, aliases=("all", "mq")), HostSpec("mq.one", b, aliases=("all",)))
    clashing = replace(make_topology(balancers=0), brokers=brokers, declared_hosts=hosts)

    names = list_names(clashing, {"b": "rabbit@mq.one", "c": "rabbit@mq"})

    assert sorted(names) == sorted(
        [("b", a), ("a", a), ("mq.one", b), ("mq.two", c), ("mq", c), ("c", c), ("all", a), ("all", b)]
    )


def test_a_hosts_file_is_kept_and_gets_only_the_names_that_it_lacks() -> None:
    hosts_file = "127.0.1.1\tMQ1\n# 198.18.40.9 mq2"
    names = (("mq1", "198.18.40.10"), ("mq2", "198.18.40.20"), ("mq2.example", "198.18.40.20"))

    assert render_hosts_file(hosts_file, names) == f"{hosts_file}\n127.0.0.1 localhost\n198.18.40.20 mq2 mq2.example\n"
