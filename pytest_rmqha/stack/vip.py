"""The virtual IP address (VIP). Its holder is found by inspecting each balancer's interfaces."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, seconds, truncate, with_grace
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, ToolFailed
from pytest_rmqha.model.notes import format_count
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.readiness import SLACK, Readiness, has_changed_within

VRRP_PROTOCOL = 112
AH_PROTOCOL = 51
ROUTER_ID_BIT = {VRRP_PROTOCOL: 8, AH_PROTOCOL: 200}
"""The bit at which an advertisement has its virtual router id, by IP protocol. ``auth_type AH`` puts a header first."""


def match_advertisements(router_id: int | None) -> list[str]:
    """Return the nftables matches for the VRRP advertisements of one virtual router, or of all."""
    if router_id is None:
        return [f"ip protocol {protocol}" for protocol in ROUTER_ID_BIT]
    # "@th,200,8" is the 8 bits from bit 200 of the transport header.
    return [f"ip protocol {protocol} @th,{bit},8 {router_id}" for protocol, bit in ROUTER_ID_BIT.items()]


@dataclass(frozen=True)
class Vip:
    """One address that exactly one of the balancers should hold. With a ``router_id``, faults spare other routers."""

    address: str
    balancers: tuple[Balancer, ...]
    router_id: int | None = None
    readiness: Readiness = field(default_factory=Readiness, repr=False, compare=False)
    election_times: Mapping[str, float] = field(default_factory=dict, repr=False, compare=False)
    """By service, the seconds for which a standby may still take the address, once it has become ready."""

    def __repr__(self) -> str:
        return f"<Vip {self.address}>"

    def held_by(self, balancer: Balancer) -> bool:
        """Return whether the balancer is running and has the address on one of its interfaces."""
        # The watchers poll this, and inspecting the container would cost more than the command.
        try:
            return self._is_on_interface(balancer)
        except ToolFailed:
            if balancer.state() != ServiceState.RUNNING:
                return False
            raise

    def _is_on_interface(self, balancer: Balancer) -> bool:
        # A command's output is occasionally lost. A list of all addresses reveals that, as it must include loopback.
        result = balancer.service_control.exec_often(balancer.service, "ip", "-4", "-o", "addr", "show")
        if result.code != 0 or " inet " not in f" {result.out}":
            output = truncate(result.err.strip() or result.out.strip() or "no output", 200)
            raise ToolFailed(f"could not list the addresses of {balancer} (exit code {result.code}): {output}")
        return f" {self.address}/" in result.out

    def holders(self) -> tuple[Balancer, ...]:
        return tuple(balancer for balancer in self.balancers if self.held_by(balancer))

    def holder(self, *, within: Budget | float = seconds(10)) -> Balancer:
        """Wait until exactly one balancer holds the address, and return it."""
        (holder,) = await_match(
            self.holders,
            lambda holders: len(holders) == 1,
            what=f"exactly one balancer to hold the VIP {self.address}",
            within=within,
            ignore=(ToolFailed,),
        )
        return holder

    def await_election(self) -> None:
        """Wait until the address is where keepalived will leave it, so that no fail-back strikes a later fault.

        A keepalived that never comes to rest is for a promise to judge, so a time-out is no error.
        """
        # The holder that loses an election becomes a standby, whose own time begins only then.
        longest = sum(self.election_times.values()) + SLACK
        matches_in_time(
            self._list_contenders,
            lambda contenders: not contenders,
            what=f"keepalived to leave the VIP {self.address} in place",
            within=seconds(longest),
            ignore=(HarnessError,),
        )

    def _list_contenders(self) -> list[Balancer]:
        """Return the balancers that have become ready so recently that they may yet take the address."""
        contenders = []
        for balancer in self.balancers:
            election_time = self.election_times.get(balancer.service)
            if election_time and has_changed_within(balancer, election_time) and self.holders() != (balancer,):
                contenders.append(balancer)
        return contenders

    def other(self, balancer: Balancer) -> Balancer:
        """Return the first other balancer. Among three, use ``await_successor`` to see who takes over."""
        return next(peer for peer in self.balancers if peer != balancer)

    def await_successor(self, former: Balancer, *, within: Budget | float) -> Balancer:
        """Wait until another balancer alone holds the address, and return it. A time-out raises InvariantNotUpheld."""
        (successor,) = await_match(
            self.holders,
            lambda holders: len(holders) == 1 and former not in holders,
            what=f"another balancer to take the VIP {self.address} over from {former}",
            within=with_grace(within),
            every=0.1,
            ignore=(ToolFailed,),
            error=InvariantNotUpheld,
        )
        return successor

    def await_holder(self, balancer: Balancer, *, within: Budget | float) -> None:
        """Wait until only ``balancer`` holds the address. A time-out raises InvariantNotUpheld."""
        await_match(
            self.holders,
            lambda holders: holders == (balancer,),
            what=f"{balancer} alone to hold the VIP {self.address}",
            within=with_grace(within),
            every=0.1,
            ignore=(ToolFailed,),
            error=InvariantNotUpheld,
        )

    def await_holders(self, count: int, *, within: Budget | float) -> tuple[Balancer, ...]:
        """Wait until ``count`` balancers hold the address, and return them. A time-out raises InvariantNotUpheld."""
        return await_match(
            self.holders,
            lambda holders: len(holders) == count,
            what=f"{format_count(count, 'balancer')} to hold the VIP {self.address}",
            within=within,
            ignore=(ToolFailed,),
            error=InvariantNotUpheld,
        )
