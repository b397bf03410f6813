"""Says what a balancer's container gets in place of the user's files, and besides them.

The container of the stack and that of the preflight both take their files from here.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence

from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.deployment.copy.haproxy_changes import list_haproxy_changes
from pytest_rmqha.deployment.copy.keepalived_changes import list_keepalived_changes
from pytest_rmqha.deployment.copy.variable_gaps import omit_empty_arguments
from pytest_rmqha.deployment.files.accounts import list_named_accounts
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.keepalived.vrrp import SCRIPT_ACCOUNT, read_vrrp
from pytest_rmqha.formats.line_changes import LineChange
from pytest_rmqha.formats.references import find_paths
from pytest_rmqha.model.topology import HAPROXY, Account, BalancerSpec
from pytest_rmqha.rules.keepalived.scripts.script_programs import PROGRAM_PATH
from pytest_rmqha.settings.image_spec import find_haproxy_series

SERVER_FILE = "/etc/rmqha/server"
"""With this file, the shipped image behaves like a server; see its script supply-server."""
PASSWD = "/etc/passwd"  # noqa: S105 - a path
GROUP = "/etc/group"
FIRST_SUPPLIED_ID = 60001
_ACCOUNT_NAME = re.compile(r"[\w.@-]+")
"""Matches ``keepalived_script``. Any other text cannot be an entry of /etc/passwd."""


def list_changes(
    balancer: BalancerSpec,
    files: Sequence[ConfigFile],
    broker_ports: Collection[int],
    image: str,
    open_files: int | None,
    replaced_checks: Collection[str] = (),
) -> list[LineChange]:
    """Return the lines that differ in a copy with this image and this limit of open files."""
    series = find_haproxy_series(image)
    changes = list_haproxy_changes(balancer, files, broker_ports, series, open_files)
    if balancer.program == HAPROXY:
        changes += list_keepalived_changes(balancer, files, replaced_checks, series)
        changes += omit_empty_arguments(balancer, files)
    return changes


def behaves_like_server(balancer: BalancerSpec, image: str) -> bool:
    """Return whether the copy has a server's programs. Only the shipped image can provide them."""
    return balancer.server is not None and bool(find_haproxy_series(image))


def list_host_files(
    balancer: BalancerSpec, files: Sequence[ConfigFile], image: str, read: Callable[[str], bytes]
) -> list[FileToPut]:
    """Return the files of the operating system that the copy supplies. ``read`` returns a file of the container."""
    absent_accounts = balancer.server.absent_accounts if balancer.server else frozenset()
    host_files = _change_accounts(list_supplied_accounts(balancer, files), absent_accounts, read)
    if behaves_like_server(balancer, image):
        paths = [path for file in files for path in find_paths(file.bare_text) if PROGRAM_PATH.fullmatch(path)]
        listing = "".join(f"{path}\n" for path in dict.fromkeys(paths))
        host_files.append(FileToPut(SERVER_FILE, listing.encode()))
    return host_files


def list_supplied_accounts(balancer: BalancerSpec, files: Sequence[ConfigFile]) -> list[Account]:
    """Return the accounts that the files rely on, unless the host is known to lack them. A container has its own."""
    server = balancer.server
    accounts = []
    if server is not None:
        named = [Account(account.name, account.is_group) for account in list_named_accounts(files)]
        accounts = [account for account in named if account not in server.absent_accounts]

    vrrp = read_vrrp(files, balancer.hostname.partition(".")[0])
    needs_default_user = vrrp is not None and vrrp.relies_on_default_user
    is_assumed = server is not None and needs_default_user and balancer.has_script_account is None
    if balancer.has_script_account or is_assumed:
        accounts.append(Account(SCRIPT_ACCOUNT))
    return [account for account in dict.fromkeys(accounts) if _ACCOUNT_NAME.fullmatch(account.name)]


def _change_accounts(
    supplied: Sequence[Account], absent: Collection[Account], read: Callable[[str], bytes]
) -> list[FileToPut]:
    """Return /etc/passwd and /etc/group with the supplied accounts, and without those that the server lacks."""
    if not supplied and not absent:
        return []
    users = _read_entries(read(PASSWD))
    groups = _read_entries(read(GROUP))
    for number, (name, is_group) in enumerate(supplied, FIRST_SUPPLIED_ID):
        if is_group:
            groups.setdefault(name, f"{name}:x:{number}:")
        else:
            users.setdefault(name, f"{name}:x:{number}:{number}::/nonexistent:/bin/false")
    for name, is_group in absent:
        entries = groups if is_group else users
        entries.pop(name, None)
    return [_write_entries(PASSWD, users), _write_entries(GROUP, groups)]


def _read_entries(content: bytes) -> dict[str, str]:
    return {line.partition(":")[0]: line for line in content.decode(errors="replace").splitlines()}


def _write_entries(path: str, entries: dict[str, str]) -> FileToPut:
    return FileToPut(path, "".join(f"{line}\n" for line in entries.values()).encode())
