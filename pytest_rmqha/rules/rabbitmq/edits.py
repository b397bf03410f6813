"""Edits of the brokers' settings."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.editing.broker_settings import remove_setting, set_settings
from pytest_rmqha.formats.editing.changes import Change, NotEditable
from pytest_rmqha.formats.editing.lines import read_code, remove_line
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.model import releases
from pytest_rmqha.rules.definitions.password_edits import draft_password
from pytest_rmqha.rules.engine.rule import Match, edit
from pytest_rmqha.rules.engine.stack_context import GUEST
from pytest_rmqha.rules.preflight.peers import NODES, STRATEGY_KEY
from pytest_rmqha.rules.rabbitmq.elections import POLL_INTERVAL, SHORT_POLL_MILLISECONDS, polls_slowly

HEARTBEAT = 20
TICKTIME = 10
QUEUE_SHUTDOWN_MILLISECONDS = 5000
SIZE_HINT = "cluster_formation.target_cluster_size_hint"
POLL_INTERVAL_BY_HAND = (
    f"the brokers' settings cannot be edited. Set {POLL_INTERVAL} = {SHORT_POLL_MILLISECONDS} on each, or "
    f"{{aten, [{{poll_interval, {SHORT_POLL_MILLISECONDS}}}]}} in Erlang terms, and run rmqha fix again"
)
NEW_USER = "app"
MIN_SIMILARITY = 0.7
"""Of two host names, for one to count as a misspelling of the other."""
_SIMPLE_COMMAND = re.compile(r"(?:touch|rabbitmqctl)\s[^;&\\]*")  # rabbitmqctl force_boot, not indented


def _list_matched_settings(match: Match) -> list[BrokerSetting]:
    """Return the settings on the line of a match. A line of Erlang terms can have several."""
    settings = match.context.settings.values.values()
    on_line = [setting for setting in settings if (setting.file, setting.line) == (match.file, match.number)]
    key_pattern = re.compile(match.rule.pattern)
    return [setting for setting in on_line if key_pattern.match(f"{setting.key} = {setting.value}")]


@edit(
    f"Let brokers and clients notice a dead connection, with a heartbeat of {HEARTBEAT} s.",
    caution=f"A client whose only thread is busy for {2 * HEARTBEAT} s is then disconnected.",
)
def set_heartbeat(match: Match, _: Configuration) -> Iterator[Change]:
    yield from set_settings(match.context.settings, {"heartbeat": HEARTBEAT})


@edit(
    "Pause the minority in a partition, so that no side confirms messages that are then discarded.",
    caution="A broker also pauses when most of the others are stopped for maintenance.",
)
def pause_minority(match: Match, files: Configuration) -> Iterator[Change]:
    if len(files.brokers) < 3:
        raise NotEditable("with two brokers, pause_minority stops both. Add a third host first")
    settings = match.context.settings
    yield from set_settings(settings, {STRATEGY_KEY: "pause_minority"})
    for option in settings.with_prefix(f"{STRATEGY_KEY}."):
        yield remove_setting(option)


@edit(
    f"Notice a silent partition after about {TICKTIME} s.",
    caution="Every broker needs the same value, and a host that stalls for that long then counts as cut off.",
)
def shorten_ticktime(_: Match, files: Configuration) -> Iterator[Change]:
    for broker in files.brokers.values():
        yield from set_settings(read_settings(broker), {"net_ticktime": TICKTIME})


@edit(
    "Replace a silent leader of the metadata store before the health check takes every broker out of service.",
    caution="With a short poll_interval, the leaders of queues can move if their host stalls for two seconds.",
)
def shorten_elections(_: Match, files: Configuration) -> Iterator[Change]:
    for broker in files.brokers.values():
        settings = read_settings(broker)
        if not polls_slowly(settings):
            continue
        try:
            yield from set_settings(settings, {POLL_INTERVAL: SHORT_POLL_MILLISECONDS})
        except NotEditable as error:
            raise NotEditable(POLL_INTERVAL_BY_HAND) from error


@edit("Keep a pausing broker from waiting minutes for a mirrored queue.")
def shorten_queue_shutdown(match: Match, _: Configuration) -> Iterator[Change]:
    yield from set_settings(match.context.settings, {"classic_queue_shutdown_timeout": QUEUE_SHUTDOWN_MILLISECONDS})


@edit("Let a booting broker wait the default five minutes for its peers.")
def restore_table_wait(match: Match, _: Configuration) -> Iterator[Change]:
    for setting in _list_matched_settings(match):
        yield remove_setting(setting)


@edit("Remove the setting for version 1 of classic queues, with which the broker does not start.")
def remove_queue_version(match: Match, _: Configuration) -> Iterator[Change]:
    for setting in _list_matched_settings(match):
        yield remove_setting(setting)


@edit(
    "Stop forcing the boot, which discards the newer data of the other brokers.",
    caution="After a full stop, a broker then waits for the one that stopped last.",
)
def stop_forcing_boot(match: Match, _: Configuration) -> Iterator[Change]:
    if match.file is None or not _SIMPLE_COMMAND.fullmatch(read_code(match.file, match.number)):
        raise NotEditable("the command is part of a longer one")
    yield remove_line(match.file, match.number)


@edit(
    "Stop expecting the PROXY protocol, which the balancers do not send.",
    caution="Any other proxy in front of the brokers must not send it either.",
)
def stop_expecting_proxy(match: Match, files: Configuration) -> Iterator[Change]:
    for balancer in files.balancers.values():
        if not any(files.is_own(file) for file in balancer if file.name.endswith(".cfg")):
            raise NotEditable("your haproxy.cfg is not in the folder, and may send it")
        if any("send-proxy" in file.bare_text for file in balancer):
            raise NotEditable("some of HAProxy's servers do send it")
    yield from set_settings(match.context.settings, {"proxy_protocol": "false"})


@edit(
    "Listen on all addresses, so that balancers reach the broker.",
    question="May the port be open on every interface? Otherwise name the address that the balancers use.",
)
def listen_everywhere(match: Match, _: Configuration) -> Iterator[Change]:
    for setting in _list_matched_settings(match):
        host, _separator, port = setting.value.rpartition(":")
        if not setting.key.startswith("listeners.") or not host:
            raise NotEditable(f"{setting.key} is not the address of an AMQP listener")
        yield from set_settings(match.context.settings, {setting.key: port})


_NODE_NAMES = "Are these the node names of your brokers, as they are in the tested stack?"


@edit("List the brokers, so that a new one joins the cluster instead of booting alone.", question=_NODE_NAMES)
def list_peers(match: Match, _: Configuration) -> Iterator[Change]:
    settings = match.context.settings
    if settings.with_prefix(NODES):
        raise NotEditable("the brokers have different lists of peers")
    nodes = match.context.stack.node_names
    yield from set_settings(settings, {f"{NODES}{number}": node for number, node in enumerate(nodes, 1)})


@edit("Correct a misspelt node name, so that a new broker finds its peers.", question=_NODE_NAMES)
def correct_peer_name(match: Match, _: Configuration) -> Iterator[Change]:
    nodes_by_host = {node.partition("@")[2]: node for node in match.context.stack.node_names}
    for setting in _list_matched_settings(match):
        if setting.value in nodes_by_host.values():
            continue
        host = setting.value.rpartition("@")[2]
        similar_hosts = difflib.get_close_matches(host, nodes_by_host, n=1, cutoff=MIN_SIMILARITY)
        if not similar_hosts:
            raise NotEditable(f"{setting.value} is not like the name of any broker of the tested stack")
        yield from set_settings(match.context.settings, {setting.key: nodes_by_host[similar_hosts[0]]})


@edit(
    "Import the definitions only once all brokers have joined, so that each queue gets its replicas.",
    caution="An existing queue keeps its single replica until you run 'rabbitmq-queues grow NODE all' for each broker.",
)
def await_all_brokers(match: Match, files: Configuration) -> Iterator[Change]:
    yield from _set_size_hint(match, files)


@edit("Import the definitions only once all brokers run, so that each mirrored queue gets its mirrors.")
def await_brokers_of_mirrors(match: Match, files: Configuration) -> Iterator[Change]:
    yield from _set_size_hint(match, files)


def _set_size_hint(match: Match, files: Configuration) -> Iterator[Change]:
    series = match.context.stack.series
    if series is not None and releases.CLUSTER_SIZE_HINT.is_missing_from(series.name):
        raise NotEditable(f"RabbitMQ {series.name} lacks that setting. Import the queues after the cluster has formed")
    yield from set_settings(match.context.settings, {SIZE_HINT: len(files.brokers)})


@edit(
    "Lower the limit of free disk space, below which publishers are blocked.",
    question="Is the limit wrong, or do your servers have more free space than this machine?",
)
def lower_disk_limit(match: Match, _: Configuration) -> Iterator[Change]:
    if "disk_free_limit.absolute" not in match.context.settings.values:
        raise NotEditable("the limit depends on the memory of your servers")
    yield from set_settings(match.context.settings, {"disk_free_limit.absolute": "2GB"})


@edit(
    f"Create the user {NEW_USER}, with a random password, in place of guest.",
    question="Can your applications log in as that user? On an existing cluster, add it and delete guest by hand.",
)
def replace_default_user(match: Match, _: Configuration) -> Iterator[Change]:
    is_defined = any(user.get("name") == GUEST for user in match.context.stack.definitions.list_entries("users"))
    if not is_defined:  # otherwise the definitions are edited
        values = {"default_user": NEW_USER, "default_pass": draft_password(NEW_USER)}
        yield from set_settings(match.context.settings, values)
