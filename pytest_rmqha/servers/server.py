"""One delivered server. Every change to it is recorded, and is preceded by a timer on the host that undoes it."""

from __future__ import annotations

import re
import shlex
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from typing import NamedTuple

from pytest_rmqha.base import clock
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import Budget, seconds, truncate, with_grace
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import UnitState
from pytest_rmqha.results.model import ServerChange
from pytest_rmqha.servers import unit_log
from pytest_rmqha.servers.collect.processes import list_dependents
from pytest_rmqha.servers.collect.survey import Survey
from pytest_rmqha.servers.haproxy_socket import StatisticsSocket
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.servers.ssh.ssh import SshConnection

UNDO_AFTER = seconds(180)
TIMER = "rmqha-undo"
OWN_TIMER = re.compile(rf"{TIMER}-\w+\.timer")
"""Matches ``rmqha-undo-haproxy.timer``. Such a name needs no quotes in a command."""

# The exit code of `systemctl kill` says nothing: systemd 255 kills and then reports a failure. The probes decide.
CRASH = "systemctl kill --signal=KILL {unit} || true"
FREEZE = "systemctl kill --signal=STOP {unit} || true"
THAW = "systemctl kill --signal=CONT {unit} || true"
STOP = "systemctl stop {unit}"
_READ_MAIN_PID = "pid=$(systemctl show -p MainPID {unit} | cut -d= -f2)"
_AWAIT_EXIT = "timeout 10 tail --pid=$pid -s 0.01 -f /dev/null"  # tail ends when that process does
KILL = f"{_READ_MAIN_PID}; {CRASH}; {_AWAIT_EXIT} && {STOP}"
"""Kills a unit, and then stops it to cancel the restart that systemd has scheduled.

The stop waits until the process has died. Otherwise a clean stop could pass for a kill.
"""
START = "systemctl reset-failed {unit} 2>/dev/null; systemctl start --no-block {unit}"
REBOOT = "systemctl reboot --no-block || true"  # the shutdown may end the command; the boot id decides

ARM = "systemd-run --quiet --collect --unit={timer} --on-active={seconds} --timer-property=AccuracySec=1s sh -c {undo}"
DISARM = "systemctl stop {timer}.timer"
LIST_TIMERS = f"systemctl list-units --plain --no-legend --state=active '{TIMER}-*.timer' | cut -d' ' -f1"

UNIT_SCRIPT = r"""
eval "$(systemctl show -p SubState,MainPID,Job "$1")"
echo "$SubState $MainPID ${Job:-0}" $(ps -o state= -p $MainPID 2>/dev/null)
"""
"""Prints a unit's sub-state, its main process, its queued job or 0, and the state of that process ("T" if frozen)."""

DIAL_SCRIPT = ': <"/dev/tcp/$1/$2"'
"""Makes bash connect to the address ``$1`` and the port ``$2``, so that the host needs no netcat."""


class UnitStatus(NamedTuple):
    """The condition of a unit. ``main_pid`` is 0 if nothing runs.

    ``state`` equals a ``UnitState``, or is one of systemd's many other sub-states. A queued start counts as STARTING.
    """

    state: UnitState | str
    main_pid: int
    is_frozen: bool

    @property
    def is_down(self) -> bool:
        return self.state in (UnitState.DEAD, UnitState.FAILED, UnitState.AWAITING_RESTART)

    @property
    def is_stopping(self) -> bool:
        return self.state.startswith(("stop", "final-"))  # such as stop-sigterm


