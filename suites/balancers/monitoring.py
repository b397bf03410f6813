"""Reads the monitoring interfaces while a broker is killed and restarted, and then the VIP holder's HAProxy.

Each step checks the management API behind the VIP (V19), the statistics pages (V20), the keepalived notify log (V21),
the HAProxy log (V23) and the distribution of connections (V18). Without two balancers that share a VIP, only the
broker is killed, and only V18 and V20 apply. docs/scenarios.md lists these scenarios.
"""

import math
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.probes.balancers import balancer_logs as logs
from pytest_rmqha.probes.balancers.reaction import await_reaction
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.ports.logins import Login, is_kept_out, probe_login
from pytest_rmqha.probes.ports.port_gaps import find_management_gaps
from pytest_rmqha.probes.vip.vip_moves import takeover_time
from pytest_rmqha.testing import (
    Balancer,
    History,
    Node,
    PortState,
    Stage,
    Symptom,
    ToolFailed,
    Workload,
    await_match,
    clock,
    dialling,
    experiment,
    haproxy_killed,
    poll_until,
    seconds,
    watch_for,
)
from pytest_rmqha.testing.files import SECONDS
from pytest_rmqha.testing.stack import node as node_faults

NEW_CONNECTIONS = 24
SHARE_DIVISOR = 6  # each of three brokers must receive half of its fair share
MINIMUM_SHARE = NEW_CONNECTIONS // SHARE_DIVISOR
REPORTED_WITHIN = seconds(15)  # as long as V11 gives a balancer to mark a dead broker DOWN
LONGEST_RAMP = 90.0  # seconds; a longer slowstart is not waited for

# The steps of the experiment, as messages name them.
BEFORE = "before"
DEAD = "a broker is dead"
BACK = "the broker is back"
MOVED = "HAProxy is dead"
AFTER = "after"

# slowstart 30s
_SLOWSTART = re.compile(r"\bslowstart\s+(?P<amount>\d+)(?P<unit>us|ms|s|m|h|d|)(?:\s|$)")

Transitions = dict[str, dict[str, tuple[str, ...]]]  # balancer -> server -> its successive states
Pages = dict[str, dict[str, frozenset[str]]]  # balancer -> broker -> states on the statistics page


class PageComparison(NamedTuple):
    """What the statistics pages show, beside what the brokers do."""

    pages: Pages
    serving: dict[str, bool]  # broker -> whether its ports accept connections

    def agrees(self) -> bool:
        return all(page == expected_page(self.serving) for page in self.pages.values())


@dataclass(frozen=True)
class Snapshot:
    """The monitoring interfaces at one step. The last poll is kept, even if pages and brokers disagree."""

    login: Login  # through the VIP, timed from the fault or from the first attempt
    pages: Pages
    serving: dict[str, bool]  # broker -> whether its ports accept connections


@dataclass(frozen=True)
class BalancerLogs:
    """What the balancers logged, and what happened according to the timeline. Dictionaries are keyed by balancer."""

    old_holder_notices: tuple[logs.Notice, ...]
    new_holder_notices: tuple[logs.Notice, ...]
    taken_at: float  # when the new holder was first seen with the VIP, in monotonic seconds
    transitions_seen: Transitions
    transitions_logged: Transitions
    sessions: dict[str, logs.SessionLogCheck]


@dataclass(frozen=True)
class MonitoringResult:
    """Observations of the monitoring interfaces across both faults."""

    history: History
    victim: Node
    cluster_names: frozenset[str]
    snapshots: dict[str, Snapshot]
    shares: dict[str, dict[str, int]]  # step -> node name -> new connections that it received
    lasting: dict[str, int]  # node name -> connections from before the kill, counted after the restart
    slowstart: float  # seconds; beyond LONGEST_RAMP, the distribution after the restart was measured too early
    logs: BalancerLogs | None  # None without a VIP failover


class SnapshotRecorder:
    """Takes a snapshot of the monitoring interfaces at each step of the experiment."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self.by_step: dict[str, Snapshot] = {}

    def take(self, step: str, balancers: Sequence[Balancer], *, since: float) -> None:
        """Log in through the VIP, then wait until these balancers' pages match the brokers. Timeouts do not raise."""
        login = self._log_in(since)
        pages, serving = _await_pages(self._stage, balancers)
        self.by_step[step] = Snapshot(login, pages, serving)

    def _log_in(self, since: float) -> Login:
        if not _has_vip_pair(self._stage):
            return Login(math.inf, why="no VIP can fail over")
        first = self.by_step.get(BEFORE)
        if first is None and not find_management_gaps(self._stage) and is_kept_out(self._stage):
            return Login(math.inf, is_kept_out=True)
        if first is not None and not first.login.worked:
            return first.login  # it fails even without a fault, so another attempt would only cost time
        return probe_login(self._stage, since)


