"""Lists the settings that govern each way in which a link can fail, the most decisive first.

A setting that few stacks have precedes one that all have: if it is there, somebody has chosen it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha.model.findings.links import FailureMode, Link
from pytest_rmqha.rules.leads.settings import Candidate
from pytest_rmqha.rules.leads.vocabulary import Component


@dataclass(frozen=True)
class Governor:
    """The settings of one component whose key has a match for the regular expression ``keys``."""

    program: Component
    keys: str
    if_unset: str = ""
    """The setting to name if none matches, where the link depends on having one."""
    is_switch: bool = False
    """Whether only its absence is a lead."""

    def matches(self, setting: Candidate) -> bool:
        return setting.program is self.program and bool(re.search(self.keys, setting.key))


def _keepalived(keys: str, if_unset: str = "") -> Governor:
    return Governor(Component.KEEPALIVED, keys, if_unset)


def _haproxy(keys: str, if_unset: str = "") -> Governor:
    return Governor(Component.HAPROXY, keys, if_unset)


def _rabbitmq(keys: str, if_unset: str = "") -> Governor:
    return Governor(Component.RABBITMQ, keys, if_unset)


def _policies(keys: str, if_unset: str = "") -> Governor:
    return Governor(Component.POLICIES, keys, if_unset)


def _switch(program: Component, keys: str, name: str) -> Governor:
    return Governor(program, keys, name, is_switch=True)


def _queues(keys: str) -> Governor:
    return Governor(Component.QUEUES, keys)


COMPONENTS: Mapping[Link, tuple[Component, ...]] = {
    Link.VIP: (Component.KEEPALIVED, Component.BALANCER_SCRIPTS),
    Link.PROXY: (Component.HAPROXY,),
    Link.BROKER: (Component.RABBITMQ, Component.BROKER_SCRIPTS),
    Link.LEADER: (Component.POLICIES, Component.QUEUES, Component.RABBITMQ),
    Link.DISK: (Component.RABBITMQ, Component.BROKER_SCRIPTS, Component.QUEUES, Component.POLICIES),
}

_HEALTH_CHECK = (
    _haproxy(r"^server (port|addr|track|agent|observe|error-limit|on-error|check-)|^(external-|option external)"),
    _haproxy(r"^(tcp|http)-check (expect|connect)|^option \w+chk"),
    _haproxy(r"^timeout check|^server (\w*inter|fall|rise)$"),
)
_CHECK_SWITCH = _switch(Component.HAPROXY, r"^server (check|track)$", "check")
_PROXY_PROTOCOL = (_haproxy(r"(send|accept)-proxy"), _rabbitmq(r"proxy_protocol"))
_ADVERTS = _keepalived(r"^(unicast_|mcast_|virtual_router_id|auth_|version|strict|use_vmac)")
_PARTITIONS = (
    _rabbitmq(r"partition_handling", "cluster_partition_handling"),
    _rabbitmq(r"tick|detector|aten|dist_|shutdown_timeout"),
)
_START_COMMANDS = Governor(Component.BROKER_SCRIPTS, r"")
_RAFT = _rabbitmq(r"^(ra|raft|aten|quorum_\w+|stream|osiris)\b")
_REPLICAS = (
    _queues(r"initial-(group|cluster)-size"),
    _rabbitmq(r"(initial|quorum)_cluster_size"),
    _policies(r"^ha-params|group-size"),
    _policies(r"^(ha-mode|pattern|apply-to|vhost)$"),
    _queues(r"queue-type"),
    _rabbitmq(r"default_queue_type"),
)
_SYNCHRONISATION = (_policies(r"^ha-sync", "ha-sync-mode"), _policies(r"^ha-promote"), _rabbitmq(r"mirroring"))
_LIMITS = r"ttl|expires|max-(length|age)|overflow|delivery-limit|auto_delete|durable"

GOVERNORS: Mapping[FailureMode, tuple[Governor, ...]] = {
    FailureMode.VIP_UNHELD: (
        _keepalived(r"^track_(?!script)|delay|init_fail|down_timer"),
        _keepalived(r"^advert_int"),
        _keepalived(r"^(weight|rise|timeout|interface|virtual_ipaddress)$"),
    ),
    FailureMode.VIP_NOT_MOVED: (
        _switch(Component.KEEPALIVED, r"^track_(script|process|file)", "track_script"),
        _keepalived(r"^weight|delay|down_timer"),
        Governor(Component.BALANCER_SCRIPTS, r""),
        _keepalived(r"^script$"),
        _keepalived(r"^(advert_int|interval|fall|timeout|script_user|enable_script_security)$"),
    ),
    FailureMode.VIP_CUT_OFF: (
        _switch(Component.HAPROXY, r"^monitor fail", "monitor fail"),
        Governor(Component.BALANCER_SCRIPTS, r""),
        _keepalived(r"^(script|weight|interval|fall)$"),
    ),
    FailureMode.VIP_SHARED: (_ADVERTS, _keepalived(r"^(advert_int|interface|virtual_ipaddress)$")),
    FailureMode.VIP_MOVED_AGAIN: (
        _keepalived(r"preempt", "nopreempt"),
        _keepalived(r"^(state|weight)$"),
        _keepalived(r"^(fall|timeout|interval|priority)$"),
        _ADVERTS,
    ),
    FailureMode.VIP_NOT_FOUND: (
        _keepalived(r"garp_master_refresh$", "garp_master_refresh"),
        _keepalived(r"garp|vmac|_prio_"),
    ),
    FailureMode.PROXY_DOWN: (_haproxy(r"^bind$"),),
    FailureMode.PROXY_NO_SERVER: (*_PROXY_PROTOCOL, *_HEALTH_CHECK),
    FailureMode.PROXY_OTHER_ADDRESS: (_haproxy(r"server-state|resolvers|init-addr"), _haproxy(r"^server$")),
    FailureMode.PROXY_NOT_PASSING: (
        *_PROXY_PROTOCOL,
        _haproxy(r"^tcp-request|^use.(backend|server)|server-state|^source|^(server|bind) ssl"),
        _haproxy(r"^rate-limit|^max\w+rate$|^(server|bind) maxconn"),
        _haproxy(r"^mode$"),
        _haproxy(r"^(bind|server|default_backend|maxconn)$"),
    ),
    FailureMode.PROXY_NO_CHECK: (_CHECK_SWITCH, _haproxy(r"^server no-check$"), _haproxy(r"^server$")),
    FailureMode.PROXY_KEPT_BROKER: (
        _CHECK_SWITCH,
        _haproxy(r"persist"),
        _switch(Component.HAPROXY, r"^(tcp-check expect|http-check|option httpchk)", "tcp-check expect"),
        _haproxy(r"^server (port|addr|no-check)$"),
        _haproxy(r"^server (\w*inter|fall)$"),
        _haproxy(r"^timeout check", "timeout check"),
        _switch(Component.HAPROXY, r"redispatch", "option redispatch"),
        _haproxy(r"^(tcp-check connect|retries|timeout connect|stick)"),
    ),
    FailureMode.PROXY_KEPT_SESSIONS: (
        _haproxy(r"persist"),
        _haproxy(r"on-marked-down", "on-marked-down shutdown-sessions"),
        _haproxy(r"^timeout (server|tunnel)|tcp-ut|^stick"),
    ),
    FailureMode.PROXY_UNUSED_BROKER: (
        _haproxy(r"^server (disabled|backup|weight|slowstart|init-)|^use-server|^stick|server-state"),
        *_PROXY_PROTOCOL,
        *_HEALTH_CHECK,
        _haproxy(r"^(balance|server)$"),
    ),
    FailureMode.PROXY_DROPPED_CLIENTS: (_haproxy(r"^timeout (tunnel|client|server)"), _rabbitmq(r"heartbeat")),
    FailureMode.BROKER_REFUSED: (_rabbitmq(r"listeners\.|connection_max"), *_PARTITIONS[:1], _START_COMMANDS),
    FailureMode.BROKER_BLOCKED: (_rabbitmq(r"disk_free|memory"),),
    FailureMode.BROKER_NOT_PAUSED: _PARTITIONS,
    FailureMode.BROKER_STAYED_SPLIT: (*_PARTITIONS, _START_COMMANDS),
    FailureMode.BROKER_DID_NOT_WAIT: (_START_COMMANDS, _rabbitmq(r"retry_(limit|timeout)|node_type|node_cleanup")),
    FailureMode.BROKER_NOT_JOINED: (
        _START_COMMANDS,
        _rabbitmq(r"retry_(limit|timeout)|node_type|node_cleanup|feature"),
        _rabbitmq(r"^cluster_(formation|nodes)"),
        _rabbitmq(r"definitions"),
    ),
    FailureMode.BROKER_KEPT_CLIENT: (_rabbitmq(r"heartbeat", "heartbeat"), _rabbitmq(r"keepalive")),
    FailureMode.LEADER_MISSING: (_policies(r"^ha-promote"), _RAFT, *_REPLICAS, _rabbitmq(r"tick")),
    FailureMode.LEADER_FEW_REPLICAS: _REPLICAS,
    FailureMode.LEADER_NOT_SYNCHRONISED: (*_SYNCHRONISATION, _RAFT),
    FailureMode.LEADER_LOST_MESSAGES: (_queues(_LIMITS), _policies(_LIMITS), _policies(r"^ha-"), _RAFT, *_REPLICAS),
    FailureMode.DISK_LOST_DATA: (
        _rabbitmq(r"sync(?!_batch)|write_strategy|data_dir|\.dir$|node_type"),
        _START_COMMANDS,
        _queues(_LIMITS),
        _policies(_LIMITS),
        _rabbitmq(r"wal_|segment|msg_store|queue_index|classic_queue\."),
    ),
    FailureMode.UNKNOWN: (),
}
