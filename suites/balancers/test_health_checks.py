"""HAProxy's health checks: a killed or frozen broker is marked DOWN in time, and no other broker is.

A *server* is a broker's entry in an HAProxy backend. A time of infinity means never.
"""

import dataclasses
import math
from collections.abc import Mapping, Sequence

import pytest

from pytest_rmqha.probes.balancers.detection import find_slowest_detections
from pytest_rmqha.probes.balancers.marked_down import (
    Detection,
    await_frozen_marked_down,
    list_amqp_servers,
    list_other_servers,
    read_states_of_other_ports,
)
from pytest_rmqha.probes.balancers.reaction import watch_survivors
from pytest_rmqha.probes.balancers.slow_timers import note_pending_detection
from pytest_rmqha.probes.brokers.metadata_leader import choose_victim
from pytest_rmqha.probes.clients.reconnects import MOVED_WITHIN, await_moved_from_frozen
from pytest_rmqha.probes.vip.vip_members import list_untried_standbys
from pytest_rmqha.testing import (
    BROKER_FREEZE,
    BROKER_KILL,
    KNOWN_RISK,
    NOT_TESTED,
    STALL_SYMPTOMS,
    Budget,
    Count,
    Diagnoser,
    EventKind,
    Fault,
    Node,
    Note,
    Severity,
    Stage,
    Symptom,
    Verdict,
    build_safety_checkers,
    check,
    check_time,
    combine_diagnoses,
    find_event,
    format_count,
    format_groups,
    format_names,
    format_seconds,
    frozen,
    judge,
    require,
    scenario,
)

from ..node_failure.leader_killed import kill_leader_node

pytestmark = pytest.mark.rmq_requires("quorum")

CONFIRM_TIMEOUT = 60.0  # seconds; longer than a freeze, so a client that reconnects was disconnected by a balancer
FREEZE_RATE = 50  # messages per second to each queue; at the usual rate, a failing V12 can starve two cores


@scenario(
    "V11",
    title="HAProxy marks a killed broker down, and only that broker's sessions end",
    situation="broker killed behind the balancers",
    traits=["dead_broker", "kills_broker"],
    requires=["majority", "haproxy", "proxy_amqp"],
    on_servers=True,
    observes=[kill_leader_node],
)
def test_a_killed_broker_is_marked_down_and_only_its_own_sessions_break(rmq_observe, rmq_note):
    """One node gets SIGKILL under load. Every HAProxy must mark it DOWN in time, in each backend that carries
    messages. No other node may be marked DOWN."""
    kill = rmq_observe(kill_leader_node)

    limit = rmq_observe.limit("noticed")
    rmq_note(*describe_late_ports(kill.detection.others, limit))
    judge(
        check_killed_broker_is_down(kill.detection, limit, rmq_observe.diagnose),
        check_healthy_brokers_stay_up(kill.others_stayed_up, rmq_observe.diagnose),
    )
    if kill.clients_elsewhere:
        judge(check_other_sessions_stay(kill.disconnected_elsewhere, rmq_observe.diagnose))
    else:
        require(kill.clients_on_victim, "no client was connected to any broker")
        rmq_note(
            Note(NOT_TESTED, "the sessions on other brokers during a kill, because all clients were on one broker")
        )
    rmq_observe.verify_safety(kill.history)


def check_killed_broker_is_down(detection: Detection, limit: Budget, diagnose: Diagnoser) -> Verdict:
    """Check the backends for AMQP, MQTT, STOMP and streams. Only the lines of those that were late are suspect."""
    slowest = {host: max(took, detection.plugins[host]) for host, took in detection.amqp.items()}
    symptoms = []
    more = ""
    is_worst_case = detection.amqp != detection.measured_amqp
    if is_worst_case:
        more = f", for a kill just after a health check; AMQP in this kill: {format_seconds(detection.measured_amqp)}"
    if max(detection.amqp.values()) >= limit.seconds:
        symptoms.append(Symptom.DEAD_BROKER)
    if max(detection.plugins.values()) >= limit.seconds:
        symptoms.append(Symptom.DEAD_PLUGIN_PORT)
        more += "; a backend for MQTT, STOMP or streams was late"

    action = "mark the killed broker DOWN in every backend that carries messages"
    return check_marked_down(
        "a_killed_broker_is_marked_down",
        slowest,
        limit,
        diagnose,
        symptoms=symptoms,
        action=action,
        more=more,
        is_worst_case=is_worst_case,
    )


def describe_late_ports(seconds_by_host: Mapping[str, float], limit: Budget) -> list[Note]:
    """Return a known risk if the backends of other ports are slow to drop a killed broker."""
    late = {host: took for host, took in seconds_by_host.items() if took >= limit.seconds}
    if not late:
        return []
    text = f"in a backend that carries no messages, HAProxy needs {limit} or more to mark a killed broker DOWN"
    return [Note(KNOWN_RISK, f"{text} ({format_seconds(late)})")]


