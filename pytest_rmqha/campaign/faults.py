"""Turns the steps of a schedule into faults that may overlap.

The probes of a single fault ask the rest of the stack, which a second fault can silence. Here a probe examines only the
fault's own target, and a fault is gone as soon as it is undone. Recovery is judged after the last step.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import NamedTuple

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.campaign.schedule import Layer, Repertoire, Step
from pytest_rmqha.cluster import Node
from pytest_rmqha.dialling import PortState
from pytest_rmqha.faults import disk as disk_faults
from pytest_rmqha.faults import node as broker_faults
from pytest_rmqha.faults import vip as balancer_faults
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import epmd_answers
from pytest_rmqha.lease import Stage
from pytest_rmqha.links import Link, apply_in_parallel
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.waiting import await_match, seconds


class Impairment(IntEnum):
    """The state of a link, ordered by severity. Where faults share a link, the most severe applies."""

    UNKNOWN = -1  # a change has begun, but is not known to have finished
    CLEAR = 0
    SLOW = 1
    SILENT = 2
    CLOSED = 3


LINK_FAULTS: Mapping[str, tuple[Impairment, str]] = {
    "isolate": (Impairment.CLOSED, "{} cleanly cut off from its peers"),
    "isolate-silently": (Impairment.SILENT, "{} silently cut off from its peers"),
    "slow": (Impairment.SLOW, "links of {} slowed"),
    "cut": (Impairment.CLOSED, "link {}–{} cleanly cut"),
    "cut-silently": (Impairment.SILENT, "link {}–{} silently cut"),
}
"""The state that each fault demands of its links, and its title, with places for the brokers."""
LATENCY = 200
"""Milliseconds that a slowed link adds in each direction."""
PROBE_TIMEOUT = 0.3
"""Seconds to wait for an answer. A slowed link does not answer in this time."""


class _LinkDemand(NamedTuple):
    """The state that one fault in effect demands of its links."""

    state: Impairment
    links: Sequence[Link]


def _restart_afterwards(fault: Fault, node: Node) -> Fault:
    """Heal as an operator must: after ENOSPC, a broker may keep running with its replicas stopped."""

    def heal() -> None:
        fault.heal()
        node.kill()
        await_match(node.state, lambda state: state == ServiceState.STOPPED, what=f"{node} to exit", within=seconds(20))
        node.start()

    return replace(fault, heal=heal)


@dataclass
class StepFaults:
    """The faults of one episode. Roles are resolved once, before the first step, while the stack can still be asked."""

    stage: Stage
    brokers: Mapping[str, Node]
    balancers: Mapping[str, Balancer]
    _demands: dict[object, _LinkDemand] = field(default_factory=dict)
    _states: dict[Link, Impairment] = field(default_factory=dict)
    """The current state of each link that is not clear."""

    @classmethod
    def resolve(cls, stage: Stage, repertoire: Repertoire, leader: Node) -> StepFaults:
        """Assign the repertoire's roles to members, beginning with the queue's leader and the VIP's holder."""
        proxies = list(stage.entry_proxies)
        if stage.stack.vip:
            holder = stage.stack.vip.holder().service
            proxies.sort(key=lambda proxy: proxy.service != holder)  # moves the holder to the front
        brokers = dict(zip(repertoire.brokers, (leader, *stage.cluster.others(leader)), strict=True))
        balancers = dict(zip(repertoire.balancers, proxies, strict=False))
        return cls(stage, brokers, balancers)

    def describe_roles(self) -> str:
        return ", ".join(f"{role} {member}" for role, member in (*self.brokers.items(), *self.balancers.items()))

    def build(self, step: Step) -> Fault:
        if step.type.hits == Layer.BALANCER:
            return self._build_for_balancer(step.fault, self.balancers[step.targets[0]])
        nodes = [self.brokers[role] for role in step.targets]
        if step.type.hits == Layer.BROKER:
            return self._build_for_broker(step, nodes[0])
        state, title = LINK_FAULTS[step.fault]
        return self._build_for_links(state, title, nodes, self._list_links(step))

    def is_masked(self, step: Step) -> bool:
        """Return whether the step would change nothing now, because its links are at least as impaired already."""
        if step.fault not in LINK_FAULTS:
            return False
        state, _ = LINK_FAULTS[step.fault]
        return all(self._get_demand(link) >= state for link in self._list_links(step))

    def _list_links(self, step: Step) -> tuple[Link, ...]:
        nodes = [self.brokers[role] for role in step.targets]
        if step.type.hits == Layer.PAIR:
            return self.stage.links.between(*nodes)
        return self.stage.links.around(nodes[0])

    def _build_for_broker(self, step: Step, node: Node) -> Fault:
        def make_exit_probe(dial_result: PortState) -> Callable[[], bool]:
            return lambda: node.state() == ServiceState.STOPPED and node.dialled() in (dial_result, PortState.UNKNOWN)

        cluster = self.stage.cluster
        match step.fault:
            case "kill":
                fault = replace(broker_faults.killed(cluster, node), in_effect=make_exit_probe(PortState.REFUSED))
            case "kill-host":
                fault = replace(broker_faults.host_killed(cluster, node), in_effect=make_exit_probe(PortState.SILENT))
            case "stop":
                # A broker that cannot reach its peers may hang in its shutdown. A service manager then kills it too.
                clean_stop = broker_faults.stopped(cluster, node)
                fault = replace(clean_stop, inject=node.stop, in_effect=make_exit_probe(PortState.REFUSED))
            case "freeze":
                fault = broker_faults.frozen(cluster, node)
            case "power-cut":
                fault = disk_faults.power_cut(cluster, node)
            case "fill-disk":
                fault = _restart_afterwards(disk_faults.disk_filled(node), node)
            case "stall-disk":
                fault = disk_faults.disk_stalled(cluster, node, duration=step.seconds)
            case _:
                raise KeyError(step.fault)
        return replace(fault, is_gone=fault.undone)

    def _build_for_balancer(self, name: str, balancer: Balancer) -> Fault:
        if name == "kill-balancer":
            return balancer_faults.proxy_killed(balancer, lambda: True)

        builders = {
            "kill-haproxy": (balancer_faults.haproxy_killed, "haproxy"),
            "freeze-haproxy": (balancer_faults.haproxy_frozen, "haproxy"),
            "stop-keepalived": (balancer_faults.keepalived_stopped, "keepalived"),
        }
        build, program = builders[name]
        return replace(build(balancer, self.stage.vip), is_gone=lambda: balancer.runs(program))

    def _build_for_links(self, state: Impairment, title: str, nodes: Sequence[Node], links: Sequence[Link]) -> Fault:
        key = object()  # identifies this fault among those on the same links

        def inject() -> None:
            self._demands[key] = _LinkDemand(state, links)
            self._apply(links)

        def heal() -> None:
            self._demands.pop(key, None)
            self._apply(links)

        def in_effect() -> bool:
            if key not in self._demands:
                return False
            # A dead peer does not answer either, so the proxies must confirm their state as well.
            with ThreadPoolExecutor(max_workers=len(links)) as pool:
                is_open = pool.map(lambda link: link.is_clear() or epmd_answers(link, PROBE_TIMEOUT), links)
                return not any(is_open)

        def is_gone() -> bool:
            # A link that another fault still impairs does not count.
            return all(link.is_clear() for link in links if self._get_demand(link) == Impairment.CLEAR)

        return Fault(
            title.format(*nodes),
            inject,
            heal,
            in_effect=in_effect,
            is_gone=is_gone,
            targets=tuple(node.service for node in nodes),
        )

    def _get_demand(self, link: Link) -> Impairment:
        """Return the most severe state that a fault in effect demands of the link."""
        states = [demand.state for demand in self._demands.values() if link in demand.links]
        return max(states, default=Impairment.CLEAR)

    def _apply(self, links: Sequence[Link]) -> None:
        """Bring the links to the state that the active faults demand."""
        changes = {}
        for link in links:
            demand = self._get_demand(link)
            if demand != self._states.get(link, Impairment.CLEAR):
                changes[link] = demand

        def select(state: Impairment) -> tuple[Link, ...]:
            return tuple(link for link in changes if changes[link] == state)

        impaired = [link for link in changes if link in self._states]
        self._states |= dict.fromkeys(changes, Impairment.UNKNOWN)  # so that a heal after an error restores them
        apply_in_parallel(impaired, Link.restore)
        apply_in_parallel(select(Impairment.SLOW), lambda link: link.delay(LATENCY))
        apply_in_parallel(select(Impairment.SILENT), Link.swallow)
        if closed := select(Impairment.CLOSED):
            self.stage.links.close_at_once(closed)

        states = self._states | changes
        self._states = {link: state for link, state in states.items() if state != Impairment.CLEAR}
