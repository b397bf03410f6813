"""Finds software that is installed on a host but not yet running, so that a restart would deploy it."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.collect.processes import Processes
from pytest_rmqha.servers.collect.programs import RABBITMQ, is_instance
from pytest_rmqha.servers.collect.survey import Survey
from pytest_rmqha.servers.safety.affected import Affected, make_affected

KERNELS_SCRIPT = r"""
uname -r || exit 1
[ -d /boot ] || exit 0
files=$(ls /boot) || exit 1
echo "$files" | sed -n 's/^vmlinu[xz]-\([0-9]\+\.\)/\1/p' | sort -V | tail -n 1
"""
"""Prints the release of the running kernel, and that of the newest in /boot if there is any."""
REPLACED_SCRIPT = r"""for pid; do readlink /proc/$pid/exe; done; true"""
"""Prints the binaries of these processes. One that was replaced or removed after its start ends in "(deleted)"."""
PACKAGE_SCRIPT = r"""package=rabbitmq-server # its state in the package database
if command -v dpkg-query >/dev/null; then
  dpkg-query -W -f '${db:Status-Status} ${Version}\n' $package && exit
  [ $? = 1 ] || exit 1
fi
if command -v rpm >/dev/null; then
  answer=$(LC_ALL=C rpm -q --qf 'installed %{VERSION}\n' $package 2>&1)
  case $answer in
    *error:*) ;;
    *"is not installed"*) exit 0 ;;
    *) echo "$answer" | grep '^installed ' && exit ;;
  esac
  echo "$answer" >&2
  exit 1
fi
"""
"""Prints the state and the version of RabbitMQ's package, such as ``installed 3.10.8-1.1``, if there is one.

It fails if the database cannot be read. For an unknown package dpkg-query exits with 1, but rpm does so for any error.
An upgrade of the package need not touch Erlang's binary.
"""
ABSENT_STATES = ("not-installed", "config-files")
COMPLETE_STATES = ("installed", "triggers-awaited", "triggers-pending")


def list_kernel_update(host: Survey) -> Iterator[Affected]:
    match host.ssh.must(KERNELS_SCRIPT).split():
        case []:
            raise ToolFailed(f"{host.ssh}: uname did not name the running kernel")
        case [running, newest] if newest != running:
            yield make_affected("update", "kernel", f"Linux {newest} is installed, and {running} is running")


def list_program_update(host: Survey, program: str, processes: Processes) -> Iterator[Affected]:
    unit = host.programs[program].unit
    running = host.versions[program]
    in_unit = [process for process in processes.values() if process.unit == unit]
    pids = [str(process.pid) for process in in_unit if is_instance(process, program)]
    binaries = host.ssh.must(REPLACED_SCRIPT, *pids).splitlines()
    if pids and not binaries:
        yield make_affected("update", program, "its running binary cannot be read, and may have been replaced")
    if any(binary.endswith(" (deleted)") for binary in binaries):
        yield make_affected("update", program, f"its binary was replaced after {running} had started")
    if program == RABBITMQ:
        yield from _list_package_update(host, running)


def _list_package_update(host: Survey, running: str) -> Iterator[Affected]:
    for line in host.ssh.must(PACKAGE_SCRIPT).splitlines():
        state, _, version = line.partition(" ")
        if state in ABSENT_STATES:
            continue
        if state not in COMPLETE_STATES or _get_release(version) != _get_release(running):
            yield make_affected("update", RABBITMQ, f"{version} is {state}, and {running} is running")


def _get_release(version: str) -> str:
    """Return ``3.10.8`` for a package's ``1:3.10.8-1.1+deb12u1``."""
    _epoch, _, release = version.rpartition(":")
    for separator in "-+~":
        release = release.partition(separator)[0]
    return release
