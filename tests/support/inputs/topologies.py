"""Topologies with any number of brokers and balancers."""

from __future__ import annotations

from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology


def make_topology(brokers: int = 3, *, balancers: int = 1) -> Topology:
    return Topology(
        name="t",
        brokers=tuple(BrokerSpec(f"rmq{n}", f"host{n}", f"198.18.40.{n}0") for n in range(1, brokers + 1)),
        balancers=tuple(BalancerSpec(f"lb{n}", f"lb{n}", f"198.18.40.{n + 100}") for n in range(1, balancers + 1)),
        vip="198.18.40.99" if balancers else None,
        subnet="198.18.40.0/24",
        gateway="198.18.40.1",
        network="stack",
    )
