"""Lets a rule examine a whole deployment, rather than the files of one member."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Container
from pytest_rmqha.deployment.origin import is_user_supplied
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import WHOLE_FILE, Finder, Place, describe_unread
from pytest_rmqha.rules.preflight.peers import NODES

BROKERS = "brokers"
"""The subject of a finding about all brokers together."""


def once_per_deployment(find: Callable[[Configuration, Context], Iterable[Place]]) -> Finder:
    """Return a finder that calls ``find`` only for the first broker, and only if the deployment is the user's."""

    def find_once(context: Context) -> Iterable[Place]:
        files = context.stack.configuration
        if files is None or files.own is None or context.files is not context.stack.members[0]:
            return ()
        return find(files, context)

    return find_once


def select_broker_containers(files: Configuration) -> dict[str, Container]:
    brokers = files.brokers
    return {name: container for name, container in files.deployment.containers.items() if name in brokers}


def make_place(line: SourceLine, subject: str, detail: str, *, unread: str = "") -> Place:
    return Place(
        file=line.file,
        number=line.number,
        text=line.text,
        detail=detail,
        subject=subject,
        depends_on=describe_unread(unread),
    )


def advise_new_cluster(change: str) -> str:
    """Return the steps for a change that abandons the brokers' data."""
    return (
        "Because the brokers will start empty, stop the publishers, let the consumers empty the queues and export the "
        f"definitions; only then {change}, recreate all brokers together, and import the definitions."
    )


def locate_brokers(files: Configuration) -> SourceLine:
    """Return the user's line that best stands for the brokers, or else the folder."""
    deployment = files.deployment
    for line in _iter_broker_lines(files):
        if is_users_file(line.file, files):
            return line
    folder = ConfigFile(name="", origin=deployment.folder, target="", content=b"", mode=0)
    return SourceLine(folder, WHOLE_FILE, BROKERS)


def is_users_file(file: ConfigFile, files: Configuration) -> bool:
    if files.deployment.uses_reference_files:
        return is_user_supplied(file, files.deployment.folder)
    return not file.is_generated


def _iter_broker_lines(files: Configuration) -> Iterator[SourceLine]:
    deployment = files.deployment
    first_broker = files.topology.brokers[0].service
    if deployment.orchestration:
        yield deployment.orchestration.find_line(deployment.orchestration.replicas)
    if first_broker in deployment.containers:
        yield deployment.containers[first_broker].line

    settings = read_settings(files.members[first_broker])
    for peer in settings.with_prefix(NODES):
        yield SourceLine(peer.file, peer.line, peer.key)
    for file in settings.files:
        yield SourceLine(file, WHOLE_FILE, BROKERS)
    for proxy in files.topology.balancers:
        yield from iter_directives(files.members[proxy.service], r"server\s+\w")


def iter_directives(proxy_files: Iterable[ConfigFile], pattern: str) -> Iterator[SourceLine]:
    """Yield the lines of HAProxy or nginx with a directive that starts with this regular expression."""
    directive = re.compile(rf"(?:^|[;{{])\s*{pattern}")
    for file in proxy_files:
        for number, text in file.bare_lines:
            if directive.search(text):
                yield SourceLine(file, number, text.strip())
