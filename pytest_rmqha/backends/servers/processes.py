"""Reads the processes, systemd units and sockets of a running host."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from pytest_rmqha.backends.servers.ssh import SshConnection
from pytest_rmqha.errors import ToolFailed

PROCESSES_SCRIPT = r"""
ps -eo pid=,ppid=,uid=,etimes=,pidns=,comm= | sed 's/^/process /'
grep -H -e '^0::' -e ':name=systemd:' /proc/[0-9]*/cgroup 2>/dev/null | sed 's/^/cgroup /'
pgrep -f '^[^ ]*beam.smp .*-s rabbit boot' | sed 's/^/broker /'
"""
"""Prints no arguments, because those of another service may hold its secrets."""
CGROUP = re.compile(r"/proc/(?P<pid>\d+)/cgroup:\d+:(?P<hierarchy>[^:]*):(?P<path>.*)")
"""Matches ``/proc/512/cgroup:0::/system.slice/haproxy.service``."""
SOCKET_OWNER = re.compile(r",pid=(\d+),")
"""Matches in ``users:(("haproxy",pid=512,fd=7))``."""
STOPPED_WITH = ("RequiredBy", "BoundBy", "ConsistsOf", "PropagatesStopTo")
"""The properties that list the units which systemd stops together with a unit."""
UNIT_PROPERTIES = (
    *("Id", "MainPID", "ActiveState", "DropInPaths", "UnitFileState", "Type", "BusName", "TriggeredBy", "WantedBy"),
    *STOPPED_WITH,
)


@dataclass(frozen=True, kw_only=True)
class Process:
    """``name`` is the kernel's short name of the command, and ``age`` is in seconds."""

    pid: int
    parent: int
    uid: int
    age: int
    name: str
    unit: str
    is_in_container: bool
    is_broker: bool


@dataclass(frozen=True, kw_only=True)
class Unit:
    name: str
    main_pid: int
    is_active: bool
    is_under_pacemaker: bool
    starts_on_demand: bool
    starts_at_boot: bool
    dependents: tuple[str, ...]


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


def read_processes(ssh: SshConnection) -> Processes:
    """Return the processes by id. Raise ToolFailed if they cannot be listed."""
    rows: dict[int, list[str]] = {}
    cgroups: dict[int, str] = {}
    brokers = set()
    for line in ssh.must(PROCESSES_SCRIPT).splitlines():
        kind, _, text = line.partition(" ")
        if kind == "process" and len(fields := text.split(maxsplit=5)) == 6:
            rows[int(fields[0])] = fields[1:]
        elif kind == "broker":
            brokers.add(int(text))
        elif cgroup := CGROUP.fullmatch(text):
            # With cgroup v1, only systemd's own hierarchy is certain to name the unit.
            pid = int(cgroup["pid"])
            if cgroup["hierarchy"] or pid not in cgroups:
                cgroups[pid] = cgroup["path"]
    if 1 not in rows:
        raise ToolFailed(f"{ssh}: ps did not list its processes")
    host_namespace = rows[1][3]
    processes = {}
    for pid, (parent, uid, age, namespace, name) in rows.items():
        processes[pid] = Process(
            pid=pid,
            parent=int(parent),
            uid=int(uid),
            age=int(age),
            name=name,
            unit=_find_unit(cgroups.get(pid, "")),
            is_in_container=namespace != host_namespace and "-" not in (namespace, host_namespace),
            is_broker=pid in brokers,
        )
    return processes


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
    wanted = sorted(names)
    if not wanted:
        return []
    result = ssh.run("systemctl", "show", f"--property={','.join(UNIT_PROPERTIES)}", "--", *wanted)
    units = []
    for block in result.require(f"{ssh}: systemctl show").strip().split("\n\n"):
        values = dict(line.partition("=")[::2] for line in block.splitlines())
        dependents = " ".join(values.get(key, "") for key in STOPPED_WITH)
        file_state = values.get("UnitFileState", "")
        has_trigger = bool(values.get("BusName") or values.get("TriggeredBy")) or values.get("Type") == "oneshot"
        is_wanted = bool(values.get("WantedBy") or values.get("RequiredBy"))
        unit = Unit(
            name=values.get("Id", ""),
            main_pid=int(values.get("MainPID") or 0),
            is_active=values.get("ActiveState") not in ("inactive", "failed"),
            is_under_pacemaker="pacemaker" in values.get("DropInPaths", ""),  # it adds 50-pacemaker.conf
            starts_on_demand=has_trigger and file_state != "enabled",
            starts_at_boot=is_wanted or file_state not in ("disabled", "transient"),
            dependents=tuple(dependents.split()),
        )
        units.append(unit)
    return units


def list_dependents(ssh: SshConnection, name: str) -> list[str]:
    """Return the active units that stop when this one does, directly or through others."""
    active: list[str] = []
    known = {name}
    waiting = {name}
    while waiting:
        units = [unit for unit in read_units(ssh, waiting) if unit.is_active]
        active += [unit.name for unit in units if unit.name != name]
        waiting = {dependent for unit in units for dependent in unit.dependents} - known
        known |= waiting
    return active


def read_listeners(ssh: SshConnection) -> list[Socket]:
    return _read_sockets(ssh, "-l", "-p")


def read_connections(ssh: SshConnection, address: str) -> list[Socket]:
    """Return the established connections whose local end has this address."""
    return _read_sockets(ssh, "src", address)


def _read_sockets(ssh: SshConnection, *selection: str) -> list[Socket]:
    sockets = []
    for line in ssh.run("ss", "-H", "-n", "-t", "-u", *selection).require(f"{ssh}: ss").splitlines():
        # tcp LISTEN 0 128 [::1]:25 [::]:* users:(("exim4",pid=512,fd=5))
        address, _, port = line.split()[4].rpartition(":")
        address = address.partition("%")[0].strip("[]").removeprefix("::ffff:")
        pids = tuple(map(int, SOCKET_OWNER.findall(line)))
        if port.isdecimal():
            sockets.append(Socket(address, int(port), pids))
    return sockets
