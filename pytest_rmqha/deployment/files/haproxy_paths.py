"""Resolves the certificates and other files that an HAProxy configuration refers to."""

from __future__ import annotations

import itertools
import os.path
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, join_haproxy_configs
from pytest_rmqha.formats.haproxy.parser import Section, SectionLine, merge_global_sections, read_sections

_EXTRA_SUFFIXES = (".key", ".ocsp", ".issuer", ".sctl", ".rsa", ".ecdsa", ".dsa")
"""The suffixes that HAProxy tries beside ``crt FILE`` (HAProxy manual, ssl-load-extra-files)."""

# The keywords that a path follows, by the folder against which the path is resolved.
_CRT_BASE_KEYS = ("crt", "default-crt")
_CA_BASE_KEYS = ("ca-file", "ca-verify-file", "crl-file", "ca-sign-file")
_WORKDIR_KEYS = ("crt-list", "lua-load", "lua-load-per-thread", "-f")

# The keywords that a path follows, by the purpose of the file.
_CERTIFICATE_KEYS = ("crt", "default-crt", "ca-file", "ca-verify-file")
_TRUST_KEYS = ("ca-file", "crl-file")


@dataclass(frozen=True)
class HaproxyPaths:
    """The paths that haproxy.cfg refers to, resolved against ``crt-base``, ``ca-base`` or the working directory."""

    named: tuple[str, ...] = ()
    """Every path that HAProxy may open."""
    arguments: tuple[PathArgument, ...] = ()
    """The names from which they follow."""
    lists: frozenset[str] = frozenset()
    """The crt-list files."""
    crt_base: str = "/"
    drops_crt: bool = False
    """Whether the key of ``a.crt`` is ``a.key`` rather than ``a.crt.key`` (ssl-load-extra-del-ext)."""
    certificates: tuple[SourceLine, ...] = ()
    """The certificates and keys needed at startup. A folder keeps its final slash."""
    trusted: tuple[PathArgument, ...] = ()
    """The files against which HAProxy verifies its peers."""
    presented: tuple[tuple[SourceLine, str], ...] = ()
    """HAProxy's own certificates, each with the path of its key if the file itself has none."""


@dataclass(frozen=True)
class _GlobalSettings:
    """The settings of the ``global`` section that decide which files a name stands for."""

    workdir: str = "/"
    crt_base: str = "/"
    ca_base: str = "/"
    drops_crt: bool = False


@dataclass(frozen=True)
class PathArgument:
    """A name that follows a keyword, as in ``crt site.pem``, and the folder against which it is resolved."""

    line: SectionLine
    keyword: str
    name: str
    base: str

    @property
    def path(self) -> str:
        return _resolve(self.base, self.name)


def find_haproxy_paths(files: Sequence[ConfigFile], environment: Mapping[str, str] | None = None) -> HaproxyPaths:
    """Resolve the paths in haproxy.cfg. ``environment`` holds the variables that HAProxy is started with."""
    named = []
    all_arguments = []
    crt_lists = set()
    certificates = []
    trusted = []
    presented = []
    settings = _GlobalSettings()
    for config in join_haproxy_configs(files):
        sections = read_sections(config, environment)
        settings = _read_global_settings(config, sections)
        arguments = list(_find_path_arguments(sections, settings))
        all_arguments += arguments
        for argument in arguments:
            named += _list_opened_paths(argument, settings)
            if certificate := _find_certificate_path(argument):
                certificates.append(SourceLine(config, argument.line.number, certificate))
            if argument.keyword in _CRT_BASE_KEYS:
                reference = SourceLine(config, argument.line.number, argument.path)
                presented.append((reference, _find_key_path(argument, arguments, settings)))
            if argument.keyword in _TRUST_KEYS:
                trusted.append(argument)
            if argument.keyword == "crt-list":
                crt_lists.add(argument.path)

    return HaproxyPaths(
        named=tuple(dict.fromkeys(named)),
        arguments=tuple(all_arguments),
        lists=frozenset(crt_lists),
        crt_base=settings.crt_base,
        drops_crt=settings.drops_crt,
        certificates=tuple(certificates),
        trusted=tuple(trusted),
        presented=tuple(presented),
    )


