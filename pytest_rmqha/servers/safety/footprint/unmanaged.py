"""Lists what a reboot would start or destroy, although it is neither a process nor a unit that systemd knows."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.backends.clients.http import percent_encode
from pytest_rmqha.servers.safety.affected import Affected, name_unit
from pytest_rmqha.servers.ssh.ssh import SshConnection

CRON_FOLDERS = ("/etc/cron.d", "/var/spool/cron", "/var/spool/cron/crontabs", "/var/spool/cron/tabs")
CRON_SCRIPT = r"""for place; do # cron's tables
  for table in "$place" "$place"/*; do
    [ -f "$table" ] || continue
    grep -lE '^[[:space:]]*-?@reboot' "$table" || [ $? = 1 ] || exit 1
  done
done
"""
"""Prints the tables with an ``@reboot`` entry in these files and folders. It omits commands, which may hold secrets."""
RC_LOCAL_SCRIPT = "if [ -x /etc/rc.local ] && ! systemctl -q is-active rc-local.service; then echo pending; fi"
"""Prints a word if the next boot would run the script, although the last one did not run it successfully."""
NETWORK_SETTINGS = (
    "/etc/network /etc/netplan /etc/systemd/network /run/systemd/network /etc/NetworkManager /etc/sysconfig/network*"
)
ROUTES_SCRIPT = rf"""routes=$(ip -4 -o -d route show proto boot) || exit 1
echo "$routes" | while read -r type destination rest; do
  case $destination in "" | default) continue ;; esac
  grep -Rhsv '^[[:space:]]*#' {NETWORK_SETTINGS} | grep -qwF "${{destination%/*}}" || echo "$destination"
done
"""
"""Prints the destinations that ``ip route add`` has added, and that no file of the network configuration mentions."""
SHARED_MEMORY = "/dev/shm"  # noqa: S108 (it is only listed)
MEMORY_FILES_SCRIPT = r"""files=$(find "$1/" -ignore_readdir_race -type f -size +0 ! -name 'sem.*') || exit 1
[ -n "$files" ] || exit 0
mapped=$(grep -hos "$1/.*" /proc/[0-9]*/maps | sort -u)
printf '%s\n' "$files" | grep -vxF -e "$mapped" || [ $? = 1 ]
"""
"""Prints the files with data in a folder. One that a process has mapped is its memory, and is judged with it."""


def list_unmanaged(ssh: SshConnection) -> Iterator[Affected]:
    """Yield the commands that a boot would run, and the routes and files that exist only in memory."""
    for table in ssh.must(CRON_SCRIPT, "/etc/crontab", *CRON_FOLDERS).splitlines():
        yield Affected(f"cron:{percent_encode(table, keep='/')}", "has an @reboot entry, which a boot runs")
    if ssh.must(RC_LOCAL_SCRIPT).strip():
        yield name_unit("rc-local.service", "is stopped, and runs /etc/rc.local at boot")
    for destination in ssh.must(ROUTES_SCRIPT).split():
        yield Affected(f"route:{destination}", "a route that no file explains")
    if ssh.must(MEMORY_FILES_SCRIPT, SHARED_MEMORY).strip():
        yield Affected(f"files:{SHARED_MEMORY}", "exist only in memory, so they are lost")
