"""Service levels, one table: how long clients may wait in which situation. Safety is in none of its rows.

A lost message, a second leader and a second holder of the VIP have no budget and no exception. What is here is a matter of
agreement: a stack with sound default settings keeps ``seconds``, our own reference keeps ``reference``.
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
CLEAN_PARTITION = "clean_partition"
SILENT_PARTITION = "silent_partition"
ISOLATED_BROKER = "isolated_broker"
COLD_START = "cold_start"
REJOIN = "broker_rejoins"
MEMORY_ALARM = "memory_alarm"
FAULT_ELSEWHERE = "fault_elsewhere"
SILENT_CLIENT = "silent_client"

SITUATIONS: Mapping[str, str] = {
    BROKER_KILL: "a broker is killed, stopped or taken out",
    BROKER_FREEZE: "a broker stands still; clients of its queues for half the tick time, before anybody may miss it",
    BALANCER_FAILOVER: "the balancer that holds the VIP fails",
    BALANCER_HANDOVER: "keepalived is stopped in good order on the balancer that holds the VIP",
    CLEAN_PARTITION: "links between brokers are cut, and both ends are told",
    SILENT_PARTITION: "links between brokers swallow everything: only the tick time tells",
    ISOLATED_BROKER: "a broker without its peers that does not pause (Khepri): the balancers have to drain it",
    COLD_START: "the whole cluster was down and starts",
    REJOIN: "a broker has left the cluster and joins again",
    MEMORY_ALARM: "a broker's memory alarm is over",
    FAULT_ELSEWHERE: "something happens in another vhost",
    SILENT_CLIENT: "a client says nothing any more",
}

TICK_TIME, HEARTBEAT = 60.0, 60.0
"""RabbitMQ's own defaults, in seconds."""
LATEST = 1.25
"""Erlang notices a silent peer after the tick time, more or less a quarter of it."""
RECONNECT = 15.0
"""What is left for everybody to be served elsewhere, once a broker is known to be gone."""
SHORT_TICK = 10.0
"""The tick time that is advised to whom a long one costs an outage."""
ANOTHER_BOOT = 40
"""Seconds that each broker beyond three adds to a cold start: they are stopped one after the other and boot on the same machine."""
LISTENING = 5.0
"""A consumer only listens: it may learn of a move so much later than a publisher."""


@dataclass(frozen=True)
class Objective:
    """``seconds``: on any stack. ``reference``: on our own, whose settings are made for it."""

    situation: str
    measure: str
    seconds: float
    reference: float


def _row(situation: str, measure: str, seconds: float, reference: float | None = None) -> Objective:
    return Objective(situation, measure, seconds, seconds if reference is None else reference)


TABLE: tuple[Objective, ...] = (
    _row(BROKER_KILL, "publishing", RECONNECT),
    _row(BROKER_KILL, "noticed", 15, 6),  # ours: fall 2 × (inter 1 s + timeout check 2 s)
    _row(BROKER_KILL, "recovery", 15),
    _row(BROKER_FREEZE, "publishing", TICK_TIME / 2 + RECONNECT, 15),
    _row(BROKER_FREEZE, "noticed", 15, 8),
    _row(BALANCER_FAILOVER, "publishing", 10),
    _row(BALANCER_FAILOVER, "connecting", 10),
    _row(BALANCER_FAILOVER, "failover", 10),
    _row(BALANCER_FAILOVER, "recovery", 10),
    # VRRP takes 0.4 to 0.6 s (skew time); the rest is the stop's own exec and what our looking takes
    _row(BALANCER_HANDOVER, "failover", 10, 2),
    _row(CLEAN_PARTITION, "publishing", 15),
    _row(CLEAN_PARTITION, "noticed", 10),
    _row(CLEAN_PARTITION, "recovery", 15),
    _row(SILENT_PARTITION, "publishing", LATEST * TICK_TIME + RECONNECT, 25),
    _row(SILENT_PARTITION, "noticed", LATEST * TICK_TIME + RECONNECT, 25),
    _row(SILENT_PARTITION, "recovery", 15),
    _row(ISOLATED_BROKER, "publishing", 25),
    _row(COLD_START, "publishing", 120),
    _row(COLD_START, "boot", 120),
    _row(REJOIN, "recovery", 60),
    _row(MEMORY_ALARM, "connecting", 10),
    _row(MEMORY_ALARM, "recovery", 10),
    _row(FAULT_ELSEWHERE, "publishing", 3),
    _row(SILENT_CLIENT, "noticed", 3 * HEARTBEAT + 5, 80),
)
ROWS: Mapping[tuple[str, str], Objective] = {(row.situation, row.measure): row for row in TABLE}
FOLLOWING = ("delivery", "connecting")
"""Without a row of their own they follow ``publishing`` of the same situation."""


