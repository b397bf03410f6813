"""Finds the programs' main files in a folder of server files, and tells each host's files from the shared ones.

A main file is one that a program reads without being told to. Its *kind* is its standard name, and its *root* is the
folder of the host: ``lb1/etc/haproxy/haproxy.cfg`` has the kind ``haproxy.cfg`` and the root ``lb1``. In a flat folder,
a *tag* in the name may state the host instead, as ``lb1`` does in ``keepalived-lb1.conf``.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.deployment.listing import Listing, read_head
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.source.config_file import BALANCER_TARGETS, BROKER_TARGETS
from pytest_rmqha.errors import UserInputError

HAPROXY_CFG = "haproxy.cfg"
KEEPALIVED_CONF = "keepalived.conf"
NGINX_CONF = "nginx.conf"
DROP_IN = "conf.d"
_STANDARD_PATHS = {**BROKER_TARGETS, **BALANCER_TARGETS, NGINX_CONF: "/etc/nginx/nginx.conf"}
MAIN_FILES = {name: path for name, path in _STANDARD_PATHS.items() if name != "definitions.json"}
"""The standard path of each kind. A broker reads definitions.json only if a setting names it."""
BROKER_KINDS = frozenset({*BROKER_TARGETS, DROP_IN})
PROXY_KINDS = frozenset({HAPROXY_CFG, KEEPALIVED_CONF, NGINX_CONF})
PROGRAMS = ("rabbitmq", "haproxy", "keepalived", "nginx")
_KIND_BY_PROXY = {"haproxy": HAPROXY_CFG, "keepalived": KEEPALIVED_CONF}
_PROXY_HOST = "lb"  # the host names for files whose own names state only a number, or nothing
_BROKER_HOST = "rabbitmq"
_SIGNS_OF_ETC = ("passwd", "fstab", "os-release", "nsswitch.conf")

_GENERIC_FOLDER = re.compile(
    r"(?:conf|config|configs|configuration|cfg|files|common|shared|all|etc|templates)?", re.IGNORECASE
)
"""Matches ``config``, or the empty name of the top level. Any other folder is taken to be named after a host."""
_TAGGED_NAME = re.compile(
    r"(?:(?P<before>.+?)[-_.])??"  # lb1-haproxy.cfg
    r"(?P<program>haproxy|keepalived|rabbitmq-env|rabbitmq|advanced)"
    r"[-_.]?(?P<middle>.*?)"  # haproxy-lb1.cfg
    r"\.(?P<suffix>cfg|config|conf)"
    r"(?:[-_.](?P<after>.+))?"  # haproxy.cfg.lb1
)
"""Matches the name of a main file with a tag, which may be in one of three positions."""
_UNUSED_NAME = re.compile(
    r"(?:.*[-_.])?(?:"
    r"bak|bk|orig|old|new|save"  # an operator's copy
    r"|rpm\w+|dpkg.*|ucf.*"  # a package manager's copy
    r"|example|sample|dist|default"
    r"|j2|jinja2?|erb|epp|te?mpl(?:ate)?|tpl"  # a template
    r"|md"  # documentation
    r"|\d{4}[-\d]{2,}"  # a date
    r")\d*",
    re.IGNORECASE,
)
"""Matches ``bak2``, ``haproxy.cfg.rpmsave`` or ``2024-01-31``. Such a tag marks a copy or a template, not a host."""
_UNUSED_FOLDER = re.compile(
    r".*\.d|(?:.*[-_.])?(?:bak|old|orig)|backups|archive|examples?|samples?|docs?", re.IGNORECASE
)
"""Matches ``lb1.old``, ``examples`` or ``rsyslog.d``, whose files only have the names of main files."""
_PACKAGE_FOLDER = re.compile(r"(?:^|/)(?:usr/share|var/lib)/")
"""Matches ``mq1/usr/share/``, where packages keep their examples and their data."""
_PROGRAM_FOLDER = "(?:rabbitmq|haproxy|keepalived)"
_MAIN_FILE_NAME = "|".join(MAIN_FILES)
_NEEDED_PATH = re.compile(
    r"(?:^|/)(?:"
    rf"{_MAIN_FILE_NAME}"
    rf"|etc/{_PROGRAM_FOLDER}"  # a program's whole folder
    rf"|{_PROGRAM_FOLDER}/conf\.d(?:/[^/]+)?"  # its drop-in folder, or a file in that
    r")$"
)
"""Matches ``lb1/haproxy.cfg``, ``etc/haproxy`` or ``rabbitmq/conf.d/10.conf``, without which a run would mislead."""
_VRRP_IDENTITY = re.compile(r"^[ \t]*(?:state|priority|unicast_src_ip)[ \t]+(\S+)", re.MULTILINE)
"""Captures the value in ``priority 100``. These are the settings in which the hosts of a keepalived pair differ."""
_TYPICAL_CONTENT = {
    HAPROXY_CFG: r"^[ \t]*(?:listen|backend)\s",  # backend brokers
    KEEPALIVED_CONF: r"^[ \t]*vrrp_instance\s",  # vrrp_instance VI_1
    "rabbitmq.conf": r"^[ \t]*[a-z]\w+[._][\w.]+\s*=",  # listeners.tcp.default =
    "rabbitmq.config": r"\{\s*rabbit\s*,",  # {rabbit,
    "advanced.config": r"^[ \t]*\[",  # the start of an Erlang list
    "rabbitmq-env.conf": r"^[ \t]*(?:export\s+)?[A-Z_]+=",  # NODENAME=
}
"""What a file with an unusual name must contain to count as a main file."""


@dataclass
class Place:
    """The files of one host, or the shared ones: the folders that hold them, and the main file of each kind."""

    roots: list[str] = field(default_factory=list)
    main: dict[str, Path] = field(default_factory=dict)


@dataclass
class Layout:
    """The places of a folder. ``etc_copies`` are the copies of a host's ``/etc``, as prefixes such as ``mq1/etc/``."""

    listing: Listing
    etc_copies: tuple[str, ...]
    shared: Place = field(default_factory=lambda: Place(roots=[""]))
    hosts: dict[str, Place] = field(default_factory=dict)

    @property
    def places(self) -> list[Place]:
        return [self.shared, *self.hosts.values()]

    @property
    def kinds(self) -> set[str]:
        """Return the kinds of main file that any place has."""
        return {kind for place in self.places for kind in place.main}

    def list_loose_files(self) -> dict[str, Path]:
        """Return the files that someone put here on purpose, unlike the rest of a copy of ``/etc``."""
        program_folders = tuple(f"{etc}{program}/" for etc in self.etc_copies for program in PROGRAMS)
        return {
            name: path
            for name, path in self.listing.files.items()
            if name.startswith(program_folders) or not name.startswith(self.etc_copies)
        }

    def share_broker_files(self, host: str) -> None:
        """Make one host's folders and RabbitMQ files those of all hosts."""
        place = self.hosts[host]
        self.shared.main.update({kind: path for kind, path in place.main.items() if kind in BROKER_KINDS})
        self.shared.roots += place.roots
        place.roots = []

    def build_layers(self, host: str) -> list[dict[str, Path]]:
        """Return the shared files and then the host's own. Without a host name, the second layer is empty."""
        own_place = self._find_place(host) if host else Place()
        host_folders = tuple(f"{root}/" for place in self.hosts.values() for root in place.roots)
        return [self._build_layer(self.shared, excluded=host_folders), self._build_layer(own_place, excluded=())]

    def _find_place(self, host: str) -> Place:
        if host in self.hosts:
            return self.hosts[host]
        # The host may still have a folder without a main file, for example with certificates.
        return Place(roots=[f"{root}/{host}".lstrip("/") for root in self.shared.roots])

    def _build_layer(self, place: Place, excluded: tuple[str, ...]) -> dict[str, Path]:
        """Return a place's files by their paths on the host, such as ``etc/hosts``, without the ``excluded`` folders.

        A main file also appears at its standard path, wherever the user keeps it.
        """
        layer = {}
        for root in place.roots:
            root_prefix = f"{root}/" if root else ""
            is_renamed_etc = root_prefix in self.etc_copies  # as after "cp -r /etc mq1"
            target_prefix = "etc/" if is_renamed_etc else ""
            for name, path in self.listing.select_below(root).items():
                if not (root_prefix + name).startswith(excluded):
                    layer[target_prefix + name] = path
        for kind, path in place.main.items():
            if kind in MAIN_FILES:
                layer[MAIN_FILES[kind].removeprefix("/")] = path
        return layer


