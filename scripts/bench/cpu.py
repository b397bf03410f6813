"""Divides the CPU time of this machine among kinds of processes. README.md describes the method and its limits."""

from __future__ import annotations

import os
import re
from collections import Counter
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

PROC = Path("/proc")
SHIM = "containerd-shim"
CONTAINER_INIT = "docker-init"
ERLANG_VM = "beam.smp"
ENGINE_NAME = re.compile(r"docker|containerd|runc|crun")  # the start of "dockerd" or "runc:[2:INIT]"
BROKER_COMMAND = re.compile(r"start-broker|rabbitmq-server| -s rabbit boot")  # "docker-init -- start-broker"
BALANCER_COMMAND = re.compile(r"start-balancer|haproxy|keepalived")  # "docker-init -- haproxy -f FILE"


class Kind(StrEnum):
    BROKERS = "brokers"
    BALANCERS = "balancers"
    TOOLS = "CLI tools and erl_call"
    PYTEST = "pytest"
    ENGINE = "engine"
    TOXIPROXY = "Toxiproxy"
    CLIENTS = "clients and relay"
    OTHER = "kernel and other"


HARNESS = (Kind.TOOLS, Kind.PYTEST, Kind.ENGINE, Kind.TOXIPROXY, Kind.CLIENTS)


@dataclass
class Process:
    """One sample of a process. Times are in clock ticks; ``reaped`` is the time of the children that it waited for."""

    pid: int
    parent: int
    name: str
    started: int
    own: int
    reaped: int
    kind: Kind = Kind.OTHER
    in_container: bool = False


@dataclass(frozen=True)
class Usage:
    """CPU seconds. ``busy`` is the machine's total, and ``stolen`` is what a hypervisor withheld from it."""

    by_kind: dict[Kind, float]
    harness: float
    unattributed: float
    busy: float
    stolen: float


def parse_stat(text: str) -> Process:
    """Parse /proc/PID/stat. The name may contain spaces and parentheses."""
    head, _, tail = text.rpartition(") ")
    pid, _, name = head.partition(" (")
    fields = tail.split()
    user, system, children_user, children_system = map(int, fields[11:15])
    return Process(
        pid=int(pid),
        parent=int(fields[1]),
        name=name,
        started=int(fields[19]),
        own=user + system,
        reaped=children_user + children_system,
    )


def read_processes(proc: Path = PROC) -> dict[int, Process]:
    processes = []
    for pid in _list_pids(proc):
        if text := _read_process_file(proc, pid, "stat"):
            processes.append(parse_stat(text))
    # A process that ended during the scan may already be included in the times of its parent.
    remaining = _list_pids(proc)
    return {process.pid: process for process in processes if process.pid in remaining}


def _list_pids(proc: Path) -> set[int]:
    return {int(entry.name) for entry in os.scandir(proc) if entry.name.isdigit()}


def _read_process_file(proc: Path, pid: int, name: str) -> str:
    """Return the text of the file, or nothing if the process has ended."""
    try:
        with open(f"{proc}/{pid}/{name}", "rb", buffering=0) as file:  # noqa: PTH123 - a Path costs more than the read
            return file.read().decode(errors="replace")
    except OSError:
        return ""


def _read_machine_ticks(proc: Path) -> tuple[int, int]:
    """Return the busy and the stolen ticks of all cores."""
    fields = (proc / "stat").read_text().split()
    user, nice, system, _idle, _iowait, irq, softirq, steal = map(int, fields[1:9])
    return user + nice + system + irq + softirq, steal


def classify_in_container(name: str, command: str, parent: Process) -> Kind:
    if name.startswith(("runc", "crun")):
        return Kind.ENGINE
    if name.startswith("toxiproxy"):
        return Kind.TOXIPROXY
    if "rmqha_client" in command:
        return Kind.CLIENTS
    if name in ("haproxy", "keepalived", "start-balancer"):
        return Kind.BALANCERS
    if name in (ERLANG_VM, CONTAINER_INIT, "start-broker") and BROKER_COMMAND.search(command):
        return Kind.BROKERS
    if name == CONTAINER_INIT:
        return Kind.BALANCERS if BALANCER_COMMAND.search(command) else Kind.OTHER
    if parent.kind == Kind.ENGINE:  # started by `docker exec`
        return Kind.TOOLS
    return parent.kind


