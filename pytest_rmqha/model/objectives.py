"""Service level objectives: how long clients may have to wait in each situation.

Safety has no objective: a lost message, a second leader or a second VIP holder always fails. The limits here can be
changed by an agreement.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_rmqha.errors import UserInputError

BROKER_KILL = "broker_killed"
BROKER_FREEZE = "broker_frozen"
BALANCER_FAILOVER = "balancer_failover"
BALANCER_HANDOVER = "balancer_handover"
BALANCER_CUT_OFF = "balancer_cut_off"
CLEAN_PARTITION = "clean_partition"
SILENT_PARTITION = "silent_partition"
ISOLATED_BROKER = "isolated_broker"
COLD_START = "cold_start"
REJOIN = "broker_rejoins"
MEMORY_ALARM = "memory_alarm"
FAULT_ELSEWHERE = "fault_elsewhere"
SILENT_CLIENT = "silent_client"
SERVICE_RESTART = "service_restarts"
HOST_REBOOT = "host_reboots"

SITUATIONS: Mapping[str, str] = {
    BROKER_KILL: "a broker is killed, stopped or removed",
    BROKER_FREEZE: (
        "a broker is frozen; clients of its queues wait for half the tick time, too short for its peers to notice"
    ),
    BALANCER_FAILOVER: "the balancer that holds the VIP fails",
    BALANCER_HANDOVER: "keepalived is stopped gracefully on the balancer that holds the VIP",
    BALANCER_CUT_OFF: (
        "the balancer that holds the VIP can reach no broker; by default, the limit of balancer_failover "
        "plus the time to notice a frozen broker"
    ),
    CLEAN_PARTITION: "links between brokers are cut, and both ends see the connection close",
    SILENT_PARTITION: "links between brokers drop all traffic, which is detected only after the tick time",
    ISOLATED_BROKER: "an isolated broker does not pause (Khepri), so the balancers must take it out of rotation",
    COLD_START: "the cluster starts after all brokers were down",
    REJOIN: "a broker rejoins the cluster after leaving it",
    MEMORY_ALARM: "a broker's memory alarm clears",
    FAULT_ELSEWHERE: "a fault occurs in another virtual host",
    SILENT_CLIENT: "a client stops responding",
    SERVICE_RESTART: "on a server, systemd starts a program after its crash or a reboot",
    HOST_REBOOT: "a server is rebooted",
}

USUAL_BROKERS = 3  # the size of the cluster to which the default limits apply

# All times are in seconds.
TICK_TIME = 60.0  # RabbitMQ's default
HEARTBEAT = 60.0  # RabbitMQ's default
LATEST = 1.25  # Erlang detects a silent peer after the tick time, plus or minus a quarter
RECONNECT = 15.0  # for clients to be served elsewhere once a broker is known to be down
SHORT_TICK = 10.0  # the tick time to recommend where a long one causes an outage
ANOTHER_BOOT = 40  # added to a cold start per broker beyond three: they stop in turn and boot on one machine
LISTENING = 5.0  # a consumer only receives, so it may notice a failover this much later than a publisher


@dataclass(frozen=True)
class DefaultLimit:
    """A time limit: ``seconds`` for any stack with sound defaults, ``reference`` for the tuned reference stack."""

    situation: str
    measure: str
    seconds: float
    reference: float


def _row(situation: str, measure: str, seconds: float, reference: float | None = None) -> DefaultLimit:
    if reference is None:
        reference = seconds
    return DefaultLimit(situation=situation, measure=measure, seconds=seconds, reference=reference)


TABLE: tuple[DefaultLimit, ...] = (
    _row(BROKER_KILL, "publishing", RECONNECT),
    _row(BROKER_KILL, "noticed", 15, reference=6),  # reference: fall 2 × (inter 1 s + timeout check 2 s)
    _row(BROKER_KILL, "recovery", 15),
    _row(BROKER_FREEZE, "publishing", TICK_TIME / 2 + RECONNECT, reference=15),
    _row(BROKER_FREEZE, "noticed", 15, reference=8),
    _row(BALANCER_FAILOVER, "publishing", 10),
    _row(BALANCER_FAILOVER, "connecting", 10),
    _row(BALANCER_FAILOVER, "failover", 10),
    _row(BALANCER_FAILOVER, "recovery", 10),
    # VRRP takes 0.4 to 0.6 s (skew time); the rest covers the stop command and the probe
    _row(BALANCER_HANDOVER, "failover", 10, reference=2),
    _row(BALANCER_CUT_OFF, "publishing", 25, reference=18),  # the sum follows an agreement on either of its parts
    _row(CLEAN_PARTITION, "publishing", 15),
    _row(CLEAN_PARTITION, "noticed", 10),
    _row(CLEAN_PARTITION, "recovery", 15),
    _row(SILENT_PARTITION, "publishing", LATEST * TICK_TIME + RECONNECT, reference=25),
    _row(SILENT_PARTITION, "noticed", LATEST * TICK_TIME + RECONNECT, reference=25),
    _row(SILENT_PARTITION, "recovery", 15),
    _row(ISOLATED_BROKER, "publishing", 25),
    _row(COLD_START, "publishing", 120),
    _row(COLD_START, "boot", 120),
    _row(REJOIN, "recovery", 60),
    _row(MEMORY_ALARM, "connecting", 10),
    _row(MEMORY_ALARM, "recovery", 10),
    _row(FAULT_ELSEWHERE, "publishing", 3),
    _row(SILENT_CLIENT, "noticed", 3 * HEARTBEAT + 5, reference=80),
    _row(SERVICE_RESTART, "recovery", 90),
    _row(HOST_REBOOT, "boot", 600),
)
ROWS: Mapping[tuple[str, str], DefaultLimit] = {(row.situation, row.measure): row for row in TABLE}
FOLLOWING = ("delivery", "connecting")
"""Metrics that are derived from ``publishing`` of the same situation unless they have their own row."""


def list_metrics(situation: str) -> tuple[str, ...]:
    """Return the metrics that have an objective in this situation."""
    metrics = [row.measure for row in TABLE if row.situation == situation]
    if "publishing" in metrics:
        metrics += [metric for metric in FOLLOWING if metric not in metrics]
    return tuple(metrics)


def delivery_after(publishing: float) -> float:
    """Return the delivery limit for a publishing limit: 5 s longer, and at least 20 s.

    A consumer waits 15 s for a delivery before it reconnects, and consumers of a mirrored queue resume after its
    publishers. The longest delivery gaps that were measured support this:

        publishing limit    longest gap
        up to 15 s          10.7 s (scenarios V1, N1 and P2)
        25 s                11.2 s
        120 s               73 s, the same as for the publishers
    """
    return max(publishing, RECONNECT) + LISTENING


def connecting_after(publishing: float) -> float:
    """Return the limit for a new connection that follows from a publishing limit."""
    return max(publishing, RECONNECT)


@dataclass(frozen=True)
class Objectives:
    """The limits of one run. ``agreed`` maps (situation, metric) to seconds and overrides the table."""

    agreed: Mapping[tuple[str, str], float] = field(default_factory=dict)
    is_reference: bool = False
    brokers: int = USUAL_BROKERS

    def __call__(self, situation: str, measure: str) -> float:
        """Return the limit in seconds, before ``--rmq-budget-scale`` is applied."""
        if measure not in list_metrics(situation):
            known = ", ".join(list_metrics(situation) or SITUATIONS)
            name = f"{situation}, {measure}"
            raise UserInputError("objective", name, known, "use one of these names", code="unknown_objective")
        if (situation, measure) in self.agreed:
            return self.agreed[situation, measure]

        row = ROWS.get((situation, measure))
        if row is None:
            publishing = self(situation, "publishing")
            return delivery_after(publishing) if measure == "delivery" else connecting_after(publishing)

        if situation == BALANCER_CUT_OFF:  # the health checks must give up on every broker before the VIP can move
            return self(BROKER_FREEZE, "noticed") + self(BALANCER_FAILOVER, "publishing")

        limit = row.reference if self.is_reference else row.seconds
        if situation == COLD_START:
            extra_brokers = max(0, self.brokers - USUAL_BROKERS)
            limit += ANOTHER_BOOT * extra_brokers
        return limit

    @property
    def longest_absence(self) -> tuple[float, str]:
        """The longest time for which consumers may be without deliveries, and its situation."""
        situations = [situation for situation in SITUATIONS if "delivery" in list_metrics(situation)]
        return max((self(situation, "delivery"), situation) for situation in situations)

    def rows(self) -> list[dict[str, object]]:
        """Return all effective objectives as JSON-serialisable rows."""
        rows: list[dict[str, object]] = []
        for situation in SITUATIONS:
            for measure in list_metrics(situation):
                limit = self(situation, measure)
                is_agreed = (situation, measure) in self.agreed
                rows.append({"situation": situation, "measure": measure, "seconds": limit, "agreed": is_agreed})
        return rows


def describe_consumer_timeout_cost(timeout: float) -> str:
    """Describe the cost of a long ``consumer_disconnected_timeout`` (seconds); return "" if it is short."""
    if timeout <= SHORT_TICK:
        return ""
    return (
        "after a broker is lost, its consumers' unacknowledged messages and single active consumer queues "
        f"wait {timeout:.0f} s; consumer_disconnected_timeout {SHORT_TICK * 1000:.0f} reduces this to {SHORT_TICK:g} s"
    )


def describe_tick_time_cost(outage: float, tick_time: float) -> str:
    """Describe the cost of a long tick time, given the measured outage in seconds; return "" if it is short."""
    outlasts_short_tick = math.isfinite(outage) and outage > SHORT_TICK * LATEST
    if tick_time <= SHORT_TICK or not outlasts_short_tick:
        return ""
    return (
        f"a silent partition leaves clients without service for {outage:.0f} s; "
        f"net_ticktime {SHORT_TICK:g} reduces this to about {SHORT_TICK:g} s"
    )
