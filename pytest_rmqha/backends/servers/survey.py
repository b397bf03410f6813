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
from typing import Any, TypeVar

from pytest_rmqha.backends.servers.processes import read_processes
from pytest_rmqha.backends.servers.programs import HAPROXY as HAPROXY
from pytest_rmqha.backends.servers.programs import KEEPALIVED as KEEPALIVED
from pytest_rmqha.backends.servers.programs import RABBITMQ as RABBITMQ
from pytest_rmqha.backends.servers.programs import Program as Program
from pytest_rmqha.backends.servers.programs import identify
from pytest_rmqha.backends.servers.ssh import SshConnection
from pytest_rmqha.config.deployment.collected import SshAccess
from pytest_rmqha.errors import ToolFailed, UserInputError

T = TypeVar("T")
U = TypeVar("U")
HOST_SCRIPT = r"""
echo "name $(cat /proc/sys/kernel/hostname)"
(. /etc/os-release; echo "system $PRETTY_NAME, Linux $(uname -r), $(systemctl --version | cut -d' ' -f1,2 | head -n 1)")
for tool in "$@"; do command -v "$tool" >/dev/null || echo "missing $tool"; done
ip -4 -o addr show scope global | while read -r _ device _ address _; do echo "address ${address%/*} $device"; done
ip -6 -o addr show scope global | while read -r _ _ _ address _; do echo "address6 ${address%/*}"; done
dpkg-query -W -f '${db:Status-Status} ${Maintainer}' rabbitmq-server 2>/dev/null | grep -Eq '^installed .*(debian\.org|ubuntu\.com)>' && echo debian
[ -f /etc/keepalived/keepalived.conf ] && grep -Rqs '^[^#!]*vrrp_instance' /etc/keepalived --include='*.conf' && echo vrrp
"""
BROKER_FACTS = """
Text = fun(L) -> [unicode:characters_to_binary(if is_atom(X) -> atom_to_list(X); true -> X end) || X <- L] end,
Try = fun(M, F, A) -> try apply(M, F, A) of L when is_list(L) -> L; _ -> [] catch _:_ -> [] end end,
Seen = [case Try(rabbit_networking, connection_info, [P, [user, peer_host]]) of
  [{user, U}, {peer_host, H}] when is_binary(U) -> [U, " from ", if is_tuple(H) -> inet:ntoa(H); true -> io_lib:format("~s", [H]) end];
  _ -> P end || P <- rabbit_networking:local_connections()],
timer:sleep(case lists:any(fun erlang:is_pid/1, Seen) of true -> 2000; false -> 0 end), % a health check is gone by then
Amqp = [if is_pid(X) -> "a connection that is being opened"; true -> X end || X <- Seen, not is_pid(X) orelse is_process_alive(X)],
Other = Try(rabbit_direct, list_local, []) ++ Try(rabbit_networking, local_non_amqp_connections, [])
  ++ Try(pg_local, get_members, [rabbit_stream_connections]),
Flags = fun(State) -> Text(maps:keys(rabbit_feature_flags:list(State, stable))) end,
Ports = fun(Wanted) -> [element(6, L) || L <- rabbit_networking:node_listeners(node()), Wanted(element(3, L))] end,
Names = case catch erl_epmd:names() of {ok, Registered} -> [N || {N, _} <- Registered]; _ -> [] end,
#{
  pid => list_to_integer(os:getpid()), erlang_nodes => Text(Names), ports => Ports(fun(_) -> true end),
  amqp_ports => Ports(fun(P) -> lists:member(P, [amqp, 'amqp/ssl']) end),
  cluster_ports => [list_to_integer(os:getenv("ERL_EPMD_PORT", "4369")), hd(Ports(fun(P) -> P =:= clustering end))],
  identity => Text([node(), rabbit_nodes:cluster_name(), rabbit_misc:version(), erlang:system_info(otp_release)]),
  members => Text(lists:usort(Try(rabbit_nodes, list_members, []) ++ Try(rabbit_mnesia, cluster_nodes, [all]))),
  running => Text(lists:usort(Try(rabbit_nodes, list_running, []) ++ Try(rabbit_nodes, all_running, []))),
  alarms => length(rabbit_alarm:get_alarms()), partitions => Text(Try(rabbit_node_monitor, partitions, [])),
  files => Text(rabbit_config:config_files() ++ [application:get_env(rabbit, enabled_plugins_file, "")]),
  logs => Text(rabbit:log_locations()), enabled => Flags(enabled), disabled => Flags(disabled),
  khepri => lists:member(khepri_db, maps:keys(rabbit_feature_flags:list(enabled))),
  clients => Text(Amqp ++ ["a shovel, a federation link or a client of another protocol" || _ <- Other]),
  vhosts => rabbit_vhost:list_names(), users => [proplists:get_value(user, U) || U <- rabbit_auth_backend_internal:list_users()]
}
"""
TOOLS = ("systemctl", "ip", "pgrep", "ps", "base64", "find", "sed", "grep", "getent")
NAME = re.compile(r"[A-Za-z0-9][\w.-]{0,200}", re.ASCII)
ENCODED = re.compile(r'<<"([^"]+)">>')
"""Matches an Erlang binary with Base64 text, such as ``<<"e30=">>``."""
Evaluate = Callable[[str], str]
REMEDY = (
    "check that 'ssh HOST sudo -n true' succeeds without a prompt, and install what is missing. Host keys must be in "
    "known_hosts already"
)


