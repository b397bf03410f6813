"""Enables the shovel plugin on the running brokers, and leaves their files as they were afterwards."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pytest_rmqha.stack.cluster import Cluster, Node

PLUGIN = "rabbitmq_shovel"
IS_PLUGIN_RUNNING = f"lists:keymember({PLUGIN}, 1, application:which_applications())."
"""Erlang that returns whether the plugin is among the running applications."""
ENABLED_PLUGINS = "element(2, application:get_env(rabbit, enabled_plugins_file))."
"""Erlang that returns the path of the file that lists the enabled plugins."""
DISABLE_PLUGIN = f'[ ! -e "$1.kept" ] || {{ rabbitmq-plugins disable {PLUGIN}; mv "$1.kept" "$1"; }}'
"""Disables the plugin and restores the plugins file $1 from its copy. Without a copy, it does nothing.

The copy is needed because ``rabbitmq-plugins`` drops the file's comments.
"""


@contextlib.contextmanager
def shovel_plugin_enabled(cluster: Cluster) -> Iterator[dict[str, bool]]:
    """Enable the shovel plugin within the block, one broker at a time, where it is disabled.

    Yield for each of those brokers whether the plugin started without a restart.
    """
    disabled_on = [node for node in cluster.nodes if not _runs_shovels(node)]
    process_ids = {node: _read_process_id(node) for node in disabled_on}
    try:
        for node in disabled_on:
            file = _find_plugins_file(node)
            node.run("cp", "-p", file, f"{file}.kept")
            node.run("rabbitmq-plugins", "enable", PLUGIN)

        started = {}
        for node, process_id in process_ids.items():
            started[str(node)] = _runs_shovels(node) and _read_process_id(node) == process_id
        yield started
    finally:
        cluster.at_once(_disable_plugin, disabled_on)


def _disable_plugin(node: Node) -> None:
    node.run("sh", "-ec", DISABLE_PLUGIN, "sh", _find_plugins_file(node))


def _runs_shovels(node: Node) -> bool:
    return node.evaluate(IS_PLUGIN_RUNNING).strip() == "true"


def _read_process_id(node: Node) -> str:
    return node.evaluate("os:getpid().").strip()


def _find_plugins_file(node: Node) -> str:
    return node.evaluate(ENABLED_PLUGINS).strip().strip('"')
