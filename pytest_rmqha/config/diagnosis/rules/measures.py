"""What governs each measure: the lines of configuration files that are suspect when it is broken. Pure.

``suspects`` looks for them.
"""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.config.diagnosis.rule import PORTS
from pytest_rmqha.config.diagnosis.rule import Rule as Rule
from pytest_rmqha.config.diagnosis.rules import harm, harm_by_servers, harm_to_the_vip
from pytest_rmqha.config.diagnosis.rules.measures_of_logins import OF_LOGINS
from pytest_rmqha.config.diagnosis.rules.measures_of_queues import OF_QUEUES, SYNCHRONISES
from pytest_rmqha.config.diagnosis.rules.measures_of_the_vip import OF_THE_VIP, SLOW_TAKE_OVER
from pytest_rmqha.config.diagnosis.rules.measures_of_wholeness import EXPECTS_PROXY, OF_WHOLENESS, SENDS_PROXY

_TUNNEL = r"\s*timeout\s+tunnel\s"
_HEARTBEAT = r"\s*heartbeat\s*="
_SHUTS_SESSIONS = r".*\bon-marked-down\s+shutdown-sessions\b"
_MIRRORS, _STRATEGIES = "has_mirrors", "has_partition_strategies"
_WRITES = r".*\b(PUT|POST)\b"


_CONNECTS_SLOWLY = Rule(
    "haproxy.cfg",
    r"\s*timeout\s+connect\b",
    "so long a client waits for a broker that is cut off",
    amqp=True,
    harms=harm_by_servers.connects_slowly,
)
_SESSIONS_STAY = (
    Rule(
        "haproxy.cfg",
        "",
        "sessions stay on a broker that is DOWN",
        _SHUTS_SESSIONS,
        amqp=True,
    ),
    Rule(
        "haproxy.cfg",
        r"\s*server(-template)?\s",
        "its sessions stay when it is DOWN",
        given=_SHUTS_SESSIONS,
        amqp=True,
        harms=harm_by_servers.keeps_sessions,
    ),
    _CONNECTS_SLOWLY,
)