@dataclass
class Survey:
    """What one host reported. ``addresses`` maps each to its interface; ``broker`` is the result of ``BROKER_FACTS``."""

    ssh: SshConnection
    hostname: str = ""
    system: str = ""
    addresses: dict[str, str] = field(default_factory=dict)
    programs: dict[str, Program] = field(default_factory=dict)
    versions: dict[str, str] = field(default_factory=dict)
    broker: Mapping[str, Any] = field(default_factory=dict)
    node: str = ""
    cluster: str = ""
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
    with contextlib.ExitStack() as closing:
        yield [closing.enter_context(contextlib.closing(SshConnection(access, config))) for access in hosts]


def on_each(hosts: Sequence[T], action: Callable[[T], U], remedy: str = REMEDY) -> list[U]:
    """Apply an action to all hosts at once. Raise UserInputError with the failure of each."""
    with ThreadPoolExecutor(max_workers=min(16, len(hosts) or 1)) as pool:
        futures = [pool.submit(action, host) for host in hosts]
    if failures := [error for future in futures if isinstance(error := future.exception(), ToolFailed)]:
        lines = "".join(f"\n  - {error}" for error in failures)
        raise UserInputError("servers", f"problems on {len(failures)} of {len(hosts)}:{lines}\n", "none", remedy)
    return [future.result() for future in futures]


def survey_host(ssh: SshConnection, tools: Sequence[str] = ()) -> Survey:
    """Raise ToolFailed unless the host can be read and has the tools."""
    host = Survey(ssh)
    problems = []
    has_vrrp = False
    for line in ssh.run("sh", "-c", HOST_SCRIPT, "sh", *TOOLS, *tools).out.splitlines():
        match line.split():
            case ["name", name] if NAME.fullmatch(name):
                host.hostname = name
            case ["system", *words]:
                host.system = " ".join(words)
            case ["missing", tool]:
                problems.append(f"{tool} is not installed")
            case ["address", address, interface]:
                host.addresses[address] = interface
            case ["address6", address]:
                host.ipv6_addresses.append(address)
            case ["debian"]:
                host.has_debian_build = True
            case ["vrrp"]:
                has_vrrp = True
    if problems or not host.hostname:
        raise ToolFailed(f"{ssh}: {'; '.join(problems) or 'its host name is not a valid one'}")
    _add_programs(host)
    if has_vrrp and HAPROXY in host.programs and KEEPALIVED not in host.programs:
        host.stopped.append(KEEPALIVED)
    return host


def _add_programs(host: Survey) -> None:
    processes = read_processes(host.ssh)
    for name in (RABBITMQ, HAPROXY, KEEPALIVED):
        if program := identify(host.ssh, name, processes):
            host.programs[name] = program
            host.versions[name] = program.version
    if broker := host.programs.get(RABBITMQ):
        host.broker = read_broker_facts(host.ssh)
        host.node, host.cluster, host.versions[RABBITMQ], host.versions["erlang"] = host.broker["identity"]
        answering = processes.get(host.broker["pid"])
        if not broker.obstacle and (answering is None or answering.unit != broker.unit):
            obstacle = f"rabbitmqctl reaches {host.node}, which does not run in {broker.unit}"
            host.programs[RABBITMQ] = replace(broker, obstacle=obstacle)


def read_broker_facts(ssh: SshConnection) -> Mapping[str, Any]:
    return dict(query_broker(partial(evaluate, ssh), BROKER_FACTS, str(ssh)))


def evaluate(ssh: SshConnection, expression: str) -> str:
    return ssh.run("rabbitmqctl", "eval", expression, within=60).require(f"{ssh}: rabbitmqctl")


def query_broker(evaluate: Evaluate, statements: str, host: str = "the broker") -> Any:
    """Return the value of Erlang statements, which must be one that JSON can hold. Raise ToolFailed if there is none."""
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
        members = sorted({node for host in brokers for node in host.broker["members"]})
        expected = f"every member of one cluster ({', '.join(members) or 'none was found'})"
        got = f"running brokers {', '.join(nodes) or 'on no host'}"
        raise UserInputError("hosts", got, expected, "name the hosts of one cluster, and start its brokers")
    return brokers
