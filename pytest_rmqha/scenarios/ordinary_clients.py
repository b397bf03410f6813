"""Runs the ordinary clients of one lease (see ``client.amqp.ordinary``), and collects what they have observed.

They have a vhost, a quorum queue and a client session of their own, so they are in none of the scenario's counts. Their
queue is declared when the lease begins, so whatever a scenario does to get its own queues onto the disks covers it too.
They start with the scenario's first workload, and stop when the stack has recovered from its last fault.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.base.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.checkers.availability.ordinary_record import (
    Hang,
    Lag,
    LostConnection,
    MissingMessages,
    OrdinaryRecord,
    Strike,
)
from pytest_rmqha.client.amqp.stall import CONSUMER, DIRECT_PUBLISHER, PUBLISHER
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.objectives import BROKER_KILL, HEARTBEAT, Objectives
from pytest_rmqha.model.protocols import ClientWire
from pytest_rmqha.model.releases.series import QUORUM_MEMBERS
from pytest_rmqha.scenarios import clients
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.queues import declare_quorum
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.node import count_checked_out, end_earlier_consumers
from pytest_rmqha.workload.fault_intervals import FaultInterval, find_fault_intervals
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.outstanding import DEAD_SESSION_BUDGET
from pytest_rmqha.workload.workload import Workload

QUEUE = "ordinary"
LIFETIME = 2 * 3600.0  # seconds; longer than any experiment
STARTED_WITHIN = seconds(20)
MOVED_WITHIN = seconds(5)
IN_TRANSIT = seconds(2)
"""How long a confirmed message may take to arrive before the broker is asked where it is."""
FINAL_PROBE_DELAY = 1.0
"""Seconds after which a client probes once the experiment is over."""
PROBING = 15.0
"""Seconds that the probes of a hang may take beyond the limit."""
CHECKED_OUT_READINGS = 3


@dataclass(frozen=True, kw_only=True)
class ClientStatus:
    """The present state of one ordinary client."""

    is_alive: bool
    has_connected: bool
    progress: int
    """The number of its confirms or deliveries."""
    hangs: bool
    has_hung: bool
    is_silent: bool
    """Whether the broker has yet to open the channel of its probe."""

    @staticmethod
    def of(answer: Mapping[str, Any]) -> ClientStatus:
        return ClientStatus(
            is_alive=answer["alive"],
            has_connected=answer["has_connected"],
            progress=answer["progress"],
            hangs=answer["hangs"],
            has_hung=answer["has_hung"],
            is_silent=answer["is_silent"],
        )


@dataclass(frozen=True, kw_only=True)
class OrdinaryStatus:
    """The load client's answer to ``ordinary_status``."""

    clients: Mapping[str, ClientStatus]
    heartbeat: int
    attempted: int
    missing: int

    @staticmethod
    def of(answer: Mapping[str, Any]) -> OrdinaryStatus:
        return OrdinaryStatus(
            clients={role: ClientStatus.of(client) for role, client in answer["roles"].items()},
            heartbeat=answer["heartbeat"] or 0,
            attempted=answer["attempted"],
            missing=answer["missing"],
        )


class _Placement(NamedTuple):
    """The broker of each client, as it was ``at`` some time."""

    at: float
    brokers: Mapping[str, str]


