"""Builds a ``ServerStack`` from the settings. This is the ``Backend`` for servers."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.backends.common.files import (
    adopt_deployment_series,
    collect_problems,
    load_configuration,
    read_deployment_topology,
    resolve_store,
)
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.escaping import format_items
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.importers.collected import require_collected
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import HAPROXY, Topology
from pytest_rmqha.results.model import ServerChange
from pytest_rmqha.results.runs.folder import refuse_unwritable
from pytest_rmqha.servers.addresses import require_stated_addresses
from pytest_rmqha.servers.collect import collect, survey
from pytest_rmqha.servers.collect.programs import KEEPALIVED, RABBITMQ
from pytest_rmqha.servers.load_host import LoadHost
from pytest_rmqha.servers.safety.consent import Inspection, inspect_servers, require_no_traffic
from pytest_rmqha.servers.safety.proposal import propose
from pytest_rmqha.servers.server import Server
from pytest_rmqha.servers.ssh.inventory import list_hosts
from pytest_rmqha.servers.ssh.ssh import SshConnection
from pytest_rmqha.servers.stack import ServerStack
from pytest_rmqha.settings.inputs import import_deployment
from pytest_rmqha.settings.settings import Settings

CAPABILITIES = frozenset({"links", "servers", "reboots"})
TOOLS = ("systemd-run", "journalctl", "nft", "ss", "bash", "awk", "timeout")
HAS_PREFLIGHT = False
WHEN_STOPPED = {
    KEEPALIVED: "so this host cannot hold the VIP",
    HAPROXY: (
        "although keepalived is. A run needs HAProxy on the standby too, so no notify script of keepalived may stop it"
    ),
}


def read_topology(settings: Settings) -> Topology:
    """Return the topology of the collected folder. No server is contacted."""
    return read_deployment_topology(settings, validate_files)


preview_topology = read_topology


def resolve_series(settings: Settings, topology: Topology) -> Settings:
    """Return the settings with the release series and the metadata store of the collected folder."""
    settings = adopt_deployment_series(settings, topology, validate_files)
    settings = settings.with_release(import_deployment(settings, topology).version, settings.asked_patch)
    return resolve_store(settings, topology)


def validate_files(files: Configuration, problems: Problems | None = None) -> None:
    """Raise UserInputError for a configuration that cannot be tested, as far as the files alone show."""
    problems = problems or Problems()
    collect_problems(files, problems)
    problems.raise_if_any()


def validate_machine(settings: Settings, topology: Topology) -> None:
    """Raise UserInputError unless the run has consent and the servers are fit for it. Nothing is changed."""
    if settings.confirm is not None:
        refuse_unwritable(settings.reports)
    files = load_configuration(settings, topology)
    _refuse_unsupported(files, topology)
    with contextlib.ExitStack() as closing:
        inspection = _inspect(settings, files, closing)
        if not settings.allow_clients:
            require_no_traffic(inspection)
        if settings.confirm is None:
            raise propose(inspection)


def _refuse_unsupported(files: Configuration, topology: Topology) -> None:
    if files.site.loopback_ports:
        got = "a proxy that offers AMQP only on loopback"
        raise UserInputError("servers", got, "one that the load client can reach", "test a copy with rmqha verify")
    if files.site.trust_files:
        got = "a listener that requires client certificates"
    elif any(balancer.program != HAPROXY for balancer in topology.balancers):
        got = "a proxy other than HAProxy"
    else:
        return
    raise UserInputError("servers", got, "HAProxy, and logins with a password", "test a copy with rmqha verify")


def _inspect(settings: Settings, files: Configuration, closing: contextlib.ExitStack) -> Inspection:
    """Connect to the servers, and check that they are those of the folder. ``closing`` receives the connections."""
    assert settings.servers is not None
    record = require_collected(settings.servers)
    config = str(settings.ssh_config or record.ssh_config)
    connections = closing.enter_context(survey.connect(record.hosts.values(), config))
    client_access = list_hosts([settings.client_host], None)[0] if settings.client_host else None
    client_connection = SshConnection(client_access, config, as_root=False)
    closing.callback(client_connection.close)
    load_host = LoadHost(client_connection)

    hosts = survey.on_each(connections, lambda ssh: survey.survey_host(ssh, TOOLS))
    survey.require_one_cluster(hosts)
    _require_load_host(load_host, hosts)
    survey.on_each(hosts, _require_identified, "correct that, or test a copy with rmqha verify. Nothing was changed")
    require_stated_addresses(hosts, record, read_overrides(settings.servers))
    servers = _match_members(hosts, files.topology, settings)
    _require_same_files(hosts, settings.servers)
    return inspect_servers(servers, load_host, files, settings)


def _require_load_host(load_host: LoadHost, hosts: Sequence[survey.Survey]) -> None:
    """Raise UserInputError unless the host can run the load client, and is none of the servers under test."""
    try:
        load_host.require_python()
        full_name = load_host.ssh.must("uname -n").strip()
    except ToolFailed as error:
        remedy = "correct that, or name another with --client-host HOST"
        raise UserInputError("host of the load client", error, "one that can run it", remedy) from None

    name, _, _domain = full_name.lower().partition(".")
    if name in (host.name for host in hosts):
        remedy = "run this from another machine, and name none of the servers as --client-host"
        raise UserInputError("host of the load client", name, "a host that the run does not reboot", remedy)


def _require_identified(host: survey.Survey) -> None:
    """Raise ToolFailed unless each of the host's programs runs in a unit that a fault may strike."""
    obstacles = [program.obstacle for program in host.programs.values() if program.obstacle]
    obstacles += [f"{program} is configured, but not running, {WHEN_STOPPED[program]}" for program in host.stopped]
    if obstacles:
        raise ToolFailed(f"{host.name}: {'; '.join(obstacles)}")


