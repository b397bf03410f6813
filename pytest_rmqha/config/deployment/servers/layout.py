"""Finds the programs' main files in a folder of server files, and tells each host's files from the shared ones."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.deployment.listing import Listing, read_head
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.source.config_file import BALANCER_TARGETS, BROKER_TARGETS
from pytest_rmqha.errors import UserInputError

HAPROXY_CFG, KEEPALIVED_CONF, NGINX_CONF, DROP_IN = "haproxy.cfg", "keepalived.conf", "nginx.conf", "conf.d"
MAIN_FILES = {**BROKER_TARGETS, **BALANCER_TARGETS, NGINX_CONF: "/etc/nginx/nginx.conf"}
del MAIN_FILES["definitions.json"]
BROKER_KINDS = frozenset({*BROKER_TARGETS, DROP_IN})
PROGRAMS = ("rabbitmq", "haproxy", "keepalived", "nginx")
_SHARED = re.compile(r"(?:conf|config|configs|configuration|cfg|files|common|shared|all|etc|templates)?", re.IGNORECASE)
_SIGNS_OF_ETC = ("passwd", "fstab", "os-release", "nsswitch.conf")
_RENAMED = re.compile(
    r"(?:(.+?)[-_.])??(haproxy|keepalived|rabbitmq-env|rabbitmq|advanced)[-_.]?(.*?)\.(cfg|config|conf)(?:[-_.](.+))?"
)
_NOT_IN_USE = re.compile(
    r"(?:.*[-_.])?(?:bak|bk|orig|old|new|save|rpm\w+|dpkg.*|ucf.*|example|sample|dist|default|j2|jinja2?|erb|epp"
    r"|te?mpl(?:ate)?|tpl|md|\d{4}[-\d]{2,})\d*",
    re.IGNORECASE,
)
_UNUSED_FOLDER = re.compile(
    r".*\.d|(?:.*[-_.])?(?:bak|old|orig)|backups|archive|examples?|samples?|docs?", re.IGNORECASE
)
_FOLDER = "(?:rabbitmq|haproxy|keepalived)"
_NEEDED = re.compile(rf"(?:^|/)(?:{'|'.join(MAIN_FILES)}|etc/{_FOLDER}|{_FOLDER}/conf\.d(?:/[^/]+)?)$")
_IDENTITY = re.compile(r"^[ \t]*(?:state|priority|unicast_src_ip)[ \t]+(\S+)", re.MULTILINE)
_CONTENT = {
    HAPROXY_CFG: r"^[ \t]*(?:listen|backend)\s",
    KEEPALIVED_CONF: r"^[ \t]*vrrp_instance\s",
    "rabbitmq.conf": r"^[ \t]*[a-z]\w+[._][\w.]+\s*=",
    "rabbitmq.config": r"\{\s*rabbit\s*,",
    "advanced.config": r"^[ \t]*\[",
    "rabbitmq-env.conf": r"^[ \t]*(?:export\s+)?[A-Z_]+=",
}
"""What a file with an unusual name must contain to count as a main file."""


@dataclass
class Place:
    """The files of one host, or the shared ones. ``main`` holds the main files by their standard names."""

    roots: list[str] = field(default_factory=list)
    main: dict[str, Path] = field(default_factory=dict)


@dataclass
class Layout:
    """The places of a folder. ``copies`` are the prefixes of the paths that lie in a copy of ``/etc``."""

    listing: Listing
    copies: tuple[str, ...]
    shared: Place = field(default_factory=lambda: Place([""]))
    hosts: dict[str, Place] = field(default_factory=dict)

    def list_loose_files(self) -> dict[str, Path]:
        """Return the files that someone put here on purpose, unlike the rest of a copy of ``/etc``."""
        own = tuple(f"{copy}{program}/" for copy in self.copies for program in PROGRAMS)
        files = self.listing.files.items()
        return {name: path for name, path in files if name.startswith(own) or not name.startswith(self.copies)}

    def build_layers(self, host: str) -> list[dict[str, Path]]:
        """Return the shared files and then the host's own, keyed as ``Tree`` expects."""
        private = tuple(f"{root}/" for place in self.hosts.values() for root in place.roots)
        own = self.hosts.get(host) or Place([f"{root}/{host}".lstrip("/") for root in self.shared.roots if host])
        layers = []
        for place in (self.shared, own):
            layer: dict[str, Path] = {}
            for root in place.roots:
                start = f"{root}/" if root else ""
                level = "etc/" if start in self.copies else ""
                below = self.listing.select_below(root).items()
                layer |= {level + k: p for k, p in below if place is own or not (start + k).startswith(private)}
            layers.append(layer | {MAIN_FILES[k][1:]: path for k, path in place.main.items() if k in MAIN_FILES})
        return layers


@dataclass(frozen=True)
class _MainFile:
    name: str
    path: Path
    root: str
    kind: str
    tag: str


