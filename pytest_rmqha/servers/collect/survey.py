"""Finds out, by reading only, what runs on each host and what the brokers know about their cluster."""

from __future__ import annotations

import base64
import contextlib
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple, TypeVar

from pytest_rmqha.base.text.escaping import format_items
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.servers.collect.broker_facts import BROKER_FACTS
from pytest_rmqha.servers.collect.processes import read_processes
from pytest_rmqha.servers.collect.programs import HAPROXY, KEEPALIVED, RABBITMQ, Program, identify
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.servers.ssh.ssh import SshConnection

HostT = TypeVar("HostT")
ResultT = TypeVar("ResultT")

HOST_SCRIPT = r"""
echo "name $(cat /proc/sys/kernel/hostname)"
(
  . /etc/os-release
  echo "system $PRETTY_NAME, Linux $(uname -r), $(systemctl --version | cut -d' ' -f1,2 | head -n 1)"
)
for tool in "$@"; do
  command -v "$tool" >/dev/null || echo "missing $tool"
done

ip -4 -o addr show scope global | while read -r _ device _ address _; do
  echo "address ${address%/*} $device"
done
ip -6 -o addr show scope global | while read -r _ _ _ address _; do
  echo "address6 ${address%/*}"
done

dpkg-query -W -f '${db:Status-Status} ${Maintainer}' rabbitmq-server 2>/dev/null |
  grep -Eq '^installed .*(debian\.org|ubuntu\.com)>' &&
  echo debian

[ -f /etc/keepalived/keepalived.conf ] &&
  grep -Rqs '^[^#!]*vrrp_instance' /etc/keepalived --include='*.conf' &&
  echo vrrp

grep -Rqs '^[[:space:]]*server[[:space:]-]' /etc/haproxy --include='*.cfg' && echo backends
"""
"""Prints one fact about the host per line. The arguments are the tools to look for. For example::

    name mq1.example.org
    missing nft
    address 192.0.2.11 eth0
    debian                      (the installed package of RabbitMQ has a maintainer at Debian or Ubuntu)
    vrrp                        (one of keepalived's files has a vrrp_instance outside a comment)
    backends                    (one of HAProxy's files has a server, unlike the package's own)
"""

MAX_PARALLEL_HOSTS = 16
TOOLS = ("systemctl", "ip", "pgrep", "ps", "base64", "find", "sed", "grep", "getent")
HOST_NAME = re.compile(r"[A-Za-z0-9][\w.-]{0,200}", re.ASCII)
"""Matches ``mq1`` and ``mq1.example.org``. Such a name is safe as the name of a folder."""
ENCODED = re.compile(r'<<"([^"]+)">>')
"""Matches an Erlang binary with Base64 text, such as ``<<"e30=">>``."""
Evaluate = Callable[[str], str]
"""Runs an Erlang expression on a broker, and returns the printed result."""
REMEDY = (
    "repair each of them, and install what is missing. If a host could not be read, check that "
    "'ssh HOST sudo -n true' succeeds without a prompt. Host keys must be in known_hosts already"
)


UNSUPPORTED_REMEDY = (
    "run RabbitMQ as a systemd service on the host itself. For brokers in containers, test their Compose project with "
    "rmqha verify"
)


class UnsupportedBroker(ToolFailed):
    """A broker runs where the host's rabbitmqctl does not reach it, so neither access nor a tool is missing."""


@dataclass
class Survey:
    """What one host reported."""

    ssh: SshConnection
    hostname: str = ""
    system: str = ""  # the distribution, the kernel and the version of systemd
    addresses: dict[str, str] = field(default_factory=dict)  # the interface of each IPv4 address
    programs: dict[str, Program] = field(default_factory=dict)  # those that are running, by name
    versions: dict[str, str] = field(default_factory=dict)
    broker: Mapping[str, Any] = field(default_factory=dict)  # the result of BROKER_FACTS; empty without a broker
    node: str = ""  # the name of the broker, such as rabbit@mq1
    cluster: str = ""  # the cluster's name, as this broker reports it
    stopped: list[str] = field(default_factory=list)
    """The programs that are configured on the host, but not running."""
    ipv6_addresses: list[str] = field(default_factory=list)
    has_debian_build: bool = False
    """Whether the package of RabbitMQ is Debian's, or Ubuntu's copy of it."""

    @property
    def name(self) -> str:
        return self.hostname.partition(".")[0].lower()

    @property
    def all_addresses(self) -> set[str]:
        return {*self.addresses, *self.ipv6_addresses}

    def evaluate(self, expression: str) -> str:
        return evaluate(self.ssh, expression)


@contextlib.contextmanager
def connect(hosts: Iterable[SshAccess], config: str) -> Iterator[list[SshConnection]]:
    """Yield a connection to each host, and close them all after the block."""
    with contextlib.ExitStack() as closing:
        yield [closing.enter_context(contextlib.closing(SshConnection(access, config))) for access in hosts]


def on_each(hosts: Sequence[HostT], action: Callable[[HostT], ResultT], remedy: str = REMEDY) -> list[ResultT]:
    """Apply an action to all hosts at once. Raise UserInputError with the failure of each."""
    workers = min(MAX_PARALLEL_HOSTS, max(len(hosts), 1))
    with ThreadPoolExecutor(max_workers=workers) as pool:
        futures = [pool.submit(action, host) for host in hosts]

    errors = [future.exception() for future in futures]
    failures = [error for error in errors if isinstance(error, ToolFailed)]
    if failures:
        got = format_items(f"problems on {len(failures)} of {len(hosts)}:", failures)
        if all(isinstance(error, UnsupportedBroker) for error in failures):
            remedy = UNSUPPORTED_REMEDY
        raise UserInputError("servers", got, "none", remedy)
    return [future.result() for future in futures]