def _find_key_path(certificate: PathArgument, arguments: Sequence[PathArgument], settings: _GlobalSettings) -> str:
    for argument in arguments:
        if argument.keyword == "key" and argument.line == certificate.line:  # load crt site.crt key site.key
            return argument.path
    return locate_key(certificate.path, settings.drops_crt)


def locate_key(certificate_path: str, drops_crt: bool) -> str:
    """Return the file beside a certificate in which HAProxy looks for its key."""
    stem = certificate_path.removesuffix(".crt") if drops_crt else certificate_path
    return f"{stem}.key"


def _read_global_settings(config: ConfigFile, sections: Sequence[Section]) -> _GlobalSettings:
    global_section = merge_global_sections(sections)
    workdir = _find_workdir(config, global_section)
    return _GlobalSettings(
        workdir=workdir,
        crt_base=_find_base(global_section, "crt-base", workdir) or workdir,
        ca_base=_find_base(global_section, "ca-base", workdir) or workdir,
        drops_crt=global_section.find_last("ssl-load-extra-del-ext") is not None,
    )


def _find_workdir(config: ConfigFile, global_section: Section) -> str:
    """Return the base of relative paths: ``default-path``, or else /, the working directory of a service."""
    directive = global_section.find_last("default-path")
    if directive is None:
        return "/"

    number, words = directive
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


def _find_base(section: Section, keyword: str, workdir: str) -> str | None:
    """Return the folder in the last directive with this keyword, such as ``crt-base /etc/ssl``, if there is one."""
    directive = section.find_last(keyword)
    if directive and len(directive.words) > 1:
        return _resolve(workdir, directive.words[1])
    return None


def _find_path_arguments(sections: Sequence[Section], settings: _GlobalSettings) -> Iterator[PathArgument]:
    for section in sections:
        bases = _map_keywords_to_bases(section, settings)
        for line in section.lines:
            for keyword, name in itertools.pairwise(line.words):
                if keyword in bases:
                    yield PathArgument(line=line, keyword=keyword, name=name, base=bases[keyword])
            match line.words:
                case ["errorfile", _status, name, *_]:
                    yield PathArgument(line=line, keyword="errorfile", name=name, base=settings.workdir)


def _map_keywords_to_bases(section: Section, settings: _GlobalSettings) -> dict[str, str]:
    """Return the folder for the name after each keyword. A ``crt-store`` section may state folders of its own."""
    crt_base = settings.crt_base
    key_base = settings.crt_base
    if section.kind == "crt-store":
        crt_base = _find_base(section, "crt-base", settings.workdir) or crt_base
        key_base = _find_base(section, "key-base", settings.workdir) or crt_base
    return {
        "key": key_base,
        **dict.fromkeys(_CRT_BASE_KEYS, crt_base),
        **dict.fromkeys(_CA_BASE_KEYS, settings.ca_base),
        **dict.fromkeys(_WORKDIR_KEYS, settings.workdir),
    }


def _list_opened_paths(argument: PathArgument, settings: _GlobalSettings) -> list[str]:
    if argument.keyword == "key" or argument.keyword in _CRT_BASE_KEYS:
        return _expand_certificate(argument.base, argument.name, settings.drops_crt)
    return [argument.path]


def _find_certificate_path(argument: PathArgument) -> str | None:
    """Return the path if it is that of a certificate or of its key. A folder keeps its final slash."""
    if argument.keyword == "key" and "crt" in argument.line.words:  # load crt site.crt key site.key
        return argument.path
    is_file_name = not argument.name.startswith("@")  # unlike @system-ca, or @store/site from a crt-store
    if argument.keyword in _CERTIFICATE_KEYS and is_file_name:
        return f"{argument.path}/" if argument.name.endswith("/") else argument.path
    return None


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


def _resolve(base: str, name: str) -> str:
    return os.path.normpath(PurePosixPath(base) / name)
