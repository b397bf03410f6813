"""Problems of an unhealthy stack, and the symptoms that lead from a failure to lines of the configuration."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass, replace
from enum import StrEnum

from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp


class Symptom(StrEnum):
    """What went wrong. ``rules.catalogue`` has the rules that find the suspect lines for each symptom."""

    CLUSTER_FORMATION = "cold start"  # the brokers do not form one cluster when they boot
    HEALED = "healed partition"  # the cluster stays split after a partition
    MEMORY = "memory alarm"
    DISK = "disk alarm"
    REPLICAS = "replicas"  # a queue has too few replicas
    SYNCHRONISED = "synchronisation"  # a replica does not catch up with its leader
    HELD_ONCE = "VIP held once"  # the VIP has several holders in the steady state
    NO_HOLDER = "no holder"  # it has none
    HAPROXY = "haproxy runs"  # HAProxy is not running
    NOT_MARKED_UP = "servers up"  # HAProxy does not mark a running broker UP
    CHECKED = "servers checked"  # HAProxy has no health check for a broker
    LISTENING = "listening"  # a broker does not listen on the expected address and port
    IDLE_CLIENT = "idle client"  # a client that sends only heartbeats is disconnected
    SILENT_CLIENT = "silent client"  # a dead client is noticed too late
    CONNECTIONS_SERVED = "connections served"  # new connections do not reach a broker
    CONNECTIONS_SPREAD = "connections spread"  # connections are spread unevenly over the brokers
    UNUSED_BROKER = "unused broker"  # a broker gets no clients, even when the others are down
    MARKED_DOWN = "marked down"  # HAProxy notices a failed broker too late
    SESSIONS = "sessions"  # clients are not moved away from a failed broker
    PARTITION = "partition"  # the brokers react to a partition wrongly or too late
    ISOLATED_BROKER = "isolated broker"  # HAProxy keeps using a broker that has lost its peers
    SECOND_CLUSTER = "second cluster"  # HAProxy sends clients to a broker that has returned with an empty disk
    RELOAD = "reload"  # a reload of HAProxy ends established sessions
    STALL = "stall"  # clients wait too long for confirms or deliveries
    OPEN_ENDPOINTS = "open doors"  # an endpoint needs no login, or accepts the default one
    LOGINS = "logins"  # no user of the application has permissions
    TAKE_OVER = "take-over"  # the VIP does not leave a failed balancer in time
    ONE_HOLDER = "one holder"  # the VIP does not settle on one holder after a split brain
    RETURN = "return"  # a returning balancer interrupts clients
    STOPPED_BY_SCRIPT = "stopped by script"  # keepalived's own scripts have stopped it on all that could hold the VIP
    LOSS = "loss"  # confirmed messages are lost
    POLICY = "policy"  # no mirroring policy applies to a queue
    DROPPED = "dropped"  # a TTL or a length limit discards messages
    LOST_DECLARATIONS = "declared things"  # declared queues or exchanges disappear

    # Each of these is one mechanism of a symptom above, for a check that knows its fault.
    DEAD_BROKER = "dead broker"  # HAProxy is late to notice a broker whose ports are closed
    DEAD_PLUGIN_PORT = "dead plugin port"  # the same in a backend for MQTT, STOMP or streams
    FROZEN_BROKER = "frozen broker"  # HAProxy is late to notice a broker that accepts connections, but hangs
    WRONGLY_DOWN = "wrongly down"  # HAProxy marks a healthy broker DOWN
    KEPT_SESSIONS = "kept sessions"  # clients stay connected to a broker that is DOWN
    NOT_RETRIED = "not retried"  # a connection to a dead broker is not passed on to another in time
    NO_LEADER = "no leader"  # no mirror may replace a queue's leader
    FAILOVER_LOSS = "failover loss"  # confirmed messages are lost without a partition
    WRONG_PAUSE = "wrong pause"  # the minority does not pause in a partition, or the majority does
    SLOW_PAUSE = "slow pause"  # a broker that has noticed a partition takes long to pause
    SILENT_PEER = "silent peer"  # the brokers are late to notice a peer that has fallen silent
    DEAD_PROXY = "dead proxy"  # keepalived keeps the VIP although HAProxy has exited
    FAILING_CHECK = "failing check"  # no balancer takes the VIP, because a check fails although HAProxy works
    FROZEN_PROXY = "frozen proxy"  # keepalived's check notices an HAProxy that has exited, but not one that hangs
    CUT_OFF_PROXY = "cut-off proxy"  # keepalived keeps the VIP although HAProxy can reach no broker
    SILENT_HOLDER = "silent holder"  # the standby is late to notice a holder that has stopped advertising
    PREEMPTION = "preemption"  # a former holder takes the VIP back
    RIVAL_STANDBYS = "rival standbys"  # several standbys take the VIP in one failover
    DEFAULT_LOGIN = "default login"  # guest can log in with the default password
    OPEN_PAGE = "open page"  # a page needs no login


@dataclass(frozen=True)
class Problem:
    """Something that is unhealthy. ``str()`` returns its ``text``."""

    text: str
    symptom: Symptom | str = ""
    """Empty if no rule applies."""
    hosts: tuple[str, ...] = ()
    """The services that misbehave."""
    _: KW_ONLY
    queue: tuple[str, str] | None = None
    """The vhost and the name of the unhealthy queue, if the problem concerns one."""
    is_statistics_lag: bool = False
    """Whether a broker merely has no statistics yet. They appear some seconds after it boots."""

    def __str__(self) -> str:
        return self.text

    def as_reported_by(self, member: str) -> Problem:
        """Return the problem as reported by ``member``, which is also its host unless it names another."""
        return replace(self.attribute_to((member,)), text=f"{member}: {self.text}")

    def attribute_to(self, hosts: tuple[str, ...]) -> Problem:
        """Return the problem with these hosts, unless it names its own."""
        return replace(self, hosts=self.hosts or hosts)


def find_misbehaving_hosts(problems: Iterable[Problem]) -> list[str]:
    """Return the hosts that misbehave.

    A problem can name several hosts. If one of them also has a problem of its own, it is taken to be the cause, and the
    others are not blamed.
    """
    groups = [problem.hosts for problem in problems]
    individually_blamed = {hosts[0] for hosts in groups if len(hosts) == 1}
    misbehaving = set(individually_blamed)
    for hosts in groups:
        if individually_blamed.isdisjoint(hosts):
            misbehaving.update(hosts)
    return sorted(misbehaving)


@contextmanager
def blaming(symptoms: Iterable[str], hosts: Iterable[str] = ()) -> Iterator[None]:
    """Attach the symptoms and the misbehaving hosts to a failure in the block. Both are read only on failure."""
    try:
        yield
    except (StackNotUp, InvariantNotUpheld) as error:
        error.symptoms = tuple(dict.fromkeys(symptom for symptom in symptoms if symptom))
        if not error.hosts:
            error.hosts = tuple(hosts)
        raise
