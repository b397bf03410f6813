"""Reads the processes, systemd units and sockets of a running host."""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.ssh.ssh import SshConnection

SYSTEMD_PID = 1
PROCESSES_SCRIPT = r"""
ps -eo pid=,ppid=,uid=,etimes=,pidns=,comm= | sed 's/^/process /'
grep -H -e '^0::' -e ':name=systemd:' /proc/[0-9]*/cgroup 2>/dev/null | sed 's/^/cgroup /'
pgrep -f '^[^ ]*beam.smp .*-s rabbit boot' | sed 's/^/broker /'
pgrep -f '^-?([^ ]*/)?(ba|da|k|z|t?c|fi)?sh( -[il]+| --login)*$' | sed 's/^/shell /'
ps -eo pid=,tty=,stat=,comm= | awk '$3 ~ /[+]/ && $4 ~ /^(ba|z)sh$/ {print $1, $2}' | while read -r pid terminal; do
  if stty -a -F "/dev/$terminal" 2>/dev/null | grep -q ' icanon'; then echo "busy $pid"; fi
done
ps -eo pid=,tty=,state=,nlwp= | awk '$2 != "?" {print "terminal", $1} $3 != "Z" || $4 > 1 {print "alive", $1}'
"""
"""Prints the processes and their control groups, and then the ids of some. The first word of a line says which.

A ``shell`` has neither a script nor a command among its arguments. It is ``busy`` with builtins if it is in the
foreground of a terminal in line mode, because the line editor of a prompt turns that mode off.
A process that is not ``alive`` at the end is a zombie without threads, or has ended meanwhile.

It prints no arguments, because those of another service may hold its secrets.
"""
CGROUP = re.compile(r"/proc/(?P<pid>\d+)/cgroup:\d+:(?P<hierarchy>[^:]*):(?P<path>.*)")
"""Matches ``/proc/512/cgroup:0::/system.slice/haproxy.service``."""
PRIVATE_LISTENERS_SCRIPT = r"""host=$(ps -o pidns=,netns= -p 1) || exit 1 # the sockets in other network namespaces
ps -eo pidns=,netns=,pid= | awk -v host="$host" 'BEGIN {split(host, own)}
  $1 == own[1] && $2 != own[2] && $2 != "-" && !seen[$2]++ {print $3}' |
  while read -r pid; do
    nsenter --target "$pid" --net ss -Hntulp || [ ! -e "/proc/$pid/ns/net" ] || exit 1
  done
"""
"""Prints the listeners of processes with a network of their own, as with ``PrivateNetwork=``, except containers."""
SOCKET_OWNER = re.compile(r",pid=(\d+),")
"""Matches in ``users:(("haproxy",pid=512,fd=7))``."""
STOPPED_WITH = ("RequiredBy", "BoundBy", "ConsistsOf", "PropagatesStopTo")
"""The properties that list the units which systemd stops together with a unit."""
STARTED_WITH = ("Requires", "Wants", "BindsTo", "Upholds")
"""The properties that list the units which systemd starts together with a unit."""
STARTED_AFTER = ("OnFailure", "OnSuccess")
"""The properties that list the units which systemd starts when a unit has ended."""
HOST_ACTIONS = ("FailureAction", "SuccessAction", "StartLimitAction")
"""The properties that can make systemd reboot or power off the host when a unit has ended."""
RUNNING_TYPES = (".service", ".timer", ".socket", ".path")
"""The types of unit that run a program, or start one later."""
SESSION_UNITS = ("user@", "getty@", "serial-getty@", "console-getty", "ssh@", "sshd@")
"""The prefixes of the units that come and go with logins."""
EXITED = "1"  # the ExecMainCode of a process that was not ended by a signal
LONGEST_BOOT_TASK = 5_000_000  # microseconds
UNIT_PROPERTIES = (
    "Id",
    "MainPID",
    "ActiveState",
    "DropInPaths",
    "UnitFileState",
    "Type",
    "BusName",
    "TriggeredBy",
    "WantedBy",
    "LoadState",
    "Where",
    "ActiveEnterTimestampMonotonic",
    "FragmentPath",
    "StopWhenUnneeded",
    "ConditionResult",
    "ConditionTimestampMonotonic",
    "RemainAfterExit",
    "Result",
    "ExecMainCode",
    "ExecMainStartTimestampMonotonic",
    "ExecMainExitTimestampMonotonic",
    *STOPPED_WITH,
    *STARTED_WITH,
    *STARTED_AFTER,
    *HOST_ACTIONS,
)