@dataclass
class OrdinaryClients:
    """A publisher and a consumer with a library's defaults. They do nothing unless ``declare`` is called."""

    stack: LeasedStack
    cluster: Cluster
    """The brokers, with the clients' own vhost."""
    wire: ClientWire
    create_vhost: Callable[[str], None]
    sits_out_heartbeats: bool = False
    """Whether their waits are measured to the end, instead of being bounded. Set it before they start."""

    leader: Node | None = field(default=None, init=False)
    """The broker that their queue's leader was last put on, or None if there is no queue."""
    record: OrdinaryRecord | None = field(default=None, init=False)
    _leaders: set[str] = field(default_factory=set, init=False)  # every such broker while they ran
    _direct_broker: str = field(default="", init=False)  # that of the direct publisher, if there is one
    _at_start: _Placement = field(default=_Placement(0.0, {}), init=False)
    _is_running: bool = field(default=False, init=False)
    _delivery_limit: Budget = field(default=seconds(0), init=False)
    _objectives: Objectives = field(default_factory=Objectives, init=False)
    _obstacle: str = field(default="", init=False)

    @property
    def are_possible(self) -> bool:
        """Whether a quorum queue can outlast the loss of a broker."""
        return len(self.cluster.nodes) >= QUORUM_MEMBERS

    @property
    def are_waiting(self) -> bool:
        """Whether their queue is declared, and they have yet to start."""
        return self.leader is not None and not self._is_running and self.record is None

    def declare(self) -> None:
        """Declare their queue, so that they start with the scenario's first workload."""
        if self.leader is None and self.are_possible:
            self.create_vhost(self.cluster.vhost)
            declare_quorum(self.cluster, QUEUE, self.cluster.nodes[0])
            self.leader = self.cluster.nodes[0]
            self._leaders = {self.leader.service}

    def move_leader(self, node: Node) -> None:
        """Let this broker lead their queue, so that they suffer the fault that is meant for it."""
        if self.leader in (None, node):
            return
        what = f"{node} to lead the queue of the ordinary clients"
        has_moved = matches_in_time(
            lambda: node.take_leadership(self.cluster.vhost, QUEUE),
            bool,
            what=what,
            within=MOVED_WITHIN,
            ignore=(ToolFailed,),
        )
        if has_moved:
            self.leader = node
            if not self._is_running:
                self._leaders.clear()
            self._leaders.add(node.service)

    def start(self, objectives: Objectives, leader: Node | None, *, is_disturbed: bool) -> None:
        """Start the clients, with their queue led by ``leader``. Unless a fault is in effect, await their service."""
        if leader is not None:
            self.move_leader(leader)

        access = replace(clients.build_access(self.stack, self.cluster, None), lifetime=LIFETIME)
        Workload(self.wire, self.stack.timeline, access, ()).prepare()
        self._objectives = objectives
        self._delivery_limit = seconds(objectives(BROKER_KILL, "delivery"))
        publishing_limit = seconds(objectives(BROKER_KILL, "publishing"))
        self._is_running = True
        self.wire.ask(
            "ordinary", queue=QUEUE, publishing=publishing_limit.seconds, delivery=self._delivery_limit.seconds
        )
        if self.sits_out_heartbeats:
            self._read_status(probe_after=LIFETIME)

        if is_disturbed:
            return
        if self._await(_have_started, "the ordinary clients to start", STARTED_WITHIN):
            self._at_start = _Placement(now(), self._find_brokers([PUBLISHER]))
        else:
            self._obstacle = f"the ordinary clients were not served within {STARTED_WITHIN}, before any fault"

    def add_direct_publisher(self, node: Node) -> None:
        """Start a publisher on this broker, which ends with its first connection. Return at once."""
        if self._is_running:
            self._direct_broker = node.service
            self.wire.ask("ordinary_direct", host=node.address)

    def await_direct_publisher(self) -> bool:
        """Return whether that publisher makes progress, is found to hang, or is disconnected, within the limit."""
        if not self._direct_broker:
            return True
        before = self._read_status().clients[DIRECT_PUBLISHER]

        def is_decided(status: OrdinaryStatus) -> bool:
            client = status.clients[DIRECT_PUBLISHER]
            return client.progress > before.progress or client.hangs or not client.is_alive

        what = f"a confirm for the ordinary publisher on {self._direct_broker}"
        with self.stack.timeline.waiting(what):
            return self._await(is_decided, what, seconds(self._delivery_limit.stated + PROBING))

    def stop(self) -> None:
        """Stop the clients, and discard what has not been collected."""
        if self._is_running:
            self._is_running = False
            with contextlib.suppress(HarnessError):  # a client that is gone has stopped too
                self.wire.ask("reset", within=30)

    def collect(
        self, events: Sequence[Event], faults: Sequence[Fault], *, has_recovered: bool
    ) -> OrdinaryRecord | None:
        """Stop the clients, and return their record, or None if they never started.

        If the stack ``has_recovered``, they must be served now, and their messages must be accounted for.
        """
        if not self._is_running:
            return self.record
        unserved: tuple[str, ...] = ()
        if has_recovered:
            with self.stack.timeline.waiting("the ordinary clients to be served"):
                unserved = self._await_service() or self._end_direct_publisher()

        status = self._read_status()
        if not all(status.clients[role].is_alive for role in (PUBLISHER, CONSUMER)):
            self._obstacle = "an ordinary client ended before the scenario did"
        brokers = self._find_brokers([role for role in (PUBLISHER, CONSUMER) if status.clients[role].has_hung])
        if self._direct_broker:
            brokers[DIRECT_PUBLISHER] = self._direct_broker
            if not status.clients[DIRECT_PUBLISHER].has_connected:
                self._obstacle = f"an ordinary publisher could not connect to {self._direct_broker}"

        missing = None
        if has_recovered and not unserved:
            with self.stack.timeline.waiting("the messages of the ordinary clients"):
                missing = self._count_missing()
        dump = self.wire.ask("ordinary_end", within=30)["dump"]
        self.stop()

        history = History.from_dump(dump)
        hangs = tuple(_read_hang(hang, history, self._at_start, brokers) for hang in dump["hangs"])
        self.record = OrdinaryRecord(
            history=history,
            heartbeat=status.heartbeat,
            strikes=self._list_strikes(events, faults),
            hangs=hangs,
            lags=tuple(Lag(**lag) for lag in dump["lags"]),
            lost_connections=tuple(LostConnection(**lost) for lost in dump["lost_connections"]),
            version=self._read_version() if hangs else "",
            tick_time=self._read_tick_time() if hangs else 0.0,
            obstacle=self._obstacle,
            unserved=unserved,
            missing=missing,
            objectives=self._objectives,
        )
        return self.record

    def _await_service(self) -> tuple[str, ...]:
        """Wait until each client makes progress or is known to hang. Return those that do neither."""
        before = self._read_status() if self.sits_out_heartbeats else self._read_status(probe_after=FINAL_PROBE_DELAY)

        def is_decided(status: OrdinaryStatus) -> bool:
            return not _list_undecided(before, status)

        what = "the ordinary clients to be served"
        if self._await(is_decided, what, seconds(self._delivery_limit.stated + PROBING)):
            return ()
        status = self._read_status()
        # If a probe gets no answer at all, only the heartbeat can tell a dead connection from a live one.
        if self.sits_out_heartbeats or any(client.is_silent for client in status.clients.values()):
            self._await(is_decided, what, _allow_for_heartbeats(status))
        return _list_undecided(before, self._read_status())

    def _end_direct_publisher(self) -> tuple[str, ...]:
        """Stop the direct publisher, so that its messages can be counted. Return its role if it was not served."""
        if not self._direct_broker:
            return ()
        is_decided = self.await_direct_publisher()
        self.wire.ask("stop", role=DIRECT_PUBLISHER)
        return () if is_decided else (DIRECT_PUBLISHER,)

    def _count_missing(self) -> MissingMessages:
        """Count the confirmed messages that do not arrive. A consumer that hangs gets a new connection for that."""
        if not self._read_status().clients[CONSUMER].hangs:
            return self._await_messages()

        published = self._read_status().attempted
        self.wire.ask("ordinary_rescue")
        if self._await_arrival(published, DEAD_SESSION_BUDGET):
            return MissingMessages()
        # The new channel may hang too, so that nothing proves a loss.
        return MissingMessages(unseen=self._read_status(missing_below=published).missing)

    def _await_arrival(self, published: int, within: Budget) -> bool:
        """Return whether the confirmed ones of the first ``published`` messages arrive in time."""
        return matches_in_time(
            lambda: self._read_status(missing_below=published).missing,
            lambda count: count == 0,
            what="the messages of the ordinary clients",
            within=within,
            every=0.05,
        )

    def _await_messages(self) -> MissingMessages:
        """Wait for the messages that have been confirmed so far.

        Dead sessions are ended, so that the gate need not wait for their heartbeats. To count their messages would
        prove nothing, because they also hold some that have arrived.
        """
        status = self._read_status()
        published = status.attempted
        if self._await_arrival(published, _allow_for_heartbeats(status) if self.sits_out_heartbeats else IN_TRANSIT):
            return MissingMessages()

        late = self._read_status(missing_below=published).missing
        broker = self.cluster.any_answering()
        has_dead_session = broker.api.consumers(self.cluster.vhost, QUEUE) > 1
        if has_dead_session:
            end_earlier_consumers(broker.evaluate, self.cluster.vhost)
        # A queue may keep the messages of a lost broker's consumer for some time.
        self._await_arrival(published, DEAD_SESSION_BUDGET)

        missing = self._read_status(missing_below=published).missing
        held = max(0, late - missing) if has_dead_session else 0
        kept = min(missing, self._count_checked_out()) if missing else 0
        return MissingMessages(held=held, kept=kept, lost=missing - kept)

    def _count_checked_out(self) -> int:
        """Return the lowest of several readings, because one may include a message on its way to the live consumer."""
        evaluate = self.cluster.any_answering().evaluate
        return min(count_checked_out(evaluate, self.cluster.vhost, QUEUE) for _ in range(CHECKED_OUT_READINGS))

    def _await(self, matches: Callable[[OrdinaryStatus], bool], what: str, within: Budget) -> bool:
        return matches_in_time(self._read_status, matches, what=what, within=within, every=0.05)

    def _read_status(self, **settings: float) -> OrdinaryStatus:
        return OrdinaryStatus.of(self.wire.ask("ordinary_status", within=10, **settings))

    def _find_brokers(self, roles: Sequence[str]) -> dict[str, str]:
        """Return the broker of each of these clients, as far as the cluster tells."""
        if not roles:
            return {}
        try:
            nodes = self.cluster.clients()
        except HarnessError:
            return {}
        names = {role: f"{role} in {self.cluster.vhost}" for role in roles}
        return {role: self.cluster.node(nodes[name]).service for role, name in names.items() if name in nodes}

    def _read_version(self) -> str:
        """Return the release of a broker, or "" if none answers. No known bug excuses a hang then."""
        try:
            return self.cluster.any_answering().version
        except HarnessError:
            return ""

    def _read_tick_time(self) -> float:
        """Return ``net_ticktime``, or 0 if a broker does not answer. It excuses no hang then."""
        try:
            return self.cluster.tick_time()
        except HarnessError:
            return 0.0

    def _list_strikes(self, events: Sequence[Event], faults: Sequence[Fault]) -> tuple[Strike, ...]:
        faults_by_title = {fault.title: fault for fault in faults}
        entry_point = {proxy.service for proxy in self.stack.entry_proxies}
        strikes = []
        has_leader_moved = False  # any broker may lead the queue after that
        for interval in find_fault_intervals(events, start=0.0):
            fault = faults_by_title.get(interval.title)
            if fault is None:  # it never took effect
                continue
            brokers = [node.service for node in self.cluster.nodes if node.service in fault.targets]
            hits_leader: bool = any(has_leader_moved or broker in self._leaders for broker in brokers)
            has_leader_moved = has_leader_moved or hits_leader
            strike = Strike(
                title=fault.title,
                start=interval.injected,
                healed=interval.healed,
                gone=_find_end_of_effect(interval, events),
                hits_leader=hits_leader,
                hits_entry_point=not entry_point.isdisjoint(fault.targets),
                hits_majority=fault.stops_cluster or 2 * len(brokers) > len(self.cluster.nodes),
                cuts_off=tuple(brokers) if FaultKind.LINKS in fault.kinds else (),
                holds_clients=not fault.is_crash,
            )
            strikes.append(strike)
        return tuple(strikes)


