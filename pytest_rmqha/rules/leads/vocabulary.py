"""Says which settings cannot matter to a failure, and which are so usual that they seldom do.

A setting that is in neither list counts as unusual, so the lists need not be complete. Each pattern matches a whole
``ComparedSetting.key``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum, auto


class Component(StrEnum):
    """A program, or the policies, which have their own file."""

    RABBITMQ = auto()
    POLICIES = auto()
    HAPROXY = auto()
    KEEPALIVED = auto()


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
"""Names, addresses, paths, secrets and logging."""

COMPARED_BY_PRESENCE: Mapping[Component, re.Pattern[str]] = {
    Component.HAPROXY: _compile(r"(tcp|http)-check send|stats auth|use_backend|acl|server (track|addr|resolvers)"),
    Component.KEEPALIVED: _compile(r"script|notify\w*"),
}
"""Settings whose values are names, paths or logins, which differ in every stack."""

OPTION_WITHOUT_VALUE = _compile(
    r"(no-)?(check|backup|ssl|agent-check|check-ssl|tfo|send-proxy(-v2(-ssl(-cn)?)?)?|tls-tickets|ssl-reuse)",
    r"disabled|enabled|stick|non-stick|check-(send-proxy|via-socks4)|(no|force)-(sslv3|tlsv1[0-3])|strict-sni",
    r"accept-proxy|defer-accept|transparent|v4v6|v6only",
)
OPTION_WITH_VALUE = _compile(
    r"addr|port|(fast|down)?inter|rise|fall|weight|track|observe|error-limit|on-(error|marked-(up|down))|slowstart",
    r"agent-(addr|port|inter|send)|check-(sni|alpn|proto)|proxy-v2-options|socks4|mode|user|group|level|expose-fd",
    r"maxconn|minconn|maxqueue|max-reuse|pool-(max-conn|low-conn|purge-delay)|backlog|tcp-ut|mss|nice|thread|process",
    r"resolvers|resolve-(opts|prefer|net)|init-(addr|state)|source|usesrc|interface|namespace|redir|cookie|name|id",
    r"crt|crt-list|ca-(file|verify-file|ignore-err)|crl-file|crt-ignore-err|verify|verifyhost|sni|alpn|proto",
    r"ciphers|ciphersuites|curves|ssl-(min|max)-ver",
)
"""These two have the options of HAProxy's ``server`` and ``bind``. Any other word there may be a secret."""

USUAL: Mapping[Component, re.Pattern[str]] = {
    Component.RABBITMQ: _compile(
        r"(.*\.)?ssl(_options)?\..*|tcp_listen_options\..*|auth_(mechanisms|backends)\..*|loopback_users.*",
        r"anonymous_login_user|default_queue_type|cluster_partition_handling|queue_(master|leader)_locator",
        r"vm_memory_high_watermark\..*|disk_free_limit\..*|channel_max|max_message_size|consumer_timeout",
        r"collect_statistics_interval|prometheus\..*|cluster_formation\.target_cluster_size_hint|proxy_protocol",
    ),
    Component.POLICIES: _compile(r"ha-(mode|params|sync-mode)|message-ttl|max-length(-bytes)?|max-age|delivery-limit"),
    Component.HAPROXY: _compile(
        r"mode|maxconn|balance|retries|nbthread|timeout .*|(tune\.)?ssl[.-].*|acl|use_backend|monitor|stick(-table)?",
        r"option (tcpka|clitcpka|srvtcpka|httpchk|tcp-check|redispatch)|(http|tcp)-check .*",
        r"server (check|port|inter|fastinter|downinter|rise|fall|weight|ssl|verify|send-proxy.*)|bind (ssl|alpn)",
    ),
    Component.KEEPALIVED: _compile(r"state|version|script|interval|timeout|rise|fall|weight|init_fail|notify\w*"),
}
"""Settings that most stacks have, whether or not the reference does."""
