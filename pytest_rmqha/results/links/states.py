"""Replays an experiment's timeline, and lists the periods in which a link was not doing its job.

A period is only a candidate: every failover has a short one. What a watcher could not read counts for nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise
from typing import cast

from pytest_rmqha.base.timeline import UNANSWERED, Event, EventKind
from pytest_rmqha.client.events import ClientEventKind
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.results.metrics.events import carries_load, get_proxy, is_client_event
from pytest_rmqha.workload.fault_intervals import find_fault_intervals

CONNECTION_REFUSED = "Layer4 connection problem"
"""HAProxy's result for a check that could not connect."""


@dataclass(frozen=True)
class Observations:
    """The timeline up to the end of one experiment. Earlier events give the states at its start."""

    events: Sequence[Event]
    experiment: str
    began: float

    @cached_property
    def own_events(self) -> list[Event]:
        return [event for event in self.events if event.at >= self.began]

    @cached_property
    def vip(self) -> str:
        """The VIP that the clients use, or ""."""
        return str(self._start.get("vip", ""))

    @cached_property
    def brokers(self) -> Mapping[str, str]:
        """The address of each broker, by its service."""
        return cast("Mapping[str, str]", self._start.get("brokers", {}))

    @property
    def _start(self) -> Mapping[str, object]:
        return next((event.data for event in self.own_events if event.kind == EventKind.SCENARIO_BEGIN), {})


@dataclass(frozen=True)
class _Injection:
    """A fault, as the timeline has it."""

    targets: Sequence[str]
    """Members, and links such as "mq1→mq2"."""
    kinds: Sequence[str]
    is_healed: bool = False
    stops_cluster: bool = False

    @staticmethod
    def of(event: Event) -> _Injection:
        targets = cast("Sequence[str]", event.data.get("targets", ()))
        return _Injection(targets, cast("Sequence[str]", event.data.get("kinds", ())))

    @property
    def victims(self) -> set[str]:
        """The members that it strikes. Both ends of a link are among them."""
        members = set()
        for target in self.targets:
            members.update(target.split("→"))
        return members

    @property
    def failed_members(self) -> set[str]:
        """The victims that a proxy should stop using. A fault of the link between two brokers singles out neither."""
        if FaultKind.LINKS in self.kinds and len(self.targets) > 1:
            return set()
        return self.victims.intersection(self.targets)


def list_fault_kinds(observations: Observations) -> set[str]:
    """Return what the experiment's faults have struck, as values of ``FaultKind``."""
    kinds: set[str] = set()
    for event in observations.own_events:
        if event.kind == EventKind.FAULT_INJECTED:
            kinds.update(_Injection.of(event).kinds)
    return kinds


@dataclass(frozen=True)
class _Server:
    """A server of HAProxy that leads to a broker."""

    balancer: str
    section: str
    broker: str
    state: str
    address: str
    check: str