def check_other_sessions_stay(disconnected: Sequence[str], diagnose: Diagnoser) -> Verdict:
    reason = f"the kill disconnected {format_count(len(disconnected), 'client')} of other brokers (limit 0)"
    count = Count(len(disconnected), "clients")
    return check(
        "only_its_own_sessions_break", not disconnected, reason, diagnose(Symptom.WRONGLY_DOWN), count, timed=True
    )


def check_marked_down(
    name: str,
    seconds_by_host: Mapping[str, float],
    limit: Budget,
    diagnose: Diagnoser,
    *,
    symptoms: Sequence[Symptom],
    action: str,
    more: str = "",
    is_worst_case: bool = False,
) -> Verdict:
    """Check that even the slowest balancer marked a broker DOWN in time. ``more`` follows the times in the reason."""
    late_hosts = [host for host, took in seconds_by_host.items() if took >= limit.seconds]
    return check_time(
        name,
        max(seconds_by_host.values()),
        limit,
        subject="HAProxy",
        action=action,
        diagnosis=combine_diagnoses([diagnose(symptom, host=late_hosts) for symptom in symptoms]),
        detail=format_seconds(seconds_by_host) + more,
        is_worst_case=is_worst_case,
    ).about(late_hosts, seconds_by_host)


def check_healthy_brokers_stay_up(stayed_up: bool, diagnose: Diagnoser) -> Verdict:
    subject = "no healthy broker" if stayed_up else "a healthy broker"
    reason = f"{subject} was marked DOWN; all must stay UP"
    return check("no_other_is_marked_down", stayed_up, reason, diagnose(Symptom.WRONGLY_DOWN), timed=True)


def freeze_broker(stage: Stage, victim: Node) -> Fault:
    """Freeze a broker, and restart it if it resumes as a separate partition.

    With slow health checks it stays frozen until its peers consider it down. With Mnesia it then remains partitioned
    under any strategy (docs/known-behaviour.md). Do not query the peers during the freeze: their management API would
    block and prolong it.
    """
    fault = frozen(stage.cluster, victim)
    peers = stage.cluster.others(victim)
    restarted = False

    def is_gone() -> bool:
        nonlocal restarted
        if fault.is_gone():
            return True
        if not restarted and any(reports_partition(peer) for peer in peers):
            restarted = True
            stage.timeline.add(EventKind.NOTE, str(victim), "restarted because it resumed as a separate partition")
            victim.kill()
            victim.start()
        return False

    return dataclasses.replace(fault, is_gone=is_gone)


@scenario(
    "V12",
    title="HAProxy marks a frozen broker down, and its clients move to other brokers",
    situation="broker frozen behind the balancers",
    runs_with="partitions",
    traits=["frozen_broker"],
    requires=["majority", "haproxy", "proxy_amqp"],
    on_servers=True,
    seconds=10,
    faults=[freeze_broker, frozen],
    symptoms=[Symptom.MARKED_DOWN, Symptom.SESSIONS],
)
def test_a_frozen_broker_is_marked_down_and_its_clients_move(rmq_stage, rmq_note):
    """A frozen broker closes no connection, so HAProxy must notice the freeze and disconnect the broker's clients."""
    if rmq_stage.series.metadata_needs_majority:  # freezing the metadata leader affects more than its clients
        victim = choose_victim(rmq_stage, "leader")
    else:
        victim = rmq_stage.choose_broker_with_clients(rmq_stage.cluster.nodes[-1])
    workload = rmq_stage.workload_led_by(rmq_stage.cluster.others(victim)[0], rate=FREEZE_RATE)
    victim_servers = {balancer: list_amqp_servers(balancer, victim) for balancer in rmq_stage.balancers}
    healthy_servers = list_other_servers(rmq_stage, victim)

    with workload.running():
        serving_balancers = tuple(map(str, rmq_stage.find_serving_balancers()))
        clients = rmq_stage.place_publishers(workload, "ha.load", victim, patience=CONFIRM_TIMEOUT)
        with rmq_stage.chaos.inject(freeze_broker(rmq_stage, victim)):
            frozen_at = find_event(rmq_stage.events, EventKind.FAULT_INJECTED).at
            down_after = await_frozen_marked_down(victim_servers, frozen_at)
            other_ports = read_states_of_other_ports(victim, victim_servers)
            unmoved_clients = set(clients) - await_moved_from_frozen(rmq_stage, clients, frozen_at)
            survivors = watch_survivors(rmq_stage, healthy_servers, frozen_at)
            note_pending_detection(rmq_stage, victim_servers)

    rmq_note(*list_untried_standbys(rmq_stage, "the sessions of a frozen broker"))
    require(clients, "no client was connected to the frozen broker")
    limit = rmq_stage.budget.of(BROKER_FREEZE, "noticed")
    servers_by_host = {str(balancer): servers for balancer, servers in victim_servers.items()}
    slowest = find_slowest_detections(rmq_stage, servers_by_host, down_after, is_frozen=True)
    stayed_up = any(math.isinf(took) for host, took in down_after.items() if host in serving_balancers)
    clients_move = check_clients_move(
        victim, unmoved_clients, serving_balancers, rmq_stage.diagnose, stayed_up=stayed_up
    )
    verdicts = [
        check_frozen_broker_is_down(victim, down_after, slowest, other_ports, limit, rmq_stage.diagnose),
        clients_move,
    ]
    if survivors.down or survivors.has_settled:
        verdicts.append(check_healthy_servers_stay_up(survivors.down, rmq_stage.diagnose))
    if unmoved_clients:  # their waits ended with the heal, and chance decided which other clients shared them
        safety = [checker(workload.history) for checker in build_safety_checkers(rmq_stage.diagnose)]
        judge(*verdicts, *(explain_loss(verdict, unmoved_clients, clients_move) for verdict in safety))
        return
    judge(*verdicts)
    symptoms = STALL_SYMPTOMS[BROKER_FREEZE]
    rmq_stage.verify_service(workload.history, situation=BROKER_KILL, symptoms=symptoms, every_connection=True)
    require(survivors.has_settled, "the health checks of the other brokers had no result when the freeze had to end")


