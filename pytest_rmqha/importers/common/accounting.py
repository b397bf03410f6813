"""Names what a copy leaves out: the files of RabbitMQ, HAProxy and keepalived, and the brokers behind no proxy.

An importer has to guess which files matter. This one rule makes a wrong guess visible, whichever importer made it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import Enum, auto
from functools import cache
from pathlib import Path

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.formats.config_file import AmendedFile, MemberFiles
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.importers.common.listing import list_near_top, read_head, search_folder
from pytest_rmqha.importers.common.manual_setup import is_export
from pytest_rmqha.importers.kubernetes.search import list_cluster_files
from pytest_rmqha.model.findings.difference import Effect, make_guess
from pytest_rmqha.model.findings.notes import format_list

MAX_NAMED = 20


class _Kind(Enum):
    BROKER_SETTINGS = auto()
    BROKER_FILE = auto()
    DEFINITIONS = auto()
    PROXY_FILE = auto()


_KIND_BY_NAME = {
    "rabbitmq.conf": _Kind.BROKER_SETTINGS,
    "rabbitmq.config": _Kind.BROKER_SETTINGS,
    "advanced.config": _Kind.BROKER_FILE,
    "rabbitmq-env.conf": _Kind.BROKER_FILE,
    "enabled_plugins": _Kind.BROKER_FILE,
    "haproxy.cfg": _Kind.PROXY_FILE,
    "keepalived.conf": _Kind.PROXY_FILE,
}
_PACKED_EXPORT = re.compile(r"(?:definitions|export)\.json\.(?:gz|xz|zip|gpg|age|enc)")
"""Matches ``export.json.gz``, which no importer unpacks."""
_OPERATOR_RESOURCE = re.compile(r'"apiVersion"\s*:\s*"rabbitmq\.com/')
"""Matches in a resource that kubectl has printed as JSON, which no importer reads."""
_CONFIG_NAME = re.compile(r".*\.(?:cfg|conf|config)(?:[-_.].*)?|.*(?:rabbit|haproxy|keepalived).*\.(?:j2|erb|te?mpl)")
"""Matches ``edge.cfg``, ``lb.conf.standby`` or ``haproxy.j2``: the files whose content is worth a look."""
_BROKER_SETTING = re.compile(
    r"^[ \t]*(?:cluster_formation\.|cluster_partition_handling|listeners\.(?:tcp|ssl)|loopback_users"
    r"|default_(?:user|vhost|queue_type)\b|vm_memory_high_watermark|disk_free_limit|management\.\w"
    r"|load_definitions|definitions\.\w|queue_(?:master|leader)_locator|net_ticktime|consumer_timeout)"
    r"[\w.]*[ \t]*="
    r"|^[^%#\n]*\{\s*rabbit\s*,",
    re.MULTILINE,
)
"""Matches ``cluster_partition_handling = autoheal``, or ``{rabbit,`` in Erlang terms."""
_PROXY_SECTION = re.compile(
    r"^[ \t]*(?:(?:frontend|backend|listen)[ \t]+[^\s;=]+[^;=\n]*$|vrrp_instance\s)", re.MULTILINE
)
"""Matches ``backend brokers`` or ``vrrp_instance``, but neither nginx's ``listen 80;`` nor PHP's ``listen = 9000``."""
_PEER_LIST = re.compile(r"^[^#%\n]*(?:classic_config\.nodes\.\w+\s*=|cluster_nodes)", re.MULTILINE)
"""Matches ``cluster_formation.classic_config.nodes.1 =`` outside a comment."""
_COMPOSE_SERVICES = re.compile(r"^\W?services\W?:", re.MULTILINE)
"""Matches ``services:`` at the top level of a YAML file."""
_PROXY_MENTION = re.compile(r"^[^#\n]*(?:haproxy|keepalived)", re.MULTILINE)
"""Matches ``image: haproxy`` or the mount of a ``keepalived.conf``."""
_BROKER_IMAGE = re.compile(r"^[^#\n]*\bimage\W?:[ \t]*\S{0,255}(?:rabbit|rmq)", re.MULTILINE)
"""Matches ``image: our-rabbit``."""


def account_for_files(deployment: Deployment) -> Deployment:
    """Return the deployment with first assumptions that name the files in its folder that the copy does not use."""
    unused = [make_guess(text, effect=Effect.UNTESTED) for text in _describe_unused_files(deployment)]
    return replace(deployment, differences=(*unused, *deployment.differences))


def describe_unserved_brokers(names: Sequence[str]) -> str:
    """Return the assumption for the brokers that are among no proxy's servers."""
    return f"No proxy forwards AMQP to {', '.join(names)}, so clients of the entry point never connect there."


def _describe_unused_files(deployment: Deployment) -> Iterator[str]:
    paths = _list_files(deployment.folder)
    used_by_kind = _list_used_files(deployment)
    unused: dict[Path, _Kind] = {}
    for path in paths:
        kind = _recognise(path)
        if kind is not None and path.resolve() not in used_by_kind[kind]:
            unused[path] = kind

    imported = deployment.imported
    names = []
    for path, kind in unused.items():
        is_copy_of_export = imported is not None and kind is _Kind.DEFINITIONS and read_head(path) == imported.text
        if not is_copy_of_export:
            is_mounted = kind is _Kind.BROKER_SETTINGS and path.resolve() in used_by_kind[_Kind.BROKER_FILE]
            names.append(_describe_file(path, deployment, is_mounted=is_mounted))
    if names:
        reason = "No service of the copy mounts or reads" if deployment.project_files else "No host of the copy reads"
        yield (f"{reason} these files, so their settings are NOT TESTED: {format_list(names, MAX_NAMED)}.")

    if broker_projects := _list_unread_projects(paths, deployment):
        yield (
            f"No broker was recognised in {format_list(broker_projects, MAX_NAMED)}, whose services are NOT TESTED. "
            "If they are your brokers, state their roles in rmqha.yaml."
        )
    elif proxy_projects := _list_proxy_projects(paths, deployment):
        yield (
            f"The proxies in {format_list(proxy_projects, MAX_NAMED)} are NOT TESTED. If one serves these brokers, "
            "list both projects under 'include' in a new Compose file, and name that file."
        )
    cluster_files = [] if deployment.orchestration else list_cluster_files(deployment.folder)
    if cluster_files:
        listed = format_list([os.path.relpath(path, deployment.folder) for path in cluster_files], MAX_NAMED)
        yield (f"The Kubernetes resources in {listed} are NOT TESTED. To test one, name its file or folder.")


def _list_files(folder: Path) -> list[Path]:
    """Return the folder's files, the shallowest first. Near the top, that includes those that Git ignores."""
    paths, _ = search_folder(folder)
    return sorted({*paths, *list_near_top(folder)}, key=lambda path: (len(path.parts), path))


def _recognise(path: Path) -> _Kind | None:
    if path.name in _KIND_BY_NAME:
        return _KIND_BY_NAME[path.name]
    if _PACKED_EXPORT.fullmatch(path.name):
        return _Kind.DEFINITIONS
    if path.suffix == ".json":
        has_definitions = _is_broker_export(path) or _OPERATOR_RESOURCE.search(read_head(path))
        return _Kind.DEFINITIONS if has_definitions else None
    if path.name in ("definitions.yaml", "definitions.yml"):
        head = read_head(path)
        return _Kind.DEFINITIONS if "vhost" in head and "apiVersion" not in head else None
    if not _CONFIG_NAME.fullmatch(path.name):
        return None
    head = read_head(path)
    if _BROKER_SETTING.search(head):
        return _Kind.BROKER_SETTINGS
    return _Kind.PROXY_FILE if _PROXY_SECTION.search(head) else None


def _is_broker_export(path: Path) -> bool:
    """Return whether the file has definitions. An application's JSON may have ``permissions`` too, but no vhost."""
    return is_export(path) and "vhost" in read_head(path)


def _list_used_files(deployment: Deployment) -> dict[_Kind, set[Path]]:
    """Return the real paths that count as used. A file counts only in a member whose program it configures."""
    used: dict[_Kind, set[Path]] = {kind: set() for kind in _Kind}
    for broker in deployment.topology.brokers:
        files = deployment.services[broker.service].files
        settings = read_settings(MemberFiles(files, environment=dict(broker.environment)))
        used[_Kind.BROKER_SETTINGS].update(file.origin for file in settings.files)
        used[_Kind.BROKER_FILE].update(file.origin for file in files)
        used[_Kind.BROKER_FILE].update(file.original for file in files if isinstance(file, AmendedFile))
    for proxy in deployment.topology.balancers:
        used[_Kind.PROXY_FILE].update(file.origin for file in deployment.services[proxy.service].files)

    used[_Kind.DEFINITIONS].update(used[_Kind.BROKER_FILE])
    if deployment.imported is not None:
        used[_Kind.DEFINITIONS].add(deployment.imported.origin)

    resolve = cache(Path.resolve)  # most files belong to several members
    return {kind: set(map(resolve, paths)) for kind, paths in used.items()}


def _describe_file(path: Path, deployment: Deployment, *, is_mounted: bool) -> str:
    remarks = []
    if _PEER_LIST.search(read_head(path)):
        remarks.append("lists the peers")
    if is_mounted:
        remarks.append("a broker has it, but reads it only if a script puts it in place")
    if deployment.imported is None and path.suffix == ".json" and _is_broker_export(path):
        remarks.append("if your cluster has these definitions, name the file under 'definitions:' in rmqha.yaml")
    name = os.path.relpath(path, deployment.folder)
    return f"{name} ({'; '.join(remarks)})" if remarks else name


def _list_proxy_projects(paths: Sequence[Path], deployment: Deployment) -> list[str]:
    """Return the Compose files that have a proxy, if the copy has none. Otherwise they are only its alternatives."""
    if deployment.topology.balancers:
        return []
    return _list_other_projects(paths, deployment, mention=_PROXY_MENTION)


def _list_unread_projects(paths: Sequence[Path], deployment: Deployment) -> list[str]:
    """Return the Compose files with an image that is named after RabbitMQ, if the copy is made from server files."""
    if deployment.project_files or deployment.orchestration:
        return []
    return _list_other_projects(paths, deployment, mention=_BROKER_IMAGE)


def _list_other_projects(paths: Sequence[Path], deployment: Deployment, *, mention: re.Pattern[str]) -> list[str]:
    names = []
    for path in paths:
        if path.suffix not in (".yaml", ".yml") or path in deployment.project_files:
            continue
        head = read_head(path)
        if _COMPOSE_SERVICES.search(head) and mention.search(head):
            names.append(os.path.relpath(path, deployment.folder))
    return names
