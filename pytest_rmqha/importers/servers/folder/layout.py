"""Tells each host's files from the shared ones in a folder of server files.

A main file is one that a program reads by default. Its *kind* is its standard name, and its *root* is the
folder of the host: ``lb1/etc/haproxy/haproxy.cfg`` has the kind ``haproxy.cfg`` and the root ``lb1``. In a flat folder,
a *tag* in the name may state the host instead, as ``lb1`` does in ``keepalived-lb1.conf``.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import (
    Advice,
    advise,
    verify_command,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.listing import Listing, read_head
from pytest_rmqha.importers.common.manual_setup import has_definitions_name
from pytest_rmqha.importers.overrides import Overrides, StatedRole
from pytest_rmqha.importers.servers.folder.main_files import (
    BROKER_KINDS,
    DROP_IN,
    GENERIC_FOLDER,
    HAPROXY_CFG,
    KEEPALIVED_CONF,
    MAIN_FILES,
    NEEDED_PATH,
    PROGRAM_FOLDERS,
    MainFile,
    recognise_main_file,
)
from pytest_rmqha.importers.servers.folder.shared_folders import find_shared_folders

_PROXY_HOST = "lb"  # the host names for files whose own names state only a number, or nothing
_BROKER_HOST = "rabbitmq"
_TOP_LEVEL = ""  # the relative path of the folder itself
_SIGNS_OF_ETC = ("passwd", "fstab", "os-release", "nsswitch.conf")

_VRRP_IDENTITY = re.compile(r"^[ \t]*(?:state|priority|unicast_src_ip)[ \t]+(\S+)", re.MULTILINE)
"""Captures the value in ``priority 100``. These are the settings in which the hosts of a keepalived pair differ."""
_APPLICATION_FOLDER = re.compile(r"(?P<host_root>.+?)/(?:opt|srv|usr|var|home|root)(?:/.*)?")
"""Matches ``lb1/opt/monitor``, which may have an ``etc`` of its own."""


@dataclass
class FileGroup:
    """The files of one host, or the shared ones: the folders that hold them, and the main file of each kind."""

    roots: list[str] = field(default_factory=list)
    main: dict[str, Path] = field(default_factory=dict)


@dataclass
class Layout:
    """The files of a folder, grouped by the host that they belong to."""

    listing: Listing
    etc_copies: tuple[str, ...]
    """The copies of a host's ``/etc``, as prefixes such as ``mq1/etc/``."""
    shared: FileGroup = field(default_factory=lambda: FileGroup(roots=[_TOP_LEVEL]))
    hosts: dict[str, FileGroup] = field(default_factory=dict)
    hosts_by_shared_root: dict[str, list[str]] = field(default_factory=dict)
    """The roots that are taken to be shared for what they hold, and not for their names, with their hosts' roots."""
    generic_folders: dict[str, list[str]] = field(default_factory=dict)
    """By root, those of its folders with a generic name that hold main files."""

    @property
    def groups(self) -> list[FileGroup]:
        return [self.shared, *self.hosts.values()]

    @property
    def kinds(self) -> set[str]:
        """Return the kinds of main file that any group has."""
        return {kind for group in self.groups for kind in group.main}

    def list_loose_files(self) -> dict[str, Path]:
        """Return the files that someone put here on purpose, unlike the rest of a copy of ``/etc``."""
        program_folders = tuple(f"{etc}{folder}/" for etc in self.etc_copies for folder in PROGRAM_FOLDERS)
        return {
            name: path
            for name, path in self.listing.files.items()
            if name.startswith(program_folders) or not name.startswith(self.etc_copies)
        }

    def share_broker_files(self, host: str) -> None:
        """Make one host's folders and RabbitMQ files those of all hosts."""
        group = self.hosts[host]
        self.shared.main.update({kind: path for kind, path in group.main.items() if kind in BROKER_KINDS})
        self.shared.roots += group.roots
        group.roots = []

    def build_layers(self, host: str) -> list[dict[str, Path]]:
        """Return the shared files and then the host's own. Without a host name, the second layer is empty."""
        own_group = self._find_group(host) if host else FileGroup()
        host_folders = tuple(f"{root}/" for group in self.hosts.values() for root in group.roots)
        # If the brokers and the balancers each have a shared folder, both may hold a file such as etc/hosts.
        roots = sorted(self.shared.roots, key=lambda root: self._rank_shared_root(root, own_group))
        shared_group = FileGroup(roots, self.shared.main)
        return [self._build_layer(shared_group, excluded=host_folders), self._build_layer(own_group, excluded=())]

    def _rank_shared_root(self, root: str, host_group: FileGroup) -> int:
        """Rank a folder that completes the host above the other shared ones, and one for other hosts below them."""
        host_roots = self.hosts_by_shared_root.get(root) or self._list_host_roots_below(root)
        if not host_roots:
            return 0
        return -1 if set(host_group.roots).isdisjoint(host_roots) else 1

    def _list_host_roots_below(self, root: str) -> list[str]:
        """Return ``lb/lb1`` for ``lb``. The top level has no hosts of its own."""
        return [own for group in self.hosts.values() for own in group.roots if own.startswith(f"{root}/")]

    def _find_group(self, host: str) -> FileGroup:
        if host in self.hosts:
            return self.hosts[host]
        # The host may still have a folder without a main file, for example with certificates.
        return FileGroup(roots=[f"{root}/{host}".lstrip("/") for root in self.shared.roots])

    def _build_layer(self, group: FileGroup, excluded: tuple[str, ...]) -> dict[str, Path]:
        """Return a group's files by their paths on the host, such as ``etc/hosts``, without the ``excluded`` folders.

        A main file also appears at its standard path, wherever the user keeps it.
        """
        layer = {}
        for root in self._add_generic_folders(group.roots):
            root_prefix = f"{root}/" if root else ""
            is_renamed_etc = root_prefix in self.etc_copies  # as after "cp -r /etc mq1"
            target_prefix = "etc/" if is_renamed_etc else ""
            for name, path in self.listing.select_below(root).items():
                if not (root_prefix + name).startswith(excluded):
                    layer[target_prefix + name] = path
        for kind, path in group.main.items():
            if kind in MAIN_FILES:
                layer[MAIN_FILES[kind].removeprefix("/")] = path
        return layer

    def _add_generic_folders(self, roots: Sequence[str]) -> Iterator[str]:
        """Yield each root, and then its folders such as ``lb/common``, whose names are no part of a path on a host."""
        for root in roots:
            yield root
            yield from self.generic_folders.get(root, ())


