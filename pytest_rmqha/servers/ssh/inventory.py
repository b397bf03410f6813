"""Turns the hosts on the command line, or those of an Ansible inventory, into what SSH needs to reach them."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from pytest_rmqha.base.masking.quotable import mask_unquotable
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.importers.collected_model import SshAccess, describe_invalid
from pytest_rmqha.servers.ssh.ssh_arguments import SshSettings, UnsupportedArgument

MAX_HOSTS = 50


@dataclass(frozen=True)
class _SshVariable:
    """An Ansible variable. It holds the value of one ``option`` of ssh or, without an option, whole arguments."""

    names: tuple[str, ...]
    option: str | None = None


SSH_VARIABLES = (
    _SshVariable(("ansible_ssh_args",)),
    _SshVariable(("ansible_ssh_port", "ansible_port"), option="Port"),
    _SshVariable(("ansible_ssh_private_key_file", "ansible_private_key_file"), option="IdentityFile"),
    _SshVariable(("ansible_ssh_user", "ansible_user"), option="User"),
    _SshVariable(("ansible_ssh_common_args",)),
    _SshVariable(("ansible_ssh_extra_args",)),
)
"""What Ansible puts on the command line of ``ssh``, in its order. Of two names for one setting, the first wins."""
SSH_PLUGINS = ("ssh", "smart", "paramiko", "paramiko_ssh")

COLLECTION = re.compile(r"^ansible\.(builtin|legacy)\.")  # in "ansible.builtin.ssh"
INVENTORY_DIR = re.compile(r"\{\{\s*inventory_dir\s*\}\}")  # "{{ inventory_dir }}"
TEMPLATE = re.compile(r"\{[{%].*?(?:[}%]\}|$)", re.DOTALL)  # "{{ address }}" or "{% if lab %}"
PATTERN_SIGN = re.compile(r"[,:*?!&~\[]")  # in "mq:lb", "all:!db", "mq*" or "mq[0]"
NOT_ONE_HOST = re.compile(r".*[,*!&].*|[^:/]*:[^:/]*")  # "a,b", "mq*" or "mq:lb", but no IPv6 address or URI
PLAIN_TERM = re.compile(r"(?:^|[,:])[!&]?([\w.-]+)(?=$|[,:])")  # "all" and "db" in "all:!db"
LISTED_HOST = re.compile(r"(?m)^ {4}(\S+)$")  # a line of "ansible --list-hosts"

ANSIBLE_SETTINGS = {
    "ANSIBLE_INVENTORY_UNPARSED_FAILED": "1",
    "ANSIBLE_HOST_PATTERN_MISMATCH": "error",  # a misspelt part of a pattern would otherwise be dropped
    "ANSIBLE_NOCOLOR": "1",
    "ANSIBLE_FORCE_COLOR": "0",
    "ANSIBLE_VERBOSITY": "0",
}
REMEDY = "write plain values, or describe the host in ssh_config and name it without an inventory"


def list_hosts(names: Sequence[str], inventory: str | None) -> list[SshAccess]:
    """Return how to reach each named host.

    With an inventory, ``names`` are its hosts, its groups or Ansible's patterns; without any, all its hosts are taken.
    """
    if inventory is None:
        hosts = list(dict.fromkeys(names))
        _require_count(hosts)
        return [_parse_host(host) for host in hosts]
    groups = _read_inventory(inventory)
    variables = groups.pop("_meta", {}).get("hostvars", {})
    hosts = list(dict.fromkeys(_select(names or ["all"], groups, inventory)))
    _require_count(hosts)
    return [_InventoryHost(host, variables.get(host, {}), inventory).to_access() for host in hosts]


def _require_count(hosts: Sequence[str]) -> None:
    if not 0 < len(hosts) <= MAX_HOSTS:
        remedy = "name the brokers and balancers of one cluster, or their groups in the inventory"
        raise UserInputError("hosts", len(hosts), f"1 to {MAX_HOSTS}", remedy)


def _parse_host(name: str) -> SshAccess:
    if NOT_ONE_HOST.fullmatch(name):
        remedy = "separate hosts with spaces, set a port in ssh_config, or add --inventory for a pattern"
        raise UserInputError(f"host {name!r}", "a list, a pattern or a port", "[USER@]HOST", remedy)
    return _validate(name, {"ssh": name})


def _validate(name: str, fields: Mapping[str, Any]) -> SshAccess:
    try:
        return SshAccess.model_validate(fields)
    except ValidationError as error:
        raise UserInputError(f"host {name!r}", describe_invalid(error), "[USER@]HOST", REMEDY) from None


def _run_ansible(command: Sequence[str]) -> str:
    try:
        result = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            env={**os.environ, **ANSIBLE_SETTINGS},
            timeout=120,
            start_new_session=True,
        )
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        got = str(error)
        remedy = "install ansible-core, or name the hosts instead"
    else:
        if result.returncode == 0:
            return result.stdout.decode(errors="replace")
        got = truncate(mask_unquotable(result.stderr.decode(errors="replace")), 400)
        remedy = "correct the inventory"
    raise UserInputError("--inventory", got, f"the output of {' '.join(command)}", remedy)


def _read_inventory(path: str) -> dict[str, Any]:
    output = _run_ansible(["ansible-inventory", f"--inventory={path}", "--list"])
    try:
        # Ansible wraps text that must not be templated as {"__ansible_unsafe": TEXT}.
        return dict(json.loads(output, object_hook=lambda value: value.get("__ansible_unsafe", value)))
    except (ValueError, TypeError):
        remedy = "run ansible-inventory --list, and remove what else it prints"
        raise UserInputError("--inventory", "output that is not a JSON object", "the inventory", remedy) from None


def _select(names: Sequence[str], groups: Mapping[str, Any], inventory: str) -> Iterator[str]:
    """Yield the hosts that the names select. Ansible itself resolves patterns."""
    hosts: set[str] = set()
    children: set[str] = set()
    for group in groups.values():
        hosts.update(group.get("hosts", ()))
        children.update(group.get("children", ()))
    known = sorted({*groups, *children, *hosts})  # an empty group has no entry of its own

    patterns = [name for name in names if name not in known and PATTERN_SIGN.search(name)]
    for name in names:
        if name not in patterns:
            _require_known(name, known)
    if patterns:
        yield from _resolve_pattern(",".join(names), inventory, known)
    else:
        for name in names:
            yield from _expand(name, groups, hosts)


def _resolve_pattern(pattern: str, inventory: str, known: Sequence[str]) -> Iterator[str]:
    """Yield the hosts that Ansible selects. Raise UserInputError if there are none, or if one is not ``known``."""
    output = _run_ansible(["ansible", f"--inventory={inventory}", "--list-hosts", "--", pattern])
    selected = LISTED_HOST.findall(output)
    if not selected:
        for term in PLAIN_TERM.findall(pattern):
            _require_known(term, known)
        expected = "a pattern that selects hosts, and whose parts each match one"
        raise UserInputError("host pattern", repr(pattern), expected, "try it with ansible --list-hosts")
    for host in selected:
        _require_known(host, known)  # Ansible adds an implicit localhost
        yield host


def _require_known(name: str, known: Sequence[str]) -> None:
    if name not in known:
        remedy = suggest(name, known, "see ansible-inventory --graph")
        raise UserInputError("host", repr(name), "a host or a group of the inventory", remedy)


def _expand(name: str, groups: Mapping[str, Any], hosts: set[str]) -> Iterator[str]:
    """Yield the hosts of a group and of its children, or the name itself if it is one of ``hosts``."""
    if name in groups:
        yield from groups[name].get("hosts", ())
        for child in groups[name].get("children", ()):
            yield from _expand(child, groups, hosts=set())  # a child is always a group
    elif name in hosts:
        yield name


@dataclass(frozen=True)
class _InventoryHost:
    """A host with its Ansible variables. ``inventory`` is the path of the inventory."""

    name: str
    variables: Mapping[str, Any]
    inventory: str

    def to_access(self) -> SshAccess:
        self._require_ssh()
        settings = SshSettings()
        for variable in SSH_VARIABLES:
            self._apply_variable(variable, settings)
        try:
            fields = settings.to_fields()
        except UnsupportedArgument as error:
            raise self._reject("SSH arguments", str(error), "ProxyJump") from None
        destination = self._read(self._find_variable("ansible_ssh_host", "ansible_host"))
        return _validate(self.name, {"ssh": destination or self.name, **fields})

    def _apply_variable(self, variable: _SshVariable, settings: SshSettings) -> None:
        name = self._find_variable(*variable.names)
        value = self._read(name)
        try:
            if variable.option is None:
                settings.add_arguments(value)
            elif value:
                settings.set_value(variable.option, value)
        except UnsupportedArgument as error:
            raise self._reject(name, str(error), "SSH options that name a user, port, key or jump host") from None

    def _require_ssh(self) -> None:
        plugin = self._read("ansible_connection")
        if plugin and COLLECTION.sub("", plugin) not in SSH_PLUGINS:
            raise self._reject("ansible_connection", plugin, "ssh")
        program = self._read("ansible_ssh_executable")
        if program not in ("", "ssh", "/usr/bin/ssh"):
            raise self._reject("ansible_ssh_executable", program, "ssh")

    def _find_variable(self, *names: str) -> str:
        """Return the first of these names that the host sets, or else the last."""
        for name in names:
            if self.variables.get(name) is not None:
                return name
        return names[-1]

    def _read(self, variable: str) -> str:
        """Return a variable as text. ``ansible-inventory`` neither renders templates nor decrypts values."""
        value = self.variables.get(variable)
        if value is None:
            return ""
        if isinstance(value, dict | list):
            raise self._reject(variable, "an encrypted value, a list or a mapping", "text")
        if template := TEMPLATE.search(INVENTORY_DIR.sub("", str(value))):
            got = f"the template {truncate(template[0], 60)}"
            raise self._reject(variable, got, "no template other than {{ inventory_dir }}")
        source = Path(self.inventory).absolute()
        folder = source if source.is_dir() else source.parent
        return INVENTORY_DIR.sub(lambda _: str(folder), str(value))  # a function keeps backslashes literal

    def _reject(self, variable: str, got: str, expected: str) -> UserInputError:
        return UserInputError(f"{variable} of host {self.name}", got, expected, REMEDY)
