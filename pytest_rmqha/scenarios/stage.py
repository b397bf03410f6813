"""The stage: a scenario's access to the session's stack for the duration of its lease.

Scenarios take turns on one stack; a turn is a *lease*. Through its ``Stage``, a scenario declares queues, starts
workloads, injects faults and says what damage it expects. When the lease ends, the harness heals the faults, makes the
safety checks, and reads ``stage.lease`` to decide whether the stack must be rebuilt.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import Event, EventKind, Timeline
from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord
from pytest_rmqha.checkers.availability.vip import interruptions, stretches
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.model.protocols import ClientWire, ServiceManager
from pytest_rmqha.model.queues.queue import LossyQueues, RecoveryPoint
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Services
from pytest_rmqha.scenarios import clients
from pytest_rmqha.scenarios import queues as scenario_queues
from pytest_rmqha.scenarios.at_risk import record_at_risk
from pytest_rmqha.scenarios.backlog import LeaderBacklog
from pytest_rmqha.scenarios.checks import Diagnoser, make_diagnoser
from pytest_rmqha.scenarios.lease_state import LeaseState
from pytest_rmqha.scenarios.leased_stack import Guard, LeasedStack, require_disposable
from pytest_rmqha.scenarios.oracle import Oracle
from pytest_rmqha.scenarios.ordinary_clients import OrdinaryClients
from pytest_rmqha.scenarios.sharing import FaultSharing
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.links import Links
from pytest_rmqha.stack.vip import Vip
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.load import LoadRun
from pytest_rmqha.workload.session_wire import SessionWire
from pytest_rmqha.workload.workload import Workload

LOAD_USER = clients.LOAD_USER


class RunningApplication(Protocol):
    """What a lease needs from an instance of the user's application. Both fields are set by its check of messages."""

    history: History | None
    loss: Verdict | None

    def remove(self) -> None: ...


