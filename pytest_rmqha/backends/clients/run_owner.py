"""Records which process owns a run, so that another process can tell whether the run has been abandoned."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

RUN_LABEL = "rmqha.run"
PID_LABEL = "rmqha.pid"
HOST_LABEL = "rmqha.host"
BOOT_ID_LABEL = "rmqha.boot-id"
START_TICKS_LABEL = "rmqha.start"  # when the process started, in clock ticks since boot
START_TIME_LABEL = "rmqha.started"  # when the run started, on the wall clock

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
DEAD_STATES = ("Z", "X")  # zombie and dead, in proc(5)
GRACE = 60.0  # seconds by which the wall clock may have been adjusted

# Positions in /proc/PID/stat, counted from the field after the command's name.
STATE_FIELD = 0
START_FIELD = 19


class _ProcessStat(NamedTuple):
    state: str
    start_ticks: int


def build_owner_labels(run: str) -> dict[str, str]:
    """Return the labels that identify the resources of a run, and this process as their owner."""
    return {
        RUN_LABEL: run,
        PID_LABEL: str(os.getpid()),
        HOST_LABEL: socket.gethostname(),
        BOOT_ID_LABEL: BOOT_ID.read_text().strip() if BOOT_ID.exists() else "",
        START_TICKS_LABEL: read_start_ticks(os.getpid()),
        START_TIME_LABEL: f"{time.time():.0f}",
    }


def owner_is_alive(labels: Mapping[str, str]) -> bool:
    """Return False only if the owner is provably dead. A run from another host counts as alive."""
    if labels.get(HOST_LABEL) != socket.gethostname():
        return True
    if _has_rebooted_since(labels.get(BOOT_ID_LABEL)):
        return False
    if not labels.get(PID_LABEL, "").isdigit():
        return True

    pid = int(labels[PID_LABEL])
    if not _process_exists(pid):
        return False
    process = _read_process(pid)
    if process is None:
        return True
    return process.state not in DEAD_STATES and _matches_owner_start(process.start_ticks, labels)


def read_start_ticks(pid: int) -> str:
    """Return the start of a process in clock ticks since boot, or an empty string.

    The time stamp of ``/proc/PID`` is unsuitable: it is the time of the first access.
    """
    process = _read_process(pid)
    return "" if process is None else str(process.start_ticks)


def _has_rebooted_since(boot_id: str | None) -> bool:
    if not boot_id or not BOOT_ID.exists():
        return False
    return BOOT_ID.read_text().strip() != boot_id


def _process_exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        pass  # it belongs to another user
    return True


def _matches_owner_start(start_ticks: int, labels: Mapping[str, str]) -> bool:
    """Return whether a process that started at ``start_ticks`` is the owner, and has not merely reused its id."""
    if labels.get(START_TICKS_LABEL):
        return str(start_ticks) == labels[START_TICKS_LABEL]
    if START_TIME_LABEL in labels:  # a process that started after the run cannot own it
        return _convert_to_wall_clock(start_ticks) <= float(labels[START_TIME_LABEL]) + GRACE
    return True


def _convert_to_wall_clock(ticks: int) -> float:
    uptime = float(Path("/proc/uptime").read_text().split()[0])
    booted_at = time.time() - uptime
    seconds_after_boot = (ticks + _read_boot_offset()) / os.sysconf("SC_CLK_TCK")
    return booted_at + seconds_after_boot


def _read_process(pid: int) -> _ProcessStat | None:
    """Return the state and the start of a process, or None if /proc does not have them, as on macOS."""
    try:
        _, _, after_name = Path(f"/proc/{pid}/stat").read_text().rpartition(")")
        fields = after_name.split()
        start_ticks = int(fields[START_FIELD]) - _read_boot_offset()
    except (OSError, IndexError):
        return None
    return _ProcessStat(fields[STATE_FIELD], start_ticks)


def _read_boot_offset() -> int:
    """Return the ticks that this process's time namespace adds to start times, which make live owners look dead."""
    try:
        offsets = Path("/proc/self/timens_offsets").read_text()
    except OSError:
        return 0
    seconds = offsets.split()[-2]  # the last line is "boottime SECONDS NANOSECONDS"
    return int(seconds) * os.sysconf("SC_CLK_TCK")
