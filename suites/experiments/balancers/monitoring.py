"""Monitoring interfaces while a broker is killed and restarted, and then HAProxy is killed on the VIP holder.

Each step checks the management API behind the VIP (V19), the statistics pages (V20), the keepalived notify log (V21),
the HAProxy log (V23) and the distribution of connections (V18). Without two balancers that share a VIP, only the
broker is killed, and only V18 and V20 apply.
"""

import math
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from experiments.balancers import balancer_logs as logs
from experiments.balancers.failover import takeover_time
from experiments.probes.backup_servers import backup_brokers
from experiments.probes.logins import Login, probe_login
from pytest_rmqha import dialling
from pytest_rmqha.config.loading.origin import SECONDS
from pytest_rmqha.faults import node as node_faults
from pytest_rmqha.testing import (
    Balancer,
    History,
    Node,
    Stage,
    Symptom,
    ToolFailed,
    Workload,
    await_match,
    clock,
    experiment,
    haproxy_killed,
    poll_until,
    seconds,
    watch_for,
)

NEW_CONNECTIONS = 24
MINIMUM_SHARE = NEW_CONNECTIONS // 6  # half of a broker's fair share
BEFORE, DEAD, BACK, MOVED, AFTER = "before", "a broker is dead", "the broker is back", "HAProxy is dead", "after"
REPORTED_WITHIN = seconds(15)  # as long as V11 gives a balancer to mark a dead broker DOWN
LONGEST_RAMP = 90.0
_SLOWSTART = re.compile(r"\bslowstart\s+(\d+)(us|ms|s|m|h|d|)(?:\s|$)")
Transitions = dict[str, dict[str, tuple[str, ...]]]
Pages = dict[str, dict[str, frozenset[str]]]


@dataclass(frozen=True)
class Snapshot:
    """The monitoring interfaces at one step. The last poll is kept, even if pages and brokers disagree."""

    login: Login  # through the VIP, timed from the fault or from the first attempt
    pages: Pages  # balancer -> broker -> states on the statistics page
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
    has_backups: bool
    logs: BalancerLogs | None  # None without a VIP failover


@experiment(seconds=25, symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.CONNECTIONS_SPREAD, Symptom.MARKED_DOWN])
def kill_broker_then_haproxy(stage: Stage) -> MonitoringResult:
    keeper, victim, *_ = stage.cluster.nodes
    workload = stage.workload_led_by(keeper)
    holder = stage.vip.holder() if _has_vip_pair(stage) else None
    ramp = slowstart(
        line for b in stage.balancers for file in stage.stack.config_files[b.service] for line in file.lines
    )
    has_backups = bool(backup_brokers(stage))
    snapshots: dict[str, Snapshot] = {}
    shares: dict[str, dict[str, int]] = {}

    with workload.running():
        snapshots[BEFORE] = _snapshot(stage, snapshots, stage.balancers, clock.now())
        shares[BEFORE] = _open_connections(stage, workload, BEFORE)
        with stage.chaos.inject(node_faults.killed(stage.cluster, victim)):
            snapshots[DEAD] = _snapshot(stage, snapshots, stage.balancers, _injected_at(stage))
        await_match(
            lambda: [str(node) for node in stage.cluster.nodes if not _serves(node)],
            lambda closed: not closed,
            what="the AMQP and management ports of every broker to open",
            within=seconds(15),
        )
        snapshots[BACK] = _snapshot(stage, snapshots, stage.balancers, clock.now())
        if 0 < ramp <= LONGEST_RAMP:
            with stage.timeline.waiting(what := "the restarted broker to reach its full weight (slowstart)"):
                watch_for(ramp, what)
        shares[BACK] = _open_connections(stage, workload, BACK)
        lasting = _count_connections(stage, BEFORE)
        undisturbed = clock.now()
        if holder:
            _kill_haproxy(stage, workload, holder, snapshots)
    return MonitoringResult(
        history=workload.history,
        victim=victim,
        cluster_names=frozenset(str(node.api.get("cluster-name")["name"]) for node in stage.cluster.nodes),
        snapshots=snapshots,
        shares=shares,
        lasting=lasting,
        slowstart=ramp,
        has_backups=has_backups,
        logs=_read_logs(stage, workload.history, holder, undisturbed) if holder else None,
    )


def _kill_haproxy(stage: Stage, workload: Workload, holder: Balancer, snapshots: dict[str, Snapshot]) -> None:
    other = stage.vip.other(holder)
    with stage.chaos.inject(haproxy_killed(holder, stage.vip)):
        snapshots[MOVED] = _snapshot(stage, snapshots, (other,), _injected_at(stage))
        stage.vip.await_holder(other, within=seconds(15))
        workload.await_progress(within=seconds(15))
    snapshots[AFTER] = _snapshot(stage, snapshots, stage.balancers, clock.now())
    workload.await_progress(within=seconds(15))


