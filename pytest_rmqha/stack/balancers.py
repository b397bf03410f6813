"""A running balancer is a proxy and, with a VIP, keepalived. Each can be killed or frozen separately."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeVar

from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.model.protocols import BackendStates, Filter, Hosts, ServiceControl, ServiceState
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.member import HostedMember

T = TypeVar("T")

UNRESOLVED = "MAINT (resolution)"
"""HAProxy reports this state for a server whose name does not resolve."""
DISABLED_STATES = ("MAINT", "DRAIN")
"""These states come from ``disabled`` and ``weight 0`` in haproxy.cfg; the harness never sets them."""
CHECK_PENDING = "INI"
"""HAProxy reports this check status until a server's first health check has finished."""
CHECK_PASSED = ("L4OK", "L6OK", "L7OK", "L7OKC", "PROCOK")
"""The check statuses of success (HAProxy management guide, 9.1)."""
DISCARD_PORT = 9

# Prints "PID (PROGRAM) STATE PARENT ..." for each process, and tolerates those that exit meanwhile.
LIST_PROCESSES_SCRIPT = "cat /proc/[0-9]*/stat 2>/dev/null; true"
START_TIME_FIELD = 21
ZOMBIE = "Z"
STOPPED_PROCESS_STATE = "T"

# Runs its arguments through the shipped image's ``delegate``, which says why. Another image runs them directly.
DELEGATE_SCRIPT = 'if [ -p /run/rmqha/requests ]; then exec delegate "$@"; else exec "$@"; fi'
# Takes a program, a signal and the program's process ids, the oldest first.
# 1. Save the command line of the oldest, for BOOT_SCRIPT.
# 2. Print the host's uptime, which dates the signal, and send the signal. A younger process may have exited meanwhile.
SIGNAL_SCRIPT = """\
program=$1 signal=$2 oldest=$3; shift 3
mkdir -p /run/rmqha; cat /proc/$oldest/cmdline >/run/rmqha/$program.command
cat /proc/uptime
kill -$signal $oldest || exit
for pid; do kill -$signal $pid || true; done
"""
# Starts the program $1 as its service manager would. $2 is its default command line.
# 1. Export the variables of its environment file.
# 2. Remove keepalived's stale PID files.
# 3. If no command line was saved, save the default in the same form, with a NUL after each argument.
# 4. Run the saved command line in the background, with its output going to the container's log.
BOOT_SCRIPT = """\
if [ -r /etc/default/$1 ]; then set -a; . /etc/default/$1; set +a; fi
[ $1 = haproxy ] || rm -f /run/keepalived*.pid /run/keepalived/*.pid /run/vrrp.pid /run/checkers.pid /run/bfd.pid
[ -s /run/rmqha/$1.command ] || eval "printf '%s\\0' $2" >/run/rmqha/$1.command
setsid xargs -0 env </run/rmqha/$1.command >/proc/1/fd/1 2>/proc/1/fd/2 &
"""
DEFAULT_COMMANDS = {
    "haproxy": "haproxy -W -db -f /etc/haproxy/haproxy.cfg ${EXTRAOPTS:-}",
    "keepalived": "keepalived --dont-fork --log-console --log-detail",
}


