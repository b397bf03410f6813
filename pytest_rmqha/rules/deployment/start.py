"""Rules for how the brokers of a Compose project are started: by their scripts, with their plugins, and by Swarm."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Storage
from pytest_rmqha.deployment.facts.data_folders import find_data_mount
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import DATA_VOLUME, compose_project
from pytest_rmqha.rules.engine.examples import BROKERS as EXAMPLE_BROKERS
from pytest_rmqha.rules.engine.examples import HARMLESS_SETTING, Example, FileTexts, text_file
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import (
    BROKERS,
    locate_brokers,
    make_place,
    once_per_deployment,
    select_broker_containers,
)

_DELAY_PLUGIN = "rabbitmq_delayed_message_exchange"
_ENABLES_DELAY_PLUGIN = re.compile(rf"rabbitmq-plugins (?:-\S+ )?enable[\w\s\\-]{{1,500}}{_DELAY_PLUGIN}")
"""Matches ``rabbitmq-plugins enable --offline rabbitmq_delayed_message_exchange``."""
_STOP_DURING_BOOT = re.compile(r"rabbitmq-server (?:-detached|&(?!&))[\s;&]+rabbitmqctl stop_app")
"""Matches ``rabbitmq-server -detached; rabbitmqctl stop_app``, with no command in between that could wait."""
_DAEMON_AFTER_WAIT = re.compile(
    r"^(?:tail -[fF] [^\s&]+|sleep infinity)[ \t]*\n\s*(?:exec )?(?P<daemon>keepalived|haproxy|rabbitmq-server)\b",
    re.MULTILINE,
)
"""Matches the line ``tail -f /dev/null``, followed by ``exec keepalived``."""


def _with_script(*lines: str, entrypoint: str = "[sh, /start.sh]") -> FileTexts:
    project = compose_project("volumes: [./start.sh:/start.sh]", f"entrypoint: {entrypoint}")
    return project | text_file("start.sh", "#!/bin/sh", *lines)


@finder_rule(
    id="deployment.script-not-executable",
    title="A start script is not executable",
    harm=Severity.NO_START,
    claims={Certainty.RISK: always},
    message="a container does not start if its start script is not executable",
    fix="Run 'chmod +x' on the script and commit that, or pass the script to its shell.",
    example=Example(
        before=_with_script("exec rabbitmq-server", entrypoint="[/start.sh]"),
        after=_with_script("exec rabbitmq-server"),
    ),
)
@once_per_deployment
def find_scripts_not_executable(files: Configuration, _: Context) -> Iterator[Place]:
    """This is only a risk, because the folder may be a copy that has lost its permissions."""
    for name, container in select_broker_containers(files).items():
        for script in files.deployment.services[name].unexecutable_programs:
            detail = f"{script} is not executable; unless it is where you deploy it, the broker does not start"
            yield make_place(container.line, f"{script} of {name}", detail)


@finder_rule(
    id="deployment.daemon-never-started",
    title="A start script never starts its program",
    harm=Severity.NO_START,
    claims={Certainty.RISK: always},
    message="a start script that waits forever does not reach its next command",
    fix="Remove the command that waits, and run the last program in the foreground.",
    example=Example(
        before=_with_script("tail -f /dev/null", "exec rabbitmq-server"), after=_with_script("exec rabbitmq-server")
    ),
)
@once_per_deployment
def find_daemons_never_started(files: Configuration, _: Context) -> Iterator[Place]:
    for name, container in files.deployment.containers.items():
        if unreached := _DAEMON_AFTER_WAIT.search(container.start_script):
            daemon = unreached["daemon"]
            detail = f"the start script waits forever before {daemon}, which runs only if something else starts it"
            yield make_place(container.line, name, detail)


_JOIN = ("rabbitmqctl stop_app", "rabbitmqctl join_cluster rabbit@rmq1", "rabbitmqctl start_app", "wait")
_REMOVE_JOIN = (
    f"{remedies.ONCE_DATA_LASTS}, replace stop_app, join_cluster and start_app with "
    "'until rabbitmqctl await_startup; do sleep 1; done'."
)


@finder_rule(
    id="deployment.join-before-boot",
    title="A script joins a broker before it has booted",
    harm=Severity.NO_START,
    claims={Certainty.RISK: always},
    message="rabbitmqctl fails on a broker that is not up yet, which then does not join its cluster",
    fix=f"{_REMOVE_JOIN} {remedies.LIST_NODES} {remedies.JOINING_ERASES}",
    fix_variants={remedies.ERLANG_TERMS: f"{_REMOVE_JOIN} {remedies.LIST_NODES_IN_TERMS} {remedies.JOINING_ERASES}"},
    example=Example(
        before=_with_script("rabbitmq-server &", *_JOIN),
        after=_with_script("rabbitmq-server &", "until rabbitmqctl await_startup; do sleep 1; done", "wait"),
    ),
)
@once_per_deployment
def find_joins_before_boot(files: Configuration, _: Context) -> Iterator[Place]:
    """The fix removes stop_app: with Khepri, that can destroy classic queues if its broker has lost its disk."""
    detail = "the start script runs stop_app without waiting for the broker; if that boots slowly, it does not join"
    for name, container in select_broker_containers(files).items():
        if _STOP_DURING_BOOT.search(container.start_script) and "join_cluster" in container.start_script:
            yield make_place(container.line, name, detail)


@finder_rule(
    id="deployment.overlapping-update",
    title="An update runs two brokers on the same data",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="with start-first, Swarm starts a broker while its predecessor still uses the same data",
    fix="Set deploy.update_config.order to stop-first.",
    example=Example(
        before=compose_project(DATA_VOLUME, "deploy: {update_config: {order: start-first}}"),
        after=compose_project(DATA_VOLUME, "deploy: {update_config: {order: stop-first}}"),
    ),
)
@once_per_deployment
def find_overlapping_updates(files: Configuration, _: Context) -> Iterator[Place]:
    detail = "with start-first, an update in Swarm runs two brokers on the same data if both are placed on one host"
    for name, container in select_broker_containers(files).items():
        if container.overlaps_on_update and find_data_mount(files, name).storage is Storage.LASTING:
            yield make_place(container.line, name, detail)


def _enables_delay_plugin(files: Configuration, broker: str) -> bool:
    plugins, _place = read_enabled_plugins(files.members[broker]) or (set(), "")
    container = files.deployment.containers.get(broker)
    commands = f"{container.start_script};{container.build_steps}" if container else ""
    return _DELAY_PLUGIN in plugins or _ENABLES_DELAY_PLUGIN.search(commands) is not None


@finder_rule(
    id="deployment.delayed-messages",
    title="Delayed messages have only one copy",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="the delayed-message plugin keeps each waiting message on one broker, whatever the type of its queue",
    fix="Delay messages in a quorum queue with a TTL and at-least-once dead-lettering, "
    "and disable the plugin only when it holds no more messages.",
    example=Example(
        before=_with_script(f"rabbitmq-plugins enable --offline {_DELAY_PLUGIN}", "exec rabbitmq-server"),
        after=_with_script("exec rabbitmq-server"),
    ),
)
@once_per_deployment
def find_delayed_messages(files: Configuration, context: Context) -> Iterator[Place]:
    if not any(_enables_delay_plugin(files, broker) for broker in files.brokers):
        return
    detail = f"if clients use {_DELAY_PLUGIN}, each waiting message has one copy, which fails with its broker"
    series = context.stack.series
    if series is not None and releases.MNESIA_REMOVED.is_in(series.name):
        detail += f"; the original plugin also needs Mnesia, which RabbitMQ {series.name} lacks"
    yield make_place(locate_brokers(files), BROKERS, detail)


def _servers_with_cookies(*cookies: str) -> FileTexts:
    files = text_file("rmqha.yaml", 'version: "3.13"')
    for broker, cookie in zip(EXAMPLE_BROKERS, cookies, strict=True):
        files |= text_file(f"{broker}/etc/rabbitmq/rabbitmq.conf", HARMLESS_SETTING)
        files |= text_file(f"{broker}/var/lib/rabbitmq/.erlang.cookie", cookie)
    return files


@finder_rule(
    id="deployment.different-cookie-files",
    title="The servers have different Erlang cookies",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always},
    message="brokers whose Erlang cookies differ cannot form a cluster",
    fix=(
        "Compare 'sha256sum /var/lib/rabbitmq/.erlang.cookie' on the servers. If they agree, correct the folder. "
        "Otherwise give this server the cookie of the others, and restart its broker."
    ),
    example=Example(
        before=_servers_with_cookies("example-one", "example-one", "example-two"),
        after=_servers_with_cookies("example-one", "example-one", "example-one"),
    ),
)
@once_per_deployment
def find_different_cookie_files(files: Configuration, _: Context) -> Iterator[Place]:
    for name, path in files.deployment.odd_cookies.items():
        masked = ConfigFile(name=path.name, origin=path, target="", content=b"***", mode=0)
        detail = f"{name} cannot join its peers, because their Erlang cookies differ"
        yield make_place(SourceLine(masked, 1, masked.text), name, detail)