def read_layout(listing: Listing, ignored: Collection[str], problems: Problems) -> Layout:
    """Assign each main file to a host or to all of them. ``ignored`` names the hosts to leave out."""
    layout = Layout(listing, _find_copies(listing))
    loose = layout.list_loose_files()
    found = [one for name, path in loose.items() if (one := _recognise(name, path))]
    roots = {one.root for one in found} | {
        copy.removesuffix("/").removesuffix("etc").rstrip("/") for copy in layout.copies
    }
    for root in sorted(roots):
        name = PurePosixPath(root).name
        is_shared = _SHARED.fullmatch(name) or any(other.startswith(f"{root}/") for other in roots)
        place = layout.shared if is_shared else layout.hosts.setdefault(name, Place())
        place.roots += [root] * (root not in place.roots)
        here = [one for one in found if one.root == root]
        for host, one in _assign(here, is_shared=bool(is_shared)):
            owner = layout.hosts.setdefault(host, Place()) if host else place
            first = owner.main.setdefault(one.kind, one.path)
            if one.kind != DROP_IN and (host or name) not in ignored and read_head(first) != read_head(one.path):
                got = f"{first.relative_to(listing.folder)} and {one.name}"
                remedy = "name the folder of one environment, with a sub-folder for each host"
                problems.add(UserInputError(f"{one.kind} in {listing.folder}", got, "one for each host", remedy))
    for name in listing.broken:
        if _NEEDED.search(name):
            remedy = "copy the file itself, for example with cp -L or rsync -L"
            got = "a link that is broken or leads out of the folder"
            problems.add(UserInputError(str(listing.folder / name), got, "a file in the folder", remedy), decisive=True)
    return layout


def is_backup(name: str) -> bool:
    """Return whether a part of a path marks it as an old copy or an example."""
    return any(_NOT_IN_USE.fullmatch(p) or _UNUSED_FOLDER.fullmatch(p) or "backup" in p for p in name.split("/"))


def is_main_name(name: str) -> bool:
    """Return whether a path looks like that of a main file, for a file whose content is not at hand."""
    *parts, base = name.split("/")
    is_unused = any(map(_UNUSED_FOLDER.fullmatch, parts)) or _NOT_IN_USE.fullmatch(base)
    return bool(_NEEDED.search(name) or _RENAMED.fullmatch(base)) and (parts[-1:] == [DROP_IN] or not is_unused)


def _find_copies(listing: Listing) -> tuple[str, ...]:
    found = set()
    for name in listing.files:
        parts = name.split("/")
        if "etc" in parts[:-1]:
            found.add("".join(f"{part}/" for part in parts[: parts.index("etc") + 1]))
        elif parts[-1] in _SIGNS_OF_ETC and name.removesuffix(parts[-1]) + "group" in listing.files:
            found.add(name.removesuffix(parts[-1]))
    # An etc/ that holds the main files directly is just a folder of the user's.
    found -= {copy for copy in found if any(copy + name in listing.files for name in (HAPROXY_CFG, "rabbitmq.conf"))}
    return tuple(sorted(copy for copy in found if not copy.endswith("usr/local/etc/")))


def _recognise(name: str, path: Path) -> _MainFile | None:
    *parts, base = name.split("/")
    kind, tag = base, ""
    if parts[-1:] == [DROP_IN]:
        if not (base.endswith(".conf") and re.search(_CONTENT["rabbitmq.conf"], read_head(path), re.MULTILINE)):
            return None
        kind, parts = DROP_IN, parts[:-1]
    elif base not in MAIN_FILES:
        renamed = _RENAMED.fullmatch(base.lower().removesuffix(".txt"))
        if renamed is None or base.endswith("~"):
            return None
        before, program, middle, ending, after = renamed.groups("")
        kind = {"haproxy": HAPROXY_CFG, "keepalived": KEEPALIVED_CONF}.get(program, f"{program}.{ending}")
        tag = after or middle or before
        is_unused = any(map(_NOT_IN_USE.fullmatch, (before, middle, after)))
        if is_unused or kind not in _CONTENT or not re.search(_CONTENT[kind], read_head(path), re.MULTILINE):
            return None
    if any(map(_UNUSED_FOLDER.fullmatch, parts)) or re.search(r"(?:^|/)(?:usr/share|var/lib)/", name):
        return None
    for level in (PROGRAMS, ("etc",), ("local",), ("usr",)):
        parts = parts[:-1] if parts[-1:] and parts[-1].lower() in level else parts
    if len(parts) > 1 and _SHARED.fullmatch(parts[-1]):  # lb1/conf/haproxy.cfg
        parts = parts[:-2] if parts[-2].lower() in PROGRAMS else parts[:-1]
    return _MainFile(name, path, "/".join(parts), kind, tag)


def _assign(files: Sequence[_MainFile], *, is_shared: bool) -> Iterator[tuple[str, _MainFile]]:
    """Yield each file that is in use, with the host that its name states, as in ``keepalived-lb1.conf``."""
    for one in files:
        same = [other for other in files if other.kind == one.kind]
        plain = next((other for other in same if not other.tag), None)
        partners = [other for other in same if is_shared and plain and _is_partner(other, plain)]
        if len(same) == 1 or (not one.tag and len(partners) != 1):
            yield "", one
        elif not one.tag:
            yield "lb", one
        elif plain is None or one in partners or (is_shared and sum(other.tag == one.tag for other in files) > 1):
            prefix = "rabbitmq" if one.kind in BROKER_KINDS else "lb"
            yield prefix * one.tag.isdecimal() + one.tag, one


def _is_partner(one: _MainFile, other: _MainFile) -> bool:
    """Return whether two keepalived files are for different hosts. ``keepalived.conf.backup`` may also be an old copy."""
    if one.kind != KEEPALIVED_CONF or "etc/" in one.name:
        return False
    return _IDENTITY.findall(read_head(one.path)) != _IDENTITY.findall(read_head(other.path))