@dataclass(frozen=True)
class _MainFile:
    """A main file. ``name`` is its path in the listing, and ``path`` the real file."""

    name: str
    path: Path
    root: str
    kind: str
    tag: str


@dataclass(frozen=True)
class _KindAndTag:
    kind: str
    tag: str = ""


def read_layout(listing: Listing, ignored: Collection[str], problems: Problems) -> Layout:
    """Assign each main file to a host or to all of them. ``ignored`` names the hosts to leave out."""
    layout = Layout(listing, _find_etc_copies(listing))
    files_by_root = _group_main_files(layout)
    for root in sorted(files_by_root):
        has_generic_name = _GENERIC_FOLDER.fullmatch(PurePosixPath(root).name) is not None
        holds_other_roots = any(other.startswith(f"{root}/") for other in files_by_root)
        is_shared = has_generic_name or holds_other_roots
        _add_root(layout, root, files_by_root[root], ignored, problems, is_shared=is_shared)
    _report_broken_links(listing, problems)
    return layout


def _group_main_files(layout: Layout) -> dict[str, list[_MainFile]]:
    """Return the main files of each root. A copy of ``/etc`` makes a root even if it has none."""
    files_by_root: dict[str, list[_MainFile]] = {}
    for etc in layout.etc_copies:
        root = etc.removesuffix("etc/").rstrip("/")
        files_by_root[root] = []
    for name, path in layout.list_loose_files().items():
        if file := _recognise(name, path):
            files_by_root.setdefault(file.root, []).append(file)
    return files_by_root


