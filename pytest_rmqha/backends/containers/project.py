"""Renders the run's private Compose project, in which each service runs on its host.

The project holds secrets, so it is passed to Compose on standard input and never saved. Every member has ``restart: no``: a
killed member must stay down until the fault is healed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

from pytest_rmqha.backends.containers.addresses import DISTRIBUTION_PORTS
from pytest_rmqha.backends.member import CLIENT as CLIENT_SERVICE
from pytest_rmqha.config.compose.container_settings import PROJECT
from pytest_rmqha.config.rabbitmq.broker_environment import may_be_set
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.expectations.line import KHEPRI_FLAG, MNESIA, Line
from pytest_rmqha.topology import Pairs, Topology

CLIENT, TOXIPROXY = CLIENT_SERVICE, "rmqha-toxiproxy"
COOKIE = "RABBITMQ_ERLANG_COOKIE"
DATA = "/var/lib/rabbitmq"
DROP_INS = PurePosixPath("/etc/rabbitmq/conf.d")
LOG_TO_CONSOLE = {"RABBITMQ_LOGS": "-"}
"""Overrides the outputs in the configuration files. The checks read the console."""
READS_LOG_FILE = re.compile(r"^[^#\n]*\b(?:tail|grep|cat)\b.*(?:/log/|\.log\b|RABBITMQ_LOG)", re.MULTILINE)
"""Matches ``tail -f /var/log/rabbitmq/*.log``."""
PROXY_VARIABLES = tuple(
    name for scheme in ("http", "https", "ftp", "all") for name in (f"{scheme}_proxy", f"{scheme}_proxy".upper())
)
"""Compose injects these from the Docker client's configuration; health checks would then ask a proxy that is out of reach."""
OF_THE_HOST = frozenset(
    "hostname domainname networks ports expose extra_hosts dns dns_opt dns_search mac_address links external_links".split()  # noqa: SIM905
)
"""Docker rejects these keys for a container that joins the network namespace of another."""
MAX_PROCESSES = 4096
"""The limit of each of the user's containers, against a script that forks without end. Threads count too: an Erlang VM has
two per core and a few dozen more, so a broker and several CLI tools fit on 256 cores."""

Document = dict[str, Any]


def escape(value: Any) -> Any:
    """Protect every dollar sign in the values of a tree from Compose's interpolation."""
    if isinstance(value, Mapping):
        return {key: escape(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [escape(one) for one in value]
    return value.replace("$", "$$") if isinstance(value, str) else value


def render_services(services: Mapping[str, Service]) -> Document:
    """Return a project of private copies, in the form that ``docker compose config`` prints."""
    document: Document = {"services": {}, "volumes": {}}
    for name, service in services.items():
        mounts = [
            {"type": "volume", "source": f"{name}-{n}", "target": path, "volume": {"nocopy": path in service.hidden}}
            for n, path in enumerate(dict.fromkeys((*service.volumes, *service.hidden)))
        ]
        document["volumes"] |= {mount["source"]: {} for mount in mounts}
        document["services"][name] = escape({"init": True, **service.settings, "volumes": mounts})
    return document


def list_other_services(document: Mapping[str, Any], topology: Topology) -> dict[str, str]:
    """Return the services beside the members on their network, each with its address if the file states one."""
    members = {member.service for member in topology.members}
    return {
        name: (body["networks"][topology.network] or {}).get("ipv4_address", "")
        for name, body in document["services"].items()
        if name not in members and topology.network in (body.get("networks") or {})
    }


def find_broker_variables(
    topology: Topology, line: Line, files: Mapping[str, Sequence[ConfigFile]], cookie: str
) -> dict[str, str]:
    """Return the variables that the run adds to every broker's. ``cookie`` is empty if the brokers bring their own."""
    found = {}
    # A new broker must stay on Mnesia where Khepri is the default, because there is no way back. This enables every other
    # stable flag (rabbit_ff_controller.erl, enable_default_task/0, v4.2.0).
    if line.store == MNESIA and not line.store_is_by_default:
        found["RABBITMQ_FEATURE_FLAGS"] = f"-{KHEPRI_FLAG}"
    # The distribution port defaults to NODE_PORT + 20000 (rabbit_env.erl), but must be that of the link proxies.
    stated = [(files[broker.service], dict(broker.environment)) for broker in topology.brokers]
    if any(may_be_set(name, *broker) for broker in stated for name in ("NODE_PORT", "DIST_PORT")):
        found["RABBITMQ_DIST_PORT"] = str(DISTRIBUTION_PORTS["dist"])
    # The variable overrides the cookie file for the CLI tools, and from 3.9.4 on for the broker too.
    if cookie and any(environment.get(COOKIE) for _, environment in stated):
        found[COOKIE] = cookie
    return found


def add_data_volume(document: Document, service: str) -> None:
    """Give a broker a named data volume, so that its container can be replaced and the volume still be removed."""
    body = document["services"][service]
    mounts = body.get("volumes") or []
    if DATA not in (body.get("tmpfs") or ()) and not any(m.get("target") == DATA and m.get("source") for m in mounts):
        mount = {"type": "volume", "source": f"rmqha-data-{service}", "target": DATA}
        body["volumes"] = [*(one for one in mounts if one.get("target") != DATA), mount]
        document.setdefault("volumes", {})[mount["source"]] = {}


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
        resources = (body.get("deploy") or {}).get("resources") or {}
        limits = resources.get("limits")
        stated = int(body.get("pids_limit") or (limits or {}).get("pids") or 0)
        body["pids_limit"] = stated if stated > 0 else MAX_PROCESSES
        if limits is not None:  # Compose refuses a service whose two limits differ, even if this one is absent
            limits["pids"] = body["pids_limit"]


def add_harness(document: Document, images: Mapping[str, str], *, with_links: bool) -> None:
    services = document["services"]
    services[CLIENT] = {"image": images["client"], "labels": {"rmqha.role": "client"}, "init": True, "stdin_open": True}
    if with_links:
        services[TOXIPROXY] = {"image": images["toxiproxy"], "labels": {"rmqha.role": "toxiproxy"}}
        services[TOXIPROXY]["command"] = ["-host=0.0.0.0"]


def place_on_hosts(document: Document, services: Collection[str], network_mode: Callable[[str], str]) -> None:
    """Move the services into their hosts' namespaces, together with any sidecar that shares the network of one."""
    for name, body in document["services"].items():
        beside = str(body.get("network_mode", "")).removeprefix("service:")
        if name not in services and beside not in services:
            continue
        for key in OF_THE_HOST:
            body.pop(key, None)
        body["sysctls"] = {key: value for key, value in (body.get("sysctls") or {}).items() if key[:4] != "net."}
        body["environment"] = {**dict.fromkeys(PROXY_VARIABLES, ""), **(body.get("environment") or {})}
        body["network_mode"], body["restart"] = network_mode(name if name in services else beside), "no"


def attach_to_uplink(document: Document, network: str, uplink: str, addresses: Mapping[str, str], names: Pairs) -> None:
    """Keep the services beside the members on Docker's network, from where they reach the members through the switch."""
    for name, address in addresses.items():
        body = document["services"][name]
        body["networks"][network] = {**(body["networks"][network] or {}), "ipv4_address": address}
        stated = body.get("extra_hosts") or []
        stated = [f"{host}:{at}" for host, at in stated.items()] if isinstance(stated, Mapping) else stated
        body["extra_hosts"] = [*stated, *(f"{host}:{at}" for host, at in names)]
        body.pop("links", None)
        if len(body["networks"]) == 1:
            body.pop("ports", None)
    document.setdefault("networks", {})[network] = {"name": uplink, "external": True}


def label(document: Document, labels: Mapping[str, str]) -> None:
    """Label everything that the project creates: clean-up removes exactly what carries these labels."""
    document.pop("name", None)
    for kind in ("services", "networks", "volumes"):
        for key, body in (document.get(kind) or {}).items():
            body = document[kind][key] = body or {}
            body.pop("profiles", None)
            if body.get("name") == f"{PROJECT}_{key}":
                del body["name"]
            if not body.get("external"):
                body["labels"] = {**(body.get("labels") or {}), **escape(labels)}