@dataclass(eq=False)
class Server:
    """A host on which a run injects and heals faults.

    ``changes`` is shared by all servers of a run. ``armed`` has the keys of the faults that are in effect. A key is the
    name of a program or of an nftables table, and names the timer too: ``haproxy`` has ``rmqha-undo-haproxy.timer``.
    """

    survey: Survey
    changes: list[ServerChange]
    armed: set[str] = field(default_factory=set)
    boot_id_before_reboot: str | None = None
    """This is set only while the run reboots the host. Another boot id shows that the reboot is over."""
    dependents: dict[str, list[str]] = field(default_factory=dict)
    """The units that were running before the last fault of each program, and that systemd stops with it."""
    lock: threading.RLock = field(default_factory=threading.RLock)

    def __str__(self) -> str:
        return self.survey.name

    @property
    def ssh(self) -> SshConnection:
        return self.survey.ssh

    @cached_property
    def haproxy(self) -> StatisticsSocket:
        return StatisticsSocket(self.survey)

    def format(self, template: str, program: str) -> str:
        """Return a command, such as ``STOP``, for the program's unit."""
        return template.format(unit=self.survey.programs[program].unit)

    def note_dependents(self, program: str) -> None:
        """Read which units stop with the program. During a fault they may be stopped, so the last list stays."""
        if not self.armed or program not in self.dependents:
            units = list_dependents(self.ssh, self.survey.programs[program].unit)
            # Starting a target would also start those of its units that were stopped on purpose.
            self.dependents[program] = [unit for unit in units if not unit.endswith(".target")]

    def format_start(self, program: str) -> str:
        """Return the command that starts the program, and every unit that has stopped with it.

        The program comes last, so that its exit code counts. The final audit reports any other unit that is missing.
        """
        commands = [START.format(unit=shlex.quote(unit)) for unit in self.dependents.get(program, ())]
        return "; ".join([*commands, self.format(START, program)])

    def record(self, command: str) -> None:
        timestamp = f"{clock.utc(clock.now()):%Y-%m-%dT%H:%M:%SZ}"
        self.changes.append(ServerChange(timestamp, str(self), command))

    def change(self, script: str, *, within: float = 30, logged_as: str | None = None) -> None:
        """Run a script that changes something. It is recorded first, because it may fail midway.

        If the script has a secret, pass ``logged_as`` to replace it in the record and in errors.
        """
        description = logged_as or script
        self.record(description)
        result = self.ssh.run("sh", within=within, stdin=script.encode())
        result.require(f"{truncate(description, 150)} on {self}")

    def inject(self, key: str, script: str, undo: str, *, within: float = 30, longer: Budget = seconds(0)) -> float:
        """Arm the fault's timer, read it back, and only then run the script. Return when it was sent.

        The timer runs ``undo`` after ``UNDO_AFTER`` plus ``longer``, unless ``heal`` is called with the same key first.
        """
        with self.lock:
            if key not in self.armed:
                timer = f"{TIMER}-{key}"
                delay = round(with_grace(UNDO_AFTER).seconds + longer.seconds)
                self.armed.add(key)
                self.change(ARM.format(timer=timer, seconds=delay, undo=shlex.quote(undo)))
            if not self._is_timer_running(key):
                raise ToolFailed(f"the undo timer on {self} is not running, so the fault was not injected")
            sent = clock.now()
            self.change(script, within=within)
            return sent

    def heal(self, key: str, script: str) -> None:
        """Undo a fault and stop its timer. Raise ToolFailed if the timer came first: the fault then ended too early."""
        with self.lock:
            has_fired = key in self.armed and not self._is_timer_running(key)
            self.change(script)
            if key in self.armed and not has_fired:
                self.change(DISARM.format(timer=f"{TIMER}-{key}"))
            self.armed.discard(key)
            if has_fired:
                raise ToolFailed(f"the undo timer on {self} had ended the fault before the scenario did")

    def _is_timer_running(self, key: str) -> bool:
        return f"{TIMER}-{key}.timer" in self.ssh.must(LIST_TIMERS).split()

    def undo_all(self) -> None:
        """Do now what the timers would do, also those of a run that has died."""
        for timer in self.ssh.must(LIST_TIMERS).split():
            if OWN_TIMER.fullmatch(timer):
                service = timer.replace(".timer", ".service")
                self.change(f"systemctl start {service}; systemctl stop {timer}")
        self.armed.clear()

    def read_unit(self, program: str) -> UnitStatus:
        answer = self.ssh.must(UNIT_SCRIPT, self.survey.programs[program].unit, within=10).split()
        if len(answer) < 3:  # early in a boot and late in a shutdown, sshd outlives systemd's bus
            raise Unreachable(f"systemd on {self} does not answer")
        state, main_pid, job, *process_state = answer
        has_queued_job = job != "0"
        if has_queued_job and state in (UnitState.DEAD, UnitState.FAILED):
            state = UnitState.STARTING
        return UnitStatus(state=state, main_pid=int(main_pid), is_frozen=process_state == ["T"])

    def read_boot_id(self) -> str:
        return self.ssh.must("cat /proc/sys/kernel/random/boot_id", within=5).strip()

    def dial(self, address: str, port: int, timeout: float = 1.0) -> PortState:
        """Try to connect to the port from this host."""
        in_english = ("env", "LC_ALL=C", "LANGUAGE=")  # only the error's text shows a refusal
        attempt = (*in_english, "bash", "-c", DIAL_SCRIPT, "bash", address, str(port))
        result = self.ssh.run("timeout", f"{timeout:g}", *attempt, within=timeout + 5)
        if result.code == 0:
            return PortState.OPEN
        return PortState.REFUSED if "refused" in result.err else PortState.SILENT

    def read_log(self, program: str, since: float, lines: int) -> Iterator[tuple[datetime, str]]:
        """Yield the time and text of the program's last log lines, from the monotonic time ``since`` on."""
        return unit_log.read_log(self.survey, program, since, lines)