def _report_broken_links(listing: Listing, problems: Problems) -> None:
    for name in listing.broken:
        if _NEEDED_PATH.search(name):
            remedy = "copy the file itself, for example with cp -L or rsync -L"
            got = "a link that is broken or leads out of the folder"
            problems.add(UserInputError(str(listing.folder / name), got, "a file in the folder", remedy), decisive=True)


def _add_root(
    layout: Layout,
    root: str,
    files: Sequence[_MainFile],
    ignored: Collection[str],
    problems: Problems,
    *,
    is_shared: bool,
) -> None:
    """Add a root and its main files to their places. Report a file that contradicts one that is already there."""
    folder = layout.listing.folder
    root_name = PurePosixPath(root).name
    root_place = layout.shared if is_shared else layout.hosts.setdefault(root_name, Place())
    if root not in root_place.roots:
        root_place.roots.append(root)

    for file in files:
        if _is_unused_variant(file, files, is_shared=is_shared):
            continue
        host = _derive_host(file, files, is_shared=is_shared)
        place = layout.hosts.setdefault(host, Place()) if host else root_place
        first_path = place.main.setdefault(file.kind, file.path)
        is_ignored = (host or root_name) in ignored
        if file.kind == DROP_IN or is_ignored:
            continue
        if read_head(first_path) != read_head(file.path):
            got = f"{first_path.relative_to(folder)} and {file.name}"
            remedy = "name the folder of one environment, with a sub-folder for each host"
            problems.add(UserInputError(f"{file.kind} in {folder}", got, "one for each host", remedy))


def is_backup(name: str) -> bool:
    """Return whether a part of a path marks it as an old copy or an example."""
    parts = name.split("/")
    return "backup" in name or _has_unused_folder(parts) or any(_UNUSED_NAME.fullmatch(part) for part in parts)


def is_main_name(name: str) -> bool:
    """Return whether a path looks like that of a main file, for a file whose content is not at hand."""
    *folders, file_name = name.split("/")
    if not _NEEDED_PATH.search(name) and not _TAGGED_NAME.fullmatch(file_name):
        return False
    if folders and folders[-1] == DROP_IN:
        return True
    return not _has_unused_folder(folders) and not _UNUSED_NAME.fullmatch(file_name)


def _has_unused_folder(folders: Sequence[str]) -> bool:
    return any(_UNUSED_FOLDER.fullmatch(folder) for folder in folders)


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


def _recognise(name: str, path: Path) -> _MainFile | None:
    """Return the file as a main file, or None if it is another file or is not in use."""
    *folders, file_name = name.split("/")
    if folders and folders[-1] == DROP_IN:
        folders.pop()
        identity = _identify_drop_in(file_name, path)
    elif file_name in MAIN_FILES:
        identity = _KindAndTag(file_name)
    else:
        identity = _identify_tagged_file(file_name, path)

    if identity is None or _has_unused_folder(folders) or _PACKAGE_FOLDER.search(name):
        return None
    return _MainFile(name=name, path=path, root=_find_root(folders), kind=identity.kind, tag=identity.tag)


