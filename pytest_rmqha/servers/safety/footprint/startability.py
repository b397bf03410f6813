"""Tells whether systemd would start a unit again when it is needed, and whether that start could succeed."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from pytest_rmqha.servers.collect.processes import Unit, read_units
from pytest_rmqha.servers.ssh.ssh import SshConnection

BUS_FOLDERS = tuple(f"{base}/dbus-1/system-services" for base in ("/etc", "/usr/local/share", "/usr/share", "/lib"))
BUS_SERVICES_SCRIPT = r"""for folder; do # the services of the message bus
  for file in "$folder"/*.service; do
    [ -f "$file" ] || continue
    sed -n 's/^SystemdService *= *//p' "$file" || exit 1
  done
done
"""
"""Prints the units that the message bus asks systemd for. Some are aliases, which only an enabled unit has."""
MISSING_FILES_SCRIPT = r"""for unit; do # the files that each unit needs
  properties=$(systemctl show -p MainPID,ExecStartPre,ExecStart,WorkingDirectory,EnvironmentFiles -- "$unit") || exit 1
  pid=$(printf '%s\n' "$properties" | sed -n 's/^MainPID=//p')
  printf '%s\n' "$properties" |
    sed -n -e 's|^Exec[A-Za-z]*={ path=\(/[^;]*\) ; .* ignore_errors=no .*|\1|p' -e 's|^WorkingDirectory=/|/|p' \
      -e 's|^EnvironmentFiles=\(/[^*?[]*\) (ignore_errors=no)$|\1|p' |
    while read -r path; do
      [ -e "$path" ] || [ -e "/proc/$pid/root$path" ] || printf '%s %s\n' "$unit" "$path"
    done
done
"""
"""Prints a unit and a path for each of its programs, environment files and working directory that does not exist.

A unit may have a root directory or mounts of its own, so a path also counts if its main process sees it. The arguments
of a program stay on the host, because they may hold secrets.
"""


def find_started_on_demand(ssh: SshConnection, units: Collection[Unit], boot_units: Collection[str] = ()) -> set[str]:
    """Return the names of those units that a timer, a socket, a path, a device or the message bus would start.

    A trigger counts only if it is active or among the ``boot_units``. A name on the bus does not count by itself,
    because the bus starts only the services that it has a file for.
    """
    trigger_names: set[str] = set()
    for unit in units:
        trigger_names.update(unit.triggers)
    triggers = read_units(ssh, trigger_names)
    working_triggers = {trigger.name for trigger in triggers if trigger.is_active or trigger.name in boot_units}
    bus_services = _read_bus_services(ssh)

    names = set()
    for unit in units:
        has_trigger = not working_triggers.isdisjoint(unit.triggers)
        is_started_by_bus = unit.name in bus_services or (unit.has_bus_name and unit.is_part_of_system)
        if has_trigger or is_started_by_bus or unit.is_wanted_by_device:
            names.add(unit.name)
    return names


def _read_bus_services(ssh: SshConnection) -> set[str]:
    """Return the units that the message bus can start, under their own names instead of their aliases."""
    requested = set(ssh.must(BUS_SERVICES_SCRIPT, *BUS_FOLDERS).split())
    names = [name for name in requested if "@." not in name]  # systemctl refuses a template
    return {unit.name for unit in read_units(ssh, names)}


def find_missing_files(ssh: SshConnection, names: Iterable[str]) -> dict[str, str]:
    """Return a path that does not exist for each of these units that could not start without it."""
    missing = {}
    for line in ssh.must(MISSING_FILES_SCRIPT, *sorted(names)).splitlines():
        unit, _, path = line.partition(" ")
        missing[unit] = path
    return missing
