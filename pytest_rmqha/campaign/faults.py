"""Turns the steps of a schedule into faults that may overlap.

The probes of a single fault ask the rest of the stack, which a second fault can silence. Here a probe examines only the
fault's own target, and a fault is gone as soon as it is undone. Recovery is judged after the last step.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.campaign.impairments import Demand, Impairment, LinkImpairments
from pytest_rmqha.campaign.schedule import Layer, Repertoire, Step
from pytest_rmqha.faults import disk as disk_faults
from pytest_rmqha.faults import node as broker_faults
from pytest_rmqha.faults import vip as balancer_faults
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import epmd_answers
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.links import Link


class _LinkFault(NamedTuple):
    """The state that a fault demands of its links, and its title, with a ``{}`` for each broker."""

    state: Impairment
    title: str


LINK_FAULTS: Mapping[str, _LinkFault] = {
    "isolate": _LinkFault(Impairment.CLOSED, "{} cleanly cut off from its peers"),
    "isolate-silently": _LinkFault(Impairment.SILENT, "{} silently cut off from its peers"),
    "slow": _LinkFault(Impairment.SLOW, "links of {} slowed"),
    "cut": _LinkFault(Impairment.CLOSED, "link {}–{} cleanly cut"),
    "cut-silently": _LinkFault(Impairment.SILENT, "link {}–{} silently cut"),
}
PROBE_TIMEOUT = 0.3
"""Seconds to wait for an answer. A slowed link does not answer in this time."""


def _restart_afterwards(fault: Fault, node: Node) -> Fault:
    """Heal as an operator must: after ENOSPC, a broker may keep running with its replicas stopped."""

    def heal() -> None:
        fault.heal()
        node.kill()
        await_match(node.state, lambda state: state == ServiceState.STOPPED, what=f"{node} to exit", within=seconds(20))
        node.start()

    return replace(fault, heal=heal)


class StepFaults:
    """The faults of one episode. Roles are resolved once, before the first step, while the stack can still be asked."""

    def __init__(self, stage: Stage, brokers: Mapping[str, Node], balancers: Mapping[str, Balancer]) -> None:
        self.stage = stage
        self.brokers = brokers  # by role, such as "leader"
        self.balancers = balancers  # by role, such as "vip-holder"
        self._impairments = LinkImpairments(stage)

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
        return self._build_for_links(step, nodes)

    def is_masked(self, step: Step) -> bool:
        """Return whether the step would change nothing now, because its links are at least as impaired already."""
        if step.fault not in LINK_FAULTS:
            return False
        state = LINK_FAULTS[step.fault].state
        return all(self._impairments.get_demanded_state(link) >= state for link in self._list_links(step))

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
                fault = replace(broker_faults.stopped(cluster, node), in_effect=make_exit_probe(PortState.REFUSED))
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
            # Whether clients are served again is judged only after the last step.
            return balancer_faults.proxy_killed(balancer, served=lambda: True)

        builders = {
            "kill-haproxy": (balancer_faults.haproxy_killed, "haproxy"),
            "freeze-haproxy": (balancer_faults.haproxy_frozen, "haproxy"),
            "stop-keepalived": (balancer_faults.keepalived_stopped, "keepalived"),
        }
        build, program = builders[name]
        return replace(build(balancer, self.stage.vip), is_gone=lambda: balancer.runs(program))

    def _build_for_links(self, step: Step, nodes: Sequence[Node]) -> Fault:
        link_fault = LINK_FAULTS[step.fault]
        demand = Demand(link_fault.state, self._list_links(step))
        return Fault(
            link_fault.title.format(*nodes),
            inject=lambda: self._impairments.impose(demand),
            heal=lambda: self._impairments.withdraw(demand),
            in_effect=lambda: self._is_in_effect(demand),
            is_gone=lambda: self._is_gone(demand),
            targets=tuple(node.service for node in nodes),
        )

    def _is_in_effect(self, demand: Demand) -> bool:
        if not self._impairments.is_imposed(demand):
            return False
        with ThreadPoolExecutor(max_workers=len(demand.links)) as pool:
            return all(pool.map(_is_impaired, demand.links))

    def _is_gone(self, demand: Demand) -> bool:
        """Return whether the links are clear, apart from those that another fault still impairs."""
        for link in demand.links:
            should_be_clear = self._impairments.get_demanded_state(link) == Impairment.CLEAR
            if should_be_clear and not link.is_clear():
                return False
        return True


def _is_impaired(link: Link) -> bool:
    # A dead peer does not answer either, so the link's proxies must confirm their state as well.
    return not link.is_clear() and not epmd_answers(link, PROBE_TIMEOUT)
