"""The virtual IP address (VIP). Its holder is found by inspecting each balancer's interfaces."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, seconds, truncate, with_grace
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, ToolFailed
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.preemption import DelayedPreemption
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.preemption import end_delay
from pytest_rmqha.stack.readiness import (
    SLACK,
    Readiness,
    find_obstacle,
    has_changed_within,
    has_lowered_priority,
    read_recent_log,
)


@dataclass(frozen=True)
class Vip:
    """One address that exactly one of the balancers should hold. With a ``router_id``, faults spare other routers."""

    address: str
    balancers: tuple[Balancer, ...]
    router_id: int | None = None
    readiness: Readiness = field(default_factory=Readiness, repr=False, compare=False)
    election_times: Mapping[str, float] = field(default_factory=dict, repr=False, compare=False)
    """By service, the seconds for which a standby may still take the address, once it has become ready."""
    skippable_delays: Mapping[str, DelayedPreemption] = field(default_factory=dict, repr=False, compare=False)
    """By service, each ``preempt_delay`` that ``skip_preemption_delay`` may end. Servers have none."""
    record_skip: Callable[[str], object] = field(default=lambda _text: None, repr=False, compare=False)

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
        self.skip_preemption_delay()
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
            if not self.election_times.get(balancer.service):
                continue
            holders = self.holders()
            if holders != (balancer,) and has_changed_within(balancer, self._read_election_time(balancer, holders)):
                contenders.append(balancer)
        return contenders

    def _read_election_time(self, balancer: Balancer, holders: tuple[Balancer, ...]) -> float:
        """Return the balancer's time, without a delay that cannot run because it does not outrank the holder."""
        election_time = self.election_times[balancer.service]
        preemption = self.skippable_delays.get(balancer.service)
        if preemption and len(holders) == 1 and holders[0].service not in preemption.outranks:
            return election_time - preemption.delay
        return election_time

    def skip_preemption_delay(self) -> None:
        """Let a ready standby of a copy take the address now, if it would do so after its ``preempt_delay``.

        Call it only outside a measurement. If it does not succeed, keepalived's own timer still runs.
        """
        standby = None
        with suppress(HarnessError):
            standby = self._find_delayed_standby()
        if standby is None:
            return

        preemption = self.skippable_delays[standby.service]
        takeover_time = self.election_times[standby.service] - preemption.delay
        with end_delay(standby, preemption):
            has_taken_over = matches_in_time(
                lambda: self.held_by(standby),
                bool,
                what=f"{standby} to take the VIP {self.address} back without its preempt_delay",
                within=seconds(takeover_time + SLACK),
                every=0.1,
                ignore=(ToolFailed,),
            )
        if has_taken_over:
            self.record_skip(f"the run has let {standby} skip its preempt_delay of {preemption.delay:g} s")

    def _find_delayed_standby(self) -> Balancer | None:
        """Return the standby that outranks the holder and the most other balancers, if it is ready and has no fault."""
        holders = self.holders() if self.skippable_delays else ()
        if len(holders) != 1:
            return None

        standbys = []
        for balancer in self.balancers:
            preemption = self.skippable_delays.get(balancer.service)
            if preemption and holders[0].service in preemption.outranks and _is_ready(balancer):
                standbys.append(balancer)
        return max(standbys, key=lambda standby: len(self.skippable_delays[standby.service].outranks), default=None)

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


def _is_ready(balancer: Balancer) -> bool:
    """Return whether keepalived runs with all of its checks passing, and no fault uses the packet filter."""
    if not balancer.runs("keepalived"):
        return False
    log = read_recent_log(balancer)
    if find_obstacle(log) or has_lowered_priority(log):
        return False
    return balancer.filter.dropped() is None