@dataclass(frozen=True)
class _Root:
    """A folder with main files. It is shared unless it is named after one host."""

    path: str
    files: Sequence[MainFile]
    is_shared: bool

    @property
    def name(self) -> str:
        return PurePosixPath(self.path).name

    def list_generic_folders(self) -> list[str]:
        """Return the folders such as ``lb1/conf`` that lie between it and a main file."""
        names = {PurePosixPath(file.name).relative_to(self.path).parts[0] for file in self.files}
        generic_names = [name for name in names if name != "etc" and GENERIC_FOLDER.fullmatch(name)]
        return [str(PurePosixPath(self.path, name)) for name in sorted(generic_names)]


def read_layout(listing: Listing, overrides: Overrides, problems: Problems) -> Layout:
    """Assign each main file to a host or to all of them. A folder that rmqha.yaml names is a host's."""
    layout = Layout(listing, _find_etc_copies(listing))
    roots = _list_roots(layout)
    possible_hosts = {root.path: root.files for root in roots if not root.is_shared}
    layout.hosts_by_shared_root = find_shared_folders(listing, possible_hosts, {*overrides.roles, *overrides.hosts})
    for root in roots:
        if root.path in layout.hosts_by_shared_root:
            root = replace(root, is_shared=True)
        _add_root(layout, root, overrides.list_names(StatedRole.IGNORE), problems)
    _report_broken_links(listing, problems)
    _report_closed_folders(layout, overrides.list_names(StatedRole.IGNORE), problems)
    return layout


def _list_roots(layout: Layout) -> list[_Root]:
    files_by_root = _group_main_files(layout)
    roots = []
    for path in sorted(files_by_root):
        has_generic_name = GENERIC_FOLDER.fullmatch(PurePosixPath(path).name) is not None
        holds_other_roots = any(other.startswith(f"{path}/") for other in files_by_root)
        roots.append(_Root(path, files_by_root[path], is_shared=has_generic_name or holds_other_roots))
    return roots


def _group_main_files(layout: Layout) -> dict[str, list[MainFile]]:
    """Return the main files of each root. A copy of ``/etc`` makes a root even if it has none."""
    files_by_root: dict[str, list[MainFile]] = {}
    for etc in layout.etc_copies:
        root = etc.removesuffix("etc/").rstrip("/")
        if not _is_application_of_host(root, layout):  # as a root, it would make the host's folder a shared one
            files_by_root[root] = []
    for name, path in layout.list_loose_files().items():
        if file := recognise_main_file(name, path):
            files_by_root.setdefault(file.root, []).append(file)
    return files_by_root


def _is_application_of_host(folder: str, layout: Layout) -> bool:
    application = _APPLICATION_FOLDER.fullmatch(folder)
    return application is not None and f"{application['host_root']}/etc/" in layout.etc_copies


def _report_broken_links(listing: Listing, problems: Problems) -> None:
    for name in listing.broken:
        if NEEDED_PATH.search(name) or has_definitions_name(Path(name)):
            remedy = "copy the file itself, for example with cp -L or rsync -L"
            got = "a link that is broken or leads out of the folder"
            problems.add(UserInputError(str(listing.folder / name), got, "a file in the folder", remedy), decisive=True)


