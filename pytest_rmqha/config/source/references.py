"""Which files a configuration file names, as absolute paths and patterns of the container. Pure."""

from __future__ import annotations

import itertools
import os.path
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.config.haproxy.parser import Section, sections_in
from pytest_rmqha.config.source.comments import is_cuttlefish, of_keepalived
from pytest_rmqha.config.source.config_file import ConfigFile, haproxy_texts

_PATH = re.compile(r"(?<![\w./:~*-])/(?:[\w.+@%-]+/)*[\w+@%-][\w.+@%-]*")
_NO_PATTERN = re.compile(r"(?!/?[\w.+@%/-]*[*?\[{])")
KEEPALIVED_INCLUDE = re.compile(r"include[rmwba]?[ \t]+(.+)")
WITH_PARAMETER = re.compile(r"(?<![^\s\"'])[^\s\"']*\$\{[^\s\"']*")
CUTTLEFISH_INCLUDE = re.compile(r"[ \t]*include[ \t]+([\w.*/-]+)[ \t]*", re.ASCII)
VALUE_IN_A_FILE = re.compile(r"\$\(<\s*([^)]+?)\s*\)")
VARIABLE = re.compile(r"\$\(\s*([^()<\s][^()]*?)\s*\)")
"""In rabbitmq.conf: another setting, or a variable of the environment (cuttlefish_generator.erl)."""

# What belongs to the system or is made at run time is not missing from a configuration folder.
_FILES = re.compile(r"/(?:etc|usr|opt|srv|home|root|bin|sbin|lib|lib64|mnt|media|var)/")
_MADE_AT_RUN_TIME = re.compile(r"/(?:var/(?:run|log|lib|cache|tmp|spool)|usr/share/zoneinfo|etc/default)(?:/|$)")

_BESIDE_A_CERTIFICATE = (".key", ".ocsp", ".issuer", ".sctl", ".rsa", ".ecdsa", ".dsa")
"""What haproxy looks for beside ``crt FILE`` without being told (its manual, ssl-load-extra-files)."""
_OF_CRT_BASE = ("crt", "key", "default-crt")
_OF_CA_BASE = ("ca-file", "ca-verify-file", "crl-file", "ca-sign-file")
_CERTIFICATES = ("crt", "default-crt", "ca-file", "ca-verify-file")
_OF_NO_BASE = ("crt-list", "lua-load", "lua-load-per-thread", "-f")


def named_paths(file: ConfigFile) -> Iterator[tuple[int, str]]:
    """(line number, absolute path) for each path that a file names outside of its comments.

    It knows no syntax: a URI such as ``/haproxy-stats`` is found, too, and whoever asks decides what a path is.
    """
    for number, line in _plain_lines(file):
        yield from ((number, found.rstrip(".")) for found in _PATH.findall(line))


def _plain_lines(file: ConfigFile) -> Sequence[tuple[int, str]]:
    """Without the words that keepalived has to put together: ``${D}/two.conf`` does not name ``/two.conf``."""
    if not _may_be_keepaliveds(file):
        return file.bare_lines
    return [(number, WITH_PARAMETER.sub("", line)) for number, line in file.bare_lines]


def _may_be_keepaliveds(file: ConfigFile) -> bool:
    path = PurePosixPath(file.target)
    return not (file.is_script or path.suffix in (".cfg", ".config", ".json") or "rabbitmq" in path.parts)


def paths_in(line: str) -> Iterator[str]:
    """The absolute paths of a line, without those that begin a pattern."""
    return (match[0].rstrip(".") for match in _PATH.finditer(line) if _NO_PATTERN.match(line, match.end()))


def paths_wanted(files: Iterable[ConfigFile]) -> Iterator[tuple[ConfigFile, int, str]]:
    """(file, line number, path) of what configuration files (not scripts) name and what has to be there at the start."""
    for file in files:
        if PurePosixPath(file.target).suffix in (".conf", ".cfg", ".config"):
            for number, path in named_paths(file):
                if _FILES.match(path) and not _MADE_AT_RUN_TIME.match(path):
                    yield file, number, path


def resolved(file: ConfigFile, name: str) -> str:
    """What a file names from where it stands itself."""
    return os.path.normpath(PurePosixPath(file.target).parent / name)


def includes(file: ConfigFile, language: re.Pattern[str]) -> Iterator[tuple[int, str]]:
    """(line number, absolute path or pattern) of what keepalived or RabbitMQ reads in place of a line."""
    for number, line in file.bare_lines:
        if found := language.fullmatch(line.strip(" \t")):
            yield number, resolved(file, found[1].strip("\"' \t"))


def references(file: ConfigFile, environment: Mapping[str, str]) -> Iterator[str]:
    """Every path and pattern that a file names by itself; what haproxy looks for from elsewhere is ``HaproxyPaths``'.

    ``environment``: the variables by which a rabbitmq.conf may name a part of a path.
    """
    has_variables = is_cuttlefish(file.target)
    for _, line in _plain_lines(file):
        yield from paths_in(VARIABLE.sub(lambda v: environment.get(v[1], v[0]), line) if has_variables else line)
    if _may_be_keepaliveds(file):
        yield from (path for _, path in includes(file, KEEPALIVED_INCLUDE) if "$" not in path)
    if is_cuttlefish(file.target):
        yield from (path for _, path in includes(file, CUTTLEFISH_INCLUDE))
        yield from (resolved(file, name) for _, line in file.bare_lines for name in VALUE_IN_A_FILE.findall(line))