def _identify_drop_in(file_name: str, path: Path) -> _KindAndTag | None:
    """Identify a file in RabbitMQ's conf.d. Other programs have such a folder too, so the content decides."""
    if file_name.endswith(".conf") and _has_typical_content(path, "rabbitmq.conf"):
        return _KindAndTag(DROP_IN)
    return None


def _identify_tagged_file(file_name: str, path: Path) -> _KindAndTag | None:
    """Identify a file such as ``haproxy-lb1.cfg``. Return None for an unrelated file or a backup."""
    match = _TAGGED_NAME.fullmatch(file_name.lower().removesuffix(".txt"))
    if match is None or file_name.endswith("~"):
        return None
    tags = [tag for tag in match.group("after", "middle", "before") if tag]
    if any(_UNUSED_NAME.fullmatch(tag) for tag in tags):
        return None

    program, suffix = match.group("program", "suffix")
    kind = _KIND_BY_PROXY.get(program, f"{program}.{suffix}")
    if not _has_typical_content(path, kind):
        return None
    return _KindAndTag(kind, tags[0]) if tags else _KindAndTag(kind)


def _has_typical_content(path: Path, kind: str) -> bool:
    if kind not in _TYPICAL_CONTENT:
        return False
    return re.search(_TYPICAL_CONTENT[kind], read_head(path), re.MULTILINE) is not None


def _find_root(folders: Sequence[str]) -> str:
    """Return the folders above a main file, without those that are part of its path on the host."""
    root = list(folders)
    for standard_names in (PROGRAMS, ("etc",), ("local",), ("usr",)):  # lb1/usr/local/etc/haproxy, from its end
        if root and root[-1].lower() in standard_names:
            root.pop()
    if len(root) > 1 and _GENERIC_FOLDER.fullmatch(root[-1]):  # lb1/conf
        root.pop()
        if root[-1].lower() in PROGRAMS:  # lb1/haproxy/conf
            root.pop()
    return "/".join(root)


def _is_unused_variant(file: _MainFile, root_files: Sequence[_MainFile], *, is_shared: bool) -> bool:
    """Return whether a file is only a variant of an untagged one, as ``haproxy-test.cfg`` is of ``haproxy.cfg``."""
    untagged = [other for other in root_files if other.kind == file.kind and not other.tag]
    if not file.tag or not untagged:
        return False
    if not is_shared:  # one host's folder holds no files of other hosts
        return True
    tag_recurs = any(other.tag == file.tag for other in root_files if other is not file)
    tag_names_host = _is_partner(file, untagged[0]) or tag_recurs
    return not tag_names_host


def _derive_host(file: _MainFile, root_files: Sequence[_MainFile], *, is_shared: bool) -> str | None:
    """Return the host that a file's name implies, or None if the file belongs to the place of its root."""
    same_kind = [other for other in root_files if other.kind == file.kind]
    if len(same_kind) == 1:
        return None
    if file.tag.isdecimal():  # haproxy2.cfg is for lb2
        prefix = _BROKER_HOST if file.kind in BROKER_KINDS else _PROXY_HOST
        return prefix + file.tag
    if file.tag:
        return file.tag
    if is_shared and _is_keepalived_pair(same_kind):
        return _PROXY_HOST
    return None


def _is_keepalived_pair(files: Sequence[_MainFile]) -> bool:
    """Return whether the untagged file has exactly one partner, as keepalived.conf has in keepalived-standby.conf."""
    untagged = [file for file in files if not file.tag]
    partners = [file for file in files if _is_partner(file, untagged[0])]
    return len(partners) == 1


def _is_partner(file: _MainFile, other: _MainFile) -> bool:
    """Return whether two keepalived files are for different hosts.

    The name does not tell: ``keepalived.conf.backup`` may be for the standby host, or may be an old copy.
    """
    if file.kind != KEEPALIVED_CONF or "etc/" in file.name:
        return False
    return _VRRP_IDENTITY.findall(read_head(file.path)) != _VRRP_IDENTITY.findall(read_head(other.path))