@experiment(
    seconds=25,
    faults=[node_faults.killed, haproxy_killed],
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.CONNECTIONS_SPREAD, Symptom.MARKED_DOWN],
)
def kill_broker_then_haproxy(stage: Stage) -> MonitoringResult:
    """Inject both faults under load, and take a snapshot of the monitoring interfaces at each step."""
    keeper, victim, *_ = stage.cluster.nodes
    workload = stage.workload_led_by(keeper)
    holder = stage.vip.holder() if _has_vip_pair(stage) else None
    ramp = slowstart(_list_balancer_lines(stage))
    snapshots = SnapshotRecorder(stage)
    shares: dict[str, dict[str, int]] = {}

    with workload.running():
        snapshots.take(BEFORE, stage.balancers, since=clock.now())
        shares[BEFORE] = _open_connections(stage, workload, BEFORE)
        with stage.chaos.inject(node_faults.killed(stage.cluster, victim)):
            snapshots.take(DEAD, stage.balancers, since=find_last_injection(stage.events).at)

        _await_open_ports(stage)
        snapshots.take(BACK, stage.balancers, since=clock.now())
        _await_slowstart(stage, ramp)
        shares[BACK] = _open_connections(stage, workload, BACK)
        lasting = _count_connections(stage, BEFORE)
        undisturbed_until = clock.now()
        successor = _kill_haproxy(stage, workload, holder, snapshots) if holder else None

    return MonitoringResult(
        history=workload.history,
        victim=victim,
        cluster_names=frozenset(str(node.api.get("cluster-name")["name"]) for node in stage.cluster.nodes),
        snapshots=snapshots.by_step,
        shares=shares,
        lasting=lasting,
        slowstart=ramp,
        logs=_read_logs(stage, workload.history, holder, successor, undisturbed_until)
        if holder and successor
        else None,
    )


def _list_balancer_lines(stage: Stage) -> list[str]:
    lines: list[str] = []
    for balancer in stage.balancers:
        for file in stage.stack.config_files[balancer.service]:
            lines += file.lines
    return lines


def _await_open_ports(stage: Stage) -> None:
    await_match(
        lambda: [str(node) for node in stage.cluster.nodes if not _serves(node)],
        lambda closed: not closed,
        what="the AMQP and management ports of every broker to open",
        within=seconds(15),
    )


def _await_slowstart(stage: Stage, ramp: float) -> None:
    if 0 < ramp <= LONGEST_RAMP:
        what = "the restarted broker to reach its full weight (slowstart)"
        with stage.timeline.waiting(what):
            watch_for(ramp, what)


def _kill_haproxy(stage: Stage, workload: Workload, holder: Balancer, snapshots: SnapshotRecorder) -> Balancer:
    """Kill HAProxy on the holder, and take a snapshot during and after that fault. Return the successor."""
    standbys = [balancer for balancer in stage.balancers if balancer != holder]
    with stage.chaos.inject(haproxy_killed(holder, stage.vip)):
        snapshots.take(MOVED, standbys, since=find_last_injection(stage.events).at)
        successor = stage.vip.await_successor(holder, within=seconds(15))
        workload.await_progress(within=seconds(15))
    snapshots.take(AFTER, stage.balancers, since=clock.now())
    workload.await_progress(within=seconds(15))
    return successor


def _read_logs(
    stage: Stage, history: History, holder: Balancer, successor: Balancer, undisturbed_until: float
) -> BalancerLogs:
    """Read the balancers' logs. HAProxy was killed on ``holder`` after the time ``undisturbed_until``."""
    address = f"{stage.vip.address}:{stage.services.front.port}"
    injection = find_last_injection(stage.events)
    killed_at = injection.ended
    events_before = tuple(event for event in stage.events if event.at < undisturbed_until)

    # The holder cannot log sessions that were open when it was killed. The successor serves those that began later.
    holder_sessions = logs.sessions_ended_before(history, address, undisturbed_until)
    successor_sessions = [session for session in logs.sessions_through(history, address) if session.at > killed_at]
    return BalancerLogs(
        old_holder_notices=logs.read_notices(holder, stage.started),
        new_holder_notices=logs.read_notices(successor, stage.started),
        taken_at=takeover_time(stage, successor, injection.at),
        transitions_seen={
            str(balancer): logs.observed_transitions(balancer, events_before) for balancer in stage.balancers
        },
        transitions_logged={
            str(balancer): logs.logged_transitions(balancer, stage.started) for balancer in stage.balancers
        },
        sessions={
            str(holder): logs.check_session_log(holder, holder_sessions, stage.started),
            str(successor): logs.check_session_log(successor, successor_sessions, stage.started),
        },
    )


