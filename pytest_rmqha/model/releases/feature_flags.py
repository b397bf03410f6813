"""The names of the feature flags of RabbitMQ and its bundled plugins, in every supported release series.

They are those of the ``-rabbit_feature_flag`` attributes in the source of each series' last release.
"""

from __future__ import annotations

import re

KNOWN_FLAGS = (
    "classic_mirrored_queue_version",
    "classic_queue_type_delivery_support",
    "delete_ra_cluster_mqtt_node",
    "detailed_queues_endpoint",
    "direct_exchange_routing_v2",
    "drop_unroutable_metric",
    "empty_basic_get_metric",
    "feature_flags_v2",
    "implicit_default_bindings",
    "khepri_db",
    "listener_records_in_ets",
    "maintenance_mode_status",
    "message_containers",
    "message_containers_deaths_v2",
    "mqtt_v5",
    "quorum_queue",
    "quorum_queue_non_voters",
    "rabbit_exchange_type_local_random",
    "rabbit_mqtt_qos0_queue",
    "restart_streams",
    "stream_filtering",
    "stream_queue",
    "stream_sac_coordinator_unblock_group",
    "stream_single_active_consumer",
    "stream_update_config_command",
    "tie_binding_to_dest_with_keep_while_cond",
    "topic_binding_projection_v4",
    "topic_binding_projection_v5",
    "track_qq_members_uids",
    "tracking_records_in_ets",
    "user_limits",
    "virtual_host_metadata",
)
_RELEASE_FLAG = re.compile(r"rabbitmq_\d+\.\d+\.\d+")
"""Matches ``rabbitmq_4.1.0``. From 4.0 on, each series adds such a flag."""


def is_known_flag(name: str) -> bool:
    return name in KNOWN_FLAGS or _RELEASE_FLAG.fullmatch(name) is not None
