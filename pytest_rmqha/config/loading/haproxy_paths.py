"""Resolves the certificates and other files that an HAProxy configuration refers to."""

from __future__ import annotations

import itertools
import os.path
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.config.haproxy.parser import Section, read_sections
from pytest_rmqha.config.source.config_file import ConfigFile, join_haproxy_configs

_EXTRA_SUFFIXES = (".key", ".ocsp", ".issuer", ".sctl", ".rsa", ".ecdsa", ".dsa")
"""The suffixes that HAProxy tries beside ``crt FILE`` (HAProxy manual, ssl-load-extra-files)."""
_CRT_BASE_KEYS = ("crt", "key", "default-crt")
_CA_BASE_KEYS = ("ca-file", "ca-verify-file", "crl-file", "ca-sign-file")
_CERTIFICATES = ("crt", "default-crt", "ca-file", "ca-verify-file")
_TRUSTED = ("ca-file", "crl-file")
_WORKDIR_KEYS = ("crt-list", "lua-load", "lua-load-per-thread", "-f")


@dataclass(frozen=True)
class HaproxyPaths:
    """The paths that haproxy.cfg refers to, resolved against ``crt-base``, ``ca-base`` or the working directory.

    ``lists`` holds the crt-list files. ``drops_crt`` is set if the key of ``a.crt`` is ``a.key``, not ``a.crt.key``
    (ssl-load-extra-del-ext). ``certificates`` holds (file, line, path) for those needed at startup, with any final slash.
    ``trusted`` holds (line, keyword, path) for the files against which peers are verified.
    """

    named: tuple[str, ...] = ()
    lists: frozenset[str] = frozenset()
    crt_base: str = "/"
    drops_crt: bool = False
    certificates: tuple[tuple[ConfigFile, int, str], ...] = ()
    trusted: tuple[tuple[int, str, str], ...] = ()


def find_haproxy_paths(files: Sequence[ConfigFile], environment: Mapping[str, str] | None = None) -> HaproxyPaths:
    """Resolve the paths in haproxy.cfg. ``environment`` holds the variables that HAProxy is started with."""
    named: list[str] = []
    lists: set[str] = set()
    certificates: list[tuple[ConfigFile, int, str]] = []
    trusted: list[tuple[int, str, str]] = []
    crt_base, drops_crt = "/", False
    for cfg in join_haproxy_configs(files):
        sections = read_sections(cfg, environment)
        global_sections = [section for section in sections if section.kind == "global"]
        workdir = _find_workdir(cfg, global_sections)
        drops_crt = any(section.find_last("ssl-load-extra-del-ext") for section in global_sections)
        crt_base, ca_base = (_find_base(global_sections, key, workdir) for key in ("crt-base", "ca-base"))
        for section in sections:
            own = _find_base([section], "crt-base", workdir, crt_base) if section.kind == "crt-store" else crt_base
            keys = _find_base([section], "key-base", workdir, own) if section.kind == "crt-store" else own
            for number, _, words in section.lines:
                for key, value in itertools.pairwise(words):
                    if key in _CERTIFICATES and not value.startswith("@"):
                        path = _resolve(ca_base if key in _CA_BASE_KEYS else own, value)
                        certificates.append((cfg, number, path + "/" * value.endswith("/")))
                    elif key == "key" and "crt" in words:
                        certificates.append((cfg, number, _resolve(keys, value)))
                    if key in _TRUSTED:
                        trusted.append((number, key, _resolve(ca_base, value)))
                    if key in _CRT_BASE_KEYS:
                        named += _expand_certificate(keys if key == "key" else own, value, drops_crt)
                    elif key in (*_CA_BASE_KEYS, *_WORKDIR_KEYS):
                        named.append(_resolve(ca_base if key in _CA_BASE_KEYS else workdir, value))
                        lists |= {named[-1]} if key == "crt-list" else set()
                if words[:1] == ["errorfile"] and len(words) > 2:
                    named.append(_resolve(workdir, words[2]))
    return HaproxyPaths(
        tuple(dict.fromkeys(named)), frozenset(lists), crt_base, drops_crt, tuple(certificates), tuple(trusted)
    )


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
    path = _resolve(base, name)
    stem = path.removesuffix(".crt") if drops_crt else path
    return [] if name.startswith("@") else [path, *(stem + ending for ending in _EXTRA_SUFFIXES)]


def _find_workdir(cfg: ConfigFile, global_sections: Sequence[Section]) -> str:
    """Return the base of relative paths: ``default-path``, or else /, the working directory of a service."""
    found = [line for section in global_sections if (line := section.find_last("default-path"))]
    number, words = found[-1] if found else (0, [])
    folder = PurePosixPath(cfg.place(number)[0].target).parent
    places = {"config": str(folder), "parent": str(folder.parent), "origin": words[2] if len(words) > 2 else "/"}
    return places.get(words[1] if len(words) > 1 else "", "/")


def _find_base(sections: Sequence[Section], key: str, workdir: str, otherwise: str | None = None) -> str:
    found = [line[1][1] for section in sections if (line := section.find_last(key)) and len(line[1]) > 1]
    return _resolve(workdir, found[-1]) if found else otherwise if otherwise is not None else workdir


def _resolve(base: str, name: str) -> str:
    return os.path.normpath(PurePosixPath(base) / name)
