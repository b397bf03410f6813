"""Finds the variables that are named after a setting of RabbitMQ, but that nothing in a broker reads.

Most come from the documentation of other images, such as Bitnami's. RabbitMQ reads only those in rabbit_env.erl.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine, get_member
from pytest_rmqha.formats.rabbitmq.broker_environment import BROKER_HOME, PREFIX
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.env_conf import read_env_conf

_SETTINGS = (
    "channel_max",
    "cluster_formation.classic_config.nodes",
    "cluster_formation.peer_discovery_backend",
    "cluster_partition_handling",
    "consumer_timeout",
    "default_queue_type",
    "disk_free_limit",
    "disk_free_limit.absolute",
    "disk_free_limit.relative",
    "heartbeat",
    "load_definitions",
    "loopback_users",
    "management.load_definitions",
    "max_message_size",
    "net_ticktime",
    "proxy_protocol",
    "queue_leader_locator",
    "queue_master_locator",
    "vm_memory_high_watermark.absolute",
    "vm_memory_high_watermark.relative",
)
_SETTING_BY_VARIABLE = {
    **{setting.upper().replace(".", "_"): setting for setting in _SETTINGS},
    "CLUSTER_NODES": "cluster_formation.classic_config.nodes",
    "CLUSTER_NODE_NAME": "cluster_formation.classic_config.nodes",
    "DEFINITIONS_FILE": "load_definitions",
    "DISK_FREE_ABSOLUTE_LIMIT": "disk_free_limit.absolute",
    "DISK_FREE_RELATIVE_LIMIT": "disk_free_limit.relative",
    "PARTITION_HANDLING": "cluster_partition_handling",
}
"""The names lack the prefix ``RABBITMQ_``. A variable counts with it or without it."""


class UnreadVariable(NamedTuple):
    name: str
    setting: str
    line: SourceLine | None
    """Its line in rabbitmq-env.conf, or None if it is a variable of the container."""


def list_unread_variables(files: Configuration, broker: str) -> Iterator[UnreadVariable]:
    """Yield those whose setting the broker's files lack. Nothing is known of an image with scripts of its own."""
    member = get_member(files.members[broker])
    lines: dict[str, SourceLine | None] = {name: None for name, value in member.environment.items() if value}
    for name, assignment in read_env_conf(member, member.environment).last.items():
        lines[name] = SourceLine(assignment.file, assignment.line, name)

    for name, line in lines.items():
        setting = _SETTING_BY_VARIABLE.get(name.removeprefix(PREFIX))
        if setting is None or _may_be_read(files, broker, name):
            continue
        if not any(setting in key for key in read_settings(member).values):
            yield UnreadVariable(name, setting, line)


def _may_be_read(files: Configuration, broker: str, name: str) -> bool:
    deployment = files.deployment
    if deployment.orchestration and deployment.orchestration.has_start_script:
        return True
    if deployment.unread_settings.get(broker) and not deployment.software.is_package:
        return True

    member = get_member(files.members[broker])
    texts = [*(file.text for file in member), *member.environment.values()]
    if container := deployment.containers.get(broker):
        is_bitnami = container.data_target != BROKER_HOME
        if is_bitnami or container.unread_image:
            return True
        texts += [container.start_script, container.build_steps]
    use = re.compile(rf"""(?:\$[({{]?|env\w*\W{{1,3}}){name}\b""")  # $NAME, $(NAME) or os:getenv("NAME")
    return any(use.search(text) for text in texts)