def measures_of(situation: str) -> tuple[str, ...]:
    """What can be agreed of a situation."""
    own = [row.measure for row in TABLE if row.situation == situation]
    return tuple(dict.fromkeys([*own, *(FOLLOWING if "publishing" in own else ())]))


def delivery_after(publishing: float) -> float:
    """How long a consumer may get nothing where a publisher may wait so long: 5 s longer, and never less than 20 s.

    Of an address that moved it learns from its next heartbeat, 10 s later at most, and a mirror's consumers come back after
    its publishers. Measured where publishers have 15 s or less: 10.7 s at most (V1, N1, P2); where they have 25 s: 11.2 s;
    where they have 120 s: 73 s, as long as the publishers. Nothing needs a budget of its own.
    """
    return max(publishing, RECONNECT) + LISTENING


def connecting_after(publishing: float) -> float:
    """How long a new connection may wait where a publisher may wait so long."""
    return max(publishing, RECONNECT)


@dataclass(frozen=True)
class Objectives:
    """What counts in this run. ``agreed``: (situation, measure) -> seconds, and wins over the table. ``brokers``: of the cluster."""

    agreed: Mapping[tuple[str, str], float] = field(default_factory=dict)
    is_reference: bool = False
    brokers: int = 3

    def __call__(self, situation: str, measure: str) -> float:
        """Seconds of a machine as fast as ours."""
        if measure not in measures_of(situation):
            known = ", ".join(measures_of(situation) or SITUATIONS)
            raise UserInputError("objective", f"{situation}, {measure}", known, "use one of these")
        if (situation, measure) in self.agreed:
            return self.agreed[situation, measure]
        if row := ROWS.get((situation, measure)):
            more = ANOTHER_BOOT * max(0, self.brokers - 3) if situation == COLD_START else 0
            return (row.reference if self.is_reference else row.seconds) + more
        follow = delivery_after if measure == "delivery" else connecting_after
        return follow(self(situation, "publishing"))

    @property
    def longest_absence(self) -> tuple[float, str]:
        """The most seconds that consumers may be kept away, and in which situation."""
        return max((self(one, "delivery"), one) for one in SITUATIONS if "delivery" in measures_of(one))

    def rows(self) -> list[dict[str, object]]:
        """Every one of them as it counts here, JSON-able."""
        return [
            {
                "situation": situation,
                "measure": measure,
                "seconds": self(situation, measure),
                "agreed": (situation, measure) in self.agreed,
            }
            for situation in SITUATIONS
            for measure in measures_of(situation)
        ]


def told_hold(timeout: float) -> str:
    """What a long ``consumer_disconnected_timeout`` (seconds) costs, or nothing where it is short."""
    if timeout <= SHORT_TICK:
        return ""
    return (
        f"messages that consumers on a lost broker hold, and a queue whose single active consumer was there, wait {timeout:.0f} s; "
        f"consumer_disconnected_timeout {SHORT_TICK * 1000:.0f} makes it {SHORT_TICK:g} s"
    )


def told_cost(outage: float, tick_time: float) -> str:
    """What a long tick time costs, as a sentence, or nothing where it is short. ``outage``: what clients waited, seconds."""
    if tick_time <= SHORT_TICK or not math.isfinite(outage) or outage <= SHORT_TICK * LATEST:
        return ""
    return (
        f"a silent cut leaves clients without service for {outage:.0f} s; "
        f"net_ticktime {SHORT_TICK:g} makes it about {SHORT_TICK:g} s"
    )
