"""What a scenario plays with: the stage, which is the session's one stack for as long as the scenario has it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.logs import AllowedLog
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.expectations.line import QUORUM_MEMBERS, Line
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.links import Detour, Links
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.outside import BrokerApi, ClientWire, Filter
from pytest_rmqha.queues.queue import LossyQueues
from pytest_rmqha.steady import SteadyState
from pytest_rmqha.timeline import Event, Timeline
from pytest_rmqha.topology import Services
from pytest_rmqha.vip import Vip
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Access, Workload

LOAD_USER = "rmqha-load"


class LeasedStack(Protocol):
    """What a lease needs of the stack. ``leases`` counts them; ``worn``: one was left not whole, nothing heals it any more."""

    cluster: Cluster
    balancers: tuple[Balancer, ...]
    vip: Vip | None
    other_vips: tuple[Vip, ...]
    links: Links | None
    steady: SteadyState
    timeline: Timeline
    leases: int
    worn: bool

    @property
    def line(self) -> Line: ...
    @property
    def upgrade_line(self) -> Line | None: ...
    @property
    def wire(self) -> ClientWire | None: ...
    @property
    def front(self) -> str: ...
    @property
    def load_password(self) -> str: ...
    def api_at(self, address: str) -> BrokerApi: ...
    def filter_on(self, service: str) -> Filter: ...
    def upgrade(self, service: str) -> None: ...
    def suspects(self, measures: Iterable[str]) -> list[Location]: ...
    def diagnose(self, measures: Iterable[str], hosts: Iterable[str] = (), since: float = 0.0) -> Diagnosis: ...
    def blind_watches(self) -> tuple[str, ...]: ...
    def detour(self, source: str, target: str) -> Detour: ...
    def unexpected_logs(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]: ...
    def diagnoses(self, since: float, until: float | None = None) -> tuple[str, ...]: ...
    def note_changes(self, since: float, vhost: str) -> None: ...
    def dump(self, name: str, error: str) -> None: ...


@dataclass
class Stage:
    """What one scenario plays with. ``allowed_logs``: lines in a member's log that it causes on purpose.

    ``is_broken_off``: it ended in the middle. What it made is then left as it happened to be. ``is_used_up``: the stack is no longer
    what the next scenario expects, whole or not, and is built anew for it. ``demonstrates``: whether anybody asks what an unsafe
    thing costs; nobody does on a configuration that is not the reference.
    """

    name: str
    stack: LeasedStack
    cluster: Cluster
    chaos: Chaos
    started: float
    allowed_logs: tuple[AllowedLog, ...] = ()
    workloads: list[Workload] = field(default_factory=list)
    is_broken_off: bool = False
    is_used_up: bool = False
    demonstrates: bool = True
    lossy_queues: tuple[LossyQueues, ...] = ()
    judges_classic_queues: bool = True
    """If not, a classic queue that does not recover makes the next scenario rebuild the stack, and fails nothing."""
    overload: str = ""
    """Set when the scenario has ended: why this machine was too slow for its time limits to count."""

    @property
    def balancers(self) -> tuple[Balancer, ...]:
        return self.stack.balancers

    @property
    def other_vips(self) -> tuple[Vip, ...]:
        """What the balancers move beside the VIP of RabbitMQ; whatever it serves, it has one holder."""
        return self.stack.other_vips

    @property
    def vip(self) -> Vip:
        if self.stack.vip is None:
            raise HarnessError("this topology has no VIP; mark the scenario with rmq_requires('vip')")
        return self.stack.vip

    @property
    def links(self) -> Links:
        if self.stack.links is None:
            raise HarnessError("this topology has no links; mark the scenario with rmq_requires('links')")
        return self.stack.links

    @property
    def line(self) -> Line:
        """What is true of the RabbitMQ line under test."""
        return self.stack.line

    @property
    def timeline(self) -> Timeline:
        return self.stack.timeline

    @property
    def upgrade_line(self) -> Line:
        """What the run was told to upgrade to."""
        if self.stack.upgrade_line is None:
            raise HarnessError("nobody said what to upgrade to; mark the scenario with rmq_requires('upgrade')")
        return self.stack.upgrade_line

    def upgrade(self, node: Node) -> None:
        """A stopped broker gets the version that the run was told to upgrade to, beside its data; it is not started."""
        self.is_used_up = True
        self.stack.upgrade(node.service)

    @property
    def events(self) -> tuple[Event, ...]:
        """What happened since the scenario began."""
        return tuple(self.timeline.between(self.started, clock.now()))

    @property
    def services(self) -> Services:
        """Where clients find AMQP and the management."""
        return self.cluster.nodes[0].services

    def workload(self, *queues: str, host: str | None = None, **options: Any) -> Workload:
        """A load on declared queues, through the VIP unless ``host`` pins it to a broker's own address.

        Where AMQP is not behind the VIP, its clients know the brokers and try them in turn.
        """
        if self.stack.wire is None:
            raise HarnessError("the load client is not connected: the stack never came up whole")
        direct = self.services.amqp
        way = direct if host and host != self.stack.front else self.services.front
        access = Access(
            host or self.stack.front,
            LOAD_USER,
            self.stack.load_password,
            self.cluster.vhost,
            way.port,
            tls=way.tls,
            direct=direct,
        )

        def pending(more: Sequence[str] = ()) -> int:
            """Messages in the workload's queues and in ``more``, unacknowledged ones included. A queue that can't be asked
            counts as one, but one of ``more`` that is not there holds nothing.
            """
            total = 0
            for queue in dict.fromkeys((*queues, *more)):
                try:
                    waiting = self.cluster.replicas(queue).messages
                    total += 1 if waiting is None else waiting
                except HarnessError:
                    total += 1
                except KeyError:
                    total += queue in queues
            return total

        holds = self.cluster.holds_messages
        more = {"pending": pending, "holds": holds, "broker": lambda: self.cluster.any_answering().address}
        workload = Workload(self.stack.wire, self.timeline, access, queues, **{**more, **options})
        self.workloads.append(workload)
        return workload

    def mirrored(self, name: str, *, home: Node | None = None, copies: int | None = None, **policy: Any) -> str:
        """A durable queue with a mirror on every node, synchronised by itself and promoted only when in sync."""
        definition: dict[str, Any] = {
            "ha_mode": "all",
            "ha_sync_mode": "automatic",
            "ha_promote_on_failure": "when-synced",
            "ha_promote_on_shutdown": "when-synced",
            **policy,
        }
        self.cluster.policy(f"for-{name}", f"^{re.escape(name)}$", **definition)
        self.cluster.declare(name, home=home)
        wanted = copies or (
            len(self.cluster.nodes) if definition["ha_mode"] == "all" else int(definition.get("ha_params", 1))
        )
        self.cluster.await_synced(name, copies=wanted)
        return name

    def replicated(self, name: str, *, home: Node | None = None) -> str:
        """A queue with a copy on every broker, as this line has them: mirrored where there is mirroring, else a quorum queue."""
        return self.mirrored(name, home=home) if self.line.has_mirrors else self.quorum(name, home=home)

    def quorum(self, name: str, *, home: Node | None = None) -> str:
        """A quorum queue with a member on every node."""
        brokers = len(self.cluster.nodes)
        more: dict[str, Any] = {"x_quorum_initial_group_size": brokers} if brokers > QUORUM_MEMBERS else {}
        self.cluster.declare(name, home=home, x_queue_type="quorum", **more)
        self.cluster.await_synced(name, copies=brokers)
        return name

    def detour_to_the_vip(self) -> Detour:
        """The way of the load client to the VIP's AMQP port, to be put in with ``faults.detour.detoured``."""
        way = self.services.amqp_at_vip
        if way is None or way.tls:
            raise NoVerdict("AMQP in the clear is not behind the VIP: whether a link proxy passes it on can't be seen")
        return self.stack.detour("rmqha-client", f"{self.vip.address}:{way.port}")

    def detour_between(self, balancer: Balancer, broker: Node) -> Detour:
        """The way of a balancer to a broker's AMQP port. NoVerdict if a check would not notice a proxy without a broker."""
        place = f"{broker.address}:{broker.services.amqp.port}"
        checks, servers = balancer.page.checks(), balancer.servers_of(broker, broker.services.amqp.port)
        if not servers:
            raise NoVerdict(f"{balancer} has no server at {place}")
        if blind := [
            f"{s} by {checks.get(s) or 'nothing'}" for s in sorted(servers) if not checks.get(s, "").startswith("L7")
        ]:
            raise NoVerdict(
                f"{balancer} checks {', '.join(blind)}: an L4 check through a link proxy always succeeds, so it would show a "
                "dead broker as UP"
            )
        return self.stack.detour(balancer.service, place)

    def name_through_the_vip(self) -> str:
        """The cluster's name as the management API behind the VIP tells it."""
        return str(self.stack.api_at(self.vip.address).get("cluster-name")["name"])

    @property
    def histories(self) -> tuple[History, ...]:
        """Of every load that has ended, in the order in which they were made."""
        return tuple(w._history for w in self.workloads if w._history is not None)

    @property
    def history(self) -> History | None:
        """Of the last load."""
        return next(reversed(self.histories), None)