@dataclass(frozen=True, kw_only=True)
class Process:
    """A process on a host. ``name`` is the kernel's short name of the command, and ``age`` is in seconds."""

    pid: int
    parent: int
    uid: int
    age: int
    name: str
    unit: str
    is_in_container: bool
    is_broker: bool
    has_ended: bool = False
    is_idle_shell: bool = False
    """Whether it is a shell that waits for commands on a terminal. Those that it has started are other processes."""
    is_own_shell: bool = False
    """Whether it is the first shell of one of the run's SSH connections."""


@dataclass(frozen=True, kw_only=True)
class Unit:
    """A systemd unit. ``dependents`` are the units that systemd stops together with it."""

    name: str
    main_pid: int
    is_active: bool
    is_under_pacemaker: bool
    dependents: tuple[str, ...]
    requirements: tuple[str, ...] = ()
    """The units that systemd starts together with it."""
    handlers: tuple[str, ...] = ()
    """The units that systemd starts when it has failed or stopped."""
    host_actions: frozenset[str] = frozenset()
    """What systemd may do to the host when it has failed or stopped, such as ``reboot``."""
    triggers: tuple[str, ...] = ()
    """The timers, sockets and paths that start it, provided that they are active themselves."""
    file_name: str = ""
    file_state: str = ""
    stops_when_unneeded: bool = False
    is_loaded: bool = True
    active_since: int = 0  # microseconds after the boot
    mount_point: str = ""
    is_oneshot: bool = False
    has_bus_name: bool = False
    is_wanted_by_device: bool = False
    is_from_package: bool = False
    is_part_of_system: bool = False
    """Whether it comes from a package, and is not meant to be enabled or disabled."""
    has_unmet_condition: bool = False
    has_finished: bool = False
    """Whether it is a task that has run to its end since the boot, rather than a service that was stopped."""

    @property
    def is_transient(self) -> bool:
        """Whether it was made at run time, as by systemd-run. systemd discards such a unit when it stops."""
        return self.file_state == "transient"


@dataclass(frozen=True)
class Socket:
    """The local end of a TCP or UDP socket. One of the kernel has no ``pids``."""

    address: str
    port: int
    pids: tuple[int, ...]

    @property
    def is_loopback(self) -> bool:
        return self.address == "::1" or self.address.startswith("127.")


Processes = Mapping[int, Process]


class _PsRow(NamedTuple):
    """The columns that ``PROCESSES_SCRIPT`` asks of ps. ``namespace`` is the PID namespace, or "-" if it is unknown."""

    pid: str
    parent: str
    uid: str
    age: str
    namespace: str
    name: str


def read_processes(ssh: SshConnection) -> Processes:
    """Return the processes by id. Raise ToolFailed if they cannot be listed."""
    lines: dict[str, list[str]] = defaultdict(list)
    for line in ssh.must(PROCESSES_SCRIPT).splitlines():
        kind, _, text = line.partition(" ")
        lines[kind].append(text)
    rows = _parse_ps(lines["process"])
    cgroups = _parse_cgroups(lines["cgroup"])
    broker_pids = {int(pid) for pid in lines["broker"]}
    idle_shells = set(lines["shell"]).intersection(lines["terminal"]).difference(lines["busy"])
    own_shells = ssh.list_own_shells()
    alive = set(lines["alive"])
    if SYSTEMD_PID not in rows:
        raise ToolFailed(f"{ssh}: ps did not list its processes")

    host_namespace = rows[SYSTEMD_PID].namespace
    processes = {}
    for pid, row in rows.items():
        are_namespaces_known = "-" not in (row.namespace, host_namespace)
        processes[pid] = Process(
            pid=pid,
            parent=int(row.parent),
            uid=int(row.uid),
            age=int(row.age),
            name=row.name,
            unit=_find_unit(cgroups.get(pid, "")),
            is_in_container=are_namespaces_known and row.namespace != host_namespace,
            is_broker=pid in broker_pids,
            has_ended=bool(alive) and row.pid not in alive,  # without that list, every process counts
            is_idle_shell=row.pid in idle_shells,
            is_own_shell=row.pid in own_shells,
        )
    return processes


