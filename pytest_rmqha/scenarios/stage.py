"""The stage: a scenario's access to the session's stack for the duration of its lease.

Scenarios take turns on one stack; a turn is a *lease*. Through its ``Stage``, a scenario declares queues, starts
workloads, injects faults and says what damage it expects. When the lease ends, the harness heals the faults, makes the
safety checks, and reads the stage's flags to decide whether the stack must be rebuilt.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Protocol

from pytest_rmqha.base import clock
from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.location import Diagnosis, Location
from pytest_rmqha.base.timeline import Event, EventKind, Timeline
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.logs import AllowedLog
from pytest_rmqha.checkers.verdict import Verdict
from pytest_rmqha.checkers.vip import interruptions, stretches
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import HarnessError, NoVerdict, ToolFailed
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.expectations.series import QUORUM_MEMBERS, Series
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.model.protocols import BrokerApi, ClientWire, Filter, ServiceManager
from pytest_rmqha.model.queues.queue import LossyQueues, RecoveryPoint
from pytest_rmqha.model.topology import Services, Topology
from pytest_rmqha.scenarios.sharing import FaultSharing
from pytest_rmqha.stack.applications.application import Application, ApplicationContainers
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.links import Detour, Links
from pytest_rmqha.stack.member import ClientHost
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.stack.vip import Vip
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.load import LoadRun
from pytest_rmqha.workload.session_wire import SessionWire
from pytest_rmqha.workload.workload import Access, Workload

LOAD_USER = "rmqha-load"
MAX_PLACED = 20
"""The number of publishers after which ``place_publishers`` gives up."""
_ASSUMED_PENDING = 1
"""The message count of a queue that cannot be queried, so that it is never taken for empty."""


class DeclaredFiles(Protocol):
    """The part of the configuration that scenarios read."""

    @property
    def definitions(self) -> Sequence[ConfigFile]: ...


class Guard(Protocol):
    """Protects a stack that is not disposable. Its checks raise a HarnessError if it is unsafe to go on."""

    @property
    def manager(self) -> ServiceManager: ...
    def before_fault(self, fault: Fault, active: Sequence[Fault]) -> None: ...
    def after_scenario(self) -> None: ...
    def explain_refusal(self, fault: Fault) -> str:
        """Return why the fault would be withheld now, or ""."""


class LeasedStack(Protocol):
    """The part of the stack that a lease uses."""

    cluster: Cluster
    balancers: tuple[Balancer, ...]
    vip: Vip | None
    other_vips: tuple[Vip, ...]
    links: Links | None
    steady: SteadyState
    timeline: Timeline
    leases: int
    needs_rebuild: bool
    """Whether the stack is unhealthy and needs a rebuild."""
    topology: Topology
    config_files: Mapping[str, list[ConfigFile]]
    deleted_queues: set[tuple[str, str]]

    @property
    def guard(self) -> Guard | None:
        """Return the guard, or None if the stack is disposable."""

    @property
    def configuration(self) -> DeclaredFiles: ...
    @property
    def services(self) -> Services: ...
    @property
    def client(self) -> ClientHost: ...
    @property
    def clock(self) -> RemoteClock: ...
    @property
    def entry_proxies(self) -> tuple[Balancer, ...]: ...
    @property
    def series(self) -> Series:
        """Return the RabbitMQ release series."""

    @property
    def upgrade_series(self) -> Series | None: ...
    @property
    def wire(self) -> ClientWire | None:
        """Return the connection to the load client, or None if the stack never became healthy."""

    @property
    def front(self) -> str:
        """Return the addresses of the entry point, separated by commas."""

    @property
    def load_password(self) -> str: ...
    def read_state(self) -> Any: ...
    def api_at(self, address: str) -> BrokerApi: ...
    def entry_api(self) -> BrokerApi: ...
    def filter_on(self, service: str) -> Filter: ...
    def prepare_application(self, file: Path, vhost: str, /) -> ApplicationContainers: ...
    def upgrade(self, service: str, /) -> None: ...
    def suspects(self, symptoms: Iterable[str]) -> list[Location]: ...
    def diagnose(self, symptoms: Iterable[str], hosts: Iterable[str] = (), since: float = 0.0) -> Diagnosis: ...
    def replace_stalled_watchers(self) -> tuple[str, ...]: ...
    def detour(self, source: str, target: str, /) -> Detour: ...
    def unexpected_logs(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]: ...
    def diagnoses(self, since: float, until: float | None = None) -> tuple[str, ...]: ...
    def note_changes(self, since: float, vhost: str) -> None: ...
    def dump(self, name: str, error: str) -> None: ...


@dataclass
class Stage:
    """The stack as one scenario sees it."""

    name: str
    stack: LeasedStack
    cluster: Cluster
    chaos: Chaos
    started: float
    allowed_logs: tuple[AllowedLog, ...] = ()
    """The log lines that the scenario causes on purpose."""
    workloads: list[Workload] = field(default_factory=list)
    is_broken_off: bool = False
    """Whether the scenario was aborted."""
    is_used_up: bool = False
    """Whether the stack must be rebuilt afterwards, even if it is healthy."""
    demonstrates: bool = True
    """Whether demonstrations of unsafe settings run. They do only on the reference configuration."""
    lossy_queues: tuple[LossyQueues, ...] = ()
    judges_classic_queues: bool = True
    """If false, a classic queue that does not recover causes a rebuild instead of a failure."""
    overload: str = ""
    """Why the machine was too slow for time limits to count, or empty if it was not. Set after the scenario."""
    measure_overload: Callable[[], str] = str
    """Returns what ``overload`` would be now, while the scenario runs. The default, ``str()``, reports none."""
    is_timeline_incomplete: bool = False
    """Set after the scenario, if a watcher of the VIP or of the balancers' servers had stopped."""
    objectives: Objectives = field(default_factory=Objectives)
    application_file: Path | None = None
    applications: list[Application] = field(default_factory=list)
    rollout: Any = None
    """The ``RolloutControl`` of a scenario that requires ``rollout``, or the ``UpgradeControl`` of R9."""
    clean_up: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    """These callbacks run when the lease ends, after the faults have been healed."""
    load: LoadRun | None = None
    """The agreement's load, if it runs beside this experiment."""
    may_mirror: bool = True
    """If false, the stack's policies mirror nothing, and ``series.has_mirrors`` is false for every release series."""
    expected_losses: list[str] = field(default_factory=list)
    """The stream names that were passed to ``expect_loss``."""
    expected_splits: list[str] = field(default_factory=list)
    """The titles of the faults that were passed to ``expect_two_holders``."""
    safety: tuple[Verdict, ...] = ()
    """After the scenario, these are the lease's safety checks that did not pass."""
    recovery_points: tuple[RecoveryPoint, ...] = ()
    sharing: FaultSharing = field(default_factory=FaultSharing)
    """Through this, an experiment offers its fault to the companion that it has declared."""
    is_companion: bool = False
    """Whether it observes another experiment's fault. It then has its own clients, and answers only for its queues."""

    @property
    def wire(self) -> ClientWire | None:
        """Return the connection to this scenario's clients, or None if the stack never became healthy."""
        if self.stack.wire is not None and self.is_companion:
            return SessionWire(self.stack.wire, "companion")
        return self.stack.wire

    def expect_loss(self, *streams: str, reason: str) -> None:
        """Declare that the scenario loses confirmed messages of these streams on purpose. Names may contain ``*``."""
        self.expected_losses += streams
        self.timeline.add(EventKind.NOTE, self.name, f"loss is expected in {', '.join(streams)}: {reason}")

    def expect_two_holders(self, during: Fault) -> Fault:
        """Declare that this fault puts the VIP on two hosts, from its injection until it is healed. Return it."""
        self.expected_splits.append(during.title)
        return during

    def allow_logs(self, *lines: AllowedLog) -> None:
        """Declare that the scenario causes these log lines on purpose."""
        self.allowed_logs += lines

    def tolerate_stopped_mirrors(self) -> None:
        """Declare that the fault can stop a mirrored queue under any configuration.

        If the stack mirrors queues, a classic queue that does not recover then causes a rebuild instead of a failure.
        """
        self.judges_classic_queues = not self.series.has_mirrors

    def request_rebuild(self) -> None:
        """Have the stack rebuilt after this scenario, even if it is healthy then."""
        self.is_used_up = True

    def cancel_rebuild(self) -> None:
        """Withdraw ``request_rebuild``. An unhealthy stack is rebuilt all the same."""
        self.is_used_up = False

    def report_no_recovery(self) -> None:
        """Tell the lease that the scenario has waited in vain for the stack to recover. The stack is not reused."""
        self.chaos.stayed_down = True

    def abandon_stack(self) -> None:
        """Report no recovery and mark the scenario as aborted, so that the lease does not wait for the stack again."""
        self.report_no_recovery()
        self.is_broken_off = True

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
    def vip(self) -> Vip:
        if self.stack.vip is None:
            raise HarnessError("this topology has no VIP; mark the scenario with rmq_requires('vip')")
        return self.stack.vip

    @property
    def is_disposable(self) -> bool:
        """Return whether the stack is a copy on a network of its own, in which a scenario may change anything."""
        return self.stack.guard is None

    @property
    def is_on_servers(self) -> bool:
        """Return the opposite of ``is_disposable``, which replaces this name."""
        return not self.is_disposable

    @property
    def guard(self) -> Guard:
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
    def line(self) -> Series:
        """The released name of ``series``."""
        return self.series

    @property
    def timeline(self) -> Timeline:
        return self.stack.timeline

    @property
    def upgrade_series(self) -> Series:
        """Return the release series selected by ``--rmq-upgrade-to``."""
        if self.stack.upgrade_series is None:
            raise HarnessError("--rmq-upgrade-to is not set; mark the scenario with rmq_requires('upgrade')")
        return self.stack.upgrade_series

    @property
    def upgrade_line(self) -> Series:
        """The released name of ``upgrade_series``."""
        return self.upgrade_series

    def upgrade(self, node: Node) -> None:
        """Upgrade a stopped broker to the next version towards ``--rmq-upgrade-to``. It stays stopped."""
        self.is_used_up = True
        self.stack.upgrade(node.service)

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
            "pending": lambda more=(): self._count_pending(queues, more),
            "holds": self.cluster.holds_messages,
            "broker": lambda: self.cluster.any_answering().address,
        }
        workload = Workload(self.wire, self.timeline, self._build_access(host), queues, **(probes | options))
        self.workloads.append(workload)
        return workload

    def _build_access(self, host: str | None) -> Access:
        """Return how the load client connects: through the entry point, or directly to another ``host``."""
        front = self._format_entry_point()
        is_direct = bool(host) and host != front
        endpoint = self.services.amqp if is_direct else self.services.front
        return Access(
            host=host or front,
            user=LOAD_USER,
            password=self.stack.load_password,
            vhost=self.cluster.vhost,
            port=endpoint.port,
            tls=endpoint.tls,
            direct=self.services.amqp,
        )

    def _format_entry_point(self) -> str:
        """Return the entry point's addresses, separated by commas, in a form that differs from any broker's address.

        If a proxy shares a broker's host, "10.0.0.1" means the broker's own port. The proxy is then written as
        "10.0.0.1,10.0.0.1", which leads to the same host.
        """
        front = self.stack.front
        if self.services.amqp_at_vip and any(node.address == front for node in self.cluster.nodes):
            return f"{front},{front}"
        return front

    def _count_pending(self, queues: Sequence[str], optional_queues: Sequence[str]) -> int:
        """Count the messages in the queues, including unacknowledged ones. Optional queues need not exist."""
        distinct_queues = dict.fromkeys((*queues, *optional_queues))
        return sum(self._count_messages(queue, must_exist=queue in queues) for queue in distinct_queues)

    def _count_messages(self, queue: str, *, must_exist: bool) -> int:
        try:
            messages = self.cluster.replicas(queue).messages
        except HarnessError:
            return _ASSUMED_PENDING
        except KeyError:  # there is no such queue
            return _ASSUMED_PENDING if must_exist else 0
        return _ASSUMED_PENDING if messages is None else messages

    def workload_led_by(self, home: Node, quorum_home: Node | None = None, **options: Any) -> Workload:
        """Return the standard workload: a replicated queue and a quorum queue, by default both led by ``home``."""
        replicated = self.replicated("ha.load", home=home)
        quorum = self.quorum("quorum.load", home=quorum_home or home)
        return self.workload(replicated, quorum, **options)

    def fill_queues(self, workload: Workload, queues: Sequence[str], count: int) -> dict[str, int]:
        """Publish ``count`` persistent messages to each queue, as a stream of its name. Return the confirm counts."""
        for queue in queues:
            workload.publish_some(queue, count, stream=queue)
            self.cluster.await_messages(queue, count)

        confirm_counts = {}
        for queue in queues:
            confirmed, _delivered = workload.progress()[queue]
            confirm_counts[queue] = confirmed
        return confirm_counts

    def place_publishers(
        self, workload: Workload, queue: str, node: Node, *, patience: float | None = None
    ) -> tuple[str, ...]:
        """Open publishers through the entry point until some are routed to ``node``. Return those, or () if none is.

        ``patience`` is their confirm timeout in seconds (None: the client's default). The API lists a connection up to
        5 s late, so they are opened in batches of one per broker.
        """
        batch = len(self.cluster.nodes)
        for first in range(0, MAX_PLACED, batch):
            streams = [f"elsewhere.{number}" for number in range(first, first + batch)]
            for stream in streams:
                workload.publish(queue, stream=stream, rate=20, window=100, patience=patience)
            brokers = self._await_connections(streams, excluded=node)
            placed = tuple(stream for stream in streams if brokers[stream] == node.name)
            if placed:
                return placed
        return ()

    def _await_connections(self, streams: Sequence[str], *, excluded: Node) -> Mapping[str, str]:
        """Return the broker of each client, once the API lists these streams. The ``excluded`` node is not asked."""
        return await_match(
            lambda: self.cluster.clients(excluded=(excluded,)),
            lambda brokers: all(stream in brokers for stream in streams),
            what=f"the connections of {', '.join(streams)} in the API",
            within=seconds(10),
            every=0.1,
            ignore=(ToolFailed,),
        )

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

    def create_application(self, file: Path | None = None, *, is_restart: bool = False) -> Application:
        """Create an instance of the application in ``file`` (default: ``--rmq-app``), in place of any earlier one.

        Unless it ``is_restart``, the user's definitions are copied into its vhost first.
        """
        file = file or self.application_file
        if file is None:
            raise HarnessError("no application: pass its Compose file, or set --rmq-app")
        for earlier in self.applications:
            earlier.containers.remove()
        containers = self.stack.prepare_application(file, self.cluster.vhost)
        self.clean_up.callback(containers.delete_users)
        self.clean_up.callback(containers.remove)
        if not is_restart:
            containers.copy_definitions()
        containers.create()
        self.applications.append(Application(containers, self.cluster))
        return self.applications[-1]

    def start_application(self, file: Path | None = None) -> Application:
        """Start the application and learn what it does. Raise NoVerdict if it does not connect."""
        application = self.create_application(file)
        application.containers.start()
        application.learn()
        return application

    def mirrored(self, name: str, *, home: Node | None = None, copies: int | None = None, **policy: Any) -> str:
        """Declare a durable queue, mirrored to every node, with automatic sync and ``when-synced`` promotion."""
        definition: dict[str, Any] = {
            "ha_mode": "all",
            "ha_sync_mode": "automatic",
            "ha_promote_on_failure": "when-synced",
            "ha_promote_on_shutdown": "when-synced",
            **policy,
        }
        self.cluster.policy(f"for-{name}", f"^{re.escape(name)}$", **definition)
        self.cluster.declare(name, home=home)
        if not copies:
            is_on_every_node = definition["ha_mode"] == "all"
            copies = len(self.cluster.nodes) if is_on_every_node else int(definition.get("ha_params", 1))
        self.cluster.await_synced(name, copies=copies)
        return name

    def replicated(self, name: str, *, home: Node | None = None) -> str:
        """Declare a queue with a replica on every node: mirrored if the stack mirrors queues, else quorum."""
        return self.mirrored(name, home=home) if self.series.has_mirrors else self.quorum(name, home=home)

    def quorum(self, name: str, *, home: Node | None = None) -> str:
        """Declare a quorum queue with a member on every node."""
        brokers = len(self.cluster.nodes)
        arguments: dict[str, Any] = {}
        if brokers > QUORUM_MEMBERS:  # RabbitMQ's default size would leave some brokers out
            arguments["x_quorum_initial_group_size"] = brokers
        self.cluster.declare(name, home=home, x_queue_type="quorum", **arguments)
        self.cluster.await_synced(name, copies=brokers)
        return name

    def detour_to_the_vip(self) -> Detour:
        """Return a detour from the load client to the VIP's AMQP port, for ``faults.detour.detoured``."""
        endpoint = self.services.amqp_at_vip
        if endpoint is None or endpoint.tls:
            raise NoVerdict(
                "the VIP does not serve AMQP without TLS, so traffic through a link proxy cannot be verified"
            )
        return self.stack.detour(self.stack.client.service, f"{self.vip.address}:{endpoint.port}")

    def detour_between(self, balancer: Balancer, broker: Node) -> Detour:
        """Return a detour from a balancer to a broker's AMQP port. Raise NoVerdict unless it has an L7 check."""
        address = f"{broker.address}:{broker.services.amqp.port}"
        checks = balancer.page.checks()
        servers = balancer.servers_of(broker, broker.services.amqp.port)
        if not servers:
            raise NoVerdict(f"{balancer} has no server at {address}")

        server_checks = {server: checks.get(server) or "no check" for server in sorted(servers)}
        weak_checks = {server: check for server, check in server_checks.items() if not check.startswith("L7")}
        if weak_checks:
            names = ", ".join(f"{server} ({check})" for server, check in weak_checks.items())
            raise NoVerdict(
                f"{balancer} has no L7 health check for {names}: an L4 check through a link proxy always succeeds, "
                "so it would report a dead broker as UP"
            )
        return self.stack.detour(balancer.service, address)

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
