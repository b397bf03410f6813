"""Records what a Compose project says about its real containers, which the copy replaces or does not show."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import yaml

from pytest_rmqha.deployment.deployment import SCRIPTED_SETTINGS, Container, PublishedPort
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_file_at, read_file
from pytest_rmqha.formats.haproxy.binds import MAX_PORTS_PER_RANGE
from pytest_rmqha.formats.rabbitmq.broker_environment import BROKER_HOME
from pytest_rmqha.formats.yaml_reader import get_line, list_entries, parse_nodes
from pytest_rmqha.importers.common.manual_setup import edits_settings
from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.compose.container_settings import BITNAMI, SHIPPED_IMAGE_PREFIX, get_nested
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.images.broker_image import is_official
from pytest_rmqha.importers.compose.members.amendment import Origin, get_origin
from pytest_rmqha.importers.compose.members.mounts import COOKIE_FILE, is_within
from pytest_rmqha.importers.compose.network.peers import list_peers
from pytest_rmqha.importers.compose.selection.files import FILES_READ
from pytest_rmqha.importers.kubernetes.pod.bitnami import DEFAULT_DATA

_SWARM_KEYS = frozenset({"placement", "mode", "update_config", "endpoint_mode"})
_SETTINGS_FOLDER = "/etc/rabbitmq"
_SETTINGS_FILE = re.compile(r"/etc/rabbitmq/(?:rabbitmq\.conf|advanced\.config|conf\.d)")  # not /etc/rabbitmq/ca.pem
_COOKIE_VARIABLE = "RABBITMQ_ERLANG_COOKIE"
_PORT_MAPPING = re.compile(
    r"(?:(?P<address>.*):)?(?P<first>\d{1,5})(?:-(?P<last>\d{1,5}))?"  # on the host
    r":(?P<target>\d{1,5})(?P<target_range>-\d+)?(?:/tcp)?"  # in the container
)
"""Matches ``5672:5672`` and ``127.0.0.1:5671-5672:5671-5672/tcp``, but not a port that Docker chooses."""
_ANY_ADDRESS = ("0.0.0.0", "::", "[::]")  # noqa: S104 - only compared, never bound


class _ServiceNode(NamedTuple):
    file: ConfigFile
    name: yaml.ScalarNode
    body: yaml.Node


def describe_containers(context: ImportContext, members: list[Candidate]) -> dict[str, Container]:
    """Return the containers by service. One with a shipped image exists only in a run, and is left out."""
    service_nodes = list(_list_service_nodes(context))
    main_file = read_file(context.compose_files[0].absolute(), target="", folder=context.absolute_folder)
    containers = {}
    for member in members:
        if member.image.startswith(SHIPPED_IMAGE_PREFIX):
            continue
        origin = get_origin(member)
        definitions = [node for node in service_nodes if _defines(node, origin)]
        containers[member.name] = Container(
            line=_locate_service(definitions) or SourceLine(main_file, 0, member.name),
            depends_on_line=_locate_key(definitions, "depends_on"),
            has_hostname=origin.has_hostname,
            server=origin.server,
            is_in_swarm=not _SWARM_KEYS.isdisjoint(member.body.get("deploy") or ()),
            overlaps_on_update=get_nested(member.body, "deploy", "update_config", "order") == "start-first",
            data_target=DEFAULT_DATA if BITNAMI.search(member.replaced_image) else BROKER_HOME,
            sources=_list_sources(member),
            unread_image=_find_unread_image(member),
            names_peer=bool(list_peers(member)),
            command=" ".join(member.command_words),
            start_script=member.start_script,
            build_steps=member.build_steps,
            cookie=_read_cookie(member),
        )
    return containers


def list_published_ports(context: ImportContext, members: list[Candidate]) -> Iterator[PublishedPort]:
    """Yield the fixed TCP ports on which the members can be reached through their host."""
    service_nodes = list(_list_service_nodes(context))
    main_file = read_file(context.compose_files[0].absolute(), target="", folder=context.absolute_folder)
    for member in members:
        origin = get_origin(member)
        body = member.body
        kind, _, owner = str(body.get("network_mode")).partition(":")
        if kind == "service" and owner in context.project["services"]:  # only the network's owner can publish
            origin = replace(origin, service=owner)
            body = context.project["services"][owner]
        definitions = [node for node in service_nodes if _defines(node, origin)]
        entry = origin.server or "the Docker host"
        if body.get("network_mode") == "host":
            line = _locate_key(definitions, "network_mode") or SourceLine(main_file, 0, "")
            yield PublishedPort(entry=entry, port=None, target=None, service=member.name, line=line)

        line = _locate_key(definitions, "ports") or SourceLine(main_file, 0, "")
        for text in map(_format_mapping, body.get("ports", ())):
            for address, port, target in _parse_mapping(text):
                cited = line._replace(text=f"ports: {text}")
                yield PublishedPort(
                    entry=entry, port=port, target=target, service=member.name, address=address, line=cited
                )


def _format_mapping(entry: object) -> str:
    """Return an entry of ``ports`` in the short syntax."""
    if not isinstance(entry, Mapping):
        return str(entry)
    parts = [str(entry[key]) for key in ("host_ip", "published", "target") if entry.get(key)]
    return f"{':'.join(parts)}/{entry.get('protocol') or 'tcp'}"


def _parse_mapping(text: str) -> Iterator[tuple[str, int, int]]:
    """Yield the host's address, its port and the container's port."""
    match = _PORT_MAPPING.fullmatch(text)
    if match is None:
        return
    address = "" if match["address"] in _ANY_ADDRESS else match["address"] or ""
    first = int(match["first"])
    ports = range(first, int(match["last"] or first) + 1)
    for offset, port in enumerate(ports[:MAX_PORTS_PER_RANGE]):
        yield address, port, int(match["target"]) + (offset if match["target_range"] else 0)


def name_unread_settings(broker: Candidate) -> str:
    """Return what may give the broker further settings, or an empty string if all of them were read."""
    if image := _find_unread_image(broker):
        return f"the image {image}"
    if edits_settings(broker.scripts):
        if _SETTINGS_FILE.search(broker.scripts):
            return SCRIPTED_SETTINGS
        return f"what a script writes to {_SETTINGS_FOLDER}"
    for mount in broker.mounts:
        source = mount.get("source")
        if source and is_within(mount["target"], [_SETTINGS_FOLDER]):
            has_files = any(is_within(file.target, [mount["target"]]) for file in broker.files)
            if not has_files:
                return f"the volume at {mount['target']}"
    return ""


def _find_unread_image(broker: Candidate) -> str:
    """Return the image, unless its content is known: it is a public one, or its build installs RabbitMQ."""
    image = broker.replaced_image or broker.image
    if is_official(image) or BITNAMI.search(image) or image.startswith(SHIPPED_IMAGE_PREFIX):
        return ""
    installs_broker = "rabbitmq-server" in broker.build_steps and "rabbit" not in image
    return "" if installs_broker else image.removeprefix("the image ")


def _list_sources(member: Candidate) -> dict[str, str]:
    sources = {}
    for mount in member.mounts:
        if mount.get("source"):
            subpath = str(get_nested(mount, "volume", "subpath") or "")
            sources[posixpath.normpath(mount["target"])] = posixpath.join(mount["source"], subpath)
    return sources


def _read_cookie(broker: Candidate) -> str | None:
    """Return the cookie if only the variable or only the file gives it, "" if nothing does, and otherwise None."""
    variables = broker.environment
    from_variable = variables.pop(_COOKIE_VARIABLE, None)
    file = find_file_at(broker.files, f"{BROKER_HOME}/{COOKIE_FILE}")
    env_confs = [other.text for other in broker.files if other.name == "rabbitmq-env.conf"]
    other_means = "\n".join([broker.scripts, str(variables), *env_confs])
    if _find_unread_image(broker) or "cookie" in other_means.lower() or (file and from_variable):
        return None
    if file:
        return file.text.strip() or None
    if from_variable is not None:
        return from_variable or None
    may_be_mounted = any("cookie" in target for target in broker.targets) or "volumes_from" in broker.body
    return None if may_be_mounted else ""


def _defines(node: _ServiceNode, origin: Origin) -> bool:
    return node.name.value == origin.service and (not origin.files or str(node.file.origin) in origin.files)


def _locate_service(definitions: Sequence[_ServiceNode]) -> SourceLine | None:
    """Return the line of a service's name, in the first file that has it."""
    if not definitions:
        return None
    first = definitions[0]
    return SourceLine(first.file, get_line(first.name), first.name.value)


def _locate_key(definitions: Sequence[_ServiceNode], wanted: str) -> SourceLine | None:
    """Return the line of a service's key, in the first file that has it."""
    for definition in definitions:
        for key, _ in list_entries(definition.body):
            if key.value == wanted:
                return SourceLine(definition.file, get_line(key), wanted)
    return None


def _list_service_nodes(context: ImportContext) -> Iterator[_ServiceNode]:
    """Yield the file, the name and the body of each service in each of the project's files."""
    for path in dict.fromkeys(context.project[FILES_READ]):
        file = read_file(Path(path), target="", folder=context.absolute_folder)
        try:
            root = parse_nodes(file.text)
        except yaml.YAMLError:  # Compose also accepts several documents
            continue
        sections = {key.value: value for key, value in list_entries(root)}
        for name, body in list_entries(sections.get("services", root)):  # version 1 of the format has no such section
            yield _ServiceNode(file, name, body)