def _parse_ps(lines: Iterable[str]) -> dict[int, _PsRow]:
    column_count = len(_PsRow._fields)
    rows = {}
    for line in lines:
        columns = line.split(maxsplit=column_count - 1)  # a name may have spaces
        if len(columns) == column_count:
            row = _PsRow(*columns)
            rows[int(row.pid)] = row
    return rows


def _parse_cgroups(lines: Iterable[str]) -> dict[int, str]:
    """Return the control group of each process."""
    cgroups = {}
    for line in lines:
        if cgroup := CGROUP.fullmatch(line):
            # With cgroup v1, only systemd's own hierarchy is certain to name the unit.
            pid = int(cgroup["pid"])
            if cgroup["hierarchy"] or pid not in cgroups:
                cgroups[pid] = cgroup["path"]
    return cgroups


def _find_unit(cgroup: str) -> str:
    """Return the outermost unit of a control group. Inner ones belong to a user's manager or a container."""
    for part in cgroup.split("/"):
        if part.endswith((".service", ".scope")):
            return part
    return ""


def list_ancestors(process: Process, processes: Processes) -> Iterator[Process]:
    while process.parent in processes:
        process = processes[process.parent]
        yield process


def read_units(ssh: SshConnection, names: Iterable[str]) -> list[Unit]:
    """Return the units of these names. Raise ToolFailed if systemd does not answer."""
    wanted = sorted(name for name in names if "@." not in name)  # systemctl refuses a template, such as getty@.service
    if not wanted:
        return []
    result = ssh.run("systemctl", "show", f"--property={','.join(UNIT_PROPERTIES)}", "--", *wanted)
    blocks = result.require(f"{ssh}: systemctl show").strip().split("\n\n")
    units = [_parse_unit(block) for block in blocks]
    if not all(unit.name for unit in units):
        raise ToolFailed(f"{ssh}: systemctl show did not describe its units")
    return units


def _parse_unit(block: str) -> Unit:
    """Parse the ``Key=value`` lines that ``systemctl show`` prints for one unit."""
    values = {}
    for line in block.splitlines():
        key, _, value = line.partition("=")
        values[key] = value

    dependents = " ".join(values.get(key, "") for key in STOPPED_WITH)
    file_state = values.get("UnitFileState", "")
    requirements = " ".join(values.get(key, "") for key in STARTED_WITH)
    handlers = " ".join(values.get(key, "") for key in STARTED_AFTER)
    is_from_package = values.get("FragmentPath", "").startswith(("/lib/", "/usr/lib/"))
    was_condition_checked = values.get("ConditionTimestampMonotonic", "0") != "0"
    is_wanted_by_device = any(name.endswith(".device") for name in values.get("WantedBy", "").split())
    return Unit(
        name=values.get("Id", ""),
        main_pid=int(values.get("MainPID") or 0),
        is_active=values.get("ActiveState") not in ("inactive", "failed"),
        is_under_pacemaker="pacemaker" in values.get("DropInPaths", ""),  # it adds 50-pacemaker.conf
        dependents=_split_names(dependents),
        requirements=_split_names(requirements),
        handlers=_split_names(handlers),
        host_actions=frozenset(values.get(key, "") for key in HOST_ACTIONS) - {"", "none"},
        triggers=_split_names(values.get("TriggeredBy", "")),
        file_name=values.get("FragmentPath", "").rpartition("/")[2],
        file_state=file_state,
        stops_when_unneeded=values.get("StopWhenUnneeded") == "yes",
        is_loaded=values.get("LoadState") not in ("masked", "not-found"),
        active_since=int(values.get("ActiveEnterTimestampMonotonic") or 0),
        mount_point=values.get("Where", ""),
        is_oneshot=values.get("Type") == "oneshot",
        has_bus_name=bool(values.get("BusName")),
        is_wanted_by_device=is_wanted_by_device,
        is_from_package=is_from_package,
        is_part_of_system=is_from_package and file_state in ("static", "enabled-runtime"),
        has_unmet_condition=was_condition_checked and values.get("ConditionResult") == "no",
        has_finished=_has_finished(values),
    )