def _report_closed_folders(layout: Layout, ignored: Collection[str], problems: Problems) -> None:
    """Report those that may hold a host's files. A copy of ``/etc`` has others, such as ``sudoers.d``."""
    for name in layout.listing.closed:
        is_unneeded = name.startswith(layout.etc_copies) and not NEEDED_PATH.search(name)
        if not is_unneeded and name.partition("/")[0] not in ignored:
            got = "a folder that this user may not read"
            remedy = "make it readable; if it is no part of the stack, move it out of the folder"
            problems.add(UserInputError(str(layout.listing.folder / name), got, "a readable folder", remedy))


def _add_root(layout: Layout, root: _Root, ignored: Collection[str], problems: Problems) -> None:
    """Add a root and its main files to their groups. Of two files of one kind, a group keeps the first."""
    root_group = layout.shared if root.is_shared else layout.hosts.setdefault(root.name, FileGroup())
    if root.path not in root_group.roots:
        root_group.roots.append(root.path)
    layout.generic_folders[root.path] = root.list_generic_folders()

    for file in root.files:
        if _is_unused_variant(file, root):
            continue
        host = _derive_host(file, root)
        group = layout.hosts.setdefault(host, FileGroup()) if host else root_group
        is_ignored = (host or root.name) in ignored
        if file.kind not in group.main:
            group.main[file.kind] = file.path
        elif file.kind != DROP_IN and not is_ignored:  # a host may have any number of drop-in files
            _report_if_different(group.main[file.kind], file, layout.listing.folder, problems)


def _report_if_different(first_path: Path, file: MainFile, folder: Path, problems: Problems) -> None:
    if read_head(first_path) != read_head(file.path):
        got = f"{first_path.relative_to(folder)} and {file.name}"
        remedy = "name the folder of one environment, with a sub-folder for each host"
        alternatives = _advise_environments([first_path, folder / file.name])
        problems.add(
            UserInputError(f"{file.kind} in {folder}", got, "one such file for each host", alternatives or remedy)
        )


def _advise_environments(paths: Sequence[Path]) -> list[Advice]:
    """Return a command for each of the folders in which the paths part, if each path has one."""
    common_folder = Path(os.path.commonpath(paths))
    if any(path.parent == common_folder for path in paths):
        return []
    names = [path.relative_to(common_folder).parts[0] for path in paths]
    return [advise(verify_command(common_folder / name), when=f"for the environment {name}") for name in names]


def _find_etc_copies(listing: Listing) -> tuple[str, ...]:
    """Return the folders that are named etc, or that hold the typical files of one."""
    prefixes = set()
    for name in listing.files:
        *folders, file_name = name.split("/")
        parent_prefix = name.removesuffix(file_name)
        if "etc" in folders:
            parents = folders[: folders.index("etc")]
            prefixes.add("/".join([*parents, "etc/"]))
        elif file_name in _SIGNS_OF_ETC and f"{parent_prefix}group" in listing.files:
            prefixes.add(parent_prefix)

    copies = []
    for prefix in sorted(prefixes):
        # An etc/ that holds the main files directly is just a folder of the user's.
        holds_main_file = any(prefix + name in listing.files for name in (HAPROXY_CFG, "rabbitmq.conf"))
        if not holds_main_file and not prefix.endswith("usr/local/etc/"):
            copies.append(prefix)
    return tuple(copies)


def _is_unused_variant(file: MainFile, root: _Root) -> bool:
    """Return whether a file is only a variant of an untagged one, as ``haproxy-test.cfg`` is of ``haproxy.cfg``."""
    untagged = [other for other in root.files if other.kind == file.kind and not other.tag]
    if not file.tag or not untagged:
        return False
    if not root.is_shared:  # one host's folder holds no files of other hosts
        return True
    tag_recurs = any(other.tag == file.tag for other in root.files if other is not file)
    tag_names_host = _is_partner(file, untagged[0]) or tag_recurs
    return not tag_names_host


def _derive_host(file: MainFile, root: _Root) -> str | None:
    """Return the host that a file's name implies, or None if the file belongs to the group of its root."""
    same_kind = [other for other in root.files if other.kind == file.kind]
    if len(same_kind) == 1:
        return None
    if file.tag.isdecimal():  # haproxy2.cfg is for lb2
        prefix = _BROKER_HOST if file.kind in BROKER_KINDS else _PROXY_HOST
        return prefix + file.tag
    if file.tag:
        return file.tag
    if root.is_shared and _is_keepalived_pair(same_kind):
        return _PROXY_HOST
    return None


def _is_keepalived_pair(files: Sequence[MainFile]) -> bool:
    """Return whether the untagged file has exactly one partner, as keepalived.conf has in keepalived-standby.conf."""
    untagged = [file for file in files if not file.tag]
    partners = [file for file in files if _is_partner(file, untagged[0])]
    return len(partners) == 1


def _is_partner(file: MainFile, other: MainFile) -> bool:
    """Return whether two keepalived files are for different hosts.

    The name does not tell: ``keepalived.conf.backup`` may be for the standby host, or may be an old copy.
    """
    if file.kind != KEEPALIVED_CONF or "etc/" in file.name:
        return False
    return _VRRP_IDENTITY.findall(read_head(file.path)) != _VRRP_IDENTITY.findall(read_head(other.path))