def _find_end_of_effect(fault: FaultInterval, events: Sequence[Event]) -> float:
    """Return when the fault was gone, or when the scenario stopped waiting for a broker to recover from it unaided."""
    given_up = [event.at for event in events if event.data.get("damaged_by") == fault.title]
    return max([fault.gone, *given_up])


def _have_started(status: OrdinaryStatus) -> bool:
    return all(client.progress for client in status.clients.values())


def _list_undecided(before: OrdinaryStatus, status: OrdinaryStatus) -> tuple[str, ...]:
    """Return the client that has neither made progress nor been found to hang. The consumer needs the publisher."""
    for role in (PUBLISHER, CONSUMER):
        client = status.clients[role]
        if client.hangs or not client.is_alive:
            return ()
        if client.progress <= before.clients[role].progress:
            return (role,)
    return ()


def _allow_for_heartbeats(status: OrdinaryStatus) -> Budget:
    """Return the time in which both the client and the broker give up a silent connection."""
    return seconds(3 * (status.heartbeat or HEARTBEAT) + PROBING)


def _read_hang(hang: Mapping[str, Any], history: History, at_start: _Placement, brokers: Mapping[str, str]) -> Hang:
    """Return a hang with its broker, which is known for a client's first connection and for its last."""
    role = hang["role"]
    if hang["opened"] <= at_start.at and role in at_start.brokers:
        return Hang(**hang, broker=at_start.brokers[role])
    has_moved = any(connect.role == role and connect.at > hang["opened"] for connect in history.connects)
    return Hang(**hang, broker="" if has_moved else brokers.get(role, ""))
