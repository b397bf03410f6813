"""Finds out, by reading only, what runs on each host and what the brokers know about their cluster."""

from __future__ import annotations

import base64
import contextlib
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, TypeVar

from pytest_rmqha.adapters.ssh import Connection
from pytest_rmqha.config.deployment.collected import Access
from pytest_rmqha.errors import ToolFailed, UserInputError

T = TypeVar("T")
U = TypeVar("U")
RABBITMQ, HAPROXY, KEEPALIVED = "rabbitmq", "haproxy", "keepalived"
HOST_SCRIPT = r"""
echo "name $(cat /proc/sys/kernel/hostname)"
(. /etc/os-release; echo "system $PRETTY_NAME, Linux $(uname -r), $(systemctl --version | cut -d' ' -f1,2 | head -n 1)")
for tool in "$@"; do command -v "$tool" >/dev/null || echo "missing $tool"; done
ip -4 -o addr show scope global | while read -r _ device _ address _; do echo "address ${address%/*} $device"; done
show() {
  program=$1; shift; pid=$(pgrep -o "$@") || return 0
  unit=$(sed -n 's,^\(0:\|.*name=systemd\):/system.slice/\(.*/\)*\([^/]*\.service\)$,\3,p' /proc/$pid/cgroup | head -n 1)
  [ $program = rabbitmq ] || arguments=$(base64 -w0 /proc/$pid/cmdline)
  [ $program != haproxy ] || pid=$(pgrep -n "$@") # a reload that succeeds starts a worker
  loaded=$(($(date +%s) - $(ps -o etimes= -p $pid)))
  if [ $program = keepalived ] && at=$(TZ=UTC systemctl show -p StateChangeTimestamp "$unit" | grep -o '[0-9].*'); then
    loaded=$(date -d "$at" +%s) # it keeps its processes in a reload
  fi
  echo "program $program ${unit:--} $loaded ${arguments:-}"
  [ $program = rabbitmq ] || echo "version $program $($program -v 2>&1 | grep -o '[0-9][0-9.]*' | head -n 1)"
}
show rabbitmq -f '^[^ ]*beam.smp .*-s rabbit boot'; show haproxy -x haproxy; show keepalived -x keepalived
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
base64:encode(iolist_to_binary(rabbit_json:encode(#{
  identity => Text([node(), rabbit_nodes:cluster_name(), rabbit_misc:version(), erlang:system_info(otp_release)]),
  members => Text(lists:usort(Try(rabbit_nodes, list_members, []) ++ Try(rabbit_mnesia, cluster_nodes, [all]))),
  running => Text(lists:usort(Try(rabbit_nodes, list_running, []) ++ Try(rabbit_nodes, all_running, []))),
  alarms => length(rabbit_alarm:get_alarms()), partitions => Text(Try(rabbit_node_monitor, partitions, [])),
  files => Text(rabbit_config:config_files() ++ [application:get_env(rabbit, enabled_plugins_file, "")]),
  logs => Text(rabbit:log_locations()), enabled => Flags(enabled), disabled => Flags(disabled),
  khepri => lists:member(khepri_db, maps:keys(rabbit_feature_flags:list(enabled))),
  clients => Text(Amqp ++ ["a shovel, a federation link or a client of another protocol" || _ <- Other]),
  vhosts => rabbit_vhost:list_names(), users => [proplists:get_value(user, U) || U <- rabbit_auth_backend_internal:list_users()]
}))).
"""
TOOLS = ("systemctl", "ip", "pgrep", "ps", "base64", "find", "sed", "grep", "getent")
NAME = re.compile(r"[A-Za-z0-9][\w.-]{0,200}", re.ASCII)
UNIT = re.compile(r"(?!docker|containerd)\w[\w@.:-]*\.service", re.ASCII)
REMEDY = (
    "check that 'ssh HOST sudo -n true' succeeds without a prompt, and install what is missing. Host keys must be in "
    "known_hosts already"
)


@dataclass(frozen=True)
class Program:
    """A running program. ``started`` is the Unix time of its start or its last reload, by the host's clock."""

    unit: str
    started: int
    arguments: tuple[str, ...]


@dataclass
class Survey:
    """What one host reported. ``addresses`` maps each to its interface; ``broker`` is the result of ``BROKER_FACTS``."""

    ssh: Connection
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

    @property
    def name(self) -> str:
        return self.hostname.partition(".")[0].lower()


@contextlib.contextmanager
def connect(hosts: Iterable[Access], config: str) -> Iterator[list[Connection]]:
    with contextlib.ExitStack() as closing:
        yield [closing.enter_context(contextlib.closing(Connection(access, config))) for access in hosts]


def on_each(hosts: Sequence[T], action: Callable[[T], U], remedy: str = REMEDY) -> list[U]:
    """Apply an action to all hosts at once. Raise UserInputError with the failure of each."""
    with ThreadPoolExecutor(max_workers=min(16, len(hosts) or 1)) as pool:
        futures = [pool.submit(action, host) for host in hosts]
    if failures := [error for future in futures if isinstance(error := future.exception(), ToolFailed)]:
        lines = "".join(f"\n  - {error}" for error in failures)
        raise UserInputError("servers", f"problems on {len(failures)} of {len(hosts)}:{lines}\n", "none", remedy)
    return [future.result() for future in futures]


def survey_host(ssh: Connection, tools: Sequence[str] = ()) -> Survey:
    """Raise ToolFailed unless the host can be read, has the tools, and runs its programs as systemd services."""
    found, problems = Survey(ssh), []
    for line in ssh.run("sh", "-c", HOST_SCRIPT, "sh", *TOOLS, *tools).out.splitlines():
        match line.split():
            case ["name", name] if NAME.fullmatch(name):
                found.hostname = name
            case ["system", *words]:
                found.system = " ".join(words)
            case ["missing", tool]:
                problems.append(f"{tool} is not installed")
            case ["address", address, interface]:
                found.addresses[address] = interface
            case ["version", program, version]:
                found.versions[program] = version
            case ["program", program, unit, started, *encoded] if UNIT.fullmatch(unit) and started.isdecimal():
                arguments = base64.b64decode("".join(encoded)).decode(errors="replace").split("\0")
                found.programs[program] = Program(unit, int(started), tuple(arguments))
            case ["program", program, *_]:
                problems.append(f"{program} does not run as a systemd service of its own")
    if problems or not found.hostname:
        raise ToolFailed(f"{ssh}: {'; '.join(problems) or 'its host name is not a valid one'}")
    if RABBITMQ in found.programs:
        found.broker = read_broker_facts(ssh)
        found.node, found.cluster, found.versions[RABBITMQ], found.versions["erlang"] = found.broker["identity"]
    return found


def read_broker_facts(ssh: Connection) -> Mapping[str, Any]:
    output = ssh.run("rabbitmqctl", "eval", BROKER_FACTS, within=60).require(f"{ssh}: rabbitmqctl")
    try:
        return dict(json.loads(base64.b64decode(re.findall(r'<<"([^"]+)">>', output)[-1])))
    except (IndexError, ValueError):
        raise ToolFailed(f"{ssh}: rabbitmqctl eval gave an unexpected answer") from None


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