def check_frozen_broker_is_down(
    victim: Node,
    measured: Mapping[str, float],
    slowest: Mapping[str, float],
    other_ports: Mapping[str, frozenset[str]],
    limit: Budget,
    diagnose: Diagnoser,
) -> Verdict:
    """Check the AMQP port. The broker's other ports may have other health checks, so their states are only reported."""
    more = ""
    is_worst_case = slowest != measured
    if is_worst_case:
        more = f", for a freeze just after a health check; in this freeze: {format_seconds(measured)}"
    if any(other_ports.values()):
        more += f"; its other ports: {format_groups(other_ports)}"
    return check_marked_down(
        "a_frozen_broker_is_marked_down",
        slowest,
        limit,
        diagnose,
        symptoms=[Symptom.FROZEN_BROKER],
        action=f"mark the AMQP port of the frozen {victim} DOWN on every balancer",
        more=more,
        is_worst_case=is_worst_case,
    )


def check_clients_move(
    victim: Node, unmoved: set[str], balancers: Sequence[str], diagnose: Diagnoser, *, stayed_up: bool
) -> Verdict:
    """Check that no client stayed on the frozen broker. The ``balancers`` that serve clients must disconnect them."""
    reason = f"{format_count(len(unmoved), 'client')} stayed connected to the frozen {victim}"
    diagnosis = diagnose(Symptom.KEPT_SESSIONS, host=balancers if unmoved else None)
    if stayed_up:
        reason += ", which HAProxy had not marked DOWN"
        diagnosis = combine_diagnoses([diagnose(Symptom.FROZEN_BROKER), diagnosis])
    else:
        reason += f" for more than {MOVED_WITHIN} after HAProxy had marked it DOWN"
    return check(
        "its_clients_move",
        not unmoved,
        reason,
        diagnosis,
        Count(len(unmoved), "clients"),
        timed=True,
        severity=Severity.OUTAGE,
    )


def explain_loss(verdict: Verdict, unmoved: set[str], clients_move: Verdict) -> Verdict:
    """If clients that stayed on the frozen broker have lost messages, blame the lines that kept them there.

    A broker that resumes as a separate partition promotes its own mirror, and confirms what its peers never get.
    """
    if any(stream in unmoved for stream, _queue in verdict.lost_streams):
        return dataclasses.replace(verdict, locations=(*clients_move.locations, *verdict.locations))
    return verdict


def check_healthy_servers_stay_up(down: set[str], diagnose: Diagnoser) -> Verdict:
    """Check that no server of a healthy broker went ``down``. Each is written "balancer/backend/server"."""
    reason = f"healthy brokers that HAProxy marked DOWN: {format_names(down)}; all must stay UP"
    balancers = {server.partition("/")[0] for server in down}
    diagnosis = diagnose(Symptom.WRONGLY_DOWN, host=balancers)
    return check("no_other_is_marked_down", not down, reason, diagnosis, Count(len(down), "servers"), timed=True)


def reports_partition(node: Node) -> bool:
    return any(member.get("partitions") for member in node.view().values())