class Meter:
    """Counts CPU time from its creation to the last call of ``sample``. Set ``pytest_pid`` once the run has started."""

    def __init__(self, proc: Path = PROC) -> None:
        self.pytest_pid: int | None = None
        self._proc = proc
        self._ticks: Counter[Kind] = Counter()
        self._awaited: Counter[int] = Counter()  # by parent: counted time that it has not yet reported as reaped
        self._processes: dict[int, Process] = {}
        self._processes = self._read_classified()
        self._first_totals = _read_machine_ticks(proc)
        self._last_totals = self._first_totals

    def sees(self, kind: Kind) -> bool:
        return any(process.kind == kind for process in self._processes.values())

    def sample(self) -> None:
        current = self._read_classified()
        self._last_totals = _read_machine_ticks(self._proc)
        ended_by_ancestor = self._group_ended(current)
        broker_parents = {process.parent for process in current.values() if process.kind == Kind.BROKERS}
        awaited: Counter[int] = Counter()
        for pid, process in current.items():
            own = process.own
            reaped = process.reaped
            if earlier := _find_same(process, self._processes):
                own -= earlier.own
                reaped = max(0, reaped - earlier.reaped - self._awaited[pid])
            self._ticks[process.kind] += own

            ended = ended_by_ancestor.get(pid, [])
            counted = sum(child.own + child.reaped + self._awaited[child.pid] for child in ended)
            if reaped > counted:
                kind = _classify_reaped(process, ended, runs_broker=pid in broker_parents)
                self._ticks[kind] += reaped - counted
            else:
                # Kept for one sample only: the time of a killed container's processes never reaches a parent.
                awaited[pid] = counted - reaped
        self._awaited = awaited
        self._processes = current

    def compute_usage(self) -> Usage:
        per_second = os.sysconf("SC_CLK_TCK")
        busy_before, stolen_before = self._first_totals
        busy_after, stolen_after = self._last_totals
        busy = busy_after - busy_before
        return Usage(
            by_kind={kind: self._ticks[kind] / per_second for kind in Kind},
            harness=sum(self._ticks[kind] for kind in HARNESS) / per_second,
            unattributed=(busy - self._ticks.total()) / per_second,
            busy=busy / per_second,
            stolen=(stolen_after - stolen_before) / per_second,
        )

    def _group_ended(self, current: dict[int, Process]) -> dict[int, list[Process]]:
        """Return the processes that ended since the last sample, by their nearest living ancestor."""
        groups: dict[int, list[Process]] = {}
        for process in self._processes.values():
            ancestor: Process | None = process
            while ancestor and not _find_same(ancestor, current):
                ancestor = self._processes.get(ancestor.parent)
            if ancestor and ancestor is not process:
                groups.setdefault(ancestor.pid, []).append(process)
        return groups

    def _read_classified(self) -> dict[int, Process]:
        processes = read_processes(self._proc)
        parents_first = sorted(processes.values(), key=lambda process: (process.started, process.pid))
        for process in parents_first:
            parent = processes.get(process.parent)
            process.in_container = parent is not None and (parent.in_container or parent.name == SHIM)
            process.kind = self._classify(process, parent)
        return processes

    def _classify(self, process: Process, parent: Process | None) -> Kind:
        earlier = _find_same(process, self._processes)
        if earlier and earlier.name == process.name:
            return earlier.kind
        if process.pid == self.pytest_pid:
            return Kind.PYTEST
        if parent and process.in_container:
            command = _read_process_file(self._proc, process.pid, "cmdline").replace("\0", " ")
            return classify_in_container(process.name, command, parent)
        if ENGINE_NAME.match(process.name) and process.name != CONTAINER_INIT:
            return Kind.ENGINE
        return parent.kind if parent else Kind.OTHER


def _find_same(process: Process, sample: dict[int, Process]) -> Process | None:
    """Return the process in another sample. The start time tells it from one that reuses its id."""
    candidate = sample.get(process.pid)
    return candidate if candidate and candidate.started == process.started else None


def _classify_reaped(parent: Process, ended: list[Process], *, runs_broker: bool) -> Kind:
    """Return the kind for the time of children that no sample saw."""
    if any(child.kind == Kind.BROKERS for child in ended):
        return Kind.BROKERS
    if parent.name == SHIM and runs_broker:
        return Kind.TOOLS
    if parent.kind == Kind.PYTEST:  # its short-lived children are docker and compose
        return Kind.ENGINE
    if any(child.name == SHIM for child in ended):  # the machine's init reaps the shims
        return Kind.ENGINE
    return parent.kind
