"""Groups the symptoms into topics, and says how closely a setting is related to each."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.leads.settings import ComparedSetting, Scope
from pytest_rmqha.rules.leads.vocabulary import Component

ON_TOPIC = 3.0
"""The factor for a setting whose name has one of the topic's words."""
OUT_OF_PATH = 0.2
"""The factor for a setting of HAProxy in a section that the failure did not pass through."""


@dataclass(frozen=True, kw_only=True, eq=False)
class Topic:
    symptoms: tuple[Symptom, ...]
    programs: Mapping[Component, float]
    """The programs concerned. The weight of the main one is 1."""
    words: str
    """A regular expression for a part of a setting's key."""
    unrelated_scope: Scope | None = Scope.OTHER_PROXY

    def names(self, setting: ComparedSetting) -> bool:
        return setting.program in self.programs and bool(re.search(self.words, setting.key))

    def weigh(self, setting: ComparedSetting) -> float:
        """Return 0 for a setting of a program that is not concerned."""
        weight = self.programs.get(setting.program, 0.0)
        if self.names(setting):
            weight *= ON_TOPIC
        if setting.scope is self.unrelated_scope:
            weight *= OUT_OF_PATH
        return weight


FORMATION = Topic(
    symptoms=(Symptom.CLUSTER_FORMATION, Symptom.LISTENING, Symptom.LOST_DECLARATIONS),
    programs={Component.RABBITMQ: 1},
    words=r"cluster_formation|mnesia|khepri|boot|start|retry|definitions|feature|listen",
)
PARTITIONS = Topic(
    symptoms=(Symptom.HEALED, Symptom.PARTITION, Symptom.WRONG_PAUSE, Symptom.SLOW_PAUSE, Symptom.SILENT_PEER),
    programs={Component.RABBITMQ: 1},
    words=r"partition|tick|raft|detector|aten|dist|kernel|keepalive_interval",
)
RESOURCES = Topic(
    symptoms=(Symptom.MEMORY, Symptom.DISK),
    programs={Component.RABBITMQ: 1},
    words=r"memory|disk",
)
QUEUES = Topic(
    symptoms=(
        Symptom.REPLICAS,
        Symptom.SYNCHRONISED,
        Symptom.NO_LEADER,
        Symptom.LOSS,
        Symptom.FAILOVER_LOSS,
        Symptom.POLICY,
        Symptom.DROPPED,
        Symptom.STALL,
    ),
    programs={Component.RABBITMQ: 1, Component.POLICIES: 1},
    words=r"queue|quorum|raft|stream|mirror|^ha-|sync|consumer|ttl|expires|length|overflow|delivery|dead.letter",
)
HEALTH_CHECKS = Topic(
    symptoms=(
        Symptom.NOT_MARKED_UP,
        Symptom.CHECKED,
        Symptom.MARKED_DOWN,
        Symptom.DEAD_BROKER,
        Symptom.FROZEN_BROKER,
        Symptom.WRONGLY_DOWN,
        Symptom.SECOND_CLUSTER,
    ),
    programs={Component.HAPROXY: 1, Component.RABBITMQ: 0.2},
    words=r"check|chk|inter$|rise|fall|observe|error|track|agent|port",
)
ROUTING = Topic(
    symptoms=(
        Symptom.CONNECTIONS_SERVED,
        Symptom.CONNECTIONS_SPREAD,
        Symptom.UNUSED_BROKER,
        Symptom.SESSIONS,
        Symptom.KEPT_SESSIONS,
        Symptom.NOT_RETRIED,
        Symptom.ISOLATED_BROKER,
    ),
    programs={Component.HAPROXY: 1, Component.RABBITMQ: 0.3},
    words=r"balance|hash|stick|persist|redispatch|retr|backup|weight|use.server|marked|conn|limit|queue|slowstart",
)
IDLE_CONNECTIONS = Topic(
    symptoms=(Symptom.IDLE_CLIENT, Symptom.SILENT_CLIENT),
    programs={Component.HAPROXY: 1, Component.RABBITMQ: 1},
    words=r"timeout (client|server|tunnel)|heartbeat|keepalive|tcpka|tcp-ut|idle",
)
PROXY_PROCESS = Topic(
    symptoms=(Symptom.HAPROXY, Symptom.RELOAD, Symptom.DEAD_PLUGIN_PORT),
    programs={Component.HAPROXY: 1},
    words=r"stop|reload|grace|state|bind|check",
    unrelated_scope=None,
)
ACCESS = Topic(
    symptoms=(Symptom.OPEN_ENDPOINTS, Symptom.DEFAULT_LOGIN, Symptom.OPEN_PAGE, Symptom.LOGINS),
    programs={Component.HAPROXY: 1, Component.RABBITMQ: 1},
    words=r"stats|auth|login|loopback|http-request",
    unrelated_scope=Scope.AMQP,
)
TAKEOVER = Topic(
    symptoms=(
        Symptom.TAKE_OVER,
        Symptom.DEAD_PROXY,
        Symptom.FROZEN_PROXY,
        Symptom.FAILING_CHECK,
        Symptom.SILENT_HOLDER,
        Symptom.STOPPED_BY_SCRIPT,
    ),
    programs={Component.KEEPALIVED: 1, Component.HAPROXY: 0.2},
    words=r"garp|advert|track|script|weight|interval|fall|delay|down_timer|monitor",
)
ELECTION = Topic(
    symptoms=(Symptom.HELD_ONCE, Symptom.ONE_HOLDER, Symptom.RETURN, Symptom.PREEMPTION, Symptom.RIVAL_STANDBYS),
    programs={Component.KEEPALIVED: 1},
    words=r"garp|advert|preempt|state|vmac|unicast|strict|prio",
)
TOPICS = (
    FORMATION,
    PARTITIONS,
    RESOURCES,
    QUEUES,
    HEALTH_CHECKS,
    ROUTING,
    IDLE_CONNECTIONS,
    PROXY_PROCESS,
    ACCESS,
    TAKEOVER,
    ELECTION,
)
