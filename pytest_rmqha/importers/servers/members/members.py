"""Holds the brokers and proxies of a folder of server files while their names and addresses are worked out."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles
from pytest_rmqha.formats.haproxy.parser import Section, read_balancer_sections
from pytest_rmqha.formats.hosts_file import read_host_entries
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.importers.common.discovery import HOST_NAME
from pytest_rmqha.importers.common.network import is_host_address, read_instances
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import Overrides, StatedRole
from pytest_rmqha.importers.servers.folder.files import HostFiles
from pytest_rmqha.importers.servers.folder.layout import Layout
from pytest_rmqha.model.topology import ServiceEndpoint

SHARED_FILES_ONLY = ""
"""Stands in for a host's name, to select only the files that all hosts share."""
_INVALID_IN_HOSTNAME = re.compile(r"[^A-Za-z0-9_.-]+")
"""Matches the space in ``node 1``. The name of a folder need not be a valid host name."""


@dataclass(eq=False)
class DraftMember:
    """A broker or a proxy while it is being derived."""

    name: str
    """Its folder's name, or what the files call it."""
    tree: HostFiles
    """All files of its host, of which its programs read ``files``."""
    files: MemberFiles
    hostname: str
    aliases: list[str] = field(default_factory=list)
    """The further names and addresses by which files refer to it."""
    address: str = ""
    """Its address, which is empty until a file reveals it or one is chosen."""
    has_chosen_address: bool = False
    variables: dict[str, str] = field(default_factory=dict)
    """The environment variables to set in its container."""

    @property
    def names(self) -> list[str]:
        return [name for name in dict.fromkeys([self.hostname, self.name, *self.aliases]) if not is_ipv4(name)]

    @property
    def has_settings(self) -> bool:
        """Return whether it has a file with RabbitMQ settings."""
        return bool(read_settings(self.files).files)

    @property
    def is_haproxy(self) -> bool:
        return bool(self.sections)

    @cached_property
    def sections(self) -> list[Section]:
        """Return the sections of its HAProxy configuration."""
        return read_balancer_sections(self.files, self.files.environment)

    @cached_property
    def vrrp_statements(self) -> list[Statement]:
        return read_instances(self.files, self.files.host)

    def is_called(self, name: str) -> bool:
        """Return whether this is its address or one of its names, with or without a domain."""
        if is_ipv4(name):
            return name == self.address
        return any(_is_same_host(own_name.lower(), name.lower()) for own_name in self.names)

    def claim_address(self, candidates: Iterable[str], others: Sequence[DraftMember]) -> None:
        """Take the first candidate that none of the others has, unless the member already has an address.

        A file that was copied from one host to another may still state the first host's address.
        """
        if not self.address:
            self.address = choose_address(candidates, taken={other.address for other in others})


