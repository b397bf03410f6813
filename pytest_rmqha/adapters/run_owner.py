"""Records which process owns a run, so that another process can tell whether the run has been abandoned."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Mapping
from pathlib import Path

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
    state, start_ticks = _read_state_and_start(pid)
    if state in DEAD_STATES:
        return False
    if not start_ticks:
        return True
    return _matches_owner_start(start_ticks, labels)


def read_start_ticks(pid: int) -> str:
    """Return the start of a process in clock ticks since boot, or an empty string.

    The time stamp of ``/proc/PID`` is unsuitable: it is the time of the first access.
    """
    _, start_ticks = _read_state_and_start(pid)
    return start_ticks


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


def _matches_owner_start(start_ticks: str, labels: Mapping[str, str]) -> bool:
    """Return whether a process that started at ``start_ticks`` is the owner, and has not merely reused its id."""
    if labels.get(START_TICKS_LABEL):
        return start_ticks == labels[START_TICKS_LABEL]

    uptime = float(Path("/proc/uptime").read_text().split()[0])
    booted_at = time.time() - uptime
    seconds_after_boot = (int(start_ticks) + _read_boot_offset()) / os.sysconf("SC_CLK_TCK")
    run_started_at = float(labels.get(START_TIME_LABEL, "inf"))
    return booted_at + seconds_after_boot <= run_started_at + GRACE


def _read_state_and_start(pid: int) -> tuple[str, str]:
    try:
        _, _, after_name = Path(f"/proc/{pid}/stat").read_text().rpartition(")")
        fields = after_name.split()
        start_ticks = int(fields[START_FIELD]) - _read_boot_offset()
    except (OSError, IndexError):
        return "", ""
    return fields[STATE_FIELD], str(start_ticks)


def _read_boot_offset() -> int:
    """Return the ticks that this process's time namespace adds to start times, which make live owners look dead."""
    try:
        offsets = Path("/proc/self/timens_offsets").read_text()
    except OSError:
        return 0
    seconds = offsets.split()[-2]  # the last line is "boottime SECONDS NANOSECONDS"
    return int(seconds) * os.sysconf("SC_CLK_TCK")
