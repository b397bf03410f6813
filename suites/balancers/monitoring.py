"""Reads the monitoring interfaces while a broker is killed and restarted, and then the VIP holder's HAProxy.

Each step checks the management API behind the VIP (V19), the statistics pages (V20), the keepalived notify log (V21),
the HAProxy log (V23) and the distribution of connections (V18). Without two balancers that share a VIP, only the
broker is killed, and only V18 and V20 apply. docs/scenarios.md lists these scenarios.
"""

from dataclasses import dataclass

from pytest_rmqha.probes.balancers.balancer_logs import (
    BalancerLogs,
    read_logs,
)
from pytest_rmqha.probes.balancers.snapshots import Snapshot, SnapshotRecorder, await_open_ports, has_vip_pair
from pytest_rmqha.probes.balancers.spread import await_slowstart, count_connections, open_connections, read_slowstart
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.testing import (
    Balancer,
    History,
    Node,
    Stage,
    Symptom,
    Workload,
    clock,
    experiment,
    haproxy_killed,
    killed,
    seconds,
)

# The steps of the experiment, as messages name them.
BEFORE = "before"
DEAD = "a broker is dead"
BACK = "the broker is back"
MOVED = "HAProxy is dead"
AFTER = "after"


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


@experiment(
    seconds=25,
    faults=[killed, haproxy_killed],
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.CONNECTIONS_SPREAD, Symptom.MARKED_DOWN],
)
def kill_broker_then_haproxy(stage: Stage) -> MonitoringResult:
    """Inject both faults under load, and take a snapshot of the monitoring interfaces at each step."""
    keeper, victim, *_ = stage.cluster.nodes
    workload = stage.workload_led_by(keeper)
    holder = stage.vip.holder() if has_vip_pair(stage) else None
    ramp = read_slowstart(stage)
    snapshots = SnapshotRecorder(stage)
    shares: dict[str, dict[str, int]] = {}

    with workload.running():
        snapshots.take(BEFORE, stage.balancers, since=clock.now())
        shares[BEFORE] = open_connections(stage, workload, BEFORE)
        with stage.chaos.inject(killed(stage.cluster, victim)):
            snapshots.take(DEAD, stage.balancers, since=find_last_injection(stage.events).at)

        await_open_ports(stage)
        snapshots.take(BACK, stage.balancers, since=clock.now())
        await_slowstart(stage, ramp)
        shares[BACK] = open_connections(stage, workload, BACK)
        lasting = count_connections(stage, BEFORE)
        undisturbed_until = clock.now()
        successor = _kill_haproxy(stage, workload, holder, snapshots) if holder else None

    cluster_names = frozenset(str(node.api.get("cluster-name")["name"]) for node in stage.cluster.nodes)
    logs = None
    if holder and successor:
        logs = read_logs(stage, workload.history, holder, successor, undisturbed_until)
    return MonitoringResult(
        history=workload.history,
        victim=victim,
        cluster_names=cluster_names,
        snapshots=snapshots.by_step,
        shares=shares,
        lasting=lasting,
        slowstart=ramp,
        logs=logs,
    )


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
