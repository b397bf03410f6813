"""What governs whether a stack is whole: the part of ``measures`` that is asked when it does not come up, or not back. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.config.diagnosis.rule import NOTIFIED, Rule
from pytest_rmqha.config.diagnosis.rules import harm, harm_by_limits, harm_by_servers, harm_to_the_vip
from pytest_rmqha.expectations.problems import Measure

_STRATEGY = r"\s*cluster_partition_handling\b"
_STOPS = f".*(?:{harm_to_the_vip.STOPS_HAPROXY.pattern})"
_STOPPED = "stops haproxy, and a balancer without it can't get the VIP"

SENDS_PROXY = Rule(
    "haproxy.cfg",
    r"\s*(default-)?server\s.*\ssend-proxy",
    "the broker must expect it",
    amqp=True,
    harms=harm_by_servers.surprises_the_broker,
)
EXPECTS_PROXY = Rule(
    "rabbitmq.conf",
    r"\s*proxy_protocol\s*=\s*true",
    "every balancer must send it",
    harms=harm.surprises_the_balancer,
)
MUST_FIT = Rule(
    "keepalived.conf",
    r"\s*(virtual_router_id|auth_type|auth_pass|unicast_src_ip|unicast_peer|virtual_ipaddress)\b",
    "must fit on both balancers",
    harms=harm_to_the_vip.differs_between_balancers,
)

OF_WHOLENESS: Mapping[str, tuple[Rule, ...]] = {
    Measure.HEALED: (
        Rule(
            "rabbitmq.conf",
            rf"{_STRATEGY}\.pause_if_all_down\.nodes\.",
            "no broker is called so, and nobody pauses for it",
            harms=harm.looks_for_strangers,
            needs="has_partition_strategies",
        ),
        Rule(
            "rabbitmq.conf",
            rf"{_STRATEGY}\s*=\s*ignore\b",
            "the parts of a cut cluster stay apart",
            needs="has_partition_strategies",
        ),
        Rule(
            "rabbitmq.conf",
            rf"{_STRATEGY}\.pause_if_all_down\.recover\s*=\s*ignore\b",
            "who did not pause stays apart",
            needs="has_partition_strategies",
        ),
        Rule(
            "rabbitmq.conf",
            "",
            "by default the parts of a cut cluster stay apart",
            _STRATEGY,
            needs="has_partition_strategies",
        ),
    ),
    Measure.MEMORY: (
        Rule(
            "rabbitmq.conf",
            r"\s*vm_memory_high_watermark\.(absolute|relative)\b",
            "a broker needs more, and blocks its publishers",
            harms=harm_by_limits.allows_little_memory,
        ),
    ),
    Measure.DISK: (
        Rule(
            "rabbitmq.conf",
            r"\s*disk_free_limit\.(absolute|relative)\b",
            "more than is free, and publishers are blocked",
            harms=harm_by_limits.wants_much_disk,
        ),
    ),
    Measure.HELD_ONCE: (
        MUST_FIT,
        Rule(
            "keepalived.conf",
            r"\s*advert_int\b",
            "must fit on both balancers",
            harms=harm_to_the_vip.advertises_at_its_own_pace,
        ),
    ),
    Measure.HAPROXY: (
        Rule(NOTIFIED, _STOPS, _STOPPED),
        Rule("keepalived.conf", rf"\s*notify(?!_stop)\w*\s{_STOPS}", _STOPPED),
    ),
    Measure.UP: (
        Rule(
            "haproxy.cfg",
            r"\s*server(-template)?\s",
            "no broker listens there",
            harms=harm_by_servers.leads_to_nobody,
        ),
        Rule(
            "haproxy.cfg",
            r"\s*tcp-check\s+connect\s+(.*\s)?port\s",
            "no broker listens there",
            amqp=True,
            harms=harm_by_servers.asks_nobody,
        ),
        SENDS_PROXY,
        EXPECTS_PROXY,
        Rule(
            "haproxy.cfg",
            r".*\s(inter|downinter|rise)\s",
            "rise times inter until a broker that was DOWN is UP",
            harms=harm_by_servers.comes_up_slowly,
        ),
    ),
    Measure.CHECKED: (
        Rule("haproxy.cfg", r"\s*server(-template)?\s", "nobody looks at it", harms=harm_by_servers.is_never_looked_at),
    ),
}