@dataclass
class _Stack:
    """The state of the stack at one moment."""

    observations: Observations
    vip_states: dict[str, Event] = field(default_factory=dict)
    servers: dict[str, _Server] = field(default_factory=dict)
    failing_checks: dict[tuple[str, str], str] = field(default_factory=dict)
    """keepalived's line, by the balancer and the name of the check."""
    faults: dict[str, _Injection] = field(default_factory=dict)
    """By its title, each fault until the recovery from it was confirmed."""
    blocked_clients: set[str] = field(default_factory=set)
    marked_down: set[tuple[str, str]] = field(default_factory=set)
    """The balancers and brokers since the last injection. A broker that is UP again has returned."""
    first_holders: list[str] = field(default_factory=list)
    """Who held the VIP before the first fault, when the clients were served."""
    proven_holder: str = ""
    """The balancer through which a client of this experiment was last served."""

    def apply(self, event: Event) -> None:
        if event.kind == EventKind.VIP and event.subject == self.observations.vip:
            self.vip_states[str(event.data.get("member"))] = event
        elif event.kind == EventKind.BACKEND and carries_load(event.subject):
            self._apply_server_state(event)
        elif event.at >= self.observations.began:
            self._apply_own_event(event)

    def _apply_own_event(self, event: Event) -> None:
        if event.kind == EventKind.CHECK:
            key = (event.subject, str(event.data["name"]))
            self.failing_checks.pop(key, None)
            if not event.data["passed"]:
                self.failing_checks[key] = event.text
        elif event.kind == EventKind.FAULT_INJECTED:
            self.first_holders = self.first_holders or self.holders
            self.marked_down.clear()
            self.faults[event.subject] = _Injection.of(event)
        elif is_client_event(event, ClientEventKind.CONNECTED, ClientEventKind.FIRST_CONFIRM):
            self.proven_holder = self.holders[0] if len(self.holders) == 1 else self.proven_holder
        elif event.subject in self.faults:
            self._apply_fault_event(event, self.faults[event.subject])
        elif is_client_event(event, ClientEventKind.BLOCKED):
            self.blocked_clients.add(event.subject)
        elif is_client_event(event, ClientEventKind.UNBLOCKED, ClientEventKind.DISCONNECTED):
            self.blocked_clients.discard(event.subject)

    def _apply_fault_event(self, event: Event, fault: _Injection) -> None:
        if event.data.get("stops_cluster"):
            self.faults[event.subject] = replace(fault, stops_cluster=True)
        elif event.kind == EventKind.FAULT_HEALED:
            self.faults[event.subject] = replace(fault, is_healed=True)
        elif event.kind == EventKind.FAULT_GONE:
            del self.faults[event.subject]
            for name, server in self.servers.items():
                if fault.stops_cluster or server.broker in fault.victims:  # the fault itself had failed that check
                    self.servers[name] = replace(server, check="")

    def _apply_server_state(self, event: Event) -> None:
        earlier = self.servers.get(event.subject)
        address = str(event.data.get("address") or (earlier.address if earlier else ""))
        name = event.subject.rpartition("/")[2]
        host = address.rpartition(":")[0].strip("[]")
        for broker, broker_address in self.observations.brokers.items():
            if name == broker or (host and host == broker_address):
                self.servers[event.subject] = _Server(
                    balancer=event.subject.partition("/")[0],
                    section=get_proxy(event.subject),
                    broker=broker,
                    state=event.text,
                    address=address,
                    check=str(event.data.get("check", "")),
                )
                if event.text == "DOWN":
                    self.marked_down.add((self.servers[event.subject].balancer, broker))
                return

    @property
    def active_faults(self) -> list[_Injection]:
        return [fault for fault in self.faults.values() if not fault.is_healed]

    @property
    def victims(self) -> set[str]:
        return set().union(*(fault.victims for fault in self.active_faults))

    @property
    def unrecovered(self) -> set[str]:
        return set().union(*(fault.victims for fault in self.faults.values()))

    @property
    def holders(self) -> list[str]:
        return sorted(member for member, event in self.vip_states.items() if event.data.get("held"))

    def list_failures(self) -> Iterator[BrokenLink]:
        if any(fault.stops_cluster for fault in self.faults.values()):  # no link can absorb that
            return
        yield from self._list_vip_failures()
        # Without a holder, the proxies may show why the VIP was given up.
        for balancer in self.holders or sorted({server.balancer for server in self.servers.values()}):
            yield from self._list_proxy_failures(balancer)
        if self.blocked_clients and not self._may_have_injected_alarm():
            yield BrokenLink(FailureMode.BROKER_BLOCKED)

    def _may_have_injected_alarm(self) -> bool:
        """Return whether a fault may have struck a broker's memory or disk."""
        brokers = self.observations.brokers.keys()
        return any(FaultKind.HOST in fault.kinds and brokers & fault.victims for fault in self.faults.values())

    def _list_vip_failures(self) -> Iterator[BrokenLink]:
        spared = sorted(self.vip_states.keys() - self.unrecovered)
        if not spared:  # nobody could have held it
            return
        vip = self.observations.vip
        holders = self.holders
        if len(holders) > 1:
            if self.victims.isdisjoint(holders):
                yield BrokenLink(FailureMode.VIP_SHARED, tuple(holders), vip)
        elif holders:
            states = self._list_states(holders[0]) if holders[0] in self.victims else set()
            if states == {UNANSWERED}:
                yield self._add_failing_checks(BrokenLink(FailureMode.VIP_NOT_MOVED, tuple(holders), vip))
            elif states == {"DOWN"} and any("UP" in self._list_states(standby) for standby in spared):
                yield self._add_failing_checks(BrokenLink(FailureMode.VIP_CUT_OFF, tuple(holders), vip))
        elif all(self.vip_states[member].text != UNANSWERED for member in spared):
            yield self._add_failing_checks(BrokenLink(FailureMode.VIP_UNHELD, tuple(spared), vip))

    def _list_states(self, balancer: str) -> set[str]:
        return {server.state for server in self.servers.values() if server.balancer == balancer}

    def _add_failing_checks(self, failure: BrokenLink) -> BrokenLink:
        lines = {name: line for (host, name), line in sorted(self.failing_checks.items()) if host in failure.hosts}
        return replace(failure, reason="; ".join(lines.values()), failed_checks=tuple(lines))

    def _list_proxy_failures(self, balancer: str) -> Iterator[BrokenLink]:
        if balancer in self.unrecovered:
            return
        servers = [server for server in self.servers.values() if server.balancer == balancer]
        spared = [server for server in servers if server.broker not in self.unrecovered]
        has_spared_broker = bool(self.observations.brokers.keys() - self.unrecovered)  # which it may not know
        if servers and has_spared_broker and all(server.state == "DOWN" for server in servers):
            yield _explain_no_server(balancer, spared)

        if self.observations.vip and balancer not in self.holders:
            return
        running = [server for server in servers if server.state == "UP"]
        for server in running:
            if self._has_other_address(server):
                yield BrokenLink(FailureMode.PROXY_OTHER_ADDRESS, (balancer,), server.address)
        is_untried = self.holders == [balancer] and balancer != self.proven_holder
        if is_untried and any(server in running for server in spared):
            yield BrokenLink(FailureMode.PROXY_NOT_PASSING, (balancer,))
        if spared and not self.blocked_clients:  # an alarm blocks the publishers on every broker
            failed = set().union(*(fault.failed_members for fault in self.active_faults))
            for broker in sorted({server.broker for server in running} & failed):
                if (balancer, broker) not in self.marked_down:
                    yield BrokenLink(FailureMode.PROXY_KEPT_BROKER, (balancer,), broker)

    def _has_other_address(self, server: _Server) -> bool:
        """Return whether the balancer that served the clients at first has this broker at another port.

        The host may differ for a good reason, as when each balancer reaches its own broker on the loopback.
        """
        host = server.address.rpartition(":")[0]
        working = set()
        for other in self.servers.values():
            is_counterpart = other.section == server.section and other.address.rpartition(":")[0] == host
            if is_counterpart and other.balancer in self.first_holders:
                working.add(other.address)
        return bool(host and working) and server.address not in working


