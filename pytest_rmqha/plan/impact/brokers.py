"""Places the changes of a broker's settings and plugins."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.plan.impact.placing import Placement, list_changed_keys, place

SETTINGS: Placement = {
    r"log\.(console|file|connection|channel|queue|default)(\..*)?|prometheus\..*": [Area.MONITORING],
    r"management\.(cors|csp|hsts|sample_retention_policies)\..*|management\.login_session_timeout": [Area.WEB_PORTS],
    r"loopback_users(\..*)?|default_(user|pass|user_tags\..*|permissions\..*)": [Area.ACCESS],
    r"channel_max(_per_node)?|connection_max|consumer_max_per_channel|max_message_size": [Area.CAPACITY],
    r"consumer_timeout": [Area.QUEUES],
    r"heartbeat": [Area.CLIENT_TIMEOUTS, Area.BROKER_FAILOVER],
    r"net_ticktime|cluster_partition_handling(\..*)?": [Area.PARTITIONS],
}
PLUGINS: Placement = {
    r"rabbitmq_(prometheus|top|(shovel|federation)_prometheus)": [Area.MONITORING],
}


def compare_broker(old: Sequence[ConfigFile], new: Sequence[ConfigFile]) -> set[Area]:
    areas: set[Area] = set()
    for key in list_changed_keys(_read_values(old), _read_values(new)):
        areas |= place(key, SETTINGS, otherwise=Area.OTHER_RABBITMQ)
    for plugin in _read_plugins(old) ^ _read_plugins(new):
        areas |= place(plugin, PLUGINS, otherwise=Area.OTHER_RABBITMQ)
    return areas


def list_parsed_files(broker: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return the files of which ``compare_broker`` sees every setting. Erlang terms and shell code can hold more."""
    settings = read_settings(broker)
    doubtful = {problem.file for problem in settings.unparsed} | {line.file for line in settings.malformed}
    in_conf_syntax = [file for file in settings.files if file.name.endswith(".conf") and "env.conf" not in file.name]
    parsed = [file for file in in_conf_syntax if file not in doubtful]
    if read_enabled_plugins(broker):
        parsed += [file for file in broker if file.name == "enabled_plugins"]
    return parsed


def _read_values(broker: Sequence[ConfigFile]) -> dict[str, str]:
    return {key: setting.value for key, setting in read_settings(broker).values.items()}


def _read_plugins(broker: Sequence[ConfigFile]) -> set[str]:
    enabled = read_enabled_plugins(broker)
    if enabled is None:
        return set()
    plugins, _where = enabled
    return plugins
