"""Turns the hosts on the command line, or those of an Ansible inventory, into what SSH needs to reach them."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pydantic import ValidationError

from pytest_rmqha.config.deployment.collected import Access, describe_invalid
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.waiting import truncate

MAX_HOSTS = 50
VARIABLES = {
    "ssh": ("ansible_host", "ansible_ssh_host"),
    "user": ("ansible_user", "ansible_ssh_user"),
    "port": ("ansible_port", "ansible_ssh_port"),
    "identity": ("ansible_private_key_file", "ansible_ssh_private_key_file"),
}
JUMP = re.compile(r"""(?:(?i:ProxyJump)[= ]+|-J ?)["']?([^\s"']+)""")


def list_hosts(names: Sequence[str], inventory: str | None) -> list[Access]:
    """With an inventory, ``names`` select its hosts and groups; without any, all its hosts are taken."""
    hosts: dict[str, Mapping[str, Any]] = {name: {} for name in names}
    if inventory is not None:
        groups = _read_inventory(inventory)
        variables = groups.pop("_meta", {}).get("hostvars", {})
        hosts = {host: variables.get(host, {}) for name in names or ["all"] for host in _expand(name, groups)}
    if not 0 < len(hosts) <= MAX_HOSTS:
        remedy = "name the brokers and balancers of one cluster, or their groups in the inventory"
        raise UserInputError("hosts", len(hosts), f"1 to {MAX_HOSTS}", remedy)
    return [_to_access(name, own) for name, own in hosts.items()]


def _read_inventory(path: str) -> dict[str, Any]:
    command = ["ansible-inventory", f"--inventory={path}", "--list"]
    environment = {**os.environ, "ANSIBLE_INVENTORY_UNPARSED_FAILED": "1"}
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, env=environment, timeout=120, start_new_session=True
        )
        if result.returncode == 0:
            return dict(json.loads(result.stdout, object_hook=lambda value: value.get("__ansible_unsafe", value)))
        got, remedy = truncate(" ".join(result.stderr.decode(errors="replace").split()), 400), "correct the inventory"
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        got, remedy = str(error), "install ansible-core, or name the hosts instead"
    raise UserInputError("--inventory", got, f"the output of {' '.join(command)}", remedy)


def _expand(name: str, groups: Mapping[str, Any], *, is_child: bool = False) -> Iterator[str]:
    known = [host for group in groups.values() for host in group.get("hosts", ())]
    if name in groups:
        yield from groups[name].get("hosts", ())
        for child in groups[name].get("children", ()):
            yield from _expand(child, groups, is_child=True)
    elif name in known:
        yield name
    elif not is_child:  # an empty group has no entry of its own
        remedy = suggest(name, [*groups, *known], "see ansible-inventory --graph")
        raise UserInputError("host", repr(name), "a host or a group of the inventory", remedy)


def _to_access(name: str, variables: Mapping[str, Any]) -> Access:
    stated = {key: variables[one] for key, names in VARIABLES.items() for one in names if one in variables}
    arguments = " ".join(str(variables.get(f"ansible_ssh_{kind}_args", "")) for kind in ("common", "extra"))
    remedy = "write plain values, or describe the host in ssh_config and name it without an inventory"
    is_ssh = variables.get("ansible_connection", "ssh") in ("ssh", "smart", "paramiko")
    if "proxycommand" in arguments.lower() or not is_ssh:
        raise UserInputError(f"host {name}", "a ProxyCommand or another kind of connection", "SSH or ProxyJump", remedy)
    try:
        return Access.model_validate({"ssh": name, "jump": next(iter(JUMP.findall(arguments)), ""), **stated})
    except ValidationError as error:
        raise UserInputError(f"host {name!r}", describe_invalid(error), "[USER@]HOST", remedy) from None
