"""Lists what a reboot would end or start on a host.

Both lists begin with everything, and subtract what is known to need no consent. A thing of a kind that this module
has never heard of therefore remains, and is named.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from pytest_rmqha.backends.clients.http import percent_encode
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.collect.processes import (
    RUNNING_TYPES,
    SESSION_UNITS,
    SYSTEMD_PID,
    Process,
    Processes,
    Unit,
    list_ancestors,
    list_requirements,
    read_units,
)
from pytest_rmqha.servers.safety.affected import Affected, make_affected, name_unit
from pytest_rmqha.servers.safety.footprint.startability import find_missing_files, find_started_on_demand
from pytest_rmqha.servers.server import TIMER
from pytest_rmqha.servers.ssh.ssh import SshConnection

SYSTEM_PROGRAMS = frozenset(
    {
        "sshd",
        "sshd-session",
        "chronyd",
        "ntpd",
        "dhclient",
        "dhcpcd",
        "NetworkManager",
        "avahi-daemon",
        "rpcbind",
        "rpc.statd",
        "systemd-network",
        "systemd-resolve",
        "systemd-timesyn",
        "epmd",
    }
)
"""A reboot may interrupt these without consent. The kernel cuts each name off after 15 characters."""
SSH_SERVERS = frozenset({"sshd", "sshd-session", "sshd-auth"})
LAUNCHERS = SSH_SERVERS | {"cron", "crond", "atd", "anacron"}
"""These run the jobs of users inside their own unit. A boot starts the unit again, but not the jobs."""
LOGIN_PROGRAMS = frozenset({"agetty", "login", "sudo", "su", "systemd", "(sd-pam)", "dbus-daemon", "dbus-broker"})
"""These exist only to serve a login. Whatever they have started is judged by itself."""
SHELLS = frozenset({"sh", "bash", "dash", "ksh", "zsh"})
SAME_START = 2
"""The seconds by which the ages of a shell and of the command that it was started for may differ."""
ACTIVE_UNITS = "systemctl list-units --plain --no-legend --type=service,timer,socket,path,mount --state=active"
SYSTEM_MOUNTS = ("/run/", "/sys/", "/proc/", "/dev/", "/var/lib/docker/", "/var/lib/containers/", "/var/lib/kubelet/")
"""The system and container engines mount file systems below these folders as they need them."""
BOOT_UNITS = """echo default.target
for target in default multi-user timers sockets paths; do
  folder=/etc/systemd/system/$target.target.wants
  [ ! -d $folder ] || ls $folder || exit 1
done
"""
"""Prints the units with which a boot begins. systemd does not know a link that was made after its last reload."""
PACKAGED_UNITS = r"""if command -v dpkg-query >/dev/null; then # the unit files of packages
  files=$(dpkg-query --search '*/systemd/system/*') || exit 1
elif command -v rpm >/dev/null; then
  files=$(rpm -qal) || exit 1