def _read_logs(stage: Stage, history: History, holder: Balancer, undisturbed: float) -> BalancerLogs:
    """Read the balancers' logs. HAProxy was killed on ``holder`` after the time ``undisturbed``."""
    other, address = stage.vip.other(holder), f"{stage.vip.address}:{stage.services.front.port}"
    injected = max((e for e in stage.events if e.kind == "fault.injected"), key=lambda e: e.at)
    killed = injected.at + float(str(injected.data["took"]))
    quiet = tuple(e for e in stage.events if e.at < undisturbed)
    earlier = logs.sessions_ended_before(history, address, undisturbed)
    later = [session for session in logs.sessions_through(history, address) if session.at > killed]
    return BalancerLogs(
        old_holder_notices=logs.read_notices(holder, stage.started),
        new_holder_notices=logs.read_notices(other, stage.started),
        taken_at=takeover_time(stage, other, injected.at),
        transitions_seen={str(b): logs.observed_transitions(b, quiet) for b in stage.balancers},
        transitions_logged={str(b): logs.logged_transitions(b, stage.started) for b in stage.balancers},
        sessions={
            str(holder): logs.check_session_log(holder, earlier, stage.started),
            str(other): logs.check_session_log(other, later, stage.started),
        },
    )


def _has_vip_pair(stage: Stage) -> bool:
    return stage.stack.vip is not None and len(stage.balancers) > 1


def slowstart(lines: Iterable[str]) -> float:
    """Return the longest ``slowstart`` in the configuration, in seconds, or 0 if none is set."""
    stated = (match for line in lines if (match := _SLOWSTART.search(line.split("#")[0])))
    return max((int(match[1]) * SECONDS[match[2]] for match in stated), default=0.0)


def _snapshot(stage: Stage, before: dict[str, Snapshot], balancers: Sequence[Balancer], since: float) -> Snapshot:
    """Log in through the VIP, then wait until the statistics pages match the brokers. Timeouts do not raise.

    If the login failed before the first fault it is not retried, because that would delay the other scenarios.
    """
    if not _has_vip_pair(stage):
        return Snapshot(Login(math.inf, why="no VIP can fail over"), *_await_pages(stage, balancers))
    if BEFORE in before and not before[BEFORE].login.worked:
        return Snapshot(before[BEFORE].login, *_await_pages(stage, balancers))
    return Snapshot(probe_login(stage, since), *_await_pages(stage, balancers))


def _await_pages(stage: Stage, balancers: Sequence[Balancer]) -> tuple[Pages, dict[str, bool]]:
    def ask() -> tuple[Pages, dict[str, bool]]:
        serving = {str(node): _serves(node) for node in stage.cluster.nodes}
        return {str(b): {str(node): b.sees(node) for node in stage.cluster.nodes} for b in balancers}, serving

    return poll_until(
        ask,
        lambda seen: all(page == expected_page(seen[1]) for page in seen[0].values()),
        what="the statistics pages to show the state of each broker",
        within=REPORTED_WITHIN,
    )


def expected_page(serving: dict[str, bool]) -> dict[str, frozenset[str]]:
    """Return the states that a statistics page should show for these brokers."""
    return {broker: frozenset({"UP" if serves else "DOWN"}) for broker, serves in serving.items()}


def _serves(node: Node) -> bool:
    """Return whether both the AMQP and the management port accept connections."""
    ports = (node.services.amqp.port, node.services.management.port)
    return all(dialling.probe(node.address, port, 0.5) == "open" for port in ports)


def _open_connections(stage: Stage, workload: Workload, when: str) -> dict[str, int]:
    """Open ``NEW_CONNECTIONS`` connections through the entry point in sequence. Return how many each node received."""
    for number in range(NEW_CONNECTIONS):
        workload.idle(f"{when}.{number}")
    return await_match(
        lambda: _count_connections(stage, when),
        lambda found: sum(found.values()) == NEW_CONNECTIONS,
        what=f"{NEW_CONNECTIONS} new connections in the API",
        within=seconds(20),
        ignore=(ToolFailed,),
    )


def _count_connections(stage: Stage, when: str) -> dict[str, int]:
    """Return how many of the connections opened at step ``when`` each node has."""
    found = Counter({node.name: 0 for node in stage.cluster.nodes})
    found.update(node for name, node in stage.cluster.clients().items() if name.startswith(f"{when}."))
    return dict(found)


def describe_imbalance(shares: dict[str, int], lasting: dict[str, int], back: str) -> str:
    """Describe how connections are unbalanced after the node ``back`` has restarted, or return "".

    ``roundrobin`` balances the new connections, and ``leastconn`` the old and new ones together. Both are accepted,
    provided that every broker receives some.
    """
    total = {node: shares[node] + lasting[node] for node in shares}
    if unused := [node for node, count in shares.items() if not count]:
        return f"{', '.join(unused)} received none of the new connections"
    if shares[back] < MINIMUM_SHARE:
        return (
            f"the restarted node {back} received {shares[back]} of the new connections; the minimum is {MINIMUM_SHARE}"
        )
    if min(shares.values()) < MINIMUM_SHARE and min(total.values()) < sum(total.values()) // 6:
        return "neither the new connections nor the total are evenly distributed"
    return ""


def _injected_at(stage: Stage) -> float:
    return max(e.at for e in stage.events if e.kind == "fault.injected")