def _explain_no_server(balancer: str, spared: Sequence[_Server]) -> BrokenLink:
    """Blame the brokers if those that the fault had spared accept no connection, and otherwise the health check."""
    results = sorted({server.check for server in spared if server.check})
    if results == [CONNECTION_REFUSED]:
        brokers = sorted({server.broker for server in spared if server.check})
        return BrokenLink(FailureMode.BROKER_REFUSED, tuple(brokers), reason=CONNECTION_REFUSED)
    return BrokenLink(FailureMode.PROXY_NO_SERVER, (balancer,), reason="; ".join(results))


def list_failed_periods(observations: Observations) -> list[BrokenLink]:
    """Return each uninterrupted period in which a link failed, the longest first."""
    periods = [*_replay(observations), *_list_leaderless_periods(observations)]
    return sorted(periods, key=lambda period: period.seconds or 0.0, reverse=True)


def has_victim_run_alone(observations: Observations) -> bool:
    """Return whether a broker that a fault had struck went on without its peers, as after a long freeze."""
    victims: set[str] = set()
    for event in observations.own_events:
        if event.kind == EventKind.FAULT_INJECTED:
            victims = _Injection.of(event).victims
        elif event.kind == EventKind.PEER and event.text == "down" and event.subject.partition("/")[0] in victims:
            return True
    return False


def has_struck_balancer(observations: Observations) -> bool:
    balancers = {event.data.get("member") for event in observations.events if event.kind == EventKind.VIP}
    injections = [_Injection.of(event) for event in observations.own_events if event.kind == EventKind.FAULT_INJECTED]
    return any(balancers & injection.victims for injection in injections)


def has_split_only_the_vip(observations: Observations) -> bool:
    """Return whether two balancers held the VIP at once for want of adverts, while no proxy was disturbed."""
    kinds = list_fault_kinds(observations)
    if not kinds or not kinds.issubset((FaultKind.VRRP, FaultKind.KEEPALIVED)):
        return False
    if any(event.kind == EventKind.BACKEND for event in observations.own_events):
        return False
    stack = _Stack(observations)
    for event in observations.events:
        stack.apply(event)
        if event.at >= observations.began and len(stack.holders) > 1:
            return True
    return False


def _replay(observations: Observations) -> Iterator[BrokenLink]:
    stack = _Stack(observations)
    ongoing: dict[tuple[FailureMode, str], BrokenLink] = {}
    for event, following in pairwise(observations.events):
        stack.apply(event)
        if event.at < observations.began:
            continue
        current = {}
        for failure in stack.list_failures():
            # Who takes part can change during an outage: a victim that has recovered may refuse the VIP too.
            key = (failure.mode, failure.subject)
            earlier = ongoing.get(key, failure)
            best = earlier if earlier.reason or not failure.reason else failure
            current[key] = replace(best, seconds=(earlier.seconds or 0.0) + following.at - event.at)
        yield from (period for key, period in ongoing.items() if key not in current)
        ongoing = current
    yield from ongoing.values()


def _list_leaderless_periods(observations: Observations) -> Iterator[BrokenLink]:
    """Yield the queues that the experiment found without a leader, for as long as their broker was down."""
    events = observations.own_events
    for fault in find_fault_intervals(events, observations.began, events[-1].at if events else 0.0):
        for event in events:
            is_own = event.subject == observations.experiment and fault.injected <= event.at <= fault.healed
            if is_own and (queues := cast("Sequence[str]", event.data.get("leaderless", ()))):
                yield BrokenLink(FailureMode.LEADER_MISSING, subject=queues[0], seconds=fault.gone - fault.injected)
