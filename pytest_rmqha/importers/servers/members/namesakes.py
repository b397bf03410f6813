"""Gives each member the keys and scripts that are not at the path which refers to them, but have its file name.

A folder that is named after a host, as ``tls/lb1/`` and ``lb1-scripts/`` are, serves no other host of that role: one
that really lacks a file must not pass. Only the finished list of members shows which folders those are.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence
from functools import cached_property, partial
from pathlib import Path, PurePosixPath

from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.overrides import StatedRole
from pytest_rmqha.importers.servers.folder.files import Namesake
from pytest_rmqha.importers.servers.folder.main_files import PROGRAMS, is_backup
from pytest_rmqha.importers.servers.members.members import DraftMember, Members
from pytest_rmqha.importers.servers.members.upstreams import list_amqp_servers
from pytest_rmqha.model.findings.notes import format_list


def add_namesakes(members: Members) -> None:
    """Complete the files of each broker and each HAProxy."""
    haproxies = [proxy for proxy in members.proxies if proxy.is_haproxy]
    for role, peers in (("broker", members.brokers), ("balancer", haproxies)):
        folders = _HostFolders(members, peers)
        for member in peers:
            member.files = member.tree.add_namesakes(role, member.files, partial(folders.choose_file, member))


class _HostFolders:
    """Tells which hosts of one role a folder is named after."""

    def __init__(self, members: Members, peers: Sequence[DraftMember]) -> None:
        self._members = members
        self._peers = peers

    def choose_file(
        self, member: DraftMember, target: str, at_target: Path | None, namesakes: Sequence[Namesake]
    ) -> Path | None:
        """Return the member's own file, or else the shared one. Of several that are equally likely, it gets none."""
        own, shared, of_others = self._sort_by_owner(member, target, namesakes, skips_backups=at_target is not None)
        if at_target:
            shared = {at_target}
        if len(own) == 1:
            if shared - own:
                self._note(member, f"{target} is {self._name(own)}, and not {self._name(shared - own)}.")
            return own.pop()
        if at_target or (not own and len(shared) == 1):
            return shared.pop()

        if own or shared:
            reason = f"it could be any of {self._name(own or shared)}"
        else:
            reason = f"the folder of {self._name(of_others)} is named after another host"
        self._note(member, f"No file is taken for {target}, because {reason}. Put its own at {member.name}{target}.")
        return None

    def _sort_by_owner(
        self, member: DraftMember, target: str, namesakes: Sequence[Namesake], *, skips_backups: bool
    ) -> tuple[set[Path], set[Path], set[Path]]:
        """Return the member's own files, the shared ones and those of others. A backup counts only as a last resort."""
        current = [namesake for namesake in namesakes if not is_backup(str(PurePosixPath(namesake.key).parent))]
        candidates = current if current or skips_backups else namesakes
        named_after_it = set()
        shared = set()
        of_others = set()
        for namesake in candidates:
            owners = self._list_owners(namesake, target)
            if not owners:
                shared.add(namesake.path)
            elif member.name in owners:
                named_after_it.add(namesake.path)
            else:
                of_others.add(namesake.path)
        in_own_folder = {namesake.path for namesake in candidates if namesake.is_in_own_folder}
        return in_own_folder or named_after_it, shared, of_others

    def _note(self, member: DraftMember, text: str) -> None:
        self._members.notes.assume(text, member.name)

    def _name(self, paths: set[Path]) -> str:
        return format_list([name for name, path in self._members.layout.listing.files.items() if path in paths])

    def _list_owners(self, namesake: Namesake, target: str) -> set[str]:
        """Return the hosts that its folders are named after, except the folders that the target has too."""
        owners: set[str] = set()
        for folder in set(PurePosixPath(namesake.key).parent.parts) - set(PurePosixPath(target).parts):
            for name in self._any_name.findall(folder.lower()):
                owners.update(self._hosts_by_name.get(name, ()))
        return owners

    @cached_property
    def _any_name(self) -> re.Pattern[str]:
        """Matches ``lb1`` in ``lb1-certs``, but not in ``lb10``. In ``lb-2``, the host ``lb-2`` wins over ``lb``."""
        names = "|".join(map(re.escape, sorted(self._hosts_by_name, key=len, reverse=True)))
        return re.compile(rf"(?<![a-z0-9])(?:{names})(?![a-z0-9])")

    @cached_property
    def _hosts_by_name(self) -> dict[str, set[str]]:
        names_by_host = {name: [name] for name in self._members.overrides.list_names(StatedRole.IGNORE)}
        for peer in self._peers:
            in_hosts_files = [name for name, address in self._members.addresses.items() if address == peer.address]
            names_by_host[peer.name] = [*peer.names, peer.address, *in_hosts_files]
        for label, broker in self._list_labels():
            names_by_host[broker.name].append(label)

        hosts_by_name = defaultdict(set)
        for host, names in names_by_host.items():
            for name in names:
                for spelling in {name, name if is_ipv4(name) else strip_domain(name)} - {"", *PROGRAMS}:
                    hosts_by_name[spelling.lower()].add(host)
        return hosts_by_name

    def _list_labels(self) -> list[tuple[str, DraftMember]]:
        """Return what the proxies call each of the peers, such as ``first`` in ``server first mq1:5672``."""
        ports = amqp_ports(broker.files for broker in self._members.brokers)
        labels = []
        for proxy in self._members.proxies:
            for server in list_amqp_servers(proxy, ports):
                broker = self._members.find_broker(server.host)
                if broker is not None and broker in self._peers:
                    labels.append((server.label, broker))
        return labels
