"""Recognises the main files of RabbitMQ, HAProxy, keepalived and nginx among files that were copied from servers.

A *main file* is one that a program reads by default. People rename such files (``haproxy-lb1.cfg``) and keep
old copies beside them (``haproxy.cfg.bak``), so a file with an unusual name must also have typical content.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS
from pytest_rmqha.importers.common.listing import read_head

HAPROXY_CFG = "haproxy.cfg"
KEEPALIVED_CONF = "keepalived.conf"
NGINX_CONF = "nginx.conf"
DROP_IN = "conf.d"
_STANDARD_PATHS = {**BROKER_TARGETS, **BALANCER_TARGETS, NGINX_CONF: "/etc/nginx/nginx.conf"}
MAIN_FILES = {name: path for name, path in _STANDARD_PATHS.items() if name != "definitions.json"}
"""The standard path of each main file. A broker reads definitions.json only if a setting names it."""
BROKER_KINDS = frozenset({*BROKER_TARGETS, DROP_IN})
PROXY_KINDS = frozenset({HAPROXY_CFG, KEEPALIVED_CONF, NGINX_CONF})
PROGRAMS = ("rabbitmq", "haproxy", "keepalived", "nginx")
PROGRAM_FOLDERS = (*PROGRAMS, *(f"kolla/{program}" for program in PROGRAMS))
"""The programs' folders below ``/etc``. OpenStack Kolla keeps those of its containers in a folder of its own."""
_KIND_BY_PROXY = {"haproxy": HAPROXY_CFG, "keepalived": KEEPALIVED_CONF}

GENERIC_FOLDER = re.compile(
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
"""Matches the name of a main file with a tag such as ``lb1``, which may be in one of three positions."""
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
NEEDED_PATH = re.compile(
    r"(?:^|/)(?:"
    rf"{_MAIN_FILE_NAME}"
    rf"|etc/{_PROGRAM_FOLDER}"  # a program's whole folder
    rf"|{_PROGRAM_FOLDER}/conf\.d(?:/[^/]+)?"  # its drop-in folder, or a file in that
    r")$"
)
"""Matches ``lb1/haproxy.cfg``, ``etc/haproxy`` or ``rabbitmq/conf.d/10.conf``, without which a run would mislead."""
_TYPICAL_CONTENT = {
    HAPROXY_CFG: r"^[ \t]*(?:listen|backend)\s",  # backend brokers
    KEEPALIVED_CONF: r"^[ \t]*vrrp_instance\s",  # vrrp_instance VI_1
    "rabbitmq.conf": r"^[ \t]*[a-z]\w+[._][\w.]+\s*=",  # listeners.tcp.default =
    "rabbitmq.config": r"\{\s*rabbit\s*,",  # {rabbit,
    "advanced.config": r"^[ \t]*\[",  # the start of an Erlang list
    "rabbitmq-env.conf": r"^[ \t]*(?:export\s+)?[A-Z_]+=",  # NODENAME=
}
"""What a file with an unusual name must contain to count as a main file."""


@dataclass(frozen=True)
class MainFile:
    """A main file, and what its path says about it."""

    name: str
    """Its path in the user's folder, such as ``prod/etc/haproxy/haproxy-lb1.cfg``."""
    path: Path
    """The real file, with links resolved."""
    root: str
    """The folders that are not part of its path on the server: ``prod``."""
    kind: str
    """Its standard name: ``haproxy.cfg``."""
    tag: str
    """What its name adds to the standard one, if anything: ``lb1``."""


@dataclass(frozen=True)
class _KindAndTag:
    kind: str
    tag: str = ""


def recognise_main_file(name: str, path: Path) -> MainFile | None:
    """Return the file as a main file, or None if it is another file or is not in use."""
    *folders, file_name = name.split("/")
    if folders and folders[-1] == DROP_IN:
        folders.pop()
        identity = _identify_drop_in(file_name, path)
    elif file_name in MAIN_FILES:
        identity = _KindAndTag(file_name)
    else:
        identity = _identify_tagged_file(file_name, path)

    if identity is None or has_unused_folder(folders) or _PACKAGE_FOLDER.search(name):
        return None
    return MainFile(name=name, path=path, root=_find_root(folders), kind=identity.kind, tag=identity.tag)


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
    if root[-3:-1] == ["etc", "kolla"]:
        del root[-2]
    for standard_names in (PROGRAMS, ("etc",), ("local",), ("usr",)):  # lb1/usr/local/etc/haproxy, from its end
        if root and root[-1].lower() in standard_names:
            root.pop()
    if len(root) > 1 and GENERIC_FOLDER.fullmatch(root[-1]):  # lb1/conf
        root.pop()
        if root[-1].lower() in PROGRAMS:  # lb1/haproxy/conf
            root.pop()
    return "/".join(root)


def is_backup(name: str) -> bool:
    """Return whether a part of a path marks it as an old copy or an example."""
    parts = name.split("/")
    return "backup" in name or has_unused_folder(parts) or any(_UNUSED_NAME.fullmatch(part) for part in parts)


def is_main_name(name: str) -> bool:
    """Return whether a path looks like that of a main file, for a file whose content is not at hand."""
    *folders, file_name = name.split("/")
    if not NEEDED_PATH.search(name) and not _TAGGED_NAME.fullmatch(file_name):
        return False
    if folders and folders[-1] == DROP_IN:
        return True
    return not has_unused_folder(folders) and not _UNUSED_NAME.fullmatch(file_name)


def has_unused_folder(folders: Sequence[str]) -> bool:
    return any(_UNUSED_FOLDER.fullmatch(folder) for folder in folders)