class Members:
    """The brokers and proxies found so far, with the state that the steps of the import share.

    ``is_copy`` is False if the run will test the servers themselves.
    """

    def __init__(
        self, layout: Layout, overrides: Overrides, problems: Problems, notes: Notes, *, is_copy: bool = True
    ) -> None:
        self.is_copy = is_copy
        self.layout = layout
        self.overrides = overrides
        self.problems = problems
        self.notes = notes
        self.brokers: list[DraftMember] = []
        self.proxies: list[DraftMember] = []
        self.other_proxies: list[DraftMember] = []  # those of other services, which the copy leaves out
        self.used: set[Path] = set()  # the files that were read
        # The names for which 'ignore' in rmqha.yaml has an effect. Any other ignored name may be a typing error.
        self.ignorable_names = set(layout.hosts)

        ignored = overrides.list_names(StatedRole.IGNORE)
        # The hosts that have files of their own, usually in a sub-folder.
        self.host_folders = {name: group for name, group in layout.hosts.items() if name not in ignored}
        self.addresses = self._read_addresses()

    @property
    def everyone(self) -> list[DraftMember]:
        return self.brokers + self.proxies

    def open_tree(self, host: str) -> HostFiles:
        """Return the files that are available to a host: its own and the shared ones."""
        return HostFiles(self.layout, host, self.used)

    def list_hosts_with(self, kinds: frozenset[str]) -> list[str]:
        """Return the hosts that have a main file of their own of any of these kinds."""
        return [name for name, group in self.host_folders.items() if kinds.intersection(group.main)]

    def list_amqp_listeners(self) -> list[ServiceEndpoint]:
        ports = amqp_ports(broker.files for broker in self.brokers)
        return [ServiceEndpoint(port) for port in ports]

    def resolve(self, host: str) -> str:
        """Return the host's address from the hosts files, or else the host unchanged."""
        return self.addresses.get(host, host)

    def find_broker(self, host: str) -> DraftMember | None:
        """Return the broker with this name or address, or with the address that the name resolves to."""
        return find_member(host, self.brokers) or find_member(self.resolve(host), self.brokers)

    def find_stated_address(self, member: DraftMember) -> str:
        """Return the member's address in rmqha.yaml, or ""."""
        return choose_address(host.address for name, host in self.overrides.hosts.items() if member.is_called(name))

    def create(self, name: str, role: str, fragments: Sequence[Path] = ()) -> DraftMember:
        """Return a new "broker" or "balancer" with its files, and with its address if its name reveals that."""
        tree = self.open_tree(name)
        stated_hostname = _read_hostname_file(tree) if name in self.host_folders else ""
        hostname = _make_valid_hostname(stated_hostname or name)
        variables = tree.read_haproxy_environment(hostname).variables if role == "balancer" else {}
        files = tree.select(role, hostname, variables, fragments)
        member = DraftMember(name=name, tree=tree, files=files, hostname=hostname, variables=variables)
        member.address = self._derive_address(member)
        return member

    def _derive_address(self, member: DraftMember) -> str:
        """Return the address in rmqha.yaml, or else the name itself if it is one, or else that in a hosts file."""
        by_exact_name = [self.resolve(own_name) for own_name in member.names]
        by_similar_name = [address for host, address in self.addresses.items() if member.is_called(host)]
        return choose_address([self.find_stated_address(member), member.name, *by_exact_name, *by_similar_name])

    def check_ignored(self, member: DraftMember) -> bool:
        """Return whether rmqha.yaml ignores the member, and record the entries that do as effective."""
        names = [name for name in self.overrides.list_names(StatedRole.IGNORE) if member.is_called(name)]
        self.ignorable_names.update(names)
        return bool(names)

    def is_omitted(self, name: str) -> bool:
        """Return whether an ignored name is that of a host, or of files and folders that nothing reads."""
        if name in self.ignorable_names:
            return True
        named_paths = []
        for relative_path, path in self.layout.listing.files.items():
            is_part_of_path = f"/{name}/" in f"/{relative_path}/"
            if is_part_of_path or relative_path.startswith(f"{name}."):
                named_paths.append(path)
        return bool(named_paths) and self.used.isdisjoint(named_paths)

    def map_hosts_files(self) -> dict[str, ConfigFile]:
        """Return the hosts file of each member's host that has one."""
        files = {member.hostname: member.tree.read_system_file("/etc/hosts") for member in self.everyone}
        return {host: file for host, file in files.items() if file}

    def _read_addresses(self) -> dict[str, str]:
        """Return by name the address that most hosts files state, or else the first one. A rule reports the others."""
        stated: dict[str, list[str]] = defaultdict(list)
        for host in reversed((SHARED_FILES_ONLY, *self.host_folders)):
            file = self.open_tree(host).read_system_file("/etc/hosts")
            entries = read_host_entries(file.lines if file else ())
            # The order of the names decides which of a host's domains its node name gets.
            for name, entry in sorted(entries.items(), key=lambda item: -item[1].line):
                stated[name].insert(0, entry.address)
        return {name: max(addresses, key=addresses.count) for name, addresses in stated.items()}


def find_member(name: str, members: Iterable[DraftMember]) -> DraftMember | None:
    """Return the first of the members that has this name or address."""
    for member in members:
        if member.is_called(name):
            return member
    return None


def choose_address(candidates: Iterable[str], taken: Collection[str] = ()) -> str:
    """Return the first candidate that is the address of a host and is not taken, or ""."""
    for candidate in candidates:
        if is_host_address(candidate) and candidate not in taken:
            return candidate
    return ""


def adds_domain(long_name: str, short_name: str) -> bool:
    """Return whether the first name is the second with a domain, as ``mq1.example.org`` is for ``mq1``."""
    return long_name.startswith(f"{short_name}.")


def _is_same_host(name: str, other_name: str) -> bool:
    return name == other_name or adds_domain(name, other_name) or adds_domain(other_name, name)


def _read_hostname_file(tree: HostFiles) -> str:
    """Return the name in ``/etc/hostname``, or "" if there is no usable one."""
    file = tree.read_system_file("/etc/hostname")
    if file is None:
        return ""
    words = file.bare_text.split()
    if words and HOST_NAME.fullmatch(words[0]) and not words[0].startswith("localhost"):
        return words[0]
    return ""


def _make_valid_hostname(name: str) -> str:
    if is_ipv4(name):
        name = "host-" + name.replace(".", "-")
    return _INVALID_IN_HOSTNAME.sub("-", name).strip("-_.") or "host"