fi
printf '%s\n' "$files" | sed -n 's|.*/systemd/system/\([^/]*\)$|\1|p'
"""
"""Prints the names of the unit files that belong to a package. It prints none if the package manager is unknown."""


def list_effects(
    ssh: SshConnection, processes: Processes, own_units: Collection[str], listening: Collection[int]
) -> Iterator[Affected]:
    """Yield what a reboot would start, and what it would end for good.

    Containers are named elsewhere, and so are the processes with the ``listening`` ids.
    """
    own_connections = _find_own_connections(processes)
    foreign = {
        process.pid: process
        for process in processes.values()
        if process.unit not in own_units and not _needs_no_consent(process, processes, own_connections)
    }
    busy_units = {process.unit for process in foreign.values() if process.unit.endswith(".service")}
    active_units = [line.split()[0] for line in ssh.must(ACTIVE_UNITS).splitlines()]
    if not active_units:
        raise ToolFailed(f"{ssh}: systemctl did not list its active units")
    names = busy_units.union(active_units).difference(own_units)
    packaged = set(ssh.must(PACKAGED_UNITS).split())
    units = _confirm_origin(read_units(ssh, [name for name in names if not name.startswith(TIMER)]), packaged)
    started_at_boot = _confirm_origin(list_requirements(ssh, ssh.must(BOOT_UNITS).split()), packaged)
    boot_units = {unit.name: unit for unit in started_at_boot}

    for unit in list_stopped(_confirm_origin(list_requirements(ssh, ["reboot.target"]), packaged)):
        if not unit.is_from_package and unit.name not in boot_units:
            yield name_unit(unit.name, "starts when the host shuts down")
    yield from _list_started_at_boot(boot_units, own_units)
    on_demand = find_started_on_demand(ssh, units, boot_units)
    yield from _list_ended_units([unit for unit in units if unit.name not in on_demand], boot_units, busy_units)
    yield from _list_broken_services(ssh, units, busy_units)

    services = {unit.name for unit in units if not _holds_jobs(unit, processes)}
    jobs = {pid: process for pid, process in foreign.items() if process.unit not in services}
    for process in jobs.values():
        is_named_as_listener = process.pid in listening and process.name not in SYSTEM_PROGRAMS
        if process.parent not in jobs and not is_named_as_listener:
            yield _name_job(process, jobs)


def _list_started_at_boot(boot_units: Mapping[str, Unit], own_units: Collection[str]) -> Iterator[Affected]:
    for unit in list_stopped(boot_units.values()):
        if unit.name not in own_units and not unit.has_finished:  # such a task runs at every boot
            yield name_unit(unit.name, "is stopped, and starts at boot")
    for unit in boot_units.values():
        if unit.file_state == "masked-runtime" and not unit.is_active and unit.name not in own_units:
            yield name_unit(unit.name, "is masked only until the next boot, which starts it")
        is_wanted_mount = bool(unit.mount_point) and unit.is_loaded and not unit.has_unmet_condition
        if is_wanted_mount and not unit.is_active and not unit.is_from_package:
            yield _name_mount(unit, "is not mounted, and the next boot mounts it")


def _confirm_origin(units: Iterable[Unit], packaged_files: Collection[str]) -> list[Unit]:
    """Return the units, of which one that was only copied into the packages' folder no longer counts as packaged."""
    confirmed = []
    for unit in units:
        is_unowned = bool(packaged_files) and unit.file_name not in packaged_files
        confirmed.append(replace(unit, is_from_package=False, is_part_of_system=False) if is_unowned else unit)
    return confirmed


def list_stopped(units: Iterable[Unit]) -> Iterator[Unit]:
    """Yield those of the units that are stopped and can start, except the system's own."""
    for unit in units:
        if unit.is_active or not unit.is_loaded or not unit.name.endswith(RUNNING_TYPES):
            continue
        is_system = unit.is_part_of_system or unit.name.startswith(SESSION_UNITS)
        if not is_system and not unit.has_unmet_condition:
            yield unit


def _list_ended_units(
    units: Iterable[Unit], boot_units: Mapping[str, Unit], busy_units: Collection[str]
) -> Iterator[Affected]:
    """Yield the active units that the next boot would not start again."""
    booted_at = boot_units["sysinit.target"].active_since if "sysinit.target" in boot_units else 0
    for unit in units:
        if not unit.is_active or unit.name.startswith(SESSION_UNITS):
            continue
        is_temporary = unit.file_state in ("transient", "enabled-runtime") and not unit.is_part_of_system
        if unit.name in boot_units and not is_temporary:
            continue
        if unit.mount_point:
            is_of_system = unit.active_since <= booted_at or unit.mount_point.startswith(SYSTEM_MOUNTS)
            if not is_of_system:
                yield _name_mount(unit, "is not mounted at boot")
        # The system leaves many finished units active, such as the checks of its file systems.
        elif unit.name in busy_units or not unit.is_part_of_system:
            yield name_unit(unit.name, "does not start at boot")