def _split_names(text: str) -> tuple[str, ...]:
    """Split a list of units. Newer versions of systemctl quote a name with a backslash, as a shell would."""
    return tuple(shlex.split(word)[0] if word.startswith('"') else word for word in text.split())


def _has_finished(values: Mapping[str, str]) -> bool:
    has_succeeded = values.get("Result") == "success" and values.get("ExecMainCode") == EXITED
    if not has_succeeded or values.get("RemainAfterExit") == "yes":  # such a unit stays active until it is stopped
        return False
    # A daemon may exit with 0 when it is stopped, so only a short life shows a task of another type.
    lifetime = int(values["ExecMainExitTimestampMonotonic"]) - int(values["ExecMainStartTimestampMonotonic"])
    return values.get("Type") == "oneshot" or lifetime < LONGEST_BOOT_TASK


def list_dependents(ssh: SshConnection, name: str) -> list[str]:
    """Return the active units that stop when this one does, directly or through others."""

    def list_stopping(unit: Unit) -> list[str]:
        if not unit.is_active:
            return []
        required = read_units(ssh, [other for other in unit.requirements if other.endswith(RUNNING_TYPES)])
        return [*unit.dependents, *(other.name for other in required if other.stops_when_unneeded)]

    units = _follow(ssh, [name], list_stopping)
    return [unit.name for unit in units[1:] if unit.is_active]


def list_handlers(ssh: SshConnection, names: Iterable[str]) -> list[str]:
    """Return the stopped units that systemd starts when these fail or stop, directly or when one of those has ended."""
    ended = set(names)
    units = _follow(ssh, ended, lambda unit: unit.handlers if unit.is_loaded else ())
    return [unit.name for unit in units if unit.name not in ended and unit.is_loaded and not unit.is_active]


def list_requirements(ssh: SshConnection, names: Iterable[str]) -> list[Unit]:
    """Return these units, and all that systemd starts with them, directly or through others."""
    return _follow(ssh, names, lambda unit: unit.requirements if unit.is_loaded else ())


def _follow(ssh: SshConnection, names: Iterable[str], get_next: Callable[[Unit], Iterable[str]]) -> list[Unit]:
    """Return the units of these names, followed by all that one kind of dependency leads to."""
    units: list[Unit] = []
    known = set(names)
    waiting = set(known)
    while waiting:
        following: set[str] = set()
        for unit in read_units(ssh, waiting):
            units.append(unit)
            following.update(get_next(unit))
        waiting = following - known
        known |= waiting
    return units


def read_listeners(ssh: SshConnection) -> list[Socket]:
    return _read_sockets(ssh, "-l", "-p")


def read_private_listeners(ssh: SshConnection) -> list[Socket]:
    return _parse_sockets(ssh.must(PRIVATE_LISTENERS_SCRIPT))


def read_connections(ssh: SshConnection, address: str) -> list[Socket]:
    """Return the established connections whose local end has this address."""
    return _read_sockets(ssh, "src", address)


def _read_sockets(ssh: SshConnection, *selection: str) -> list[Socket]:
    return _parse_sockets(ssh.run("ss", "-H", "-n", "-t", "-u", *selection).require(f"{ssh}: ss"))


def _parse_sockets(output: str) -> list[Socket]:
    sockets = []
    for line in output.splitlines():
        # tcp LISTEN 0 128 [::1]:25 [::]:* users:(("exim4",pid=512,fd=5))
        local_end = line.split()[4]
        host, _, port = local_end.rpartition(":")
        pids = tuple(int(pid) for pid in SOCKET_OWNER.findall(line))
        if port.isdecimal():
            sockets.append(Socket(_to_plain_address(host), int(port), pids))
    return sockets


def _to_plain_address(host: str) -> str:
    """Return ``192.0.2.1`` for ``192.0.2.1%eth0`` and ``[::ffff:192.0.2.1]``, as ss prints them."""
    address, _, _interface = host.partition("%")
    return address.strip("[]").removeprefix("::ffff:")
