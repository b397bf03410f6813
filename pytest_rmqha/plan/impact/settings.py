"""Places the differences that need no knowledge of the rest of the stack. An unlisted one can affect anything."""

from __future__ import annotations

from pytest_rmqha.deployment.effective.files import CERTIFICATE_SUFFIXES
from pytest_rmqha.deployment.effective.rabbitmq import PLUGINS
from pytest_rmqha.deployment.effective.renames import NAME
from pytest_rmqha.deployment.effective.setting import Setting
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.model.setting_changes import DECLARED, Program
from pytest_rmqha.plan.impact.placing import Placement, place

RABBITMQ: Placement = {
    r"log\.(console|file|connection|channel|queue|default)(\..*)?|prometheus\..*": [Area.MONITORING],
    r"management\.(cors|csp|hsts|sample_retention_policies)\..*|management\.login_session_timeout": [Area.WEB_PORTS],
    r"loopback_users(\..*)?|default_(user|pass|user_tags\..*|permissions\..*)": [Area.ACCESS],
    r"channel_max(_per_node)?|connection_max|consumer_max_per_channel|max_message_size": [Area.CAPACITY],
    r"consumer_timeout": [Area.QUEUES],
    r"heartbeat": [Area.CLIENT_TIMEOUTS, Area.BROKER_FAILOVER],
    r"net_ticktime|cluster_partition_handling(\..*)?": [Area.PARTITIONS],
}
RABBITMQ_PLUGINS: Placement = {
    r"rabbitmq_(prometheus|top|(shovel|federation)_prometheus)": [Area.MONITORING],
}
KEEPALIVED: Placement = {
    rf"\w+ ({NAME}|{DECLARED})": [],
    r"global_defs (router_id|smtp_\w+|notification_email\w*)|\w+ smtp_alert": [Area.MONITORING],
    r"global_defs vrrp_garp_\w+|vrrp_instance garp_\w+": [Area.VRRP],
    r"vrrp_instance (advert_int|state|nopreempt|preempt|preempt_delay|authentication)": [Area.VRRP],
    r"vrrp_instance (unicast_peer|unicast_src_ip)": [Area.VRRP],
    r"vrrp_instance priority|vrrp_script (interval|timeout|rise|fall|weight)": [Area.TRACKING],
}
"""A key is the kind of the outer block, and the keyword or the inner block."""
OTHER_FILES: Placement = {
    r"file services\.[^.]+\.(ports|expose)(\..*)?|Service spec\.ports\..*": [Area.PORTS],
    r"(Queue|Exchange|Binding|Policy|User|Permission|Vhost) .*": [],  # the importer turns them into definitions
    rf"file {DECLARED}": [],
}
"""A key is the kind of a resource of Kubernetes, or else "file", and the path of the value."""


def place_setting(setting: Setting) -> set[Area]:
    """Return the areas of a setting of anything but HAProxy, the definitions and the hosts."""
    scoped_key = f"{setting.scope.kind} {setting.key}"
    if setting.program is Program.RABBITMQ:
        placement = RABBITMQ_PLUGINS if setting.scope == PLUGINS else RABBITMQ
        return place(setting.key, placement, otherwise=Area.OTHER_RABBITMQ)
    if setting.program is Program.KEEPALIVED:
        return place(scoped_key, KEEPALIVED, otherwise=Area.OTHER_KEEPALIVED)
    if setting.scope.name.endswith(CERTIFICATE_SUFFIXES):
        return {Area.CERTIFICATES}
    if setting.program is Program.OTHER_FILE and setting.scope.outermost.name.endswith((".yaml", ".yml")):
        return place(scoped_key, OTHER_FILES, otherwise=Area.OTHER_FILES)
    return {Area.OTHER_FILES}