def _has_vip_pair(stage: Stage) -> bool:
    return stage.stack.vip is not None and len(stage.balancers) > 1


def slowstart(lines: Iterable[str]) -> float:
    """Return the longest ``slowstart`` in the configuration, in seconds, or 0 if none is set."""
    longest = 0.0
    for line in lines:
        without_comment = line.partition("#")[0]
        if match := _SLOWSTART.search(without_comment):
            longest = max(longest, int(match["amount"]) * SECONDS[match["unit"]])
    return longest


def _await_pages(stage: Stage, balancers: Sequence[Balancer]) -> PageComparison:
    """Return the statistics pages and which brokers serve, as soon as they agree or the time is up."""

    def read_states() -> PageComparison:
        serving = {str(node): _serves(node) for node in stage.cluster.nodes}
        pages = {}
        for balancer in balancers:
            pages[str(balancer)] = {str(node): balancer.sees(node) for node in stage.cluster.nodes}
        return PageComparison(pages, serving)

    what = "the statistics pages to show the state of each broker"
    began = clock.now()
    comparison = poll_until(read_states, PageComparison.agrees, what=what, within=REPORTED_WITHIN)
    is_every_haproxy_running = len(balancers) == len(stage.balancers)
    if not comparison.agrees() and is_every_haproxy_running:
        await_reaction(stage, began)  # the speed of the health checks is for V11 to judge
        return read_states()
    return comparison


def expected_page(serving: dict[str, bool]) -> dict[str, frozenset[str]]:
    """Return the states that a statistics page should show for these brokers."""
    return {broker: frozenset({"UP" if serves else "DOWN"}) for broker, serves in serving.items()}


def _serves(node: Node) -> bool:
    """Return whether both the AMQP and the management port accept connections."""
    ports = (node.services.amqp.port, node.services.management.port)
    return all(dialling.probe(node.address, port, 0.5) == PortState.OPEN for port in ports)


def _open_connections(stage: Stage, workload: Workload, step: str) -> dict[str, int]:
    """Open ``NEW_CONNECTIONS`` through the entry point in sequence. Return how many each node received."""
    for number in range(NEW_CONNECTIONS):
        workload.idle(f"{step}.{number}")
    return await_match(
        lambda: _count_connections(stage, step),
        lambda counts: sum(counts.values()) == NEW_CONNECTIONS,
        what=f"{NEW_CONNECTIONS} new connections in the API",
        within=seconds(20),
        ignore=(ToolFailed,),
    )


def _count_connections(stage: Stage, step: str) -> dict[str, int]:
    """Return how many of the connections opened at this step each node has."""
    counts = Counter({node.name: 0 for node in stage.cluster.nodes})
    counts.update(node for name, node in stage.cluster.clients().items() if name.startswith(f"{step}."))
    return dict(counts)


def describe_imbalance(shares: dict[str, int], lasting: dict[str, int], restarted: str) -> str:
    """Describe how connections are unbalanced after a node has been ``restarted``, or return "" if they are not.

    ``shares`` counts the new connections of each node, and ``lasting`` those from before the restart.

    ``roundrobin`` balances the new connections, and ``leastconn`` the old and new ones together. Both are accepted,
    provided that every broker receives some.
    """
    total = {node: shares[node] + lasting[node] for node in shares}
    unused = [node for node, count in shares.items() if not count]
    if unused:
        return f"{', '.join(unused)} received none of the new connections"
    share = shares[restarted]
    if share < MINIMUM_SHARE:
        return f"the restarted node {restarted} received {share} of the new connections; the minimum is {MINIMUM_SHARE}"

    are_new_uneven = min(shares.values()) < MINIMUM_SHARE
    is_total_uneven = min(total.values()) < sum(total.values()) // SHARE_DIVISOR
    if are_new_uneven and is_total_uneven:
        return "neither the new connections nor the total are evenly distributed"
    return ""
