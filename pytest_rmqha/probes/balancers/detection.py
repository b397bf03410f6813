"""Makes the time for which a dead or frozen broker stays UP independent of the moment of the fault.

With ``inter 5s fall 3``, HAProxy needs between 10 and 15 s, depending on when the next check happens to be due. A run
cannot choose that moment on several balancers at once, so it judges the worst one.

That time is ``inter + (fall - 1) * fastinter``, provided that the measured time confirms those timers.

Without ``option redispatch``, some new connections fail while a dead broker is still UP. N5 judges those, and the other
promises leave them out.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.formats.haproxy.checks.timers import CheckTimers
from pytest_rmqha.formats.rabbitmq.plugin_listeners import list_messaging_ports
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.probes.balancers.reaction import read_timers
from pytest_rmqha.probes.events import find_last_injection, list_down_events
from pytest_rmqha.probes.ports.amqp_ports import list_listeners
from pytest_rmqha.scenarios.checks import Diagnoser, check_time, diagnose_all
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.history import Connect, History

TOLERANCE = 0.1  # seconds by which the clocks of the run and of HAProxy may differ
DYING = 1.0  # seconds after a kill in which a connection may fail although the broker had accepted it


def list_non_amqp_servers(stage: Stage, balancer: Balancer, broker: Node) -> frozenset[str]:
    """Return the broker's servers for other ports, such as management's, whose health checks delay no AMQP client.

    If no server is on an AMQP port, any of them may carry AMQP, so none is returned.
    """
    ports = {broker.services.amqp.port, *(listener.port for listener in list_listeners(stage.stack))}
    amqp_servers = {server for port in ports for server in balancer.servers_of(broker, port)}
    return balancer.servers_of(broker) - amqp_servers if amqp_servers else frozenset()


def list_messaging_servers(stage: Stage, balancer: Balancer, broker: Node) -> frozenset[str]:
    """Return the broker's servers for MQTT, STOMP and streams."""
    other_servers = list_non_amqp_servers(stage, balancer, broker)
    if not other_servers:
        return frozenset()
    servers: set[str] = set()
    for port in list_messaging_ports([stage.stack.config_files[broker.service]]):
        servers |= balancer.servers_of(broker, port)
    return other_servers & servers


def find_slowest_detections(
    stage: Stage, servers: Mapping[str, frozenset[str]], measured: Mapping[str, float], *, is_frozen: bool = False
) -> dict[str, float]:
    """Return by balancer the seconds until its ``servers`` are DOWN, had the broker failed just after a check."""
    slowest = dict(measured)
    for balancer in stage.balancers:
        name = str(balancer)
        for server, timers in read_timers(stage, balancer).items():
            worst_case = timers.slowest_detection_if_frozen if is_frozen else timers.slowest_detection
            if server in servers[name] and _has_taken_every_check(measured[name], worst_case, timers):
                slowest[name] = max(slowest[name], worst_case)
    return slowest


def _has_taken_every_check(measured: float, worst_case: float, timers: CheckTimers) -> bool:
    """Return whether the run confirms the timers. An agent or ``observe`` can mark a server DOWN sooner."""
    return measured >= worst_case - timers.interval - TOLERANCE


def find_misrouted(stage: Stage, history: History) -> tuple[Connect, ...]:
    """Return the connection attempts that failed while the dead broker was still UP."""
    dead_at = find_last_injection(stage.events).at + DYING
    failed = [attempt for attempt in history.connects if not attempt.ok and attempt.at >= dead_at]
    if not failed:
        return ()
    down_at = _find_down_time(stage)
    return tuple(attempt for attempt in failed if attempt.at < down_at)


def omit_attempts_routed_to_victim(stage: Stage, history: History) -> History:
    """Return the history without the connection attempts that failed while the dead broker was UP. N5 judges those.

    An attempt stays unless its client was served while the broker was still UP. If connections have failed for longer
    than the timers of the health checks explain, they all stay.
    """
    misrouted = find_misrouted(stage, history)
    if not misrouted:
        return history
    down_at = _find_down_time(stage)
    failed_for = down_at - min(attempt.at for attempt in misrouted)
    if failed_for > _find_longest_detection(stage) + DYING:
        return history

    last_served: dict[str, float] = {}  # by client
    for attempt in sorted(history.connects, key=lambda attempt: attempt.at):
        if attempt.ok and attempt.at < down_at:
            last_served[attempt.role] = attempt.at
    omitted = {attempt for attempt in misrouted if attempt.at < last_served.get(attempt.role, attempt.at)}
    return replace(history, connects=tuple(attempt for attempt in history.connects if attempt not in omitted))


def _find_down_time(stage: Stage) -> float:
    """Return when the slowest balancer first marked an AMQP server DOWN, or the time of the fault if none did."""
    injected_at = find_last_injection(stage.events).at
    irrelevant = _name_non_amqp_servers(stage)
    by_balancer: dict[str, float] = {}
    for event in list_down_events(stage.events):
        if event.at > injected_at and event.subject not in irrelevant:
            balancer, _, _server = event.subject.partition("/")
            by_balancer.setdefault(balancer, event.at)
    return max(by_balancer.values(), default=injected_at)


def _find_longest_detection(stage: Stage) -> float:
    irrelevant = _name_non_amqp_servers(stage)
    times: list[float] = []
    for balancer in stage.balancers:
        for server, timers in read_timers(stage, balancer).items():
            if f"{balancer}/{server}" not in irrelevant:
                times.append(timers.slowest_detection)
    return max(times, default=0.0)


def _name_non_amqp_servers(stage: Stage) -> set[str]:
    """Return those of all brokers, and those that the run ignores, as "balancer/backend/server"."""
    names: set[str] = set()
    for balancer in stage.balancers:
        names.update(f"{balancer}/{server}" for server in balancer.elsewhere)
        for broker in stage.cluster.nodes:
            names.update(f"{balancer}/{server}" for server in list_non_amqp_servers(stage, balancer, broker))
    return names


def check_misrouted(
    attempts: Sequence[Connect], slowest_detection: Mapping[str, float], limit: Budget, diagnose: Diagnoser
) -> list[Verdict]:
    """Check how long new connections can fail: until the last that began before the broker was DOWN has done so."""
    if not attempts:
        return []
    stays_up = max(slowest_detection.values())
    longest_attempt = max(attempt.seconds for attempt in attempts)
    failures = format_count(len(attempts), "connection attempt")
    verdict = check_time(
        f"new_connections_are_served_within({limit})",
        stays_up + longest_attempt,
        limit,
        subject="the entry point",
        action="serve every new connection again",
        diagnosis=diagnose_all(diagnose, [Symptom.NOT_RETRIED, Symptom.DEAD_BROKER]),
        detail=f"{failures} failed while the dead broker was UP, and the time is for a kill just after a health check",
        is_worst_case=True,
    )
    return [verdict]