MEASURES: Mapping[str, tuple[Rule, ...]] = {
    "idle client": (
        Rule("rabbitmq.conf", rf"{_HEARTBEAT}\s*0+\s*$", "an idle client says nothing, and any time-out cuts it off"),
        Rule(
            "haproxy.cfg",
            r"\s*timeout\s+(client|server)\s",
            "must outlast two heartbeats",
            without=_TUNNEL,  # it replaces the other two
            amqp=True,
            harms=harm.cuts_idle_clients,
        ),
        Rule("haproxy.cfg", _TUNNEL, "must outlast two heartbeats", amqp=True, harms=harm.cuts_idle_clients),
        Rule(
            "rabbitmq.conf",
            _HEARTBEAT,
            "",
            _HEARTBEAT,
            harms=harm.beats_wrongly_for_idle_clients,
            usual="heartbeat = 60",
        ),
    ),
    "silent client": (
        Rule(
            "rabbitmq.conf",
            _HEARTBEAT,
            "0 never notices, two to three are waited",
            _HEARTBEAT,
            harms=harm.notices_late,
        ),
    ),
    "listening": (
        Rule("rabbitmq.conf", r"\s*listeners\.tcp\s*=\s*none\b", "no AMQP in the clear"),
        Rule(
            "rabbitmq.conf",
            r"\s*(listeners\.(tcp|ssl)\.|management\.(tcp|ssl|listener)\.ip\b)",
            "decides who is let in, and where",
            harms=harm.listens_elsewhere,
        ),
        Rule(
            "rabbitmq.conf",
            r"\s*(listeners\.(tcp|ssl)\.|management\.(tcp|ssl|listener)\.port\b)",
            "decides who is let in, and where",
            harms=harm.is_another_port,
        ),
    ),
    "connections served": (
        Rule("haproxy.cfg", "", "a broker's port for AMQP, to which something has to lead", rf".*\b({PORTS})\b"),
        Rule("haproxy.cfg", r"\s*mode\s+http\b", "AMQP needs mode tcp", amqp=True),
        Rule(
            "haproxy.cfg",
            r"\s*server\s",
            "no broker listens there",
            amqp=True,
            harms=harm_by_servers.leads_past_the_brokers,
        ),
        SENDS_PROXY,
        EXPECTS_PROXY,
        Rule(
            "haproxy.cfg",
            r"\s*bind\s+(?!0\.0\.0\.0|\*|:)\S*:\d",
            "must be reached at the VIP on either balancer",
            amqp=True,
            harms=harm.misses_the_vip,
        ),
        Rule(
            "haproxy.cfg",
            r"\s*tcp-request\s+\w+\s+(reject|silent-drop)\b",
            "turns clients away, and those of the run come from the stack's own network",
            amqp=True,
            harms=harm.turns_clients_away,
        ),
        Rule(
            "keepalived.conf",
            r"\s*(vrrp_strict|strict_mode|no_accept)\b",
            "the VIP's holder drops what clients send there",
            harms=harm_to_the_vip.deafens_the_holder,
        ),
        _CONNECTS_SLOWLY,
        Rule("haproxy.cfg", r"\s*((default-)?server\s.*\s)?maxconn\s+[1-9]\d?\b", "more clients wait", amqp=True),
    ),
    "connections spread": (
        Rule(
            "haproxy.cfg",
            r"\s*balance\s+(?!roundrobin|static-rr|leastconn|random)\w",
            "puts clients on one broker",
            amqp=True,
        ),
        Rule(
            "haproxy.cfg",
            r"\s*server\s.*\sweight\s",
            "gives it another share than the others",
            amqp=True,
            harms=harm_by_servers.gets_another_share,
        ),
        Rule("haproxy.cfg", r"\s*server\s.*\sdisabled\b", "gets nobody", amqp=True),
        Rule("haproxy.cfg", r"\s*stick\s+(on|match)\s", "keeps clients on the broker of the first one", amqp=True),
    ),
    "marked down": (
        Rule(
            "haproxy.cfg",
            r"\s*(default-)?server(-template)?\s",
            "nobody looks at it",
            amqp=True,
            harms=harm_by_servers.is_unchecked,
        ),
        Rule(
            "haproxy.cfg",
            "",
            "an L4 check passes on a frozen broker",
            r"\s*(tcp-check\s+expect|http-check|option\s+httpchk)",
            without=r".*\b(check\b.*\bssl|ssl\b.*\bcheck|option\s+external-check|type\s+httpchk)\b",  # a frozen broker shakes no hands
            amqp=True,
            usual="option tcp-check",
            harms=harm_by_servers.trusts_a_connect,
        ),
        Rule(
            "haproxy.cfg",
            rf"(.*\bcheck\s+(.*\s)?|\s*tcp-check\s+connect\s+)port\s+(?!({PORTS})\b)",
            "another port than AMQP's is looked at",
            amqp=True,
            harms=harm_by_servers.checks_another_service,
        ),
        Rule(
            "haproxy.cfg",
            r".*\s(inter|fall|fastinter|downinter)\s",
            "fall times inter and timeout check until DOWN",
            harms=harm_by_servers.checks_slowly,
            amqp=True,
        ),
        Rule(
            "haproxy.cfg",
            r"\s*timeout\s+check\b",
            "so long a frozen broker is waited for, each time",
            amqp=True,
            harms=harm_by_servers.waits_for_a_check,
        ),
    ),
    "sessions": (
        *_SESSIONS_STAY,
        Rule(
            "haproxy.cfg",
            r"\s*(retries\s+0|no\s+option\s+redispatch)\b",
            "a failed connect is not tried elsewhere",
            amqp=True,
        ),
        Rule(
            "haproxy.cfg",
            "",
            "a failed connect is not tried elsewhere",
            r"\s*option\s+redispatch\b",
            without=r"\s*no\s+option\s+redispatch\b",
            amqp=True,
        ),
    ),
    "partition": (
        Rule(
            "rabbitmq.conf",
            r"\s*cluster_partition_handling\b",
            "decides what a cut-off broker does",
            r"\s*cluster_partition_handling\b",
            harms=harm.lets_a_minority_serve,
            needs=_STRATEGIES,
        ),
        Rule(
            "rabbitmq.conf",
            r"\s*net_ticktime\s*=",
            "a silent cut is seen after up to 1.25 times that",
            harms=harm.notices_a_cut_late,
        ),
        Rule("rabbitmq.conf", "", "by default a silent cut is seen after 45 to 75 s", r"\s*net_ticktime\b"),
        Rule(
            "rabbitmq.conf",
            r"\s*classic_queue_shutdown_timeout\b",
            "how long a broker that pauses waits for a mirrored queue that hangs in its synchronisation",
            harms=harm.hangs_long,
            needs=_MIRRORS,
        ),
    ),
    "isolated broker": (
        Rule(
            "haproxy.cfg",
            "",
            "a connect, the AMQP header and most health endpoints pass on a broker that has lost its peers",
            _WRITES,
            amqp=True,
        ),
        Rule(
            "haproxy.cfg",
            r".*\s(inter|fall|fastinter|downinter)\s",
            "fall times inter and timeout check until DOWN",
            harms=harm_by_servers.checks_slowly,
            given=_WRITES,
            amqp=True,
        ),
    ),
    "cold start": (
        Rule(
            "rabbitmq.conf",
            r"\s*mnesia_table_loading_retry_(limit|timeout)\b",
            "how long a broker waits for its peers",
            harms=harm.gives_up_early,
        ),
        Rule("rabbitmq-env.conf", r".*\bforce_(boot|load)\b", "boots without its peers: what they had later is lost"),
        Rule(
            "rabbitmq.conf", r"\s*cluster_formation\.", "whom a blank broker looks for", harms=harm.looks_for_strangers
        ),
    ),
    "stall": (
        *_SESSIONS_STAY,
        SLOW_TAKE_OVER,
        Rule(
            "haproxy.cfg",
            r".*\s(inter|fall|fastinter|downinter)\s",
            "fall times inter and timeout check until DOWN",
            harms=harm_by_servers.checks_slowly,
            amqp=True,
        ),
        Rule(
            "definitions.json",
            r'.*"ha-promote-on-(failure|shutdown)":\s*"when-synced"',
            "safe, and without a mirror in sync nobody leads",
            without=SYNCHRONISES,
            needs=_MIRRORS,
        ),
    ),
    **OF_LOGINS,
    **OF_THE_VIP,
    **OF_QUEUES,
    **OF_WHOLENESS,
}