@dataclass(frozen=True)
class HaproxyPaths:
    """``named``: what a haproxy.cfg names from ``crt-base``, ``ca-base`` or where haproxy was started.

    ``lists``: crt-lists, whose lines name certificates from ``crt_base``. ``drops_crt``: what is looked for beside ``a.crt`` is
    ``a.key`` and not ``a.crt.key`` (its manual, ssl-load-extra-del-ext). ``certificates``: file, line and path of what has to
    be there for haproxy to start, with the slash at its end if it has one.
    """

    named: tuple[str, ...] = ()
    lists: frozenset[str] = frozenset()
    crt_base: str = "/"
    drops_crt: bool = False
    certificates: tuple[tuple[ConfigFile, int, str], ...] = ()


def haproxy_paths(files: Sequence[ConfigFile], environment: Mapping[str, str] | None = None) -> HaproxyPaths:
    """``environment``: the variables that haproxy is started with."""
    named: list[str] = []
    lists: set[str] = set()
    certificates: list[tuple[ConfigFile, int, str]] = []
    crt_base, drops_crt = "/", False
    for cfg in haproxy_texts(files):
        sections = sections_in(cfg, environment)
        stated = [section for section in sections if section.kind == "global"]
        started = _started_in(cfg, stated)
        drops_crt = any(section.stated("ssl-load-extra-del-ext") for section in stated)
        crt_base, ca_base = (_base(stated, key, started) for key in ("crt-base", "ca-base"))
        for section in sections:
            own = _base([section], "crt-base", started, crt_base) if section.kind == "crt-store" else crt_base
            keys = _base([section], "key-base", started, own) if section.kind == "crt-store" else own
            for number, _, words in section.lines:
                for key, value in itertools.pairwise(words):
                    if key in _CERTIFICATES and not value.startswith("@"):
                        path = _from(ca_base if key in _OF_CA_BASE else own, value)
                        certificates.append((cfg, number, path + "/" * value.endswith("/")))
                    elif key == "key" and "crt" in words:
                        certificates.append((cfg, number, _from(keys, value)))
                    if key in _OF_CRT_BASE:
                        named += _certificate(keys if key == "key" else own, value, drops_crt)
                    elif key in (*_OF_CA_BASE, *_OF_NO_BASE):
                        named.append(_from(ca_base if key in _OF_CA_BASE else started, value))
                        lists |= {named[-1]} if key == "crt-list" else set()
                if words[:1] == ["errorfile"] and len(words) > 2:
                    named.append(_from(started, words[2]))
    return HaproxyPaths(tuple(dict.fromkeys(named)), frozenset(lists), crt_base, drops_crt, tuple(certificates))


def listed_in(file: ConfigFile, haproxy: HaproxyPaths) -> Iterator[tuple[int, str]]:
    """(line number, path) of the certificates of a crt-list: the first word of each line (haproxy's src/ssl_crtlist.c)."""
    for number, line in enumerate(file.lines, 1):
        words = line.split()
        if words and not words[0].startswith(("#", "@")):
            yield number, _from(haproxy.crt_base, words[0])


def of_crt_list(file: ConfigFile, haproxy: HaproxyPaths) -> Iterator[str]:
    """These certificates, and what haproxy looks for beside them."""
    for _, path in listed_in(file, haproxy):
        yield from _certificate("/", path, haproxy.drops_crt)


def _certificate(base: str, name: str, drops_crt: bool) -> list[str]:
    """``@`` begins what is no file."""
    path = _from(base, name)
    stem = path.removesuffix(".crt") if drops_crt else path
    return [] if name.startswith("@") else [path, *(stem + ending for ending in _BESIDE_A_CERTIFICATE)]


def _started_in(cfg: ConfigFile, stated: Sequence[Section]) -> str:
    """Where relative paths begin (``default-path``): without it, where haproxy is started, which a service does in /."""
    found = [line for section in stated if (line := section.stated("default-path"))]
    number, words = found[-1] if found else (0, [])
    folder = PurePosixPath(cfg.place(number)[0].target).parent
    places = {"config": str(folder), "parent": str(folder.parent), "origin": words[2] if len(words) > 2 else "/"}
    return places.get(words[1] if len(words) > 1 else "", "/")


def _base(sections: Sequence[Section], key: str, started: str, otherwise: str | None = None) -> str:
    found = [line[1][1] for section in sections if (line := section.stated(key)) and len(line[1]) > 1]
    return _from(started, found[-1]) if found else otherwise if otherwise is not None else started


def _from(base: str, name: str) -> str:
    return os.path.normpath(PurePosixPath(base) / name)


def language_of(file: ConfigFile) -> str:
    """ "rabbitmq", "keepalived", "unclear", or nothing where the file says nothing, by its first line that is no include.

    RabbitMQ and keepalived both have a folder ``conf.d`` with files ``*.conf``, and a configuration folder may have one for both.
    """
    lines = (line.strip() for line in map(of_keepalived, file.lines))
    first = next((line for line in lines if line and not KEEPALIVED_INCLUDE.fullmatch(line)), "")
    if re.match(r"[\w.\\-]+\s*=", first):
        return "rabbitmq"
    if re.match(r"[$@~]|[\w-]+(?:\s+\S+)?\s*\{|(?:vrrp|static|virtual|global)_", first):
        return "keepalived"
    return first and "unclear"