@dataclass
class Stage(Oracle):
    """The stack as one scenario sees it."""

    name: str
    stack: LeasedStack
    cluster: Cluster
    chaos: Chaos
    started: float
    lease: LeaseState = field(default_factory=LeaseState)
    workloads: list[Workload] = field(default_factory=list)
    demonstrates: bool = True
    """Whether demonstrations of unsafe settings run. They do only on the reference configuration."""
    lossy_queues: tuple[LossyQueues, ...] = ()
    objectives: Objectives = field(default_factory=Objectives)
    stated_limits: Mapping[str, float] = field(default_factory=dict)
    """The seconds that the marker ``rmq_slo`` has set."""
    application_file: Path | None = None
    applications: list[RunningApplication] = field(default_factory=list)
    rollout: object = None
    """The control of a rollout or an upgrade. Only its feature knows its type."""
    clean_up: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    """These callbacks run when the lease ends, after the faults have been healed."""
    load: LoadRun | None = None
    """The agreement's load, if it runs beside this experiment."""
    may_mirror: bool = True
    """If false, the stack's policies mirror nothing, and ``series.has_mirrors`` is false for every release series."""
    recovery_points: tuple[RecoveryPoint, ...] = ()
    sharing: FaultSharing = field(default_factory=FaultSharing)
    """Through this, an experiment offers its fault to the companion that it has declared."""
    is_companion: bool = False
    """Whether it observes another experiment's fault. It then has its own clients, and answers only for its queues."""
    ordinary_clients: OrdinaryClients | None = None
    """The clients without timers that can witness the faults. The marker ``rmq_ordinary_clients`` turns them on."""
    agreed_load: Load | None = None
    """The load that the agreement states, whether or not it runs beside this experiment."""

    def __repr__(self) -> str:
        return f"<Stage {self.name}>"

    @property
    def wire(self) -> ClientWire | None:
        """Return the connection to this scenario's clients, or None if the stack never became healthy."""
        if self.stack.wire is not None and self.is_companion:
            return SessionWire(self.stack.wire, "companion")
        return self.stack.wire

    @property
    def budget(self) -> Budgets:
        return Budgets(self.stated_limits, self.objectives)

    @property
    def diagnose(self) -> Diagnoser:
        return make_diagnoser(self.stack)

    @property
    def faults(self) -> Sequence[Fault]:
        return self.chaos.confirmed

    def expect_loss(self, *streams: str, reason: str) -> None:
        """Declare that the scenario loses confirmed messages of these streams on purpose. Names may contain ``*``."""
        self.lease.expected_losses.update(dict.fromkeys(streams, reason))
        self.timeline.add(EventKind.NOTE, self.name, f"loss is expected in {', '.join(streams)}: {reason}")

    def expect_two_holders(self, during: Fault) -> Fault:
        """Declare that this fault puts the VIP on two hosts, from its injection until it is healed. Return it."""
        self.lease.expected_splits.append(during.title)
        return during

    def allow_logs(self, *lines: AllowedLog) -> None:
        """Declare that the scenario causes these log lines on purpose."""
        self.lease.allowed_logs += lines

    def tolerate_stopped_mirrors(self) -> None:
        """Declare that the fault can stop a mirrored queue under any configuration.

        If the stack mirrors queues, a classic queue that does not recover then causes a rebuild instead of a failure.
        """
        self.lease.judges_classic_queues = not self.series.has_mirrors

    def begin_disturbance(self) -> None:
        """Declare that a change under test begins which is not a fault. The experiment is never repeated after it."""
        self.lease.is_disturbed = True
        self.timeline.add(EventKind.NOTE, self.name, "a change under test begins", begins_disturbance=True)

    def request_rebuild(self) -> None:
        """Have the stack rebuilt after this scenario, even if it is healthy then."""
        self.lease.is_rebuild_requested = True

    def cancel_rebuild(self) -> None:
        """Withdraw ``request_rebuild``. An unhealthy stack is rebuilt all the same."""
        self.lease.is_rebuild_requested = False

    def discard_stack(self) -> None:
        """Declare that the scenario damages the copy for good. It is rebuilt, and not expected to recover."""
        require_disposable(self.stack.disposable)
        self.request_rebuild()
        self.lease.is_discarded = True

    def report_no_recovery(self) -> None:
        """Tell the lease that the scenario has waited in vain for the stack to recover. The stack is not reused."""
        self.chaos.stayed_down = True

    def abandon_stack(self) -> None:
        """Report no recovery and mark the scenario as aborted, so that the lease does not wait for the stack again."""
        self.report_no_recovery()
        self.lease.is_broken_off = True

    @property
    def balancers(self) -> tuple[Balancer, ...]:
        """Return the balancers that run HAProxy. There may be none; see ``rmq_requires('haproxy')``."""
        return self.stack.balancers

    @property
    def entry_proxies(self) -> tuple[Balancer, ...]:
        """Return all proxies. One that does not run HAProxy can only be killed, started and dialled."""
        return self.stack.entry_proxies

    @property
    def entry_addresses(self) -> tuple[str, ...]:
        """Return the addresses of the entry point: the VIP, or else the proxies, or else the brokers."""
        if self.stack.vip is not None:
            return (self.stack.vip.address,)
        return tuple(member.address for member in self.entry_proxies or self.cluster.nodes)

    @property
    def other_vips(self) -> tuple[Vip, ...]:
        """Return the VIPs that the balancers manage besides RabbitMQ's. Each must have exactly one holder."""
        return self.stack.other_vips

    @property
    def has_vip(self) -> bool:
        return self.stack.vip is not None

    @property
    def vip(self) -> Vip:
        if self.stack.vip is None:
            raise HarnessError("this topology has no VIP; mark the scenario with rmq_requires('vip')")
        return self.stack.vip

    @property
    def is_disposable(self) -> bool:
        """Return whether the stack is a copy on a network of its own, in which a scenario may change anything."""
        return self.stack.guard is None

    @property
    def guard(self) -> Guard:
        """The safety rules of the servers, which say why a fault would be withheld. A copy has none."""
        guard = self.stack.guard
        if guard is None:
            raise HarnessError("a copy has no service manager; mark the scenario with rmq_requires('servers')")
        return guard

    @property
    def manager(self) -> ServiceManager:
        return self.guard.manager

    @property
    def links(self) -> Links:
        if self.stack.links is None:
            raise HarnessError(
                "this topology has no links between brokers; mark the scenario with rmq_requires('links')"
            )
        return self.stack.links

    @property
    def series(self) -> Series:
        """Return the RabbitMQ release series under test."""
        return self.stack.series if self.may_mirror else replace(self.stack.series, may_mirror=False)

    @property
    def timeline(self) -> Timeline:
        return self.stack.timeline

    @property
    def events(self) -> tuple[Event, ...]:
        return tuple(self.timeline.between(self.started, clock.now()))

    @property
    def services(self) -> Services:
        return self.cluster.nodes[0].services

    def workload(self, *queues: str, host: str | None = None, **options: Any) -> Workload:
        """Return a workload on declared queues that connects through the entry point, or directly to ``host``.

        The clients try its addresses in turn. If AMQP is not behind a proxy, these are the brokers'.
        """
        if self.wire is None:
            raise HarnessError("the load client is not connected: the stack never became healthy")
        # Through these, the workload asks the cluster about its queues. The options can replace them.
        probes: dict[str, Any] = {
            "pending": lambda more=(): scenario_queues.count_pending(self.cluster, queues, more),
            "holds": self.cluster.holds_messages,
            "broker": lambda: self.cluster.any_answering().address,
            "note_changes": lambda: self.stack.note_changes(self.started, self.cluster.vhost),
        }
        access = clients.build_access(self.stack, self.cluster, host)
        workload = Workload(self.wire, self.timeline, access, queues, **(probes | options))
        self.workloads.append(workload)
        proxies = [proxy.service for proxy in self.entry_proxies]
        self.chaos.on_strike.append(partial(record_at_risk, workload, self.cluster, proxies))
        if self.ordinary_clients and self.ordinary_clients.are_waiting:
            is_disturbed = bool(self.chaos.active)
            leader = None if is_disturbed else self._find_first_leader(queues)
            self.ordinary_clients.start(self.objectives, leader, is_disturbed=is_disturbed)
        return workload

    def _find_first_leader(self, queues: Sequence[str]) -> Node | None:
        """Return the leader of the first of these queues, if it has been declared."""
        try:
            return self.cluster.leader_of(queues[0]) if queues else None
        except (KeyError, ToolFailed):
            return None

    def aim_ordinary_clients(self, victim: Node) -> None:
        """Let this broker lead the ordinary clients' queue. By default, the leader of the workload's first one does."""
        if self.ordinary_clients:
            self.ordinary_clients.move_leader(victim)

    def connect_ordinary_publisher(self, node: Node) -> None:
        """Let a further ordinary publisher open its channel directly on this broker, if ordinary clients run."""
        if self.ordinary_clients:
            self.ordinary_clients.add_direct_publisher(node)

    def await_ordinary_publisher(self) -> None:
        """Wait until that publisher is served, or is known to hang. The lease judges which."""
        if self.ordinary_clients:
            self.ordinary_clients.await_direct_publisher()

    def collect_ordinary_clients(self, *, has_recovered: bool = True) -> OrdinaryRecord | None:
        """End the ordinary clients after the last fault, and return their record. The lease does so at the latest."""
        if self.ordinary_clients is None:
            return None
        return self.ordinary_clients.collect(self.events, self.chaos.confirmed, has_recovered=has_recovered)

    def workload_led_by(self, home: Node, quorum_home: Node | None = None, **options: Any) -> Workload:
        """Return the standard workload: a replicated queue and a quorum queue, by default both led by ``home``."""
        replicated = self.replicated("ha.load", home=home)
        quorum = self.quorum("quorum.load", home=quorum_home or home)
        return self.workload(replicated, quorum, **options)

    def add_backlog(self, workload: Workload, victim: Node, *queues: str, keeper: Node | None = None) -> LeaderBacklog:
        """Give queues that the victim leads a backlog and unsettled messages, for as long as the workload runs.

        Without ``queues``, a quorum queue is declared, and a mirrored one if the stack mirrors any. The ``keeper`` is
        a broker that outlasts the victim.
        """
        if not queues:
            mirrored = [self.mirrored("ha.backlog", home=victim)] if self.series.has_mirrors else []
            queues = (*mirrored, self.quorum("quorum.backlog", home=victim))
        backlog = LeaderBacklog(workload, queues, victim, keeper or self.cluster.others(victim)[0])
        workload.additions.append(backlog.at_risk)
        return backlog

    def fill_queues(self, workload: Workload, queues: Sequence[str], count: int) -> dict[str, int]:
        """Publish ``count`` persistent messages to each queue, as a stream of its name. Return the confirm counts."""
        return scenario_queues.fill(self.cluster, workload, queues, count)

    def place_publishers(
        self, workload: Workload, queue: str, node: Node, *, patience: float | None = None
    ) -> tuple[str, ...]:
        """Open publishers through the entry point until some are routed to ``node``. Return those, or () if none is.

        ``patience`` is their confirm timeout in seconds (None: the client's default).
        """
        return clients.place_publishers(self.cluster, workload, queue, node, patience)

    def sample_clients(self, *, down: Sequence[Node] = (), within: Budget | float = seconds(5)) -> Counter[Node]:
        """Count by broker where a few new clients of the entry point land. A running workload is not disturbed."""
        if self.stack.wire is None:
            raise HarnessError("the load client is not connected: the stack never became healthy")
        access = clients.build_access(self.stack, self.cluster, None)
        workload = Workload(SessionWire(self.stack.wire, "sample"), self.timeline, access, ())
        return clients.sample_clients(self.cluster, workload, clients.choose_sample_size(self.stack), down, within)

    def find_serving_brokers(self) -> tuple[Node, ...]:
        """Return the brokers that new clients reach now. With ``backup`` servers or ``balance source``, that is one."""
        return clients.select_serving(self.cluster, self.sample_clients())

    def choose_broker_with_clients(self, preferred: Node) -> Node:
        """Return the victim of a fault against clients: ``preferred`` if clients reach it, or else one that they do."""
        serving = self.find_serving_brokers()
        return preferred if preferred in serving else serving[-1]

    def find_serving_balancers(self) -> tuple[Balancer, ...]:
        """Return the HAProxy balancers that clients reach: the VIP's holders, or all of them if there is no VIP."""
        return self.stack.vip.holders() if self.stack.vip else self.balancers

    def find_vip_holder(self) -> str:
        """Return the name of the VIP's holder, or "" if there is no VIP."""
        return str(self.stack.vip.holder()) if self.stack.vip else ""

    def count_vip_moves(self) -> int:
        """Return how often the VIP was interrupted during the scenario, or 0 if there is no VIP."""
        if self.stack.vip is None:
            return 0
        holders_over_time = stretches(self.timeline.events, self.stack.vip.address, (self.started, clock.now()))
        return interruptions(holders_over_time)

    def mirrored(self, name: str, *, home: Node | None = None, copies: int | None = None, **policy: Any) -> str:
        """Declare a durable queue, mirrored to every node, with automatic sync and ``when-synced`` promotion."""
        return scenario_queues.declare_mirrored(self.cluster, name, home, copies, policy)

    def replicated(self, name: str, *, home: Node | None = None) -> str:
        """Declare a queue with a replica on every node: mirrored if the stack mirrors queues, else quorum."""
        return self.mirrored(name, home=home) if self.series.has_mirrors else self.quorum(name, home=home)

    def quorum(self, name: str, *, home: Node | None = None) -> str:
        """Declare a quorum queue with a member on every node."""
        return scenario_queues.declare_quorum(self.cluster, name, home)

    def name_through_the_vip(self) -> str:
        """Return the cluster name as reported by the management API at the entry point's first address."""
        return str(self.stack.entry_api().get("cluster-name")["name"])

    @property
    def histories(self) -> tuple[History, ...]:
        """Return the histories of the finished workloads, in order of creation."""
        histories = [workload._history for workload in self.workloads]
        histories += [application.history for application in self.applications]
        return tuple(history for history in histories if history is not None)

    @property
    def history(self) -> History | None:
        """Return the history of the last finished workload."""
        histories = self.histories
        return histories[-1] if histories else None
