"""Renders the run's private Compose project, in which each service runs on its host.

The project holds secrets, so it is passed to Compose on standard input and never saved. Every member has ``restart:
no``: a killed member must stay down until the fault is healed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Any

from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.importers.compose.container_settings import PROJECT
from pytest_rmqha.model.releases import MNESIA
from pytest_rmqha.model.releases.series import KHEPRI_FLAG, Series
from pytest_rmqha.model.topology import Pairs, Topology
from pytest_rmqha.stack.member import CLIENT as CLIENT_SERVICE

CLIENT = CLIENT_SERVICE
TOXIPROXY = "rmqha-toxiproxy"
COOKIE = "RABBITMQ_ERLANG_COOKIE"
FEATURE_FLAGS = "RABBITMQ_FEATURE_FLAGS"
DATA = "/var/lib/rabbitmq"
DROP_INS = PurePosixPath("/etc/rabbitmq/conf.d")
LOG_TO_CONSOLE = {"RABBITMQ_LOGS": "-"}
"""Overrides the outputs in the configuration files. The checks read the console."""
UNBOUND_SCHEDULERS = {"RABBITMQ_SCHEDULER_BIND_TYPE": "u"}
"""RabbitMQ binds its first scheduler, which does most of the work, to the first core. Brokers that share a machine
would all wait for that one core."""
READS_LOG_FILE = re.compile(r"^[^#\n]*\b(?:tail|grep|cat)\b.*(?:/log/|\.log\b|RABBITMQ_LOG)", re.MULTILINE)
"""Matches ``tail -f /var/log/rabbitmq/*.log``."""
PROXY_VARIABLES = (
    "http_proxy",
    "HTTP_PROXY",
    "https_proxy",
    "HTTPS_PROXY",
    "ftp_proxy",
    "FTP_PROXY",
    "all_proxy",
    "ALL_PROXY",
)
"""Compose injects these from the Docker client's configuration; health checks would then ask an unreachable proxy."""
HOST_KEYS = frozenset(
    {
        "hostname",
        "domainname",
        "networks",
        "ports",
        "expose",
        "extra_hosts",
        "dns",
        "dns_opt",
        "dns_search",
        "mac_address",
        "links",
        "external_links",
    }
)
"""Docker rejects these keys for a container that joins the network namespace of another."""
MAX_PROCESSES = 4096
"""The limit of each of the user's containers, against a script that forks without end.

Threads count too: an Erlang VM has two per core and a few dozen more, so a broker and several CLI tools fit on 256
cores.
"""

Document = dict[str, Any]


def escape(value: Any) -> Any:
    """Protect every dollar sign in the values of a tree from Compose's interpolation."""
    if isinstance(value, Mapping):
        return {key: escape(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [escape(item) for item in value]
    return value.replace("$", "$$") if isinstance(value, str) else value


def render_services(services: Mapping[str, Service]) -> Document:
    """Return a project of private copies, in the form that ``docker compose config`` prints."""
    document: Document = {"services": {}, "volumes": {}}
    for name, service in services.items():
        mounts = []
        distinct_paths = dict.fromkeys((*service.volumes, *service.hidden))
        for number, path in enumerate(distinct_paths):
            volume = f"{name}-{number}"
            document["volumes"][volume] = {}
            mounts.append(
                {"type": "volume", "source": volume, "target": path, "volume": {"nocopy": path in service.hidden}}
            )
        document["services"][name] = escape({"init": True, **service.settings, "volumes": mounts})
    return document


def list_other_services(document: Mapping[str, Any], topology: Topology) -> dict[str, str]:
    """Return the services beside the members on their network, each with its address if the file states one."""
    members = {member.service for member in topology.members}
    addresses = {}
    for name, body in document["services"].items():
        networks = body.get("networks") or {}
        if name not in members and topology.network in networks:
            attachment = networks[topology.network] or {}
            addresses[name] = attachment.get("ipv4_address", "")
    return addresses


def read_ulimits(body: Mapping[str, Any]) -> dict[str, tuple[int, int]]:
    """Return the soft and the hard value of each of a service's well-formed ``ulimits``."""
    limits = {}
    for name, value in (body.get("ulimits") or {}).items():
        soft, hard = (value.get("soft"), value.get("hard")) if isinstance(value, Mapping) else (value, value)
        with suppress(TypeError, ValueError):
            limits[name] = (int(str(soft)), int(str(hard)))
    return limits


def find_broker_variables(topology: Topology, series: Series, cookie: str) -> dict[str, str]:
    """Return the variables that the run adds to every broker's. ``cookie`` is empty if they bring their own."""
    variables = {}
    # A new broker must stay on Mnesia where Khepri is the default, because there is no way back. This enables every
    # other stable flag (rabbit_ff_controller.erl, enable_default_task/0, v4.2.0).
    if series.store == MNESIA and not series.store_is_by_default:
        variables[FEATURE_FLAGS] = f"-{KHEPRI_FLAG}"

    # The variable overrides the cookie file for the CLI tools, and from 3.9.4 on for the broker too.
    if cookie and any(dict(broker.environment).get(COOKIE) for broker in topology.brokers):
        variables[COOKIE] = cookie
    return variables


def add_data_volume(document: Document, service: str) -> None:
    """Give a broker a named data volume, so that its container can be replaced and the volume still be removed."""
    body = document["services"][service]
    mounts = body.get("volumes") or []
    is_in_memory = DATA in (body.get("tmpfs") or ())
    has_named_mount = any(mount.get("target") == DATA and mount.get("source") for mount in mounts)
    if is_in_memory or has_named_mount:
        return

    name = f"rmqha-data-{service}"
    other_mounts = [mount for mount in mounts if mount.get("target") != DATA]
    body["volumes"] = [*other_mounts, {"type": "volume", "source": name, "target": DATA}]
    document.setdefault("volumes", {})[name] = {}


def hide_image_settings(document: Document, service: str) -> None:
    """Give a broker an empty conf.d, into which the user's own files are copied, unless a mount covers that folder."""
    body = document["services"][service]
    mounts = body.get("volumes") or []
    if any(DROP_INS.is_relative_to(mount["target"]) for mount in mounts):
        return
    name = f"rmqha-settings-{service}"
    body["volumes"] = [*mounts, {"type": "volume", "source": name, "target": str(DROP_INS), "volume": {"nocopy": True}}]
    document.setdefault("volumes", {})[name] = {}


def reads_log_file(service: Service) -> bool:
    """Return whether a broker's command or script reads the log file, and would fail without it."""
    commands = [str(service.settings.get(key)) for key in ("command", "entrypoint")]
    scripts = [file.text for file in service.files if file.is_script]
    dockerfiles = [service.build.dockerfile] if service.build is not None else []
    return any(READS_LOG_FILE.search(text) for text in (*commands, *scripts, *dockerfiles))


def limit_processes(document: Document) -> None:
    """Limit the processes of every service, unless it states a limit of its own."""
    for body in document["services"].values():
        deploy = body.get("deploy") or {}
        resources = deploy.get("resources") or {}
        limits = resources.get("limits")
        deploy_limit = limits.get("pids") if limits else None
        stated_limit = int(body.get("pids_limit") or deploy_limit or 0)
        body["pids_limit"] = stated_limit if stated_limit > 0 else MAX_PROCESSES
        if limits is not None:  # Compose refuses a service whose two limits differ, even if this one is absent
            limits["pids"] = body["pids_limit"]


def add_harness(document: Document, images: Mapping[str, str], *, with_links: bool) -> None:
    """Add the load client and, if there are links between brokers, Toxiproxy."""
    services = document["services"]
    services[CLIENT] = {"image": images["client"], "labels": {"rmqha.role": "client"}, "init": True, "stdin_open": True}
    if with_links:
        services[TOXIPROXY] = {"image": images["toxiproxy"], "labels": {"rmqha.role": "toxiproxy"}}
        services[TOXIPROXY]["command"] = ["-host=0.0.0.0"]


def place_on_hosts(document: Document, services: Collection[str], network_mode: Callable[[str], str]) -> None:
    """Move the services into their hosts' namespaces, together with any sidecar that shares the network of one."""
    for name, body in document["services"].items():
        joined_service = str(body.get("network_mode", "")).removeprefix("service:")
        if name in services:
            _join_namespace(body, network_mode(name))
        elif joined_service in services:
            _join_namespace(body, network_mode(joined_service))


def _join_namespace(body: dict[str, Any], network_mode: str) -> None:
    for key in HOST_KEYS:
        body.pop(key, None)
    sysctls = body.get("sysctls") or {}
    body["sysctls"] = {key: value for key, value in sysctls.items() if not key.startswith("net.")}
    no_proxies = dict.fromkeys(PROXY_VARIABLES, "")
    environment = body.get("environment") or {}
    body["environment"] = {**no_proxies, **environment}
    body["network_mode"] = network_mode
    body["restart"] = "no"


def attach_to_uplink(document: Document, network: str, uplink: str, addresses: Mapping[str, str], names: Pairs) -> None:
    """Keep the other services on Docker's network, from where they reach the members through the switch."""
    for name, address in addresses.items():
        body = document["services"][name]
        attachment = body["networks"][network] or {}
        body["networks"][network] = {**attachment, "ipv4_address": address}

        extra_hosts = body.get("extra_hosts") or []
        if isinstance(extra_hosts, Mapping):
            extra_hosts = _format_extra_hosts(extra_hosts.items())
        body["extra_hosts"] = [*extra_hosts, *_format_extra_hosts(names)]

        body.pop("links", None)
        if len(body["networks"]) == 1:
            body.pop("ports", None)
    document.setdefault("networks", {})[network] = {"name": uplink, "external": True}


def _format_extra_hosts(names: Collection[tuple[str, str]]) -> list[str]:
    return [f"{name}:{address}" for name, address in names]


def label(document: Document, labels: Mapping[str, str]) -> None:
    """Label everything that the project creates: clean-up removes exactly what carries these labels."""
    document.pop("name", None)
    for kind in ("services", "networks", "volumes"):
        section = document.get(kind) or {}
        for key in section:
            body = section[key] or {}
            section[key] = body
            body.pop("profiles", None)
            if body.get("name") == f"{PROJECT}_{key}":
                del body["name"]  # Compose generated it, and will generate one with the run's project name
            if not body.get("external"):
                body["labels"] = {**(body.get("labels") or {}), **escape(labels)}
