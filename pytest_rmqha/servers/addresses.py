"""Finds the address at which the load and the faults reach each host, and refuses to choose among several."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.base.text.escaping import join_lines
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.importers import collected, overrides
from pytest_rmqha.importers.collected_model import Collected
from pytest_rmqha.importers.overrides import HostOverride, Overrides
from pytest_rmqha.servers.collect.survey import Survey, on_each

ROUTE_SOURCE = re.compile(r" src (\S+)")
"""Matches in ``192.0.2.11 dev eth0 src 192.0.2.21``, which ``ip route get`` prints."""


def find_address(host: Survey, brokers: Sequence[Survey]) -> str:
    """Return the host's address, or "" if it has several candidates."""
    first, *others = list_candidates(host, brokers)
    return "" if others else first


def list_candidates(host: Survey, brokers: Sequence[Survey]) -> list[str]:
    """Return the addresses under which a broker's peer knows it, or from which a balancer reaches the brokers.

    If the host has none of those, return all that it has.
    """
    if not host.addresses:
        raise ToolFailed(f"{host.ssh}: it has no IPv4 address")

    peers = [broker for broker in brokers if broker is not host]
    peer = peers[0] if peers else host
    if host.broker:
        _, _, node_host = host.node.partition("@")
        observed = peer.ssh.must('getent ahostsv4 "$1" | cut -d" " -f1', node_host).split()
    else:
        observed = []
        for broker_address in list_candidates(peer, brokers):
            route = host.ssh.run("ip", "-4", "route", "get", broker_address).out
            observed += ROUTE_SOURCE.findall(route)
    return [address for address in host.addresses if address in observed] or list(host.addresses)


def require_stated_addresses(hosts: Sequence[Survey], record: Collected, stated: Overrides) -> None:
    """Raise UserInputError if a host has several candidates, and the user has not chosen one."""
    brokers = [host for host in hosts if host.broker]
    all_candidates = on_each(hosts, lambda host: list_candidates(host, brokers))
    for host, candidates in zip(hosts, all_candidates, strict=True):
        recorded = record.hosts[host.name].address if host.name in record.hosts else ""
        address = stated.hosts.get(host.name, HostOverride()).address
        # Earlier versions of collect wrote their own choice into both files.
        is_users_choice = address not in ("", recorded)
        if len(candidates) > 1 and not is_users_choice:
            remedy = join_lines(_describe_choice(host, candidates, recorded))
            expected = "one, because no fault is aimed by a guess"
            raise UserInputError(f"address of {host.name}", " or ".join(candidates), expected, remedy)


def _describe_choice(host: Survey, candidates: Sequence[str], recorded: str) -> Iterator[str]:
    yield f"under hosts in {overrides.FILE_NAME}, replace the entry of {host.name} with one of these lines:"
    for address in candidates:
        yield f"  {host.name}: {{address: {address}, interface: {host.addresses[address]}}}"
    if recorded:
        yield f'In {collected.FILE_NAME}, replace "address: {recorded}" with "address: \'\'", because collect chose it.'
    yield "Nothing was changed"
