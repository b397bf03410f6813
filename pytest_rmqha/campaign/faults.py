"""Turns the steps of a schedule into faults that may overlap.

The probes of a single fault ask the rest of the stack, which a second fault can silence. Here a probe examines only the
fault's own target, and a fault is gone as soon as it is undone. Recovery is judged after the last step.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.campaign.schedule import BALANCER, BROKER, PAIR, Repertoire, Step
from pytest_rmqha.cluster import Node
from pytest_rmqha.faults import disk as disk_faults
from pytest_rmqha.faults import node as broker_faults
from pytest_rmqha.faults import vip as balancer_faults
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import epmd_answers
from pytest_rmqha.lease import Stage
from pytest_rmqha.links import Link, apply_in_parallel
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.waiting import await_match, seconds

CLEAR, SLOW, SILENT, CLOSED = range(4)
"""The states of a link. Where faults share one, the most severe applies."""
LINK_FAULTS: Mapping[str, tuple[int, str]] = {
    "isolate": (CLOSED, "{} cleanly cut off from its peers"),
    "isolate-silently": (SILENT, "{} silently cut off from its peers"),
    "slow": (SLOW, "links of {} slowed"),
    "cut": (CLOSED, "link {}–{} cleanly cut"),
    "cut-silently": (SILENT, "link {}–{} silently cut"),
}
LATENCY, PROBE_TIMEOUT = 200, 0.3  # milliseconds each way, and seconds: a slowed link does not answer in time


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
    _demands: dict[object, tuple[int, Sequence[Link]]] = field(default_factory=dict)
    _states: dict[Link, int] = field(default_factory=dict)

    @classmethod
    def resolve(cls, stage: Stage, repertoire: Repertoire, leader: Node) -> StepFaults:
        holder = stage.stack.vip.holder().service if stage.stack.vip else ""
        proxies = sorted(stage.entry_proxies, key=lambda proxy: proxy.service != holder)
        brokers = dict(zip(repertoire.brokers, (leader, *stage.cluster.others(leader)), strict=True))
        return cls(stage, brokers, dict(zip(repertoire.balancers, proxies, strict=False)))

    def describe_roles(self) -> str:
        return ", ".join(f"{role} {member}" for role, member in (*self.brokers.items(), *self.balancers.items()))

    def build(self, step: Step) -> Fault:
        if step.type.hits == BALANCER:
            return self._build_for_balancer(step.fault, self.balancers[step.targets[0]])
        nodes = [self.brokers[role] for role in step.targets]
        if step.type.hits == BROKER:
            return self._build_for_broker(step, nodes[0])
        return self._build_for_links(*LINK_FAULTS[step.fault], nodes, self._list_links(step))

    def is_masked(self, step: Step) -> bool:
        """Return whether the step would change nothing now, because its links are at least as impaired already."""
        if step.fault not in LINK_FAULTS:
            return False
        return all(self._get_demand(link) >= LINK_FAULTS[step.fault][0] for link in self._list_links(step))

    def _list_links(self, step: Step) -> tuple[Link, ...]:
        nodes = [self.brokers[role] for role in step.targets]
        return self.stage.links.between(*nodes) if step.type.hits == PAIR else self.stage.links.around(nodes[0])

    def _build_for_broker(self, step: Step, node: Node) -> Fault:
        def has_exited(host: str) -> Callable[[], bool]:
            return lambda: node.state() == ServiceState.STOPPED and node.dialled() in (host, "unknown")

        cluster = self.stage.cluster
        faults: Mapping[str, Callable[[], Fault]] = {
            "kill": lambda: replace(broker_faults.killed(cluster, node), in_effect=has_exited("refused")),
            "kill-host": lambda: replace(broker_faults.host_killed(cluster, node), in_effect=has_exited("silent")),
            # A broker that cannot reach its peers may hang in its shutdown. A service manager then kills it too.
            "stop": lambda: replace(
                broker_faults.stopped(cluster, node), inject=node.stop, in_effect=has_exited("refused")
            ),
            "freeze": lambda: broker_faults.frozen(cluster, node),
            "power-cut": lambda: disk_faults.power_cut(cluster, node),
            "fill-disk": lambda: _restart_afterwards(disk_faults.disk_filled(node), node),
            "stall-disk": lambda: disk_faults.disk_stalled(cluster, node, duration=step.seconds),
        }
        fault = faults[step.fault]()
        return replace(fault, is_gone=fault.undone)

    def _build_for_balancer(self, name: str, balancer: Balancer) -> Fault:
        if name == "kill-balancer":
            return balancer_faults.proxy_killed(balancer, lambda: True)
        build, program = {
            "kill-haproxy": (balancer_faults.haproxy_killed, "haproxy"),
            "freeze-haproxy": (balancer_faults.haproxy_frozen, "haproxy"),
            "stop-keepalived": (balancer_faults.keepalived_stopped, "keepalived"),
        }[name]
        return replace(build(balancer, self.stage.vip), is_gone=lambda: balancer.runs(program))

    def _build_for_links(self, state: int, title: str, nodes: Sequence[Node], links: Sequence[Link]) -> Fault:
        key = object()

        def inject() -> None:
            self._demands[key] = state, links
            self._apply(links)

        def heal() -> None:
            self._demands.pop(key, None)
            self._apply(links)

        def in_effect() -> bool:
            """A dead peer does not answer either, so the proxies must confirm their state as well."""
            with ThreadPoolExecutor(max_workers=len(links)) as pool:
                is_open = pool.map(lambda link: link.is_clear() or epmd_answers(link, PROBE_TIMEOUT), links)
                return not any(is_open)

        return Fault(
            title.format(*nodes),
            inject,
            heal,
            in_effect=lambda: key in self._demands and in_effect(),
            is_gone=lambda: all(link.is_clear() for link in links if self._get_demand(link) == CLEAR),
            targets=tuple(node.service for node in nodes),
        )

    def _get_demand(self, link: Link) -> int:
        return max((state for state, links in self._demands.values() if link in links), default=CLEAR)

    def _apply(self, links: Sequence[Link]) -> None:
        """Bring the links to the state that the active faults demand."""
        changes = {link: state for link in links if (state := self._get_demand(link)) != self._states.get(link, CLEAR)}
        impaired = [link for link in changes if link in self._states]
        self._states |= dict.fromkeys(changes, -1)  # unknown, so that a heal after an error restores them
        apply_in_parallel(impaired, Link.restore)
        apply_in_parallel((link for link in changes if changes[link] == SLOW), lambda link: link.delay(LATENCY))
        apply_in_parallel((link for link in changes if changes[link] == SILENT), Link.swallow)
        if closed := tuple(link for link in changes if changes[link] == CLOSED):
            self.stage.links.close_at_once(closed)
        self._states = {link: state for link, state in (self._states | changes).items() if state != CLEAR}
