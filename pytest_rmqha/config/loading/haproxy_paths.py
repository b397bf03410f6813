"""Resolves the certificates and other files that an HAProxy configuration refers to."""

from __future__ import annotations

import itertools
import os.path
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.config.haproxy.parser import Section, SectionLine, read_sections
from pytest_rmqha.config.source.config_file import ConfigFile, join_haproxy_configs
from pytest_rmqha.config.source.references import PathReference

_EXTRA_SUFFIXES = (".key", ".ocsp", ".issuer", ".sctl", ".rsa", ".ecdsa", ".dsa")
"""The suffixes that HAProxy tries beside ``crt FILE`` (HAProxy manual, ssl-load-extra-files)."""

# The keywords that a path follows, by the folder against which the path is resolved.
_CRT_BASE_KEYS = ("crt", "default-crt")
_CA_BASE_KEYS = ("ca-file", "ca-verify-file", "crl-file", "ca-sign-file")
_WORKDIR_KEYS = ("crt-list", "lua-load", "lua-load-per-thread", "-f")

# The keywords that a path follows, by the purpose of the file.
_CERTIFICATE_KEYS = ("crt", "default-crt", "ca-file", "ca-verify-file")
_TRUST_KEYS = ("ca-file", "crl-file")


class TrustedPath(NamedTuple):
    """A file against which HAProxy verifies its peers."""

    line: int
    keyword: str
    path: str


@dataclass(frozen=True)
class HaproxyPaths:
    """The paths that haproxy.cfg refers to, resolved against ``crt-base``, ``ca-base`` or the working directory."""

    named: tuple[str, ...] = ()
    """Every path that HAProxy may open."""
    lists: frozenset[str] = frozenset()
    """The crt-list files."""
    crt_base: str = "/"
    drops_crt: bool = False
    """Whether the key of ``a.crt`` is ``a.key`` rather than ``a.crt.key`` (ssl-load-extra-del-ext)."""
    certificates: tuple[PathReference, ...] = ()
    """The certificates and keys needed at startup. A folder keeps its final slash."""
    trusted: tuple[TrustedPath, ...] = ()


def find_haproxy_paths(files: Sequence[ConfigFile], environment: Mapping[str, str] | None = None) -> HaproxyPaths:
    """Resolve the paths in haproxy.cfg. ``environment`` holds the variables that HAProxy is started with."""
    collector = _HaproxyPathCollector()
    for config in join_haproxy_configs(files):
        collector.read(config, read_sections(config, environment))
    return HaproxyPaths(
        named=tuple(dict.fromkeys(collector.named)),
        lists=frozenset(collector.lists),
        crt_base=collector.crt_base,
        drops_crt=collector.drops_crt,
        certificates=tuple(collector.certificates),
        trusted=tuple(collector.trusted),
    )


class _HaproxyPathCollector:
    """Accumulates the fields of ``HaproxyPaths``."""

    def __init__(self) -> None:
        self.named: list[str] = []
        self.lists: set[str] = set()
        self.certificates: list[PathReference] = []
        self.trusted: list[TrustedPath] = []
        self.workdir = "/"
        self.crt_base = "/"
        self.ca_base = "/"
        self.drops_crt = False

    def read(self, config: ConfigFile, sections: Sequence[Section]) -> None:
        global_sections = [section for section in sections if section.kind == "global"]
        self.workdir = _find_workdir(config, global_sections)
        self.crt_base = self._find_base(global_sections, "crt-base", default=self.workdir)
        self.ca_base = self._find_base(global_sections, "ca-base", default=self.workdir)
        self.drops_crt = any(section.find_last("ssl-load-extra-del-ext") for section in global_sections)

        for section in sections:
            bases = self._map_keywords_to_bases(section)
            for line in section.lines:
                for keyword, name in itertools.pairwise(line.words):
                    if keyword in bases:
                        self._add_path(config, line, keyword, name, base=bases[keyword])
                if line.starts_with("errorfile") and len(line.words) > 2:  # errorfile STATUS PATH
                    self.named.append(_resolve(self.workdir, line.words[2]))

    def _find_base(self, sections: Sequence[Section], keyword: str, default: str) -> str:
        for section in reversed(sections):
            directive = section.find_last(keyword)
            if directive and len(directive.words) > 1:
                return _resolve(self.workdir, directive.words[1])
        return default

    def _map_keywords_to_bases(self, section: Section) -> dict[str, str]:
        crt_base = self.crt_base
        key_base = self.crt_base
        if section.kind == "crt-store":
            crt_base = self._find_base([section], "crt-base", default=crt_base)
            key_base = self._find_base([section], "key-base", default=crt_base)
        return {
            "key": key_base,
            **dict.fromkeys(_CRT_BASE_KEYS, crt_base),
            **dict.fromkeys(_CA_BASE_KEYS, self.ca_base),
            **dict.fromkeys(_WORKDIR_KEYS, self.workdir),
        }

    def _add_path(self, config: ConfigFile, line: SectionLine, keyword: str, name: str, base: str) -> None:
        path = _resolve(base, name)
        if keyword == "key" or keyword in _CRT_BASE_KEYS:
            self.named += _expand_certificate(base, name, self.drops_crt)
        else:
            self.named.append(path)

        if keyword in _CERTIFICATE_KEYS and not name.startswith("@"):
            final_slash = "/" if name.endswith("/") else ""
            self.certificates.append(PathReference(config, line.number, path + final_slash))
        if keyword == "key" and "crt" in line.words:
            self.certificates.append(PathReference(config, line.number, path))
        if keyword in _TRUST_KEYS:
            self.trusted.append(TrustedPath(line.number, keyword, path))
        if keyword == "crt-list":
            self.lists.add(path)


def read_crt_list(file: ConfigFile, haproxy: HaproxyPaths) -> Iterator[tuple[int, str]]:
    """Yield (line number, path) for each certificate in a crt-list (HAProxy's src/ssl_crtlist.c)."""
    for number, line in enumerate(file.lines, 1):
        words = line.split()
        if words and not words[0].startswith(("#", "@")):
            yield number, _resolve(haproxy.crt_base, words[0])


def expand_crt_list(file: ConfigFile, haproxy: HaproxyPaths) -> Iterator[str]:
    """Yield the certificates in a crt-list, and the files that HAProxy tries beside them."""
    for _, path in read_crt_list(file, haproxy):
        yield from _expand_certificate("/", path, haproxy.drops_crt)


def _expand_certificate(base: str, name: str, drops_crt: bool) -> list[str]:
    """Return a certificate and the files tried beside it. A name that starts with ``@`` is not a file."""
    if name.startswith("@"):
        return []
    path = _resolve(base, name)
    stem = path.removesuffix(".crt") if drops_crt else path
    return [path] + [stem + suffix for suffix in _EXTRA_SUFFIXES]


def _find_workdir(config: ConfigFile, global_sections: Sequence[Section]) -> str:
    """Return the base of relative paths: ``default-path``, or else /, the working directory of a service."""
    directives = []
    for section in global_sections:
        directives += section.find_all("default-path")
    if not directives:
        return "/"

    number, words = directives[-1]
    file, _ = config.place(number)
    folder = PurePosixPath(file.target).parent
    match words[1:]:
        case ["config", *_]:
            return str(folder)
        case ["parent", *_]:
            return str(folder.parent)
        case ["origin", path, *_]:
            return path
    return "/"


def _resolve(base: str, name: str) -> str:
    return os.path.normpath(PurePosixPath(base) / name)