def _name_mount(unit: Unit, description: str) -> Affected:
    return Affected(f"mount:{percent_encode(unit.mount_point, keep='/')}", description)


def _list_broken_services(ssh: SshConnection, units: Iterable[Unit], busy_units: Collection[str]) -> Iterator[Affected]:
    """Yield the running services whose next start would fail, even if they are enabled."""
    loaded = []
    for unit in units:
        is_running = unit.is_active and (unit.main_pid != 0 or unit.name in busy_units)
        if not is_running or unit.name.startswith(SESSION_UNITS):
            continue
        if unit.is_loaded:
            loaded.append(unit.name)
        else:
            yield name_unit(unit.name, "CANNOT BE STARTED AGAIN, because its unit is masked or was removed")
    for name, path in find_missing_files(ssh, loaded).items():
        yield name_unit(name, f"CANNOT BE STARTED AGAIN, because {path} does not exist")


def _needs_no_consent(process: Process, processes: Processes, own_connections: set[Process]) -> bool:
    """Return whether the process belongs to the system or to the run, or is named as part of a container."""
    if process.is_in_container or process.unit.startswith("machine-qemu"):
        return True
    if process.has_ended or process.is_idle_shell or _is_kernel_thread(process, processes):
        return True
    if _is_daemon_of_login(process):
        return False
    is_system = process.pid == SYSTEMD_PID or process.name in SYSTEM_PROGRAMS | LAUNCHERS | LOGIN_PROGRAMS
    is_in_own_session = not own_connections.isdisjoint([process, *list_ancestors(process, processes)])
    return is_system or is_in_own_session or process.unit.startswith(TIMER)


def _is_daemon_of_login(process: Process) -> bool:
    """Return whether one of the system's daemons was started by hand, so that no boot starts it again."""
    # An SSH session outlives a restart of its server, and any of RabbitMQ's tools may leave an epmd behind.
    daemons = (SYSTEM_PROGRAMS | LAUNCHERS) - SSH_SERVERS - {"epmd"}
    is_in_login = process.unit.startswith(("session-", "ssh.service", "sshd.service", *SESSION_UNITS))
    return process.name in daemons and is_in_login and process.parent == SYSTEMD_PID


def _is_kernel_thread(process: Process, processes: Processes) -> bool:
    root = processes.get(process.parent, process)
    return root.name == "kthreadd" and root.parent == 0


def _find_own_connections(processes: Processes) -> set[Process]:
    """Return the process that serves each of the run's SSH connections. All of its sessions descend from that."""
    connections = set()
    for shell in processes.values():
        if shell.is_own_shell:
            servers = [ancestor for ancestor in list_ancestors(shell, processes) if ancestor.name in SSH_SERVERS]
            connections.add(servers[0] if servers else shell)
    return connections


def _holds_jobs(unit: Unit, processes: Processes) -> bool:
    """Return whether the unit's processes are not its own: those of a launcher or a login, or those left by a stop."""
    main = processes.get(unit.main_pid)
    is_launcher = main is not None and main.name in LAUNCHERS
    return is_launcher or unit.name.startswith(SESSION_UNITS) or not unit.is_active


def _name_job(first: Process, jobs: Mapping[int, Process]) -> Affected:
    """Name a tree of processes after its first, because the others may come and go.

    A shell that was started for one command, as cron does it, is named after that command.
    """
    named = first
    while named.name in SHELLS:
        children = [job for job in jobs.values() if job.parent == named.pid and named.age - job.age <= SAME_START]
        if not children:
            break
        named = min(children, key=lambda child: child.pid)

    description = f"a job of the user {first.uid} that no boot starts again"
    descendants = {job.name for job in jobs.values() if named in list_ancestors(job, jobs)}
    if descendants:
        description += f", with {', '.join(sorted(descendants))}"
    return make_affected("process", named.name, description)
