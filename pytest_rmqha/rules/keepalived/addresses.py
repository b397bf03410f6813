"""Diagnosis rules for a VIP that may be mistyped. The files cannot say which address the clients use."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import VIP, Example, keepalived_conf
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule

ASSUMED_PREFIX_LENGTH = 22
"""Few subnets of servers are larger. It applies to a VIP that states none."""


@finder_rule(
    id="keepalived.vip-off-subnet",
    title="The VIP may be mistyped",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    message="the VIP is far from its host's address, so it may be mistyped",
    fix="Correct the VIP, unless the network routes it to the balancers.",
    example=Example(before=keepalived_conf(vips="198.19.0.9/24"), after=keepalived_conf(vips=f"{VIP}/24")),
)
def find_distant_vips(context: Context) -> Iterator[Place]:
    """Yield a balancer's VIPs if none of them is near it. If one is, the others are probably in a second network."""
    address = context.member.address
    if not is_ipv4(address):
        return
    places = []
    for statement in context.keepalived.statements:
        subnet = _parse_subnet(statement.keyword) if statement.inner_blocks == ("virtual_ipaddress",) else None
        if subnet is None:
            continue
        if IPv4Address(address) in subnet:
            return
        detail = (
            f"the VIP {statement.keyword} is far from its host's address {address}, and may be mistyped; "
            "clients reach it only if the host is in that network too, or a route leads there"
        )
        places.append(Place.at_line(statement.line, detail))
    yield from places


def _parse_subnet(vip: str) -> IPv4Network | None:
    try:
        subnet = IPv4Interface(vip).network
    except ValueError:
        return None
    return subnet if subnet.num_addresses > 1 else subnet.supernet(new_prefix=ASSUMED_PREFIX_LENGTH)
