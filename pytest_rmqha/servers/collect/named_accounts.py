"""Asks a balancer for the users and groups that its files name. No other account leaves the host."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.deployment.files.accounts import list_named_accounts
from pytest_rmqha.formats.config_file import MemberFiles, find_file
from pytest_rmqha.formats.keepalived.vrrp import SCRIPT_ACCOUNT
from pytest_rmqha.importers.servers.folder.account_files import GROUP, PASSWD, format_account_file
from pytest_rmqha.servers.ssh.ssh import SshConnection

LOOKUP_SCRIPT = r"""
database=$1
shift
for name; do
  entry=$(getent "$database" "$name") || [ $? = 2 ] || exit 1  # 2 means that there is no such account
  printf '%s\n' "$entry" | while IFS=: read -r account _ id group _ home shell; do
    [ "$account" = "$name" ] || continue
    if [ "$database" = passwd ]; then echo "$account:x:$id:$group::$home:$shell"; else echo "$account:x:$id:"; fi
  done
done
"""
"""Prints the entries of the database ``$1`` for the further arguments, without password, comment or members."""
_ACCOUNT_NAME = re.compile(r"\w[\w.@-]*", re.ASCII)
"""Matches ``keepalived_script``, and nothing that getent would take for an option."""


def read_account_files(ssh: SshConnection, files: MemberFiles) -> dict[str, bytes]:
    """Return the content of ``/etc/passwd`` and ``/etc/group`` for the folder of the balancer with these files."""
    accounts = [account for account in list_named_accounts(files) if _ACCOUNT_NAME.fullmatch(account.name)]
    users = {account.name for account in accounts if not account.is_group}
    groups = {account.name for account in accounts if account.is_group}
    if find_file(files, "keepalived.conf"):
        users.add(SCRIPT_ACCOUNT)
    return {PASSWD: _look_up(ssh, "passwd", sorted(users)), GROUP: _look_up(ssh, "group", sorted(groups))}


def _look_up(ssh: SshConnection, database: str, names: Sequence[str]) -> bytes:
    entries = ssh.must(LOOKUP_SCRIPT, database, *names).splitlines() if names else []
    return format_account_file(names, entries)