def _match_members(hosts: Sequence[survey.Survey], topology: Topology, settings: Settings) -> dict[str, Server]:
    """Return the server of each member. Raise UserInputError if the folder describes other hosts or programs."""
    changes: list[ServerChange] = []  # one record of what the run changes, shared by all servers
    by_address = {}
    for host in hosts:
        server = Server(host, changes)
        for address in host.addresses:
            by_address[address] = server

    def find_server(service: str) -> Server:
        member = topology.member(service)
        needed = _list_needed_programs(topology, service)
        server = by_address.get(member.address)
        if server is None:
            raise ToolFailed(f"{service}: none of the hosts has its address, {member.address}")
        if not _is_host_of(server.survey, member.hostname):
            raise ToolFailed(f"{service}: its address, {member.address}, belongs to {server}")
        missing = [program for program in needed if program not in server.survey.programs]
        if missing:
            raise ToolFailed(f"{service}: {' and '.join(missing)} is not running")
        if server.survey.broker:
            version = server.survey.versions[RABBITMQ]
            if parse_version(version) != parse_version(settings.version):
                raise ToolFailed(f"{service}: it runs RabbitMQ {version}, not {settings.version}")
        return server

    services = [member.service for member in topology.members]
    servers = survey.on_each(services, find_server, "start it, or collect the servers again")
    return dict(zip(services, servers, strict=True))


def _is_host_of(host: survey.Survey, hostname: str) -> bool:
    short_name, _, _domain = hostname.lower().partition(".")
    return host.name == short_name


def _list_needed_programs(topology: Topology, service: str) -> list[str]:
    if topology.member(service) in topology.brokers:
        return [RABBITMQ]
    if topology.vip:
        return [HAPROXY, KEEPALIVED]
    return [HAPROXY]


def make_stack(
    settings: Settings, files: Configuration, run: str, reports: Path, say: Callable[[str], None] = print
) -> ServerStack:
    """Connect and ask for consent once more, because time has passed since the tests were collected."""
    with contextlib.ExitStack() as closing:
        inspection = _inspect(settings, files, closing)
        if settings.confirm is None:
            raise propose(inspection)
        stack = ServerStack(run, reports, settings, files, inspection)
        closing.pop_all()  # the connections stay open: the stack owns them now
    learn(stack.secrets.own)
    say(f"testing the servers of the cluster {settings.confirm}")
    return stack


def _require_same_files(hosts: Sequence[survey.Survey], folder: Path) -> None:
    """Raise UserInputError unless the programs run with the folder's files.

    The folder decides what is expected of the servers, and which lines a failure blames. A file that is not loaded
    would take effect at the first restart, so the run would deploy it, and test two configurations in part.
    """
    reading = collect.read_servers(hosts, "")
    drift = list(collect.list_drift(reading, folder))
    if drift:
        remedy = "collect the servers into a new folder, or deploy this one. Nothing was changed"
        raise UserInputError("servers", format_items("differences from the folder:", drift), "none", remedy)

    if unloaded := list(reading.unloaded):
        remedy = "reload HAProxy or keepalived, or restart the broker, and repeat the run. Nothing was changed"
        raise UserInputError("servers", format_items("files that may not be in effect:", unloaded), "none", remedy)


def measure_machine() -> None:
    """Return nothing: there is one cluster, so no run is parallel."""


def describe_machine() -> str:
    """Return nothing: the description of the deployment names the hosts."""
    return ""


def warn_if_busy(_settings: Settings, _say: Callable[[str], None]) -> None:
    """Say nothing: whatever else the servers run is part of what is tested."""


def apply_settings(deployment: Deployment, _settings: Settings) -> Deployment:
    """The servers run as they are, so nothing is replaced, and the import has guessed no target."""
    return replace(deployment, differences=(), skipped_setup=())


def list_assumptions(_files: Configuration, _settings: Settings) -> list[Difference]:
    """Return nothing: no copy stands in for the servers."""
    return []


def describe_brokers(_settings: Settings, _topology: Topology) -> list[str]:
    """Return nothing: no image stands in for the brokers."""
    return []