class _HostReport(NamedTuple):
    """The parsed output of ``HOST_SCRIPT``. The flags say that keepalived and HAProxy are configured."""

    host: Survey
    missing_tools: list[str]
    has_vrrp: bool
    has_backends: bool


def survey_host(ssh: SshConnection, tools: Sequence[str] = ()) -> Survey:
    """Return what runs on the host. Raise ToolFailed unless it can be read, and has ``TOOLS`` and these ``tools``."""
    host, missing_tools, has_vrrp, has_backends = _run_host_script(ssh, tools)
    if missing_tools:
        problems = "; ".join(f"{tool} is not installed" for tool in missing_tools)
        raise ToolFailed(f"{ssh}: {problems}")
    if not host.hostname:
        raise ToolFailed(f"{ssh}: its host name is not a valid one")

    _add_programs(host)
    if has_vrrp and HAPROXY in host.programs and KEEPALIVED not in host.programs:
        host.stopped.append(KEEPALIVED)
    if has_backends and KEEPALIVED in host.programs and HAPROXY not in host.programs:
        host.stopped.append(HAPROXY)
    return host


def _run_host_script(ssh: SshConnection, tools: Sequence[str]) -> _HostReport:
    host = Survey(ssh)
    missing_tools = []
    has_vrrp = False
    has_backends = False
    for line in ssh.run("sh", "-c", HOST_SCRIPT, "sh", *TOOLS, *tools).out.splitlines():
        match line.split():
            case ["name", name] if HOST_NAME.fullmatch(name):
                host.hostname = name
            case ["system", *words]:
                host.system = " ".join(words)
            case ["missing", tool]:
                missing_tools.append(tool)
            case ["address", address, interface]:
                host.addresses[address] = interface
            case ["address6", address]:
                host.ipv6_addresses.append(address)
            case ["debian"]:
                host.has_debian_build = True
            case ["vrrp"]:
                has_vrrp = True
            case ["backends"]:
                has_backends = True
    return _HostReport(host=host, missing_tools=missing_tools, has_vrrp=has_vrrp, has_backends=has_backends)


def _add_programs(host: Survey) -> None:
    processes = read_processes(host.ssh)
    for name in (RABBITMQ, HAPROXY, KEEPALIVED):
        if program := identify(host.ssh, name, processes):
            host.programs[name] = program
            host.versions[name] = program.version

    if broker := host.programs.get(RABBITMQ):
        try:
            _add_broker_facts(host)
        except ToolFailed as error:
            if broker.obstacle:
                raise UnsupportedBroker(f"{host.ssh}: {broker.obstacle}, and rabbitmqctl does not reach it") from error
            raise
        # With several brokers on a host, faults could hit one while rabbitmqctl reports on another.
        answering_process = processes.get(host.broker["pid"])
        is_in_unit = answering_process is not None and answering_process.unit == broker.unit
        if not broker.obstacle and not is_in_unit:
            obstacle = f"rabbitmqctl reaches {host.node}, which does not run in {broker.unit}"
            host.programs[RABBITMQ] = replace(broker, obstacle=obstacle)


def _add_broker_facts(host: Survey) -> None:
    host.broker = read_broker_facts(host.ssh)
    node, cluster, rabbitmq_version, erlang_version = host.broker["identity"]
    host.node = node
    host.cluster = cluster
    host.versions[RABBITMQ] = rabbitmq_version
    host.versions["erlang"] = erlang_version


def read_broker_facts(ssh: SshConnection) -> Mapping[str, Any]:
    try:
        return dict(query_broker(partial(evaluate, ssh), BROKER_FACTS, str(ssh)))
    except Unreachable:
        raise
    except ToolFailed:
        if ssh.run("rabbitmqctl", "eval", "rabbit:is_running().", within=60).out.strip() == "false":
            raise ToolFailed(f"{ssh}: RabbitMQ is stopped or paused. Start it with rabbitmqctl start_app") from None
        raise


def evaluate(ssh: SshConnection, expression: str) -> str:
    return ssh.run("rabbitmqctl", "eval", expression, within=60).require(f"{ssh}: rabbitmqctl")


def query_broker(evaluate: Evaluate, statements: str, host: str = "the broker") -> Any:
    """Return the value of Erlang statements, which JSON must be able to hold. Raise ToolFailed if there is none."""
    # Base64 spares us from parsing the escapes with which Erlang prints text.
    output = evaluate(f"base64:encode(iolist_to_binary(rabbit_json:encode(begin {statements} end))).")
    try:
        return json.loads(base64.b64decode(ENCODED.findall(output)[-1]))
    except (IndexError, ValueError):
        raise ToolFailed(f"{host}: rabbitmqctl eval gave an unexpected answer") from None


def require_one_cluster(hosts: Sequence[Survey]) -> list[Survey]:
    """Return the brokers. Raise UserInputError unless they are all the members of one cluster."""
    brokers = [host for host in hosts if host.broker]
    if len({host.name for host in hosts}) < len(hosts):
        got = ", ".join(f"{host.ssh} is {host.name}" for host in hosts)
        raise UserInputError("hosts", got, "different host names", "name each host once")

    nodes = sorted(host.node for host in brokers)
    if not brokers or any(sorted(host.broker["members"]) != nodes for host in brokers):
        members = set()
        for host in brokers:
            members.update(host.broker["members"])
        member_names = ", ".join(sorted(members)) or "none was found"
        node_names = ", ".join(nodes) or "on no host"
        expected = f"every member of one cluster ({member_names})"
        got = f"running brokers {node_names}"
        raise UserInputError("hosts", got, expected, "name the hosts of one cluster, and start its brokers")
    return brokers