@dataclass(frozen=True)
class Balancer(HostedMember):
    """One balancer host."""

    service: str
    hostname: str
    address: str
    service_control: ServiceControl = field(repr=False, compare=False)
    page: BackendStates = field(repr=False, compare=False)
    """HAProxy's statistics."""
    filter: Filter = field(repr=False, compare=False)
    elsewhere: frozenset[str] = field(default=frozenset(), repr=False, compare=False)
    """The "backend/server" names of other services, which a run ignores."""
    hosts: Hosts | None = field(default=None, repr=False, compare=False)
    scripted_programs: frozenset[str] = field(default=frozenset(), repr=False, compare=False)
    """The programs that keepalived's own scripts may stop, in a copy."""
    vips: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """The addresses that keepalived manages."""

    def __repr__(self) -> str:
        return f"<Balancer {self.service}>"

    def __str__(self) -> str:
        return self.service

    def kill(self) -> None:
        """Kill the host: its services and its addresses disappear together."""
        self.kill_host()

    @property
    def shares_host(self) -> bool:
        return self.hosts is not None and self.hosts.is_shared(self.service)

    def dialled(self) -> str:
        """Probe an unused port from another container. The ``PortState`` is REFUSED if the host is up, else SILENT."""
        return self._probe(DISCARD_PORT)

    def signal(self, program: str, signal: str) -> float | None:
        """Signal every process named ``program``, and return the monotonic time of the signal if it is known.

        The time is read on the host, because a busy machine may take over a second to start a command.
        """
        pids = list(list_processes(self, program))
        if not pids:
            raise ToolFailed(f"{program} is not running on {self.service}, so it cannot be sent SIG{signal}")
        if signal == "KILL":
            # Otherwise keepalived's VRRP process may get a SIGTERM when its parent dies, and release the VIP cleanly.
            self._delegate(SIGNAL_SCRIPT, program, "STOP", *pids)
        uptime = self._delegate(SIGNAL_SCRIPT, program, signal, *pids)
        if not uptime.strip():
            return None
        return self.clock.from_uptime(float(uptime.split()[0]))

    def signal_processes(self, pids: Iterable[str], signal: str) -> None:
        """Signal the processes with these ids. Raise ToolFailed if one of them has exited."""
        self._delegate(f'kill -{signal} "$@"', *pids)

    def _delegate(self, script: str, *arguments: str) -> str:
        """Run a shell script that starts or signals a program, and return its output."""
        return self.run("sh", "-c", DELEGATE_SCRIPT, "sh", "sh", "-c", script, "sh", *arguments)

    def runs(self, program: str) -> bool:
        """Return whether a process named ``program`` exists and is neither stopped nor a zombie."""
        return self.state() == ServiceState.RUNNING and self._has_process(program, is_stopped=False)

    def has_stopped(self, program: str) -> bool:
        """Return whether a process named ``program`` is alive but stopped by a signal (state T)."""
        return self.state() == ServiceState.RUNNING and self._has_process(program, is_stopped=True)

    def _has_process(self, program: str, *, is_stopped: bool) -> bool:
        return any(process.is_stopped == is_stopped for process in list_processes(self, program).values())

    def boot(self, program: str) -> None:
        """Start ``haproxy`` or ``keepalived`` with the command line that it had when it was last signalled."""
        self._delegate(BOOT_SCRIPT, program, DEFAULT_COMMANDS[program])

    def ensure_running(self, program: str) -> None:
        """End a fault that has stopped the program."""
        if not self.runs(program):
            self.boot(program)

    def is_idle(self) -> bool:
        """Return whether this is a standby without HAProxy, which its notify script is meant to start on a takeover."""
        if "haproxy" not in self.scripted_programs or not self.runs("keepalived") or list_processes(self, "haproxy"):
            return False
        addresses = self.service_control.exec_often(self.service, "ip", "-4", "-o", "addr", "show").out
        return " inet " in addresses and not any(f" {vip}/" in addresses for vip in self.vips)

    def _read_page(self, read: Callable[[], T], without_haproxy: T) -> T:
        try:
            return read()
        except ToolFailed:
            if self.is_idle():
                return without_haproxy
            raise

    def backends(self) -> Mapping[str, str]:
        """Return the state of each "backend/server", as HAProxy reports it. An idle standby has none."""
        return self._read_page(self.page.states, {})

    def in_service(self) -> Mapping[str, str]:
        """Return ``backends()`` without disabled or drained servers and those of other services."""
        servers = self.backends().items()
        return {name: state for name, state in servers if state not in DISABLED_STATES and name not in self.elsewhere}

    def unchecked(self) -> frozenset[str]:
        """Return the servers in service whose first health check is pending. HAProxy reports them as UP."""
        checks: Mapping[str, str] = self._read_page(self.page.checks, {})
        pending = {server for server, check in checks.items() if check == CHECK_PENDING}
        if not pending:
            return frozenset()
        return frozenset(pending & self.in_service().keys())

    def list_failing(self) -> frozenset[str]:
        """Return the servers in service that have a health check, and have not passed the latest one."""
        checks: Mapping[str, str] = self._read_page(self.page.checks, {})
        failing = {server for server, check in checks.items() if check and check not in CHECK_PASSED}
        return frozenset(failing & self.in_service().keys())

    def list_changing(self) -> frozenset[str]:
        """Return the servers that are on their way up or down, except for those of other services."""
        return self._read_page(self.page.changing, frozenset[str]()) - self.elsewhere

    def servers_of(self, broker: Node, port: int | None = None) -> frozenset[str]:
        """Return the "backend/server" names in service at the broker's address, optionally at ``port`` only.

        A server without a reported address is matched by name, on any port. Raise ToolFailed if HAProxy is unreachable.
        """
        addresses: Mapping[str, str] = self._read_page(self.page.addresses, {})
        in_service = self.in_service()
        return frozenset(
            server
            for server, address in addresses.items()
            if server in in_service and belongs_to(broker, server, address, port)
        )

    def sees(self, broker: Node) -> frozenset[str]:
        """Return the broker's states across all backends, or an empty set if HAProxy does not respond."""
        try:
            states = self.backends()
            return frozenset(states[server] for server in self.servers_of(broker) if server in states)
        except HarnessError:
            return frozenset()


def belongs_to(broker: Node, server: str, address: str, port: int | None) -> bool:
    """Return whether HAProxy's "backend/server" at this address is the broker. Without a ``port``, any matches."""
    host, _, server_port = address.rpartition(":")
    if not host:
        server_name = server.partition("/")[2]
        short_hostname = broker.hostname.partition(".")[0]
        return server_name in (broker.service, broker.hostname, short_hostname)
    return host.strip("[]") == broker.address and port in (None, int(server_port))


class BalancerProcess(NamedTuple):
    parent: str
    is_stopped: bool


def list_processes(balancer: Balancer, program: str) -> dict[str, BalancerProcess]:
    """Return the program's living processes by their ids, the oldest first.

    The official HAProxy image has no pgrep or pkill. BusyBox's cannot select a state, and match the program's path.
    """
    result = balancer.service_control.exec_often(balancer.service, "sh", "-c", LIST_PROCESSES_SCRIPT)
    if result.code != 0:
        raise ToolFailed(f"listing the processes of {balancer} failed with code {result.code}: {result.err.strip()}")
    rows = [line.split() for line in result.out.splitlines() if f" ({program}) " in line]
    rows.sort(key=lambda row: int(row[START_TIME_FIELD]))
    processes = {}
    for pid, _name, state, parent, *_ in rows:
        if state != ZOMBIE:
            processes[pid] = BalancerProcess(parent, is_stopped=state == STOPPED_PROCESS_STATE)
    return processes
