"""Identifies the one instance of RabbitMQ, HAProxy or keepalived on a host that a fault may strike."""

from __future__ import annotations

import base64
import re
from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.servers.collect.processes import Process, Processes, Unit, read_units
from pytest_rmqha.servers.ssh.ssh import SshConnection

RABBITMQ = "rabbitmq"
HAPROXY = "haproxy"
KEEPALIVED = "keepalived"

LAUNCHER = "rabbitmq-server"
"""RabbitMQ's start script, which stays the main process of a unit that does not use systemd's notifications."""
PLAIN_UNIT = re.compile(r"\w[\w@.:-]*\.service", re.ASCII)
"""Matches ``haproxy.service`` and ``keepalived@mq.service``. Such a name needs no quotes in a command."""
DETAILS_SCRIPT = r"""
program=$1 unit=$2 pid=$3 age=$4 main_pid=$5
loaded=$(($(date +%s) - age))
if [ $program = keepalived ] && at=$(TZ=UTC systemctl show -p StateChangeTimestamp "$unit" | grep -o '[0-9].*'); then
  loaded=$(date -d "$at" +%s) # it keeps its processes in a reload
fi
echo "$loaded"
[ $program = rabbitmq ] && exit
base64 -w0 /proc/$pid/cmdline
echo

[ "$pid" = "$main_pid" ] && [ -r /proc/$pid/exe ] || exit 0
# The file is opened first, so the one that is checked is the one that runs, even if the pid is reused.
exec 3</proc/$pid/exe
binary=/proc/$$/fd/3
[ "$(systemctl show -p MainPID "$unit")" = "MainPID=$pid" ] && [ $binary -ef /proc/$pid/exe ] || exit 0
case $(basename "$(readlink $binary)") in "$program"*) ;; *) exit 0 ;; esac
[ -n "$(find -L $binary -maxdepth 0 -uid 0 ! -perm /022)" ] || exit 0
$binary -v 2>&1 | head -n 1
"""
"""Prints the Unix time at which a program loaded its settings.

For HAProxy and keepalived, two more lines have the command line in Base64 and the version banner. The banner needs
a run of the binary as root. That happens only if the process is still the main one of its unit, and if its binary has
the program's name and can be written by root alone.
"""
VERSION = re.compile(r"(?:version |Keepalived v)(\d+(?:\.\d+)+)")
"""Matches in ``HAProxy version 2.6.12-1`` and ``Keepalived v2.2.7 (01/16,2022)``."""


@dataclass(frozen=True)
class Program:
    """A running program. ``started`` is the Unix time of its start or its last reload, by the host's clock.

    ``obstacle`` says why no fault may strike ``unit``. The program's files can still be collected.
    """

    unit: str
    started: int
    arguments: tuple[str, ...]
    version: str = ""
    uid: int = 0
    obstacle: str = ""


@dataclass(frozen=True)
class _Details:
    loaded_at: int
    arguments: tuple[str, ...]
    version: str


def is_instance(process: Process, program: str) -> bool:
    return process.is_broker if program == RABBITMQ else process.name == program


def identify(ssh: SshConnection, program: str, processes: Processes) -> Program | None:
    """Return the program, or None if it does not run. Its unit decides: an instance outside that is not the stack's."""
    instances = [process for process in processes.values() if is_instance(process, program)]
    if not instances:
        return None

    # Those outside containers come first, and among them the oldest.
    instances.sort(key=lambda process: (process.is_in_container, -process.age, process.pid))
    names = {process.unit for process in instances if PLAIN_UNIT.fullmatch(process.unit)}
    own_units = [unit for unit in read_units(ssh, names) if _is_main_process(program, unit, processes)]
    if own_units:
        own_names = {unit.name for unit in own_units}
        instances = [process for process in instances if process.unit in own_names]

    oldest = instances[0]
    # Each reload of HAProxy that succeeds starts a worker, so its youngest process shows when it loaded its settings.
    youngest_age = min(process.age for process in instances if process.unit == oldest.unit)
    age = youngest_age if program == HAPROXY else oldest.age

    main_pids = {unit.name: unit.main_pid for unit in own_units}
    main_pid = main_pids.get(oldest.unit, 0)
    pid = main_pid or oldest.pid
    details = _parse_details(ssh.must(DETAILS_SCRIPT, program, oldest.unit, str(pid), str(age), str(main_pid)))
    # The arguments name files that collect reads as root, and any user can give a process this name.
    is_trusted = bool(main_pid) or (oldest.uid == 0 and not oldest.is_in_container)
    return Program(
        unit=oldest.unit,
        started=details.loaded_at,
        arguments=details.arguments if is_trusted else (),
        version=details.version,
        uid=oldest.uid,
        obstacle=_find_obstacle(program, oldest, own_units),
    )


def _parse_details(output: str) -> _Details:
    """Parse the output of ``DETAILS_SCRIPT``. For a broker, it has only the first line."""
    lines = iter(output.splitlines())
    loaded_at = int(next(lines, ""))
    command_line = base64.b64decode(next(lines, "")).decode(errors="replace")
    version = VERSION.search(next(lines, ""))
    return _Details(
        loaded_at=loaded_at, arguments=tuple(command_line.split("\0")), version=version[1] if version else "unknown"
    )


def _is_main_process(program: str, unit: Unit, processes: Processes) -> bool:
    main = processes.get(unit.main_pid)
    if main is None or main.is_in_container or main.unit != unit.name:
        return False
    return is_instance(main, program) or (program == RABBITMQ and main.name == LAUNCHER)


def _find_obstacle(program: str, oldest: Process, own_units: Sequence[Unit]) -> str:
    """Return why no fault may strike the program, or ""."""
    if not own_units:
        unit = oldest.unit or "no unit"
        place = "a container" if oldest.is_in_container else unit
        return f"{program} is not the main process of a systemd service: it runs in {place}"
    if len(own_units) > 1:
        names = " and ".join(unit.name for unit in own_units)
        return f"{program} runs more than once, as {names}"
    if own_units[0].is_under_pacemaker:
        return f"Pacemaker controls {own_units[0].name}, and could answer a fault by fencing the host"
    if own_units[0].is_transient:
        return f"{own_units[0].name} is a transient unit, which could not be started again after a fault"
    return ""
