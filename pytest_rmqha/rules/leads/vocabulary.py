"""Names the components of a stack, and the settings that seldom matter to a failure.

Each pattern matches a whole ``Candidate.key``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum, auto


class Component(StrEnum):
    """A program, a part of the definitions, or a kind of script."""

    RABBITMQ = auto()
    POLICIES = auto()
    HAPROXY = auto()
    KEEPALIVED = auto()
    QUEUES = auto()
    BROKER_SCRIPTS = auto()
    BALANCER_SCRIPTS = auto()


def _compile(*alternatives: str) -> re.Pattern[str]:
    return re.compile("|".join(alternatives))


IRRELEVANT: Mapping[Component, re.Pattern[str]] = {
    Component.RABBITMQ: _compile(
        r"log(\..*)?|lager\..*|syslog\..*|.*\.log(ger)?(_level)?|.*http_log_dir",
        r"cluster_name|(cluster|node)_tags\..*|default_(user|vhost|permissions|user_tags)(\..*)?",
        r"cluster_formation\.classic_config\.nodes\..*|.*advertised_\w+|.*\.(ip|port|path_prefix|hostname)",
        r"(.*\.)?listeners\..*|.*load_definitions|definitions\.(import_backend|local\.path)",
        r".*(_pass|password|secret|cookie|token|certfile|keyfile)\w*",
    ),
    Component.POLICIES: _compile(
        r"(dead-letter|alternate)-exchange|dead-letter-routing-key|federation-upstream(-set)?"
    ),
    Component.HAPROXY: _compile(
        r"(no )?(log|log-.*|error-log-format|capture|option (\w+log|dontlog.*|log.*|forwardfor))",
        r"user|group|uid|gid|chroot|pidfile|daemon|quiet|master-worker|node|description|id|(pre)?setenv|(ca|crt)-base",
        r"default_backend|errorfile|monitor-uri|nameserver|email-alert|mailer",
        r"stats (socket|timeout|uri|realm|refresh|show-.*|hide-version)",
        r"(bind|server) (crt|ca-file|name|id|cookie)",
    ),
    Component.KEEPALIVED: _compile(
        r"router_id|virtual_router_id|priority|interface|(unicast|mcast)_src_ip|auth_\w+",
        r"smtp_\w+|notification_\w+|log_\w+|debug|(script_)?user|enable_script_security|\w*process_names?",
    ),
}
"""Names, addresses, paths, secrets and logging. A change to one is a lead only if it governs the failure."""

_KEEPALIVED_KEYWORDS = """
    state interface priority virtual_router_id advert_int version strict_mode use_vmac virtual_ipaddress
    nopreempt preempt_delay down_timer_adverts unicast_peer unicast_src_ip mcast_src_ip auth_type auth_pass
    garp_master_delay garp_master_repeat garp_master_refresh garp_master_refresh_repeat
    track_script track_process track_file track_interface script interval timeout weight fall rise init_fail
    script_user enable_script_security notify notify_master notify_backup notify_fault router_id
"""
KEEPALIVED_KEYWORDS = tuple(_KEEPALIVED_KEYWORDS.split())
"""The keywords by which a misspelt one is recognised, without the prefix ``vrrp_``."""
